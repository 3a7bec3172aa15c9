/* A cluster whose nodes also run pipes and circuits, and whose members hold end-to-end connections through them.
 *
 *     mesh *m = mesh_new(seed, &handlers);            -- add nodes and inject faults through mesh_cluster(m)
 *     mesh_connect(m, car, relay, MESH_JOIN);
 *     mesh_connect(m, desk, relay, MESH_CALL);
 *     mesh_call *call = mesh_add_call(m, desk, car);  -- then start the nodes, and use mesh_call_client(call)
 *
 * Not modelled: TLS over a circuit (one byte names the call instead), direct routes, and the dial policy and session
 * timeout of end-to-end connections (a failed leg is redialled at a fixed interval). Not thread-safe. */
#ifndef TF_NODE_LAB_SIM_MESH_H
#define TF_NODE_LAB_SIM_MESH_H

#include "node/lab/sim/cluster.h"
#include "node/mesh/circuits.h"

#define MESH_CALLS_MAX 64u

typedef struct mesh mesh;
typedef struct mesh_call mesh_call;

/* What the dialler is to the acceptor. */
typedef enum mesh_tie { MESH_CALL, MESH_JOIN, MESH_TRANSIT } mesh_tie;

typedef struct mesh_node {
    tf_pipes *pipes; /* NULL while the node is down */
    tf_circuits *circuits;
    tf_list ready;               /* for the host's own pipes too */
    tf_pipe_handler incoming;    /* if the host sets it, it gets the circuits that end here */
    uint64_t failing_allocation; /* n: the n-th next allocation within tf_circuits_run fails; counts down to 0 */
} mesh_node;

mesh *mesh_new(uint64_t seed, const cluster_handlers *handlers);
void mesh_free(mesh *m);
cluster *mesh_cluster(const mesh *m);
mesh_node *mesh_node_of(mesh *m, const sim_node *node);
bearer *mesh_connect(mesh *m, sim_node *dialler, sim_node *acceptor, mesh_tie tie);
/* Runs every node, so that the host's calls take effect, and then lets this much time pass. */
void mesh_run(mesh *m, tf_time duration);
/* Starts or ends a silent loss of everything on a connection. */
void mesh_partition(bearer *b, bool on);
/* Sets the one-way delay of both routes. */
void mesh_set_delay(bearer *b, tf_time delay);
/* NULL, or the first kind of state that a mesh without calls should no longer have. */
const char *mesh_find_leftover(const mesh *m);

/* An end-to-end connection with one leg through each relay that the caller dials. It restarts with the caller. */
mesh_call *mesh_add_call(mesh *m, sim_node *caller, sim_node *member);
/* NULL while the caller is down. It is new in the `started` handler. */
tf_client *mesh_call_client(const mesh_call *call);
unsigned mesh_call_live_legs(const mesh_call *call);
/* Whether either end has more than the two root objects. */
bool mesh_call_has_references(const mesh_call *call);
/* The caller's end of a leg; NULL until the leg has joined the current session. */
const tf_link *mesh_call_link(const mesh_call *call, unsigned leg);
/* Reports the caller's sessions: BEARER_OPENED, and BEARER_LOST while the links still exist. */
typedef void mesh_call_watcher(void *ctx, bearer_event_type type, tf_time now);
void mesh_call_watch(mesh_call *call, mesh_call_watcher *watcher, void *ctx);
/* Ends the session at both ends, for good. */
void mesh_hang_up(mesh_call *call);

#endif
