/* The mode `sim` of twofold-lab: the nodes of a scenario in a cluster (sim/cluster.h), in virtual time. Shared by
 * lab_sim.c (the run), lab_sim_nodes.c (who dials whom) and lab_sim_routes.c (faults). */
#ifndef TF_TESTS_HARNESS_LAB_SIM_H
#define TF_TESTS_HARNESS_LAB_SIM_H

#include "node/lab/lab_client.h"
#include "node/lab/sim/cluster.h"

/* From each uplink to each relay, and to the member or the first relay. */
#define TF_LAB_SIM_PATHS_MAX (TF_SCENARIO_UPLINKS_MAX * (TF_LEGS_MAX + 1))

/* The two routes from one uplink of a client to one other node. */
typedef struct tf_lab_sim_routes {
    bearer *bearer;
    unsigned uplink;
    bool is_cut;
} tf_lab_sim_routes;

/* Routes without faults. */
void tf_lab_sim_routes_init(tf_lab_sim_routes *r, bearer *b, unsigned uplink);
/* random: for the byte at which a stream is cut. */
void tf_lab_sim_routes_apply(tf_lab_sim_routes *r, tf_route route, tf_scenario_way way, const tf_scenario_state *state,
                             tf_test_random *random, tf_time now);

typedef struct tf_lab_sim_node {
    sim_node *node;
    /* of a client */
    tf_lab_client client;
    tf_lab_sim_routes paths[TF_LAB_SIM_PATHS_MAX];
    unsigned path_count;
    /* of a relay or member */
    uint8_t rights[TF_SCENARIO_NODES_MAX]; /* that it gives to nodes which are not revoked */
    tf_time drains_until;                  /* 0: it does not drain */
    bool starts_again;                     /* once it has drained */
} tf_lab_sim_node;

/* Adds the scenario's nodes to the cluster, with the same indexes, and connects them. The players are initialized
 * already. The caller frees the disks of the nodes' configurations. */
void tf_lab_sim_build(cluster *c, const tf_scenario *s, tf_lab_sim_node nodes[TF_SCENARIO_NODES_MAX]);
/* Deletes a peer from the configuration of a relay or member, or adds it again, and reloads. */
void tf_lab_sim_set_revoked(cluster *c, tf_lab_sim_node *relay, const sim_node *peer, bool is_revoked);

#endif
