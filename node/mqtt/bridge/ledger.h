/* What a bridge knows about its session at the broker, which MQTT has no way to ask for: the filters that it may hold,
 * and the retained messages that were already pulled. It is kept in a file of the data directory. Without that file,
 * old filters stay subscribed and retained messages are stored once more; nothing is lost. */
#ifndef TF_NODE_MQTT_BRIDGE_LEDGER_H
#define TF_NODE_MQTT_BRIDGE_LEDGER_H

#include "node/mqtt/bridge/context.h"

typedef struct tf_mqtt_ledger tf_mqtt_ledger;

/* Reads the file, and adds the filters of the pull rules. NULL: out of memory. */
tf_mqtt_ledger *tf_mqtt_ledger_new(const tf_mqtt_bridge_context *context);
/* NULL is fine. */
void tf_mqtt_ledger_free(tf_mqtt_ledger *ledger);
/* For the protocol, which changes their states. */
tf_mqtt_remote_filter *tf_mqtt_ledger_filters(const tf_mqtt_ledger *ledger, size_t *count);

/* Call it before each connection. It forgets the retained messages of channels that have lost their history, and has
 * the filters ask for them. Returns 0, or while the store is reading, the time after which to call it again. */
tf_time tf_mqtt_ledger_verify(tf_mqtt_ledger *ledger);

/* These take a PUBLISH with the retain flag, and its channel. True: the broker repeats a message that is stored there. */
bool tf_mqtt_ledger_has_retained(tf_mqtt_ledger *ledger, const tf_mqtt_packet *publish, tf_slice channel);
void tf_mqtt_ledger_note_retained(tf_mqtt_ledger *ledger, const tf_mqtt_packet *publish, tf_slice channel);
/* The noted messages of a channel are committed up to this one. */
void tf_mqtt_ledger_note_commit(tf_mqtt_ledger *ledger, tf_slice channel, uint64_t seq, int64_t timestamp_ms);
void tf_mqtt_ledger_forget_retained(tf_mqtt_ledger *ledger);

bool tf_mqtt_ledger_has_changed(const tf_mqtt_ledger *ledger);
/* Call it only while the noted messages are committed. A failure is logged. */
void tf_mqtt_ledger_save(tf_mqtt_ledger *ledger);

#endif
