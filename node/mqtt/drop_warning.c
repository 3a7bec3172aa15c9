#include "node/mqtt/drop_warning.h"

#include <stdlib.h>

#include "node/hub/hidden_cursor.h"
#include "node/hub/pattern_cursor.h"
#include "node/runtime/peer.h"
#include "node/runtime/warnings.h"

#define NOTE_KEY UINT64_C(0x6d71747464726f70) /* "mqttdrop"; the keys of other notes are hashes */
#define LASTS_MS ((int64_t)24 * 3600 * 1000)
#define SAVE_EVERY_MS ((int64_t)3600 * 1000) /* a program that keeps sending must not wear the card */
#define SHOWN_AT_LEAST (900 * TF_SECOND)     /* three times as long as the depot's alert waits */
#define LOOK_EVERY (60 * TF_SECOND)          /* for a peer and at the date; neither causes a turn */

static bool dials_peer(const tf_config *config)
{
    for (size_t i = 0; i < config->peer_count; i++) {
        if (config->peers[i].has_uri) {
            return true;
        }
    }
    return false;
}

static bool has_online_peer(const tf_front_host *host)
{
    for (size_t i = 0; i < host->config->peer_count; i++) {
        const tf_peer *peer = tf_peer_find(host->node, &host->config->peers[i].key);
        if (peer != NULL && tf_peer_is_online(peer)) {
            return true;
        }
    }
    return false;
}

static void load(tf_mqtt_drop_warning *warning, tf_hub *hub)
{
    tf_store_cursor note;
    if (tf_hub_note_find(hub, NOTE_KEY, &note)) {
        warning->dropped_ms = warning->saved_ms = tf_last_drop_decode(&note);
    }
    warning->is_loaded = true;
}

static void save(tf_mqtt_drop_warning *warning, tf_hub *hub)
{
    warning->saved_ms = warning->dropped_ms;
    tf_hub_note_replace(hub, NOTE_KEY, tf_last_drop_encode(warning->dropped_ms));
}

static void note_drop(tf_mqtt_drop_warning *warning, const tf_mqtt_broker *broker)
{
    warning->dropped_ms = broker->wall_ms;
    warning->told_at = 0;
    if (warning->saved_ms == 0 || llabs(broker->wall_ms - warning->saved_ms) >= SAVE_EVERY_MS) {
        save(warning, broker->hub);
    }
}

tf_time tf_mqtt_drop_warning_run(tf_mqtt_drop_warning *warning, const tf_mqtt_broker *broker, const tf_front_host *host)
{
    if (!warning->is_loaded) {
        load(warning, broker->hub);
    }
    if (broker->silent_drops != warning->drops && dials_peer(host->config)) {
        note_drop(warning, broker);
    }
    warning->drops = broker->silent_drops;
    if (warning->dropped_ms == 0) {
        return TF_NEVER;
    }
    if (warning->told_at == 0 && has_online_peer(host)) {
        warning->told_at = broker->now;
    }
    const bool was_shown = warning->told_at != 0 && broker->now >= warning->told_at + SHOWN_AT_LEAST;
    const bool is_old = llabs(broker->wall_ms - warning->dropped_ms) >= LASTS_MS; /* or the clock was ahead */
    if (was_shown && is_old) {
        warning->dropped_ms = 0;
        save(warning, broker->hub);
    }
    tf_node_set_warning(host->node, TF_WARNING_MQTT_DROPPED, warning->dropped_ms != 0);
    return broker->now + LOOK_EVERY;
}
