/* How a leg reaches its peer: one try at a time, the stream first (it brings the session and the datagram keys), again with
 * back-off for as long as the node lives. */
#include <stdio.h>

#include "handshake/node_id.h"
#include "node/runtime/peer_internal.h"
#include "node/sys/uri_dial.h"
#include "proto/frame.h"

static void start_dial(tf_dialler *d);
static void dial_circuit(tf_dialler *d);

/* -- when to dial -------------------------------------------------------------------------------------------------- */

static tf_dial_view view_of(const tf_dialler *d)
{
    /* A node that serves its peer, such as a home or a mirror, cannot tell when the peer needs it. */
    bool serves = d->peer->node->config.exclusive || tf_node_grant_of(d->peer->node, &d->peer->uri.node) != NULL;
    bool in_use = serves || tf_peer_is_meshed(d->peer) || tf_client_is_in_use(d->peer->client) ||
                  d->peer->options.connect_timeout != TF_NEVER;
    return (tf_dial_view){.now = tf_edge_now(),
                          .rand = d->peer->node->rand,
                          .link = d->leg != NULL ? d->leg->link : NULL,
                          .in_use = in_use && !tf_dialler_is_costly(d),
                          .refused = d->peer->failure.cause == TF_WAIT_REFUSED};
}

static tf_time dial_limit(const tf_dialler *d)
{
    tf_dial_view view = view_of(d);
    return tf_dial_limit(&d->policy, &view);
}

/* The peer dialled us and we took it: it is the peer's to dial again. A member that went silent may never do so. */
static bool was_accepted(const tf_peer *peer)
{
    return peer->connection != NULL && !peer->connection->agreed.dialler &&
           (!tf_peer_is_meshed(peer) || peer->connection->legs == NULL || tf_peer_is_online(peer));
}

/* If there is no uplink at all, the first leg keeps looking for one and reports that. */
static bool is_needed(const tf_dialler *d)
{
    const tf_peer *peer = d->peer;
    bool has_work = d->id < peer->dialler_count &&
                    (peer->vias != NULL || d->listed.count > 0 || (d->id == 0 && peer->found.count == 0));
    return has_work && !peer->stopped && !was_accepted(peer) && (peer->connection != NULL || !peer->node->draining);
}

/* Call after each change of the policy. reason: of a dial that skips the backoff, for the log; may be NULL. */
static void follow_policy(tf_dialler *d, const char *reason)
{
    tf_time at = d->policy.at;
    if (tf_peer_has_list(d->peer)) {
        tf_dial_view view = view_of(d);
        at = tf_dial_seek(&d->policy, &view, tf_dialler_improve_at(d, TF_ROUTE_STREAM));
        tf_node_arm(d->improve, tf_dialler_improve_at(d, TF_ROUTE_DATAGRAM));
    }
    if (d->state != PEER_WAITING) {
        return;
    }
    bool wanted = is_needed(d);
    tf_node_arm(d->redial, wanted ? at : TF_NEVER);
    if (wanted && reason != NULL) {
        tf_log_peer who = tf_node_log_peer(d->peer->node, &d->peer->uri.node);
        TF_LOG(d->peer->node->config.log, TF_LOG_INFO, "redial", &who, tf_log_str("reason", reason));
    }
}

void tf_dialler_cancel(tf_dialler *d)
{
    tf_dial_view view = view_of(d);
    tf_stream_free(d->dial);
    d->dial = NULL;
    d->state = PEER_WAITING;
    if (d->candidate == NULL) { /* a try at another relay must not delay the next dial of the current one */
        tf_dial_failed(&d->policy, &view);
    }
    d->candidate = NULL;
    follow_policy(d, NULL);
}

const tf_node_id *tf_dialler_target(const tf_dialler *d)
{
    return d->candidate != NULL ? &d->candidate->where.node : &d->peer->uri.node;
}

bool tf_dialler_has_sent_hello(const tf_dialler *d)
{
    return d->dial != NULL && tf_stream_is_open(d->dial);
}

/* A new stream would only queue behind the old one, and send its data again. */
static bool should_keep_stream(const tf_dialler *d)
{
    if (d->leg == NULL || d->policy.returning || d->candidate != NULL) {
        return false;
    }
    tf_leg_check_tcp(d->leg, tf_edge_now());
    return tf_leg_is_crawling(d->leg, tf_edge_now());
}

static void dial_failed(tf_dialler *d, const char *text)
{
    tf_peer_dial_failed(d, TF_WAIT_UNREACHABLE, 0, text, false);
}

/* Only a peer that has proved its key can refuse. */
static void dial_refused(tf_dialler *d, uint64_t code, const char *text)
{
    tf_peer_dial_failed(d, TF_WAIT_REFUSED, code, text, false);
}

static void on_redial(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    tf_dialler *d = ctx;
    if (d->state == PEER_WAITING) {
        (tf_dialler_is_via(d) ? dial_circuit : start_dial)(d);
    } else if (d->state == PEER_DIALLING) {
        dial_failed(d, "no WELCOME in time");
    }
}

static void on_improve(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    tf_dialler_improve_datagram(ctx);
    follow_policy(ctx, NULL);
}

/* A reason to try at once, or as soon as the bound on dials allows one, whatever the back-off says. */
static void dial_soon(tf_dialler *d, const char *reason)
{
    follow_policy(d, tf_dial_soon(&d->policy, tf_edge_now()) ? reason : NULL);
}

void tf_dialler_hurry(tf_dialler *d, const char *reason)
{
    if (d->policy.at != TF_NEVER) {
        dial_soon(d, reason);
    }
}

void tf_dialler_new_generation(tf_dialler *d, const char *reason)
{
    if (d->leg != NULL) {
        follow_policy(d, tf_dial_renew(&d->policy, tf_edge_now()) ? reason : NULL);
    }
}

static void on_rehandshake(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    tf_dialler_new_generation(ctx, "keys_age"); /* without a stream it is dialled anyway */
}

/* The next handshake for its keys' sake, not for all peers at the same moment. */
static void plan_rehandshake(tf_dialler *d, tf_time now)
{
    tf_time age = d->peer->node->limits.rehandshake;
    tf_node_arm(d->rehandshake, tf_time_add(now, age - tf_rand_u64(d->peer->node->rand) % (age / 10 + 1)));
}

/* -- HELLO and WELCOME --------------------------------------------------------------------------------------------- */

/* datagram= belongs to the first relay of the URI. */
static tf_routes data_routes(const tf_dialler *d)
{
    const tf_peer *peer = d->peer;
    bool has_datagram = d->candidate == NULL ? peer->uri.has_datagram
                                             : d->candidate == peer->failover->relays && peer->failover->has_datagram;
    return has_datagram || !tf_uri_has_proxy(&peer->uri) ? peer->options.routes : TF_ROUTES_STREAM;
}

static void make_hello(tf_dialler *d)
{
    const tf_connection *c = d->peer->connection;
    tf_routes data = data_routes(d);
    tf_routes offered = (data & TF_ROUTES_DATAGRAM) != 0 ? TF_ROUTES_BOTH : TF_ROUTES_STREAM;
    tf_node_hello(d->peer->node, tf_dialler_target(d), &d->hello, offered, data);
    d->hello.offer.features |= tf_negotiate_standby_features(tf_peer_standby(d->peer));
    if (d->peer->uri.keepalive != 0) {
        d->hello.offer.keepalive_ms = (uint32_t)(d->peer->uri.keepalive / TF_MS);
    }
    tf_leg_offer *leg = &d->hello.offer.leg;
    *leg = (tf_leg_offer){.present = true, .id = d->id, .attempt = d->peer->attempt, .counter = ++d->hellos};
    leg->copies = d->peer->uri.copies == 0 && (tf_peer_has_list(d->peer) || d->peer->vias != NULL)
                      ? TF_ROUTE_COUNT
                      : d->peer->uri.copies;
    tf_peer_rate_uplink(d->peer, d->dial_binds[tf_stream_bind_index(d->dial)].interface, leg);
    const tf_vias *vias = d->peer->vias;
    tf_uri_link_options link = tf_uri_get_link_options(&d->peer->uri);
    leg->bond = link.bond && vias == NULL; /* circuits are not uplinks: the connections to their relays bond */
    leg->max_delay_ms = link.max_delay_ms;
    if (vias != NULL) {
        leg->rank = d->id;
        leg->relays = tf_dialler_is_via(d) ? vias->answers[d->via].relays : (tf_relay_tags){0};
    }
    leg->multipath = d->peer->vias != NULL ? d->peer->dialler_count > 1
                                           : d->peer->found.count > 1 || strchr(d->peer->uri.uplinks, ',') != NULL;
    d->hello_state = (tf_negotiate_session){0};
    if (c != NULL && c->agreed.dialler && d->candidate == NULL) {
        d->hello_state = tf_connection_state(c, d->id);
        d->hello.offer.resume = (tf_resume){true, c->session, d->hello_state.receive_next};
    }
}

static void dial_opened(void *ctx, tf_stream *stream)
{
    tf_dialler *d = ctx;
    uint8_t payload[4096];
    uint8_t buf[sizeof(payload) + TF_FRAME_HEADER];
    size_t len = 0;
    tf_writer w;
    if (should_keep_stream(d)) {
        tf_dialler_cancel(d);
        return;
    }
    make_hello(d);
    tf_err err = tf_hello_encode(&d->hello, payload, sizeof(payload), &len);
    tf_frame frame = {.type = TF_FRAME_HELLO, .u.payload = tf_slice_of(payload, len)};
    tf_wr_init(&w, buf, sizeof(buf));
    if (err != TF_OK || !tf_frame_write(&w, &frame) || tf_stream_room(stream) < tf_wr_len(&w)) {
        dial_failed(d, "HELLO could not be written");
        return;
    }
    tf_stream_write(stream, tf_slice_of(buf, tf_wr_len(&w)));
    /* The stream has no limit of its own any more, and nothing breaks it once the HELLO is acked. */
    d->hello_at = tf_edge_now();
    tf_dial_view view = view_of(d);
    tf_node_arm(d->redial,
                d->hello_at + tf_dial_hello(&d->policy, &view, tf_stream_rtt(stream), tf_peer_has_list(d->peer)));
}

/* The stream went by another leg's uplink, only to bring the datagram keys. It must not carry messages: it would count
 * as a route on this leg's uplink, with that uplink's rank and cost. */
static void close_borrowed_stream(tf_dialler *d)
{
    tf_log_peer who = tf_node_log_peer(d->peer->node, &d->peer->uri.node);
    TF_LOG(d->peer->node->config.log, TF_LOG_INFO, "datagram_only", &who,
           tf_log_str("interface", d->binds[TF_ROUTE_STREAM].interface));
    tf_leg_close_stream(d->leg);
    tf_dialler_stream_lost(d);
}

/* The answer is good: the session goes on, or a new one begins. */
static void welcomed(tf_dialler *d, const tf_agreed *agreed)
{
    const char *error = tf_peer_join(d, agreed);
    if (error != NULL) {
        dial_failed(d, error);
        return;
    }
    tf_stream *stream = d->dial;
    bool borrowed = tf_stream_is_last_resort(stream);
    d->dial = NULL;
    d->state = PEER_WAITING;
    d->restarted = false;
    if (!tf_dialler_is_via(d)) {
        d->peer->host.good = *tf_stream_remote(stream);
        tf_dialler_place_stream(d, stream);
    }
    tf_dial_joined(&d->policy, tf_edge_now(), d->uplinks[TF_ROUTE_STREAM].fallback);
    d->hello_rtt = tf_edge_now() - d->hello_at;
    if (borrowed) { /* other routes repeat the messages that came with the WELCOME */
        tf_stream_consume(stream, tf_stream_in(stream).len);
    } else {
        tf_link_expect_rtt(d->leg->link, d->hello_rtt);
    }
    plan_rehandshake(d, tf_edge_now());
    tf_err err = tf_leg_adopt(d->leg, &stream, agreed);
    tf_peer_joined(d);
    if (borrowed) {
        close_borrowed_stream(d);
    }
    follow_policy(d, NULL);
    if (err == TF_OK && (agreed->routes & TF_ROUTES_DATAGRAM) != 0) {
        tf_dialler_find_datagram(d);
    }
}

static void answered(tf_dialler *d, const tf_frame *frame)
{
    tf_welcome welcome;
    tf_agreed agreed;
    char text[TF_STREAM_TEXT_MAX];
    if (frame->type == TF_FRAME_CLOSE) {
        (void)snprintf(text, sizeof(text), "%.*s", (int)frame->u.close.reason.len,
                       (const char *)frame->u.close.reason.data);
        dial_refused(d, frame->u.close.code, text);
        return;
    }
    if (d->peer->connection != NULL) { /* more went out by the datagram route while the HELLO was on its way */
        d->hello_state.send_next = tf_link_send_next(d->peer->connection->link);
    }
    tf_err err = frame->type == TF_FRAME_WELCOME ? tf_welcome_decode(&welcome, frame->u.payload) : TF_ERR_PEER_STATE;
    if (err == TF_OK) {
        err = tf_negotiate_accept(&d->hello, &welcome, &d->hello_state, &agreed);
    }
    if (err == TF_OK) {
        if (d->peer->failover == NULL || tf_failover_welcomed(d, welcome.store_id)) {
            welcomed(d, &agreed);
        }
    } else if (err == TF_ERR_PEER_VERSION) {
        dial_refused(d, TF_CLOSE_UNSUPPORTED_VERSION, tf_err_text(err));
    } else {
        dial_failed(d, tf_err_text(err));
    }
}

static void dial_readable(void *ctx, tf_stream *stream)
{
    tf_dialler *d = ctx;
    tf_reader r;
    tf_frame frame;
    tf_slice in = tf_stream_in(stream);
    tf_rd_init(&r, in);
    tf_err err = tf_frame_read(&r, &frame);
    if (err == TF_ERR_AGAIN) {
        return;
    }
    if (err != TF_OK) {
        dial_failed(d, tf_err_text(err));
        return;
    }
    tf_stream_consume(stream, in.len - tf_rd_left(&r)); /* the bytes stay valid for as long as this callback */
    answered(d, &frame);
}

static void dial_ended(void *ctx, tf_stream *stream, const tf_stream_end *end)
{
    (void)stream;
    tf_dialler *d = ctx;
    char key[TF_NODE_ID_TEXT_LEN + 1];
    char text[TF_STREAM_TEXT_MAX] = "another host answered, without the key in the URI (a captive portal?)";
    if (end->reason != TF_STREAM_REFUSED && end->reason != TF_STREAM_AUTH) {
        dial_failed(d, end->text);
        return;
    }
    if (end->opened) {
        dial_refused(d, TF_CLOSE_REFUSED, end->text);
        return;
    }
    if (end->key != NULL) {
        tf_node_id_format(end->key, key);
        (void)snprintf(text, sizeof(text), "it answered with the key %s, not the node id in the URI", key);
    }
    tf_peer_dial_failed(d, TF_WAIT_WRONG_HOST, 0, text,
                        end->other_node && !d->peer->connected && !d->peer->welcomed);
}

static const tf_stream_ops dial_ops = {.opened = dial_opened, .readable = dial_readable, .ended = dial_ended};

void tf_dialler_adopt(tf_dialler *d, tf_alternative *candidate, tf_stream *stream)
{
    if (d->state != PEER_WAITING) {
        tf_dialler_cancel(d);
    }
    d->state = PEER_DIALLING;
    d->candidate = candidate;
    d->dial = stream;
    memcpy(d->dial_binds, candidate->binds, sizeof(d->dial_binds));
    tf_stream_set_owner(stream, &dial_ops, d);
    dial_opened(d, stream);
}

tf_stream_env tf_dialler_env(tf_node *node)
{
    return (tf_stream_env){.base = node->base, .tls = node->client_ctx, .mem = node->mem, .buffers = &node->buffers};
}

static void dial_circuit(tf_dialler *d)
{
    tf_stream_env env = tf_dialler_env(d->peer->node);
    int fd = tf_dialler_open_circuit(d);
    if (fd < 0) { /* tf_peer_relay_changed hurries the next try */
        d->policy.at = tf_edge_now() + TF_BACKOFF_MAX_IN_USE;
        follow_policy(d, NULL);
        return;
    }
    tf_dial_view view = view_of(d);
    tf_dial_begin(&d->policy, &view);
    tf_time rtt = d->peer->vias->relays[d->via]->diallers[0].hello_rtt;
    tf_stream_target target = {.pin = &d->peer->uri.node, .limit = TF_DIAL_LIMIT + 4 * rtt};
    d->peer->dials++;
    d->state = PEER_DIALLING;
    tf_err err = tf_stream_connect(&d->dial, &env, fd, &target, &dial_ops, d);
    if (err != TF_OK) {
        dial_failed(d, tf_err_text(err));
    }
}

static void dial_addresses(tf_dialler *d)
{
    size_t binds = tf_dialler_plan_dial(d);
    if (binds == 0) {
        dial_failed(d, "no interface in uplinks= is usable");
        return;
    }
    tf_stream_env env = tf_dialler_env(d->peer->node);
    tf_proxy proxy;
    tf_stream_target target = {.bind = &d->dial_binds[0],
                               .limit = dial_limit(d),
                               .fallbacks = &d->dial_binds[1],
                               .fallback_count = binds - 1,
                               .head_start = tf_uplinks_head_start(dial_limit(d), binds),
                               .max_segment = tf_dial_max_segment(&d->policy)};
    tf_peer_host_aim(&d->peer->host, &d->peer->uri.node, &proxy, &target);
    tf_stream_free(d->dial);
    d->dial = NULL;
    d->state = PEER_DIALLING;
    tf_err err = tf_stream_dial(&d->dial, &env, &target, &dial_ops, d);
    if (err != TF_OK) {
        dial_failed(d, tf_err_text(err));
    }
    tf_peer_lend_uplink(d->peer);
}

void tf_dialler_host_changed(tf_dialler *d, const char *error)
{
    if (error != NULL) {
        if (d->state == PEER_RESOLVING) {
            dial_failed(d, error);
        }
    } else if (d->policy.dialling && !tf_dialler_has_sent_hello(d)) {
        dial_addresses(d);
    } else {
        tf_dialler_hurry(d, "new_address");
    }
}

static void start_dial(tf_dialler *d)
{
    tf_dial_view view = view_of(d);
    tf_dial_begin(&d->policy, &view);
    if (should_keep_stream(d)) {
        tf_dialler_cancel(d);
        return;
    }
    d->peer->dials++;
    d->state = PEER_RESOLVING;
    (void)tf_peer_scan_uplinks(d->peer);
    bool is_known = d->policy.returning || (d->peer->shares && tf_peer_is_online(d->peer));
    if (!is_known && !tf_peer_host_refresh(&d->peer->host, &d->peer->uri.node)) {
        dial_failed(d, "the host name could not be looked up");
    } else if (d->peer->host.count > 0) {
        dial_addresses(d);
    }
}

/* -- what a connection tells --------------------------------------------------------------------------------------- */

/* The fallback stream is lost, so a dial by the stream's own uplink alone is no longer enough. */
static void cancel_return(tf_dialler *d)
{
    if (d->policy.returning && !tf_dialler_has_sent_hello(d)) {
        tf_dialler_cancel(d);
    }
}

void tf_dialler_stream_lost(tf_dialler *d)
{
    cancel_return(d);
    tf_dial_view view = view_of(d);
    tf_dial_lost(&d->policy, &view);
    follow_policy(d, NULL);
}

void tf_dialler_verdict(tf_dialler *d, const tf_link_event *verdict)
{
    if (verdict->route == TF_ROUTE_STREAM && verdict->verdict == TF_VERDICT_DOWN) {
        if (d->leg->stream != NULL) { /* silent, not closed by the peer */
            tf_uplinks_failed(&d->listed, tf_edge_now(), TF_ROUTE_STREAM);
        }
        cancel_return(d);
    }
    tf_dialler_datagram_verdict(d, verdict);
    tf_peer_lend_uplink(d->peer);
    tf_dial_view view = view_of(d);
    follow_policy(d, tf_dial_verdict(&d->policy, &view, verdict));
}

void tf_dialler_redundancy_lost(tf_dialler *d, tf_route route)
{
    if (route == TF_ROUTE_STREAM) {
        tf_dialler_new_generation(d, "redundancy_lost");
    } else {
        tf_dialler_reopen_datagram(d);
        follow_policy(d, NULL);
    }
}

void tf_dialler_network_changed(tf_dialler *d, bool gained)
{
    const tf_leg *leg = d->leg;
    bool wanted = leg == NULL || leg->stream == NULL || d->policy.displaced ||
                  tf_link_verdict(leg->link, TF_ROUTE_STREAM) == TF_VERDICT_DOWN ||
                  !tf_address_is_here(tf_stream_local(leg->stream));
    if (!is_needed(d) || tf_dialler_is_via(d)) {
        return;
    }
    if (tf_peer_has_list(d->peer) && leg != NULL && leg->stream != NULL &&
        !tf_address_is_here(tf_stream_local(leg->stream))) {
        (void)tf_dial_renew(&d->policy, tf_edge_now());
    }
    if (wanted && d->state != PEER_WAITING && !d->restarted &&
        tf_backoff_until_allowed(&d->policy.backoff, tf_edge_now()) == 0) {
        tf_dialler_cancel(d); /* it may be waiting for what has gone; but not again, lest none comes to an end */
        tf_peer_host_stop(&d->peer->host);
        d->restarted = true;
    } else if (gained && d->policy.dialling && !tf_dialler_has_sent_hello(d)) {
        tf_dialler_cancel(d);
        tf_peer_host_stop(&d->peer->host);
    }
    if (wanted) {
        dial_soon(d, "network_changed");
    } else {
        tf_dialler_note_uplink(d, TF_ROUTE_STREAM, tf_stream_remote(leg->stream));
    }
    tf_dialler_datagram_network_changed(d, gained);
    if (tf_peer_has_list(d->peer)) {
        follow_policy(d, NULL);
    }
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

tf_err tf_dialler_init(tf_dialler *d)
{
    struct event_base *base = d->peer->node->base;
    d->policy.max_wait = d->peer->uri.redial_max;
    d->redial = event_new(base, -1, 0, on_redial, d);
    d->rehandshake = event_new(base, -1, 0, on_rehandshake, d);
    d->reopen = event_new(base, -1, 0, tf_dialler_on_reopen, d);
    d->improve = event_new(base, -1, 0, on_improve, d);
    return d->redial == NULL || d->rehandshake == NULL || d->reopen == NULL || d->improve == NULL ? TF_ERR_NOMEM
                                                                                                  : TF_OK;
}

void tf_dialler_free(tf_dialler *d)
{
    tf_stream_free(d->dial);
    if (d->socket != NULL) {
        tf_dialler_close_socket(d);
    }
    tf_event_free(d->redial);
    tf_event_free(d->rehandshake);
    tf_event_free(d->reopen);
    tf_event_free(d->improve);
}
