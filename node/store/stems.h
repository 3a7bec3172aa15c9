/* An index of channels by the first levels of their names, so that a pattern need not visit every channel. Pure. */
#ifndef TF_NODE_STORE_STEMS_H
#define TF_NODE_STORE_STEMS_H

#include "node/base/numbered.h"
#include "proto/map.h"

typedef struct tf_stems {
    tf_map lists; /* hash of a name up to and including a '/' -> tf_numbered */
} tf_stems;

void tf_stems_init(tf_stems *stems, const tf_mem *mem, uint64_t hash_key);
void tf_stems_clear(tf_stems *stems);
/* False: out of memory, and nothing changed. */
TF_MUST_CHECK bool tf_stems_add(tf_stems *stems, tf_slice name, uint64_t number, void *value);
/* No-op for a channel that was not added. */
void tf_stems_remove(tf_stems *stems, tf_slice name, uint64_t number);
/* As tf_numbered_next, over at least the channels whose names start with `stem`, which ends in '/'. */
void *tf_stems_next(const tf_stems *stems, tf_slice stem, uint64_t *number);

#endif
