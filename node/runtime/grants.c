#include "node/runtime/grants.h"

#include <stdio.h>
#include <stdlib.h>

#include "node/runtime/connection.h"
#include "node/runtime/node_pipes.h"
#include "node/runtime/peer_internal.h"

typedef struct tf_grants {
    bool accept_any;
    size_t count;
    tf_grant list[]; /* sorted by id */
} tf_grants;

static int compare_grants(const void *a, const void *b)
{
    return memcmp(((const tf_grant *)a)->id.bytes, ((const tf_grant *)b)->id.bytes, TF_NODE_ID_LEN);
}

const tf_grant *tf_node_grant_of(const tf_node *node, const tf_node_id *id)
{
    tf_grant key = {.id = *id};
    return bsearch(&key, node->grants->list, node->grants->count, sizeof(key), compare_grants);
}

bool tf_node_allows(const tf_node *node, const tf_node_id *id)
{
    return node->grants->accept_any || tf_node_grant_of(node, id) != NULL;
}

bool tf_node_trusts_as_relay(const tf_node *node, const tf_node_id *id)
{
    const tf_grant *grant = tf_node_grant_of(node, id);
    const tf_peer *peer = tf_peer_find(node, id);
    return (grant != NULL && grant->relay) || (peer != NULL && peer->options.relay);
}

tf_routes tf_node_standby(const tf_node *node, const tf_node_id *id, tf_routes wish)
{
    const tf_grant *grant = tf_node_grant_of(node, id);
    if (grant == NULL) {
        return wish;
    }
    return grant->standby != 0 ? grant->standby : (tf_routes)(wish & ~grant->always);
}

tf_log_peer tf_node_log_peer(const tf_node *node, const tf_node_id *id)
{
    const tf_grant *grant = tf_node_grant_of(node, id);
    return (tf_log_peer){.name = grant != NULL ? grant->name : NULL, .id = *id};
}

void tf_node_log(const tf_node *node, const tf_node_id *id, tf_log_level level, const char *event,
                 const tf_log_field *fields, size_t count)
{
    tf_log_peer who = tf_node_log_peer(node, id);
    tf_log_write(node->config.log, level, event, &who, fields, count);
}

const tf_grant *tf_grants_list(const tf_node *node, size_t *count)
{
    *count = node->grants->count;
    return node->grants->list;
}

void tf_grants_free(tf_node *node)
{
    if (node->grants != NULL) {
        tf_free(node->mem, node->grants, sizeof(tf_grants) + node->grants->count * sizeof(tf_grant));
    }
}

tf_err tf_node_set_grants(tf_node *node, const tf_node_grant *grants, size_t count, bool accept_any)
{
    if (node == NULL || !tf_grants_are_valid(grants, count)) {
        return TF_ERR_USAGE;
    }
    tf_grants *copy = tf_alloc(node->mem, sizeof(*copy) + count * sizeof(tf_grant));
    if (copy == NULL) {
        return TF_ERR_NOMEM;
    }
    copy->accept_any = accept_any;
    for (const tf_node_grant *in = grants; copy->count < count; in++) {
        tf_grant *grant = &copy->list[copy->count++];
        *grant = (tf_grant){in->id, in->relay, in->standby, in->always, "", in->transit, in->limited};
        (void)snprintf(grant->name, sizeof(grant->name), "%s", in->name != NULL ? in->name : "");
    }
    qsort(copy->list, count, sizeof(tf_grant), compare_grants);
    tf_peers_note_grants(node);
    tf_grants_free(node);
    node->grants = copy;
    if (node->hub != NULL) {
        tf_pipes_review(tf_services_pipes(node));
        tf_node_review_rights(node);
    }
    return TF_OK;
}

/* -- withdrawn rights ---------------------------------------------------------------------------------------------- */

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
    return peer != NULL && (peer->options.join || peer->hidden || (peer->had_grant && !node->grants->accept_any));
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
        tf_circuits_withdraw(tf_mesh_circuits(node), c->conn);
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
    for (tf_connection *c = tf_connection_next(node, NULL); c != NULL; c = next) {
        next = c->next;
        review_session(c);
    }
    tf_hub_review_publishers(node->hub, tf_edge_now(), keeps_names, node);
    node->awake = true;
}
