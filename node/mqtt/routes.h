/* Maps topics to channels and back, by the [topic] sections. Pure. Not thread-safe. */
#ifndef TF_NODE_MQTT_ROUTES_H
#define TF_NODE_MQTT_ROUTES_H

#include "node/base/name.h"
#include "node/config/config_topic.h"

/* The longest topic that subscribers see: a stored topic behind the levels of a {sender} section. */
#define TF_MQTT_SHOWN_TOPIC_MAX (4096u + TF_CONFIG_FILTER_MAX + 2 * TF_NODE_ID_LEN)

typedef struct tf_mqtt_routes tf_mqtt_routes;

/* The relay's configured and enrolled peers. */
typedef struct tf_mqtt_peers {
    /* The peer that this key stands for in a channel. Empty: it has no name. */
    tf_slice (*name_of)(const void *ctx, const tf_node_id *key, tf_slice channel);
    bool (*has_name)(const void *ctx, tf_slice name);
    bool (*are_loaded)(const void *ctx);
    const void *ctx;
} tf_mqtt_peers;

/* Copies the sections. With `peers` NULL, no peer is known. A relay uses tf_mqtt_routes_of (peers.h), and makes new
 * routes at each reload. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_routes_new(tf_mqtt_routes **out, const tf_mem *mem, const tf_config_topic *topics,
                                        size_t count, const tf_mqtt_peers *peers);
/* NULL is fine. */
void tf_mqtt_routes_free(tf_mqtt_routes *routes);

/* False while the routes need the names of enrolled peers, which are still being read after a start. Until then, neither
 * publish nor show: a known peer could be refused, or appear under its key. Nothing announces the change, so poll. */
bool tf_mqtt_routes_are_ready(const tf_mqtt_routes *routes);

/* Where a publish is stored. */
typedef struct tf_mqtt_target {
    tf_slice topic; /* for the metadata: the published topic, or its end */
    size_t channel_len;
    uint8_t channel[TF_CHANNEL_NAME_MAX];
} tf_mqtt_target;

static inline tf_slice tf_mqtt_target_channel(const tf_mqtt_target *target)
{
    return tf_slice_of(target->channel, target->channel_len);
}

/* Takes a valid topic. Returns NULL, or a static text that says why nobody may publish there (reason code 0x87). */
const char *tf_mqtt_routes_publish(const tf_mqtt_routes *routes, tf_slice topic, tf_mqtt_target *out);

/* The channels that are read, each once. Index 0 is the default channel. Indexes differ between routes. */
size_t tf_mqtt_routes_channel_count(const tf_mqtt_routes *routes);
tf_slice tf_mqtt_routes_channel(const tf_mqtt_routes *routes, size_t index);
/* False: this channel is not read. */
bool tf_mqtt_routes_find_channel(const tf_mqtt_routes *routes, tf_slice channel, size_t *index);
/* False only if no message of the channel can match this valid filter, which has no $share/GROUP/. */
bool tf_mqtt_routes_can_match(const tf_mqtt_routes *routes, size_t index, tf_slice filter);
/* Changes whenever the topics of this channel's messages may change, and is the same after a restart. */
uint64_t tf_mqtt_routes_fingerprint(const tf_mqtt_routes *routes, size_t index);

/* The topic under which a stored message appears. `topic` is the valid topic of its metadata, or the channel's name if
 * it has none. The result is `topic` itself or lies in `room`. Empty: the message is counted and not delivered.
 * A sender without a name appears under its node id, which is longer than any name. */
tf_slice tf_mqtt_routes_show(const tf_mqtt_routes *routes, size_t index, const tf_node_id *sender, tf_slice topic,
                             uint8_t room[TF_MQTT_SHOWN_TOPIC_MAX]);

#endif
