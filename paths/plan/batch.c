/* Gathers small messages into fewer packets when the last uplink is too narrow for them. Headers and acks are most of
 * their bytes, so both copies often fit then. The queue may be another program's, so the second copy gives way only
 * if a very long one remains. */
#include "paths/plan/private.h"

#define QUEUE_LEAST (100 * TF_MS)       /* above the jitter of a radio link */
#define STREAM_PARTS 2u                 /* writes in the time of the queue; each also costs TCP's acks */
#define DATAGRAM_PARTS 8u               /* this route brings the first copy, so it adds little to the delay */
#define BATCH_MAX (1 * TF_SECOND)       /* probes and acks wait too */
#define CROWDED_QUEUE TF_SECOND         /* a download rarely keeps as much (scenario thin-rival) */
#define RELAPSE_QUEUE (3 * QUEUE_LEAST) /* suffices if it returns with the second copy */
#define CROWDED_SEGMENTS 8u             /* unacked; fewer cannot be the cause of that queue */
#define CROWDED_SPAN (2 * TF_SECOND)    /* after a mere pause, the queue is gone sooner */
#define REST (30 * TF_SECOND)           /* each new attempt with two copies can delay messages for several seconds */

static bool has_flowing_route(const tf_plan_leg *leg)
{
    return tf_plan_is_flowing(leg, TF_ROUTE_STREAM) || tf_plan_is_flowing(leg, TF_ROUTE_DATAGRAM);
}

bool tf_plan_keeps_backlog(const tf_plan_leg *leg)
{
    return tf_plan_crawls(leg) && leg->plan->reserves_main;
}

bool tf_plan_is_last(const tf_plan_leg *leg)
{
    if (tf_plan_keeps_backlog(leg)) {
        return true;
    }
    if (leg->over_metered && tf_plan_is_flowing(leg, TF_ROUTE_STREAM) && leg->routes[TF_ROUTE_DATAGRAM].reachable) {
        return false; /* the direct route is on another uplink than the circuit (scenario member-pause) */
    }
    for (const tf_plan_leg *other = leg->plan->legs; other != NULL; other = other->next) {
        if (other != leg && has_flowing_route(other)) {
            return false;
        }
    }
    return true;
}

bool tf_plan_has_costly_substitute(const tf_plan_leg *leg)
{
    for (const tf_plan_leg *other = leg->plan->legs; other != NULL; other = other->next) {
        if (other != leg && has_flowing_route(other) && !tf_plan_is_compared(other)) {
            return true;
        }
    }
    return false;
}

static tf_time queue_of(const tf_plan_leg *leg, tf_route route)
{
    const tf_link_rtt *rtt = &leg->routes[route].rtt;
    return rtt->measured ? tf_excess(tf_plan_delay(leg, route), rtt->least) : 0;
}

/* A single copy by itself is cheap, but a circuit has the headers and acks of two links (scenario relayed-thin). */
static bool is_costly(const tf_plan_leg *leg, tf_route route)
{
    if (leg->plan->now < leg->crowding.rests_until) {
        return true; /* the queue has yet to drain */
    }
    if (leg->config->relayed) {
        return tf_plan_has_slot(leg, TF_ROUTE_STREAM) && !leg->has_spare;
    }
    return leg->stream->shares_until != 0 && tf_plan_has_slot(leg, route ^ 1u);
}

static bool may_batch(const tf_plan_leg *leg, tf_route route)
{
    const tf_plan *plan = leg->plan;
    const bool has_flows = plan->now < *leg->flows_until; /* they need prompt acks (scenario flow-rival) */
    if (!is_costly(leg, route) || has_flows || !tf_plan_is_last(leg) || tf_plan_is_loaded(leg)) {
        return false;
    }
    return tf_link_ring_bytes_from(plan->ring, tf_plan_cursor(leg, route, plan->ring)) < TF_SEGMENT_DATA_MAX;
}

/* Scenario thin. */
tf_time tf_plan_batch_until(const tf_plan_leg *leg, tf_route route)
{
    const tf_time stream_queue = queue_of(leg, TF_ROUTE_STREAM);
    if (stream_queue < QUEUE_LEAST || !may_batch(leg, route)) {
        return 0;
    }
    const bool is_stream_alone = !tf_plan_has_slot(leg, TF_ROUTE_DATAGRAM);
    const tf_time queue = is_stream_alone ? stream_queue : tf_time_min(stream_queue, queue_of(leg, TF_ROUTE_DATAGRAM));
    if (queue < QUEUE_LEAST) {
        return 0;
    }
    const bool is_second_copy = route == TF_ROUTE_STREAM && !is_stream_alone;
    const tf_time pause = queue / (is_second_copy ? STREAM_PARTS : DATAGRAM_PARTS);
    return leg->routes[route].last_sent + tf_time_min(pause, BATCH_MAX);
}

/* --- one copy --- */

/* In an outage, the delay grows too, but nothing arrives. */
static bool is_crowded(const tf_plan_leg *leg)
{
    const tf_plan *plan = leg->plan;
    if (plan->ring->next - plan->ring->floor < CROWDED_SEGMENTS || plan->config->fanout || leg->config->relayed) {
        return false;
    }
    const tf_time rested_at = leg->crowding.rests_until;
    const bool is_relapse = rested_at != 0 && plan->now >= rested_at && plan->now < rested_at + REST;
    const tf_time least = is_relapse ? RELAPSE_QUEUE : CROWDED_QUEUE;
    if (queue_of(leg, TF_ROUTE_STREAM) < least || queue_of(leg, TF_ROUTE_DATAGRAM) < least) {
        return false;
    }
    const tf_time heard_at =
        tf_time_max(leg->routes[TF_ROUTE_STREAM].heard_at, leg->routes[TF_ROUTE_DATAGRAM].heard_at);
    return plan->now < heard_at + CROWDED_QUEUE && is_costly(leg, TF_ROUTE_STREAM) && !tf_plan_is_loaded(leg);
}

/* The datagram route returns at once if the stream fails, or if its probes show that only the stream is slow. */
static bool stream_suffices(const tf_plan_leg *leg, unsigned wanted)
{
    const bool has_stream =
        (wanted & tf_plan_route_bit(leg, TF_ROUTE_STREAM)) != 0 && tf_plan_is_working(leg, TF_ROUTE_STREAM);
    const bool is_overtaken = queue_of(leg, TF_ROUTE_STREAM) > 2 * queue_of(leg, TF_ROUTE_DATAGRAM) + CROWDED_QUEUE;
    return has_stream && !is_overtaken && leg->plan->now >= *leg->flows_until && tf_plan_is_last(leg);
}

/* Datagrams alone would cost more than the stream, since they are repeated sooner (scenario thinner). */
unsigned tf_plan_drop_crowded(tf_plan *plan, unsigned wanted)
{
    for (tf_plan_leg *leg = plan->legs; leg != NULL; leg = leg->next) {
        tf_plan_crowding *crowding = &leg->crowding;
        if (!is_crowded(leg)) {
            crowding->since = 0;
        } else if (crowding->since == 0) {
            crowding->since = plan->now;
        } else if (plan->now - crowding->since >= CROWDED_SPAN) {
            crowding->rests_until = plan->now + REST;
        }
        if (plan->now < crowding->rests_until && stream_suffices(leg, wanted)) {
            wanted &= ~tf_plan_route_bit(leg, TF_ROUTE_DATAGRAM);
        }
    }
    return wanted;
}
