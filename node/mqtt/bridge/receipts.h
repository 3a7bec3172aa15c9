/* What the cursor of the channel of refused messages cannot express: the messages beyond it that are settled, because they
 * were delivered or counted, and the marks of waiting.h.
 *
 * These facts are appended to that channel as receipts, so they last as long as the messages that they describe, on any
 * store. */
#ifndef TF_NODE_MQTT_BRIDGE_RECEIPTS_H
#define TF_NODE_MQTT_BRIDGE_RECEIPTS_H

#include "node/base/inbox.h"
#include "node/mqtt/bridge/context.h"

/* A value to embed; it must not move. The owner may read `first`. */
typedef struct tf_mqtt_receipts {
    const tf_mqtt_bridge_context *context;
    tf_mqtt_waiting *waiting;
    uint64_t first;          /* the messages before it are settled */
    tf_map settled;          /* a bit for each later message, in words of 64 */
    tf_map unsaved;          /* the keys of words */
    tf_map saving;           /* keys and values that await their commit */
    tf_local_channel *local; /* NULL while none does */
    tf_inbox inbox;
    tf_list ready; /* unused, because each run looks at the inbox */
    tf_time retry_at;
} tf_mqtt_receipts;

void tf_mqtt_receipts_init(tf_mqtt_receipts *receipts, const tf_mqtt_bridge_context *context, tf_mqtt_waiting *waiting);
/* Forgets what it knows about the channel, and frees its memory. */
void tf_mqtt_receipts_clear(tf_mqtt_receipts *receipts);

/* Takes a receipt from the channel. */
void tf_mqtt_receipts_read(tf_mqtt_receipts *receipts, tf_slice body);
/* `needs_receipt`: reading the message again would not show that it is settled. */
void tf_mqtt_receipts_settle(tf_mqtt_receipts *receipts, uint64_t seq, bool needs_receipt);
/* The messages from `first` to before `end` that are not settled. */
uint64_t tf_mqtt_receipts_count_open(const tf_mqtt_receipts *receipts, uint64_t first, uint64_t end);
/* Raises `first` to at least `least`, and then to the first message that is not settled. */
void tf_mqtt_receipts_advance(tf_mqtt_receipts *receipts, uint64_t least);

/* Stores the receipts that are due, and lowers *deadline. The one that would cover the seq `growing` waits; 0: none does.
 * True: it has used the hub. */
bool tf_mqtt_receipts_save(tf_mqtt_receipts *receipts, uint64_t growing, tf_time now, tf_time *deadline);
bool tf_mqtt_receipts_are_saved(const tf_mqtt_receipts *receipts);

#endif
