/* MQTT strings, topics and topic filters. Pure; each function takes time linear in its input. */
#ifndef TF_NODE_MQTT_CODEC_TOPIC_H
#define TF_NODE_MQTT_CODEC_TOPIC_H

#include "proto/types.h"

#define TF_MQTT_TOPIC_MAX 4096u /* the longest topic that is stored; the functions here do not enforce it */

/* At most 65535 bytes of UTF-8 without control characters and noncharacters. Mosquitto and its clients close a
 * connection that carries one, so a stored message that had one would block them for good. */
bool tf_mqtt_string_is_valid(tf_slice text);
/* A string that is not empty and has no wildcard. Like a filter, it has at most TF_MQTT_TOPIC_MAX separators. */
bool tf_mqtt_topic_is_valid(tf_slice topic);
/* A string that is not empty, in which "+" is a whole level and "#" the whole last level. */
bool tf_mqtt_filter_is_valid(tf_slice filter);

/* Splits "$share/GROUP/FILTER". For any other valid filter, *group is empty and *filter is `text`.
 * False: the filter or the group is invalid. */
bool tf_mqtt_filter_split(tf_slice text, tf_slice *group, tf_slice *filter);

/* The rest take valid topics and filters, without "$share/GROUP/". "a/#" matches "a". A filter that starts with a
 * wildcard matches no topic that starts with "$". */

bool tf_mqtt_filter_matches(tf_slice filter, tf_slice topic);
/* Whether some topic matches both. */
bool tf_mqtt_filters_overlap(tf_slice a, tf_slice b);
/* Whether `outer` matches every topic that `inner` matches. */
bool tf_mqtt_filter_covers(tf_slice outer, tf_slice inner);
bool tf_mqtt_filter_has_wildcard(tf_slice filter);

/* Removes the first level, which may be empty, from *rest. After the last level, rest->data is NULL. False: it was
 * NULL already. So "a/" has the levels "a" and "". */
static inline bool tf_mqtt_level_next(tf_slice *rest, tf_slice *level)
{
    if (rest->data == NULL) {
        return false;
    }
    const uint8_t *slash = memchr(rest->data, '/', rest->len);
    *level = tf_slice_of(rest->data, slash == NULL ? rest->len : (size_t)(slash - rest->data));
    *rest = slash == NULL ? tf_slice_of(NULL, 0) : tf_slice_of(slash + 1, rest->len - level->len - 1);
    return true;
}

/* Whether a level is this one character, such as '+'. */
static inline bool tf_mqtt_level_is(tf_slice level, char wildcard)
{
    return level.len == 1 && level.data[0] == (uint8_t)wildcard;
}

#endif
