/* The sessions of a dialled peer: starts and ends them, and coordinates the diallers of their legs. */
#include <stdio.h>

#include "node/mesh/mirror.h"
#include "node/runtime/peer_internal.h"
#include "proto/frame.h"

tf_routes tf_peer_standby(const tf_peer *peer)
{
    return peer->uri.standby != 0 ? peer->uri.standby : tf_node_standby(peer->node, &peer->uri.node, 0);
}

bool tf_peer_is_online(const tf_peer *peer)
{
    const tf_connection *c = peer->connection;
    return c != NULL && (tf_connection_live_routes(c) & c->agreed.send_routes) != 0;
}

static void cancel_dials(tf_peer *peer)
{
    for (tf_dialler *d = peer->diallers; d < peer->diallers + peer->dialler_count; d++) {
        tf_dialler_cancel(d);
    }
}

static void hurry_dials(tf_peer *peer)
{
    for (tf_dialler *d = peer->diallers; d < peer->diallers + peer->dialler_count; d++) {
        tf_dialler_hurry(d, NULL);
    }
}

/* -- failures ------------------------------------------------------------------------------------------------------ */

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
    peer->stopped = true;
    cancel_dials(peer);
    tf_peer_host_stop(&peer->host);
    tf_node_arm(peer->give_up, peer->connection != NULL ? 0 : TF_NEVER); /* closes a session that is left */
    tf_peer_push_failure(peer, TF_EVENT_CONNECT_FAILED, err, describe_failure(peer, text));
    tf_client_unbind(peer->client, tf_edge_now());
    tf_remotes_stopped(peer, err);
}

static void set_failure(tf_peer *peer, tf_wait_cause cause, const char *code, const char *text)
{
    peer->failure.cause = cause;
    peer->failure.code = code;
    (void)snprintf(peer->failure.text, sizeof(peer->failure.text), "%s", text);
}

static bool code_is_refusal(const tf_peer *peer, uint64_t code)
{
    return code == TF_CLOSE_REFUSED || (code == TF_CLOSE_KEY_IN_USE && !tf_peer_is_meshed(peer)) ||
           code == TF_CLOSE_UNSUPPORTED_VERSION;
}

static bool stops_when_refused(const tf_peer *peer)
{
    return peer->options.stop_when_refused || (!peer->connected && peer->options.connect_timeout != TF_NEVER);
}

void tf_peer_judge_vias(tf_peer *peer)
{
    if (peer->vias != NULL && !peer->stopped && tf_peer_summarize_vias(peer) && stops_when_refused(peer) &&
        !tf_peer_is_online(peer)) {
        give_up(peer, TF_ERR_PEER_REFUSED);
    }
}

void tf_peer_alternative_failed(tf_alternative *relay, const char *text, bool refused)
{
    tf_peer *peer = relay->peer;
    (void)snprintf(relay->failure, sizeof(relay->failure), "%s", text);
    relay->refused = refused;
    for (size_t i = 0; i < peer->failover->count; i++) {
        refused = refused && peer->failover->relays[i].refused;
    }
    if (refused && !peer->stopped && stops_when_refused(peer)) {
        give_up(peer, TF_ERR_PEER_REFUSED);
    }
}

static tf_alternative *current_relay(const tf_peer *peer)
{
    return &peer->failover->relays[peer->failover->current];
}

void tf_peer_dial_failed(tf_dialler *d, tf_wait_cause cause, uint64_t code, const char *text, bool is_final)
{
    char reason[TF_WHY_MAX];
    tf_peer *peer = d->peer;
    const tf_peer_failure before = peer->failure;
    if (peer->vias != NULL && cause != TF_WAIT_REFUSED) { /* only this way to the member has failed */
        text = tf_dialler_via_failed(d, text);
        cause = TF_WAIT_UNREACHABLE;
        is_final = false;
    }
    bool refused = is_final || (cause == TF_WAIT_REFUSED && code_is_refusal(peer, code));
    tf_log_peer who = tf_node_log_peer(peer->node, tf_dialler_target(d));
    set_failure(peer, cause, cause == TF_WAIT_REFUSED ? tf_close_text(code) : NULL, text);
    peer->failure.leg = d->id;
    tf_network_warn_of_filters(peer);
    char relay[TF_ENDPOINT_TEXT_MAX];
    bool via = tf_dialler_is_via(d);
    const tf_log_field fields[] = {tf_log_bool("refused", refused),
                                   tf_log_str("reason", describe_failure(peer, reason)),
                                   via ? tf_log_str("via", tf_endpoint_format(&peer->uri.via[d->via].address, relay))
                                       : tf_log_str("interface", d->dial_binds[0].interface)};
    tf_log_write(peer->node->config.log, TF_LOG_WARN, "dial_failed", &who, fields, peer->shares || via ? 3 : 2);
    if (peer->failover != NULL) {
        tf_peer_alternative_failed(d->candidate != NULL ? d->candidate : current_relay(peer),
                                   describe_failure(peer, reason), refused);
        peer->failure = d->candidate != NULL ? before : peer->failure;
    } else if (refused && stops_when_refused(peer)) {
        give_up(peer, TF_ERR_PEER_REFUSED);
        return;
    }
    if (before.cause == TF_WAIT_REFUSED && cause != TF_WAIT_REFUSED && before.leg != d->id) {
        peer->failure = before; /* the peer's own answer explains more than a dead uplink */
    }
    d->restarted = false;
    tf_dialler_cancel(d);
    tf_peer_judge_vias(peer);
    tf_peer_relay_changed(peer);
}

static void on_give_up(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    tf_peer *peer = ctx;
    const tf_dialler *d = &peer->diallers[0];
    if (peer->stopped) {
        if (peer->connection != NULL) {
            tf_connection_close(peer->connection, TF_CLOSE_NORMAL, "the client has given up");
        }
    } else if (tf_dialler_has_sent_hello(d) && !peer->overtime) { /* its key is proved, and one round trip remains */
        peer->overtime = true;
        tf_node_arm(peer->give_up, tf_edge_now() + 2 * tf_stream_rtt(d->dial));
    } else if (!peer->connected) {
        bool wrong_host = peer->failure.cause == TF_WAIT_WRONG_HOST && peer->failover == NULL;
        give_up(peer, wrong_host ? TF_ERR_PEER_REFUSED : TF_ERR_TIMEOUT);
    }
}

/* -- a WELCOME ----------------------------------------------------------------------------------------------------- */

/* For another relay, and for a peer replaced by a release without legs, where one HELLO ends the session of another. */
static void return_to_one_leg(tf_peer *peer)
{
    peer->dialler_count = 1;
    peer->shares = false;
    for (size_t i = 0; i < TF_LEGS_MAX; i++) {
        peer->diallers[i].listed.count = 0;
        tf_dialler_close_socket(&peer->diallers[i]);
        tf_dialler_cancel(&peer->diallers[i]);
    }
    (void)tf_peer_scan_uplinks(peer);
    hurry_dials(peer);
}

void tf_peer_leave_relay(tf_dialler *d)
{
    tf_peer *peer = d->peer;
    tf_stream *stream = d->dial;
    d->dial = NULL;
    if (peer->connection != NULL) {
        tf_connection_close(peer->connection, TF_CLOSE_NORMAL, "moving to another relay");
    }
    if (peer->shares) {
        return_to_one_leg(peer);
    }
    d->dial = stream;
}

const char *tf_peer_join(tf_dialler *d, const tf_agreed *agreed)
{
    tf_peer *peer = d->peer;
    tf_err err = TF_OK;
    uint64_t session = peer->connection != NULL ? peer->connection->session : 0;
    tf_negotiated outcome = tf_negotiate_outcome(agreed, peer->attempt, session);
    if (outcome == TF_NEGOTIATED_LATE) {
        return "the session to resume ended meanwhile";
    }
    if (outcome == TF_NEGOTIATED_NEW) {
        if (peer->connection != NULL) {
            tf_connection_close(peer->connection, TF_CLOSE_NORMAL, "the peer has forgotten this session");
        }
        peer->attempt++;
        if (!agreed->leg.present && peer->shares) {
            return_to_one_leg(peer);
            return "the peer now supports only two routes";
        }
        tf_connection_start start = {peer, peer->uri.node, tf_peer_standby(peer), agreed};
        err = tf_connection_new(&peer->connection, peer->node, &start);
        if (err == TF_OK) {
            tf_client_bind(peer->client, tf_edge_now(), peer->connection->conn);
        }
    }
    const tf_peer *via = tf_dialler_is_via(d) ? peer->vias->relays[d->via] : NULL;
    err = err != TF_OK ? err : tf_leg_open(&d->leg, peer->connection, agreed, via);
    if (err != TF_OK && peer->connection != NULL) {
        tf_connection_close(peer->connection, tf_close_from_err(err), tf_err_text(err));
    }
    return err == TF_OK ? NULL : tf_err_text(err);
}

void tf_peer_joined(const tf_dialler *d)
{
    tf_peer *peer = d->peer;
    set_failure(peer, TF_WAIT_NONE, NULL, "");
    peer->handshakes++;
    peer->welcomed = true;
    tf_network_warn_of_filters(peer);
    if (d->leg->offer.present && peer->vias == NULL && tf_peer_has_list(peer) && !peer->connection->agreed.resumed) {
        peer->dialler_count = TF_LEGS_MAX;
        peer->shares = true;
        (void)tf_peer_scan_uplinks(peer);
        hurry_dials(peer);
    }
}

/* -- events of the connection -------------------------------------------------------------------------------------- */

/* NULL if the peer has dialled us. */
static tf_dialler *dialler_of(const tf_leg *leg)
{
    const tf_connection *c = leg->connection;
    return c->peer != NULL && c->agreed.dialler ? &c->peer->diallers[leg->offer.id] : NULL;
}

const char *tf_peer_interface(const tf_leg *leg, tf_route route)
{
    const tf_dialler *d = dialler_of(leg);
    return d != NULL ? d->uplinks[route].interface : "";
}

void tf_peer_stream_ended(tf_leg *leg, const char *why)
{
    tf_peer *peer = leg->connection->peer;
    set_failure(peer, TF_WAIT_UNREACHABLE, NULL, why);
    tf_dialler_stream_lost(&peer->diallers[leg->connection->agreed.dialler ? leg->offer.id : 0]);
}

void tf_peer_verdict(tf_leg *leg, const tf_link_event *verdict)
{
    tf_peer *peer = leg->connection->peer;
    tf_peer_event_record event = {.type = TF_EVENT_ROUTE, .route = verdict->route, .verdict = verdict->verdict};
    (void)snprintf(event.text, sizeof(event.text), "%s", tf_peer_interface(leg, verdict->route));
    tf_peer_push_event(peer, &event);
    if (dialler_of(leg) != NULL) {
        tf_dialler_verdict(dialler_of(leg), verdict);
    } else if (tf_peer_is_meshed(peer)) {
        cancel_dials(peer); /* and plans new ones if no route is left */
    }
    if (verdict->verdict == TF_VERDICT_UP && verdict->before != TF_VERDICT_STALLED) {
        tf_peer_relay_changed(peer);
        if (verdict->route == TF_ROUTE_DATAGRAM && tf_address_is_set(&leg->observed)) {
            tf_direct_restart(peer->node);
        }
    }
    if (verdict->verdict == TF_VERDICT_DOWN && peer->uri.metered[0] != '\0' && !tf_peer_is_online(peer)) {
        hurry_dials(peer);
    }
}

void tf_peer_new_generation(tf_leg *leg, const char *reason)
{
    if (dialler_of(leg) != NULL) {
        tf_dialler_new_generation(dialler_of(leg), reason);
    }
}

void tf_peer_redundancy_lost(tf_leg *leg, tf_route route)
{
    if (dialler_of(leg) != NULL) {
        tf_dialler_redundancy_lost(dialler_of(leg), route);
    }
}

void tf_peer_carrying(tf_peer *peer)
{
    tf_peer_event_record event = {.type = TF_EVENT_CONNECTED, .resumed = false};
    if (peer->stopped) {
        return;
    }
    peer->connected = true;
    tf_os->event_del(peer->give_up);
    tf_peer_push_event(peer, &event);
}

void tf_peer_session_over(tf_peer *peer, uint64_t code, const char *why)
{
    bool final = !peer->stopped && code_is_refusal(peer, code) && stops_when_refused(peer);
    if (peer->connected && !peer->stopped) {
        tf_peer_push_failure(peer, TF_EVENT_DISCONNECTED, TF_ERR_CLOSED, why);
    }
    tf_peer_keep_stats(peer);
    peer->connection = NULL;
    tf_peer_host_stop(&peer->datagram_host);
    for (tf_dialler *d = peer->diallers; d < peer->diallers + peer->dialler_count; d++) {
        d->leg = NULL;
        tf_os->event_del(d->rehandshake);
        tf_dialler_datagram_over(d);
        tf_uplinks_session_over(&d->listed);
        tf_dialler_stream_lost(d);
    }
    if (peer->failover != NULL) {
        peer->failover->draining = false;
        tf_peer_alternative_failed(current_relay(peer), why, code_is_refusal(peer, code));
    } else if (final) {
        set_failure(peer, TF_WAIT_REFUSED, tf_close_text(code), why);
        give_up(peer, TF_ERR_PEER_REFUSED);
    }
}

/* -- two nodes that dial each other -------------------------------------------------------------------------------- */

tf_peer *tf_peer_find(const tf_node *node, const tf_node_id *id)
{
    tf_peer *peer = node->peers;
    while (peer != NULL && (peer->closed || !tf_node_id_eq(&peer->uri.node, id))) {
        peer = peer->next;
    }
    return peer;
}

/* A client that only shares the key of a member, relay or home must not be taken for it. */
static bool stands_for(const tf_peer *peer, bool exclusive)
{
    return exclusive || !(tf_peer_is_meshed(peer) || tf_mirrors_has_home(peer->node->hub, &peer->uri.node));
}

bool tf_peer_keeps_own_dial(tf_node *node, const tf_node_id *id, const tf_connection *existing, const tf_offer *offer,
                            bool by_circuit)
{
    const tf_peer *peer = tf_peer_find(node, id);
    if (peer != NULL && (!stands_for(peer, offer->exclusive) || (offer->join && peer->vias != NULL))) {
        return false;
    }
    if (peer != NULL && peer->options.join && by_circuit) { /* a join never runs over a circuit */
        return true;
    }
    bool dialled = existing != NULL && existing->agreed.dialler;
    bool dialling = false;
    for (size_t i = 0; peer != NULL && i < peer->dialler_count; i++) {
        dialling = dialling || tf_dialler_has_sent_hello(&peer->diallers[i]);
    }
    return (dialled || dialling) && tf_negotiate_keeps_dial(tf_identity_node_id(node->config.identity), id);
}

bool tf_peer_is_relay(const tf_node *node, const tf_node_id *id)
{
    const tf_peer *peer = tf_peer_find(node, id);
    return peer != NULL && peer->options.relay;
}

void tf_peer_accepted(tf_connection *c)
{
    tf_peer *peer = tf_peer_find(c->node, &c->peer_id);
    if (peer == NULL || peer->connection != NULL || peer->stopped || !stands_for(peer, c->agreed.peer_exclusive)) {
        return;
    }
    c->peer = peer;
    c->announced = false;
    tf_hub_touch(c->node->rpc, c->conn);
    peer->connection = c;
    cancel_dials(peer);
    tf_client_bind(peer->client, tf_edge_now(), c->conn);
}

/* -- the network --------------------------------------------------------------------------------------------------- */

static void host_changed(tf_peer *peer, const char *error)
{
    (void)tf_peer_scan_uplinks(peer);
    for (tf_dialler *d = peer->diallers; d < peer->diallers + peer->dialler_count; d++) {
        if (!tf_dialler_is_via(d)) {
            tf_dialler_host_changed(d, error);
        }
    }
}

void tf_peer_network_changed(tf_peer *peer)
{
    unsigned gained = tf_peer_scan_uplinks(peer);
    for (tf_dialler *d = peer->diallers; d < peer->diallers + peer->dialler_count; d++) {
        if (tf_network_note_dialler(d) || (gained >> d->id & 1u) != 0) {
            tf_dialler_network_changed(d, (gained >> d->id & 1u) != 0);
        }
    }
    tf_network_warn_of_filters(peer);
}

tf_err tf_peer_start_dialling(tf_peer *peer)
{
    peer->host = (tf_peer_host){.peer = peer, .changed = host_changed};
    tf_peer_host_take_literals(&peer->host);
    peer->datagram_host = (tf_peer_host){.peer = peer, .changed = tf_peer_datagram_host_changed};
    peer->dialler_count = 1;
    peer->give_up = event_new(peer->node->base, -1, 0, on_give_up, peer);
    tf_err err = peer->give_up == NULL ? TF_ERR_NOMEM : tf_peer_parse_binds(peer);
    err = err == TF_OK && peer->uri.via_count > 0 ? tf_peer_start_vias(peer) : err;
    err = err == TF_OK && peer->uri.alternative_count > 0 ? tf_failover_new(peer) : err;
    for (unsigned i = 0; err == TF_OK && i < (tf_peer_has_list(peer) ? TF_LEGS_MAX : peer->dialler_count); i++) {
        peer->diallers[i].peer = peer;
        peer->diallers[i].id = i;
        err = tf_dialler_init(&peer->diallers[i]);
    }
    if (err == TF_OK) {
        hurry_dials(peer);
        tf_node_arm(peer->give_up, tf_time_add(tf_edge_now(), peer->options.connect_timeout));
    }
    return err;
}

/* A HELLO that arrives after the session has closed starts a new one, so a CLOSE must follow it on the same stream. */
void tf_peer_retract_hellos(tf_peer *peer, const char *reason)
{
    uint8_t bytes[TF_CLOSE_REASON_MAX];
    tf_writer w;
    const tf_frame frame = {.type = TF_FRAME_CLOSE, .u.close = {TF_CLOSE_NORMAL, tf_slice_str(reason)}};
    tf_wr_init(&w, bytes, sizeof(bytes));
    TF_ASSERT(tf_frame_write(&w, &frame));
    for (tf_dialler *d = peer->diallers; d < peer->diallers + peer->dialler_count; d++) {
        if (tf_dialler_has_sent_hello(d)) {
            tf_pending_linger(peer->node, &d->dial, tf_slice_of(bytes, tf_wr_len(&w)));
            tf_dialler_cancel(d);
        }
    }
}

void tf_peer_stop_dialling(tf_peer *peer)
{
    tf_peer_host_stop(&peer->host);
    tf_peer_host_stop(&peer->datagram_host);
    tf_event_free(peer->give_up);
    tf_circuit_ends_forget(peer->node, peer);
    tf_free(peer->node->mem, peer->vias, sizeof(*peer->vias));
    tf_failover_free(peer);
    for (size_t i = 0; i < TF_LEGS_MAX; i++) {
        tf_dialler_free(&peer->diallers[i]);
    }
    memset(peer->diallers, 0, sizeof(peer->diallers));
    peer->diallers[0].peer = peer;
    peer->give_up = NULL;
    peer->vias = NULL;
    peer->failover = NULL;
    peer->dialler_count = 0;
}
