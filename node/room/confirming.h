/* Which durable subscribers are connected and confirm messages. One that does so in any channel counts in all, because
 * a pattern's channels take turns. */
#ifndef TF_ROOM_CONFIRMING_H
#define TF_ROOM_CONFIRMING_H

#include "node/runtime/inspect.h"
#include "proto/map.h"

/* To be embedded. The first query fills it, from the cursors of all channels. */
typedef struct tf_confirming {
    tf_hub *hub;
    const tf_store *store;
    tf_map readers; /* by a hash of the key and the durable name */
    bool is_filled;
    bool is_incomplete; /* memory was short, so every reader counts */
} tf_confirming;

void tf_confirming_init(tf_confirming *confirming, const tf_node_view *view);
void tf_confirming_clear(tf_confirming *confirming);
bool tf_confirming_has(tf_confirming *confirming, const tf_node_id *owner, tf_slice name);

#endif
