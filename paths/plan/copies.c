/* Decides which second copies are left out for lack of room: the datagram route's copies of segments, and the stream's
 * copies of forwarded datagrams (PROTOCOL.md L15). */
#include "paths/plan/private.h"

#define URGENT_MAX ((size_t)TF_CWND_INITIAL) /* may go as one burst */
#define CROWD_BYTES 4096u                    /* unconfirmed; a thinner flow has not caused the queue */
#define CROWD_TIME (5 * TF_MS)               /* a queue stands after so long */
#define ALONE_MIN (4 * TF_SECOND) /* the stream then sends no copies for so long, twice as long each further time */
#define ALONE_MAX (64 * TF_SECOND)

/* --- segments --- */

/* The stream's copy of these segments may wait behind bulk in the kernel, so the datagram copy is not held back. */
static bool overtakes_bulk(const tf_plan_leg *leg, const tf_link_ring *ring)
{
    return ring == leg->plan->ring && (tf_plan_has_unacked_bulk(leg->plan) || tf_plan_has_bulk_in_flight(leg));
}

/* Such a copy may exceed the congestion window and the pace (scenario policer-slow). */
bool tf_plan_is_urgent(const tf_plan_leg *leg, const tf_link_ring *ring)
{
    const tf_link_datagram *d = leg->datagram;
    return overtakes_bulk(leg, ring) && d->cc.in_flight < d->bulk_flight + tf_size_min(d->cc.window, URGENT_MAX);
}

bool tf_plan_sheds(const tf_plan_leg *leg, const tf_link_ring *ring, const tf_link_entry *entry)
{
    bool has_waited = leg->plan->now >= tf_time_max(entry->queued_at, leg->datagram->held_until) + TF_COPY_WAIT;
    bool is_with_stream = (entry->given & leg->plan->spread.trusted & tf_plan_route_bit(leg, TF_ROUTE_STREAM)) != 0;
    bool may_shed = has_waited && !leg->datagram->carrying && !overtakes_bulk(leg, ring);
    return tf_plan_leaves(leg, TF_ROUTE_DATAGRAM, ring, entry) || (may_shed && is_with_stream);
}

/* Test: link_what_was_shed_does_not_wait_for_a_slow_stream. */
tf_time tf_plan_shed_until(const tf_plan_leg *leg, const tf_link_ring *ring, const tf_link_entry *entry)
{
    if (tf_plan_leaves(leg, TF_ROUTE_DATAGRAM, ring, entry)) {
        return TF_NEVER;
    }
    return entry->queued_at + 4 * leg->routes[TF_ROUTE_DATAGRAM].rtt.smoothed + TF_COPY_OVERDUE;
}

/* A route that begins to carry repeats these itself. Test: datagram_carries_what_was_shed_when_the_stream_ends. */
bool tf_plan_takes_over(const tf_plan_leg *leg, const tf_link_entry *entry)
{
    const tf_plan *plan = leg->plan;
    bool spreads = plan->config->bond || leg->uplink != 0 || leg->datagram->carrying || plan->lag.routes != 0;
    return spreads && (entry->given & plan->spread.trusted) == 0;
}

/* --- flows --- */

const tf_plan_leg *tf_plan_flow_mate(const tf_plan_leg *leg, tf_route *route)
{
    if (leg->uplink == 0) {
        *route = TF_ROUTE_DATAGRAM;
        return leg->stream->shares_until != 0 && tf_plan_is_delivering(leg, TF_ROUTE_DATAGRAM) ? leg : NULL;
    }
    const tf_plan_leg *leader = tf_plan_leader(leg, route);
    return leader == leg && *route == TF_ROUTE_STREAM ? NULL : leader;
}

/* A stream's delay includes that of its acks. */
static bool sees_queue(const tf_plan_leg *leg, tf_route route)
{
    return route == TF_ROUTE_STREAM ? leg->routes[route].flight.queue > TF_LINK_ACK_DELAY
                                    : tf_plan_shows_queue(&leg->routes[route].rtt);
}

void tf_plan_crowding_update(tf_plan_leg *leg)
{
    tf_plan_crowding *c = &leg->crowding;
    tf_time now = leg->plan->now;
    if (leg->plan->flows == NULL || leg->plan->flows->first == NULL) {
        *c = (tf_plan_crowding){.clear_at = now};
        return;
    }
    tf_route kind = TF_ROUTE_DATAGRAM;
    const tf_plan_leg *mate = tf_plan_flow_mate(leg, &kind);
    if (mate == NULL || !sees_queue(mate, kind) || tf_plan_unconfirmed(mate, kind) < CROWD_BYTES) {
        c->clear_at = now;
    } else if (now - c->clear_at >= CROWD_TIME && now >= c->until) {
        c->span = now - c->until < ALONE_MAX ? tf_time_min(tf_time_max(2 * c->span, ALONE_MIN), ALONE_MAX) : ALONE_MIN;
        c->until = now + c->span;
    }
    c->stream_rests = mate != NULL && now < c->until;
}
