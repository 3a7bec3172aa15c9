/* The life of a dialled peer, and its own events. */
#include <stdio.h>

#include "node/runtime/arguments.h"
#include "node/runtime/peer_internal.h"
#include "node/sys/uri_dial.h"

void tf_peer_push_event(tf_peer *peer, const tf_peer_event_record *event)
{
    if (peer->hidden || peer->closed) {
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
    if (peer->closed) {
        return false;
    }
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

static void destroy(tf_peer *peer)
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
        destroy(peer);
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

/* Stands in for a freed relay in the sessions that outlast it. It is never online, and never written. */
static tf_peer removed_relay = {.uri.stream.host = "removed"};

/* Sessions over the circuits of a relay continue without it. If this node has left the relay, those that callers opened
 * through it alone end. */
static void detach_legs(const tf_peer *relay, bool has_left)
{
    tf_connection *next = NULL;
    for (tf_connection *c = relay->node->connections; c != NULL; c = next) {
        tf_leg *lost = NULL;
        next = c->next;
        for (tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
            if (leg->via == relay) {
                leg->via = &removed_relay;
                lost = leg;
            }
        }
        if (lost != NULL && has_left && !c->agreed.dialler) {
            tf_mesh_withdraw_leg(lost, TF_CLOSE_NORMAL, "the member has left the relay");
        }
    }
}

bool tf_peers_replace_relay(const tf_node *node, const tf_node_id *id, tf_peer *relay)
{
    bool any = false;
    for (tf_peer *member = node->peers; member != NULL; member = member->next) {
        for (size_t i = 0; member->vias != NULL && i < member->uri.via_count; i++) {
            if (tf_node_id_eq(&member->uri.via[i].node, id)) {
                member->vias->relays[i] = relay;
                any = true;
            }
        }
    }
    return any;
}

static bool is_used_as_relay(const tf_node *node, const tf_node_id *id)
{
    for (const tf_peer *member = node->peers; member != NULL; member = member->next) {
        for (size_t i = 0; member->vias != NULL && i < member->uri.via_count; i++) {
            if (tf_node_id_eq(&member->uri.via[i].node, id)) {
                return true;
            }
        }
    }
    return false;
}

static tf_client_config set_options(tf_peer *peer, const tf_connect_options *options)
{
    tf_connect_options *o = &peer->options;
    *o = *options;
    o->routes = o->routes != 0 ? o->routes : TF_ROUTES_BOTH;
    if (o->connect_timeout == 0) {
        o->connect_timeout = o->join ? TF_NEVER : TF_CONNECT_TIMEOUT;
    }
    tf_client_config config = peer->node->env.client != NULL ? *peer->node->env.client : (tf_client_config){0};
    config.instance = peer->node->instance;
    config.max_in_flight = o->max_in_flight;
    config.retry_limit = o->retry_limit;
    config.session_timeout = peer->node->limits.session_timeout;
    return config;
}

static tf_err create(tf_node *node, const tf_uri *uri, const tf_connect_options *options, tf_peer **out)
{
    tf_peer *peer = tf_alloc(node->mem, sizeof(*peer));
    if (peer == NULL) {
        return TF_ERR_NOMEM;
    }
    *peer = (tf_peer){.node = node, .uri = *uri, .attempt = node->first_attempt};
    peer->watch = (tf_peer_watch){.offline_since = tf_edge_now(), .report_at = TF_NEVER};
    tf_client_config config = set_options(peer, options);
    tf_err err = tf_client_new(&peer->client, node->rpc, &config);
    err = err != TF_OK ? err : tf_peer_start_dialling(peer);
    if (err != TF_OK) {
        destroy(peer);
        return err;
    }
    peer->next = node->peers;
    node->peers = peer;
    *out = peer;
    return TF_OK;
}

/* Dials a stopped or hidden peer anew, with its client. On an error it is stopped. */
static tf_err restart(tf_peer *peer, const tf_uri *uri, const tf_connect_options *options)
{
    tf_peer_retract_hellos(peer, "reconnecting with other options");
    if (peer->connection != NULL) {
        tf_connection_close(peer->connection, TF_CLOSE_NORMAL, "reconnecting with other options");
    }
    tf_peer_stop_dialling(peer);
    tf_pipes_redirect(peer->node->pipes.core, &peer->uri.node, &uri->node);
    peer->uri = *uri;
    peer->attempt++;
    peer->node->has_closed_peers = true; /* the old URI may have had hidden relays */
    peer->found.count = 0;
    peer->failure = (tf_peer_failure){.cause = TF_WAIT_NONE};
    peer->watch = (tf_peer_watch){.offline_since = tf_edge_now(), .report_at = TF_NEVER};
    peer->stopped = peer->overtime = peer->connected = peer->welcomed = peer->shares = false;
    tf_client_config config = set_options(peer, options);
    tf_err err = tf_peer_start_dialling(peer);
    if (err != TF_OK) {
        tf_peer_stop_dialling(peer);
        peer->stopped = true;
        return err;
    }
    peer->hidden = false;
    tf_remotes_restarted(peer, &config);
    return TF_OK;
}

/* The peer that dials this key, now or after a failover. */
static tf_peer *owner_of(const tf_node *node, const tf_node_id *id)
{
    for (tf_peer *peer = node->peers; peer != NULL; peer = peer->next) {
        if (!peer->closed && peer->failover != NULL && tf_failover_has_relay(peer->failover, id)) {
            return peer;
        }
    }
    return tf_peer_find(node, id);
}

/* A relay belongs to one peer. Membership, homes and trust are tied to one key, so they cannot move to another relay. */
static bool may_dial(const tf_node *node, const tf_peer *peer, const tf_uri *uri, const tf_connect_options *options)
{
    const tf_node_id *self = tf_node_get_id(node);
    bool is_plain = uri->via_count == 0 && !tf_uri_has_other_relays(uri);
    if (tf_node_id_eq(&uri->node, self) || (options->join && (!node->config.exclusive || uri->via_count > 0)) ||
        (peer != NULL && !peer->stopped && !peer->hidden) || (!is_plain && is_used_as_relay(node, &uri->node))) {
        return false;
    }
    for (size_t i = 0; tf_uri_has_other_relays(uri) && i < uri->alternative_count; i++) {
        const tf_node_id *id = &uri->alternatives[i].node;
        const tf_peer *owner = owner_of(node, id);
        if (node->config.exclusive || options->relay || (owner != NULL && owner != peer) || tf_node_id_eq(id, self)) {
            return false;
        }
    }
    return true;
}

tf_err tf_node_connect(tf_node *node, const tf_uri *uri, const tf_connect_options *options, tf_peer **out)
{
    if (node == NULL || out == NULL || !tf_connect_is_valid(uri, options)) {
        return TF_ERR_USAGE;
    }
    const tf_connect_options given = options != NULL ? *options : (tf_connect_options){0};
    tf_peer *peer = owner_of(node, &uri->node);
    if (!may_dial(node, peer, uri, &given)) {
        return TF_ERR_USAGE;
    }
    tf_err err = peer != NULL ? restart(peer, uri, &given) : create(node, uri, &given, &peer);
    if (err != TF_OK) {
        return err;
    }
    if (given.join) {
        tf_node_review_rights(node);
    }
    for (tf_connection *c = NULL; peer->vias != NULL && (c = tf_connection_next_of(node, &uri->node, c)) != NULL;) {
        tf_peer_accepted(c); /* the member may have connected to us already */
    }
    *out = peer;
    return TF_OK;
}

/* If the CLOSE is lost, the other side accepts a new session only with a higher number. */
static void retire_attempt(const tf_peer *peer)
{
    tf_node *node = peer->node;
    node->first_attempt = peer->attempt < node->first_attempt ? node->first_attempt : peer->attempt + 1;
}

void tf_peer_remove(tf_peer *peer, const char *reason, bool has_left)
{
    tf_node *node = peer->node;
    tf_peer **at = &node->peers;
    while (*at != peer) {
        at = &(*at)->next;
    }
    *at = peer->next;
    detach_legs(peer, has_left);
    tf_peer_retract_hellos(peer, reason);
    if (peer->connection != NULL) {
        if (peer->closed) {
            tf_link_close_in_order(peer->connection->link, tf_edge_now(), TF_CLOSE_NORMAL, tf_slice_str(reason));
        }
        tf_connection_close(peer->connection, TF_CLOSE_NORMAL, reason);
    }
    tf_acceptor_drop_via(node, peer);
    (void)tf_peers_replace_relay(node, &peer->uri.node, &removed_relay);
    retire_attempt(peer);
    destroy(peer);
}

/* The caller may be a callback of the peer, and the hub has yet to write what the program queued last. */
void tf_peer_close(tf_peer *peer)
{
    peer->closed = true;
    peer->options.waiting = NULL;
    retire_attempt(peer);
    peer->node->has_closed_peers = peer->node->awake = true;
}

static void reap(tf_peer *peer)
{
    tf_node *node = peer->node;
    const tf_uri uri = peer->uri;
    const tf_connect_options options = {.routes = peer->options.routes, .connect_timeout = TF_NEVER};
    tf_peer *successor = tf_peer_find(node, &uri.node);
    tf_peer_remove(peer, "the client has disconnected", peer->options.join);
    if (successor == NULL || successor->hidden) {
        tf_pipes_abandon(node->pipes.core, &uri.node);
    }
    if (successor == NULL && is_used_as_relay(node, &uri.node) && create(node, &uri, &options, &successor) == TF_OK) {
        successor->hidden = true;
    }
    if (successor != NULL) {
        successor->carries = tf_peers_replace_relay(node, &uri.node, successor);
    }
}

/* Members go first, so that their CLOSE leaves before the relays below them are closed. */
bool tf_peers_reap(tf_node *node)
{
    tf_peer *next = NULL;
    for (tf_peer *peer = node->has_closed_peers ? node->peers : NULL; peer != NULL; peer = peer->next) {
        peer->closed = peer->closed || (peer->hidden && !is_used_as_relay(node, &peer->uri.node));
        next = peer->closed && (next == NULL || peer->vias != NULL) ? peer : next;
    }
    node->has_closed_peers = next != NULL;
    if (next != NULL) {
        reap(next);
        tf_circuit_ends_pump(node);
        tf_node_review_rights(node);
    }
    return next != NULL;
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
