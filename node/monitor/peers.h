/* Follows the state of a node's sessions, and keeps totals per configured key that outlast them. */
#ifndef TF_NODE_MONITOR_PEERS_H
#define TF_NODE_MONITOR_PEERS_H

#include "node/monitor/health.h"
#include "node/monitor/sightings.h"
#include "node/runtime/network.h"
#include "node/runtime/roles.h"

#define TF_MONITOR_OTHER "(other keys)" /* the account of all keys that are not configured */
#define TF_MONITOR_SEEN_PERIOD (300 * TF_SECOND)
#define TF_MONITOR_PEERS_PER_STEP 512u /* about 5 ms */

/* Field of tf_route_stats, name in metrics and JSON, description. */
#define TF_ROUTE_COUNTERS(X)                                                                                           \
    X(sent_bytes, "sent_bytes", "Payload bytes sent, including retransmissions.")                                      \
    X(received_bytes, "received_bytes", "Payload bytes received.")                                                     \
    X(sent_segments, "sent_messages", "Copies of segments sent.")                                                      \
    X(received_segments, "received_messages", "Copies of segments received.")                                          \
    X(first, "first_arrivals", "Copies that arrived first.")                                                           \
    X(repeats, "duplicate_arrivals", "Copies that arrived second.")                                                    \
    X(only, "rescues", "Segments that no other route delivered in time.")                                              \
    X(downs, "downs", "Times that the route went down.")

typedef struct tf_route_totals {
#define TF_X(field, name, help) uint64_t field;
    TF_ROUTE_COUNTERS(TF_X)
#undef TF_X
    uint64_t lost;
} tf_route_totals;

/* Gauges over the current sessions of an account. */
typedef struct tf_account_state {
    uint64_t up; /* this and the next four: 0 or 1 */
    uint64_t degraded;
    uint64_t down;
    uint64_t key_conflict;
    uint64_t route_up[TF_ROUTE_COUNT];
    uint64_t paths_down;
    tf_time rtt[TF_ROUTE_COUNT]; /* this and the next: the highest among working routes */
    tf_time rtt_min[TF_ROUTE_COUNT];
    uint64_t mtu;  /* the lowest */
    uint64_t rate; /* this and the next: the highest among the sessions */
    tf_time queue_delay;
    uint64_t waiting[TF_PRIORITY_COUNT]; /* this and the next: bytes of all sessions */
    uint64_t held;
    uint64_t poor_uplinks;
    size_t sessions;
    tf_routes routes; /* the kinds that may carry messages */
} tf_account_state;

typedef struct tf_account {
    tf_node_id id; /* first */
    tf_route_totals routes[TF_ROUTE_COUNT];
    tf_account_state now;
    tf_time degraded_time;
    uint64_t metered_sent;
    uint64_t metered_received;
    uint64_t sessions;
    uint64_t newest_session;
    tf_time ended_at;    /* of the last session */
    tf_time conflict_at; /* the last sign that two nodes use the key; 0: none */
    char label[64 + 1];  /* the name, or else the node id */
    bool named;
    bool is_dialled;
    bool is_member; /* of this node's group, so its absence is no fault */
    bool lost;      /* its newest session ended while it was down */
} tf_account;

/* A session, or a configured peer that has none. */
typedef struct tf_peer_row {
    tf_node_id id;
    uint64_t session;
    tf_time since;
    tf_health health;
    size_t account; /* its index; the last account is TF_MONITOR_OTHER */
    bool has_session;
    bool has_key_conflict;
    bool has_joined;
    bool is_enrolled;
    bool has_fanout;            /* the session has agreed on fanout=always */
    const char *fanout_problem; /* see tf_connection_fanout_problem */
    tf_peer_report report;
    tf_traffic_stats traffic;
} tf_peer_row;

/* The sessions of one moment, to be visited over several turns. */
typedef struct tf_session_walk {
    uint64_t *numbers; /* NULL: it has not begun */
    size_t count;
    size_t at;
} tf_session_walk;

/* A copy that stays valid while the node runs. */
typedef struct tf_survey {
    uint64_t states[TF_HEALTH_STATES]; /* numbers of rows */
    uint64_t datagrams_dropped;        /* of forwarded UDP */
    uint64_t key_conflicts;            /* number of accounts */
    uint64_t held;                     /* bytes that wait for an unmetered route */
    tf_account *accounts;
    size_t account_count;
    tf_peer_row *rows;
    size_t row_count;
    tf_session_walk walk;
    uint64_t configuration; /* to which the accounts belong */
} tf_survey;

typedef struct tf_monitor tf_monitor;

/* Create it before the node first runs, call tf_monitor_configure, and free it before the node and the two tables.
 * NULL: out of memory. */
tf_monitor *tf_monitor_new(tf_node *node, struct tf_registry_node *registry, struct tf_presence_node *presence);
void tf_monitor_free(tf_monitor *monitor);
/* Adopts the node's grants and dialled peers. TF_ERR_NOMEM: nothing changed. */
TF_MUST_CHECK tf_err tf_monitor_configure(tf_monitor *monitor);
/* Notes the enrolled peers that are connected as seen. Returns the time until the next call. */
tf_time tf_monitor_note_connected(tf_monitor *monitor);
/* Notes all sessions at once. Call it before the presence is drained, because they end too late to be counted. */
void tf_monitor_drain(const tf_monitor *monitor);
const tf_sightings *tf_monitor_sightings(const tf_monitor *monitor);
/* The name of a configured or enrolled peer, else "". Valid until the node runs. */
const char *tf_monitor_name(const tf_monitor *monitor, const tf_node_id *id);

/* What the sessions of one or more keys have in common. Start with it zeroed. */
typedef struct tf_key_state {
    bool works;
    bool is_degraded;
    tf_time unsure_until; /* a new session counts as up until then; 0: there is none */
} tf_key_state;

void tf_monitor_add_key_state(tf_monitor *monitor, const tf_node_id *id, tf_key_state *state);
/* `changed` gets the name of each peer whose state may have changed, and only queues work. NULL removes it. */
void tf_monitor_listen(tf_monitor *monitor, void (*changed)(void *ctx, const char *name), void *ctx);

/* Starts with `out` zeroed. TF_ERR_AGAIN: call it again in a later turn. TF_ERR_NOMEM. Clear the survey in any case. */
TF_MUST_CHECK tf_err tf_monitor_survey(tf_monitor *monitor, tf_survey *out);
void tf_survey_clear(tf_survey *survey);
/* Fills in the current routes of a row, and returns the peer's software: "" if there is no session. */
const char *tf_monitor_describe(const tf_monitor *monitor, const tf_peer_row *row, tf_peer_stats *out);
tf_route_role tf_monitor_role(const tf_monitor *monitor, const tf_peer_row *row, size_t id);
/* Why the row's state is not up; for a dialled peer, why the last dial failed. This and the next are valid until the
 * node runs, and may hold any bytes. */
tf_slice tf_monitor_reason(const tf_monitor *monitor, const tf_peer_row *row);
/* Why one of the peer's bridges is stalled, as the peer reports it; else "". */
const char *tf_monitor_stall(const tf_monitor *monitor, const tf_peer_row *row);
/* An uplink to a dialled peer that this process is not permitted to use, and the remedy; else "". */
const char *tf_monitor_uplink_problem(const tf_monitor *monitor, const tf_peer_row *row);
/* See tf_network_uplink_costs. */
bool tf_monitor_uplink_costs(const tf_monitor *monitor, const tf_peer_row *row, tf_uplink_costs *out);

#endif
