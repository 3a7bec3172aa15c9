/* Speaks for the readers when the hub trims. It stops keep_unread's limits and a default size at the oldest claim, and
 * counts the messages that any trim takes from durable subscribers. */
#ifndef TF_ROOM_KEEPER_H
#define TF_ROOM_KEEPER_H

#include "node/hub/trims.h"
#include "node/room/claims.h"

/* To be embedded. It must not move. */
typedef struct tf_keeper {
    const tf_room_config *config;
    tf_hub *hub;
    tf_trim_readers readers;
    tf_claims claims;
    tf_map of_sessions;    /* in a shared store, by channel number: the oldest claim, since `claims` were made */
    tf_time stale_at;      /* 0: there are no claims */
    uint64_t last_channel; /* the highest number that they cover */
    uint64_t deleted;      /* messages that a durable subscriber had not confirmed */
} tf_keeper;

/* Borrows the configuration. */
void tf_keeper_start(tf_keeper *keeper, const tf_room_config *config);
/* Call it before the node is freed. */
void tf_keeper_stop(tf_keeper *keeper);
/* Bridges or pattern subscriptions may have changed. */
void tf_keeper_reset(tf_keeper *keeper);

#endif
