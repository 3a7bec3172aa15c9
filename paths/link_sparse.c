/* Tells sparse and steady traffic from dense, and saves probes while a route is healthy (PROTOCOL.md L13): a sent segment
 * counts as a probe, and a receiver probes only when it has a reason for doubt. */
#include "paths/link_private.h"

#define SETTLING (1 * TF_SECOND) /* a route that has just come up is probed and acked in full */
/* In place of TF_SPARSE_SPACING: 200 requests and replies a second on two routes. */
#define SMALL_SPACING (11 * TF_MS / 10)
#define RTT_SAMPLES_RECEIVER 8u
#define GAP_STEADY (150 * TF_MS)
#define GAP_MAX (1 * TF_SECOND) /* after so long a pause, it takes eight messages or more to be steady again */
#define GAP_PARTS 4u
#define COUNTS_EVERY 16u /* packets; the peer reports what has become of its copies */

static void note_gap(tf_link_cadence *cadence, tf_time now)
{
    tf_time gap = now - cadence->at;
    if (gap >= GAP_MAX / 2) {
        cadence->gap = GAP_MAX;
    } else if (gap > 0) {
        cadence->gap = cadence->gap - cadence->gap / GAP_PARTS + gap / GAP_PARTS;
    }
    cadence->at = now;
}

static bool is_steady(const tf_link *link, const tf_link_cadence *cadence)
{
    return cadence->gap != 0 && cadence->gap < GAP_STEADY && link->bond->now - cadence->at < GAP_MAX / 2;
}

bool tf_link_sends_steadily(const tf_link *link, tf_route route)
{
    return is_steady(link, &link->routes[route].data_out);
}

bool tf_link_receives_steadily(const tf_link *link, tf_route route)
{
    return is_steady(link, &link->routes[route].data_in);
}

bool tf_link_is_sparse(const tf_link *link)
{
    return link->bond->config.sparse && link->bond->load_until <= link->bond->now + TF_SPARSE_BURST * TF_SPARSE_SPACING;
}

bool tf_link_sparse_applies(const tf_link *link, tf_route route)
{
    const tf_link_route *r = &link->routes[route];
    tf_time settling = tf_link_sends_steadily(link, route) ? TF_PROBE_MIN : SETTLING; /* data then tests it often */
    return tf_link_is_sparse(link) && r->verdict == TF_VERDICT_UP && r->unanswered == 0 &&
           link->bond->now - r->since >= settling;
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
                    tf_plan_has_backlog(&link->bond->plan) || tf_plan_has_unacked_bulk(&link->bond->plan);
    add_load(link->bond, is_large ? TF_SPARSE_SPACING : SMALL_SPACING);
    /* a receiver has only probes to measure by, and its timeouts depend on the result */
    bool only_receives = tf_link_receives_steadily(link, route) && !tf_link_sends_steadily(link, route);
    bool needs_samples = only_receives && link->routes[route].rtt.samples < RTT_SAMPLES_RECEIVER;
    if (tf_link_sparse_applies(link, route) && !needs_samples) {
        link->routes[route].unprobed = true;
    } else {
        tf_link_route_traffic(&link->routes[route]);
    }
}

/* On average, the probe comes as soon after an outage as a regular one would. */
void tf_link_sparse_received(tf_link *link, tf_time now, tf_route route)
{
    tf_link_route *r = &link->routes[route];
    note_gap(&r->data_in, now);
    r->silent_at = 0;
    if (tf_link_receives_steadily(link, route) && tf_link_sparse_applies(link, route)) {
        r->silent_at = now + r->data_in.gap + tf_link_rtt_probe(&r->rtt) / 2;
    }
}

void tf_link_sparse_sent(tf_link *link, tf_time now, tf_route route, bool is_deferred)
{
    tf_link_route *r = &link->routes[route];
    note_gap(&r->data_out, now);
    bool has_probe = r->probing || r->traffic || r->awaits_ack;
    if (!is_deferred && !has_probe && tf_link_sparse_applies(link, route)) {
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

/* Whether a PING suggests that our acks are being lost. */
static bool is_complaint(const tf_link *link, tf_time now, tf_route route)
{
    const tf_link_route *r = &link->routes[route];
    if (!tf_link_sends_steadily(link, route) && !tf_link_receives_steadily(link, route)) {
        bool is_keepalive = now - link->bond->data_at > link->bond->config.peer_keepalive / 4 * 3;
        return !is_keepalive;
    }
    /* with traffic in every round trip, each PING would cause another, so only a repeat counts */
    tf_time interval = tf_link_rtt_probe(&r->rtt);
    tf_time gap = now - r->pinged_at;
    return gap > interval / 4 * 3 && gap < 2 * interval;
}

void tf_link_sparse_pinged(tf_link *link, tf_time now, tf_route route)
{
    tf_link_route *r = &link->routes[route];
    if (r->unprobed && !r->probing && tf_link_route_is_live(r) && is_complaint(link, now, route)) {
        tf_link_route_probe(r, now);
    }
    r->pinged_at = now;
}

void tf_link_sparse_doubt(tf_link *link, tf_time now)
{
    for (tf_link_route *r = link->routes; r < link->routes + TF_ROUTE_COUNT; r++) {
        if (r->silent_at != 0 && !r->probing && now - r->data_in.at > 2 * r->data_in.gap) {
            tf_link_route_probe(r, now);
        }
    }
}

bool tf_link_sparse_omits_link_ack(const tf_link *link, tf_route route)
{
    const tf_link_owed *owed = &link->owed[route];
    return route == TF_ROUTE_DATAGRAM && !owed->now && !owed->full && link->datagram.with_data % COUNTS_EVERY != 0 &&
           link->received[TF_ROUTE_STREAM].lately == link->bond->recv.news &&
           tf_link_sends_steadily(link, TF_ROUTE_STREAM) && tf_link_sparse_applies(link, TF_ROUTE_STREAM);
}
