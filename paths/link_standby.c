/* A route without a slot is on standby. It takes our segments as soon as link_slots.c wants it, and goes back some time
 * after it is no longer wanted. The peer need not know of it (link_watch.c). */
#include "paths/link_private.h"

#define HANDOVER_MAX (400 * TF_MS) /* the datagram route may be throttled */

bool tf_link_standby_holds(const tf_link *link, tf_route route)
{
    if (!tf_link_may_send_data(link, route)) { /* it has only acks to carry, for the other route of its leg */
        return link->bond->config.copies != 0 && !link->standby[route ^ 1u].released;
    }
    return !link->standby[route].released;
}

bool tf_link_has_slot(const tf_link *link, tf_route route)
{
    return link->standby[route].released && tf_link_route_is_live(&link->routes[route]);
}

bool tf_link_standby_is_idle(const tf_link *link, tf_route route)
{
    bool metered = tf_time_max(link->bond->config.keepalive, link->bond->config.peer_keepalive) > TF_KEEPALIVE;
    return tf_link_standby_holds(link, route) && (metered || link->leg.metered || tf_link_is_sparse(link));
}

bool tf_link_is_flowing(const tf_link *link, tf_route route)
{
    bool transport = route == TF_ROUTE_STREAM ? link->stream.up : link->routes[route].reachable;
    return tf_link_may_send_data(link, route) && transport && link->routes[route].shown == TF_VERDICT_UP;
}

bool tf_link_is_delivering(const tf_link *link, tf_route route)
{
    return link->standby[route].released && tf_link_is_flowing(link, route);
}

/* It begins with what is unacked now: what was acked meanwhile was never meant for it. */
static void release(tf_link *link, tf_time now, tf_route route)
{
    tf_link_flow_take_over(link, route);
    link->standby[route].released = true;
    if (route == TF_ROUTE_STREAM) {
        link->stream.released_at = now;
    }
    for (const tf_link_ring *ring = &link->bond->ring; ring != NULL; ring = tf_link_ring_after(link->bond, ring)) {
        link->cursors[ring->sequence].next[route] = tf_link_cursor(link, route, ring);
    }
    tf_link_stream_outstanding(link, now);
}

static void update(tf_link *link, tf_time now, tf_route route, bool wanted)
{
    tf_link_standby *standby = &link->standby[route];
    if (wanted) {
        standby->back_at = TF_NEVER;
        if (!standby->released) {
            release(link, now, route);
        }
    } else if (standby->released && standby->back_at == TF_NEVER) {
        standby->back_at = now + TF_STANDBY_BACK;
    } else if (standby->back_at <= now) {
        standby->back_at = TF_NEVER;
        standby->released = false;
        tf_link_stream_outstanding(link, now);
    }
}

void tf_link_standby_update(tf_link *link, tf_time now)
{
    tf_link_quality_update(link->bond, now);
    unsigned wanted = tf_link_slots_wanted(link->bond);
    for (tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
            update(leg, now, (tf_route)i, (wanted >> tf_link_route_id(leg, i) & 1u) != 0);
        }
    }
}

static void measure(tf_link *link, tf_time now)
{
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        tf_link_route *route = &link->routes[i];
        bool may_rest =
            tf_link_standby_holds(link, (tf_route)i) || (link->uplink != 0 && tf_link_has_backlog(link->bond));
        if (may_rest && tf_link_route_is_live(route) && !route->probing &&
            !tf_link_standby_is_idle(link, (tf_route)i) && now - route->probe_at >= TF_STANDBY_PROBE) {
            tf_link_route_probe(route, now);
        }
    }
}

void tf_link_standby_measure(tf_link *link, tf_time now)
{
    for (tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        measure(leg, now);
        tf_link_quality_measure(leg, now);
    }
}

/* A stream that starts behind the bulk of its own datagram route would take that queue for the length of the path. */
tf_time tf_link_standby_handover(const tf_link *link)
{
    bool is_behind = link->datagram.bulk_flight > 0 && link->stream.shares_until != 0 &&
                     tf_link_is_delivering(link, TF_ROUTE_DATAGRAM);
    return is_behind && !tf_link_lag_needs_both(link) ? link->stream.released_at + HANDOVER_MAX : 0;
}

tf_time tf_link_standby_deadline(const tf_link *link)
{
    tf_time due = tf_link_quality_deadline(link);
    if (tf_link_standby_handover(link) > link->bond->ticked_at) {
        due = tf_time_min(due, tf_link_standby_handover(link));
    }
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        due = tf_time_min(due, link->standby[i].back_at);
        due = tf_time_min(due, tf_link_slots_deadline(link, (tf_route)i));
    }
    return due;
}
