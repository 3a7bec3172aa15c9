/* The context that the parts of the MQTT broker share. The front end fills it in and owns the parts, each of which keeps
 * its state private. Pure. Not thread-safe.
 *
 * A turn sets the clocks, then runs records, retained, clients and sessions, each of which returns its next deadline.
 * Packets are handled, and hub requests made, only in a turn. Hub handlers run at any time, so they only queue work and
 * call tf_mqtt_wake. Output is flushed, and the hub is run, after the turn. */
#ifndef TF_NODE_MQTT_COMMON_BROKER_H
#define TF_NODE_MQTT_COMMON_BROKER_H

#include "node/hub/port.h"

/* The settings in force. A reload replaces them. */
typedef struct tf_mqtt_limits {
    uint64_t retained; /* topics */
    uint64_t retained_bytes;
    uint64_t retained_disk; /* their share of a small disk, which also counts their rows; 0: no such limit */
    uint64_t queued_bytes;  /* of all copies of queued messages */
    uint32_t max_queued;    /* of one session in one channel */
    uint32_t sessions;
    uint32_t session_expiry_s; /* the longest */
    uint32_t filters;          /* of one session */
    uint32_t max_body;         /* the largest that the hub stores */
    uint16_t max_keepalive_s;  /* 0: none */
    uint16_t receive_maximum;
    uint16_t topic_aliases;
    bool drops_refused; /* refused = drop */
} tf_mqtt_limits;

/* X(member, metric, help). Each is a member of the status, and the metric twofold_mqtt_METRIC. A metric without "_total"
 * is a gauge, which its part keeps up to date. */
#define TF_MQTT_COUNTERS(X)                                                                                            \
    X(clients, "clients", "Connected MQTT clients.")                                                                   \
    X(stalled_clients, "stalled_clients", "MQTT clients whose publishes wait for the store or a rate limit.")          \
    X(sessions, "sessions", "MQTT sessions, connected or not.")                                                        \
    X(lagging_sessions, "lagging_sessions", "MQTT sessions that are catching up from the store.")                      \
    X(subscriptions, "subscriptions", "Topic filters of all MQTT sessions.")                                           \
    X(retained, "retained", "Retained MQTT messages.")                                                                 \
    X(retained_bytes, "retained_bytes", "Size of the retained MQTT messages.")                                         \
    X(queued_bytes, "queued_bytes", "Size of the messages kept for MQTT sessions beyond retention.")                   \
    X(records_waiting, "records_waiting", "Changes to MQTT sessions and wills that are not committed yet.")            \
    X(records_stalled, "records_stalled", "1 while the store refuses changes to MQTT sessions and wills.")             \
    X(channels_unavailable, "channels_unavailable", "Channels of [topic] sections that MQTT cannot open or read.")     \
    X(connects, "connects_total", "Accepted MQTT connections.")                                                        \
    X(connects_refused, "connects_refused_total", "MQTT connections refused by CONNACK or for lack of room.")          \
    X(protocol_errors, "protocol_errors_total", "MQTT connections closed for invalid or oversized packets.")           \
    X(timeouts, "timeouts_total", "MQTT connections closed for silence.")                                              \
    X(takeovers, "takeovers_total", "MQTT connections replaced by one with the same client identifier.")               \
    X(received, "received_total", "MQTT publishes stored.")                                                            \
    X(not_stored, "not_stored_total", "QoS 0 publishes delivered, but not stored on a full or unreachable store.")     \
    X(live_only, "live_only_total", "QoS 0 publishes delivered, but not stored because of store_qos0 = no.")           \
    X(publishes_refused, "publishes_refused_total", "MQTT publishes refused for good.")                                \
    X(publishes_delayed, "publishes_delayed_total", "Times that MQTT publishes had to wait for a retry.")              \
    X(wills_sent, "wills_sent_total", "MQTT wills stored.")                                                            \
    X(delivered, "delivered_total", "Messages sent to MQTT subscribers.")                                              \
    X(undeliverable, "undeliverable_total", "Stored messages with an invalid or misplaced topic or properties.")       \
    X(discarded, "discarded_total", "Messages not sent to an MQTT subscriber because of its limits.")                  \
    X(missed, "missed_total", "Messages that an MQTT session lost to retention, a clean start or its expiry.")         \
    X(subscribes_refused, "subscribes_refused_total", "MQTT topic filters refused.")                                   \
    X(sessions_expired, "sessions_expired_total", "MQTT sessions that expired.")                                       \
    X(sessions_moved, "sessions_moved_total", "MQTT sessions taken over from another relay of the store.")             \
    X(retained_refused, "retained_refused_total", "MQTT messages not retained because of a limit.")

typedef struct tf_mqtt_counters {
#define TF_X(member, metric, help) uint64_t member;
    TF_MQTT_COUNTERS(TF_X)
#undef TF_X
} tf_mqtt_counters;

#define TF_MQTT_LOG_FIELDS_MAX 8u

typedef enum tf_mqtt_log_level {
    TF_MQTT_LOG_ERROR,
    TF_MQTT_LOG_WARN,
    TF_MQTT_LOG_INFO,
    TF_MQTT_LOG_DEBUG
} tf_mqtt_log_level;

/* A text, unless it has a number or an address. All is borrowed for one call. */
typedef struct tf_mqtt_log_field {
    const char *key;
    tf_slice text;
    const struct tf_address *address;
    uint64_t number;
    bool is_number;
} tf_mqtt_log_field;

typedef struct tf_mqtt_broker tf_mqtt_broker;

struct tf_mqtt_broker {
    const tf_mem *mem;
    const tf_rand *rand;
    tf_hub *hub;
    tf_node_id node_id;    /* the relay's key */
    uint64_t hash_key;     /* secret; for hash tables */
    tf_time now;           /* of the current or last turn */
    int64_t wall_ms;       /* the same, since 1970 */
    uint64_t reloads;      /* accepted so far */
    size_t publishes;      /* in all queues */
    size_t misrouted;      /* those of them that were given their channel before the last reload */
    size_t storing;        /* those of QoS 0, which a shutdown waits for */
    uint64_t silent_drops; /* see drop_warning.h */
    uint64_t flights;      /* in all outboxes */
    bool is_draining;
    tf_mqtt_limits limits;
    tf_mqtt_counters counters;

    /* A reload may replace the routes, so keep no pointer into them. */
    struct tf_mqtt_routes *routes;
    const struct tf_mqtt_access *access;
    struct tf_mqtt_logins *logins;
    struct tf_mqtt_records *records;
    struct tf_mqtt_retained *retained;
    struct tf_mqtt_sessions *sessions;
    struct tf_mqtt_feeds *feeds;       /* the sessions' own; NULL until they are loaded */
    struct tf_mqtt_backlogs *backlogs; /* NULL until the sessions are loaded */
    struct tf_mqtt_clients *clients;
    struct tf_mqtt_roaming *roaming; /* NULL unless the store is shared */
    /* Whether another relay takes part in roaming, and is alive or has left sessions that are not adopted yet. It is
     * set with `roaming`, so that the backlogs can ask without depending on the clients. */
    bool (*awaits_relay)(const struct tf_mqtt_roaming *roaming, uint64_t relay);

    void *owner; /* of the callbacks */
    void (*wake)(tf_mqtt_broker *broker);
    void (*log)(tf_mqtt_broker *broker, tf_mqtt_log_level level, const char *event, const tf_mqtt_log_field *fields,
                size_t count);
};

/* Asks for another turn. It is cheap, and may be called at any time. */
static inline void tf_mqtt_wake(tf_mqtt_broker *broker)
{
    broker->wake(broker);
}

/* Logs an event, whose name starts with "mqtt_". Lines are escaped, and rate-limited for each event. */
#define TF_MQTT_LOG(broker, level, event, ...)                                                                         \
    (broker)->log(broker, level, event, (const tf_mqtt_log_field[]){__VA_ARGS__},                                      \
                  sizeof((const tf_mqtt_log_field[]){__VA_ARGS__}) / sizeof(tf_mqtt_log_field))

static inline tf_mqtt_log_field tf_mqtt_log_bytes(const char *key, tf_slice text)
{
    return (tf_mqtt_log_field){.key = key, .text = text};
}

static inline tf_mqtt_log_field tf_mqtt_log_uint(const char *key, uint64_t number)
{
    return (tf_mqtt_log_field){.key = key, .number = number, .is_number = true};
}

tf_mqtt_log_field tf_mqtt_log_text(const char *key, const char *text);

#endif
