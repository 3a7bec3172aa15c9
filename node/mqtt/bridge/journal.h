/* Keeps the QoS 2 exchanges of a bridge's outflow in the store, so that the next process continues them instead of repeating
 * their messages. A PUBLISH or PUBREL must not leave before the step that it belongs to is saved. ../FORMAT.md has the
 * format. */
#ifndef TF_NODE_MQTT_BRIDGE_JOURNAL_H
#define TF_NODE_MQTT_BRIDGE_JOURNAL_H

#include "node/mqtt/bridge/context.h"

typedef struct tf_mqtt_journal tf_mqtt_journal;

/* Starts to read the saved exchanges into the outflow. NULL: out of memory. */
tf_mqtt_journal *tf_mqtt_journal_new(const tf_mqtt_bridge_context *context, tf_mqtt_outflow *outflow);
/* NULL is fine. */
void tf_mqtt_journal_free(tf_mqtt_journal *journal);

/* The bridge must not connect before this. */
bool tf_mqtt_journal_is_loaded(const tf_mqtt_journal *journal);
/* True while output has to wait for a save. It does not wait for an embedded store that fails, because a full store gets
 * room only by sending. */
bool tf_mqtt_journal_is_behind(const tf_mqtt_journal *journal);
/* A request waits for its answer, which causes a run of the hub. */
bool tf_mqtt_journal_is_busy(const tf_mqtt_journal *journal);
/* Saves the outflow's new steps, if it has any. The journal must not be busy. */
void tf_mqtt_journal_save(tf_mqtt_journal *journal);

#endif
