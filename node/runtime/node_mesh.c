/* Connects the circuit core to the node: its settings, and the role of each connection. */
#include <stdio.h>

#include "node/runtime/peer_internal.h"

tf_err tf_mesh_init(tf_node *node)
{
    tf_list_init(&node->mesh.ready);
    tf_list_init(&node->mesh.ends);
    tf_map_init(&node->mesh.ends_by_socket, node->mem, node->instance);
    const tf_pipe_owner own = {.ready = &node->mesh.ready, {tf_circuit_end_accept, node}};
    const tf_circuits_config config = {.self = *tf_identity_node_id(node->config.identity),
                                       .instance = node->instance,
                                       .rpc = node->rpc,
                                       .pipes = node->pipes.core,
                                       .rand = node->rand,
                                       .incoming = node->env.incoming != NULL ? *node->env.incoming : own};
    tf_err err = tf_circuits_new(&node->mesh.circuits, &config);
    return err != TF_OK ? err : tf_node_set_mesh(node, &(tf_node_mesh){.circuits = TF_MESH_CIRCUITS, .direct = true});
}

tf_err tf_node_set_mesh(tf_node *node, const tf_node_mesh *mesh)
{
    if (node == NULL || mesh == NULL || mesh->circuits > TF_PIPES_MAX) {
        return TF_ERR_USAGE;
    }
    node->mesh.no_direct = !mesh->direct;
    tf_circuits_set_limits(node->mesh.circuits, mesh->circuits, mesh->circuit_rate);
    return TF_OK;
}

void tf_mesh_close(tf_node *node)
{
    tf_connection *next = NULL;
    if (node->mesh.circuits == NULL || tf_list_is_empty(&node->mesh.ends)) {
        return;
    }
    for (tf_connection *c = node->connections; c != NULL; c = next) {
        next = c->next;
        if (c->relayed) {
            tf_connection_close(c, TF_CLOSE_NORMAL, TF_SHUTDOWN_REASON);
        }
    }
    tf_acceptor_free_all(node); /* closing streams write their last bytes */
    tf_circuit_ends_pump(node);
    tf_circuit_ends_free(node);
    tf_pipes_flush(node->pipes.core);
    tf_node_settle(node);
    for (tf_connection *c = node->connections; c != NULL; c = c->next) {
        tf_link_close_in_order(c->link, tf_edge_now(), TF_CLOSE_NORMAL, tf_slice_str(TF_SHUTDOWN_REASON));
    }
}

void tf_mesh_free(tf_node *node)
{
    if (node->mesh.circuits != NULL) {
        tf_circuit_ends_free(node);
        tf_map_clear(&node->mesh.ends_by_socket);
        tf_circuits_free(node->mesh.circuits);
    }
}

bool tf_mesh_run(tf_node *node)
{
    tf_pipe_handler handler;
    bool more = tf_circuits_run(node->mesh.circuits, tf_edge_now());
    for (tf_pipe *pipe; (pipe = tf_pipe_next_ready(&node->mesh.ready, &handler)) != NULL; more = true) {
        handler.ready(handler.user, pipe);
    }
    return more;
}

static unsigned roles_of(const tf_connection *c)
{
    const tf_grant *grant = tf_node_grant_of(c->node, &c->peer_id);
    bool joined = c->peer != NULL && c->peer->options.join;
    bool transit = grant != NULL && grant->transit;
    if (c->relayed) {
        return 0;
    }
    if ((c->agreed.features & TF_FEATURE_CIRCUITS) == 0) {
        tf_log_peer who = tf_connection_log_peer(c);
        if (joined || transit) {
            TF_LOG(c->node->config.log, TF_LOG_WARN, "feature_missing", &who, tf_log_str("feature", "circuits"));
        }
        return 0;
    }
    if (c->node->draining) { /* circuits through this node end, and their callers retry */
        return TF_CIRCUIT_CALLER | (joined ? TF_CIRCUIT_RELAY : 0u);
    }
    unsigned own = TF_CIRCUIT_CALLER | (c->agreed.peer_joins ? TF_CIRCUIT_MEMBER : 0u);
    return (c->limited ? 0u : own) | (joined ? TF_CIRCUIT_RELAY : 0u) | (transit ? TF_CIRCUIT_TRANSIT : 0u);
}

void tf_mesh_set_roles(tf_connection *c)
{
    tf_err err = tf_circuits_set_roles(c->node->mesh.circuits, tf_edge_now(), c->conn, roles_of(c));
    if (err != TF_OK) {
        tf_connection_fail(c, err);
    }
}

void tf_mesh_withdraw_leg(tf_leg *leg, tf_close_code code, const char *reason)
{
    leg->withdrawn_generation = leg->generation;
    for (const tf_leg *other = leg->connection->legs; other != NULL; other = other->next) {
        if (other->withdrawn_generation == other->generation) {
            continue;
        }
        if (other->stream != NULL) {
            return;
        }
        code = TF_CLOSE_NORMAL; /* that way may work again */
    }
    tf_connection_close(leg->connection, code, reason);
}

void tf_peer_offer_mesh(const tf_peer *peer, tf_offer *offer)
{
    bool meshed = peer != NULL && tf_peer_is_meshed(peer);
    offer->join = peer != NULL && peer->options.join;
    offer->features |= TF_FEATURE_CIRCUITS | (meshed && !peer->uri.no_direct ? TF_FEATURE_DIRECT : 0u);
}

bool tf_node_uri(const tf_node *node, char *out, size_t cap)
{
    tf_uri uri = {0};
    char text[TF_URI_TEXT_MAX];
    if (node == NULL || out == NULL) {
        return false;
    }
    uri.node = *tf_identity_node_id(node->config.identity);
    if (node->listens != NULL) {
        tf_endpoint_from_address(&uri.stream, &node->listens->address);
        uri.datagram = uri.stream;
    }
    for (const tf_peer *peer = node->peers; peer != NULL; peer = peer->next) {
        if (peer->options.join) { /* the list has the newest first */
            memmove(&uri.via[1], &uri.via[0], (TF_URI_VIA_MAX - 1) * sizeof(uri.via[0]));
            uri.via[0] = (tf_uri_via){peer->uri.node, peer->uri.stream};
            uri.via_count += uri.via_count < TF_URI_VIA_MAX ? 1 : 0;
        }
    }
    while (strlen(tf_uri_format(&uri, text)) == sizeof(text) - 1) {
        uri.via_count--;
    }
    return (node->listens != NULL || uri.via_count > 0) && snprintf(out, cap, "%s", text) >= 0;
}
