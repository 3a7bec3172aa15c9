/* Saves bytes while traffic is sparse and a route is healthy (PROTOCOL.md L13): segments replace probes, each route
 * acks only its own traffic, and the ack of a reply waits for the next request. */
#include "paths/link_private.h"

#define SETTLING (1 * TF_SECOND) /* a route that has just come up is probed and acked in full */
#define REPLY_SEGMENTS 4u
#define LONE_SPACING (200 * TF_MS) /* only a request after so much silence delays its reply on a slower route */
#define SMALL_SPACING                                                                                                  \
    (11 * TF_MS / 10)        /* in place of TF_SPARSE_SPACING: 200 requests and replies a second on two routes */
#define COPY_LAG (4 * TF_MS) /* the lag of a copy varies by about this much */
#define RTT_SAMPLES 12u  /* a deferred ack gives no RTT sample, so none is deferred before the estimate has settled, */
#define RTT_REFRESH 128u /* and one in this many is prompt */
#define RTT_SAMPLES_SLOW 4u /* on a very slow path, where each takes many seconds */
#define RTT_SAMPLES_RECEIVER 8u

bool tf_link_is_sparse(const tf_link *link)
{
    return link->bond->config.sparse && link->bond->load_until <= link->bond->now + TF_SPARSE_BURST * TF_SPARSE_SPACING;
}

bool tf_link_sparse_applies(const tf_link *link, tf_route route)
{
    const tf_link_route *r = &link->routes[route];
    tf_time settling = tf_link_steady_sends(link, route) ? TF_PROBE_MIN : SETTLING; /* data then tests it often */
    return tf_link_is_sparse(link) && r->shown == TF_VERDICT_UP && r->unanswered == 0 &&
           link->bond->now - r->shown_since >= settling;
}

static void add_load(tf_link_bond *bond, tf_time load)
{
    tf_time most = bond->now + 2 * (TF_SPARSE_BURST * TF_SPARSE_SPACING);
    bond->load_until = tf_time_min(tf_time_max(bond->load_until, bond->now) + load, most);
}

void tf_link_sparse_burden(tf_link_bond *bond)
{
    add_load(bond, TF_SPARSE_SPACING - SMALL_SPACING);
}

void tf_link_sparse_data(tf_link *link, tf_time now, tf_route route)
{
    const tf_link_ring *ring = &link->bond->ring;
    bool is_large = link->bulk_at == now || ring->bytes > (ring->next - ring->floor) * (TF_SEGMENT_DATA_MAX / 2) ||
                    tf_link_has_backlog(link->bond) || tf_link_has_unacked_bulk(link->bond);
    add_load(link->bond, is_large ? TF_SPARSE_SPACING : SMALL_SPACING);
    /* a receiver has only probes to measure by, and its timeouts depend on the result */
    bool needs_samples = tf_link_steady_receives(link, route) && link->routes[route].rtt.samples < RTT_SAMPLES_RECEIVER;
    if (tf_link_sparse_applies(link, route) && !needs_samples) {
        link->routes[route].unprobed = true;
    } else {
        tf_link_route_traffic(&link->routes[route]);
    }
}

void tf_link_sparse_sent(tf_link *link, tf_time now, tf_route route)
{
    tf_link_route *r = &link->routes[route];
    if (tf_link_sparse_applies(link, route) && !r->probing && !r->traffic && !r->awaits_ack) {
        r->probing = true;
        r->awaits_ack = true;
        r->probe_at = now;
        tf_link_watch_probed(link, now, route);
    }
}

/* A LINK_ACK does not state its delay, so the sample is the possible round trip that is closest to the estimate. */
static void measure_stream(tf_link_route *r, tf_time now, tf_time sent_at)
{
    tf_time most = now - sent_at;
    tf_time least = most - tf_time_min(most, TF_LINK_ACK_DELAY);
    tf_link_rtt_add(&r->rtt, tf_time_min(tf_time_max(r->rtt.smoothed, least), most), 0);
}

void tf_link_sparse_heard(tf_link *link, tf_time now, tf_route route)
{
    tf_link_route *r = &link->routes[route];
    if (r->awaits_ack && !r->probing) {
        r->awaits_ack = false;
        if (route == TF_ROUTE_STREAM && link->stream.timed_at == now) { /* the ack may be for an earlier record */
            measure_stream(r, now, link->stream.timed_sent);
        }
    }
}

void tf_link_sparse_pinged(tf_link *link, tf_time now, tf_route route)
{
    tf_link_route *r = &link->routes[route];
    if (!tf_link_steady_excuses_ping(link, now, route) && r->unprobed && !r->probing && tf_link_route_is_live(r)) {
        tf_link_route_probe(r, now);
    }
}

/* If the peer always copies to a standby route of ours, tf_link_sparse_failed_over cannot recognize a failover. */
static bool is_ambiguous(const tf_link *link)
{
    bool any = false;
    for (const tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
            any = any || (tf_link_standby_holds(leg, (tf_route)i) &&
                          link->bond->recv.news - leg->received[i].lately <= REPLY_SEGMENTS);
        }
    }
    return any;
}

/* `sent` counts what the route has carried. */
static bool may_defer_ack(const tf_link *link, tf_route route, uint64_t sent)
{
    const tf_link_ring *ring = &link->bond->ring;
    /* in a small window, an unacked reply could block the next message */
    bool wide = ring->max_segments >= TF_WINDOW_SEGMENTS / 2 && ring->max_bytes >= TF_WINDOW_BYTES / 2;
    const tf_link_route *r = &link->routes[route];
    bool measured = r->rtt.samples >= (r->spacing != 0 ? RTT_SAMPLES_SLOW : RTT_SAMPLES) && sent % RTT_REFRESH != 0;
    if (!measured || !wide || !tf_link_sparse_applies(link, route) || link->bond->hurried || is_ambiguous(link)) {
        return false;
    }
    bool is_reply = link->owed[route].units > 0;
    if (tf_link_steady_sends(link, route)) {
        return tf_link_steady_may_defer(link, route, is_reply);
    }
    return is_reply && tf_link_unconfirmed(link, route) == 0 && ring->next - ring->floor <= REPLY_SEGMENTS &&
           ring->bytes <= TF_SEGMENT_DATA_MAX;
}

void tf_link_hurry(tf_link *link, tf_time now)
{
    link->bond->hurried = true;
    if (tf_link_is_busy(link)) {
        tf_link_probe(link, now);
    }
}

bool tf_link_sparse_is_reply(const tf_link *link, size_t room)
{
    return room >= (size_t)2 * TF_PACKET_BASE && may_defer_ack(link, TF_ROUTE_STREAM, link->stream.written);
}

/* Only beside a stream that carries the reply too, and only if no other route brings the peer this packet's ack. */
bool tf_link_sparse_is_reply_packet(const tf_link *link)
{
    const tf_link_datagram *d = &link->datagram;
    return link->bond->config.compact && !d->carrying && d->probes == 0 && link->bond->ring.queued[link->leg.id] == 0 &&
           !link->owed[TF_ROUTE_DATAGRAM].full && may_defer_ack(link, TF_ROUTE_DATAGRAM, d->with_data);
}

static void resume_stall_timer(tf_link_route *r, tf_time now)
{
    if (r->progress_at > now) {
        r->progress_at = r->steady.unacked_since != 0 ? r->steady.unacked_since : now;
    }
}

void tf_link_sparse_doubt_reply(tf_link *link, tf_time now)
{
    tf_link_route *r = &link->routes[TF_ROUTE_DATAGRAM];
    if (link->datagram.last_eliciting > now) {
        link->datagram.last_eliciting -= TF_REPLY_ACK_DELAY;
        resume_stall_timer(r, now);
    }
}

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

void tf_link_sparse_requested(tf_link *link, tf_time now, tf_route route)
{
    tf_link_route *own = &link->routes[route];
    own->copy_lag = own->request_at != 0 && now - own->request_at <= TF_LINK_ACK_DELAY ? now - own->request_at : 0;
    own->request_at = own->request_due = 0;
    tf_link_steady_received(link, now, route);
    if (!tf_link_is_delivering(link, route) || !tf_link_is_sparse(link)) {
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

bool tf_link_sparse_holds_reply(const tf_link *link, tf_route route)
{
    const tf_link_ring *ring = &link->bond->ring;
    return link->routes[route].request_due > link->bond->now &&
           tf_link_ring_bytes_from(ring, tf_link_cursor(link, route, ring)) <= TF_SEGMENT_DATA_MAX;
}

void tf_link_sparse_failed_over(tf_link *link, tf_time now, tf_route route)
{
    for (tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        tf_link_route *r = &leg->routes[TF_ROUTE_STREAM];
        if (r->progress_at > now && r != &link->routes[route] && tf_link_standby_holds(link, route)) {
            resume_stall_timer(r, now);
            tf_link_route_probe(r, now);
            tf_link_stream_tick(leg, now);
        }
        if (tf_link_standby_holds(link, route)) {
            tf_link_sparse_doubt_reply(leg, now);
            tf_link_steady_doubt(leg, now);
        }
    }
}
