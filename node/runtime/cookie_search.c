#include "node/runtime/cookie_search.h"

#include "node/runtime/peer_internal.h"
#include "paths/stream_udp.h"

#define FIRST_ROUND (1100 * TF_MS) /* just after TCP has repeated a lost SYN */
#define SILENT_AFTER (750 * TF_MS) /* an earlier error does not blame UDP, whose answer may be on its way */
#define OTHER_KEY "; a node with another key answered"

typedef struct tf_cookie_request request;

static void cancel_requests(tf_cookie_search *s)
{
    for (request *r = s->requests; r < s->requests + TF_STREAM_ATTEMPTS_MAX; r++) {
        tf_udp_dial_free(r->udp);
        r->udp = NULL;
    }
    tf_timer_stop(&s->timer);
    s->is_in_round = false;
    s->next_path = 0;
}

static bool may_use_udp(const tf_cookie_search *s)
{
    const tf_stream *dial = *s->owner.dial;
    return tf_edge_now() >= s->pause.until && (dial == NULL || tf_stream_needs_udp(dial)) &&
           s->owner.wants_udp(s->owner.ctx);
}

/* A later dial may have other uplinks than the one that asked. Returns bind_count if this one is gone. */
static size_t find_bind(const tf_cookie_search *s, const tf_bind *bind)
{
    size_t at = 0;
    while (at < s->bind_count && (strcmp(s->binds[at].interface, bind->interface) != 0 ||
                                  !tf_address_eq(&s->binds[at].address, &bind->address))) {
        at++;
    }
    return at;
}

static void on_answered(void *ctx, bool has_cookie)
{
    request *r = ctx;
    tf_cookie_search *s = r->search;
    tf_udp_dial *udp = r->udp;
    r->udp = NULL;
    s->silent_since = 0;
    s->failure = NULL;
    const bool is_wanted = has_cookie && may_use_udp(s);
    if (is_wanted && *s->owner.dial == NULL) {
        s->owner.dial_now(s->owner.ctx);
    }
    const size_t bind = find_bind(s, &r->bind);
    if (!is_wanted || *s->owner.dial == NULL || bind == s->bind_count) {
        tf_udp_dial_free(udp);
        return;
    }
    cancel_requests(s);
    s->has_asked = s->has_cookie = true;
    s->failure = "; the handshake over UDP did not finish";
    tf_udp_pause_extend(&s->pause, tf_edge_now(), tf_udp_dial_rtt(udp));
    tf_timer_set(&s->timer, tf_edge_now() + FIRST_ROUND);
    tf_stream_add_udp(*s->owner.dial, udp, bind);
}

static void send_request(tf_cookie_search *s, const tf_address *to, const tf_bind *bind)
{
    request *r = &s->requests[s->request_count++ % TF_STREAM_ATTEMPTS_MAX];
    tf_udp_dial_free(r->udp);
    *r = (request){s, tf_udp_dial_new(&s->owner.host->peer->node->client, to, bind, on_answered, r), *bind};
    if (r->udp != NULL && s->silent_since == 0) {
        s->silent_since = tf_edge_now();
    }
}

/* Returns the pause before the next request of this round, or 0 at its end. */
static tf_time ask_next_path(tf_cookie_search *s)
{
    if (s->datagram != NULL && !s->has_asked) {
        (void)tf_host_refresh_datagram(&s->datagram_host, s->relay, s->datagram);
    }
    s->has_asked = true;
    const tf_host *host = s->datagram != NULL ? &s->datagram_host : s->owner.host;
    const size_t paths = host->count * s->bind_count;
    const size_t path = s->next_path++;
    if (path < paths) {
        send_request(s, &host->addresses[path % host->count], &s->binds[path / host->count]);
    }
    return s->next_path < paths ? tf_time_min(TF_DIAL_STAGGER, TF_SECOND / paths) : 0;
}

/* After a wrong key over UDP, the dial goes on waiting for TCP, possibly beyond the connect timeout. */
static void watch_handshake(tf_cookie_search *s, tf_time now)
{
    if (*s->owner.dial == NULL) {
        return;
    }
    if (tf_stream_has_met_other_key(*s->owner.dial)) {
        s->failure = OTHER_KEY;
    } else {
        tf_timer_set(&s->timer, now + FIRST_ROUND);
    }
}

/* Each round begins when the dial has become twice as old. */
static void on_timer(void *ctx)
{
    tf_cookie_search *s = ctx;
    const tf_time now = tf_edge_now();
    if (s->has_cookie) {
        watch_handshake(s, now);
        return;
    }
    const tf_time stagger = may_use_udp(s) ? ask_next_path(s) : 0;
    s->is_in_round = stagger != 0;
    if (s->is_in_round) {
        tf_timer_set(&s->timer, now + stagger);
        return;
    }
    s->next_path = 0;
    tf_time age = FIRST_ROUND;
    while (s->dialled_at + age <= now) {
        age *= 2;
    }
    tf_timer_set(&s->timer, *s->owner.dial != NULL ? s->dialled_at + age : TF_NEVER);
}

/* A relay may admit this node only as a local client, which it never is over UDP. */
static bool is_local(const tf_host *host)
{
    bool any = false;
    for (size_t i = 0; i < host->count; i++) {
        any = any || tf_address_is_loopback(&host->addresses[i]) || tf_address_is_any(&host->addresses[i]);
    }
    return any;
}

void tf_cookie_search_begin(tf_cookie_search *s, const tf_binding *binding, const tf_stream_target *target,
                            const tf_endpoint *datagram)
{
    const tf_peer *peer = binding->peer;
    const bool has_udp = (peer->options.routes & TF_ROUTES_DATAGRAM) != 0 && !tf_target_has_proxy(&peer->uri);
    if (!has_udp || (datagram == NULL && is_local(s->owner.host))) {
        tf_cookie_search_stop(s);
        return;
    }
    s->relay = target->pin;
    s->datagram = datagram;
    s->bind_count = 1 + target->fallback_count;
    memcpy(s->binds, target->bind, s->bind_count * sizeof(s->binds[0]));
    if (!tf_peer_has_list(peer)) {
        s->binds[0] = binding->binds[TF_ROUTE_DATAGRAM];
        s->binds[1] = binding->binds[TF_ROUTE_STREAM];
    }
    s->dialled_at = tf_edge_now();
    s->has_asked = s->has_cookie = false;
    if (!s->is_in_round) {
        tf_timer_set(&s->timer, s->dialled_at + FIRST_ROUND);
    }
}

void tf_cookie_search_dial_ended(tf_cookie_search *s, const tf_stream_end *end)
{
    if (s->has_cookie && end->key != NULL) {
        s->failure = OTHER_KEY;
    }
    if (s->bind_count == 0 || end->other_node) {
        tf_cookie_search_stop(s);
    } else if (!s->is_in_round) {
        tf_timer_set(&s->timer, s->has_asked ? TF_NEVER : 0);
        s->is_in_round = !s->has_asked;
    }
}

void tf_cookie_search_stop(tf_cookie_search *s)
{
    cancel_requests(s);
    tf_host_stop(&s->datagram_host);
    if (s->bind_count > 0 && !s->owner.host->peer->stopped) { /* a peer that gives up still reports the note */
        s->silent_since = 0;
        s->failure = NULL;
    }
    s->bind_count = 0;
    s->has_cookie = false;
}

const char *tf_cookie_search_note(const tf_cookie_search *s)
{
    if (s->silent_since == 0 || tf_edge_now() < s->silent_since + SILENT_AFTER) {
        return s->failure != NULL ? s->failure : "";
    }
    return "; no answer over UDP";
}

void tf_cookie_search_init(tf_cookie_search *s, const tf_cookie_owner *owner)
{
    *s = (tf_cookie_search){.owner = *owner};
    tf_host_init(&s->datagram_host, owner->host->peer, NULL);
    tf_timer_init(&s->timer, owner->host->peer->node, on_timer, s);
}
