/* Decides when an ack may wait (PROTOCOL.md L13). There is one rule, `tf_link_defer_allows`: segments need no prompt ack
 * if their loss would be noticed or made up for without it. Their ack then goes with whatever the peer sends next. */
#include "paths/link_private.h"

#define ACK_SILENCE (400 * TF_MS)   /* without an ack for this long, the next segment asks for one */
#define GRADED_REFRESH TF_SECOND    /* plan/quality.c needs a round trip for each of its rounds */
#define CLEARLY_FASTER (10 * TF_MS) /* both ends should find the same route faster */
#define RECENT_SEGMENTS 4u          /* a route that has brought one of the last so many still gets copies */
#define RTT_SAMPLES_SETTLED 12u     /* the initial variation has then fallen to a twentieth */
#define RTT_SAMPLES_ROUGH 4u        /* timeouts are then within about one round trip of their settled values */
#define RTT_REFRESH 128u            /* one ack in this many is prompt, so that the estimate follows the path */
#define LONE_SPACING (200 * TF_MS)  /* only a request after so much silence delays its reply on a slower route */
#define COPY_LAG (4 * TF_MS)        /* the lag of a copy varies by about this much */
#define SLOW_PATH_PATIENCE (12 * TF_SECOND) /* beside rarer requests, keepalives cost far more than an ack */

/* --- whether an ack may wait --- */

static bool has_standby(const tf_link *link, tf_route route)
{
    return link->bond->legs->next != NULL || !tf_plan_is_delivering(&link->plan, (tf_route)(route ^ 1u));
}

/* The choice of slots depends on the delay of each leg. */
static bool is_graded(const tf_link_bond *bond)
{
    unsigned legs = 0;
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        legs += leg->leg.metered ? 0 : 1;
    }
    return bond->config.max_delay != 0 || (bond->config.copies != 0 && legs > bond->config.copies);
}

/* A deferred ack on the stream gives no RTT sample, and one in a packet gives it only with `ride`. A failover to a standby
 * route needs settled timers. On a very slow path, each sample costs seconds. */
static bool needs_rtt_sample(const tf_link *link, tf_route route)
{
    const tf_link_route *r = &link->routes[route];
    bool may_be_rough = r->spacing != 0 || (link->bond->config.ride && !has_standby(link, route));
    if (r->rtt.samples < (may_be_rough ? RTT_SAMPLES_ROUGH : RTT_SAMPLES_SETTLED)) {
        return true;
    }
    uint64_t sent = route == TF_ROUTE_STREAM ? link->stream.written : link->datagram.with_data;
    if (sent % RTT_REFRESH == 0) {
        return true;
    }
    bool is_stale = link->bond->now - r->deferral.prompt_at >= GRADED_REFRESH;
    return is_stale && tf_link_sends_steadily(link, route) && is_graded(link->bond);
}

/* If the peer always copies to a standby route of ours, tf_link_defer_failed_over cannot recognize a failover. */
static bool is_ambiguous(const tf_link *link)
{
    bool any = false;
    for (const tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
            any = any || (tf_plan_holds(&leg->plan, (tf_route)i) &&
                          link->bond->recv.news - leg->received[i].lately <= RECENT_SEGMENTS);
        }
    }
    return any;
}

static bool has_little_to_send(const tf_link *link, tf_route route)
{
    const tf_link_ring *ring = &link->bond->ring;
    return tf_link_ring_bytes_from(ring, tf_plan_cursor(&link->plan, route, ring)) <= TF_SEGMENT_DATA_MAX;
}

/* Unacked segments must not block the next message. */
static bool has_spare_window(const tf_link *link, tf_route route)
{
    const tf_link_ring *ring = &link->bond->ring;
    if (ring->max_segments < TF_WINDOW_SEGMENTS / 2 || ring->max_bytes < TF_WINDOW_BYTES / 2) {
        return false;
    }
    size_t window = link->routes[route].flight.window;
    if (route == TF_ROUTE_DATAGRAM) {
        window = (size_t)tf_time_min(window, link->datagram.cc.window);
    }
    return tf_plan_unconfirmed(&link->plan, route) < window / 2;
}

static bool has_waited_long(const tf_link_deferral *deferral, tf_time now)
{
    tf_time since = tf_time_max(deferral->unacked_since, deferral->prompt_at);
    return deferral->unacked_since != 0 && now - since >= ACK_SILENCE;
}

/* Only beside a stream that carries the segments too, and only if no other route brings the peer this packet's ack. */
static bool is_plain_copy(const tf_link *link)
{
    const tf_link_datagram *d = &link->datagram;
    bool is_repair = d->probes > 0 || link->bond->ring.queued[link->leg.id] > 0;
    return link->bond->config.compact && !d->carrying && !is_repair && !link->owed[TF_ROUTE_DATAGRAM].full;
}

/* The segments go with an ack that the peer is waiting for. In steady traffic, a request can look like such a reply to the
 * previous answer. If a failure would need a standby route, the dialler therefore keeps its own timer. */
static bool is_awaited(const tf_link *link, tf_route route)
{
    bool keeps_timer = link->bond->config.dialler && tf_link_sends_steadily(link, route) && has_standby(link, route);
    return link->owed[route].units > 0 && !keeps_timer;
}

static bool covers(const tf_link *leg, tf_route by, const tf_link *link, tf_route route)
{
    /* the first stall on a leg is what brings another leg into use */
    if (!tf_plan_is_delivering(&leg->plan, by) || !tf_link_sparse_applies(leg, by) ||
        (leg == link && link->bond->legs->next != NULL)) {
        return false;
    }
    tf_time own = link->routes[route].rtt.least;
    tf_time other = leg->routes[by].rtt.least;
    /* TCP repairs its losses without our acks. Traffic in both directions carries the acks anyway. */
    bool wins_tie = by == TF_ROUTE_DATAGRAM && route == TF_ROUTE_STREAM && !tf_link_receives_steadily(link, route);
    return wins_tie ? other <= own + CLEARLY_FASTER : other + CLEARLY_FASTER < own;
}

/* A faster route carries the same segments and gets prompt acks, so a failure of this one delays nothing. */
static bool is_covered(const tf_link *link, tf_route route)
{
    for (const tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        if (covers(leg, TF_ROUTE_STREAM, link, route) || covers(leg, TF_ROUTE_DATAGRAM, link, route)) {
            return true;
        }
    }
    return false;
}

bool tf_link_defer_allows(const tf_link *link, tf_route route)
{
    if (!tf_link_sparse_applies(link, route) || link->bond->hurried) {
        return false;
    }
    if (route == TF_ROUTE_DATAGRAM && !is_plain_copy(link)) {
        return false;
    }
    if (needs_rtt_sample(link, route) || is_ambiguous(link)) {
        return false;
    }
    if (!has_little_to_send(link, route) || !has_spare_window(link, route)) {
        return false;
    }
    if (has_waited_long(&link->routes[route].deferral, link->bond->now)) {
        return false;
    }
    return is_awaited(link, route) || (tf_link_sends_steadily(link, route) && is_covered(link, route));
}

bool tf_link_hurry(tf_link *link, tf_time now)
{
    bool must_ask = !link->bond->hurried && tf_link_is_busy(link);
    link->bond->hurried = true;
    if (must_ask) {
        tf_link_probe(link, now);
    }
    return must_ask;
}

/* --- for how long --- */

tf_time tf_link_defer_limit(const tf_link *link)
{
    const tf_link_config *config = &link->bond->config;
    return TF_REPLY_ACK_DELAY + (config->ride ? tf_time_max(config->keepalive, config->peer_keepalive) : 0);
}

/* The last ack of steady traffic adds little to its cost, and frees more of the peer's window. */
void tf_link_defer_ack(tf_link *link, tf_time now, tf_route route)
{
    tf_time delay = tf_link_receives_steadily(link, route) ? TF_REPLY_ACK_DELAY : tf_link_defer_limit(link);
    tf_link_ack_owe_by(link, route, now + delay);
}

tf_time tf_link_patience(const tf_link *link)
{
    const tf_link_config *config = &link->bond->config;
    tf_time least = tf_link_spacing(link, TF_ROUTE_STREAM) != 0 ? SLOW_PATH_PATIENCE : TF_REPLY_ACK_DELAY;
    if (!config->ride) {
        return least;
    }
    /* the keepalive's interval began with our request, about a round trip ago */
    tf_time interval = tf_time_min(config->keepalive, config->peer_keepalive);
    tf_time round_trip = tf_time_max(tf_link_srtt(link, TF_ROUTE_STREAM), tf_link_srtt(link, TF_ROUTE_DATAGRAM));
    tf_time lead = interval / TF_KEEPALIVE_LEAD * (config->dialler ? 1 : 2); /* an acceptor precedes the dialler's */
    return tf_time_max(tf_excess(interval, lead + round_trip), least);
}

/* --- the sender's timers --- */

static bool awaits_prompt_ack(const tf_link *link, tf_route route)
{
    const tf_link_deferral *deferral = &link->routes[route].deferral;
    return route == TF_ROUTE_STREAM ? link->stream.counted < deferral->prompt_count
                                    : link->datagram.acked_sent_at < deferral->prompt_at;
}

/* The stall timer rests while the peer may defer all its acks. */
static void allow_for_deferral(tf_link *link, tf_route route)
{
    tf_link_route *r = &link->routes[route];
    tf_time due = route == TF_ROUTE_STREAM ? r->data_out.at + tf_link_defer_limit(link) : link->datagram.last_eliciting;
    if (!awaits_prompt_ack(link, route) && tf_plan_unconfirmed(&link->plan, route) > 0) {
        r->progress_at = tf_time_max(r->progress_at, due);
    }
}

void tf_link_defer_sent(tf_link *link, tf_time now, tf_route route, bool is_deferred)
{
    tf_link_deferral *deferral = &link->routes[route].deferral;
    if (deferral->unacked_since == 0) {
        deferral->unacked_since = now;
        if (route == TF_ROUTE_STREAM && tf_link_sparse_applies(link, route)) {
            tf_link_route_progress(&link->routes[route], now); /* a reply may have waited for the copy of its request */
        }
    }
    if (is_deferred) {
        allow_for_deferral(link, route);
    } else {
        deferral->prompt_at = now;
        deferral->prompt_count = link->stream.written;
    }
}

void tf_link_defer_acked(tf_link *link, tf_time now, tf_route route)
{
    link->routes[route].deferral.unacked_since = tf_plan_unconfirmed(&link->plan, route) > 0 ? now : 0;
    allow_for_deferral(link, route);
}

static void resume_stall_timer(tf_link_route *r, tf_time now)
{
    if (r->progress_at > now) {
        r->progress_at = r->deferral.unacked_since != 0 ? r->deferral.unacked_since : now;
    }
}

void tf_link_defer_doubt_reply(tf_link *link, tf_time now)
{
    tf_link_route *r = &link->routes[TF_ROUTE_DATAGRAM];
    if (link->datagram.last_eliciting > now) {
        link->datagram.last_eliciting -= tf_link_defer_limit(link);
        resume_stall_timer(r, now);
    }
}

void tf_link_defer_failed_over(tf_link *link, tf_time now, tf_route route)
{
    for (tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        tf_link_route *r = &leg->routes[TF_ROUTE_STREAM];
        if (r->progress_at > now && r != &link->routes[route] && tf_plan_holds(&link->plan, route)) {
            resume_stall_timer(r, now);
            tf_link_route_probe(r, now);
            tf_link_stream_tick(leg, now);
        }
        if (tf_plan_holds(&link->plan, route)) {
            tf_link_defer_doubt_reply(leg, now);
            tf_link_sparse_doubt(leg, now);
        }
    }
}

/* --- a reply waits for the copy of its request, so that it can carry that ack too --- */

/* How long a reply waits on `other` for the copy of a request that has come by `route`. */
static tf_time copy_lag(const tf_link *link, tf_route route, const tf_link_route *other)
{
    tf_time usual = other->copy_lag + COPY_LAG;
    if (link->bond->now - link->bond->data_at < LONE_SPACING) {
        return usual;
    }
    tf_time slower = tf_time_min(tf_excess(other->rtt.smoothed, link->routes[route].rtt.smoothed), LONE_SPACING / 2);
    /* the spacing is at least the time of a base packet, which holds about eight small ones */
    return tf_time_max(tf_time_max(slower, usual), other->spacing / 8);
}

void tf_link_defer_requested(tf_link *link, tf_time now, tf_route route)
{
    tf_link_route *own = &link->routes[route];
    own->copy_lag = own->request_at != 0 && now - own->request_at <= TF_LINK_ACK_DELAY ? now - own->request_at : 0;
    own->request_at = own->request_due = 0;
    if (!tf_plan_is_delivering(&link->plan, route) || !tf_link_is_sparse(link)) {
        return;
    }
    for (tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
            tf_link_route *r = &leg->routes[i];
            if (r != &link->routes[route] && leg->received[i].lately + 1 == link->bond->recv.news &&
                tf_link_sparse_applies(leg, (tf_route)i)) {
                r->request_at = now;
                r->request_due = tf_time_max(r->request_due, now + copy_lag(link, route, r));
                leg->datagram.held_until = leg->routes[TF_ROUTE_DATAGRAM].request_due;
            }
        }
    }
}

bool tf_link_defer_holds_reply(const tf_link *link, tf_route route)
{
    return link->routes[route].request_due > link->bond->now && has_little_to_send(link, route);
}
