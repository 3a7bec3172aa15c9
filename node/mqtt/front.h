/* The MQTT listener of a relay (deploy/docs/mqtt.md). */
#ifndef TF_NODE_MQTT_FRONT_H
#define TF_NODE_MQTT_FRONT_H

#include "node/front/front.h"

extern const tf_front_kind tf_mqtt_front;

/* True while publishes are queued that were given their channel before the last reload. */
bool tf_mqtt_front_has_misrouted(const tf_front_host *host);
/* The first seq of the channel that a session may still need, or UINT64_MAX. */
uint64_t tf_mqtt_front_first_owed(const tf_front_host *host, tf_slice channel);

#endif
