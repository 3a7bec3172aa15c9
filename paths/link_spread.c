/* One copy instead of two (PROTOCOL.md L19). Slots are mates if they share an uplink, or with `bond` if both are
 * unmetered. During a backlog a slot leaves out what a trusted mate has sent, and sends it after all when that trust ends.
 * Sets of routes are bits by route id. */
#include "paths/link_private.h"
#include "paths/plan/reason.h"

#define BACKLOG_LINGER (100 * TF_MS) /* plus a round trip, after the budget was last used up */
#define QUEUE_LEAST (8 * TF_MS)
#define EMPTY_SPAN (500 * TF_MS) /* plus six round trips: TCP itself empties the queue for a while after a loss */
#define BUSY_BYTES ((size_t)64 * 1024)

void tf_link_set_circuit_uplink(tf_link *link, uint64_t uplink, bool metered)
{
    link->uplink = uplink;
    link->over_metered = metered;
}

bool tf_link_has_backlog(const tf_link_bond *bond)
{
    return bond->now < bond->spread.backlog_until;
}

static bool is_backlogged(const tf_link_bond *bond, const tf_link_ring *ring)
{
    return tf_link_has_backlog(bond) && (ring == bond->bulk || bond->spread.sequence == TF_SEQUENCE_MAIN);
}

static const tf_link_ring *backlog_ring(const tf_link_bond *bond)
{
    return bond->spread.sequence == TF_SEQUENCE_BULK ? bond->bulk : &bond->ring;
}

static unsigned same_uplink(const tf_link *link, tf_route route)
{
    unsigned ids = link->stream.shares_until != 0 ? tf_link_route_bit(link, route ^ 1u) : 0;
    for (const tf_link *leg = link->bond->legs; link->uplink != 0 && leg != NULL; leg = leg->next) {
        ids |= leg->uplink == link->uplink ? tf_link_route_bits(leg, TF_ROUTES_BOTH) : 0;
    }
    return ids & ~tf_link_route_bit(link, route);
}

unsigned tf_link_spread_group(const tf_link *link, tf_route route)
{
    const tf_link_bond *bond = link->bond;
    unsigned ids = same_uplink(link, route);
    for (const tf_link *leg = bond->legs; bond->config.bond && !link->leg.metered && leg != NULL; leg = leg->next) {
        ids |= leg->leg.metered ? 0 : tf_link_route_bits(leg, TF_ROUTES_BOTH);
    }
    return ids & ~tf_link_route_bit(link, route);
}

unsigned tf_link_spread_mates(const tf_link *link, tf_route route)
{
    return tf_link_spread_group(link, route) & link->bond->spread.trusted;
}

bool tf_link_spread_shows_queue(const tf_link_rtt *rtt)
{
    return rtt->latest > rtt->least + tf_time_max(rtt->least / 16, QUEUE_LEAST);
}

bool tf_link_spread_sees_queue(const tf_link *link)
{
    return tf_link_spread_shows_queue(&link->routes[TF_ROUTE_DATAGRAM].rtt);
}

/* The stream is as fast as TCP allows, and yet the uplink has no queue. */
static bool stream_leaves_room(const tf_link *link)
{
    const tf_route_flight *stream = &link->routes[TF_ROUTE_STREAM].flight;
    if (tf_route_flight_is_contested(stream) ||
        (tf_link_congestion_is_noisy(&link->datagram.cc, link->bond->now) && !tf_route_flight_is_fast(stream))) {
        return stream->phase != TF_FLIGHT_DRAINING;
    }
    tf_time since = tf_time_max(link->datagram.queued_at, link->bond->spread.backlog_since);
    return stream->phase != TF_FLIGHT_STARTING && !tf_route_flight_is_fast(stream) &&
           link->datagram.acked_sent_at > since + EMPTY_SPAN + 6 * link->routes[TF_ROUTE_DATAGRAM].rtt.least;
}

const tf_link *tf_link_spread_leader(const tf_link *link, tf_route *route)
{
    static const tf_route kinds[] = {TF_ROUTE_DATAGRAM, TF_ROUTE_STREAM};
    const tf_link *leader = NULL;
    uint64_t rate = 0;
    for (size_t i = 0; i < TF_ROUTE_COUNT && link->uplink != 0; i++) {
        for (const tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
            uint64_t own = leg->routes[kinds[i]].flight.rate;
            if (leg->uplink == link->uplink && (tf_link_route_bit(leg, kinds[i]) & link->bond->spread.trusted) != 0 &&
                (leader == NULL || own > rate + rate / 2)) {
                leader = leg;
                *route = kinds[i];
                rate = own;
            }
        }
    }
    return leader;
}

/* If the probes of another circuit meet no queue, the bottleneck is at the leader's relay, and that circuit sends too. */
static bool circuit_yields(const tf_link *link, tf_route route)
{
    const tf_link_route *own = &link->routes[route];
    tf_route kind = route;
    const tf_link *leg = tf_link_spread_leader(link, &kind);
    const tf_route_flight *leader = leg != NULL ? &leg->routes[kind].flight : &own->flight;
    bool is_probed = !own->probing && own->probe_at > link->bond->spread.backlog_since + TF_STANDBY_PROBE;
    bool has_room = is_probed && leader->phase == TF_FLIGHT_STEADY &&
                    own->rtt.latest - own->rtt.least < tf_time_min(leader->queue / 4, QUEUE_LEAST);
    return leader != &own->flight && !has_room;
}

/* Why the route leaves a backlog to others. TF_REASON_FULL: it does not. */
static tf_reason reason_to_rest(const tf_link *link, tf_route route)
{
    const tf_link_bond *bond = link->bond;
    if (link->leg.metered && link->standby[route].back_at != TF_NEVER) {
        return TF_REASON_SAVING;
    }
    if (tf_link_carrier_rests(link)) {
        uint64_t own = link->carried.rate;
        return bond->carrier.leg->carried.rate > own + own / 4 ? TF_REASON_SLOWER : TF_REASON_NOT_FASTER;
    }
    if ((same_uplink(link, route) & bond->spread.trusted) == 0) {
        return TF_REASON_FULL;
    }
    if ((bond->spread.trusted & tf_link_route_bit(link, route)) == 0) {
        return TF_REASON_BEHIND;
    }
    if (link->uplink != 0) {
        return circuit_yields(link, route) ? TF_REASON_SHARED : TF_REASON_FULL;
    }
    uint64_t policed = tf_link_policer_rate(&link->datagram.cc.policer, bond->now);
    if (policed != 0) { /* each route would cause losses for the other */
        bool is_stream_faster = link->routes[TF_ROUTE_STREAM].flight.rate / 2 > policed;
        tf_route sender = is_stream_faster && !tf_link_lag_polices_both(link) ? TF_ROUTE_STREAM : TF_ROUTE_DATAGRAM;
        return route == sender ? TF_REASON_FULL : TF_REASON_ONE_PER_POLICER;
    }
    if (route == TF_ROUTE_STREAM || tf_link_lag_is_throttled(link) || stream_leaves_room(link)) {
        return TF_REASON_FULL;
    }
    return TF_REASON_SHARED;
}

bool tf_link_spread_yields(const tf_link *link, tf_route route)
{
    return tf_link_has_backlog(link->bond) && reason_to_rest(link, route) != TF_REASON_FULL;
}

/* What limits a route that sends a backlog. */
static tf_reason reason_for_rate(const tf_link *link, tf_route route)
{
    if (link->routes[route].verdict == TF_VERDICT_STALLED) {
        return TF_REASON_STALLED;
    }
    if (tf_link_carrier_spares(link)) {
        return TF_REASON_TRIAL;
    }
    if (tf_link_policer_rate(&link->datagram.cc.policer, link->bond->now) != 0) {
        return TF_REASON_POLICED;
    }
    if (tf_link_lag_is_throttled(link)) {
        return TF_REASON_THROTTLED;
    }
    if (tf_route_flight_is_contested(&link->routes[route].flight)) {
        return TF_REASON_CONTESTED;
    }
    if (tf_link_congestion_is_noisy(&link->datagram.cc, link->bond->now)) {
        return TF_REASON_LOSSY;
    }
    return link->bond->carrier.leg == link ? TF_REASON_CARRIER : TF_REASON_FULL;
}

static tf_reason reason_for_standby(const tf_link *link)
{
    if (link->leg.metered && !tf_link_is_metered(link)) {
        return TF_REASON_METERED;
    }
    return tf_link_poor_reason(link) != NULL ? TF_REASON_POOR : TF_REASON_SPARE;
}

tf_reason tf_link_reason(const tf_link *link, tf_route route)
{
    if (!tf_link_may_send_data(link, route)) {
        return TF_REASON_EXCLUDED;
    }
    if (!tf_link_route_is_live(&link->routes[route])) {
        return TF_REASON_DOWN;
    }
    if (!tf_link_has_slot(link, route)) {
        return reason_for_standby(link);
    }
    if (!tf_link_has_backlog(link->bond)) {
        return TF_REASON_NO_BACKLOG;
    }
    tf_reason reason = reason_to_rest(link, route);
    return reason != TF_REASON_FULL ? reason : reason_for_rate(link, route);
}

unsigned tf_link_carrier_id(const tf_link *link)
{
    return link->bond->carrier.leg->leg.id;
}

/* A copy of each join would cost a packet and its ack, and speed up nothing but the backlog. With several legs, the copies
 * also show sooner that one has failed. Test: joins_of_a_backlog_are_copied_only_when_another_message_follows. */
static bool has_only_joins_left(const tf_link *link, tf_route route, const tf_link_ring *ring)
{
    const tf_link_bond *bond = link->bond;
    return ring == &bond->ring && bond->legs->next == NULL &&
           tf_link_cursor(link, route, ring) >= bond->spread.joins_from;
}

bool tf_link_spread_withholds(const tf_link *link, tf_route route, const tf_link_ring *ring)
{
    return (is_backlogged(link->bond, ring) || has_only_joins_left(link, route, ring)) &&
           tf_link_spread_yields(link, route);
}

bool tf_link_spread_leaves(const tf_link *link, tf_route route, const tf_link_ring *ring, const tf_link_entry *entry)
{
    if ((entry->given & link->bond->spread.trusted) == 0) {
        return false;
    }
    if (is_backlogged(link->bond, ring)) {
        return (entry->given & tf_link_spread_mates(link, route)) != 0;
    }
    return entry->once && (entry->given & link->bond->spread.trusted & same_uplink(link, route)) != 0;
}

void tf_link_spread_give(tf_link *link, tf_route route, tf_link_entry *entry)
{
    if (entry->given == 0 && tf_link_has_backlog(link->bond)) {
        entry->queued_at = link->bond->now; /* waiting for the window does not make it overdue */
    }
    if ((entry->given & tf_link_route_bit(link, route)) == 0) {
        entry->given_ms = (uint16_t)(link->bond->now / TF_MS);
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

tf_time tf_link_backlog_delay(const tf_link *link, size_t len)
{
    uint64_t rate = tf_link_has_backlog(link->bond) ? tf_link_get_capacity(link).rate : 0;
    return rate == 0 ? 0 : slowest_delay(link->bond, link->bond->spread.trusted) + len * TF_SECOND / rate;
}

tf_time tf_link_spread_deadline(const tf_link_bond *bond)
{
    return tf_time_min(bond->lag.wake_at, tf_link_carrier_deadline(bond));
}

/* A route that stalls often is shown as stalled for a while. A backlog does not wait for that, since its mate
 * may be throttled. */
static bool is_reliable(const tf_link *leg, tf_route route)
{
    const tf_link_route *r = &leg->routes[route];
    if (!tf_link_has_backlog(leg->bond)) {
        return tf_link_is_delivering(leg, route);
    }
    return tf_link_has_slot(leg, route) && r->reachable && r->verdict == TF_VERDICT_UP;
}

static unsigned find_trusted(tf_link_bond *bond)
{
    unsigned trusted = 0;
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
            bool rests = route == TF_ROUTE_DATAGRAM && tf_link_datagram_narrow_until(leg) > bond->now;
            const tf_link_route *other = &leg->routes[route ^ 1u];
            /* the other route's stall may mean that their uplink has failed */
            bool suspect =
                bond->config.bond && other->verdict == TF_VERDICT_STALLED && leg->routes[route].heard_at < other->since;
            trusted |= is_reliable(leg, route) && !rests && !suspect ? tf_link_route_bit(leg, route) : 0;
        }
    }
    return trusted & ~tf_link_lag_update(bond, backlog_ring(bond), trusted);
}

/* A steady load above half of an uplink's rate leaves no room for second copies either (scenario steady-load). */
static bool is_half_full(const tf_link_bond *bond)
{
    bool any = false;
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        const tf_route_flight *flight = &leg->routes[TF_ROUTE_STREAM].flight;
        any = any || (flight->phase == TF_FLIGHT_STEADY && tf_link_spread_mates(leg, TF_ROUTE_STREAM) != 0 &&
                      2 * tf_route_flight_time(flight, leg->stream.marks.bytes) > flight->base + TF_LINK_ACK_DELAY);
    }
    return any;
}

/* On a fast path the queue stands in the processors, long before the budget is used up. */
static bool is_busy(const tf_link_bond *bond)
{
    return tf_link_unacked_bytes(bond) >= BUSY_BYTES &&
           tf_route_flight_is_fast(&bond->legs->routes[TF_ROUTE_STREAM].flight);
}

/* A backlog is in the main sequence if the peer has no other, or the user does not use it, as on a fast path. So is most
 * of a first window, which the user fills before it knows of a backlog. */
static void locate_backlog(tf_link_bond *bond)
{
    tf_link_spread *spread = &bond->spread;
    if (tf_link_has_unacked_bulk(bond)) {
        bool is_mostly_main = bond->ring.bytes > tf_time_max(bond->bulk->bytes, TF_FLIGHT_INITIAL / 2);
        spread->sequence = is_mostly_main ? TF_SEQUENCE_MAIN : TF_SEQUENCE_BULK;
    } else if (bond->ring.bytes > TF_FLIGHT_INITIAL) {
        spread->sequence = TF_SEQUENCE_MAIN;
    }
}

void tf_link_spread_note_backlog(tf_link *link)
{
    tf_link_bond *bond = link->bond;
    locate_backlog(bond);
    if (tf_link_unacked_bytes(bond) <= TF_PIECE_MIN) {
        return;
    }
    bool stands = tf_link_has_backlog(bond) ? is_half_full(bond) || tf_link_budget_left(link) == 0
                                            : tf_link_is_nearly_full(bond) && tf_link_budget_left(link) == 0;
    if (!stands && !is_busy(bond)) {
        return;
    }
    if (!tf_link_has_backlog(bond)) {
        bond->spread.backlog_since = bond->now;
    }
    bond->spread.backlog_until = bond->now + BACKLOG_LINGER + slowest_delay(bond, bond->spread.trusted);
}

/* The stream decides whether their shared uplink is contested. Each route would take the other for a rival
 * (scenario rival-deep). */
static void follow_stream(tf_link *link)
{
    const tf_route_flight *stream = &link->routes[TF_ROUTE_STREAM].flight;
    tf_route_flight *own = &link->routes[TF_ROUTE_DATAGRAM].flight;
    if (link->stream.shares_until != 0 && tf_link_has_backlog(link->bond) &&
        tf_link_is_delivering(link, TF_ROUTE_STREAM) && tf_route_flight_is_contested(stream) &&
        (own->base < stream->base / 2 || own->window < stream->window / 2) && !tf_link_lag_is_throttled(link)) {
        tf_route_flight_join(own, stream);
    }
}

void tf_link_spread_update(tf_link *link)
{
    tf_link_bond *bond = link->bond;
    unsigned before = bond->spread.trusted;
    bond->spread.trusted = find_trusted(bond);
    tf_link_carrier_update(bond);
    for (tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        if ((before & ~bond->spread.trusted) != 0) {
            tf_link_stream_take_over(leg);
            tf_link_datagram_take_over(leg);
        }
        const tf_link_rtt *rtt = &leg->routes[TF_ROUTE_DATAGRAM].rtt;
        bool stands = tf_link_spread_sees_queue(leg) && rtt->smoothed > rtt->least + QUEUE_LEAST; /* unlike jitter */
        if (stands || tf_link_carrier_spares(leg)) {
            leg->datagram.queued_at = bond->now; /* an uplink that we spare shows nothing about its stream */
        }
        follow_stream(leg);
        tf_link_flow_update(leg);
    }
    if (tf_link_has_backlog(bond)) {
        tf_link_spread_note_backlog(link);
    }
}
