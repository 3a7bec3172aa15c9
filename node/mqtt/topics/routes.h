/* Maps topics to channels and back, by the [topic] sections. Pure. Not thread-safe. */
#ifndef TF_NODE_MQTT_TOPICS_ROUTES_H
#define TF_NODE_MQTT_TOPICS_ROUTES_H

#include "node/base/name.h"
#include "node/config/config_topic.h"
#include "node/hub/port.h"
#include "proto/wire.h"

/* The longest topic that subscribers see: a stored topic behind the levels of a {sender} section. */
#define TF_MQTT_SHOWN_TOPIC_MAX (4096u + TF_CONFIG_FILTER_MAX + 2 * TF_NODE_ID_LEN)

#define TF_MQTT_ERAS_MAX 16u

typedef struct tf_mqtt_routes tf_mqtt_routes;

/* An era's last message in a channel. The timestamp excludes later messages that reuse a seq. */
typedef struct tf_mqtt_era_channel {
    uint64_t seq;          /* 0: none */
    uint64_t timestamp_ms; /* 0: the channel was empty */
    bool is_retired;       /* the current sections do not read the channel; set in one era only */
} tf_mqtt_era_channel;

/* Sections that were in force earlier. */
typedef struct tf_mqtt_era {
    tf_mqtt_routes *routes;
    tf_mqtt_era_channel *channels; /* by their indexes in `routes` */
} tf_mqtt_era;

typedef struct tf_mqtt_past {
    bool is_loaded;
    size_t retired_count;
    size_t count;
    tf_mqtt_era eras[TF_MQTT_ERAS_MAX]; /* oldest first */
} tf_mqtt_past;

/* Under which [topic] sections a filter can match in a channel. Of several filters, the last in this list counts. */
typedef enum tf_mqtt_reach { TF_MQTT_REACH_NEVER, TF_MQTT_REACH_FORMERLY, TF_MQTT_REACH_NOW } tf_mqtt_reach;

/* The relay's configured and enrolled peers. */
typedef struct tf_mqtt_peers {
    /* The peer that this key stands for in a channel. Empty: it has no name. */
    tf_slice (*name_of)(const void *ctx, const tf_node_id *key, tf_slice channel);
    bool (*has_name)(const void *ctx, tf_slice name);
    bool (*are_loaded)(const void *ctx);
    const void *ctx;
    /* Optional. The name that a removed or replaced key had. */
    bool (*former_name_of)(const void *ctx, const tf_node_id *key, char out[TF_PEER_NAME_MAX + 1]);
    /* Optional. The enrolled peer of this name was removed, and has no successor. */
    bool (*is_removed)(const void *ctx, tf_slice name);
    /* Optional. A bridge of this relay or of a peer carries this topic of the channel elsewhere. */
    bool (*is_bridged)(const void *ctx, tf_slice channel, tf_slice topic);
} tf_mqtt_peers;

/* Copies the sections. With `peers` NULL, no peer is known. A relay uses tf_mqtt_routes_of (peers.h), and makes new
 * routes at each reload. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_routes_new(tf_mqtt_routes **out, const tf_mem *mem, const tf_config_topic *topics,
                                        size_t count, const tf_mqtt_peers *peers);
/* NULL is fine. */
void tf_mqtt_routes_free(tf_mqtt_routes *routes);

/* Adds the retired channels of the past, which is borrowed, to those that are read. */
void tf_mqtt_routes_set_past(tf_mqtt_routes *routes, const tf_mqtt_past *past);
bool tf_mqtt_routes_have_past(const tf_mqtt_routes *routes);
/* The routes of the era with this number, and the channel's index in them. NULL: no such era has read the channel. */
const tf_mqtt_routes *tf_mqtt_routes_of_era(const tf_mqtt_routes *routes, size_t era, tf_slice channel, size_t *index);
/* These two leave out the channels of {peer} sections, which are never read. */
bool tf_mqtt_routes_are_equal(const tf_mqtt_routes *a, const tf_mqtt_routes *b);
void tf_mqtt_routes_write(const tf_mqtt_routes *routes, tf_writer *w);

/* False while the past, or the names of enrolled peers that the routes need, are being read. Until then, neither
 * publish nor show: a known peer could be refused, or appear under its key. Nothing announces the change, so poll. */
bool tf_mqtt_routes_are_ready(const tf_mqtt_routes *routes);

/* Where a publish is stored. */
typedef struct tf_mqtt_target {
    tf_slice topic; /* for the metadata: the published topic, or its end */
    bool stores_qos0;
    size_t channel_len;
    uint8_t channel[TF_CHANNEL_NAME_MAX];
} tf_mqtt_target;

static inline tf_slice tf_mqtt_target_channel(const tf_mqtt_target *target)
{
    return tf_slice_of(target->channel, target->channel_len);
}

/* Takes a valid topic. Returns NULL, or a static text that says why nobody may publish there (reason code 0x87). */
const char *tf_mqtt_routes_publish(const tf_mqtt_routes *routes, tf_slice topic, tf_mqtt_target *out);

bool tf_mqtt_routes_is_bridged(const tf_mqtt_routes *routes, tf_slice channel, tf_slice topic);

/* The channels that are read, each once. Index 0 is the default channel. Indexes differ between routes. */
size_t tf_mqtt_routes_channel_count(const tf_mqtt_routes *routes);
tf_slice tf_mqtt_routes_channel(const tf_mqtt_routes *routes, size_t index);
/* False: this channel is not read. */
bool tf_mqtt_routes_find_channel(const tf_mqtt_routes *routes, tf_slice channel, size_t *index);
/* Whether a mistyped section can lead publishes to this channel: by its name, or for the default channel by a filter. */
bool tf_mqtt_routes_may_strand(const tf_mqtt_routes *routes, tf_slice channel);
/* False only if no message of the channel can match this valid filter, which has no $share/GROUP/. */
bool tf_mqtt_routes_can_match(const tf_mqtt_routes *routes, size_t index, tf_slice filter);
/* Also tells whether that needs earlier sections. */
tf_mqtt_reach tf_mqtt_routes_reach(const tf_mqtt_routes *routes, size_t index, tf_slice filter);
/* Changes whenever the topics of this channel's messages may change, and is the same after a restart. */
uint64_t tf_mqtt_routes_fingerprint(const tf_mqtt_routes *routes, size_t index);

/* The topic under which a stored message appears. `topic` is the valid topic of its metadata, or the channel's name if
 * it has none. The result is `topic` itself or lies in `room`. Empty: the message is counted and not delivered.
 * A sender without a name appears under its node id, which is longer than any name. */
tf_slice tf_mqtt_routes_show(const tf_mqtt_routes *routes, size_t index, const tf_node_id *sender, tf_slice topic,
                             uint8_t room[TF_MQTT_SHOWN_TOPIC_MAX]);
/* The same by the earlier sections under which a message with this seq and timestamp may have been stored. */
tf_slice tf_mqtt_routes_show_earlier(const tf_mqtt_routes *routes, size_t index, const tf_activity *activity,
                                     tf_slice topic, uint8_t room[TF_MQTT_SHOWN_TOPIC_MAX]);
/* Whether the topic has belonged to another channel at any time since this message was stored. */
bool tf_mqtt_routes_has_moved(const tf_mqtt_routes *routes, tf_slice topic, tf_slice channel, uint64_t seq);
/* A stored message that appears under this topic counts as published with at least this QoS. */
uint8_t tf_mqtt_routes_min_qos(const tf_mqtt_routes *routes, tf_slice shown);
/* Whether the levels that a {sender} section has added to a topic name a removed peer. */
bool tf_mqtt_routes_is_removed(const tf_mqtt_routes *routes, tf_slice prefix);

#endif
