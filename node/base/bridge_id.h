/* The client id under which a bridge sends a message: "b~TIME~SEQ~HASH". It depends only on the message as its source
 * stores it, so every resend has the same one. Only a push with a position may correct TIME. Pure. */
#ifndef TF_NODE_BASE_BRIDGE_ID_H
#define TF_NODE_BASE_BRIDGE_ID_H

#include "proto/limits.h"
#include "proto/types.h"

typedef struct tf_bridge_source {
    uint64_t seq;
    uint64_t time_ms;
    bool is_corrected; /* see tf_bridge_source_correct; TIME then starts with 0 */
} tf_bridge_source;

/* 2020-01-01. A clock that shows less was never set: boards without a battery start in 1970, 2000 or 2010. */
#define TF_CLOCK_SET_MS INT64_C(1577836800000)
#define TF_BRIDGE_HASH_DIGITS 16u
#define TF_BRIDGE_SEQ_END ((uint64_t)1 << 61)
#define TF_BRIDGE_COUNT_MAX ((uint64_t)1 << 40) /* of skipped messages, so that no sender can overflow a sum */

/* Names one message of a source. The hash covers its epoch. */
typedef struct tf_bridge_mark {
    uint64_t seq;  /* 0: before the first message */
    uint64_t hash; /* 0: unknown */
} tf_bridge_mark;

static inline bool tf_bridge_mark_eq(tf_bridge_mark a, tf_bridge_mark b)
{
    return a.seq == b.seq && a.hash == b.hash;
}

static inline uint64_t tf_bridge_count_add(uint64_t count, uint64_t more)
{
    return count + more < TF_BRIDGE_COUNT_MAX ? count + more : TF_BRIDGE_COUNT_MAX;
}

/* `parts` are hashed: the message's id, sender, client id, meta and body. */
uint64_t tf_bridge_id_hash(const tf_slice *parts, size_t count);
tf_slice tf_bridge_id_make(tf_bridge_source source, const tf_slice *parts, size_t count, uint8_t out[TF_CLIENT_ID_MAX]);
/* All zero if the id does not have that form. */
tf_bridge_source tf_bridge_id_read(tf_slice id);
/* The same, and also if its seq is not below TF_BRIDGE_SEQ_END. */
tf_bridge_mark tf_bridge_id_mark(tf_slice id);

/* Moves the time of a clock that was not set to within half a second of `actual_ms`, if that clock was. */
void tf_bridge_source_correct(tf_bridge_source *source, int64_t actual_ms);
/* The part of the time that is the same with and without a correction. */
uint64_t tf_bridge_source_fixed_time(tf_bridge_source source);

#endif
