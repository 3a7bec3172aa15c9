/* Shared by mesh.c (nodes and their roles) and mesh_call.c (end-to-end connections). */
#ifndef TF_NODE_LAB_SIM_MESH_INTERNAL_H
#define TF_NODE_LAB_SIM_MESH_INTERNAL_H

#include "node/lab/sim/cluster_internal.h"
#include "node/lab/sim/mesh.h"
#include "node/rpc/rpc_internal.h"

typedef struct mesh_place {
    tf_service timer; /* adds the deadline of the node's calls to that of its hub */
    tf_time due;
    mesh_node open;
    mesh *mesh;
    sim_node *node;
} mesh_place;

struct mesh {
    cluster_handlers host;
    cluster *cluster;
    size_t call_count;
    mesh_call *calls[MESH_CALLS_MAX];
    mesh_place places[CLUSTER_NODES_MAX];
    mesh_tie ties[CLUSTER_BEARERS_MAX];
};

/* Fails the simulation unless err is TF_OK. */
void mesh_require(const mesh_place *place, tf_err err);
/* False for NULL. */
bool mesh_conn_has_references(const tf_conn *conn);

/* These do nothing at a node that is neither end of the call. */
void mesh_call_start(mesh_call *call, const mesh_place *place);
void mesh_call_stop(mesh_call *call, const mesh_place *place);
/* Returns when the node must run again. */
tf_time mesh_call_turn(mesh_call *call, const mesh_place *place);
/* Takes a circuit whose first byte has named this call. */
void mesh_call_accept(mesh_call *call, const mesh_place *place, tf_pipe *pipe);

#endif
