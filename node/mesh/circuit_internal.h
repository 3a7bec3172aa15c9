/* Shared by circuits.c (services and timers), circuit_peer.c (connections and keys), circuit_splice.c and lookup.c. */
#ifndef TF_NODE_MESH_CIRCUIT_INTERNAL_H
#define TF_NODE_MESH_CIRCUIT_INTERNAL_H

#include "node/base/rate.h"
#include "node/mesh/circuit_wire.h"
#include "node/mesh/circuits.h"
#include "node/mesh/pipe_internal.h"
#include "node/rpc/calls_map.h"

#define TF_CIRCUITS_TURNED_OFF LIT("circuits are turned off on the relay ([mesh] circuits = 0)")

/* Each kind has a fixed delay, so appending keeps its list sorted. */
typedef enum tf_circuit_delay {
    TF_DELAY_GRACE,
    TF_DELAY_DRAIN,
    TF_DELAY_THROTTLE,
    TF_DELAY_FALLBACK,
    TF_DELAY_LOOKUP,
    TF_DELAY_IDLE,
    TF_DELAY_COUNT
} tf_circuit_delay;

typedef struct tf_circuit_timer tf_circuit_timer;
typedef void tf_circuit_alarm(tf_circuits *circuits, tf_circuit_timer *timer);

struct tf_circuit_timer {
    tf_time at;
    tf_list_node node; /* remove it to stop the timer */
    tf_circuit_alarm *alarm;
};

/* The limits that the connections of one key share. It lasts while it has a connection or a circuit. */
typedef struct tf_circuit_account {
    tf_node_id id;
    tf_rate bytes;
    tf_rate lookups;
    tf_circuit_timer refill;
    tf_chain same_hash;
    tf_list peers;     /* oldest first */
    tf_list throttled; /* sides of circuits whose input waits for the rate limit */
    uint32_t open;
    uint32_t draining;
} tf_circuit_account;

/* A connection that has a role. */
typedef struct tf_circuit_peer {
    tf_circuit_timer grace;
    tf_conn *conn;
    tf_circuit_account *account;
    struct tf_neighbour *neighbour; /* with TF_CIRCUIT_TRANSIT */
    tf_list_node in_account;
    tf_list_node in_peers;
    tf_list sides; /* of circuits */
    unsigned roles;
    bool live;
} tf_circuit_peer;

struct tf_circuits {
    tf_service service;
    tf_circuits_config config;
    tf_circuits_stats stats;
    tf_rate_limit rate;
    tf_circuit_timer idle;
    tf_map by_conn;  /* address -> tf_circuit_peer */
    tf_map accounts; /* chained */
    tf_map lookups;  /* chained */
    tf_rpc *rpc;
    tf_recent *seen; /* NULL while there are no lookups */
    tf_list peers;
    tf_list neighbours;
    tf_list ready; /* pipes */
    tf_list timers[TF_DELAY_COUNT];
    size_t neighbour_count;
    uint32_t per_peer;
};

/* Where a circuit goes next. */
typedef struct tf_circuit_hop {
    tf_recent_key lookup;
    tf_node_id member;
    tf_circuit_peer *transit; /* NULL: no transit peer leads to the member */
    tf_lookup_result result;
} tf_circuit_hop;

typedef struct tf_lookup tf_lookup;

/* -- circuits.c -- */
uint64_t tf_circuits_hash(const tf_circuits *circuits, const void *bytes, size_t len);
/* Starts or restarts a timer. */
void tf_circuits_arm(tf_circuits *circuits, tf_circuit_timer *timer, tf_circuit_delay delay, tf_circuit_alarm *alarm);
TF_MUST_CHECK tf_err tf_circuits_open_pipe(tf_circuits *circuits, tf_conn *conn, const tf_circuit_name *name,
                                           const tf_pipe_owner *owner, tf_pipe **out);

/* -- circuit_peer.c -- */
/* NULL unless the connection has one of these roles. */
tf_circuit_peer *tf_circuits_find_peer(const tf_circuits *circuits, const tf_conn *conn, unsigned roles);
/* The newest live join, else one that is not live, else NULL. */
tf_circuit_peer *tf_circuits_find_member(const tf_circuits *circuits, const tf_node_id *id);
/* Frees the account if it is unused. */
void tf_circuit_account_release(tf_circuits *circuits, tf_circuit_account *account);
/* Charges one lookup. False: the caller is above its rate. */
bool tf_circuit_account_take_lookup(tf_circuit_account *account, tf_time now);

/* -- circuit_splice.c -- */
/* Takes over a new CONNECT or TRANSIT pipe. opener is NULL if its connection lacks the role. */
void tf_circuit_accept(tf_circuits *circuits, tf_circuit_peer *opener, tf_pipe *pipe, const tf_circuit_name *name);
/* Aborts the circuits in which the peer has one of these roles. */
void tf_circuit_abort_all(tf_circuit_peer *peer, unsigned roles);

/* -- lookup.c -- */
TF_MUST_CHECK tf_err tf_lookup_add_neighbour(tf_circuits *circuits, tf_circuit_peer *peer);
void tf_lookup_remove_neighbour(tf_circuit_peer *peer);
/* Takes over a new LOOKUP pipe of a transit peer. */
void tf_lookup_accept(tf_circuit_peer *peer, tf_pipe *pipe);
/* `waiter` becomes ready when there is a result. NULL: too many lookups, or no memory. */
tf_lookup *tf_lookup_start(tf_circuits *circuits, const tf_node_id *member, tf_pipe *waiter);
/* Takes over the lookup that was answered FOUND to this peer. NULL: there is none, or it was already claimed. */
tf_lookup *tf_lookup_claim(tf_circuits *circuits, const tf_circuit_peer *peer, const tf_recent_key *key,
                           tf_pipe *waiter);
tf_circuit_hop tf_lookup_hop(const tf_lookup *lookup);
/* NULL is fine. */
void tf_lookup_free(tf_circuits *circuits, tf_lookup *lookup);
/* The next lookups for this member ask this transit peer last. */
void tf_lookup_avoid(tf_circuit_peer *peer, const tf_node_id *member);

#endif
