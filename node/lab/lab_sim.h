/* The mode `sim` of twofold-lab: relay and clients as nodes of a cluster (node/lab/sim/cluster.h), in one process
 * and in virtual time. What the files of that mode share. */
#ifndef TF_TESTS_HARNESS_LAB_SIM_H
#define TF_TESTS_HARNESS_LAB_SIM_H

#include "node/lab/lab_player.h"
#include "node/lab/sim/mesh.h"

/* -- routes -------------------------------------------------------------------------------------------------------- */

/* The two routes of one uplink. */
typedef struct tf_lab_sim_routes {
    bearer *bearer;
    tf_scenario_state states[TF_ROUTE_COUNT][TF_WAY_COUNT];
    bool is_closed; /* the relay accepts nobody any more, whatever the routes are like */
} tf_lab_sim_routes;

/* Routes without faults. */
void tf_lab_sim_routes_init(tf_lab_sim_routes *r, bearer *b);
/* random: for the byte at which a stream is cut. */
void tf_lab_sim_routes_apply(tf_lab_sim_routes *r, tf_route route, tf_scenario_way way, const tf_scenario_state *state,
                             tf_test_random *random, tf_time now);
void tf_lab_sim_routes_close(tf_lab_sim_routes *r, bool closed);

/* -- a client ------------------------------------------------------------------------------------------------------ */

typedef struct tf_lab_sim_client {
    tf_lab_player player;
    sim_node *node;
    mesh_call *call; /* NULL outside a mesh; in one, `uplinks` are the connections to the relays */
    tf_lab_sim_routes uplinks[TF_SCENARIO_UPLINKS_MAX];
    unsigned uplink_count;               /* 1 if the scenario names none; 0 for the relay */
    size_t flows[TF_SCENARIO_FLOWS_MAX]; /* channels */
    size_t subs[TF_SCENARIO_SUBS_MAX];
} tf_lab_sim_client;

/* Its node was started. */
void tf_lab_sim_client_begin(tf_lab_sim_client *c, tf_time now);
/* Takes what came. */
void tf_lab_sim_client_hear(tf_lab_sim_client *c, tf_time now);
/* Sends and counts what is due, while its node runs. When it is to be called again. */
tf_time tf_lab_sim_client_go_on(tf_lab_sim_client *c, tf_time start, tf_time now);
void tf_lab_sim_client_sample(tf_lab_sim_client *c, tf_time start, tf_time now);
/* A session began, or is about to be forgotten. */
void tf_lab_sim_client_session(tf_lab_sim_client *c, bearer_event_type type, tf_time now);

/* Once every node exists. */
void tf_lab_sim_mesh_connect(mesh *m, const tf_scenario *s, tf_lab_sim_client nodes[TF_SCENARIO_NODES_MAX]);

#endif
