/* With `fanout`, every slot sends every segment (PROTOCOL.md L19). A segment that one route gets acked is lost to the
 * other, so these rules keep the two routes of an uplink level. Neither waits for one that is throttled or dead. */
#include "paths/plan/private.h"

#define JOIN_TRIPS 2u             /* in which both ends validate the datagram route */
#define JOIN_SLACK (50 * TF_MS)   /* for busy processors */
#define JOIN_WAIT_MAX TF_SECOND   /* the most that blocked UDP may cost a new session */
#define PACE_SILENCE (50 * TF_MS) /* outlasts a delayed ack */

tf_time tf_plan_join_ends(const tf_plan *plan)
{
    if (!plan->config->fanout || plan->config->send_data != TF_ROUTES_BOTH) {
        return 0;
    }
    tf_time rtt = 0;
    for (const tf_plan_leg *leg = plan->legs; leg != NULL; leg = leg->next) {
        if (leg->config->relayed || tf_link_route_is_live(&leg->routes[TF_ROUTE_DATAGRAM])) {
            return 0;
        }
        rtt = tf_time_max(rtt, leg->routes[TF_ROUTE_STREAM].large_rtt);
    }
    return plan->started_at + tf_time_min(JOIN_TRIPS * rtt + JOIN_SLACK, JOIN_WAIT_MAX);
}

/* The leg whose route of the other kind delivers on the same uplink, or NULL. A direct route pairs with a circuit. */
static const tf_plan_leg *find_partner(const tf_plan_leg *leg, tf_route route)
{
    if (!leg->config->relayed) {
        return leg->stream->shares_until != 0 && tf_plan_is_delivering(leg, route ^ 1u) ? leg : NULL;
    }
    if (route == TF_ROUTE_STREAM || leg->uplink == 0) {
        return NULL; /* a circuit has no congestion control but its window */
    }
    for (const tf_plan_leg *other = leg->plan->legs; other != NULL; other = other->next) {
        if (other->uplink == leg->uplink && !other->spans && tf_plan_is_delivering(other, TF_ROUTE_STREAM)) {
            return other;
        }
    }
    return NULL;
}

/* The window of the route that leads already limits their common queue. A second window would keep the other route
 * behind until its segments were acked. Its own congestion control still applies (scenario fanout-lte). */
bool tf_plan_follows(const tf_plan_leg *leg, tf_route route, const tf_link_ring *ring)
{
    const tf_plan_leg *partner = leg->plan->config->fanout ? find_partner(leg, route) : NULL;
    return partner != NULL && tf_plan_cursor(leg, route, ring) < tf_plan_cursor(partner, route ^ 1u, ring);
}

/* Datagrams that ran ahead of a healthy stream would take its share of the uplink, above all with Linux's BBR. */
bool tf_plan_stream_sets_pace(const tf_plan_leg *leg)
{
    const tf_plan_leg *partner = find_partner(leg, TF_ROUTE_DATAGRAM);
    if (partner == NULL || leg->plan->now >= partner->stream->timed_at + PACE_SILENCE) {
        return false;
    }
    if (leg->config->relayed) { /* without a queue on the uplink, the relay is what limits the circuit */
        return tf_plan_shows_queue(&leg->routes[TF_ROUTE_DATAGRAM].rtt);
    }
    return !tf_plan_is_throttled(leg);
}
