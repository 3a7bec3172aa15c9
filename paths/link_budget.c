/* How much the link takes from its user (PROTOCOL.md L18): as much as the best slot, or the best group of slots that
 * share a backlog, can send within its window. */
#include "paths/link_private.h"

#define QUEUE_WAIT_MAX (1500 * TF_MS)
#define PEER_SENDS_SPAN (300 * TF_MS)
/* A little more than a stream writes in one turn. A longer queue would leave the processor's cache before it is sent. */
#define UNSENT_MAX ((size_t)288 * 1024)

size_t tf_link_unconfirmed(const tf_link *link, tf_route route)
{
    return route == TF_ROUTE_STREAM ? link->stream.marks.bytes : link->datagram.cc.in_flight;
}

tf_time tf_link_unconfirmed_since(const tf_link *link, tf_route route)
{
    if (route == TF_ROUTE_STREAM) {
        return tf_link_marks_oldest_at(&link->stream.marks, link->bond->now);
    }
    for (size_t i = 0; i < TF_LINK_GENERATIONS; i++) {
        const tf_link_generation *g = &link->datagram.generations[i];
        if (g->keys == TF_LINK_KEYS_CURRENT && g->sent.oldest != g->sent.next) {
            return tf_link_sent_at(&g->sent, g->sent.oldest)->at;
        }
    }
    return TF_NEVER;
}

tf_flight_sample tf_link_new_sample(const tf_link *link, tf_route route)
{
    const tf_link_route *r = &link->routes[route];
    return (tf_flight_sample){.distance = r->rtt.measured ? r->rtt.least : r->rtt.smoothed,
                              .peer_time = link->ack_times.heard[route],
                              .has_time = link->ack_times.heard_at[route] == link->bond->now,
                              .most_window = tf_link_spacing_window(link, route),
                              .peer_sends = link->bulk_at != 0 && link->bond->now - link->bulk_at < PEER_SENDS_SPAN};
}

bool tf_link_is_congested(const tf_link *link)
{
    const tf_link_route *stream = &link->routes[TF_ROUTE_STREAM];
    bool sends = tf_link_has_backlog(link->bond) && link->stream.shares_until != 0 && stream->outstanding;
    tf_time at = tf_time_max(link->bulk_at, sends ? stream->progress_at : 0);
    return at != 0 && link->bond->now < at + QUEUE_WAIT_MAX;
}

tf_time tf_link_stalls_at(const tf_link *link, tf_route route)
{
    const tf_link_route *own = &link->routes[route];
    const tf_link_route *other = &link->routes[route ^ 1u];
    tf_time from = own->progress_at;
    tf_time span = tf_link_rtt_stall(&own->rtt);
    if (link->bulk_at > from) { /* the acks may be waiting behind the peer's backlog */
        from = tf_time_min(link->bulk_at, from + QUEUE_WAIT_MAX);
    }
    if (tf_link_has_backlog(link->bond)) { /* the round trip grows faster than its estimate */
        span = tf_time_max(span, 2 * tf_route_flight_delay(&own->flight));
        if (link->stream.shares_until != 0 && other->outstanding && other->progress_at > from &&
            route == TF_ROUTE_DATAGRAM) {
            from = tf_time_min(other->progress_at, from + QUEUE_WAIT_MAX);
        }
    }
    return from + span;
}

static size_t window_of(const tf_link *link, tf_route route)
{
    const tf_route_flight *flight = &link->routes[route].flight;
    size_t window = tf_route_flight_window(flight, link->bond->now);
    if (flight->phase == TF_FLIGHT_STARTING) {
        window = (size_t)tf_time_min(window, tf_link_spacing_window(link, route));
    }
    return route == TF_ROUTE_STREAM ? window : (size_t)tf_time_min(window, link->datagram.cc.window + TF_PIECE_MIN);
}

/* Bulk that the budget of a faster route has admitted does not get the margin above the window. */
static bool may_add_bulk(const tf_link *link, tf_route route, size_t waiting)
{
    size_t flight = route == TF_ROUTE_STREAM ? link->stream.bulk_flight : link->datagram.bulk_flight;
    size_t repairs = route == TF_ROUTE_STREAM ? 0 : link->bond->bulk->queued[link->leg.id] * TF_SEGMENT_DATA_MAX;
    bool is_behind = waiting + repairs > 2 * tf_route_flight_piece(&link->routes[route].flight);
    if (route == TF_ROUTE_STREAM && link->bond->now < tf_link_standby_handover(link)) {
        return false;
    }
    return (!is_behind || flight < window_of(link, route)) && flight < tf_link_carrier_limit(link, route);
}

bool tf_link_is_within_limit(const tf_link *link, tf_route route, const tf_link_ring *ring)
{
    size_t waiting = ring == NULL ? 0 : tf_link_ring_bytes_from(ring, tf_link_cursor(link, route, ring));
    size_t unconfirmed = tf_link_unconfirmed(link, route);
    if (ring == &link->bond->ring) {
        size_t bulk = route == TF_ROUTE_STREAM ? link->stream.bulk_flight : link->datagram.bulk_flight;
        unconfirmed = (size_t)tf_excess(unconfirmed, bulk);
    }
    if (ring != NULL && ring->sequence == TF_SEQUENCE_BULK && !may_add_bulk(link, route, waiting)) {
        return false;
    }
    return unconfirmed < tf_route_flight_limit(&link->routes[route].flight, link->bond->now, waiting);
}

static bool is_sending(const tf_link *link, tf_route route)
{
    return tf_link_has_slot(link, route) && tf_link_may_send_data(link, route) && link->routes[route].reachable &&
           !tf_link_spread_yields(link, route);
}

/* An unmetered leg has carried this backlog and is still heard, so it may only seem to have stalled. */
static bool may_be_congested(const tf_link_bond *bond)
{
    bool any = false;
    for (const tf_link *leg = bond->legs; leg != NULL && !leg->leg.metered; leg = leg->next) {
        const tf_link_route *stream = &leg->routes[TF_ROUTE_STREAM];
        tf_time heard = tf_time_max(stream->heard_at, leg->routes[TF_ROUTE_DATAGRAM].heard_at);
        any = any || (tf_link_live_routes(leg) != 0 && tf_link_poor_reason(leg) == NULL &&
                      stream->progress_at > bond->spread.backlog_since && bond->now < heard + QUEUE_WAIT_MAX);
    }
    return any;
}

static size_t room_of_route(const tf_link *link, tf_route route)
{
    if (link->leg.metered && tf_link_has_backlog(link->bond) && may_be_congested(link->bond)) {
        return 0;
    }
    size_t paced = tf_route_flight_paced(&link->routes[route].flight, link->bond->now);
    return (size_t)tf_time_min(paced, tf_excess(window_of(link, route), tf_link_unconfirmed(link, route)));
}

/* The ring's bytes that none of the routes in `ids` has looked at yet, and their repairs. */
static size_t unsent_of(const tf_link_bond *bond, const tf_link_ring *ring, unsigned ids)
{
    size_t repairs = 0;
    uint64_t next = ring->floor;
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
            if ((ids & tf_link_route_bit(leg, route)) != 0) {
                next = tf_time_max(next, tf_link_cursor(leg, route, ring));
                repairs += route == TF_ROUTE_DATAGRAM ? ring->queued[leg->leg.id] * TF_SEGMENT_DATA_MAX : 0;
            }
        }
    }
    return tf_link_ring_bytes_from(ring, next) + repairs;
}

/* The window that the routes in `ids` have free, less the bytes that wait for them. */
static size_t room_of(const tf_link_bond *bond, unsigned ids)
{
    size_t free = 0;
    unsigned sending = 0;
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
            if ((ids & tf_link_route_bit(leg, route)) != 0 && is_sending(leg, route)) {
                free += room_of_route(leg, route);
                sending |= tf_link_route_bit(leg, route);
            }
        }
    }
    free = (size_t)tf_time_min(free, UNSENT_MAX);
    for (const tf_link_ring *ring = &bond->ring; ring != NULL; ring = tf_link_ring_after(bond, ring)) {
        free = (size_t)tf_excess(free, unsent_of(bond, ring, sending));
    }
    return free;
}

/* What the peer's windows allow. Their last part is kept for urgent messages. */
static size_t room_at_peer(const tf_link_bond *bond)
{
    size_t room = SIZE_MAX;
    for (const tf_link_ring *ring = &bond->ring; ring != NULL; ring = tf_link_ring_after(bond, ring)) {
        if (ring->waiting != NULL || ring->next - ring->floor >= ring->max_segments - ring->max_segments / 32) {
            return 0;
        }
        room = (size_t)tf_time_min(room, tf_excess(ring->max_bytes - ring->max_bytes / 32, ring->bytes));
    }
    return room;
}

size_t tf_link_budget_left(const tf_link *link)
{
    const tf_link_bond *bond = link->bond;
    size_t room = 0;
    bool any = false;
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
            if (is_sending(leg, route)) {
                unsigned group = tf_link_has_backlog(bond) ? tf_link_spread_mates(leg, route) : 0;
                room = (size_t)tf_time_max(room, room_of(bond, group | tf_link_route_bit(leg, route)));
                any = true;
            }
        }
    }
    room = any ? room : (size_t)tf_excess(TF_FLIGHT_INITIAL, tf_link_unacked_bytes(bond));
    return (size_t)tf_time_min(room, room_at_peer(bond));
}

bool tf_link_is_nearly_full(const tf_link_bond *bond)
{
    bool all = true;
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
            size_t used = (size_t)tf_time_max(tf_link_unacked_bytes(bond), tf_link_unconfirmed(leg, route));
            size_t window = window_of(leg, route);
            size_t most = window <= (size_t)TF_CWND_INITIAL ? (size_t)tf_time_min(window, TF_FLIGHT_INITIAL) : window;
            all = all && (!is_sending(leg, route) || used >= most / 8 * 5);
        }
    }
    return all;
}

tf_time tf_link_budget_deadline(const tf_link *link)
{
    tf_time due = TF_NEVER;
    for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
        const tf_route_flight *flight = &link->routes[route].flight;
        tf_time at = tf_route_flight_deadline(flight, tf_link_unconfirmed(link, route));
        due = at > link->bond->ticked_at ? tf_time_min(due, at) : due;
    }
    return due;
}

size_t tf_link_piece_size(const tf_link *link)
{
    size_t piece = TF_PIECE_MIN;
    for (const tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
            if (tf_link_is_delivering(leg, route)) {
                piece = (size_t)tf_time_max(piece, tf_route_flight_piece(&leg->routes[route].flight));
            }
        }
    }
    return piece;
}

bool tf_link_is_metered(const tf_link *link)
{
    bool metered = false;
    bool unmetered = false;
    for (const tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        if ((leg->leg.metered || leg->over_metered) && (leg->standby[0].released || leg->standby[1].released)) {
            return true;
        }
        metered = metered || leg->leg.metered;
        unmetered = unmetered || (!leg->leg.metered && tf_link_live_routes(leg) != 0);
    }
    return metered && !unmetered;
}

static void add_route(tf_link_capacity *capacity, const tf_link *leg, tf_route route)
{
    const tf_route_flight *flight = &leg->routes[route].flight;
    unsigned group = tf_link_has_backlog(leg->bond) ? tf_link_spread_mates(leg, route) : 0;
    uint64_t rate = flight->rate;
    uint64_t budget = flight->window;
    for (const tf_link *other = leg->bond->legs; other != NULL; other = other->next) {
        for (tf_route kind = 0; kind < TF_ROUTE_COUNT; kind++) {
            if ((group & tf_link_route_bit(other, kind)) != 0 && tf_link_unconfirmed(other, kind) > TF_PACKET_BASE) {
                rate += other->routes[kind].flight.rate;
                budget += other->routes[kind].flight.window;
            }
        }
    }
    if (rate >= capacity->rate) {
        capacity->rate = rate;
        capacity->budget = budget;
        capacity->queue_delay =
            tf_link_unacked_bytes(leg->bond) > 0 || leg->routes[route].outstanding ? flight->queue : 0;
    }
}

tf_link_capacity tf_link_get_capacity(const tf_link *link)
{
    tf_link_capacity capacity = {.budget = TF_FLIGHT_INITIAL};
    for (const tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
            if (is_sending(leg, route)) {
                add_route(&capacity, leg, route);
            }
            capacity.metered_sent += leg->leg.metered ? leg->stats[route].sent_bytes : 0;
            capacity.metered_received += leg->leg.metered ? leg->received[route].total_bytes : 0;
        }
    }
    return capacity;
}
