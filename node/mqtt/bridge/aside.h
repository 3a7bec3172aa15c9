/* Stores the messages that a bridge's outflow has set aside, in the bridge's channel of refused messages. They have their
 * local topics there, so that the rules in force apply when they are sent again. */
#ifndef TF_NODE_MQTT_BRIDGE_ASIDE_H
#define TF_NODE_MQTT_BRIDGE_ASIDE_H

#include "node/mqtt/bridge/context.h"

typedef struct tf_mqtt_aside tf_mqtt_aside;

/* NULL: out of memory. */
tf_mqtt_aside *tf_mqtt_aside_new(const tf_mqtt_bridge_context *context, tf_mqtt_outflow *outflow);
/* NULL is fine. */
void tf_mqtt_aside_free(tf_mqtt_aside *aside);
/* Lowers *deadline to its next one. True: it has used the hub. */
bool tf_mqtt_aside_run(tf_mqtt_aside *aside, tf_time now, tf_time *deadline);
/* A message waits for its commit. */
bool tf_mqtt_aside_is_busy(const tf_mqtt_aside *aside);
/* The messages that it has stored. */
uint64_t tf_mqtt_aside_count(const tf_mqtt_aside *aside);
/* Adds to the status. */
void tf_mqtt_aside_report(const tf_mqtt_aside *aside, tf_bridge_status *status);

#endif
