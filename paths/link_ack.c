/* Link acks (what segments we hold, and what came by each route) and packet acks: when they are owed, what they say, and
 * what one of the peer's does. Both go by both routes, so that a hole in one direction of one route stops nothing.
 * link_sparse.c decides when one route is enough. */
#include "paths/link_private.h"

#define RECORD_ACK_DELAY (100 * TF_MS)
#define RESTING_ACK_DELAY (250 * TF_MS)
#define LOCAL_RTT (1 * TF_MS) /* no radio link is this short */
#define LOCAL_PACKETS 16u     /* half of the initial congestion window */

static unsigned units_due(tf_route route)
{
    return route == TF_ROUTE_STREAM ? TF_LINK_ACK_SEGMENTS : TF_LINK_ACK_PACKETS;
}

static bool has_transport(const tf_link *link, tf_route route)
{
    if (route == TF_ROUTE_STREAM) {
        return link->stream.up;
    }
    for (size_t i = 0; i < TF_LINK_GENERATIONS; i++) {
        tf_link_keys keys = link->datagram.generations[i].keys;
        if (keys == TF_LINK_KEYS_CURRENT || keys == TF_LINK_KEYS_UNCONFIRMED) {
            return true;
        }
    }
    return false;
}

/* By a route that is down acks go only when there is no better one. */
static bool is_usable(const tf_link *link, tf_route route)
{
    if (!has_transport(link, route)) {
        return false;
    }
    bool any_live = false;
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        any_live = any_live || tf_link_route_is_live(&link->routes[i]);
    }
    return link->routes[route].verdict != TF_VERDICT_DOWN || !any_live;
}

/* Our backlog goes by the stream alone, and little comes back. The next record can carry the acks of both routes. */
static bool waits_for_record(const tf_link *link)
{
    return tf_plan_yields(&link->plan, TF_ROUTE_DATAGRAM) &&
           (link->bond->plan.spread.trusted & tf_plan_route_bit(&link->plan, TF_ROUTE_STREAM)) != 0 &&
           link->bond->now - link->bulk_at >= RESTING_ACK_DELAY;
}

/* How long the ack by `route` may wait for what came by `came_by`. */
static tf_time ack_delay(const tf_link *link, tf_route came_by, tf_route route)
{
    /* the peer sends a backlog once to spare the uplink, so the idle route repeats the acks less often */
    bool rests = route != came_by && link->stream.shares_until != 0 && link->bulk_at == link->bond->now &&
                 link->bond->now - link->received[route].last_at >= RESTING_ACK_DELAY;
    return rests ? RESTING_ACK_DELAY : TF_LINK_ACK_DELAY;
}

static bool is_local(const tf_link *link)
{
    const tf_link_rtt *rtt = &link->routes[TF_ROUTE_DATAGRAM].rtt;
    return link->stream.shares_until != 0 && rtt->measured && rtt->least < LOCAL_RTT &&
           is_usable(link, TF_ROUTE_DATAGRAM);
}

static bool has_brought_all(const tf_link *link, const tf_link_recv *recv, tf_sequence sequence)
{
    return recv == NULL ||
           (recv->held_segments == recv->whole - recv->floor && link->stream.brought_below[sequence] >= recv->whole);
}

/* On a local network, waking the peer for an ack costs more than the burst itself. While the stream keeps up, nothing
 * depends on the ack of the copies, so it waits for the reply. This is decided after both sockets have been read. */
static bool has_packets_due(const tf_link *link)
{
    const bool is_level = has_brought_all(link, &link->bond->recv, TF_SEQUENCE_MAIN) &&
                          has_brought_all(link, link->bond->bulk_recv, TF_SEQUENCE_BULK);
    return link->owed[TF_ROUTE_DATAGRAM].units >= (is_level ? LOCAL_PACKETS : TF_LINK_ACK_PACKETS);
}

void tf_link_ack_owe(tf_link *link, tf_time now, tf_route route, unsigned units, bool at_once)
{
    tf_link_owed *own = &link->owed[route];
    if (!at_once && waits_for_record(link)) {
        const tf_route_flight *flight = &link->routes[TF_ROUTE_STREAM].flight;
        tf_time next_record = tf_route_flight_time(flight, tf_route_flight_piece(flight)) + TF_GRANULARITY;
        link->owed[TF_ROUTE_STREAM].full = true;
        tf_link_ack_owe_by(link, TF_ROUTE_STREAM, now + tf_time_max(tf_time_min(next_record, RECORD_ACK_DELAY), TF_LINK_ACK_DELAY));
        return;
    }
    own->units += units;
    bool due = at_once || (own->units >= units_due(route) && !(route == TF_ROUTE_DATAGRAM && is_local(link)));
    bool elsewhere = due && !is_usable(link, route);
    /* a packet out of order or a probe soon after traffic, unlike a keepalive, suggests loss on this route */
    bool doubted = at_once && now - link->bond->data_at < TF_REDUNDANCY_SPAN && !tf_plan_holds(&link->plan, route);
    bool alone = tf_link_sparse_applies(link, route) && !doubted;
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        tf_link_owed *owed = &link->owed[i];
        if (i != (size_t)route && !elsewhere && (alone || tf_plan_holds(&link->plan, (tf_route)i))) {
            continue; /* it is not to be used without need */
        }
        owed->full = owed->full || !alone || elsewhere;
        owed->now = owed->now || elsewhere || (due && i == (size_t)route);
        owed->due = tf_time_min(owed->due, now + (at_once ? TF_LINK_ACK_DELAY : ack_delay(link, route, (tf_route)i)));
    }
}

void tf_link_ack_owe_by(tf_link *link, tf_route route, tf_time due)
{
    link->owed[route].due = tf_time_min(link->owed[route].due, due);
}

void tf_link_ack_owe_packet(tf_link *link, size_t index)
{
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        link->owed[i].packets |= (uint8_t)(1u << index);
    }
}

bool tf_link_ack_is_due(const tf_link *link, tf_route route)
{
    const tf_link_owed *owed = &link->owed[route];
    return (owed->now || (route == TF_ROUTE_DATAGRAM && owed->units >= TF_LINK_ACK_PACKETS && has_packets_due(link))) &&
           is_usable(link, route);
}

static void fill_counts(const tf_link *link, tf_route route, tf_link_ack *ack)
{
    ack->route_count = 0;
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        const tf_link_received *received = &link->received[i];
        if (received->first + received->repeats == 0 || (i != (size_t)route && !link->owed[route].full)) {
            continue;
        }
        ack->routes[ack->route_count++] = (tf_route_count){
            .route = (uint8_t)i,
            .generation = received->generation,
            .bytes = link->owed[route].full ? received->bytes : 0,
            .first = received->first,
            .repeats = received->repeats,
        };
    }
}

static bool write_link_ack(tf_link *link, tf_route route, tf_writer *w)
{
    tf_frame frame;
    frame.type = TF_FRAME_LINK_ACK;
    tf_link_recv_fill_ack(&link->bond->recv, &frame.u.link_ack);
    fill_counts(link, route, &frame.u.link_ack);
    while (!tf_link_write_frame(link, route, w, &frame)) {
        if (frame.u.link_ack.range_count == 0) {
            return false;
        }
        frame.u.link_ack.range_count /= 2; /* the lowest ones matter most */
    }
    return true;
}

static bool write_packet_ack(tf_link_generation *generation, tf_time now, tf_writer *w)
{
    tf_frame frame;
    frame.type = TF_FRAME_PACKET_ACK;
    frame.u.packet_ack.generation = generation->generation;
    tf_link_numbers_fill(&generation->received, now, &frame.u.packet_ack);
    while (!tf_frame_write(w, &frame)) {
        if (frame.u.packet_ack.range_count == 1) {
            return false;
        }
        frame.u.packet_ack.range_count /= 2; /* the latest ones matter most */
    }
    return true;
}

void tf_link_ack_write(tf_link *link, tf_time now, tf_route route, tf_writer *w)
{
    tf_link_owed *owed = &link->owed[route];
    if (owed->due == TF_NEVER && !owed->now) {
        return;
    }
    tf_link_ack_time_write(link, now, route, w);
    if (!tf_link_bulk_write_ack(link, route, w) ||
        (!tf_link_sparse_omits_link_ack(link, route) && !write_link_ack(link, route, w))) {
        owed->now = true;
        return;
    }
    if (route == TF_ROUTE_STREAM && !owed->full) {
        owed->packets = 0;
    }
    for (size_t i = 0; i < TF_LINK_GENERATIONS; i++) {
        uint8_t bit = (uint8_t)(1u << i);
        if ((owed->packets & bit) != 0 && write_packet_ack(&link->datagram.generations[i], now, w)) {
            owed->packets &= (uint8_t)~bit;
        }
    }
    owed->units = 0;
    owed->now = owed->packets != 0;
    owed->full = owed->full && owed->now;
    owed->due = TF_NEVER;
}

tf_err tf_link_ack_judge(const tf_link *link, const tf_link_ack *ack)
{
    return tf_link_ring_covers(&link->bond->ring, ack) ? TF_OK : TF_ERR_PEER_ACK;
}

/* Counts of one generation only grow; what comes late tells nothing. */
static void note_told(tf_link_told *told, const tf_route_count *count)
{
    if (count->generation > told->generation) {
        told->before_first += told->first;
        told->before_repeats += told->repeats;
        *told = (tf_link_told){
            .generation = count->generation, .before_first = told->before_first, .before_repeats = told->before_repeats};
    }
    if (count->generation == told->generation && count->first >= told->first && count->repeats >= told->repeats) {
        told->first = count->first;
        told->repeats = count->repeats;
    }
}

void tf_link_ack_apply(tf_link *link, tf_time now, const tf_link_ack *ack)
{
    bool any = tf_link_ring_ack(&link->bond->ring, ack);
    for (size_t i = 0; i < ack->route_count; i++) {
        note_told(&link->told[ack->routes[i].route], &ack->routes[i]);
        if (ack->routes[i].route == TF_ROUTE_STREAM) {
            tf_link_stream_counted(link, now, &ack->routes[i]);
            if (link->bond->receipts != NULL) {
                tf_link_receipts_counted(link, &ack->routes[i]);
            }
        }
    }
    if (ack->route_count == 0 && link->told[TF_ROUTE_STREAM].generation == 0 &&
        !tf_plan_has_unacked_bulk(&link->bond->plan) &&
        ack->floor >= link->cursors[TF_SEQUENCE_MAIN].next[TF_ROUTE_STREAM] &&
        !tf_link_has_slot(link, TF_ROUTE_DATAGRAM)) { /* a peer that never counts: its floor confirms the stream */
        const tf_route_count all = {.generation = link->stream.generation, .first = link->stream.written};
        tf_link_stream_counted(link, now, &all);
    }
    if (any) {
        tf_link_acked(link, now);
    }
}

tf_time tf_link_ack_deadline(const tf_link *link)
{
    tf_time due = TF_NEVER;
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        if (!link->owed[i].now && is_usable(link, (tf_route)i)) {
            due = tf_time_min(due, link->owed[i].due);
        }
    }
    return due;
}

void tf_link_ack_tick(tf_link *link, tf_time now)
{
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        if (link->owed[i].due <= now) {
            link->owed[i].now = true;
        }
    }
}
