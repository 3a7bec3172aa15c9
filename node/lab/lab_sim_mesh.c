/* Connects simulated nodes into the mesh of a scenario. */
#include "node/lab/lab_sim.h"

static void on_session(void *ctx, bearer_event_type type, tf_time now)
{
    tf_lab_sim_client_session(ctx, type, now);
}

void tf_lab_sim_mesh_connect(mesh *m, const tf_scenario *s, tf_lab_sim_client nodes[TF_SCENARIO_NODES_MAX])
{
    for (uint32_t i = 0; i < s->node_count; i++) {
        const tf_scenario_node *node = &s->nodes[i];
        tf_lab_sim_client *c = &nodes[i];
        mesh_tie tie = node->is_member ? MESH_JOIN : node->is_relay ? MESH_TRANSIT : MESH_CALL;
        for (uint32_t k = 0; k < node->via_count; k++) {
            tf_lab_sim_routes_init(&c->uplinks[k], mesh_connect(m, c->node, nodes[node->vias[k]].node, tie));
        }
        if (tie == MESH_CALL) {
            c->uplink_count = node->via_count;
            c->call = mesh_add_call(m, c->node, nodes[s->relay].node);
            mesh_call_watch(c->call, on_session, c);
        }
    }
}
