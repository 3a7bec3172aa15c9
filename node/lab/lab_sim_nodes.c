/* Builds the simulated nodes of a scenario, with their stores, paths, URIs and grants. */
#include <math.h>

#include "node/lab/lab_sim.h"
#include "node/sys/edge_mem.h"

#define SYNC_LEAST 300u /* us, as of a common disk */
#define SYNC_SPREAD 900u

static void add_node(cluster *c, const tf_scenario *s, uint32_t index, tf_lab_sim_node *n)
{
    const tf_scenario_node *node = &s->nodes[index];
    sim_node_config config = {.name = node->name,
                              .hub = {.max_in_flight = node->max_in_flight},
                              .keepalive = node->is_relay ? node->keepalive : 0,
                              .session_timeout = node->session_timeout,
                              .routes = n->client.player.routes,
                              .nat = node->is_relay && !node->is_member ? SIM_NAT_NONE : SIM_NAT_CONE,
                              .user = n};
    for (uint32_t i = 0; i < node->uplink_count; i++) {
        config.interfaces[i] = node->uplinks[i];
    }
    if (index == s->relay || node->shares_store) {
        config.disk = disk_new(DISK_SLOW, node->name, s->seed + index, tf_edge_mem());
        disk_set_weather(config.disk, cluster_now(c), &(disk_weather){.least = SYNC_LEAST, .spread = SYNC_SPREAD});
    }
    if (node->shares_store) {
        disk_share(config.disk, cluster_node(c, s->relay)->config.disk);
    }
    n->node = node->is_relay ? cluster_relay(c, &config) : cluster_client(c, &config);
}

static void connect_relay(cluster *c, const tf_scenario_node *node, sim_node *own)
{
    for (uint32_t i = 0; i < node->via_count; i++) {
        sim_node *other = cluster_node(c, node->vias[i]);
        tf_lab_sim_routes unused;
        tf_lab_sim_routes_init(&unused, cluster_join(c, own, other), 0);
        own->dials[own->peer_count - 1]->join = node->is_member;
        if (node->is_mutual) {
            (void)cluster_dial(other, own);
        }
        if (!node->is_member) {
            own->rights[other->index] = other->rights[own->index] = SIM_GRANTED | SIM_TRANSIT;
        }
    }
}

/* A backlog needs TCP's congestion control to be modeled, unless the scenario has a fault that this model lacks. */
static bool uses_bottleneck(const tf_scenario *s)
{
    bool uses = false;
    for (uint32_t i = 0; i < s->flow_count; i++) {
        uses = uses || isinf(s->flows[i].rate);
    }
    for (const tf_scenario_step *step = s->steps; step < s->steps + s->step_count; step++) {
        bool is_limit = step->fault == TF_FAULT_RATE || step->fault == TF_FAULT_QUEUE;
        uses = uses && step->fault != TF_FAULT_BLOAT && step->fault != TF_FAULT_JITTER &&
               (!is_limit || step->routes == TF_ROUTES_BOTH);
    }
    return uses;
}

/* Adds a path from each of the client's uplinks to the node, which grants the client. */
static void add_paths(cluster *c, tf_lab_sim_node *n, sim_node *to)
{
    const tf_scenario *s = n->client.player.s;
    const tf_scenario_node *client = &s->nodes[n->node->index];
    to->rights[n->node->index] = SIM_GRANTED;
    for (unsigned i = 0; i == 0 || i < client->uplink_count; i++) {
        bearer *b = cluster_wire(c, n->node, i, to, client->has_address_per_uplink ? i : 0);
        tf_lab_sim_routes_init(&n->paths[n->path_count++], b, i);
        if (tf_scenario_has_trace(s, n->node->index, i)) {
            net_use_replay(bearer_net(b));
        } else if (client->uplink_count > 0 && uses_bottleneck(s)) {
            net_use_bottleneck(bearer_net(b), CONGESTION_CUBIC);
        } else if (client->uplink_count > 0) {
            net_share_line(bearer_net(b));
        }
    }
}

static void connect_client(cluster *c, const tf_scenario *s, tf_lab_sim_node *n)
{
    const tf_scenario_node *client = &s->nodes[n->node->index];
    sim_node *home = cluster_node(c, s->relay);
    tf_target *uri = &(client->via_count > 0 ? cluster_call(n->node, home) : cluster_dial(n->node, home))->uri;
    if (client->via_count == 0 || client->has_direct_route) {
        add_paths(c, n, home);
    }
    if (client->via_count + client->uplink_count + client->alternative_count == 0) { /* a link for each route */
        tf_lab_sim_routes_init(&n->paths[n->path_count++], cluster_wire(c, n->node, 1, home, 1), 0);
        uri->datagram = cluster_address(home, 1).address;
        uri->has_datagram = true;
    }
    for (uint32_t i = 0; i < client->via_count; i++) {
        add_paths(c, n, cluster_node(c, client->vias[i]));
        uri->via[uri->via_count++] = cluster_address(cluster_node(c, client->vias[i]), 0);
    }
    for (uint32_t i = 0; i < client->alternative_count; i++) {
        add_paths(c, n, cluster_node(c, client->alternatives[i]));
        uri->alternatives[uri->alternative_count++] = cluster_address(cluster_node(c, client->alternatives[i]), 0);
    }
    for (unsigned i = 1; client->has_address_per_uplink && i < client->uplink_count; i++) {
        uri->alternatives[uri->alternative_count++] = cluster_address(home, i);
    }
    char text[TF_URI_TEXT_MAX];
    (void)tf_target_format(uri, text);
    bool is_valid = tf_lab_uri_set_options(text, client, n->client.player.routes, TF_LAB_SIM) &&
                    tf_target_parse_literal(uri, text, NULL) == TF_OK;
    TF_ASSERT(is_valid);
}

void tf_lab_sim_build(cluster *c, const tf_scenario *s, tf_lab_sim_node nodes[TF_SCENARIO_NODES_MAX])
{
    for (uint32_t i = 0; i < s->node_count; i++) {
        add_node(c, s, i, &nodes[i]);
    }
    for (uint32_t i = 0; i < s->node_count; i++) {
        if (s->nodes[i].is_relay) {
            connect_relay(c, &s->nodes[i], nodes[i].node);
        } else {
            connect_client(c, s, &nodes[i]);
        }
    }
    for (uint32_t i = 0; i < s->node_count; i++) {
        memcpy(nodes[i].rights, nodes[i].node->rights, sizeof(nodes[i].rights));
    }
}

void tf_lab_sim_set_revoked(cluster *c, tf_lab_sim_node *relay, const sim_node *peer, bool is_revoked)
{
    sim_node *node = relay->node;
    node->rights[peer->index] = is_revoked ? 0 : relay->rights[peer->index];
    for (size_t i = 0; i < node->peer_count; i++) {
        if (node->dials[i]->to == peer) {
            node->dials[i]->is_removed = is_revoked;
        }
    }
    cluster_reload(c, node);
}
