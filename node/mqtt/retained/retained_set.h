/* Retained messages in the order of their topics, with the room that they take. Pure. Not thread-safe. */
#ifndef TF_NODE_MQTT_RETAINED_RETAINED_SET_H
#define TF_NODE_MQTT_RETAINED_RETAINED_SET_H

#include "node/hub/hub_time.h"
#include "node/mqtt/retained/retained.h"

#define TF_MQTT_RETAINED_OVERHEAD 84u /* the bytes of a topic's row beside the message */

/* A message in as little memory as possible. tf_mqtt_kept_read unpacks it. */
typedef struct tf_mqtt_packed {
    const uint8_t *channel;
    uint64_t expires_ms;
    tf_node_id sender;
    uint32_t body_len;
    uint16_t meta_len; /* in full */
    uint16_t prefix_len;
    uint8_t channel_len;
    uint8_t qos;
    bool is_resumed;
    bool omits_topic; /* the metadata starts with it, as the listener writes it, and that part is left out */
    uint8_t bytes[];  /* the metadata and the body */
} tf_mqtt_packed;

/* A topic. It stays in the set while it has a message or is held. */
typedef struct tf_mqtt_kept {
    tf_mqtt_packed *message; /* NULL: none. Without a body, it is a clearing that is_unstored */
    uint64_t serial;         /* of the message */
    uint32_t holds;
    uint16_t topic_len; /* its text follows the links */
    uint8_t height;
    bool was_sent : 1; /* the message is worth keeping for a while after it is replaced */
    /* For retained.c. These describe the last change, also if it cleared the topic. A put sets seq and timestamp_ms. */
    bool has_record : 1;
    bool is_marked : 1;
    bool is_unstored : 1; /* it was delivered early, and its channel does not have it yet */
    tf_mqtt_retained_source *source;
    uint64_t epoch;
    uint64_t seq;
    uint64_t timestamp_ms;
    tf_list_node in_changes;
    struct tf_mqtt_kept *next[]; /* a skip list; next[0] is the following topic */
} tf_mqtt_kept;

static inline tf_slice tf_mqtt_kept_topic(const tf_mqtt_kept *kept)
{
    return tf_slice_of(&kept->next[kept->height], kept->topic_len);
}

typedef struct tf_mqtt_retained_set tf_mqtt_retained_set;

/* It keeps the broker's gauges `retained` and `retained_bytes` up to date. NULL: out of memory. */
tf_mqtt_retained_set *tf_mqtt_retained_set_new(tf_mqtt_broker *broker);
/* NULL is fine. */
void tf_mqtt_retained_set_free(tf_mqtt_retained_set *set);
/* About the size of the records of all topics. */
uint64_t tf_mqtt_retained_set_bytes(const tf_mqtt_retained_set *set);

/* Finds or adds the topic, and holds it. NULL: out of memory. */
tf_mqtt_kept *tf_mqtt_kept_hold(tf_mqtt_retained_set *set, tf_slice topic);
/* Holds the topic after `after`, which it releases; the first one with NULL. NULL at the end. */
tf_mqtt_kept *tf_mqtt_kept_step(tf_mqtt_retained_set *set, tf_mqtt_kept *after);
/* NULL is fine. */
void tf_mqtt_kept_release(tf_mqtt_retained_set *set, tf_mqtt_kept *kept);

/* The topic must have a message. The slices are valid until that changes, or until another message is read. */
tf_mqtt_retained_message tf_mqtt_kept_read(tf_mqtt_retained_set *set, const tf_mqtt_kept *kept);
/* Whether the limits admit this message in place of the topic's current one. A refused value is counted and logged. */
bool tf_mqtt_kept_admit(const tf_mqtt_retained_set *set, const tf_mqtt_kept *kept,
                        const tf_mqtt_retained_message *message);
/* Copies all but the channel's name, which must outlive the message. Messages without a channel take no room.
 * TF_ERR_NOMEM: nothing changed. */
TF_MUST_CHECK tf_err tf_mqtt_kept_put(tf_mqtt_retained_set *set, tf_mqtt_kept *kept,
                                      const tf_mqtt_retained_message *message);
/* The topic must be held. */
void tf_mqtt_kept_clear(tf_mqtt_retained_set *set, tf_mqtt_kept *kept);
/* The same, for a topic that a newer message clears. As after a put, one that was sent joins the replaced messages, a
 * bounded list from which the oldest leave. */
void tf_mqtt_kept_replace(tf_mqtt_retained_set *set, tf_mqtt_kept *kept);
void tf_mqtt_retained_set_forget_replaced(tf_mqtt_retained_set *set);
/* The topic's replaced message with this seq, or else its current one. False: it has neither. */
bool tf_mqtt_retained_set_find_sent(tf_mqtt_retained_set *set, tf_slice topic, uint64_t seq,
                                    tf_mqtt_retained_message *out);

/* As in retained.h. */
void tf_mqtt_retained_set_begin(tf_mqtt_retained_set *set, tf_mqtt_retained_walk *walk);
TF_MUST_CHECK tf_err tf_mqtt_retained_set_next(tf_mqtt_retained_set *set, tf_mqtt_retained_walk *walk, tf_slice filter,
                                               size_t *budget, tf_mqtt_retained_message *out);

static inline bool tf_mqtt_retained_has_expired(const tf_mqtt_retained_message *message, const tf_mqtt_broker *broker)
{
    return tf_hub_has_expired(broker->hub, tf_mqtt_retained_expiry(message, broker));
}

#endif
