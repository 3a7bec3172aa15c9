/* Passes a session's unfinished QoS 2 exchanges from a bridge that stops to the next one, in a file of the data directory.
 * The file is used once, because outdated ids would lose messages. Without it, they can only repeat. */
#ifndef TF_NODE_MQTT_BRIDGE_HANDOVER_H
#define TF_NODE_MQTT_BRIDGE_HANDOVER_H

#include "node/mqtt/bridge/context.h"

/* After the last connection. A failure is logged. */
void tf_mqtt_handover_save(const tf_mqtt_bridge_context *context, const tf_mqtt_protocol *protocol);
/* Before the outflow gets its first message. */
void tf_mqtt_handover_take(const tf_mqtt_bridge_context *context, tf_mqtt_protocol *protocol);

#endif
