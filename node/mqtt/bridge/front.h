/* The front end that runs the [bridge] sections with a broker. It needs no listener. node/bridging reports them
 * together with the other bridges. */
#ifndef TF_NODE_MQTT_BRIDGE_FRONT_H
#define TF_NODE_MQTT_BRIDGE_FRONT_H

#include "node/front/front.h"

extern const tf_front_kind tf_mqtt_bridges_front;

#endif
