/* The values of the [mqtt] section, and of a [bridge] to a broker. Paths and texts are "" if unset. */
#ifndef TF_NODE_CONFIG_CONFIG_MQTT_H
#define TF_NODE_CONFIG_CONFIG_MQTT_H

#include "node/base/name.h"
#include "node/config/config_gateway.h"
#include "node/config/config_topic.h"
#include "proto/limits.h"

typedef enum tf_mqtt_refused { TF_MQTT_REFUSED_CLOSE, TF_MQTT_REFUSED_DROP } tf_mqtt_refused;

#define TF_CONFIG_MQTT_NAMED_MAX 16u /* each keeps its own copy of its files in memory */

/* A bridge keeps the messages that its broker refuses in a channel of this stem. The request there retries them. */
#define TF_MQTT_REFUSED_STEM "mqtt-refused/"
#define TF_MQTT_RESEND_REQUEST "resend"

/* The keys that [mqtt "NAME"] can have. */
typedef struct tf_config_mqtt_listener {
    char name[TF_PEER_NAME_MAX + 1]; /* "" for [mqtt] */
    tf_config_list addresses;        /* for [mqtt], read it with TF_CONFIG_CHOOSE */
    char tls_cert[TF_PATH_MAX];
    char tls_key[TF_PATH_MAX];
    char tls_ca[TF_PATH_MAX];
    char tls_crl[TF_PATH_MAX];
    char password_file[TF_PATH_MAX];
    char acl_file[TF_PATH_MAX];
    bool require_password;
    bool anonymous;
    bool has_anonymous; /* the file has that key */
    uint32_t max_inflight;
} tf_config_mqtt_listener;

typedef struct tf_config_mqtt {
    tf_config_mqtt_listener unnamed; /* its logins also apply to WebSocket clients */
    tf_config_mqtt_listener *named;
    size_t named_count;
    bool has_section;  /* the file has [mqtt] */
    bool has_listener; /* by the file or a flag, after tf_config_override */
    tf_mqtt_refused refused;
    uint32_t sessions;
    uint32_t filters; /* of one session */
    uint32_t retained;
    uint32_t receive_maximum;
    uint32_t topic_aliases;
    uint64_t retained_bytes;
    uint64_t queued_bytes;
    uint32_t max_queued;
    tf_time session_expiry; /* the longest that a session outlasts its connection; 0: no limit */
    tf_time max_keepalive;  /* 0: none */
    tf_config_topic *topics;
    size_t topic_count;
} tf_config_mqtt;

/* FILTER [PREFIX]. The filter matches local topics; the broker's topic is the prefix followed by the local topic. */
typedef struct tf_config_broker_rule {
    char filter[TF_CONFIG_FILTER_MAX + 1];
    char prefix[TF_CONFIG_FILTER_MAX + 1]; /* "", or without wildcards and ending in / */
    unsigned line;
    bool is_ignored; /* it cannot work, and has had a warning */
} tf_config_broker_rule;

/* The part of a rule's prefix that topics have: without the $share/GROUP/ of a shared subscription. */
const char *tf_config_topic_prefix(const char *prefix);

typedef struct tf_config_broker_rules {
    tf_config_broker_rule *list;
    size_t count;
} tf_config_broker_rules;

typedef struct tf_config_broker_address {
    char host[256]; /* a name or a literal address, without brackets; "": the bridge has a peer instead */
    uint16_t port;
    bool is_tls;
} tf_config_broker_address;

typedef struct tf_config_broker {
    tf_config_broker_address address;
    char client_id[TF_REALM_MAX + 1]; /* "": the bridge chooses one */
    char username[TF_PATH_MAX];
    char alpn[TF_REALM_MAX + 1];
    char password_file[TF_PATH_MAX]; /* its first line is the password */
    char tls_ca[TF_PATH_MAX];        /* "": the system's trust store */
    char tls_cert[TF_PATH_MAX];
    char tls_key[TF_PATH_MAX];
    uint32_t version; /* the protocol level: 4 for 3.1.1, or 5 */
    uint32_t max_qos; /* 0 to 2 */
    uint32_t rate;    /* messages a second; 0: no limit */
    tf_time keepalive;
    bool retain;
    bool stalls; /* refused = stall */
    tf_config_broker_rules push;
    tf_config_broker_rules pull;
} tf_config_broker;

struct tf_config;
struct tf_config_errors;

/* [mqtt] has the index 0, and the named listeners follow. NULL after the last. */
const tf_config_mqtt_listener *tf_config_mqtt_listener_at(const struct tf_config *config, size_t index);

typedef struct tf_config_mqtt_label {
    char text[TF_PEER_NAME_MAX + 40]; /* with room for the longest key */
} tf_config_mqtt_label;

/* For messages: [mqtt] KEY, or [mqtt "NAME"] KEY. Both arguments may be "". */
tf_config_mqtt_label tf_config_mqtt_label_of(const char *name, const char *key);

/* The key `anonymous` decides. Without it, accept = any admits anonymous clients, except at a listener that has a
 * password file, an ACL file or tls_ca. */
bool tf_config_mqtt_admits_anonymous(const struct tf_config *config, const tf_config_mqtt_listener *listener);
/* Adds a warning if accept = any lets peers bypass the logins of a listener. Call it after tf_config_override. */
void tf_config_mqtt_warn_if_open(const struct tf_config *config, const char *path, struct tf_config_errors *errors);

/* The channel, possibly with {peer}, to which the listener or a broker's pull publishes the topics of section `at`, or
 * with topic_count all other topics. NULL: there is none. */
const char *tf_config_mqtt_target(const struct tf_config *config, size_t at);

#endif
