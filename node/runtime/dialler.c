/* How a peer is reached: one try at a time, the stream first (it brings the session and the datagram keys), again with
 * back-off for as long as the node lives. */
#include <stdio.h>

#include "handshake/node_id.h"
#include "node/mesh/mirror.h"
#include "node/runtime/peer_internal.h"
#include "proto/frame.h"

static void start_dial(tf_peer *peer);

/* -- when to dial -------------------------------------------------------------------------------------------------- */

static tf_dial_view view_of(const tf_peer *peer)
{
    return (tf_dial_view){.now = tf_edge_now(),
                          .rand = peer->node->rand,
                          .link = peer->connection != NULL ? peer->connection->link : NULL,
                          .in_use = tf_client_is_in_use(peer->client) || peer->options.connect_timeout != TF_NEVER,
                          .refused = peer->failure.cause == TF_WAIT_REFUSED};
}

static tf_time dial_limit(const tf_peer *peer)
{
    tf_dial_view view = view_of(peer);
    return tf_dial_limit(&peer->policy, &view);
}

/* The peer dialled us and we took it: it is the peer's to dial again. */
static bool was_accepted(const tf_peer *peer)
{
    return peer->connection != NULL && !peer->connection->agreed.dialler;
}

/* Call after each change of the policy. reason: of a dial that skips the backoff, for the log; may be NULL. */
static void follow_policy(tf_peer *peer, const char *reason)
{
    tf_time at = peer->policy.at;
    if (tf_peer_has_list(peer)) {
        tf_dial_view view = view_of(peer);
        at = tf_dial_seek(&peer->policy, &view, tf_peer_improve_at(peer, TF_ROUTE_STREAM));
        tf_node_arm(peer->improve, tf_peer_improve_at(peer, TF_ROUTE_DATAGRAM));
    }
    if (peer->state != PEER_WAITING) {
        return;
    }
    bool wanted = !was_accepted(peer) && (peer->connection != NULL || !peer->node->draining);
    tf_node_arm(peer->redial, wanted ? at : TF_NEVER);
    if (wanted && reason != NULL) {
        tf_log_peer who = tf_node_log_peer(peer->node, &peer->uri.node);
        TF_LOG(peer->node->config.log, TF_LOG_INFO, "redial", &who, tf_log_str("reason", reason));
    }
}

static void stop_dial(tf_peer *peer)
{
    tf_dial_view view = view_of(peer);
    tf_stream_free(peer->dial);
    peer->dial = NULL;
    peer->state = PEER_WAITING;
    tf_dial_failed(&peer->policy, &view);
    follow_policy(peer, NULL);
}

static bool has_sent_hello(const tf_peer *peer)
{
    return peer->dial != NULL && tf_stream_is_open(peer->dial);
}

/* A new stream would only queue behind the old one, and send its data again. */
static bool should_keep_stream(const tf_peer *peer)
{
    if (peer->connection == NULL || peer->policy.returning) {
        return false;
    }
    tf_connection_check_tcp(peer->connection, tf_edge_now());
    return tf_connection_is_crawling(peer->connection, tf_edge_now());
}

static const char *describe_failure(const tf_peer *peer, char out[TF_WHY_MAX])
{
    const tf_peer_failure *failure = &peer->failure;
    if (failure->code == NULL || strcmp(failure->code, tf_close_text(TF_CLOSE_REFUSED)) == 0) {
        return failure->cause == TF_WAIT_NONE ? "no answer in time" : failure->text;
    }
    (void)snprintf(out, TF_WHY_MAX, "%.32s: %s", failure->code, failure->text);
    return out;
}

/* Nothing more is tried. */
static void give_up(tf_peer *peer, tf_err err)
{
    char text[TF_WHY_MAX];
    stop_dial(peer);
    tf_peer_host_stop(&peer->host);
    (void)event_del(peer->redial);
    (void)event_del(peer->give_up);
    peer->state = PEER_STOPPED;
    tf_peer_push_failure(peer, TF_EVENT_CONNECT_FAILED, err, describe_failure(peer, text));
}

static void set_failure(tf_peer *peer, tf_wait_cause cause, const char *code, const char *text)
{
    peer->failure.cause = cause;
    peer->failure.code = code;
    (void)snprintf(peer->failure.text, sizeof(peer->failure.text), "%s", text);
}

static bool code_is_refusal(uint64_t code)
{
    return code == TF_CLOSE_REFUSED || code == TF_CLOSE_KEY_IN_USE || code == TF_CLOSE_UNSUPPORTED_VERSION;
}

static bool stops_when_refused(const tf_peer *peer)
{
    return peer->options.stop_when_refused || (!peer->connected && peer->options.connect_timeout != TF_NEVER);
}

/* Ends the dial after set_failure. */
static void end_dial(tf_peer *peer, bool refused)
{
    char text[TF_WHY_MAX];
    tf_log_peer who = tf_node_log_peer(peer->node, &peer->uri.node);
    TF_LOG(peer->node->config.log, TF_LOG_WARN, "dial_failed", &who, tf_log_bool("refused", refused),
           tf_log_str("reason", describe_failure(peer, text)));
    if (refused && stops_when_refused(peer)) {
        give_up(peer, TF_ERR_PEER_REFUSED);
        return;
    }
    peer->restarted = false;
    stop_dial(peer);
}

static void dial_failed(tf_peer *peer, const char *text)
{
    set_failure(peer, TF_WAIT_UNREACHABLE, NULL, text);
    end_dial(peer, false);
}

/* Only a peer that has proved its key can refuse. */
static void dial_refused(tf_peer *peer, uint64_t code, const char *text)
{
    set_failure(peer, TF_WAIT_REFUSED, tf_close_text(code), text);
    end_dial(peer, code_is_refusal(code));
}

static void on_redial(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    tf_peer *peer = ctx;
    if (peer->state == PEER_WAITING) {
        start_dial(peer);
    } else if (peer->state == PEER_DIALLING) {
        dial_failed(peer, "no WELCOME in time");
    }
}

static void on_improve(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    tf_peer_improve_datagram(ctx);
    follow_policy(ctx, NULL);
}

static void on_give_up(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    tf_peer *peer = ctx;
    if (has_sent_hello(peer) && !peer->overtime) { /* the peer has proved its key, and one round trip remains */
        peer->overtime = true;
        tf_node_arm(peer->give_up, tf_edge_now() + 2 * tf_stream_rtt(peer->dial));
    } else if (!peer->connected) {
        give_up(peer, peer->failure.cause == TF_WAIT_WRONG_HOST ? TF_ERR_PEER_REFUSED : TF_ERR_TIMEOUT);
    }
}

/* A reason to try at once, or as soon as the bound on dials allows one, whatever the back-off says. */
static void dial_soon(tf_peer *peer, const char *reason)
{
    follow_policy(peer, tf_dial_soon(&peer->policy, tf_edge_now()) ? reason : NULL);
}

void tf_peer_new_generation(tf_peer *peer, const char *reason)
{
    if (peer->connection != NULL && peer->connection->agreed.dialler) {
        follow_policy(peer, tf_dial_renew(&peer->policy, tf_edge_now()) ? reason : NULL);
    }
}

static void on_rehandshake(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    tf_peer_new_generation(ctx, "keys_age"); /* without a stream it is dialled anyway */
}

/* The next handshake for its keys' sake, not for all peers at the same moment. */
static void plan_rehandshake(tf_peer *peer, tf_time now)
{
    tf_time age = peer->node->config.limits.rehandshake;
    tf_node_arm(peer->rehandshake, tf_time_add(now, age - tf_rand_u64(peer->node->rand) % (age / 10 + 1)));
}

/* -- HELLO and WELCOME --------------------------------------------------------------------------------------------- */

static tf_routes standby_of(const tf_peer *peer)
{
    return peer->uri.standby != 0 ? peer->uri.standby : tf_node_standby(peer->node, &peer->uri.node, 0);
}

static void make_hello(tf_peer *peer)
{
    const tf_connection *c = peer->connection;
    tf_routes data = peer->options.routes;
    tf_routes offered = (data & TF_ROUTES_DATAGRAM) != 0 ? TF_ROUTES_BOTH : TF_ROUTES_STREAM;
    tf_node_hello(peer->node, &peer->hello, offered, data);
    peer->hello.offer.features |= tf_negotiate_standby_features(standby_of(peer));
    if (peer->uri.keepalive != 0) {
        peer->hello.offer.keepalive_ms = (uint32_t)(peer->uri.keepalive / TF_MS);
    }
    peer->hello_state = (tf_negotiate_session){0};
    if (c != NULL) {
        peer->hello_state = tf_connection_state(c);
        peer->hello.offer.resume = (tf_resume){true, c->session, peer->hello_state.receive_next};
    }
}

static void dial_opened(void *ctx, tf_stream *stream)
{
    tf_peer *peer = ctx;
    uint8_t payload[4096];
    uint8_t buf[sizeof(payload) + TF_FRAME_HEADER];
    size_t len = 0;
    tf_writer w;
    if (should_keep_stream(peer)) {
        stop_dial(peer);
        return;
    }
    make_hello(peer);
    tf_err err = tf_hello_encode(&peer->hello, payload, sizeof(payload), &len);
    tf_frame frame = {.type = TF_FRAME_HELLO, .u.payload = tf_slice_of(payload, len)};
    tf_wr_init(&w, buf, sizeof(buf));
    if (err != TF_OK || !tf_frame_write(&w, &frame) || tf_stream_room(stream) < tf_wr_len(&w)) {
        dial_failed(peer, "HELLO could not be written");
        return;
    }
    tf_stream_write(stream, tf_slice_of(buf, tf_wr_len(&w)));
    /* The stream has no limit of its own any more, and nothing breaks it once the HELLO is acked. */
    peer->hello_at = tf_edge_now();
    tf_node_arm(peer->redial, peer->hello_at + dial_limit(peer) + 2 * tf_stream_rtt(stream));
}

/* The answer is good: the session goes on, or a new one begins. */
static void welcomed(tf_peer *peer, const tf_agreed *agreed)
{
    tf_err err = TF_OK;
    if (agreed->resumed && (peer->connection == NULL || peer->connection->session != agreed->session)) {
        dial_failed(peer, "the session to resume ended meanwhile");
        return;
    }
    if (agreed->resumed) {
        err = tf_link_resume(peer->connection->link, tf_edge_now(), agreed->peer_next);
    } else {
        if (peer->connection != NULL) {
            tf_connection_close(peer->connection, TF_CLOSE_NORMAL, "the peer has forgotten this session");
        }
        tf_connection_start start = {.peer = peer, .peer_id = peer->uri.node, .agreed = agreed};
        start.standby = standby_of(peer);
        err = tf_connection_new(&peer->connection, peer->node, &start);
        if (err == TF_OK) {
            tf_client_bind(peer->client, tf_edge_now(), peer->connection->conn);
        }
    }
    if (err != TF_OK) {
        if (peer->connection != NULL) {
            tf_connection_close(peer->connection, tf_close_from_err(err), tf_err_text(err));
        }
        dial_failed(peer, tf_err_text(err));
        return;
    }
    tf_stream *stream = peer->dial;
    peer->dial = NULL;
    peer->state = PEER_WAITING;
    set_failure(peer, TF_WAIT_NONE, NULL, "");
    peer->handshakes++;
    peer->restarted = false;
    peer->host.good = *tf_stream_remote(stream);
    tf_peer_place_stream(peer, stream);
    tf_dial_joined(&peer->policy, tf_edge_now(), peer->uplinks[TF_ROUTE_STREAM].fallback);
    follow_policy(peer, NULL);
    peer->hello_rtt = tf_edge_now() - peer->hello_at;
    tf_link_expect_rtt(peer->connection->link, peer->hello_rtt);
    plan_rehandshake(peer, tf_edge_now());
    err = tf_connection_adopt(peer->connection, &stream, agreed);
    if (err == TF_OK && (agreed->routes & TF_ROUTES_DATAGRAM) != 0) {
        tf_peer_find_datagram(peer);
    }
}

static void answered(tf_peer *peer, const tf_frame *frame)
{
    tf_welcome welcome;
    tf_agreed agreed;
    char text[TF_STREAM_TEXT_MAX];
    if (frame->type == TF_FRAME_CLOSE) {
        (void)snprintf(text, sizeof(text), "%.*s", (int)frame->u.close.reason.len,
                       (const char *)frame->u.close.reason.data);
        dial_refused(peer, frame->u.close.code, text);
        return;
    }
    if (peer->connection != NULL) { /* more went out by the datagram route while the HELLO was on its way */
        peer->hello_state.send_next = tf_link_send_next(peer->connection->link);
    }
    tf_err err = frame->type == TF_FRAME_WELCOME ? tf_welcome_decode(&welcome, frame->u.payload) : TF_ERR_PEER_STATE;
    if (err == TF_OK) {
        err = tf_negotiate_accept(&peer->hello, &welcome, &peer->hello_state, &agreed);
    }
    if (err == TF_OK) {
        welcomed(peer, &agreed);
    } else if (err == TF_ERR_PEER_VERSION) {
        dial_refused(peer, TF_CLOSE_UNSUPPORTED_VERSION, tf_err_text(err));
    } else {
        dial_failed(peer, tf_err_text(err));
    }
}

static void dial_readable(void *ctx, tf_stream *stream)
{
    tf_peer *peer = ctx;
    tf_reader r;
    tf_frame frame;
    tf_slice in = tf_stream_in(stream);
    tf_rd_init(&r, in);
    tf_err err = tf_frame_read(&r, &frame);
    if (err == TF_ERR_AGAIN) {
        return;
    }
    if (err != TF_OK) {
        dial_failed(peer, tf_err_text(err));
        return;
    }
    tf_stream_consume(stream, in.len - tf_rd_left(&r)); /* the bytes stay valid for as long as this callback */
    answered(peer, &frame);
}

static void dial_ended(void *ctx, tf_stream *stream, const tf_stream_end *end)
{
    (void)stream;
    tf_peer *peer = ctx;
    char key[TF_NODE_ID_TEXT_LEN + 1];
    char text[TF_STREAM_TEXT_MAX] = "another host answered, without the key in the URI (a captive portal?)";
    if (end->reason != TF_STREAM_REFUSED && end->reason != TF_STREAM_AUTH) {
        dial_failed(peer, end->text);
        return;
    }
    if (end->opened) {
        dial_refused(peer, TF_CLOSE_REFUSED, end->text);
        return;
    }
    if (end->key != NULL) {
        tf_node_id_format(end->key, key);
        (void)snprintf(text, sizeof(text), "it answered with the key %s, not the node id in the URI", key);
    }
    set_failure(peer, TF_WAIT_WRONG_HOST, NULL, text);
    end_dial(peer, end->other_node && !peer->connected && peer->handshakes == 0);
}

static const tf_stream_ops dial_ops = {.opened = dial_opened, .readable = dial_readable, .ended = dial_ended};

static void dial_addresses(tf_peer *peer)
{
    size_t binds = tf_peer_plan_dial(peer);
    if (binds == 0) {
        dial_failed(peer, "no interface in uplinks= is usable");
        return;
    }
    tf_stream_env env = {.base = peer->node->base,
                         .tls = peer->node->client_ctx,
                         .mem = peer->node->mem,
                         .buffers = &peer->node->buffers};
    tf_stream_target target = {.addresses = peer->host.addresses,
                               .count = peer->host.count,
                               .pin = &peer->uri.node,
                               .bind = &peer->dial_binds[0],
                               .limit = dial_limit(peer),
                               .fallbacks = &peer->dial_binds[1],
                               .fallback_count = binds - 1,
                               .head_start = tf_uplinks_head_start(dial_limit(peer), binds),
                               .max_segment = tf_dial_max_segment(&peer->policy)};
    tf_stream_free(peer->dial);
    peer->dial = NULL;
    peer->state = PEER_DIALLING;
    tf_err err = tf_stream_dial(&peer->dial, &env, &target, &dial_ops, peer);
    if (err != TF_OK) {
        dial_failed(peer, tf_err_text(err));
    }
}

static void host_changed(tf_peer *peer, const char *error)
{
    (void)tf_peer_scan_uplinks(peer);
    if (error != NULL) {
        if (peer->state == PEER_RESOLVING) {
            dial_failed(peer, error);
        }
    } else if (peer->policy.dialling && !has_sent_hello(peer)) {
        dial_addresses(peer);
    } else if (peer->policy.at != TF_NEVER) {
        dial_soon(peer, "new_address");
    }
}

static void start_dial(tf_peer *peer)
{
    tf_dial_view view = view_of(peer);
    tf_dial_begin(&peer->policy, &view);
    if (should_keep_stream(peer)) {
        stop_dial(peer);
        return;
    }
    peer->dials++;
    (void)tf_peer_scan_uplinks(peer);
    peer->state = PEER_RESOLVING;
    if (!peer->policy.returning && !tf_peer_host_refresh(&peer->host, &peer->uri.stream)) {
        dial_failed(peer, "the host name could not be looked up");
    } else if (peer->host.count > 0) {
        dial_addresses(peer);
    }
}

/* -- what a connection tells --------------------------------------------------------------------------------------- */

/* The fallback stream is lost, so a dial by the stream's own uplink alone is no longer enough. */
static void cancel_return(tf_peer *peer)
{
    if (peer->policy.returning && !has_sent_hello(peer)) {
        stop_dial(peer);
    }
}

static void stream_lost(tf_peer *peer)
{
    cancel_return(peer);
    tf_dial_view view = view_of(peer);
    tf_dial_lost(&peer->policy, &view);
    follow_policy(peer, NULL);
}

void tf_peer_stream_ended(tf_peer *peer, const char *why)
{
    set_failure(peer, TF_WAIT_UNREACHABLE, NULL, why);
    stream_lost(peer);
}

void tf_peer_verdict(tf_peer *peer, const tf_link_event *verdict)
{
    tf_peer_event_record event = {.type = TF_EVENT_ROUTE, .route = verdict->route, .verdict = verdict->verdict};
    tf_peer_push_event(peer, &event);
    if (verdict->route == TF_ROUTE_STREAM && verdict->verdict == TF_VERDICT_DOWN) {
        if (peer->connection != NULL && peer->connection->stream != NULL) { /* silent, not closed by the peer */
            tf_uplinks_failed(&peer->listed, tf_edge_now(), TF_ROUTE_STREAM);
        }
        cancel_return(peer);
    }
    tf_peer_datagram_verdict(peer, verdict);
    tf_dial_view view = view_of(peer);
    follow_policy(peer, tf_dial_verdict(&peer->policy, &view, verdict));
}

void tf_peer_redundancy_lost(tf_peer *peer, tf_route route)
{
    if (route == TF_ROUTE_STREAM) {
        tf_peer_new_generation(peer, "redundancy_lost");
    } else {
        tf_peer_reopen_datagram(peer);
        follow_policy(peer, NULL);
    }
}

void tf_peer_network_changed(tf_peer *peer)
{
    const tf_connection *c = peer->connection;
    bool wanted = c == NULL || c->stream == NULL || peer->policy.displaced ||
                  tf_link_verdict(c->link, TF_ROUTE_STREAM) == TF_VERDICT_DOWN ||
                  !tf_address_is_here(tf_stream_local(c->stream));
    if (peer->state == PEER_STOPPED || was_accepted(peer)) {
        return;
    }
    bool gained = tf_peer_scan_uplinks(peer);
    if (tf_peer_has_list(peer) && c != NULL && c->stream != NULL && !tf_address_is_here(tf_stream_local(c->stream))) {
        (void)tf_dial_renew(&peer->policy, tf_edge_now());
    }
    if (wanted && peer->state != PEER_WAITING && !peer->restarted &&
        tf_backoff_until_allowed(&peer->policy.backoff, tf_edge_now()) == 0) {
        stop_dial(peer); /* it may be waiting for what has gone; but not again, lest none comes to an end */
        tf_peer_host_stop(&peer->host);
        peer->restarted = true;
    } else if (gained && peer->policy.dialling && !has_sent_hello(peer)) {
        stop_dial(peer);
        tf_peer_host_stop(&peer->host);
    }
    if (wanted) {
        dial_soon(peer, "network_changed");
    } else {
        tf_peer_note_uplink(peer, TF_ROUTE_STREAM, tf_stream_remote(c->stream));
    }
    tf_peer_datagram_network_changed(peer, gained);
    if (tf_peer_has_list(peer)) {
        follow_policy(peer, NULL);
    }
}

void tf_peer_carrying(tf_peer *peer)
{
    tf_peer_event_record event = {.type = TF_EVENT_CONNECTED, .resumed = false};
    peer->connected = true;
    (void)event_del(peer->give_up);
    tf_peer_push_event(peer, &event);
}

void tf_peer_session_over(tf_peer *peer, uint64_t code, const char *why)
{
    bool final = code_is_refusal(code) && stops_when_refused(peer);
    if (peer->connected) {
        tf_peer_push_failure(peer, TF_EVENT_DISCONNECTED, TF_ERR_CLOSED, why);
    }
    tf_peer_keep_stats(peer);
    peer->connection = NULL;
    (void)event_del(peer->rehandshake);
    tf_peer_datagram_over(peer);
    tf_uplinks_session_over(&peer->listed);
    if (final) {
        set_failure(peer, TF_WAIT_REFUSED, tf_close_text(code), why);
        give_up(peer, TF_ERR_PEER_REFUSED);
    } else {
        stream_lost(peer);
    }
}

/* -- two nodes that dial each other -------------------------------------------------------------------------------- */

static tf_peer *find_peer(const tf_node *node, const tf_node_id *id)
{
    tf_peer *peer = node->peers;
    while (peer != NULL && !tf_node_id_eq(&peer->uri.node, id)) {
        peer = peer->next;
    }
    return peer;
}

bool tf_peer_keeps_own_dial(tf_node *node, const tf_node_id *id, const tf_connection *existing)
{
    const tf_peer *peer = find_peer(node, id);
    bool dialled = existing != NULL && existing->agreed.dialler;
    bool dialling = peer != NULL && has_sent_hello(peer);
    return (dialled || dialling) && tf_negotiate_keeps_dial(tf_identity_node_id(node->config.identity), id);
}

bool tf_peer_is_relay(const tf_node *node, const tf_node_id *id)
{
    const tf_peer *peer = find_peer(node, id);
    return peer != NULL && peer->options.relay;
}

void tf_peer_accepted(tf_connection *c)
{
    tf_peer *peer = find_peer(c->node, &c->peer_id);
    if (peer == NULL || peer->connection != NULL || peer->state == PEER_STOPPED ||
        (!c->agreed.peer_exclusive && tf_mirrors_has_home(c->node->hub, &c->peer_id))) {
        return;
    }
    c->peer = peer;
    peer->connection = c;
    stop_dial(peer);
    tf_client_bind(peer->client, tf_edge_now(), c->conn);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

tf_err tf_dialler_start(tf_peer *peer)
{
    tf_time now = tf_edge_now();
    peer->host = (tf_peer_host){.peer = peer, .changed = host_changed};
    peer->host.count = tf_endpoint_literal(&peer->uri.stream, &peer->host.addresses[0]) == TF_OK ? 1 : 0;
    peer->datagram_host = (tf_peer_host){.peer = peer, .changed = tf_peer_datagram_host_changed};
    peer->policy.max_wait = peer->uri.redial_max;
    peer->redial = event_new(peer->node->base, -1, 0, on_redial, peer);
    peer->give_up = event_new(peer->node->base, -1, 0, on_give_up, peer);
    peer->rehandshake = event_new(peer->node->base, -1, 0, on_rehandshake, peer);
    peer->reopen = event_new(peer->node->base, -1, 0, tf_peer_on_reopen, peer);
    peer->improve = event_new(peer->node->base, -1, 0, on_improve, peer);
    if (peer->redial == NULL || peer->give_up == NULL || peer->rehandshake == NULL || peer->reopen == NULL ||
        peer->improve == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_node_arm(peer->redial, now);
    tf_node_arm(peer->give_up, tf_time_add(now, peer->options.connect_timeout));
    return TF_OK;
}

void tf_dialler_stop(tf_peer *peer)
{
    tf_peer_host_stop(&peer->host);
    tf_peer_host_stop(&peer->datagram_host);
    tf_stream_free(peer->dial);
    tf_datagram_free(peer->socket);
    tf_node_free_timer(peer->redial);
    tf_node_free_timer(peer->give_up);
    tf_node_free_timer(peer->rehandshake);
    tf_node_free_timer(peer->reopen);
    tf_node_free_timer(peer->improve);
}
