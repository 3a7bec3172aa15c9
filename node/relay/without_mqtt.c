#include "node/relay/without_mqtt.h"

#include <stdlib.h>

#include "node/hub/hub_table.h"
#include "node/hub/trims.h"
#include "node/mqtt/front.h"
#include "node/mqtt/records/records_node.h"
#include "node/mqtt/topics/eras_front.h"
#include "node/runtime/inspect.h"

#define NO_MQTT "this program was built without MQTT (-DTF_MQTT=OFF)"

typedef struct keeper {
    const tf_front_host *host;
    tf_trim_hold hold;
    bool has_warned;
} keeper;

/* -- the configuration --------------------------------------------------------------------------------------------- */

/* `name` is NULL for a section without one. */
static void add_section(char list[TF_WHY_MAX], const char *kind, const char *name)
{
    const size_t len = strlen(list);
    const char *separator = len > 0 ? ", " : "";
    if (name == NULL) {
        (void)snprintf(list + len, TF_WHY_MAX - len, "%s[%s]", separator, kind);
    } else {
        (void)snprintf(list + len, TF_WHY_MAX - len, "%s[%s \"%s\"]", separator, kind, name);
    }
}

tf_err tf_without_mqtt_check_config(const tf_config *config, char why[TF_WHY_MAX])
{
    if (tf_mqtt_is_built) {
        return TF_OK;
    }
    const tf_config_mqtt *mqtt = &config->mqtt;
    char sections[TF_WHY_MAX] = "";
    if (mqtt->has_section) {
        add_section(sections, "mqtt", NULL);
    }
    if (mqtt->named_count > 0) {
        add_section(sections, "mqtt", mqtt->named[0].name);
    }
    if (mqtt->topic_count > 0) {
        add_section(sections, "topic", NULL);
    }
    for (size_t i = 0; i < config->bridge_count; i++) {
        if (tf_config_bridge_has_broker(&config->bridges[i])) {
            add_section(sections, "bridge", config->bridges[i].name);
            break;
        }
    }
    if (sections[0] != '\0') {
        return tf_why(why, NO_MQTT "; use a full build, or remove %s", sections);
    }
    return mqtt->has_listener ? tf_why(why, NO_MQTT "; use a full build, or remove --mqtt") : TF_OK;
}

static void check(const tf_config *config, tf_findings *findings)
{
    char why[TF_WHY_MAX];
    if (tf_without_mqtt_check_config(config, why) != TF_OK) {
        tf_findings_error(findings, "unsupported section", why);
    }
}

/* -- the store ----------------------------------------------------------------------------------------------------- */

tf_err tf_without_mqtt_check_store(const tf_node *node, char why[TF_WHY_MAX])
{
    static const char *const tables[] = {TF_MQTT_SESSIONS_TABLE, TF_MQTT_RETAINED_TABLE, TF_MQTT_TOPICS_TABLE};
    if (tf_mqtt_is_built) {
        return TF_OK;
    }
    const tf_hub *hub = tf_node_inspect(node).hub;
    for (size_t i = 0; i < sizeof(tables) / sizeof(tables[0]); i++) {
        if (tf_hub_has_table(hub, tf_slice_str(tables[i]))) {
            return tf_why(why, "MQTT has used this store, but " NO_MQTT "; use a full build, or another store");
        }
    }
    return TF_OK;
}

static uint64_t limit_trim(void *front, tf_slice channel, uint64_t before, tf_trim_cause cause)
{
    keeper *k = front;
    if (tf_without_mqtt_check_store(k->host->node, NULL) != TF_OK) {
        return 1; /* the relay is about to stop */
    }
    if (cause == TF_TRIM_REQUEST) {
        return UINT64_MAX;
    }
    const uint64_t limit = tf_mqtt_front_first_owed(k->host, channel);
    if (limit < before && !k->has_warned) {
        k->has_warned = true;
        TF_LOG(k->host->log, TF_LOG_WARN, "retention_skipped", NULL, tf_log_bytes("channel", channel),
               tf_log_str("reason", "it may hold retained values, and " NO_MQTT "; use `twofold channel trim`"));
    }
    return limit;
}

static tf_err start(void **front, const tf_front_host *host, char why[TF_WHY_MAX])
{
    if (tf_mqtt_is_built) {
        return TF_OK;
    }
    keeper *k = *front = malloc(sizeof(*k));
    if (k == NULL) {
        return tf_why_failed(TF_ERR_NOMEM, "store", why);
    }
    *k = (keeper){.host = host, .hold = {.limit = limit_trim, .ctx = k}};
    tf_trim_hold_add(tf_node_inspect(host->node).hub, &k->hold);
    return TF_OK;
}

static void free_front(void *front)
{
    keeper *k = front;
    tf_trim_hold_remove(&k->hold);
    free(k);
}

const tf_front_kind tf_without_mqtt_front = {
    .name = "without_mqtt", .check = check, .start = start, .free = free_front};
