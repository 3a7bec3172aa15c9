/* What the cursor of the channel of refused messages cannot express: the messages beyond it that are settled, because they
 * were delivered or counted, and the retained ones that a newer value has outdated at the broker.
 *
 * These facts are appended to that channel as receipts, so they last as long as the messages that they describe, on any
 * store. */
#ifndef TF_NODE_MQTT_BRIDGE_RECEIPTS_H
#define TF_NODE_MQTT_BRIDGE_RECEIPTS_H

#include "node/mqtt/bridge/context.h"
#include "proto/map.h"

/* A value to embed. */
typedef struct tf_mqtt_receipts {
    tf_map settled;  /* a bit for each message, in words of 64 */
    tf_map outdated; /* by topic: the last seq that is */
    tf_map waiting;  /* by topic: the seq of its last retained message in the channel */
    tf_map newest;   /* by topic: the source's seq of its last retained message, until the broker has that */
    tf_map unsaved;  /* keys of the first two */
    uint64_t first;  /* the cursor has passed the messages before it */
} tf_mqtt_receipts;

void tf_mqtt_receipts_init(tf_mqtt_receipts *receipts, const tf_node_view *view);
/* Forgets what it knows about the channel. */
void tf_mqtt_receipts_reset(tf_mqtt_receipts *receipts);
void tf_mqtt_receipts_free(tf_mqtt_receipts *receipts);

/* Takes each message that the bridge has stored in the channel. */
void tf_mqtt_receipts_scan(tf_mqtt_receipts *receipts, const tf_node_event *event, tf_mqtt_meta_room *room);
/* `needs_receipt`: the cursor cannot pass it yet, and reading it again would not show that it is settled. */
void tf_mqtt_receipts_settle(tf_mqtt_receipts *receipts, uint64_t seq, bool needs_receipt);
/* The messages from `first` to before `end` that are not settled. */
uint64_t tf_mqtt_receipts_count_open(const tf_mqtt_receipts *receipts, uint64_t first, uint64_t end);
/* The cursor has passed the messages before `seq`. */
void tf_mqtt_receipts_pass(tf_mqtt_receipts *receipts, uint64_t seq);

/* These two take a retained message of a source. The bridge has read it; the broker has it. */
void tf_mqtt_receipts_note_read(tf_mqtt_receipts *receipts, tf_slice topic, uint64_t seq);
void tf_mqtt_receipts_note_taken(tf_mqtt_receipts *receipts, tf_slice topic, uint64_t seq);
/* Of a retained message in the channel of refused messages. */
bool tf_mqtt_receipts_is_outdated(const tf_mqtt_receipts *receipts, tf_slice topic, uint64_t seq);

/* Sends the next receipt, unless one is on its way. The one that would cover the seq `growing` waits; 0: none does.
 * True: it has used the hub. */
bool tf_mqtt_receipts_save(tf_mqtt_receipts *receipts, tf_local_channel *local, uint64_t growing);
/* The handle is about to be freed. */
void tf_mqtt_receipts_recall(tf_mqtt_receipts *receipts, const tf_local_channel *local);

#endif
