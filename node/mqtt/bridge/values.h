/* Finds the current retained messages among those that a bridge has already passed in one channel, so that it can send
 * them again. A relay with a listener has them in memory, also beyond retention. Otherwise the channel is read twice:
 * for the last seq of each topic, and then for those messages. */
#ifndef TF_NODE_MQTT_BRIDGE_VALUES_H
#define TF_NODE_MQTT_BRIDGE_VALUES_H

#include "node/mqtt/bridge/context.h"

typedef struct tf_mqtt_values tf_mqtt_values;

/* True if the topic of this retained message has moved to another channel, and the listener has since seen it change. */
bool tf_mqtt_values_is_overtaken(const tf_mqtt_bridge_context *context, const tf_mqtt_outgoing *message);
/* True while the listener has not read enough to tell. */
bool tf_mqtt_values_are_behind(const tf_mqtt_bridge_context *context);

/* Borrows the name. The bridge has passed the messages before `done`, and has read those before `read`. NULL: out of
 * memory. */
tf_mqtt_values *tf_mqtt_values_new(const tf_mqtt_bridge_context *context, const char *channel, uint64_t done,
                                   uint64_t read);
/* NULL is fine. */
void tf_mqtt_values_free(tf_mqtt_values *values);
/* The bridge has read a further retained message, which no older one may follow. */
void tf_mqtt_values_replace(tf_mqtt_values *values, tf_slice topic);

typedef enum tf_mqtt_values_result {
    TF_MQTT_VALUES_FOUND,   /* *out matches a push rule, was not pulled, and is valid until the next call */
    TF_MQTT_VALUES_WORKING, /* call it again after a run of the hub */
    TF_MQTT_VALUES_WAITING, /* call it again a little later */
    TF_MQTT_VALUES_END
} tf_mqtt_values_result;

/* `route` is the channel's index in the routes, and `read` the bridge's present position. */
tf_mqtt_values_result tf_mqtt_values_next(tf_mqtt_values *values, size_t route, uint64_t read,
                                          tf_mqtt_message_room *room, tf_mqtt_message *out);

#endif
