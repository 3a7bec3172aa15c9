/* Keeps the retained topics $SYS/twofold/peers/NAME at "up", "degraded" or "down". */
#ifndef TF_NODE_MQTT_SYS_TOPICS_H
#define TF_NODE_MQTT_SYS_TOPICS_H

#include "node/front/front.h"
#include "node/mqtt/common/broker.h"

typedef struct tf_mqtt_sys_topics tf_mqtt_sys_topics;

/* NULL: out of memory. */
tf_mqtt_sys_topics *tf_mqtt_sys_topics_new(tf_mqtt_broker *broker, const tf_front_host *host);
/* NULL is fine. */
void tf_mqtt_sys_topics_free(tf_mqtt_sys_topics *topics);
/* In each turn, before the clients. Returns its next deadline. */
tf_time tf_mqtt_sys_topics_run(tf_mqtt_sys_topics *topics);

/* Retains and delivers a value of the relay, if it has changed. False: out of memory. */
bool tf_mqtt_sys_publish(tf_mqtt_broker *broker, const char *topic, const char *body);

#endif
