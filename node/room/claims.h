/* Finds what bridges and durable readers still wait for. A claim is a reader and the first seq that it needs. */
#ifndef TF_NODE_ROOM_CLAIMS_H
#define TF_NODE_ROOM_CLAIMS_H

#include "node/room/room.h"
#include "node/runtime/inspect.h"
#include "proto/map.h"

/* The progress of all bridges at one moment. Clear it before the node runs again. The maps are by channel number. */
typedef struct tf_claims {
    const tf_room_config *config;
    tf_node_view view;
    tf_map pushes;   /* a bit for each bridge */
    tf_map backlogs; /* the largest of its pushes */
    tf_map own_keys; /* not by channel: the digests of the keys under which this node has pushed */
} tf_claims;

typedef struct tf_claim {
    uint64_t seq;            /* the first stored message that is needed, or the channel's head + 1 */
    char reader[TF_WHY_MAX]; /* who needs it; empty if nobody does */
} tf_claim;

/* Borrows the configuration. False: out of memory; clear it all the same. */
bool tf_claims_init(tf_claims *claims, const tf_room_config *config);
void tf_claims_clear(tf_claims *claims);
bool tf_claims_is_pushed(const tf_claims *claims, uint64_t channel);
/* The channel's name must outlast calls on the store. */
tf_claim tf_claims_oldest(const tf_claims *claims, const tf_store_channel *channel);

/* True if a durable reader or a peer's pull reads the channel. */
bool tf_claims_has_reader(const tf_room_config *config, const tf_store_channel *channel);

#endif
