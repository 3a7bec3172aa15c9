/* A cluster whose nodes join relays, and call each other through them. Calls use direct=no.
 *
 *     mesh *m = mesh_new(seed, &handlers);            -- add nodes and inject faults through mesh_cluster(m)
 *     mesh_connect(m, car, relay, MESH_JOIN);
 *     mesh_connect(m, desk, relay, MESH_CALL);
 *     mesh_call *call = mesh_add_call(m, desk, car);  -- then start the nodes, and use mesh_call_client(call)
 *
 * One mesh at a time. */
#ifndef TF_TESTS_SIM_MESH_H
#define TF_TESTS_SIM_MESH_H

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
    tf_list ready;               /* for the test's own pipes */
    uint64_t failing_allocation; /* n: the n-th next allocation within tf_circuits_run fails; counts down to 0 */
} mesh_node;

mesh *mesh_new(uint64_t seed, const cluster_handlers *handlers);
void mesh_free(mesh *m);
cluster *mesh_cluster(const mesh *m);
mesh_node *mesh_node_of(mesh *m, const sim_node *node);
/* From its next start, the circuits that end at the node go to the handler instead of its acceptor. */
void mesh_take_circuits(mesh *m, sim_node *node, tf_pipe_handler handler);
bearer *mesh_connect(mesh *m, sim_node *dialler, sim_node *acceptor, mesh_tie tie);
/* Runs every node, so that the test's calls take effect, and then lets this much time pass. */
void mesh_run(mesh *m, tf_time duration);
/* Starts or ends a silent loss of everything on a connection. */
void mesh_partition(bearer *b, bool on);
/* Sets the one-way delay of both routes. */
void mesh_set_delay(bearer *b, tf_time delay);
/* NULL, or the first kind of state that a mesh without calls should no longer have. */
const char *mesh_find_leftover(const mesh *m);

/* An end-to-end connection with one leg through each relay that the caller dials. It restarts with the caller, and is
 * not among its `dials`. */
mesh_call *mesh_add_call(mesh *m, sim_node *caller, sim_node *member);
/* NULL while the caller is down. It is new in the `started` handler. */
tf_client *mesh_call_client(const mesh_call *call);
unsigned mesh_call_live_legs(const mesh_call *call);
/* Whether either end has more than the two root objects. */
bool mesh_call_has_references(const mesh_call *call);
/* The caller's end of a leg; NULL until the leg has joined the current session. */
const tf_link *mesh_call_link(const mesh_call *call, unsigned leg);
/* Closes the caller's peer, for good. */
void mesh_hang_up(mesh_call *call);

#endif
