/* Circuits (PROTOCOL.md "Circuits"): opens them, splices them in a relay, and finds members across transit relays.
 * Pure. Not thread-safe. */
#ifndef TF_NODE_MESH_CIRCUITS_H
#define TF_NODE_MESH_CIRCUITS_H

#include "node/mesh/circuit_wire.h"
#include "node/mesh/pipe.h"

#define TF_CIRCUIT_GRACE (3 * TF_SECOND) /* circuits outlast an outage of a connection that is shorter */
#define TF_CIRCUIT_DRAIN (5 * TF_SECOND) /* the last bytes of a closed circuit wait this long for a reader */
#define TF_TRANSIT_FACTOR 8u             /* a transit peer's limits, as a multiple of a caller's */
#define TF_LOOKUP_HOPS 8u
#define TF_LOOKUP_TIMEOUT (4 * TF_SECOND)
#define TF_LOOKUP_AGE (30 * TF_SECOND) /* repeats are recognized for this long */
#define TF_LOOKUP_RATE 10u             /* lookups a second that one caller may cause */
#define TF_LOOKUP_BURST 64u
#define TF_LOOKUP_TRANSIT_RATE 200u /* new lookups a second from one transit peer */
#define TF_LOOKUP_TRANSIT_BURST 512u

#define TF_CIRCUIT_WITHDRAWN "withdrawn" /* the code of an abort: a relay no longer authorizes the other end */
#define TF_CIRCUIT_LEFT_OUT "left_out"   /* another: the member's list of its group is full, and lacks the caller */

typedef struct tf_circuits tf_circuits;

/* What the node knows about keys. All zero: nothing. */
typedef struct tf_circuit_directory {
    /* Called for each circuit from a caller to a member of this node. True: *out describes the caller. */
    bool (*introduce)(void *ctx, const tf_node_id *caller, const tf_node_id *member, tf_caller_record *out);
    /* These take over a caller's RESOLVE pipe and a member's WATCH pipe. */
    void (*resolve)(void *ctx, tf_pipe *pipe, const char *name);
    void (*watch)(void *ctx, tf_pipe *pipe);
    void *ctx;
} tf_circuit_directory;

typedef struct tf_circuits_config {
    tf_node_id self;
    uint64_t instance;
    tf_rpc *rpc;
    tf_pipes *pipes;
    const tf_rand *rand;
    tf_pipe_owner incoming; /* receives the circuits that end here */
    tf_circuit_directory directory;
} tf_circuits_config;

/* What the peer of a connection is to this node. */
typedef enum tf_circuit_role {
    TF_CIRCUIT_CALLER = 1, /* may open circuits through this node */
    TF_CIRCUIT_MEMBER = 2, /* has joined this node */
    TF_CIRCUIT_RELAY = 4,  /* this node has joined it, and accepts circuits from it */
    TF_CIRCUIT_TRANSIT = 8,
    TF_CIRCUIT_NAMES = 16 /* a member that takes the records of its callers */
} tf_circuit_role;

TF_MUST_CHECK tf_err tf_circuits_new(tf_circuits **out, const tf_circuits_config *config);
/* Call it before tf_pipes_free. NULL is fine. */
void tf_circuits_free(tf_circuits *circuits);
/* Circuits per peer (0: none are spliced), and their bytes a second (0: no limit). */
void tf_circuits_set_limits(tf_circuits *circuits, uint32_t per_peer, uint32_t rate);
/* Sets the roles of an attached connection. Set them to 0, which cannot fail, before tf_hub_detach. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_circuits_set_roles(tf_circuits *circuits, tf_time now, tf_conn *conn, unsigned roles);
/* Aborts the circuits of which this peer is the caller or the member, with TF_CIRCUIT_WITHDRAWN. */
void tf_circuits_withdraw(tf_circuits *circuits, const tf_conn *conn);
/* Whether a route of the connection is live, as it is at first. Cheap if nothing has changed. */
void tf_circuits_set_live(tf_circuits *circuits, tf_time now, tf_conn *conn, bool live);

/* For the node's tf_pipe_admit: the services that are reserved for circuits, and the decision on one of them. */
bool tf_circuits_is_service(tf_slice service);
tf_refusal tf_circuits_admit(tf_circuits *circuits, const tf_conn *conn, tf_slice service, tf_pipe_owner *owner);

/* Opens a circuit through the relay at the other end of conn. The pipe carries only the bytes of the two ends. If it
 * fails, its code and text are the relay's answer. */
TF_MUST_CHECK tf_err tf_circuits_open(tf_circuits *circuits, tf_time now, tf_conn *conn, const tf_node_id *member,
                                      const tf_pipe_owner *owner, tf_pipe **out);

/* Opens a pipe to any service of circuits. */
TF_MUST_CHECK tf_err tf_circuits_ask(tf_circuits *circuits, tf_time now, tf_conn *conn, const tf_circuit_name *name,
                                     const tf_pipe_owner *owner, tf_pipe **out);
/* Write and read the record with which a pipe begins. False: it failed. For errors, see tf_caller_record_read. */
bool tf_circuit_put_caller(tf_pipe *pipe, const tf_caller_record *record);
TF_MUST_CHECK tf_err tf_circuit_take_caller(tf_pipe *pipe, tf_caller_record *out);

/* Call it after each run of the hub. True: run the hub again. Its timers are part of the hub's deadline. */
bool tf_circuits_run(tf_circuits *circuits, tf_time now);

typedef struct tf_circuits_stats {
    /* Current */
    uint64_t members;
    uint64_t circuits;
    uint64_t lookups;
    /* Totals */
    uint64_t spliced;
    uint64_t refused;
    uint64_t bytes;
    uint64_t queries_sent;
    uint64_t queries_repeated;
    uint64_t lookups_limited;
} tf_circuits_stats;

tf_circuits_stats tf_circuits_get_stats(const tf_circuits *circuits);

#endif
