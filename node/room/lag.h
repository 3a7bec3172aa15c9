/* Finds the channels in which a push to a broker lags by half of what their retention keeps. A push is only a cursor,
 * so messages that it will never send would otherwise evict those that it owes. */
#ifndef TF_NODE_ROOM_LAG_H
#define TF_NODE_ROOM_LAG_H

#include "node/room/room.h"
#include "proto/map.h"

/* To be embedded. The maps are by channel number, and have only channels with a backlog. */
typedef struct tf_lags {
    const tf_room_config *config;
    tf_map *lagging;    /* the result */
    tf_map halfway;     /* the seq at which the newest half of max_bytes began, */
    tf_map measured_at; /* and the channel's `appended` at that time */
    uint64_t due_at;    /* the hub's count of accepted messages at which it looks again */
    tf_time looked_at;
} tf_lags;

/* Borrows both. */
void tf_lags_init(tf_lags *lags, const tf_room_config *config, tf_map *lagging);
/* Forgets all that it has found, and may be used again. */
void tf_lags_clear(tf_lags *lags);
/* Call it after each run of the hub. On average it visits one lane for each message. */
void tf_lags_update(tf_lags *lags, uint64_t accepted);

#endif
