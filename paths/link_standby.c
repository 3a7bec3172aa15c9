/* Applies the plan: starts the routes that get a slot, hands over what a failed one held, and sends the probes. A route
 * without a slot is on standby, which the peer need not know (link_watch.c). */
#include "paths/link_private.h"

bool tf_link_standby_is_idle(const tf_link *link, tf_route route)
{
    bool metered = tf_time_max(link->bond->config.keepalive, link->bond->config.peer_keepalive) > TF_KEEPALIVE;
    metered = metered || tf_plan_route_is_metered(&link->plan, route);
    return tf_plan_holds(&link->plan, route) && (metered || tf_link_is_sparse(link));
}

void tf_link_give(tf_link *link, tf_route route, tf_link_entry *entry)
{
    if ((entry->given & tf_plan_route_bit(&link->plan, route)) == 0) {
        entry->given_ms = (uint16_t)(link->bond->now / TF_MS);
    }
    entry->given |= (uint8_t)tf_plan_route_bit(&link->plan, route);
}

/* A new slot begins with what is unacked now: what was acked meanwhile was never meant for it. */
static void change_slot(tf_link *link, tf_time now, tf_route route, const tf_plan_changes *changes)
{
    unsigned bit = tf_plan_route_bit(&link->plan, route);
    if ((changes->granted & bit) != 0) {
        tf_link_flow_take_over(link, route, changes->granted);
        for (const tf_link_ring *ring = &link->bond->ring; ring != NULL; ring = ring->after) {
            link->cursors[ring->sequence].next[route] = tf_plan_cursor(&link->plan, route, ring);
        }
    }
    if (((changes->granted | changes->withdrawn) & bit) != 0) {
        tf_link_stream_outstanding(link, now);
    }
}

static void send_probes(tf_link *link, tf_time now)
{
    for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
        unsigned bit = tf_plan_route_bit(&link->plan, route);
        if ((link->bond->plan.probes & bit) != 0) {
            link->bond->plan.probes &= ~bit;
            tf_link_route_probe(&link->routes[route], now);
        }
    }
}

/* The stream decides whether their shared uplink is contested. Each route would take the other for a rival
 * (scenario rival-deep). */
static void follow_stream(tf_link *link)
{
    const tf_route_flight *stream = &link->routes[TF_ROUTE_STREAM].flight;
    tf_route_flight *own = &link->routes[TF_ROUTE_DATAGRAM].flight;
    if (link->stream.shares_until != 0 && tf_plan_has_backlog(&link->bond->plan) &&
        tf_plan_is_delivering(&link->plan, TF_ROUTE_STREAM) && tf_route_flight_is_contested(stream) &&
        (own->base < stream->base / 2 || own->window < stream->window / 2) && !tf_plan_is_throttled(&link->plan)) {
        tf_route_flight_join(own, stream);
    }
}

/* A stream that takes a backlog over from the datagram route of its uplink continues at that route's rate (scenario
 * spare-stalls). */
static void hand_over_window(tf_link *link)
{
    tf_route_flight *stream = &link->routes[TF_ROUTE_STREAM].flight;
    const tf_route_flight *datagram = &link->routes[TF_ROUTE_DATAGRAM].flight;
    const bool is_handed_over = link->datagram.bulk_flight > 0 && link->stream.bulk_flight == 0 &&
                                tf_plan_reason(&link->plan, TF_ROUTE_DATAGRAM) == TF_REASON_SHARED;
    if (is_handed_over && link->stream.shares_until != 0 && stream->window < datagram->window) {
        tf_route_flight_inherit(stream, datagram);
    }
}

static void choose_keepalive(tf_link *link)
{
    const bool is_short = link->keeps_mapping && !tf_plan_holds(&link->plan, TF_ROUTE_DATAGRAM);
    const tf_time agreed = link->bond->config.keepalive;
    const tf_time usual = link->leg.keepalive != 0 ? tf_time_min(link->leg.keepalive, agreed) : agreed;
    link->routes[TF_ROUTE_STREAM].keepalive = usual;
    link->routes[TF_ROUTE_DATAGRAM].keepalive = is_short ? tf_time_min(usual, TF_MAPPING_KEEPALIVE) : usual;
}

void tf_link_keep_mapping(tf_link *link, tf_time now, bool keeps)
{
    tf_link_enter(link, now);
    link->keeps_mapping = keeps;
    choose_keepalive(link);
}

void tf_link_replan(tf_link *link, tf_time now)
{
    tf_link_bond *bond = link->bond;
    const tf_plan_changes changes = tf_plan_update(&bond->plan);
    for (tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        send_probes(leg, now);
        change_slot(leg, now, TF_ROUTE_STREAM, &changes);
        change_slot(leg, now, TF_ROUTE_DATAGRAM, &changes);
        if (changes.distrusted != 0) {
            tf_link_stream_take_over(leg);
            tf_link_datagram_take_over(leg);
        }
        follow_stream(leg);
        hand_over_window(leg);
        tf_link_flow_update(leg);
    }
    if (tf_plan_has_backlog(&bond->plan)) {
        tf_plan_note_backlog(&bond->plan);
    }
    for (tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        tf_link_datagram_set_carrying(leg, now, !changes.has_stream);
        tf_link_move_resume(leg, now);
        choose_keepalive(leg);
    }
}

static void measure(tf_link *link, tf_time now)
{
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        tf_link_route *route = &link->routes[i];
        bool may_rest = tf_plan_holds(&link->plan, (tf_route)i) ||
                        (link->plan.uplink != 0 && tf_plan_has_backlog(&link->bond->plan));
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
        tf_plan_quality_measure(&leg->plan, now);
        send_probes(leg, now);
    }
}
