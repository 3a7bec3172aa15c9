/* The MQTT listener of a relay (deploy/docs/mqtt.md). */
#ifndef TF_NODE_MQTT_FRONT_H
#define TF_NODE_MQTT_FRONT_H

#include "node/front/front.h"

extern const tf_front_kind tf_mqtt_front;

/* True while publishes are queued that were given their channel before the last reload. */
bool tf_mqtt_front_has_misrouted(const tf_front_host *host);

#endif
