#include "node/mqtt/topics/stranded.h"

#include <xxhash.h>

#include "node/hub/hub_retention.h"
#include "node/hub/pattern_cursor.h"
#include "node/hub/readers.h"
#include "node/runtime/inspect.h"
#include "node/runtime/local_hub.h"
#include "node/runtime/warnings.h"
#include "node/sys/edge_mem.h"
#include "proto/amounts.h"

#define NOTE_SEED 0x737472616e64u  /* any number that sets these keys apart from those of other notes */
#define LOOK_EVERY (2 * TF_SECOND) /* so that the warning follows the mistake while its author is watching */

typedef struct survey {
    const tf_front_host *host;
    const tf_mqtt_eras *eras;
    bool logs;
    size_t channels;   /* that hold stranded messages */
    bool expects_more; /* the present sections strand topics */
} survey;

/* Oldest first. The last, whose index is the past's count, are the present sections. */
static const tf_mqtt_routes *routes_at(const tf_mqtt_eras *eras, size_t index)
{
    const tf_mqtt_past *past = tf_mqtt_eras_past(eras);
    return index < past->count ? past->eras[index].routes : tf_mqtt_eras_current(eras);
}

/* -- mistake or intention ------------------------------------------------------------------------------------------ */

/* Only a change that this release has seen counts. A note remembers it. */
static bool has_taken_bridged_topics(const survey *s, tf_slice channel)
{
    tf_hub *hub = tf_local_hub_enter(s->host->node);
    const uint64_t key = XXH3_64bits_withSeed(channel.data, channel.len, NOTE_SEED);
    const size_t now = tf_mqtt_eras_past(s->eras)->count;
    const bool has_just_changed = now > 0 && !tf_mqtt_eras_are_saved(s->eras);
    if (has_just_changed && tf_mqtt_routes_divert(routes_at(s->eras, now - 1), routes_at(s->eras, now), channel)) {
        tf_hub_note_add(hub, key, (tf_store_cursor){.next = 1});
    }
    tf_store_cursor note;
    return tf_hub_note_find(hub, key, &note);
}

static bool has_bridge_with_max_age(const tf_config *config)
{
    for (size_t i = 0; i < config->bridge_count; i++) {
        if (config->bridges[i].max_age != 0) {
            return true;
        }
    }
    return false;
}

/* A file of release 0.6 may keep topics local without saying so, and must not raise an alert for them. That release
 * refuses a bridge's max_age. */
static bool is_likely_mistake(const survey *s, tf_slice channel)
{
    return has_taken_bridged_topics(s, channel) || has_bridge_with_max_age(s->host->config);
}

/* -- messages ------------------------------------------------------------------------------------------------------ */

/* A channel that a peer pulls needs no push. A push to a broker passes other topics without sending them, so beside one,
 * only the stored cursors of the other pushes count. */
static uint64_t count_unsent(const tf_hub *hub, tf_slice name)
{
    tf_store_channel stored;
    tf_channel_reader reader;
    if (tf_hub_find_stored(hub, name, &stored) != TF_OK) {
        return 0;
    }
    bool has_broker = false;
    uint64_t pushed = 0;
    for (size_t at = 0; tf_readers_next(hub, stored.number, &at, &reader);) {
        if (reader.kind == TF_READER_BROKER_PUSH) {
            has_broker = true;
        } else if (tf_readers_is_own_push(hub, NULL, &reader)) {
            pushed = tf_max(pushed, reader.cursor.next);
        } else if (reader.kind == TF_READER_PULL) {
            return 0;
        }
    }
    const uint64_t first_unsent = has_broker ? pushed : tf_readers_passed_by_bridges(hub, name, stored.number);
    return tf_excess(stored.head + 1, tf_max(stored.first, first_unsent));
}

static bool was_ever_exposed(const tf_mqtt_eras *eras, tf_slice channel)
{
    for (size_t i = 0; i <= tf_mqtt_eras_past(eras)->count; i++) {
        if (tf_mqtt_routes_may_strand(routes_at(eras, i), channel)) {
            return true;
        }
    }
    return false;
}

static void look_at(survey *s, tf_slice channel)
{
    char name[TF_CHANNEL_NAME_MAX + 1] = "";
    memcpy(name, channel.data, channel.len);
    const bool is_stranded = was_ever_exposed(s->eras, channel) && tf_config_is_stranded(s->host->config, name);
    if (!is_stranded || !is_likely_mistake(s, channel)) {
        return;
    }
    const uint64_t messages = count_unsent(tf_node_inspect(s->host->node).hub, channel);
    s->expects_more = s->expects_more || tf_mqtt_routes_may_strand(tf_mqtt_eras_current(s->eras), channel);
    s->channels += messages > 0;
    if (s->logs && messages > 0) {
        TF_LOG(s->host->log, TF_LOG_WARN, "mqtt_stranded", NULL, tf_log_str("channel", name),
               tf_log_uint("messages", messages),
               tf_log_str("reason", "no bridge pushes this channel; first add a push for it, and then correct [topic]; "
                                    "if it is local, set max_age in a [channel] section of this name"));
    }
}

static survey look_at_all(const tf_front_host *host, const tf_mqtt_eras *eras, bool logs)
{
    survey s = {.host = host, .eras = eras, .logs = logs};
    const tf_mqtt_past *past = tf_mqtt_eras_past(eras);
    for (size_t era = 0; era <= past->count; era++) {
        const tf_mqtt_routes *routes = routes_at(eras, era);
        for (size_t i = 0; i < tf_mqtt_routes_channel_count(routes); i++) {
            if (era == past->count || past->eras[era].channels[i].is_retired) {
                look_at(&s, tf_mqtt_routes_channel(routes, i));
            }
        }
    }
    return s;
}

tf_time tf_mqtt_stranded_run(tf_mqtt_stranded *stranded, const tf_front_host *host, const tf_mqtt_eras *eras)
{
    if (!tf_mqtt_eras_past(eras)->is_loaded) {
        return TF_NEVER;
    }
    const survey found = look_at_all(host, eras, false);
    if (found.channels > stranded->channels) {
        (void)look_at_all(host, eras, true);
    }
    stranded->channels = found.channels;
    tf_node_set_warning(host->node, TF_WARNING_MQTT_STRANDED, found.channels > 0);
    return found.channels > 0 || found.expects_more ? tf_edge_now() + LOOK_EVERY : TF_NEVER;
}
