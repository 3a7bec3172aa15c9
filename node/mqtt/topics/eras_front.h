/* Keeps the earlier [topic] sections (eras.h) for the listener and the broker bridges. */
#ifndef TF_NODE_MQTT_TOPICS_ERAS_FRONT_H
#define TF_NODE_MQTT_TOPICS_ERAS_FRONT_H

#include "node/front/front.h"

#define TF_MQTT_TOPICS_TABLE "$topics"

extern const tf_front_kind tf_mqtt_eras_front;

/* For a front end that `needs` this one. The result lasts as long as the caller. */
const struct tf_mqtt_past *tf_mqtt_eras_front_past(const tf_front_host *host);
bool tf_mqtt_eras_front_is_loaded(const tf_front_host *host);
/* tf_mqtt_routes_may_strand, for the present and the earlier sections. Only once those are loaded. */
bool tf_mqtt_eras_front_may_strand(const tf_front_host *host, tf_slice channel);
/* Keeps an era open until *misrouted is 0. It counts the queued publishes that were given their channel before the last
 * reload. Call it with NULL before the counter is freed. */
void tf_mqtt_eras_front_await(const tf_front_host *host, const size_t *misrouted);

#endif
