/* Sessions and their sockets: what the network brings goes to the link, what the link has to say goes out. */
#include <stdio.h>

#include "node/runtime/keyring.h"
#include "node/runtime/node_internal.h"
#include "paths/link_quality.h"
#include "proto/frame.h"

#define CONNECTIONS_GONE 256u /* fewer leave little behind */

tf_log_peer tf_connection_log_peer(const tf_connection *c)
{
    return tf_node_log_peer(c->node, &c->peer_id);
}

tf_connection *tf_connection_by_session(const tf_node *node, uint64_t session)
{
    uint64_t found = 0;
    return tf_map_get(&node->sessions, session, &found) ? (tf_connection *)(uintptr_t)found : NULL;
}

/* -- by the peer's key --------------------------------------------------------------------------------------------- */

static uint64_t beginning_of(const tf_node_id *id)
{
    uint64_t value = 0;
    memcpy(&value, id->bytes, sizeof(value));
    return value;
}

tf_connection *tf_connection_next_of(const tf_node *node, const tf_node_id *peer, const tf_connection *after)
{
    tf_chain *at = after == NULL ? tf_chain_first(&node->keys, beginning_of(peer)) : after->same_key.next;
    for (; at != NULL; at = at->next) {
        tf_connection *c = TF_CONTAINER(at, tf_connection, same_key);
        if (!c->failed && tf_node_id_eq(&c->peer_id, peer)) {
            return c;
        }
    }
    return NULL;
}

tf_connection *tf_connection_find(const tf_node *node, const tf_node_id *peer, const uint64_t *instance)
{
    tf_connection *c = tf_connection_next_of(node, peer, NULL);
    while (c != NULL && instance != NULL && c->agreed.peer_instance != *instance) {
        c = tf_connection_next_of(node, peer, c);
    }
    return c;
}

tf_negotiate_session tf_connection_state(const tf_connection *c, unsigned leg_id)
{
    const tf_leg *leg = tf_leg_find(c, leg_id);
    return (tf_negotiate_session){.resumable = true,
                                  .session = c->session,
                                  .last_generation = leg != NULL ? leg->generation : 0,
                                  .last_counter = leg != NULL ? leg->offer.counter : 0,
                                  .attempt = c->attempt,
                                  .receive_next = tf_link_next_expected(c->link),
                                  .send_floor = tf_link_send_floor(c->link),
                                  .send_next = tf_link_send_next(c->link)};
}

tf_routes tf_connection_live_routes(const tf_connection *c)
{
    tf_routes live = 0;
    for (const tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        live |= tf_leg_live_routes(leg);
    }
    return live;
}

bool tf_connection_has_stream(const tf_connection *c)
{
    const tf_leg *leg = c->legs;
    while (leg != NULL && leg->stream == NULL) {
        leg = leg->next;
    }
    return leg != NULL;
}

tf_connection *tf_connection_next(const tf_node *node, const tf_connection *after)
{
    return after == NULL ? node->connections : after->next;
}

tf_connection_view tf_connection_inspect(const tf_connection *c)
{
    tf_connection_view view = {.peer_id = c->peer_id,
                               .session = c->session,
                               .agreed = &c->agreed,
                               .conn = c->conn,
                               .live = tf_connection_live_routes(c),
                               .contested_at = c->contested_at,
                               .relayed = c->relayed,
                               .failed = c->failed,
                               .faulty = c->faulty,
                               .closed_by_peer = c->closed_by_peer,
                               .close_code = c->close_code,
                               .why = c->why};
    for (const tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        view.legs[leg->offer.id] = (tf_leg_view){leg->link, leg->generation, leg->moves,
                                                 leg->stream != NULL ? tf_stream_remote(leg->stream) : NULL, &leg->to};
    }
    return view;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static void unlink_connection(tf_connection *c)
{
    tf_node *node = c->node;
    if (c->prev != NULL) {
        c->prev->next = c->next;
    } else if (node->connections == c) {
        node->connections = c->next;
    }
    if (c->next != NULL) {
        c->next->prev = c->prev;
    }
    tf_chain_remove(&node->keys, beginning_of(&c->peer_id), &c->same_key);
    node->connection_count--;
    node->connections_gone++;
}

/* After many have gone: what they took is not to be kept for others that may never come. Their streams go a little later. */
static void give_back(tf_node *node)
{
    if (node->connections_gone >= CONNECTIONS_GONE && node->connection_count <= node->connections_most / 2) {
        node->connections_gone = 0;
        node->connections_most = node->connection_count;
        tf_node_arm(node->trim, tf_time_add(tf_edge_now(), 2 * TF_STREAM_LINGER));
    }
}

static void connection_free(tf_connection *c)
{
    tf_node *node = c->node;
    (void)tf_map_remove(&node->sessions, c->session);
    while (c->legs != NULL) {
        tf_leg *leg = c->legs;
        c->legs = leg->next;
        tf_leg_free(leg);
    }
    tf_event_free(c->timer);
    tf_direct_free(c);
    if (c->conn != NULL) {
        TF_ASSERT(tf_circuits_set_roles(node->mesh.circuits, tf_edge_now(), c->conn, 0) == TF_OK);
        tf_hub_detach(node->rpc, tf_edge_now(), c->conn);
        tf_conn_free(c->conn);
    }
    unlink_connection(c);
    tf_free(node->mem, c, sizeof(*c));
    give_back(node);
}

static void on_timer(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    tf_connection *c = ctx;
    tf_time now = tf_edge_now();
    tf_conn_tick(c->conn, now);
    for (tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        tf_leg_tick_keys(leg, now);
    }
    tf_hub_touch(c->node->rpc, c->conn);
}

static tf_conn_config conn_config(tf_node *node, const tf_connection_start *start)
{
    const tf_agreed *agreed = start->agreed;
    const tf_peer_limits *own = &agreed->own_limits;
    const tf_peer_limits *theirs = &agreed->peer_limits;
    tf_side side = agreed->dialler ? TF_SIDE_DIALLER : TF_SIDE_ACCEPTOR;
    return (tf_conn_config){
        .link = {.mem = node->mem,
                 .rand = node->rand,
                 .dedup = node->dedup,
                 .peer = start->peer_id,
                 .peer_instance = agreed->peer_instance,
                 .session = agreed->session,
                 .routes = agreed->routes,
                 .send_data = agreed->send_routes,
                 .recv_data = agreed->receive_routes,
                 .standby = start->standby,
                 .copies = agreed->leg.copies,
                 .bond = agreed->leg.bond,
                 .max_delay = agreed->leg.max_delay_ms * TF_MS,
                 .addresses = true,
                 .flows = (agreed->features & TF_FEATURE_FLOWS) != 0,
                 .recv_window_segments = own->window_segments,
                 .recv_window_bytes = own->window_bytes,
                 .send_window_segments = theirs->window_segments,
                 .send_window_bytes = theirs->window_bytes,
                 .recv_max_message = own->max_message,
                 .sparse = agreed->sparse,
                 .keepalive = agreed->keepalive,
                 .peer_keepalive = agreed->peer_keepalive},
        .batches = (agreed->features & TF_FEATURE_BATCH) != 0,
        .parts_limit = agreed->own_unfinished,
        .peer_parts_limit = agreed->peer_unfinished,
        .small_meta = (agreed->features & TF_FEATURE_LARGE_META) == 0,
        .session = {.side = side,
                    .local = {own->max_message, own->max_refs, own->max_promises, own->max_results},
                    .remote = {theirs->max_message, theirs->max_refs, theirs->max_promises, theirs->max_results},
                    .refs = tf_hub_refs(node->hub),
                    .root = tf_hub_root(node->hub),
                    .without_revoke = (agreed->features & TF_FEATURE_REVOKE) == 0,
                    .sparse = agreed->sparse,
                    .hash_key = tf_rand_u64(node->rand),
                    .mem = node->mem},
        .relay = tf_node_trusts_as_relay(node, &start->peer_id),
        .peer_max_in_flight = theirs->max_in_flight,
        .mem = node->mem,
    };
}

static tf_err connection_start(tf_connection *c, const tf_connection_start *start)
{
    tf_node *node = c->node;
    tf_time now = tf_edge_now();
    c->timer = event_new(node->base, -1, 0, on_timer, c);
    if (c->timer == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_conn_config config = conn_config(node, start);
    config.owner = c;
    config.limited = c->limited = tf_node_limits_rights(node, &c->peer_id);
    tf_err err = tf_conn_new(&c->conn, &config, now);
    if (err != TF_OK) {
        return err;
    }
    c->link = tf_conn_link(c->conn);
    err = tf_chain_add(&node->keys, beginning_of(&c->peer_id), &c->same_key);
    if (err != TF_OK) {
        return err;
    }
    err = tf_map_put(&node->sessions, c->session, (uint64_t)(uintptr_t)c);
    if (err != TF_OK) {
        return err;
    }
    return tf_hub_attach(node->hub, now, c->conn);
}

tf_err tf_connection_new(tf_connection **out, tf_node *node, const tf_connection_start *start)
{
    if (node->connection_count >= node->limits.peers) {
        return TF_ERR_LIMIT_ITEMS;
    }
    tf_connection *c = tf_alloc(node->mem, sizeof(*c));
    if (c == NULL) {
        return TF_ERR_NOMEM;
    }
    *c = (tf_connection){.node = node,
                         .peer = start->peer,
                         .peer_id = start->peer_id,
                         .session = start->agreed->session,
                         .agreed = *start->agreed,
                         .attempt = start->agreed->leg.attempt,
                         .lost_since = tf_edge_now(),
                         .silent_since = TF_NEVER,
                         .next = node->connections};
    if (node->connections != NULL) {
        node->connections->prev = c;
    }
    node->connections = c;
    node->connection_count++;
    if (node->connection_count > node->connections_most) {
        node->connections_most = node->connection_count;
    }
    tf_err err = connection_start(c, start);
    if (err != TF_OK) {
        connection_free(c);
        return err;
    }
    node->stats.sessions++;
    tf_log_peer who = tf_connection_log_peer(c);
    TF_LOG(node->config.log, TF_LOG_INFO, "session_started", &who, tf_log_uint("instance", c->agreed.peer_instance),
           tf_log_str("role", c->agreed.dialler ? "dialler" : "acceptor"),
           tf_log_str("software", c->agreed.peer_software));
    if (c->agreed.upstream_only) {
        tf_link_expect_floods(c->link);
        TF_LOG(node->config.log, TF_LOG_WARN, "upstream_only", &who,
               tf_log_str("reason", "the peer is older than 0.3 and ignores bond= and max-delay="));
    }
    *out = c;
    return TF_OK;
}

/* -- faults -------------------------------------------------------------------------------------------------------- */

void tf_connection_failed(tf_connection *c, tf_close_code code, const char *reason)
{
    tf_log_peer who = tf_connection_log_peer(c);
    if (c->failed) {
        return;
    }
    c->failed = c->faulty = true;
    c->close_code = code;
    c->node->stats.connections_failed++;
    (void)snprintf(c->why, sizeof(c->why), "%s", reason);
    TF_LOG(c->node->config.log, TF_LOG_WARN, "session_failed", &who,
           tf_log_str("code", tf_close_text((uint64_t)code)), tf_log_str("reason", c->why));
    tf_hub_touch(c->node->rpc, c->conn);
}

void tf_connection_fail(tf_connection *c, tf_err err)
{
    if (!c->failed) {
        tf_link_close(c->link, tf_edge_now(), tf_close_from_err(err), tf_slice_str(tf_err_text(err)));
        tf_connection_failed(c, tf_close_from_err(err), tf_err_text(err));
    }
}

/* -- out ----------------------------------------------------------------------------------------------------------- */

void tf_connection_notify(const tf_connection *c, tf_change change)
{
    if (c->node->observe != NULL) {
        c->node->observe(c->node->observer, c, change);
    }
}

static void handle_verdict(tf_leg *leg, const tf_link_event *event)
{
    const tf_connection *c = leg->connection;
    tf_log_peer who = tf_connection_log_peer(c);
    const char *interface = tf_peer_interface(leg, event->route);
    const tf_log_field fields[] = {tf_log_str("route", tf_route_name(event->route)),
                                   tf_log_str("verdict", tf_verdict_name(event->verdict)),
                                   tf_log_str("before", tf_verdict_name(event->before)), tf_log_uint("leg", event->leg),
                                   tf_log_str("interface", interface)};
    tf_log_write(c->node->config.log, TF_LOG_INFO, "route", &who, fields, interface[0] != '\0' ? 5 : 4);
    if (event->verdict == TF_VERDICT_UP && event->before != TF_VERDICT_STALLED) {
        (void)tf_network_note_route(leg, event->route);
    }
    if (c->peer != NULL) {
        tf_peer_verdict(leg, event);
    }
}

static void handle_event(tf_connection *c, const tf_link_event *event)
{
    tf_log_peer who = tf_connection_log_peer(c);
    tf_log *log = c->node->config.log;
    tf_leg *leg = tf_leg_find(c, event->leg); /* only events of the whole connection can have none */
    switch (event->type) {
    case TF_LINK_EVENT_VERDICT:
        handle_verdict(leg, event);
        tf_connection_notify(c, TF_CHANGE_ROUTE);
        return;
    case TF_LINK_EVENT_CONFIRMED:
        TF_LOG(log, TF_LOG_DEBUG, "datagram_keys", &who, tf_log_uint("generation", event->generation));
        return;
    case TF_LINK_EVENT_RETIRED:
        tf_leg_erase_keys(leg, event->generation);
        return;
    case TF_LINK_EVENT_MOVED:
        tf_leg_decide_candidate(leg, event->moved);
        tf_connection_notify(c, TF_CHANGE_ROUTE);
        return;
    case TF_LINK_EVENT_UNREACHABLE:
        tf_log_event(log, TF_LOG_WARN, "peer_unreachable", &who);
        return;
    case TF_LINK_EVENT_REDUNDANCY_LOST:
        TF_LOG(log, TF_LOG_WARN, "redundancy_lost", &who, tf_log_str("route", tf_route_name(event->route)));
        if (c->peer != NULL) {
            tf_peer_redundancy_lost(leg, event->route);
        }
        return;
    case TF_LINK_EVENT_CLOSED:
        c->failed = true;
        c->closed_by_peer = true;
        c->close_code = event->code;
        (void)snprintf(c->why, sizeof(c->why), "%.*s", (int)event->reason.len, (const char *)event->reason.data);
        TF_LOG(log, TF_LOG_INFO, "session_closed", &who, tf_log_str("code", tf_close_text(event->code)),
               tf_log_bytes("reason", event->reason));
        return;
    }
    TF_UNREACHABLE();
}

static void log_quality(const tf_leg *leg)
{
    const tf_connection *c = leg->connection;
    tf_log_peer who = tf_connection_log_peer(c);
    const char *reason = tf_link_poor_reason(leg->link);
    const char *interface = tf_peer_interface(leg, TF_ROUTE_STREAM);
    const tf_log_field fields[] = {tf_log_str("poor", reason != NULL ? reason : "no"),
                                   tf_log_uint("rtt_ms", tf_link_path_delay(leg->link) / TF_MS),
                                   tf_log_uint("leg", leg->offer.id), tf_log_str("interface", interface)};
    tf_log_write(c->node->config.log, TF_LOG_INFO, "uplink_quality", &who, fields, interface[0] != '\0' ? 4 : 3);
}

static void watch_loss(tf_connection *c, tf_time now)
{
    tf_routes live = tf_connection_live_routes(c);
    tf_circuits_set_live(c->node->mesh.circuits, now, c->conn, live != 0);
    c->silent_since = live != 0 ? TF_NEVER : tf_time_min(c->silent_since, now);
    c->lost_since = live != 0 || tf_connection_has_stream(c) ? TF_NEVER : tf_time_min(c->lost_since, now);
}

static void set_timer(tf_connection *c)
{
    tf_time deadline = tf_time_min(tf_conn_deadline(c->conn), tf_eviction_deadline(c));
    for (tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        deadline = tf_time_min(deadline, leg->keyring != NULL ? tf_keyring_deadline(leg->keyring) : TF_NEVER);
    }
    if (c->lost_since != TF_NEVER) {
        deadline = tf_time_min(deadline, tf_time_add(c->lost_since, c->node->limits.session_timeout));
    }
    tf_node_arm(c->timer, deadline);
}

static void over(tf_connection *c)
{
    tf_node *node = c->node;
    tf_connection_notify(c, TF_CHANGE_ENDED);
    if (c->peer != NULL) {
        tf_peer_session_over(c->peer, c->closed_by_peer ? c->close_code : (uint64_t)TF_CLOSE_INTERNAL, c->why);
    }
    for (tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        if (leg->stream != NULL) { /* a CLOSE for which there was no room follows what was written */
            size_t len = tf_link_pull_stream(leg->link, tf_edge_now(), node->scratch, TF_STREAM_RECORD);
            tf_pending_linger(node, &leg->stream, tf_slice_of(node->scratch, len));
        }
    }
    connection_free(c);
}

void tf_connection_flush(tf_connection *c)
{
    tf_link_event event;
    if (tf_conn_has_rival(c->conn) && !c->had_rival) {
        tf_link_probe(c->link, tf_edge_now());
    }
    c->had_rival = tf_conn_has_rival(c->conn);
    for (tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        tf_leg_flush(leg);
    }
    while (tf_link_next_event(c->link, &event)) {
        handle_event(c, &event);
    }
    if (c->failed) {
        over(c);
        return;
    }
    tf_time now = tf_edge_now();
    for (tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        tf_leg_check_tcp(leg, now);
        if (tf_link_take_quality_change(leg->link)) {
            log_quality(leg);
        }
    }
    watch_loss(c, now);
    if (c->lost_since != TF_NEVER && now >= tf_time_add(c->lost_since, c->node->limits.session_timeout)) {
        tf_log_peer who = tf_connection_log_peer(c);
        tf_log_event(c->node->config.log, TF_LOG_WARN, "session_timeout", &who);
        (void)snprintf(c->why, sizeof(c->why), "session timeout");
        over(c);
        return;
    }
    if (now >= tf_eviction_deadline(c)) {
        tf_eviction_close(c, "unresponsive, and another process publishes the same name");
        return;
    }
    if (!c->announced && tf_link_is_carrying(c->link)) {
        c->announced = true;
        if (c->peer != NULL) {
            tf_peer_carrying(c->peer);
        }
    }
    tf_circuit_uplinks_review(c);
    tf_direct_watch(c);
    set_timer(c);
}

void tf_connection_close(tf_connection *c, tf_close_code code, const char *reason)
{
    tf_link_close(c->link, tf_edge_now(), code, tf_slice_str(reason));
    for (tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        tf_leg_flush(leg);
    }
    c->failed = true;
    c->close_code = c->closed_by_peer ? c->close_code : code;
    (void)snprintf(c->why, sizeof(c->why), "%s", reason);
    over(c);
}
