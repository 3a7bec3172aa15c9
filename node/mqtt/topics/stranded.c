#include "node/mqtt/topics/stranded.h"

#include "node/hub/hub_retention.h"
#include "node/hub/pattern_cursor.h"
#include "node/hub/readers.h"
#include "node/runtime/inspect.h"
#include "node/runtime/local_hub.h"
#include "node/runtime/warnings.h"
#include "node/sys/edge_mem.h"
#include "proto/amounts.h"

#define NOTE_KEY UINT64_C(0x737472616e646564) /* "stranded"; the keys of other notes are hashes */
#define LOOK_EVERY (2 * TF_SECOND)            /* so that the warning follows the mistake while its author is watching */

typedef struct survey {
    const tf_config *config;
    const tf_hub *hub;
    bool has_channels; /* that are stranded, even if they are empty */
    uint64_t messages; /* of the first that has any */
    char channel[TF_CHANNEL_NAME_MAX + 1];
} survey;

/* A channel that a peer pulls needs no push. */
static uint64_t count_unsent(const tf_hub *hub, tf_slice name)
{
    tf_store_channel stored;
    tf_channel_reader reader;
    if (tf_hub_find_stored(hub, name, &stored) != TF_OK) {
        return 0;
    }
    for (size_t at = 0; tf_readers_next(hub, stored.number, &at, &reader);) {
        if (reader.kind == TF_READER_PULL && !tf_readers_is_own_push(hub, NULL, &reader)) {
            return 0;
        }
    }
    const uint64_t first_unsent = tf_max(stored.first, tf_readers_passed_by_bridges(hub, name, stored.number));
    return tf_excess(stored.head + 1, first_unsent);
}

static void look_at(survey *found, const tf_mqtt_routes *routes)
{
    for (size_t i = 0; found->messages == 0 && i < tf_mqtt_routes_channel_count(routes); i++) {
        const tf_slice name = tf_mqtt_routes_channel(routes, i);
        memcpy(found->channel, name.data, name.len);
        found->channel[name.len] = '\0';
        if (tf_mqtt_routes_may_strand(routes, i) && tf_config_is_stranded(found->config, found->channel)) {
            found->has_channels = true;
            found->messages = count_unsent(found->hub, name);
        }
    }
}

/* A file of release 0.6 may keep topics local without saying so, and an upgrade alone must not raise an alert. A bridge's
 * max_age shows a later file. So does a change of the [topic] sections, which a note remembers. */
static bool is_file_of_later_release(const tf_front_host *host, const tf_mqtt_eras *eras)
{
    for (size_t i = 0; i < host->config->bridge_count; i++) {
        if (host->config->bridges[i].max_age != 0) {
            return true;
        }
    }
    tf_hub *hub = tf_local_hub_enter(host->node);
    tf_store_cursor note;
    const bool has_changed = !tf_mqtt_eras_are_saved(eras) && tf_mqtt_eras_past(eras)->count > 0;
    if (has_changed) {
        tf_hub_note_add(hub, NOTE_KEY, (tf_store_cursor){.next = 1});
    }
    return has_changed || tf_hub_note_find(hub, NOTE_KEY, &note);
}

static void log_once(tf_mqtt_stranded *stranded, const tf_front_host *host, const survey *found)
{
    if (strcmp(stranded->logged, found->channel) == 0) {
        return;
    }
    memcpy(stranded->logged, found->channel, sizeof(stranded->logged));
    TF_LOG(host->log, TF_LOG_WARN, tf_warning_name(TF_WARNING_MQTT_STRANDED), NULL,
           tf_log_str("channel", found->channel), tf_log_uint("messages", found->messages),
           tf_log_str("reason", "no bridge pushes this channel; correct [topic] and add a push for these messages, or "
                                "if they are local, set max_age in a [channel] section of this name"));
}

tf_time tf_mqtt_stranded_run(tf_mqtt_stranded *stranded, const tf_front_host *host, const tf_mqtt_eras *eras)
{
    const tf_mqtt_past *past = tf_mqtt_eras_past(eras);
    if (!past->is_loaded) {
        return TF_NEVER;
    }
    survey found = {.config = host->config, .hub = tf_node_inspect(host->node).hub};
    look_at(&found, tf_mqtt_eras_current(eras));
    const bool may_get_messages = found.has_channels;
    for (size_t i = 0; i < past->count; i++) {
        look_at(&found, past->eras[i].routes);
    }
    const bool needs_watching = (may_get_messages || found.messages > 0) && is_file_of_later_release(host, eras);
    const bool warns = needs_watching && found.messages > 0;
    tf_node_set_warning(host->node, TF_WARNING_MQTT_STRANDED, warns);
    if (warns) {
        log_once(stranded, host, &found);
    }
    return needs_watching ? tf_edge_now() + LOOK_EVERY : TF_NEVER;
}
