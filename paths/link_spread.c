/* One copy instead of two (PROTOCOL.md L19). Slots are mates if they share an uplink, or with `bond` if both are
 * unmetered. During a backlog a slot leaves out what a trusted mate has sent, and sends it after all when that trust ends.
 * Sets of routes are bits by route id. */
#include "paths/link_private.h"

#define BACKLOG_LINGER (100 * TF_MS) /* plus a round trip, after the budget was last used up */
#define QUEUE_LEAST (8 * TF_MS)
#define LAG_EXTRA (100 * TF_MS)

void tf_link_set_circuit_uplink(tf_link *link, uint64_t uplink, bool metered)
{
    link->uplink = uplink;
    link->over_metered = metered;
}

bool tf_link_has_backlog(const tf_link_bond *bond)
{
    return bond->now < bond->spread.backlog_until;
}

static unsigned routes_of(const tf_link *leg)
{
    return (unsigned)TF_ROUTES_BOTH << tf_link_route_id(leg, 0);
}

static unsigned same_uplink(const tf_link *link, tf_route route)
{
    unsigned ids = link->stream.shares_until != 0 ? tf_link_route_bit(link, route ^ 1u) : 0;
    for (const tf_link *leg = link->bond->legs; link->uplink != 0 && leg != NULL; leg = leg->next) {
        ids |= leg->uplink == link->uplink ? routes_of(leg) : 0;
    }
    return ids & ~tf_link_route_bit(link, route);
}

unsigned tf_link_spread_mates(const tf_link *link, tf_route route)
{
    const tf_link_bond *bond = link->bond;
    unsigned ids = same_uplink(link, route);
    for (const tf_link *leg = bond->legs; bond->config.bond && !link->leg.metered && leg != NULL; leg = leg->next) {
        ids |= leg->leg.metered ? 0 : routes_of(leg);
    }
    return ids & bond->spread.trusted & ~tf_link_route_bit(link, route);
}

bool tf_link_spread_sees_queue(const tf_link *link)
{
    const tf_link_rtt *rtt = &link->routes[TF_ROUTE_DATAGRAM].rtt;
    return rtt->latest > rtt->least + tf_time_max(rtt->least / 16, QUEUE_LEAST);
}

/* The stream is as fast as TCP allows, and yet the uplink has no queue. */
static bool stream_leaves_room(const tf_link *link)
{
    return link->routes[TF_ROUTE_STREAM].flight.phase != TF_FLIGHT_STARTING &&
           link->datagram.acked_sent_at > link->bond->spread.backlog_since && !tf_link_spread_sees_queue(link);
}

bool tf_link_spread_yields(const tf_link *link, tf_route route)
{
    const tf_link_bond *bond = link->bond;
    if (!tf_link_has_backlog(bond)) {
        return false;
    }
    if (link->leg.metered && link->standby[route].back_at != TF_NEVER) {
        return true; /* it is no longer needed */
    }
    unsigned beside = same_uplink(link, route) & bond->spread.trusted;
    if ((bond->spread.trusted & tf_link_route_bit(link, route)) == 0) {
        return beside != 0;
    }
    return route == TF_ROUTE_DATAGRAM && (beside & tf_link_route_bit(link, TF_ROUTE_STREAM)) != 0 &&
           !stream_leaves_room(link);
}

bool tf_link_spread_leaves(const tf_link *link, tf_route route, const tf_link_entry *entry)
{
    if ((entry->given & link->bond->spread.trusted) == 0) {
        return false;
    }
    if (tf_link_has_backlog(link->bond)) {
        return (entry->given & tf_link_spread_mates(link, route)) != 0;
    }
    return entry->once && (entry->given & link->bond->spread.trusted & same_uplink(link, route)) != 0;
}

void tf_link_spread_give(tf_link *link, tf_route route, tf_link_entry *entry)
{
    if (entry->given == 0 && tf_link_has_backlog(link->bond)) {
        entry->queued_at = link->bond->now; /* waiting for the window does not make it overdue */
    }
    entry->given |= (uint8_t)tf_link_route_bit(link, route);
}

/* The longest round trip, with a full window, of the trusted slots. */
static tf_time slowest_delay(const tf_link_bond *bond, unsigned ids)
{
    tf_time delay = 0;
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
            const tf_link_route *r = &leg->routes[route];
            if ((ids & tf_link_route_bit(leg, route)) != 0) {
                delay = tf_time_max(delay, tf_time_max(tf_route_flight_delay(&r->flight), r->rtt.smoothed));
            }
        }
    }
    return delay;
}

/* A bonded uplink that has become slow does not stall, but what it alone holds keeps back everything else. */
tf_time tf_link_spread_deadline(const tf_link_bond *bond)
{
    const tf_link_ring *ring = &bond->ring;
    if (!bond->config.bond || ring->floor == ring->next || ring->floor < bond->spread.lagging_below) {
        return TF_NEVER;
    }
    const tf_link_entry *oldest = tf_link_ring_at(ring, ring->floor);
    bool alone = oldest->given != 0 && (oldest->given & (oldest->given - 1)) == 0;
    return alone ? oldest->queued_at + 3 * slowest_delay(bond, oldest->given) + LAG_EXTRA : TF_NEVER;
}

static unsigned find_trusted(tf_link_bond *bond)
{
    tf_link_spread *spread = &bond->spread;
    unsigned trusted = 0;
    if (tf_link_spread_deadline(bond) <= bond->now) {
        spread->lagging = tf_link_ring_at(&bond->ring, bond->ring.floor)->given;
        spread->lagging_below = bond->ring.next;
    }
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
            trusted |= tf_link_is_delivering(leg, route) ? tf_link_route_bit(leg, route) : 0;
        }
    }
    return bond->ring.floor < spread->lagging_below ? trusted & ~spread->lagging : trusted;
}

void tf_link_spread_note_backlog(tf_link *link)
{
    tf_link_bond *bond = link->bond;
    if (bond->ring.bytes <= TF_PIECE_MIN || tf_link_budget_left(link) > 0 ||
        !(tf_link_has_backlog(bond) || tf_link_is_nearly_full(bond))) {
        return;
    }
    if (!tf_link_has_backlog(bond)) {
        bond->spread.backlog_since = bond->now;
    }
    bond->spread.backlog_until = bond->now + BACKLOG_LINGER + slowest_delay(bond, bond->spread.trusted);
}

void tf_link_spread_update(tf_link *link)
{
    tf_link_bond *bond = link->bond;
    unsigned before = bond->spread.trusted;
    bond->spread.trusted = find_trusted(bond);
    for (tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        if ((before & ~bond->spread.trusted) != 0) {
            tf_link_stream_take_over(leg);
            tf_link_datagram_take_over(leg);
        }
        tf_link_flow_update(leg);
    }
    if (tf_link_has_backlog(bond)) {
        tf_link_spread_note_backlog(link);
    }
}
