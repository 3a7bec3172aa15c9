/* Moves a dialled peer between the equivalent relays of a URI with or= (PROTOCOL.md H14).
 *
 * The diallers serve the current relay as they do without or=. While that relay has no live route, is draining or
 * has lost its store, this file also dials the others. The first dialler sends HELLO on a stream that completes its TLS
 * handshake. The peer moves only on a WELCOME with the right store, so the old session can resume until then. */
#include <stdio.h>

#include "node/base/refusal.h"
#include "node/runtime/peer_internal.h"
#include "node/sys/uri_dial.h"
#include "proto/frame.h"

#define PATIENCE_FIRST (1 * TF_SECOND)
#define UNAVAILABLE_FOR (3 * TF_SECOND) /* before the other relays are tried */
#define CRAWL_GAP (TF_PROBES_DOWN * TF_PROBE_MIN)

/* -- dials --------------------------------------------------------------------------------------------------------- */

/* A relay that refuses this node or has another store gets the long backoff, because each try interrupts the dialler. */
static tf_dial_view view_of(const tf_alternative *relay)
{
    return (tf_dial_view){
        .now = tf_edge_now(), .rand = relay->peer->node->rand, .in_use = !relay->refused && !relay->reported};
}

/* Plans the next dial too. */
static void end_dial(tf_alternative *relay)
{
    tf_dial_view view = view_of(relay);
    tf_stream_free(relay->dial);
    relay->dial = NULL;
    tf_dial_failed(&relay->policy, &view);
}

static void dial_failed(tf_alternative *relay, const char *text, bool refused)
{
    tf_node *node = relay->peer->node;
    tf_log_peer who = tf_node_log_peer(node, &relay->where.node);
    TF_LOG(node->config.log, TF_LOG_WARN, "dial_failed", &who, tf_log_bool("refused", refused),
           tf_log_str("reason", text));
    tf_peer_alternative_failed(relay, text, refused);
    end_dial(relay);
}

/* Until then, a HELLO that awaits its answer has priority over other relays. 0: there is none. */
static tf_time held_until(const tf_peer *peer)
{
    tf_time until = 0;
    for (const tf_dialler *d = peer->diallers; d < peer->diallers + peer->dialler_count; d++) {
        if (tf_dialler_has_sent_hello(d)) {
            until = tf_time_max(until, d->hello_at + peer->failover->patience + 2 * tf_stream_rtt(d->dial));
        }
    }
    return until;
}

/* When another relay is needed if nothing changes. The kernel of a frozen relay acks until its buffer is full, which
 * looks like a slow stream. So progress of TCP counts for less time here than in tf_leg_is_crawling. */
static tf_time needed_at(const tf_peer *peer)
{
    const tf_connection *c = peer->connection;
    tf_time at = 0;
    if (peer->stopped || peer->node->draining) {
        return TF_NEVER;
    }
    bool refuses = peer->failover->draining || peer->failover->unavailable;
    for (const tf_leg *leg = c != NULL && !refuses ? c->legs : NULL; leg != NULL; leg = leg->next) {
        if (tf_link_live_routes(leg->link) != 0) {
            return TF_NEVER;
        }
        if (tf_leg_is_crawling(leg, tf_edge_now())) {
            at = tf_time_max(at, leg->crawled_at + CRAWL_GAP + 4 * tf_stream_rtt(leg->stream));
        }
    }
    return at;
}

static bool needs_relay(const tf_peer *peer)
{
    return needed_at(peer) <= tf_edge_now();
}

static void on_opened(void *ctx, tf_stream *stream)
{
    tf_alternative *relay = ctx;
    tf_peer *peer = relay->peer;
    tf_failover *f = peer->failover;
    tf_time held = held_until(peer);
    if (!f->searching || !needs_relay(peer) || tf_edge_now() < held) {
        end_dial(relay);
        return;
    }
    if (held != 0) { /* relays that are all slow must not interrupt each other for ever */
        f->patience = tf_time_min(2 * f->patience, TF_DIAL_LIMIT);
    }
    if (peer->connection != NULL) { /* if the outage was on our side, the old relay answers before the WELCOME */
        tf_link_probe(peer->connection->link, tf_edge_now());
        tf_hub_touch(peer->node->rpc, peer->connection->conn);
    }
    relay->dial = NULL;
    end_dial(relay);
    tf_dialler_adopt(&peer->diallers[0], relay, stream);
}

static void on_ended(void *ctx, tf_stream *stream, const tf_stream_end *end)
{
    (void)stream;
    tf_alternative *relay = ctx;
    if (end->reason == TF_STREAM_REFUSED || end->reason == TF_STREAM_AUTH) {
        dial_failed(relay, "it does not have the node id in the URI", end->other_node && !relay->peer->welcomed);
    } else {
        dial_failed(relay, end->text, false);
    }
}

/* Fills relay->binds with every uplink that the URI allows, metered ones last. Returns their number. */
static size_t plan_binds(tf_alternative *relay)
{
    const tf_peer *peer = relay->peer;
    tf_egress_set found = {0};
    size_t count = 0;
    if (!tf_peer_has_list(peer)) {
        relay->binds[0] = peer->diallers[0].binds[TF_ROUTE_STREAM];
        relay->binds[1] = peer->diallers[0].binds[TF_ROUTE_DATAGRAM];
        return tf_dialler_fallback(&peer->diallers[0], TF_ROUTE_STREAM) == NULL ? 1 : 2;
    }
    (void)tf_egress_scan(&found, peer->uri.uplinks, relay->host.addresses, relay->host.count);
    for (int metered = 0; metered <= 1; metered++) {
        for (size_t i = 0; i < found.count; i++) {
            if (tf_egress_matches(peer->uri.metered, found.items[i].name) == metered) {
                memcpy(relay->binds[count++].interface, found.items[i].name, IFNAMSIZ);
            }
        }
    }
    return count;
}

static void dial_addresses(tf_alternative *relay)
{
    static const tf_stream_ops ops = {.opened = on_opened, .ended = on_ended};
    size_t binds = plan_binds(relay);
    if (binds == 0) {
        dial_failed(relay, "no interface in uplinks= is usable", false);
        return;
    }
    tf_stream_env env = tf_dialler_env(relay->peer->node);
    tf_proxy proxy;
    tf_stream_target target = {.bind = &relay->binds[0],
                               .limit = TF_DIAL_LIMIT,
                               .fallbacks = &relay->binds[1],
                               .fallback_count = binds - 1,
                               .head_start = tf_uplinks_head_start(TF_DIAL_LIMIT, binds),
                               .max_segment = tf_dial_max_segment(&relay->peer->diallers[0].policy)};
    tf_peer_host_aim(&relay->host, &relay->where.node, &proxy, &target);
    tf_stream_free(relay->dial);
    relay->dial = NULL;
    relay->address_count = relay->host.count;
    tf_err err = tf_stream_dial(&relay->dial, &env, &target, &ops, relay);
    if (err != TF_OK) {
        dial_failed(relay, tf_err_text(err), false);
    }
}

/* Starts a dial that is due, and follows its name lookup. Returns when the next dial is due. */
static tf_time run_relay(tf_alternative *relay, tf_time now, tf_time not_before)
{
    if (now >= tf_time_max(relay->policy.at, not_before)) {
        tf_dial_view view = view_of(relay);
        tf_dial_begin(&relay->policy, &view);
        relay->peer->dials++;
        relay->address_count = 0;
        (void)tf_peer_host_refresh(&relay->host, &relay->where.node);
    }
    if (relay->policy.dialling && relay->host.count > relay->address_count) {
        dial_addresses(relay);
    } else if (relay->policy.dialling && relay->dial == NULL && !tf_peer_host_is_resolving(&relay->host)) {
        dial_failed(relay, "the host name could not be looked up", false);
    }
    return tf_time_max(relay->policy.at, not_before);
}

/* -- the search ---------------------------------------------------------------------------------------------------- */

/* The relays start one after the other, in the order of the URI from the current one, which may already have failed. */
static void start_search(tf_peer *peer, tf_time now)
{
    tf_failover *f = peer->failover;
    tf_time at = !peer->welcomed ? now + TF_DIAL_STAGGER : now;
    f->searching = true;
    f->patience = PATIENCE_FIRST;
    for (size_t step = 1; step < f->count; step++, at += TF_DIAL_STAGGER) {
        tf_dial *policy = &f->relays[(f->current + step) % f->count].policy;
        tf_time allowed_at = now + tf_backoff_until_allowed(&policy->backoff, now);
        *policy = (tf_dial){.at = tf_time_max(at, allowed_at),
                            .max_wait = peer->uri.redial_max,
                            .backoff = {.full_at = policy->backoff.full_at}};
    }
}

static void stop_search(tf_failover *f)
{
    for (tf_alternative *relay = f->relays; relay < f->relays + f->count; relay++) {
        tf_stream_free(relay->dial);
        relay->dial = NULL;
        tf_peer_host_stop(&relay->host);
    }
    f->searching = false;
}

tf_time tf_failover_run(tf_peer *peer, tf_time now)
{
    tf_failover *f = peer->failover;
    tf_client_wait wait;
    bool waits = peer->connection != NULL && tf_client_get_wait(peer->client, &wait);
    tf_refusal refusal = waits ? tf_refusal_find(wait.code) : TF_REFUSAL_NONE;
    f->draining = f->draining || refusal == TF_REFUSAL_DRAINING;
    f->unavailable = refusal == TF_REFUSAL_UNAVAILABLE && tf_store_id_is_set(f->store_id) &&
                     now >= tf_time_max(wait.since, f->welcomed_at) + UNAVAILABLE_FOR;
    tf_time at = needed_at(peer);
    if (now < at) {
        stop_search(f);
        return at;
    }
    if (!f->searching) {
        start_search(peer, now);
    }
    tf_time deadline = TF_NEVER;
    tf_time held = held_until(peer);
    for (size_t step = 1; step < f->count; step++) {
        deadline = tf_time_min(deadline, run_relay(&f->relays[(f->current + step) % f->count], now, held));
    }
    return deadline;
}

/* -- a WELCOME ----------------------------------------------------------------------------------------------------- */

static bool is_equivalent(const tf_peer *peer, const uint8_t store_id[TF_STORE_ID_LEN])
{
    bool is_first = !peer->welcomed && !peer->connected;
    return is_first ||
           (tf_store_id_is_set(store_id) && memcmp(store_id, peer->failover->store_id, TF_STORE_ID_LEN) == 0);
}

/* Ends the dial, and the session that the candidate has started for it. */
static void decline(tf_dialler *d, const char *reason)
{
    uint8_t buf[TF_CLOSE_REASON_MAX + 32];
    tf_writer w;
    tf_frame frame = {.type = TF_FRAME_CLOSE, .u.close = {TF_CLOSE_NORMAL, tf_slice_str(reason)}};
    tf_wr_init(&w, buf, sizeof(buf));
    TF_ASSERT(tf_frame_write(&w, &frame));
    tf_pending_linger(d->peer->node, &d->dial, tf_slice_of(buf, tf_wr_len(&w)));
    tf_dialler_cancel(d);
}

static void report_other_store(tf_alternative *relay)
{
    static const char reason[] = "it does not share a store with the relay used before";
    tf_peer *peer = relay->peer;
    char where[TF_ENDPOINT_TEXT_MAX];
    char text[sizeof(where) + sizeof(reason) + 2];
    tf_log_peer who = tf_node_log_peer(peer->node, &relay->where.node);
    (void)snprintf(text, sizeof(text), "%s: %s", tf_endpoint_format(&relay->where.address, where), reason);
    TF_LOG(peer->node->config.log, TF_LOG_WARN, "other_store", &who, tf_log_str("reason", text));
    tf_peer_alternative_failed(relay, reason, false);
    if (!relay->reported && peer->options.waiting != NULL) {
        tf_wait wait = {TF_WAIT_WRONG_HOST, tf_edge_now(), tf_slice_str("other_store"), tf_slice_str(text)};
        peer->options.waiting(peer->options.user, &wait);
    }
    relay->reported = true;
}

/* The known addresses of a relay outlive a move, so that it can be reached again without DNS. */
static void copy_addresses(tf_peer_host *to, const tf_peer_host *from)
{
    tf_peer_host_stop(to);
    to->good = from->good;
    to->count = from->count;
    memcpy(to->addresses, from->addresses, sizeof(to->addresses));
    memcpy(to->sources, from->sources, sizeof(to->sources));
}

static void move_to(tf_dialler *d, tf_alternative *relay)
{
    tf_peer *peer = d->peer;
    tf_failover *f = peer->failover;
    char from[TF_ENDPOINT_TEXT_MAX];
    char to[TF_ENDPOINT_TEXT_MAX];
    tf_log_peer who = tf_node_log_peer(peer->node, &relay->where.node);
    TF_LOG(peer->node->config.log, TF_LOG_INFO, "failover", &who,
           tf_log_str("from", tf_endpoint_format(&peer->uri.stream, from)),
           tf_log_str("to", tf_endpoint_format(&relay->where.address, to)));
    tf_peer_leave_relay(d);
    tf_pipes_redirect(peer->node->pipes.core, &peer->uri.node, &relay->where.node);
    copy_addresses(&f->relays[f->current].host, &peer->host);
    copy_addresses(&peer->host, &relay->host);
    copy_addresses(&peer->datagram_host, &(tf_peer_host){0});
    d->candidate = NULL;
    f->current = (size_t)(relay - f->relays);
    peer->uri.node = relay->where.node;
    peer->uri.stream = relay->where.address;
    peer->uri.datagram = f->current == 0 ? f->datagram : relay->where.address;
    peer->uri.has_datagram = f->current == 0 && f->has_datagram;
    relay->reported = false;
    stop_search(f);
    (void)tf_peer_scan_uplinks(peer);
}

bool tf_failover_welcomed(tf_dialler *d, const uint8_t store_id[TF_STORE_ID_LEN])
{
    tf_peer *peer = d->peer;
    tf_failover *f = peer->failover;
    tf_alternative *relay = d->candidate;
    if (relay != NULL && !is_equivalent(peer, store_id)) {
        decline(d, "the client uses another store");
        report_other_store(relay);
        return false;
    }
    if (relay != NULL && !needs_relay(peer)) {
        decline(d, "the client stays with its relay");
        return false;
    }
    if (relay != NULL) {
        move_to(d, relay);
    }
    memcpy(f->store_id, store_id, sizeof(f->store_id));
    f->welcomed_at = tf_edge_now();
    f->unavailable = false;
    for (size_t i = 0; i < f->count; i++) {
        f->relays[i].failure[0] = '\0';
        f->relays[i].refused = false;
    }
    return true;
}

/* -- the list ------------------------------------------------------------------------------------------------------ */

const char *tf_failover_summarize(tf_failover *f)
{
    f->summary[0] = '\0';
    for (const tf_alternative *relay = f->relays; relay < f->relays + f->count; relay++) {
        char where[TF_ENDPOINT_TEXT_MAX];
        size_t len = strlen(tf_endpoint_format(&relay->where.address, where));
        bool named = strncmp(relay->failure, where, len) == 0;
        size_t at = strlen(f->summary);
        (void)snprintf(f->summary + at, sizeof(f->summary) - at, "%s%s%s%s", at > 0 ? "; " : "", named ? "" : where,
                       named ? "" : ": ", relay->failure[0] != '\0' ? relay->failure : "no answer");
    }
    for (char *at = f->summary; *at != '\0'; at++) { /* some of the text comes from the relays */
        if (*at < ' ' || *at > '~') {
            *at = '?';
        }
    }
    return f->summary;
}

bool tf_failover_has_relay(const tf_failover *f, const tf_node_id *id)
{
    bool found = false;
    for (size_t i = 0; i < f->count; i++) {
        found = found || tf_node_id_eq(&f->relays[i].where.node, id);
    }
    return found;
}

tf_err tf_failover_new(tf_peer *peer)
{
    const tf_uri *uri = &peer->uri;
    if (!tf_uri_has_other_relays(uri)) {
        return TF_OK;
    }
    tf_failover *f = tf_alloc(peer->node->mem, sizeof(*f));
    if (f == NULL) {
        return TF_ERR_NOMEM;
    }
    f->datagram = uri->datagram;
    f->has_datagram = uri->has_datagram;
    for (size_t i = 0; i <= uri->alternative_count; i++) { /* the block is zeroed already */
        tf_uri_via where = i == 0 ? (tf_uri_via){uri->node, uri->stream} : uri->alternatives[i - 1];
        if (!tf_failover_has_relay(f, &where.node)) { /* dialler_host.c finds its further addresses */
            tf_alternative *relay = &f->relays[f->count++];
            relay->peer = relay->host.peer = peer;
            relay->where = where;
        }
    }
    peer->failover = f;
    return TF_OK;
}

void tf_failover_free(tf_peer *peer)
{
    if (peer->failover != NULL) {
        stop_search(peer->failover);
        tf_free(peer->node->mem, peer->failover, sizeof(*peer->failover));
    }
}
