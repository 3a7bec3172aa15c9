/* Copies of all pattern cursors, by the stems of their patterns. Each vehicle has some, so comparing them all with
 * every channel would cost the square of a fleet's size. */
#ifndef TF_ROOM_PATTERNS_H
#define TF_ROOM_PATTERNS_H

#include "node/runtime/inspect.h"
#include "proto/map.h"

typedef struct tf_patterns {
    tf_map by_stem; /* the stem's digest -> the first of its entries */
    size_t count;
} tf_patterns;

/* It starts zeroed. */
typedef struct tf_patterns_search {
    size_t next_len; /* of the stem */
    const struct tf_patterns_entry *entry;
} tf_patterns_search;

/* False: out of memory; clear it all the same. */
bool tf_patterns_init(tf_patterns *patterns, const tf_node_view *view);
void tf_patterns_clear(tf_patterns *patterns);
/* The next cursor whose pattern may match the channel, or NULL. */
const tf_store_cursor *tf_patterns_next(const tf_patterns *patterns, tf_slice channel, tf_patterns_search *search);

#endif
