#include "node/mqtt/topics/stranded.h"

#include "node/hub/hub_retention.h"
#include "node/hub/readers.h"
#include "node/runtime/inspect.h"
#include "node/runtime/warnings.h"
#include "node/sys/edge_mem.h"
#include "proto/amounts.h"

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
    if (!was_ever_exposed(s->eras, channel) || !tf_config_is_stranded(s->host->config, name)) {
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
