/* The topics under $SYS/broker/ that health checks and dashboards for Mosquitto read. */
#ifndef TF_NODE_MQTT_SYS_BROKER_H
#define TF_NODE_MQTT_SYS_BROKER_H

#include "node/mqtt/common/broker.h"

/* A value to embed. The owner sets started_at. */
typedef struct tf_mqtt_sys_broker {
    tf_time started_at;
    tf_time due;
} tf_mqtt_sys_broker;

/* Returns its next deadline. Without clients it has none, so an idle relay stays asleep. */
tf_time tf_mqtt_sys_broker_run(tf_mqtt_sys_broker *sys, tf_mqtt_broker *broker);

#endif
