/* Allows for the queues of backlogs, in both directions, when a route is measured or judged. */
#include "paths/link_private.h"

#define PEER_SENDS_SPAN (300 * TF_MS)

tf_flight_sample tf_link_new_sample(const tf_link *link, tf_route route)
{
    const tf_link_route *r = &link->routes[route];
    return (tf_flight_sample){.distance = r->rtt.measured ? r->rtt.least : r->rtt.smoothed,
                              .peer_time = link->ack_times.heard[route],
                              .has_time = link->ack_times.heard_at[route] == link->bond->now,
                              .outer_rtt = route == TF_ROUTE_STREAM ? link->plan.outer_rtt : 0,
                              .most_window = tf_plan_start_window(&link->plan, route),
                              .peer_sends = link->bulk_at != 0 && link->bond->now - link->bulk_at < PEER_SENDS_SPAN};
}

bool tf_link_is_congested(const tf_link *link)
{
    const tf_link_route *stream = &link->routes[TF_ROUTE_STREAM];
    bool sends = tf_plan_has_backlog(&link->bond->plan) && link->stream.shares_until != 0 && stream->outstanding;
    tf_time at = tf_time_max(link->bulk_at, sends ? stream->progress_at : 0);
    return at != 0 && link->bond->now < at + TF_QUEUE_WAIT_MAX;
}

tf_time tf_link_stalls_at(const tf_link *link, tf_route route)
{
    const tf_link_route *own = &link->routes[route];
    const tf_link_route *other = &link->routes[route ^ 1u];
    tf_time from = own->progress_at;
    tf_time span = tf_link_rtt_stall(&own->rtt);
    if (link->bulk_at > from) { /* the acks may be waiting behind the peer's backlog */
        from = tf_time_min(link->bulk_at, from + TF_QUEUE_WAIT_MAX);
    }
    if (tf_plan_has_backlog(&link->bond->plan)) { /* the round trip grows faster than its estimate */
        span = tf_time_max(span, 2 * tf_route_flight_delay(&own->flight));
        if (link->stream.shares_until != 0 && other->outstanding && other->progress_at > from &&
            route == TF_ROUTE_DATAGRAM) {
            from = tf_time_min(other->progress_at, from + TF_QUEUE_WAIT_MAX);
        }
    }
    return from + span;
}
