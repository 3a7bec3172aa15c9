/* The messages that a feed has delivered early, and whose stored copies it must therefore recognize. Pure. */
#ifndef TF_NODE_MQTT_EARLY_COPIES_H
#define TF_NODE_MQTT_EARLY_COPIES_H

#include "node/mqtt/receipt.h"

/* What has become of a retained message since its early delivery. */
typedef enum tf_mqtt_standing {
    TF_MQTT_CURRENT,
    TF_MQTT_SUPERSEDED, /* by a later early one, so its copy must not be retained */
    TF_MQTT_OVERWRITTEN /* by a message that the store has before it, so its copy must be retained again */
} tf_mqtt_standing;

typedef struct tf_mqtt_copy {
    tf_list_node in_copies;
    uint64_t key;
    uint64_t topic;  /* the hash of a retained message's */
    uint64_t number; /* in the feed's log; 0: none */
    tf_mqtt_standing standing;
    bool is_retained;
    bool is_doubtful;
    bool is_newest; /* it is retained, and its topic has had no other retained message since */
} tf_mqtt_copy;

/* Embed it. The owner only reads it. */
typedef struct tf_mqtt_copies {
    const tf_mqtt_broker *broker;
    tf_map by_key;
    tf_map by_topic; /* the newest retained one */
    tf_list sending;
    tf_list stored;
    tf_list doubtful; /* given up, although the store may have committed them */
    size_t doubtful_count;
} tf_mqtt_copies;

void tf_mqtt_copies_init(tf_mqtt_copies *copies, const tf_mqtt_broker *broker);
void tf_mqtt_copies_clear(tf_mqtt_copies *copies);

/* NULL: out of memory. */
tf_mqtt_copy *tf_mqtt_copies_add(tf_mqtt_copies *copies, const tf_node_id *sender, tf_mqtt_id id);
/* The message that was just added is now the topic's retained one. */
void tf_mqtt_copies_retain(tf_mqtt_copies *copies, tf_mqtt_copy *copy, tf_slice topic);
/* A message that was not delivered early is now the topic's retained one. */
void tf_mqtt_copies_overwrite(const tf_mqtt_copies *copies, tf_slice topic);
/* These two return NULL for any other message. */
tf_mqtt_copy *tf_mqtt_copies_find(const tf_mqtt_copies *copies, const tf_node_id *sender, tf_mqtt_id id);
tf_mqtt_copy *tf_mqtt_copies_recognize(const tf_mqtt_copies *copies, const tf_activity *activity);
void tf_mqtt_copies_set_stored(tf_mqtt_copies *copies, tf_mqtt_copy *copy);
/* It stays until it is read, or until too many others have followed. */
void tf_mqtt_copies_set_doubtful(tf_mqtt_copies *copies, tf_mqtt_copy *copy);
void tf_mqtt_copies_remove(tf_mqtt_copies *copies, tf_mqtt_copy *copy);

#endif
