/* The values of a [topic] section. Pure code may include it. */
#ifndef TF_NODE_CONFIG_CONFIG_TOPIC_H
#define TF_NODE_CONFIG_CONFIG_TOPIC_H

#include "node/config/config_list.h"

#define TF_CONFIG_TOPICS_MAX 256u                   /* sections */
#define TF_CONFIG_TOPIC_CHANNELS_MAX 16u            /* of one section */
#define TF_CONFIG_FILTER_MAX 255u                   /* of a filter or a prefix in the file */
#define TF_MQTT_MAX_AGE (TF_SECOND * 3600 * 24 * 7) /* of commands for a peer, by default */
#define TF_MQTT_DEFAULT_CHANNEL "mqtt"

typedef enum tf_config_topic_kind {
    TF_TOPIC_PLAIN,  /* one channel, published to and read */
    TF_TOPIC_SENDER, /* the filter has {sender}: channels that are only read */
    TF_TOPIC_PEER    /* the filter and its one channel have {peer}: only published to */
} tf_config_topic_kind;

typedef struct tf_config_topic {
    char filter[TF_CONFIG_FILTER_MAX + 1]; /* with + in place of {sender} or {peer} */
    tf_config_topic_kind kind;
    size_t name_at; /* the offset of that +. No wildcard precedes it, and a level follows it. */
    tf_config_list channels;
    bool store_qos0;
    uint32_t min_qos;
} tf_config_topic;

#endif
