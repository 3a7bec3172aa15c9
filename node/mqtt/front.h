/* The MQTT listener of a relay (deploy/docs/mqtt.md). */
#ifndef TF_NODE_MQTT_FRONT_H
#define TF_NODE_MQTT_FRONT_H

#include "node/front/front.h"
#include "node/runtime/local_hub.h"

extern const tf_front_kind tf_mqtt_front;
/* False with -DTF_MQTT=OFF. It is decided at link time, so that both builds have the same objects. */
extern const bool tf_mqtt_is_built;

/* The first seq of the channel that a session may still need, or UINT64_MAX. */
uint64_t tf_mqtt_front_first_owed(const tf_front_host *host, tf_slice channel);
/* Gives unretained QoS 0 of a topic with store_qos0 = no to the subscribers, if there is a listener. False: it would
 * overtake stored messages, so it must follow them through the store. */
bool tf_mqtt_front_deliver(const tf_front_host *host, tf_slice channel, const tf_activity *activity);

#endif
