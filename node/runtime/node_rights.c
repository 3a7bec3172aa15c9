/* The standing of a key, and the end of the sessions and names that rest on a right it has lost. */
#include "node/runtime/peer_internal.h"

#define WITHDRAWN_BACKLOG_MAX (64u << 10) /* bytes that a session may still deliver after it has lost the right */

/* The program dials this key and has never given it a grant, so the dial alone authorizes it. */
static bool is_trusted_by_dial(const tf_node *node, const tf_node_id *id)
{
    const tf_peer *peer = tf_peer_find(node, id);
    return peer != NULL && !peer->had_grant;
}

bool tf_node_limits_rights(const tf_node *node, const tf_node_id *id)
{
    const tf_grant *grant = tf_node_grant_of(node, id);
    if (grant != NULL) {
        return grant->limited;
    }
    const tf_peer *peer = tf_peer_find(node, id);
    return peer != NULL && (peer->options.join || peer->hidden || (peer->had_grant && !node->config.accept_any));
}

void tf_node_note_grants(tf_node *node)
{
    for (tf_peer *peer = node->peers; peer != NULL; peer = peer->next) {
        peer->had_grant = peer->had_grant || tf_node_grant_of(node, &peer->uri.node) != NULL;
    }
}

/* A session that we dialled needs no grant if it is limited. */
static bool is_authorized(const tf_connection *c)
{
    return tf_node_allows(c->node, &c->peer_id) ||
           (c->agreed.dialler && (c->limited || is_trusted_by_dial(c->node, &c->peer_id)));
}

static bool keeps_names(void *ctx, const tf_node_id *id, bool was_limited)
{
    const tf_node *node = ctx;
    return (tf_node_allows(node, id) || tf_peer_find(node, id) != NULL) &&
           was_limited == tf_node_limits_rights(node, id);
}

static bool has_withdrawn_backlog(const tf_connection *c)
{
    tf_link_stats stats;
    tf_link_get_stats(c->link, &stats);
    return stats.ring_bytes + tf_session_out_bytes(tf_conn_session(c->conn)) > WITHDRAWN_BACKLOG_MAX &&
           (tf_hub_has_withdrawn_output(c->conn) || tf_pipes_have_withdrawn_output(c->conn, tf_edge_now()));
}

static void review_session(tf_connection *c)
{
    tf_node *node = c->node;
    bool limited = tf_node_limits_rights(node, &c->peer_id);
    if (!is_authorized(c) || (limited && !c->limited)) {
        tf_circuits_withdraw(node->mesh.circuits, c->conn);
    }
    if (!is_authorized(c)) {
        tf_connection_close(c, TF_CLOSE_REFUSED, "this key is no longer authorized");
    } else if (tf_hub_is_relay(c->conn) != tf_node_trusts_as_relay(node, &c->peer_id)) {
        tf_connection_close(c, TF_CLOSE_NORMAL, "the relay right has changed");
    } else if (limited != c->limited) {
        tf_connection_close(c, TF_CLOSE_NORMAL, "the rights of this key have changed");
    } else if (tf_hub_has_lost_name(c->conn)) {
        tf_connection_close(c, TF_CLOSE_NORMAL, "the right to an object's name was withdrawn");
    } else if (has_withdrawn_backlog(c)) {
        tf_connection_close(c, TF_CLOSE_NORMAL, "the right to queued output was withdrawn");
    } else {
        tf_mesh_set_roles(c);
    }
}

void tf_node_review_rights(tf_node *node)
{
    tf_connection *next = NULL;
    for (tf_connection *c = node->connections; c != NULL; c = next) {
        next = c->next;
        review_session(c);
    }
    tf_hub_review_publishers(node->hub, tf_edge_now(), keeps_names, node);
    node->awake = true;
}
