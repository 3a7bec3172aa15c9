/* Ties a ledger, which is kept outside the store, to the history of the channels that it describes. A channel's anchor
 * is the last retained message that the bridge has stored there. It breaks when the channel is deleted, gets another
 * epoch, or is rolled back to before that message. Trimming leaves it intact, as it does retained messages.
 *
 * Each anchor has a random tag, which the ledger mixes into its entries, so they end with the anchor. */
#ifndef TF_NODE_MQTT_BRIDGE_ANCHORS_H
#define TF_NODE_MQTT_BRIDGE_ANCHORS_H

#include "node/base/list.h"
#include "node/runtime/inspect.h"
#include "proto/map.h"
#include "proto/wire.h"

#define TF_MQTT_ANCHORS_MAX 100000u /* one for each retained message of a full ledger */
#define TF_MQTT_ANCHORS_SIZE(count) ((size_t)(count) * (34 + TF_CHANNEL_NAME_MAX)) /* when written, at most */

/* A value to embed; it must not move. */
typedef struct tf_mqtt_anchors {
    const tf_mem *mem;
    const tf_rand *rand;
    const tf_store *store;
    tf_map by_name;
    tf_list unverified; /* from the file; their messages have not been looked up yet */
    tf_list verified;
    tf_time wait; /* the last one for the first unverified anchor */
} tf_mqtt_anchors;

void tf_mqtt_anchors_init(tf_mqtt_anchors *anchors, const tf_mem *mem, const tf_rand *rand, const tf_store *store);
void tf_mqtt_anchors_clear(tf_mqtt_anchors *anchors);

/* Reads to the end. False: it has stopped after an anchor that it could not add. */
bool tf_mqtt_anchors_read(tf_mqtt_anchors *anchors, tf_reader *r);
void tf_mqtt_anchors_write(const tf_mqtt_anchors *anchors, tf_writer *w);
/* For a ledger of release 0.3: an anchor with the tag 0, which holds if the channel's oldest message is of its epoch. */
void tf_mqtt_anchors_assume(tf_mqtt_anchors *anchors, const tf_store_channel *channel);
/* Removes the broken anchors, and sets *has_broken if there is one. Returns 0, or while the store is reading, the
 * time after which to call it again. */
tf_time tf_mqtt_anchors_verify(tf_mqtt_anchors *anchors, bool *has_broken);

/* False: the channel has no anchor, or it has broken and is now removed. */
bool tf_mqtt_anchors_find(tf_mqtt_anchors *anchors, tf_slice channel, uint64_t *tag);
/* A retained message is on its way to the channel. False: there is no room for an anchor. */
bool tf_mqtt_anchors_prepare(tf_mqtt_anchors *anchors, tf_slice channel, uint64_t *tag);
/* That message is committed. True: it is the anchor's first. */
bool tf_mqtt_anchors_move(tf_mqtt_anchors *anchors, tf_slice channel, uint64_t seq, int64_t timestamp_ms);

#endif
