/* Shared by cluster.c (time), cluster_node.c (nodes and their sessions) and cluster_bearer.c (paths between nodes). */
#ifndef TF_NODE_LAB_SIM_CLUSTER_INTERNAL_H
#define TF_NODE_LAB_SIM_CLUSTER_INTERNAL_H

#include "node/lab/sim/cluster.h"
#include "node/runtime/inspect.h"

#define CLUSTER_PORT 7420u
#define CLUSTER_PORT_TEXT "7420"

/* What a node has seen of one peer. */
typedef struct cluster_tie {
    const tf_connection *current; /* NULL: no session */
    tf_conn *conn;
    bearer *first; /* NULL: no bearer joins the two */
    unsigned legs; /* of `current` */
    uint64_t sessions;
    uint64_t resumes;
    uint64_t joins;
} cluster_tie;

typedef struct cluster_member {
    sim_node open;
    cluster *cluster;
    tf_identity *identity;
    tf_log *log;
    tf_store store;
    sim_host_state ends_as;
    sim_interface *interfaces[TF_LEGS_MAX];
    cluster_tie ties[CLUSTER_NODES_MAX];
    int64_t clock_offset_ms;
    tf_time retry_at; /* of the disk */
    uint64_t failed_dials;
    uint64_t late_hellos;
    bool listens;
    bool reload_is_due;
} cluster_member;

struct cluster {
    cluster_handlers handlers;
    sim_world *world;
    tf_test_random random;
    uint64_t trace;
    cluster_member *members[CLUSTER_NODES_MAX];
    size_t node_count;
    bearer *bearers[CLUSTER_BEARERS_MAX];
    size_t bearer_count;
    tf_time call_at;
    bool halted;
};

static inline cluster_member *cluster_member_of(const sim_node *node)
{
    return (cluster_member *)(uintptr_t)node;
}

_Noreturn void cluster_fail(const sim_node *node, const char *what);
/* Zeroed memory; aborts if there is none. */
void *cluster_alloc(size_t size);

/* Runs a node until it is idle. It does nothing unless the node is UP. */
void cluster_node_run(sim_node *node);
/* Retries the start of a node that waits for its disk, or else plans its run for the disk's next event. */
void cluster_node_watch_disk(sim_node *node);
void cluster_node_free(sim_node *node);

/* The tf_observer of a node, which is its `ctx`. */
void cluster_observe(void *ctx, const tf_connection *connection, tf_change change);

#endif
