/* The front end that runs the [bridge] sections with a broker. It needs no listener. node/relay/bridging.c reports
 * them together with the other bridges. */
#ifndef TF_NODE_MQTT_BRIDGE_FRONT_H
#define TF_NODE_MQTT_BRIDGE_FRONT_H

#include "node/bridge/view.h"
#include "node/front/front.h"

extern const tf_front_kind tf_mqtt_bridges_front;

/* The bridge with this index, valid until a reload. False: there are no more. */
bool tf_mqtt_bridges_view(const tf_front_host *host, size_t at, tf_bridge_view *out);
/* Adds the member "broker", with the fields that only such a bridge has, to the status of the bridge with this index. */
void tf_mqtt_bridges_add_status(const tf_front_host *host, size_t at, json_t *status);

#endif
