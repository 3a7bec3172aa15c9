#include "node/mqtt/topic_order.h"

#include <xxhash.h>

static uint64_t hash_of(const tf_map *order, tf_slice topic)
{
    return XXH3_64bits_withSeed(topic.data, topic.len, order->hash_key);
}

bool tf_mqtt_topic_has_turns(const tf_map *order, tf_slice topic)
{
    uint64_t last = 0;
    return tf_map_get(order, hash_of(order, topic), &last);
}

bool tf_mqtt_turn_take(tf_map *order, tf_mqtt_turn *turn, tf_slice topic)
{
    const uint64_t hash = hash_of(order, topic);
    uint64_t last = 0;
    (void)tf_map_get(order, hash, &last);
    if (tf_map_put(order, hash, (uintptr_t)turn) != TF_OK) {
        return false;
    }
    *turn = (tf_mqtt_turn){.earlier = (tf_mqtt_turn *)(uintptr_t)last, .topic = hash, .is_taken = true};
    if (turn->earlier != NULL) {
        turn->earlier->later = turn;
    }
    return true;
}

tf_mqtt_turn *tf_mqtt_turn_leave(tf_map *order, tf_mqtt_turn *turn)
{
    tf_mqtt_turn *later = turn->later;
    if (turn->earlier != NULL) {
        turn->earlier->later = later;
    }
    if (later != NULL) {
        later->earlier = turn->earlier;
    } else if (turn->earlier != NULL) {
        tf_err err = tf_map_put(order, turn->topic, (uintptr_t)turn->earlier);
        TF_ASSERT(err == TF_OK); /* it replaces a value */
    } else if (turn->is_taken) {
        (void)tf_map_remove(order, turn->topic);
    }
    *turn = (tf_mqtt_turn){0};
    return later;
}
