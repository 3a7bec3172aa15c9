#include "node/mqtt/early_copies.h"

#include <xxhash.h>

#include "node/base/name.h"

#define DOUBTFUL_MAX 65536u /* the windows of 32 busy publishers, in about 6 MB */

/* The hashes have a secret key, and stand for what they were made from. */
static uint64_t key_of(const tf_mqtt_copies *copies, const tf_node_id *sender, tf_mqtt_id id)
{
    uint64_t parts[3] = {id.instance, id.counter, 0};
    memcpy(&parts[2], sender->bytes, sizeof(parts[2]));
    return XXH3_64bits_withSeed(parts, sizeof(parts), copies->broker->hash_key);
}

static uint64_t hash_of(const tf_mqtt_copies *copies, tf_slice topic)
{
    return XXH3_64bits_withSeed(topic.data, topic.len, copies->broker->hash_key);
}

static tf_mqtt_copy *look_up(const tf_map *map, uint64_t key)
{
    uint64_t value = 0;
    return tf_map_get(map, key, &value) ? (tf_mqtt_copy *)(uintptr_t)value : NULL;
}

void tf_mqtt_copies_init(tf_mqtt_copies *copies, const tf_mqtt_broker *broker)
{
    *copies = (tf_mqtt_copies){.broker = broker};
    tf_map_init(&copies->by_key, broker->mem, broker->hash_key);
    tf_map_init(&copies->by_topic, broker->mem, broker->hash_key);
    tf_list_init(&copies->sending);
    tf_list_init(&copies->stored);
    tf_list_init(&copies->doubtful);
}

static void remove_all(tf_mqtt_copies *copies, const tf_list *list)
{
    for (tf_list_node *node; (node = tf_list_first(list)) != NULL;) {
        tf_mqtt_copies_remove(copies, TF_CONTAINER(node, tf_mqtt_copy, in_copies));
    }
}

void tf_mqtt_copies_clear(tf_mqtt_copies *copies)
{
    remove_all(copies, &copies->sending);
    remove_all(copies, &copies->stored);
    remove_all(copies, &copies->doubtful);
    tf_map_clear(&copies->by_key);
    tf_map_clear(&copies->by_topic);
}

tf_mqtt_copy *tf_mqtt_copies_add(tf_mqtt_copies *copies, const tf_node_id *sender, tf_mqtt_id id)
{
    const tf_mem *mem = copies->broker->mem;
    const uint64_t key = key_of(copies, sender, id);
    tf_mqtt_copy *copy = tf_map_reserve(&copies->by_topic, 1) == TF_OK ? tf_alloc(mem, sizeof(*copy)) : NULL;
    if (copy == NULL || tf_map_put(&copies->by_key, key, (uintptr_t)copy) != TF_OK) {
        tf_free(mem, copy, sizeof(*copy));
        return NULL;
    }
    *copy = (tf_mqtt_copy){.key = key};
    tf_list_append(&copies->sending, &copy->in_copies);
    return copy;
}

void tf_mqtt_copies_retain(tf_mqtt_copies *copies, tf_mqtt_copy *copy, tf_slice topic)
{
    copy->is_retained = true;
    copy->is_newest = true;
    copy->topic = hash_of(copies, topic);
    tf_mqtt_copy *older = look_up(&copies->by_topic, copy->topic);
    if (older != NULL) {
        older->standing = TF_MQTT_SUPERSEDED;
        older->is_newest = false;
    }
    tf_err err = tf_map_put(&copies->by_topic, copy->topic, (uintptr_t)copy);
    TF_ASSERT(err == TF_OK);
}

void tf_mqtt_copies_overwrite(const tf_mqtt_copies *copies, tf_slice topic)
{
    tf_mqtt_copy *newest = copies->by_topic.count == 0 ? NULL : look_up(&copies->by_topic, hash_of(copies, topic));
    if (newest != NULL) {
        newest->standing = TF_MQTT_OVERWRITTEN;
        newest->is_newest = false;
    }
}

tf_mqtt_copy *tf_mqtt_copies_find(const tf_mqtt_copies *copies, const tf_node_id *sender, tf_mqtt_id id)
{
    return look_up(&copies->by_key, key_of(copies, sender, id));
}

tf_mqtt_copy *tf_mqtt_copies_recognize(const tf_mqtt_copies *copies, const tf_activity *activity)
{
    tf_mqtt_id id;
    if (copies->by_key.count == 0 || !tf_client_id_split(activity->client_id, &id.instance, &id.counter)) {
        return NULL;
    }
    return tf_mqtt_copies_find(copies, &activity->sender, id);
}

void tf_mqtt_copies_set_stored(tf_mqtt_copies *copies, tf_mqtt_copy *copy)
{
    tf_list_remove(&copy->in_copies);
    tf_list_append(&copies->stored, &copy->in_copies);
}

void tf_mqtt_copies_set_doubtful(tf_mqtt_copies *copies, tf_mqtt_copy *copy)
{
    if (copies->doubtful_count == DOUBTFUL_MAX) {
        tf_mqtt_copies_remove(copies, TF_CONTAINER(tf_list_first(&copies->doubtful), tf_mqtt_copy, in_copies));
    }
    copy->is_doubtful = true;
    copy->number = 0;
    copies->doubtful_count++;
    tf_list_remove(&copy->in_copies);
    tf_list_append(&copies->doubtful, &copy->in_copies);
}

void tf_mqtt_copies_remove(tf_mqtt_copies *copies, tf_mqtt_copy *copy)
{
    if (copy->is_retained && look_up(&copies->by_topic, copy->topic) == copy) {
        (void)tf_map_remove(&copies->by_topic, copy->topic);
    }
    (void)tf_map_remove(&copies->by_key, copy->key);
    copies->doubtful_count -= copy->is_doubtful;
    tf_list_remove(&copy->in_copies);
    tf_free(copies->broker->mem, copy, sizeof(*copy));
}
