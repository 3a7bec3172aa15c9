/* The life of a dialled peer, and its own events. */
#include <stdio.h>

#include "node/runtime/arguments.h"
#include "node/runtime/peer_internal.h"
#include "node/sys/uri_dial.h"

void tf_peer_push_event(tf_peer *peer, const tf_peer_event_record *event)
{
    if (peer->hidden) {
        return;
    }
    if (peer->event_count == PEER_EVENTS_MAX) { /* nobody pulls: the oldest goes */
        peer->event_first = (peer->event_first + 1) % PEER_EVENTS_MAX;
        peer->event_count--;
    }
    peer->events[(peer->event_first + peer->event_count++) % PEER_EVENTS_MAX] = *event;
    peer->node->awake = true;
}

void tf_peer_push_failure(tf_peer *peer, tf_node_event_type type, tf_err err, const char *text)
{
    tf_peer_event_record event = {.type = type, .err = err};
    (void)snprintf(event.text, sizeof(event.text), "%s", text);
    tf_peer_push_event(peer, &event);
}

bool tf_peer_next_event(tf_peer *peer, tf_node_event *out)
{
    if (peer->event_count > 0) {
        peer->current = peer->events[peer->event_first];
        peer->event_first = (peer->event_first + 1) % PEER_EVENTS_MAX;
        peer->event_count--;
        *out = (tf_node_event){.type = peer->current.type,
                               .peer = peer,
                               .err = peer->current.err,
                               .resumed = peer->current.resumed,
                               .route = peer->current.route,
                               .verdict = peer->current.verdict,
                               .text = tf_slice_str(peer->current.text)};
        if (out->type == TF_EVENT_CONNECT_FAILED && peer->vias != NULL && peer->failure.cause != TF_WAIT_REFUSED) {
            (void)tf_peer_summarize_vias(peer);
            out->text = tf_slice_str(peer->vias->summary);
        } else if (out->type == TF_EVENT_CONNECT_FAILED && peer->failover != NULL) {
            out->text = tf_slice_str(tf_failover_summarize(peer->failover));
        }
        return true;
    }
    return tf_remotes_next_event(peer, out);
}

void tf_peer_destroy(tf_peer *peer)
{
    tf_node *node = peer->node;
    tf_peer_stop_dialling(peer);
    tf_remotes_free(peer);
    tf_client_free(peer->client);
    tf_free(node->mem, peer, sizeof(*peer));
}

void tf_peer_free_all(tf_node *node)
{
    while (node->peers != NULL) {
        tf_peer *peer = node->peers;
        node->peers = peer->next;
        tf_peer_destroy(peer);
    }
}

tf_peer *tf_peer_next(const tf_peer *peer)
{
    return peer->next;
}

size_t tf_peers_with_events(const tf_node *node)
{
    size_t count = 0;
    for (const tf_peer *peer = node->peers; peer != NULL; peer = peer->next) {
        count += tf_client_has_events(peer->client) ? 1u : 0u;
    }
    return count;
}

void tf_peer_network_changed_all(tf_node *node)
{
    for (tf_peer *peer = node->peers; peer != NULL; peer = peer->next) {
        tf_peer_network_changed(peer);
    }
}

static tf_err apply_options(tf_peer *peer, const tf_connect_options *options)
{
    peer->options = options != NULL ? *options : (tf_connect_options){0};
    if (peer->options.routes == 0) {
        peer->options.routes = TF_ROUTES_BOTH;
    }
    if (peer->options.connect_timeout == 0) {
        peer->options.connect_timeout = peer->options.join ? TF_NEVER : TF_CONNECT_TIMEOUT;
    }
    const tf_connect_options *o = &peer->options;
    tf_client_config config = peer->node->env.client != NULL ? *peer->node->env.client : (tf_client_config){0};
    config.instance = peer->node->instance;
    config.max_in_flight = o->max_in_flight;
    config.retry_limit = o->retry_limit;
    config.session_timeout = peer->node->config.limits.session_timeout;
    return tf_client_new(&peer->client, peer->node->rpc, &config);
}

/* The program connects to a relay that was dialled for a via=. The new session announces its options. */
static tf_err reveal(tf_peer *peer, const tf_connect_options *options, tf_peer **out)
{
    tf_client *before = peer->client;
    if (peer->connection != NULL) {
        tf_connection_close(peer->connection, TF_CLOSE_NORMAL, "reconnecting with other options");
    }
    tf_err err = apply_options(peer, options);
    if (err != TF_OK) {
        return err;
    }
    tf_client_free(before);
    peer->hidden = peer->connected = false;
    for (size_t i = 0; i < peer->dialler_count; i++) {
        tf_dialler_cancel(&peer->diallers[i]);
    }
    tf_node_arm(peer->give_up, tf_time_add(tf_edge_now(), peer->options.connect_timeout));
    *out = peer;
    return TF_OK;
}

static bool is_alternative(const tf_node *node, const tf_node_id *id)
{
    bool found = false;
    for (const tf_peer *peer = node->peers; peer != NULL; peer = peer->next) {
        found = found || (peer->failover != NULL && tf_failover_has_relay(peer->failover, id));
    }
    return found;
}

/* A relay belongs to one peer. Membership, homes and trust are tied to one key, so they cannot move to another relay. */
static bool alternatives_are_usable(const tf_node *node, const tf_uri *uri, const tf_connect_options *options)
{
    bool usable = !is_alternative(node, &uri->node);
    for (size_t i = 0; usable && tf_uri_has_other_relays(uri) && i < uri->alternative_count; i++) {
        const tf_node_id *id = &uri->alternatives[i].node;
        usable = !node->config.exclusive && (options == NULL || !options->relay) && !is_alternative(node, id) &&
                 tf_peer_find(node, id) == NULL && !tf_node_id_eq(id, tf_identity_node_id(node->config.identity));
    }
    return usable;
}

tf_err tf_node_connect(tf_node *node, const tf_uri *uri, const tf_connect_options *options, tf_peer **out)
{
    if (node == NULL || out == NULL || !tf_connect_is_valid(uri, options) ||
        !alternatives_are_usable(node, uri, options)) {
        return TF_ERR_USAGE;
    }
    if (tf_node_id_eq(&uri->node, tf_identity_node_id(node->config.identity)) ||
        (options != NULL && options->join && (!node->config.exclusive || uri->via_count > 0))) {
        return TF_ERR_USAGE;
    }
    tf_peer *peer = tf_peer_find(node, &uri->node);
    if (peer != NULL) {
        bool is_plain = uri->via_count == 0 && uri->alternative_count == 0;
        return peer->hidden && is_plain ? reveal(peer, options, out) : TF_ERR_USAGE;
    }
    peer = tf_alloc(node->mem, sizeof(*peer));
    if (peer == NULL) {
        return TF_ERR_NOMEM;
    }
    *peer = (tf_peer){.node = node, .uri = *uri, .attempt = node->first_attempt};
    peer->watch = (tf_peer_watch){.offline_since = tf_edge_now(), .report_at = TF_NEVER};
    tf_err err = apply_options(peer, options);
    err = err != TF_OK ? err : tf_peer_start_dialling(peer);
    if (err != TF_OK) {
        tf_peer_destroy(peer);
        return err;
    }
    peer->next = node->peers;
    node->peers = peer;
    if (peer->options.join) {
        tf_node_review_rights(node);
    }
    for (tf_connection *c = NULL; peer->vias != NULL && (c = tf_connection_next_of(node, &uri->node, c)) != NULL;) {
        tf_peer_accepted(c); /* the member may have connected to us already */
    }
    *out = peer;
    return TF_OK;
}

const tf_node_id *tf_peer_id(const tf_peer *peer)
{
    return peer == NULL ? NULL : &peer->uri.node;
}

tf_node *tf_peer_node(const tf_peer *peer)
{
    return peer->node;
}

tf_client *tf_peer_client(const tf_peer *peer)
{
    return peer->client;
}

tf_remotes *tf_peer_remotes(tf_peer *peer)
{
    return &peer->remotes;
}

tf_time tf_peer_now(const tf_peer *peer)
{
    return tf_node_now(peer->node);
}

bool tf_peer_is_stopped(const tf_peer *peer)
{
    return peer->stopped;
}

tf_conn *tf_peer_conn(const tf_peer *peer)
{
    return peer->connection != NULL ? peer->connection->conn : NULL;
}
