/* One [bridge] section with a broker, with its files read and its defaults filled in. */
#ifndef TF_NODE_MQTT_BRIDGE_SETTINGS_H
#define TF_NODE_MQTT_BRIDGE_SETTINGS_H

#include "node/config/config.h"
#include "node/mqtt/bridge/protocol.h"

#define TF_MQTT_BRIDGE_TEXT_MAX 8192u

typedef struct tf_mqtt_bridge_rule {
    char filter[TF_CONFIG_FILTER_MAX + 1];
    char prefix[TF_MQTT_BRIDGE_FILTER_MAX - TF_CONFIG_FILTER_MAX];
} tf_mqtt_bridge_rule;

typedef struct tf_mqtt_bridge_settings {
    char name[TF_PEER_NAME_MAX + 1];
    char stored_name[TF_PEER_NAME_MAX + 1]; /* see names.h; "" until the settings are bound */
    char uri[TF_ENDPOINT_TEXT_MAX + 8];
    tf_endpoint endpoint;
    struct ssl_ctx_st *tls; /* NULL: none */
    tf_mqtt_version version;
    uint8_t max_qos;
    uint16_t keepalive_s;
    uint32_t rate;
    bool starts_new;
    bool retain;
    bool stalls;
    char refused_channel[TF_CHANNEL_NAME_MAX + 1];
    uint64_t session;     /* identifies the session at the broker */
    uint64_t rules_hash;  /* of the rules, the user and a written client id; it is stored */
    uint64_t fingerprint; /* of everything but the names, including the contents of the files */
    char client_id[TF_MQTT_BRIDGE_FILTER_MAX];
    char user[TF_MQTT_BRIDGE_TEXT_MAX];
    char password[TF_MQTT_BRIDGE_TEXT_MAX];
    size_t rule_counts[TF_BRIDGE_DIRECTIONS];
    tf_mqtt_bridge_rule rules[TF_BRIDGE_DIRECTIONS][TF_BRIDGE_RULES_MAX];
} tf_mqtt_bridge_settings;

/* TF_ERR_USAGE, TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_bridge_settings_new(tf_mqtt_bridge_settings **out, const tf_config *config,
                                                 const tf_config_bridge *section, char why[TF_WHY_MAX]);
/* Sets the stored name, and with it the channel of refused messages, the default client id and the session. Call it
 * once, before a bridge uses the settings. */
void tf_mqtt_bridge_settings_bind(tf_mqtt_bridge_settings *settings, const char *stored_name, const tf_node_id *owner);
/* The session that unbound settings would have under this stored name. */
uint64_t tf_mqtt_bridge_session_as(const tf_mqtt_bridge_settings *settings, const char *stored_name,
                                   const tf_node_id *owner);
/* NULL is fine. */
void tf_mqtt_bridge_settings_free(tf_mqtt_bridge_settings *settings);

/* The first rule whose filter matches a local topic. NULL: none. */
const tf_mqtt_bridge_rule *tf_mqtt_bridge_rule_for(const tf_mqtt_bridge_settings *settings,
                                                   tf_bridge_direction direction, tf_slice topic);
/* The local topic of one at the broker. Empty: no pull rule asks for it. */
tf_slice tf_mqtt_bridge_pulled_topic(const tf_mqtt_bridge_settings *settings, tf_slice topic);

#endif
