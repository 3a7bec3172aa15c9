/* Access to the inside of a node, for the monitor and the simulations. libtwofold does not export it. */
#ifndef TF_NODE_RUNTIME_INSPECT_H
#define TF_NODE_RUNTIME_INSPECT_H

#include "handshake/negotiate.h"
#include "node/hub/hub.h"
#include "node/mesh/circuits.h"
#include "node/rpc/conn.h"
#include "node/twofold.h"

typedef struct tf_connection tf_connection;

typedef struct tf_node_view {
    tf_node_id id;
    uint64_t instance;
    const tf_mem *mem;
    tf_log *log;
    const tf_store *store;
    const char *directory; /* NULL: the store is not on disk */
    size_t damaged_ranges;
    tf_hub *hub;
    tf_circuits *circuits;
    tf_pipes *pipes;
    tf_dedup_counts filter;
    bool accept_paused;
    bool draining;
    bool awake; /* the next tf_node_run has work at once */
} tf_node_view;

tf_node_view tf_node_inspect(const tf_node *node);
/* NULL, or why the node runs without its store. */
const char *tf_node_store_damage(const tf_node *node);
/* True if this run has found unreadable messages. Losses that a repair or an earlier run has recorded do not count. */
bool tf_node_has_new_damage(const tf_node *node);
/* The channels that the store has yet to search for missing messages. Until it is 0, damaged_ranges may be too low. */
size_t tf_node_unchecked_channels(const tf_node *node);
/* False if it depends on relays that it joins, and all of them are offline. */
bool tf_node_is_reachable(const tf_node *node);

typedef struct tf_leg_view {
    tf_link *link; /* NULL: the session has no leg with this id */
    uint64_t generation;
    uint64_t moves;
    const tf_address *stream_to; /* NULL: it has no stream */
    const tf_address *datagram_to;
} tf_leg_view;

/* The pointers are valid until the node runs. */
typedef struct tf_connection_view {
    const tf_connection *connection;
    tf_node_id peer_id;
    uint64_t session;
    const tf_agreed *agreed; /* in the last handshake */
    tf_conn *conn;
    tf_routes live;
    tf_time contested_at; /* when another instance with its key was last refused; 0: never */
    bool relayed;         /* it has had a circuit */
    bool failed;          /* it is about to be freed */
    bool faulty;          /* because of a protocol error or a failure of this node */
    bool closed_by_peer;
    uint64_t close_code;
    const char *why;
    tf_leg_view legs[TF_LEGS_MAX];
} tf_connection_view;

/* Iterates over all sessions, starting with after = NULL. */
tf_connection *tf_connection_next(const tf_node *node, const tf_connection *after);
/* The same for the sessions of one key that have not failed. */
tf_connection *tf_connection_next_of(const tf_node *node, const tf_node_id *peer, const tf_connection *after);
tf_connection *tf_connection_by_session(const tf_node *node, uint64_t session);
tf_connection_view tf_connection_inspect(const tf_connection *c);
/* Adds the session to *out. Addresses and keys are described only if `detailed`. */
void tf_connection_add_stats(const tf_connection *c, bool detailed, tf_peer_stats *out);
tf_traffic_stats tf_connection_traffic(const tf_connection *c);
/* A warning if this node's URI for the peer has fanout=always, and the session does not follow it; otherwise NULL. */
const char *tf_connection_fanout_problem(const tf_connection *c);
/* The same for a peer's session, but "" in place of NULL. */
const char *tf_peer_fanout_problem(const tf_peer *peer);

/* The size of a session's IP packets in both directions. A circuit counts in the session that carries it. */
typedef struct tf_usage_bytes {
    uint64_t all;
    uint64_t metered;
} tf_usage_bytes;

/* It makes one system call for each stream. */
tf_usage_bytes tf_connection_usage(const tf_connection *c);

typedef enum tf_change {
    TF_CHANGE_OPENED,  /* the first handshake is complete, and the peer's client is bound */
    TF_CHANGE_RESUMED, /* a later handshake of a leg */
    TF_CHANGE_ROUTE,   /* a verdict, an address, an uplink's quality, the peer's report, or a conflict */
    TF_CHANGE_ENDED    /* the conn and its links are freed after the call */
} tf_change;

typedef void tf_observer(void *ctx, const tf_connection *c, tf_change change);

/* A node has one observer. NULL removes it. */
void tf_node_observe(tf_node *node, tf_observer *observe, void *ctx);

/* A key that was refused for good in its handshake. The pointers are borrowed. */
typedef struct tf_refused_peer {
    const tf_node_id *key;
    const tf_address *address;
    const char *name;   /* that it asked for, or "" */
    const char *reason; /* NULL: TLS has refused the key as unknown, before it was proved */
    bool has_ticket;
} tf_refused_peer;

/* NULL removes the observer. */
void tf_node_observe_refusals(tf_node *node, void (*observe)(void *ctx, const tf_refused_peer *peer), void *ctx);

#endif
