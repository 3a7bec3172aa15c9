/* The client id of a set-aside message, which names its place in its source. So a message that is set aside again after a
 * crash is stored once, and the written limits of its source still apply to it. */
#ifndef TF_NODE_MQTT_BRIDGE_ORIGIN_H
#define TF_NODE_MQTT_BRIDGE_ORIGIN_H

#include "node/mqtt/bridge/context.h"

/* Empty if the message has no place of its own. */
tf_slice tf_mqtt_origin_make(const tf_mqtt_outgoing *message, uint8_t room[TF_CLIENT_ID_MAX]);
/* Of a set-aside message. True if its source has deleted the original, and would have done so unread. */
bool tf_mqtt_origin_is_past_limits(const tf_node_view *view, const tf_node_event *message);

#endif
