/* Gives a standing backlog of bulk to one uplink, the *carrier* (PROTOCOL.md L22). The queues of the others stay empty for
 * the main sequence. Only a loaded uplink shows its rate, so all send copies at first, and again when the choice is in
 * doubt. The carrier never leaves a segment to another uplink. Sets of routes are bits by route id. */
#include "paths/link_private.h"

#define ROUND (500 * TF_MS)         /* plus four round trips */
#define TRIAL_ROUNDS 3u             /* a window needs the first two to open */
#define REST_ROUNDS 40u             /* so copies load a slower uplink for less than a tenth of the time */
#define HELPER_QUEUE (80 * TF_MS)   /* enough for delayed acks */
#define COVERED_QUEUE (60 * TF_MS)  /* costs under a tenth of the rate of a recorded LTE uplink */
#define EXPOSED_QUEUE (30 * TF_MS)  /* a little above the delay of an ack */
#define LONG_WAIT (100 * TF_MS)     /* plus two round trips, so that the repair of a loss does not count */
#define OUTAGE_MAX (15 * TF_SECOND) /* an uplink that is down for longer is not just in a tunnel */
#define OVERDUE (400 * TF_MS)       /* plus two round trips; a cellular uplink often pauses for less */

/* Circuits are left to the connections that carry them. */
static bool is_candidate(const tf_link *leg)
{
    return !leg->leg.metered && !leg->leg.relayed &&
           (leg->bond->spread.trusted & tf_link_route_bits(leg, TF_ROUTES_BOTH)) != 0;
}

static tf_time distance(const tf_link *leg)
{
    return tf_time_max(leg->routes[TF_ROUTE_STREAM].rtt.least, leg->routes[TF_ROUTE_DATAGRAM].rtt.least);
}

static uint64_t confirmed_bytes(const tf_link *leg)
{
    uint64_t bytes = 0;
    for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
        bytes += tf_excess(leg->stats[route].sent_bytes, tf_link_unconfirmed(leg, route));
    }
    return bytes;
}

bool tf_link_carrier_rests(const tf_link *leg)
{
    const tf_link_carrier *c = &leg->bond->carrier;
    return c->is_alone && leg != c->leg && !leg->leg.metered && !leg->leg.relayed;
}

bool tf_link_carrier_spares(const tf_link *leg)
{
    const tf_link *carrier = leg->bond->carrier.leg;
    return carrier != NULL && carrier != leg && leg->carried.rate != 0;
}

/* Small messages wait in this leg's queue whenever the other uplinks pause, so it is kept shorter than that of a single
 * uplink, and more so while no other is clear. 0: there is no other. */
static tf_time allowed_queue(const tf_link *leg)
{
    tf_time queue = 0;
    for (const tf_link *other = leg->bond->legs; other != NULL; other = other->next) {
        bool is_clear = tf_link_carrier_rests(other) && other->routes[TF_ROUTE_STREAM].verdict != TF_VERDICT_STALLED &&
                        other->routes[TF_ROUTE_DATAGRAM].verdict != TF_VERDICT_STALLED;
        bool is_expected =
            tf_link_live_routes(other) != 0 || leg->bond->now < other->routes[TF_ROUTE_STREAM].heard_at + OUTAGE_MAX;
        if (other != leg && !other->leg.metered && !other->leg.relayed && is_expected) {
            queue = tf_time_max(queue, is_clear ? COVERED_QUEUE : EXPOSED_QUEUE);
        }
    }
    return queue;
}

/* A rate can fall a hundredfold in a second, and its estimate takes several of the then very long round trips to follow.
 * So a route adds nothing to a long queue, and never has much more in flight than its uplink has just delivered. */
static size_t proved_limit(const tf_link *leg, tf_route route)
{
    tf_time base = tf_time_max(leg->routes[route].flight.base, distance(leg));
    bool has_bulk = leg->stream.bulk_flight + leg->datagram.bulk_flight > 0;
    if (has_bulk && tf_excess(leg->bond->now, tf_link_unconfirmed_since(leg, route)) > 2 * base + LONG_WAIT) {
        return 0;
    }
    /* A third of a round is more than a round trip with a full window. */
    return (size_t)(leg->carried.recent / 3 + tf_excess(confirmed_bytes(leg), leg->carried.bytes)) + TF_PIECE_MIN;
}

size_t tf_link_carrier_limit(const tf_link *leg, tf_route route)
{
    const tf_route_flight *flight = &leg->routes[route].flight;
    size_t limit = SIZE_MAX;
    tf_time queue = leg->bond->carrier.ends != 0 ? allowed_queue(leg) : 0;
    if (queue != 0 && flight->phase == TF_FLIGHT_STEADY && !tf_route_flight_is_contested(flight)) {
        tf_time delay = flight->base + tf_time_max(flight->base / 4, queue);
        limit = (size_t)(flight->rate * delay / TF_SECOND) + tf_route_flight_piece(flight);
    }
    if (queue != 0 && !tf_route_flight_is_contested(flight)) {
        limit = (size_t)tf_time_min(limit, proved_limit(leg, route));
    }
    if (tf_link_carrier_spares(leg)) { /* its routes may still be in slow start */
        uint64_t known = leg->carried.rate * (distance(leg) + HELPER_QUEUE) / TF_SECOND + TF_SEGMENT_DATA_MAX;
        limit = (size_t)tf_time_min(limit, known);
    }
    return limit;
}

static void begin_round(tf_link_bond *bond)
{
    tf_link_carrier *c = &bond->carrier;
    bool is_first = c->ends == 0;
    c->began = bond->now;
    c->ends = bond->now + ROUND;
    for (tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        leg->carried.recent = is_first ? TF_WINDOW_BYTES_MAX : tf_excess(confirmed_bytes(leg), leg->carried.bytes);
        leg->carried.bytes = confirmed_bytes(leg);
        c->ends = tf_time_max(c->ends, is_candidate(leg) ? bond->now + ROUND + 4 * distance(leg) : 0);
    }
}

/* A less preferred uplink must be clearly faster. */
static const tf_link *fastest(const tf_link_bond *bond, const tf_link *best)
{
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        if (is_candidate(leg) && (best == NULL || leg->carried.rate > best->carried.rate + best->carried.rate / 4)) {
            best = leg;
        }
    }
    return best;
}

static void measure(tf_link *leg)
{
    const tf_link_carrier *c = &leg->bond->carrier;
    uint64_t rate = tf_excess(confirmed_bytes(leg), leg->carried.bytes) * TF_SECOND / (leg->bond->now - c->began);
    if (c->leg == NULL && c->rounds == 0) {
        leg->carried.rate = rate;
    } else if (c->leg == NULL || c->leg == leg) {
        leg->carried.rate = (leg->carried.rate + rate) / 2;
    } else if (leg->carried.rate != 0) {
        leg->carried.rate = tf_time_max(leg->carried.rate, rate);
    }
}

static void end_round(tf_link_bond *bond)
{
    tf_link_carrier *c = &bond->carrier;
    bool has_newcomer = false;
    for (tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        measure(leg);
        has_newcomer = has_newcomer || (is_candidate(leg) && leg->carried.rate == 0);
    }
    c->rounds++;
    if (c->leg == NULL && c->rounds == TRIAL_ROUNDS) {
        c->leg = fastest(bond, NULL);
        c->rounds = 0;
    } else if (c->leg != NULL && (c->rounds == REST_ROUNDS || has_newcomer || fastest(bond, c->leg) != c->leg)) {
        c->leg = NULL;
        c->rounds = 0;
    }
    begin_round(bond);
}

/* The other uplinks help for as long as the oldest segment is overdue. */
static tf_time overdue_at(const tf_link *leg)
{
    const tf_link_ring *ring = leg->bond->bulk;
    if (ring->floor == ring->next) {
        return TF_NEVER;
    }
    return tf_link_ring_at(ring, ring->floor)->queued_at + OVERDUE + 2 * distance(leg);
}

void tf_link_carrier_update(tf_link_bond *bond)
{
    tf_link_carrier *c = &bond->carrier;
    if (bond->legs->next == NULL || bond->config.bond || bond->config.bulk_copies || bond->config.copies == 1 ||
        !tf_link_has_backlog(bond) || bond->spread.sequence != TF_SEQUENCE_BULK) {
        *c = (tf_link_carrier){0};
        return;
    }
    if (c->ends == 0) {
        begin_round(bond);
    } else if (bond->now >= c->ends) {
        end_round(bond);
    }
    c->is_alone = c->leg != NULL && is_candidate(c->leg) && bond->now < overdue_at(c->leg);
}

tf_time tf_link_carrier_deadline(const tf_link_bond *bond)
{
    return bond->carrier.is_alone ? overdue_at(bond->carrier.leg) : TF_NEVER;
}
