/* The present delay of small messages on a route. A round trip is known only when its ack arrives, which can take many
 * seconds on a slow path, so this also counts the time for which data has waited. It keeps no state. */
#include "paths/plan/private.h"

#define DRAIN_MAX (30 * TF_SECOND)  /* for 60 kB at 16 kbit/s; the uplink may also have failed in one direction */
#define SILENCE_MAX (3 * TF_SECOND) /* the peer probes a route that is down more often */
#define SMALL_SEGMENT (TF_SEGMENT_DATA_MAX / 3) /* a backlog fills its segments */

static tf_time stream_age(const tf_plan_leg *leg)
{
    const tf_link_marks *marks = &leg->stream->marks;
    for (size_t i = 0; i < marks->count; i++) {
        const tf_link_mark *mark = &marks->marks[(marks->first + i) % TF_LINK_MARKS];
        if (mark->flight != 0) {
            return (uint32_t)((uint32_t)leg->plan->now - mark->sent_at);
        }
    }
    return 0;
}

static tf_time datagram_age(const tf_plan_leg *leg)
{
    for (size_t i = 0; i < TF_LINK_GENERATIONS; i++) {
        const tf_link_generation *g = &leg->datagram->generations[i];
        for (uint64_t n = g->sent.oldest; g->keys == TF_LINK_KEYS_CURRENT && n != g->sent.next; n++) {
            const tf_link_sent_packet *packet = tf_link_sent_at(&g->sent, n);
            if (packet->open && packet->data && !packet->reply) {
                return leg->plan->now - packet->at;
            }
        }
    }
    return 0;
}

/* Data whose ack the peer may defer does not count. */
static tf_time measured_delay(const tf_plan_leg *leg, tf_route route)
{
    const tf_time age = route == TF_ROUTE_STREAM ? stream_age(leg) : datagram_age(leg);
    return tf_time_max(age, leg->routes[route].rtt.latest);
}

/* A route whose acks are all deferred measures nothing, so it takes the delay of the other route on its uplink. */
tf_time tf_plan_delay(const tf_plan_leg *leg, tf_route route)
{
    const tf_time own = measured_delay(leg, route);
    const tf_route other = route ^ 1u;
    const bool has_mate =
        leg->stream->shares_until != 0 && tf_plan_is_working(leg, other) && tf_plan_has_slot(leg, other);
    if (!has_mate || !leg->routes[route].outstanding) {
        return own;
    }
    const tf_time waited = tf_excess(leg->plan->now, tf_plan_unconfirmed_since(leg, route));
    return tf_time_max(own, tf_time_min(measured_delay(leg, other), waited));
}

/* Repeats and probes can fill the queue, so that TCP pauses for a long time. The peer's packets then show that the uplink
 * is still there (scenario default-crawling-download). */
tf_time tf_plan_crawls_until(const tf_plan_leg *leg)
{
    const tf_link_config *config = leg->plan->config;
    const tf_time until = leg->routes[TF_ROUTE_STREAM].crawls_until;
    if (until == 0 || !tf_plan_is_compared(leg) || config->max_delay != 0 || !config->bulk) {
        return 0;
    }
    const tf_time heard_at =
        tf_time_max(leg->routes[TF_ROUTE_STREAM].heard_at, leg->routes[TF_ROUTE_DATAGRAM].heard_at);
    return tf_time_max(until, tf_time_min(until + DRAIN_MAX, heard_at + SILENCE_MAX));
}

bool tf_plan_crawls(const tf_plan_leg *leg)
{
    return leg->plan->now < tf_plan_crawls_until(leg);
}

bool tf_plan_is_loaded(const tf_plan_leg *leg)
{
    const tf_plan *plan = leg->plan;
    const uint64_t segments = plan->ring->next - plan->ring->floor;
    const bool sends_bulk = tf_plan_has_unacked_bulk(plan) || tf_plan_has_bulk_in_flight(leg);
    const bool sends_large = plan->ring->bytes > TF_SEGMENT_DATA_MAX + segments * SMALL_SEGMENT;
    const bool receives_bulk = plan->now < leg->quality.bulk_until;
    const bool receives_large = *leg->bulk_at != 0 && plan->now < *leg->bulk_at + TF_QUEUE_WAIT_MAX;
    return sends_bulk || sends_large || receives_bulk || receives_large;
}
