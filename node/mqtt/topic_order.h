/* The publishes of all clients that subscribers have not been offered yet, in order of arrival for each topic. QoS 0 is
 * delivered early only when it is the first of its topic. Pure. */
#ifndef TF_NODE_MQTT_TOPIC_ORDER_H
#define TF_NODE_MQTT_TOPIC_ORDER_H

#include "proto/map.h"

/* Embed it, zeroed. The owner only reads it. */
typedef struct tf_mqtt_turn {
    struct tf_mqtt_turn *earlier;
    struct tf_mqtt_turn *later;
    uint64_t topic; /* a hash; two topics that share one only wait for each other */
    bool is_taken;
} tf_mqtt_turn;

/* `order` maps each topic to its last turn. False: out of memory. */
bool tf_mqtt_turn_take(tf_map *order, tf_mqtt_turn *turn, tf_slice topic);
bool tf_mqtt_topic_has_turns(const tf_map *order, tf_slice topic);
/* Returns the turn that followed it, or NULL. One that is not taken is fine. */
tf_mqtt_turn *tf_mqtt_turn_leave(tf_map *order, tf_mqtt_turn *turn);

#endif
