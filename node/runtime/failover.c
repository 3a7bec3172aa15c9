#include "node/runtime/failover.h"

#include <errno.h>
#include <stdio.h>

#include "node/base/refusal.h"
#include "node/runtime/connection.h"
#include "node/runtime/cookie_search.h"
#include "node/runtime/dial_warning.h"
#include "node/runtime/enrollment_dial.h"
#include "node/runtime/peer_internal.h"
#include "node/runtime/store_watch.h"
#include "node/runtime/watch.h"

#define PATIENCE_FIRST (1 * TF_SECOND)
#define UNAVAILABLE_FOR (3 * TF_SECOND)  /* before the other relays are tried */
#define AVAILABLE_AFTER (30 * TF_SECOND) /* a session without that refusal so late has a working store */
#define RESUME_WAIT (2 * TF_SECOND)      /* for a relay that has closed the stream only to send a new WELCOME */
#define CRAWL_GAP (TF_PROBES_DOWN * TF_PROBE_MIN)

typedef struct alternative {
    tf_candidate candidate;
    tf_peer *peer;
    tf_host host;
    tf_dial policy;
    tf_cookie_search cookies;
    tf_dial_warning warning;
    tf_time paused_until;     /* after a handshake in vain; it outlasts a search for a store */
    tf_stream *dial;          /* until its TLS handshake ends */
    tf_store_watch watch;     /* while it runs, the relay is not dialled */
    size_t address_count;     /* of that dial */
    char failure[TF_WHY_MAX]; /* of the last try since the peer was connected; "": none */
    bool refused;             /* that failure would happen again */
    bool reported;            /* the program knows that it has another store */
    bool lacks_store;         /* it has said so in this search */
    bool by_udp;              /* its last TLS handshake; a watch needs TCP */
} alternative;

struct tf_failover {
    tf_peer *peer;
    alternative relays[1 + TF_URI_OR_MAX];
    size_t count;
    size_t current;   /* the one whose id and address are in peer->uri */
    bool draining;    /* the relay of this session has refused a request with "draining" */
    bool unavailable; /* it has been without its store for a while, and still is */
    bool searching;
    bool seeks_store; /* the current relay works except for its store, so only one with a store is better */
    tf_time welcomed_at;
    tf_time searching_since;
    tf_time told_at;      /* when this node last learned that its relay has lost the store; 0: the relay has it */
    tf_time outage_since; /* every relay in use has been unavailable since then; 0: there is no such outage */
    tf_time stays_until;  /* in that outage, the next relay is not tried earlier */
    tf_time closed_at;    /* when the current relay's port was found closed; 0: never */
    tf_time resumes_by;   /* the session is expected back by then, so no other relay is needed earlier */
    tf_time patience;     /* how long an unanswered HELLO holds back the other relays */
    char summary[2048];
};

/* NULL stands for the current relay. */
static alternative *relay_of(tf_failover *f, const tf_candidate *candidate)
{
    size_t at = 0;
    while (at < f->count && &f->relays[at].candidate != candidate) {
        at++;
    }
    return &f->relays[at < f->count ? at : f->current];
}

void tf_failover_dial_failed(tf_failover *f, const tf_candidate *candidate, const char *text, bool refused)
{
    alternative *relay = relay_of(f, candidate);
    (void)snprintf(relay->failure, sizeof(relay->failure), "%s", text);
    relay->refused = refused;
    if (candidate == NULL) {
        f->resumes_by = 0;
    }
    for (size_t i = 0; i < f->count; i++) {
        refused = refused && f->relays[i].refused;
    }
    if (refused) {
        tf_peer_refused(f->peer);
    }
}

void tf_failover_session_over(tf_failover *f, const char *text, bool refused)
{
    f->draining = false;
    tf_failover_dial_failed(f, NULL, text, refused);
}

void tf_failover_stream_closed(tf_failover *f)
{
    f->resumes_by = tf_edge_now() + RESUME_WAIT;
}

static bool is_silent_since_closed(const tf_failover *f)
{
    const tf_connection *c = f->peer->connection;
    return c != NULL && f->closed_at > tf_time_max(tf_link_heard(c->link), f->welcomed_at);
}

void tf_failover_port_closed(tf_failover *f)
{
    tf_connection *c = f->peer->connection;
    if (c == NULL || is_silent_since_closed(f)) {
        return;
    }
    for (const tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        if (leg->stream != NULL && (tf_link_live_routes(leg->link) & TF_ROUTES_STREAM) != 0) {
            return; /* a firewall on one uplink */
        }
    }
    f->closed_at = tf_edge_now();
    tf_link_probe(c->link, f->closed_at);
    tf_connection_touch(c);
}

/* -- dials --------------------------------------------------------------------------------------------------------- */

/* A relay that refuses this node or has another store gets the long backoff, because each try interrupts the dialler. */
static tf_dial_view view_of(const alternative *relay)
{
    const tf_failover *f = relay->peer->failover;
    tf_time now = tf_edge_now();
    bool is_long_outage = f->seeks_store && now - f->outage_since >= TF_BACKOFF_REDUNDANT_SPAN;
    return (tf_dial_view){
        .now = now, .rand = relay->peer->node->rand, .in_use = !relay->refused && !relay->reported && !is_long_outage};
}

/* A node that every relay refuses, such as a clone, must not pay for the handshakes several times over. */
static tf_time shared_cap(const tf_failover *f, tf_time cap)
{
    const bool current_refuses = f->peer->failure.cause == TF_WAIT_REFUSED;
    return current_refuses ? TF_COSTLY_PAUSE_MAX : tf_time_min(cap * (f->count - 1), TF_COSTLY_PAUSE_MAX);
}

void tf_failover_back_off(tf_failover *f, const tf_candidate *candidate, tf_time cap)
{
    alternative *relay = relay_of(f, candidate);
    tf_dial_view view = view_of(relay);
    tf_dial_refused(&relay->policy, &view, shared_cap(f, cap));
    relay->cookies.pause = (tf_udp_pause){0};
    relay->paused_until = relay->policy.dialling ? 0 : relay->policy.at;
}

/* Plans the next dial too. */
static void end_dial(alternative *relay)
{
    tf_dial_view view = view_of(relay);
    tf_stream_free(relay->dial);
    relay->dial = NULL;
    tf_dial_failed(&relay->policy, &view);
}

static void dial_failed(alternative *relay, tf_dial_fault fault, const char *text, bool refused)
{
    tf_node *node = relay->peer->node;
    const bool warns = tf_dial_warning_is_due(&relay->warning, relay->peer, fault, text);
    const tf_log_level level = warns ? TF_LOG_WARN : TF_LOG_DEBUG;
    TF_LOG_ABOUT(node, &relay->candidate.where.node, level, "dial_failed", tf_log_bool("refused", refused),
                 tf_log_str("reason", text));
    tf_failover_dial_failed(relay->peer->failover, &relay->candidate, text, refused);
    end_dial(relay);
    if (relay->peer->failover->seeks_store && relay->policy.max_wait == 0) { /* it may return with its store */
        relay->policy.at = tf_time_min(relay->policy.at, tf_edge_now() + TF_RESEND_PAUSE_MAX);
    }
}

/* Until then, a HELLO that awaits its answer has priority over other relays. 0: there is none. */
static tf_time held_until(const tf_peer *peer)
{
    tf_time until = 0;
    for (unsigned id = 0; id < TF_LEGS_MAX; id++) {
        tf_dialler_view d = tf_peer_dialler(peer, id);
        if (d.greeting != NULL) {
            until = tf_time_max(until, d.hello_at + peer->failover->patience + 2 * tf_stream_rtt(d.greeting));
        }
    }
    return until;
}

/* When another relay is needed if nothing changes. The kernel of a frozen relay acks until its buffer is full, which
 * looks like a slow stream. So progress of TCP counts for less time here than in tf_leg_is_crawling.
 *
 * After queueing delays, a datagram route takes many seconds to fail. A closed port and one lost probe are enough. */
static tf_time needed_at(const tf_peer *peer)
{
    const tf_connection *c = peer->connection;
    tf_time at = 0;
    if (peer->stopped || peer->node->draining) {
        return TF_NEVER;
    }
    bool refuses = peer->failover->draining || peer->failover->unavailable;
    if (c != NULL && !refuses) {
        at = tf_time_max(peer->failover->resumes_by, c->joins_until);
    }
    for (const tf_leg *leg = c != NULL && !refuses ? c->legs : NULL; leg != NULL; leg = leg->next) {
        if (tf_link_live_routes(leg->link) != 0) {
            return is_silent_since_closed(peer->failover)
                       ? tf_time_add(peer->failover->closed_at + CRAWL_GAP, tf_link_distance(leg->link))
                       : TF_NEVER;
        }
        if (tf_leg_is_crawling(leg, tf_edge_now())) {
            at = tf_time_max(at, leg->tcp.crawled_at + CRAWL_GAP + 4 * tf_stream_rtt(leg->stream));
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
    alternative *relay = ctx;
    tf_peer *peer = relay->peer;
    tf_failover *f = peer->failover;
    tf_cookie_search_stop(&relay->cookies);
    relay->by_udp = tf_stream_is_udp(stream);
    tf_time held = held_until(peer);
    if (!f->searching || !needs_relay(peer) || tf_edge_now() < held) {
        end_dial(relay);
        return;
    }
    if (relay->lacks_store) { /* two keepalives apart, the reports cost a small part of what the idle session does */
        relay->dial = NULL;
        end_dial(relay);
        tf_store_watch_start(&relay->watch, stream, 2 * tf_node_keepalive(peer->node, &peer->uri));
        return;
    }
    if (held != 0) { /* relays that are all slow must not interrupt each other for ever */
        f->patience = tf_time_min(2 * f->patience, TF_DIAL_LIMIT);
    }
    if (peer->connection != NULL) { /* if the outage was on our side, the old relay answers before the WELCOME */
        tf_link_probe(peer->connection->link, tf_edge_now());
        tf_connection_touch(peer->connection);
    }
    relay->dial = NULL;
    end_dial(relay);
    relay->warning = (tf_dial_warning){0};
    tf_peer_claim_relay(peer, &relay->candidate.where.node);
    tf_diallers_adopt(peer->diallers, &relay->candidate, stream);
}

static void on_ended(void *ctx, tf_stream *stream, const tf_stream_end *end)
{
    (void)stream;
    alternative *relay = ctx;
    const bool has_new_key = tf_enrollment_reread_remote(relay->peer->node, &relay->candidate.where.node, end);
    bool is_other_node = end->other_node && !has_new_key;
    bool is_closed = end->system_error == ECONNREFUSED;
    const tf_dial_fault fault = {.stage = end->stage, .system_error = end->system_error};
    tf_cookie_search_dial_ended(&relay->cookies, end);
    if (end->reason == TF_STREAM_REFUSED || end->reason == TF_STREAM_AUTH) {
        dial_failed(relay, fault, "it does not have the node id in the URI", is_other_node && !relay->peer->welcomed);
    } else {
        char text[TF_STREAM_TEXT_MAX];
        (void)snprintf(text, sizeof(text), "%s%s", end->text, tf_cookie_search_note(&relay->cookies));
        dial_failed(relay, fault, text, false);
    }
    if (is_other_node) {
        tf_failover_back_off(relay->peer->failover, &relay->candidate, TF_COSTLY_PAUSE_MAX);
    } else if (is_closed) {
        tf_dial_view view = view_of(relay);
        tf_dial_port_closed(&relay->policy, &view);
    }
}

static void dial_addresses(alternative *relay)
{
    static const tf_stream_ops ops = {.opened = on_opened, .ended = on_ended};
    const tf_dialler_view first = tf_peer_dialler(relay->peer, 0);
    size_t binds = tf_binding_plan_other(first.binding, &relay->host, relay->candidate.binds);
    if (binds == 0) {
        dial_failed(relay, (tf_dial_fault){.stage = TF_STAGE_NONE}, "no interface in uplinks= is usable", false);
        return;
    }
    const tf_stream_target target = {.pin = &relay->candidate.where.node,
                                     .bind = relay->candidate.binds,
                                     .limit = TF_DIAL_LIMIT,
                                     .renew = tf_dialler_may_wait_long(relay->peer) ? TF_DIAL_LIMIT : 0,
                                     .fallback_count = binds - 1,
                                     .max_segment = tf_dial_max_segment(first.policy)};
    relay->address_count = relay->host.count;
    tf_cookie_search_begin(&relay->cookies, first.binding, &target,
                           relay->candidate.has_datagram ? &relay->candidate.datagram : NULL);
    tf_err err = tf_host_dial(&relay->host, target, &relay->dial, &ops, relay);
    if (err != TF_OK) {
        dial_failed(relay, (tf_dial_fault){.stage = TF_STAGE_NONE}, tf_err_text(err), false);
    }
}

static bool wants_udp(void *ctx)
{
    const alternative *relay = ctx;
    return !relay->lacks_store && tf_edge_now() >= held_until(relay->peer);
}

static void dial_now(void *ctx)
{
    alternative *relay = ctx;
    tf_dial_view view = view_of(relay);
    tf_dial_begin(&relay->policy, &view);
    dial_addresses(relay);
}

static void end_watch(alternative *relay, tf_time now)
{
    const tf_store_report report = relay->watch.report;
    tf_store_watch_stop(&relay->watch);
    relay->lacks_store = report == TF_WATCH_STORE_DOWN;
    if (report == TF_WATCH_UNANSWERED) {
        tf_failover_back_off(relay->peer->failover, &relay->candidate, TF_COSTLY_PAUSE_MAX);
    } else if (report == TF_WATCH_STORE_WORKS) {
        (void)tf_dial_soon(&relay->policy, now);
    }
}

/* Starts a dial that is due, and follows its name lookup. Returns when the next dial is due. */
static tf_time run_relay(alternative *relay, tf_time now, tf_time not_before)
{
    if (relay->watch.stream != NULL && relay->watch.report != TF_WATCH_STORE_WORKS && now < relay->watch.deadline) {
        return relay->watch.deadline;
    }
    if (relay->watch.stream != NULL) {
        end_watch(relay, now);
    }
    if (now >= tf_time_max(relay->policy.at, not_before)) {
        tf_dial_view view = view_of(relay);
        tf_dial_begin(&relay->policy, &view);
        tf_peer_count_dial(relay->peer);
        relay->address_count = 0;
        (void)tf_host_refresh(&relay->host, &relay->candidate.where.node);
    }
    if (relay->policy.dialling && relay->host.count > relay->address_count) {
        dial_addresses(relay);
    } else if (relay->policy.dialling && relay->dial == NULL && !tf_host_is_resolving(&relay->host)) {
        dial_failed(relay, (tf_dial_fault){.stage = TF_STAGE_NONE}, "the host name could not be looked up", false);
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
    f->searching_since = now;
    f->patience = PATIENCE_FIRST;
    for (size_t step = 1; step < f->count; step++, at += TF_DIAL_STAGGER) {
        alternative *relay = &f->relays[(f->current + step) % f->count];
        tf_dial *policy = &relay->policy;
        tf_time allowed_at = now + tf_backoff_until_allowed(&policy->backoff, now);
        if (f->seeks_store && now - f->outage_since >= TF_BACKOFF_REDUNDANT_SPAN) {
            allowed_at = tf_time_max(allowed_at, relay->paused_until);
        }
        *policy = (tf_dial){
            .at = tf_time_max(at, allowed_at),
            .max_wait = peer->uri.redial_max,
            .backoff = {.full_at = policy->backoff.full_at, .refused_at = f->seeks_store ? f->outage_since : 0}};
    }
}

static void stop_search(tf_failover *f)
{
    for (alternative *relay = f->relays; relay < f->relays + f->count; relay++) {
        tf_stream_free(relay->dial);
        relay->dial = NULL;
        tf_host_stop(&relay->host);
        tf_cookie_search_stop(&relay->cookies);
        tf_store_watch_stop(&relay->watch);
        relay->lacks_store = false;
    }
    f->searching = false;
}

/* Returns when `unavailable` becomes true if nothing changes; a client that waits gets no further refusals. */
static tf_time judge_refusals(tf_failover *f, tf_time now)
{
    const tf_peer *peer = f->peer;
    tf_client_wait wait;
    bool waits = peer->connection != NULL && tf_client_get_wait(peer->client, &wait);
    tf_refusal refusal = waits ? tf_refusal_find(wait.code) : TF_REFUSAL_NONE;
    f->draining = f->draining || refusal == TF_REFUSAL_DRAINING;
    const bool was_told =
        peer->connection != NULL && peer->connection->agreed.dialler && peer->connection->agreed.is_store_down;
    if ((refusal != TF_REFUSAL_UNAVAILABLE && !was_told) || !tf_store_id_is_set(peer->store_id)) {
        f->told_at = 0;
        f->unavailable = false;
        if (now >= f->welcomed_at + AVAILABLE_AFTER) {
            f->outage_since = f->stays_until = 0;
        }
        return TF_NEVER;
    }
    if (f->outage_since == 0) {
        f->outage_since = now;
    }
    if (f->told_at == 0) {
        f->told_at = now;
    }
    const tf_time since = was_told ? f->told_at : tf_time_max(wait.since, f->welcomed_at);
    tf_time at = tf_time_max(since + UNAVAILABLE_FOR, f->stays_until);
    f->unavailable = now >= at;
    return f->unavailable ? TF_NEVER : at;
}

tf_time tf_failover_run(tf_failover *f, tf_time now)
{
    tf_peer *peer = f->peer;
    tf_time unavailable_at = judge_refusals(f, now);
    bool seeks_store = f->unavailable && !f->draining && tf_peer_is_online(peer);
    if (seeks_store != f->seeks_store) {
        f->seeks_store = seeks_store;
        stop_search(f);
    }
    tf_time at = needed_at(peer);
    if (now < at) {
        stop_search(f);
        return tf_time_min(at, unavailable_at);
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
    return is_first || (tf_store_id_is_set(store_id) && memcmp(store_id, peer->store_id, TF_STORE_ID_LEN) == 0);
}

static void report_other_store(alternative *relay)
{
    static const char reason[] = "it does not share a store with the relay used before";
    tf_peer *peer = relay->peer;
    char where[TF_ENDPOINT_TEXT_MAX];
    char text[sizeof(where) + sizeof(reason) + 2];
    (void)snprintf(text, sizeof(text), "%s: %s", tf_endpoint_format(&relay->candidate.where.address, where), reason);
    TF_LOG_ABOUT(peer->node, &relay->candidate.where.node, TF_LOG_WARN, "other_store", tf_log_str("reason", text));
    tf_failover_dial_failed(relay->peer->failover, &relay->candidate, reason, false);
    if (!relay->reported && peer->options.waiting != NULL) {
        tf_wait wait = {TF_WAIT_WRONG_HOST, tf_edge_now(), tf_slice_str("other_store"), tf_slice_str(text)};
        peer->options.waiting(peer->options.user, &wait);
    }
    relay->reported = true;
    tf_failover_back_off(peer->failover, &relay->candidate, TF_COSTLY_PAUSE_MAX);
}

const char *tf_failover_judge(tf_failover *f, const tf_candidate *candidate, const tf_welcome *welcome)
{
    if (!is_equivalent(f->peer, welcome->store_id)) {
        report_other_store(relay_of(f, candidate));
        return "the client uses another store";
    }
    if (f->seeks_store && welcome->is_store_down) {
        alternative *relay = relay_of(f, candidate);
        relay->lacks_store = !relay->by_udp;
        if (relay->by_udp) {
            tf_failover_back_off(f, candidate, TF_COSTLY_PAUSE_MAX);
        }
        return "this relay cannot reach the store either";
    }
    if (welcome->is_store_down && f->peer->connection != NULL && tf_edge_now() < f->searching_since + RESUME_WAIT) {
        return "this relay cannot reach the store";
    }
    return needs_relay(f->peer) ? NULL : "the client stays with its relay";
}

/* The known addresses of a relay outlive a move, so that it can be reached again without DNS. */
void tf_failover_move(tf_failover *f, const tf_candidate *candidate, tf_host *host)
{
    alternative *relay = relay_of(f, candidate);
    tf_host_copy(&f->relays[f->current].host, host);
    tf_host_copy(host, &relay->host);
    f->current = (size_t)(relay - f->relays);
    relay->reported = false;
    if (f->outage_since != 0) { /* the new relay may lose the store too */
        tf_time now = tf_edge_now();
        tf_time cap = f->peer->uri.redial_max != 0 ? f->peer->uri.redial_max : TF_COSTLY_PAUSE_MAX;
        f->stays_until = now + tf_backoff_handshake(now - f->outage_since, cap, tf_rand_u64(f->peer->node->rand));
    }
    stop_search(f);
}

void tf_failover_welcomed(tf_failover *f)
{
    f->welcomed_at = tf_edge_now();
    f->unavailable = false;
    for (size_t i = 0; i < f->count; i++) {
        f->relays[i].failure[0] = '\0';
        f->relays[i].refused = false;
    }
}

void tf_failover_keys_confirmed(tf_failover *f)
{
    for (size_t i = 0; i < f->count; i++) {
        f->relays[i].cookies.pause = (tf_udp_pause){0};
    }
}

/* -- the list ------------------------------------------------------------------------------------------------------ */

const char *tf_failover_summarize(tf_failover *f)
{
    f->summary[0] = '\0';
    for (const alternative *relay = f->relays; relay < f->relays + f->count; relay++) {
        char silence[TF_STREAM_TEXT_MAX];
        const bool is_current = relay == &f->relays[f->current];
        (void)snprintf(silence, sizeof(silence), "no answer%s",
                       is_current ? tf_diallers_udp_note(f->peer->diallers) : tf_cookie_search_note(&relay->cookies));
        tf_watch_add_reason(f->summary, sizeof(f->summary), "", &relay->candidate.where.address,
                            relay->failure[0] != '\0' ? relay->failure : silence);
    }
    for (char *at = f->summary; *at != '\0'; at++) { /* some of the text comes from the relays */
        if (*at < ' ' || *at > '~') {
            *at = '?';
        }
    }
    return f->summary;
}

void tf_failover_replace_key(tf_failover *f, const tf_node_id *previous, const tf_node_id *key)
{
    for (alternative *relay = f->relays; relay < f->relays + f->count; relay++) {
        if (tf_node_id_eq(&relay->candidate.where.node, previous)) {
            tf_diallers_retract(f->peer->diallers, TF_NEW_KEY_REASON); /* a dial may have proved the previous key */
            stop_search(f);
            relay->candidate.where.node = *key;
            relay->refused = false;
        }
    }
}

static bool has_relay(const tf_failover *f, const tf_node_id *id)
{
    bool found = false;
    for (size_t i = 0; i < f->count; i++) {
        found = found || tf_node_id_eq(&f->relays[i].candidate.where.node, id);
    }
    return found;
}

tf_failover *tf_failover_new(tf_peer *peer, const tf_target *uri)
{
    tf_failover *f = tf_alloc(peer->node->mem, sizeof(*f));
    if (f == NULL) {
        return NULL;
    }
    f->peer = peer;
    for (size_t i = 0; i <= uri->alternative_count; i++) {
        tf_uri_via where = i == 0 ? (tf_uri_via){uri->node, uri->stream} : uri->alternatives[i - 1];
        if (!has_relay(f, &where.node)) { /* its host finds the further addresses */
            f->current = tf_node_id_eq(&where.node, &peer->uri.node) ? f->count : f->current;
            alternative *relay = &f->relays[f->count++];
            relay->peer = peer;
            relay->candidate.where = where;
            relay->candidate.datagram = i == 0 ? uri->datagram : where.address;
            relay->candidate.has_datagram = i == 0 && uri->has_datagram;
            tf_host_init(&relay->host, peer, NULL);
            tf_cookie_search_init(&relay->cookies,
                                  &(tf_cookie_owner){&relay->host, &relay->dial, wants_udp, dial_now, relay});
        }
    }
    return f;
}

void tf_failover_free(tf_failover *f)
{
    if (f != NULL) {
        stop_search(f);
        tf_free(f->peer->node->mem, f, sizeof(*f));
    }
}
