/* What a stored message records about the clock. Pure.
 *
 * Every store keeps a message's `instance`, and no release reads it. A note takes its place where one is needed: a tag
 * (21 bits), whether the expiry is a lifetime (1), and the clock's reading (42; 0: the timestamp). A random
 * instance has the tag once in two million processes. */
#ifndef TF_NODE_STORE_CLOCK_NOTE_H
#define TF_NODE_STORE_CLOCK_NOTE_H

#include "proto/types.h"

#define TF_CLOCK_NOTE_TAG ((uint64_t)0x1c10c5 << 43)
#define TF_CLOCK_NOTE_LIFETIME ((uint64_t)1 << 42) /* see node/hub/hub_expiry.h */
#define TF_CLOCK_NOTE_READING (TF_CLOCK_NOTE_LIFETIME - 1)

/* 0: it is an ordinary instance. */
static inline uint64_t tf_clock_note_of(uint64_t instance)
{
    return (instance & ~(TF_CLOCK_NOTE_LIFETIME | TF_CLOCK_NOTE_READING)) == TF_CLOCK_NOTE_TAG ? instance : 0;
}

#endif
