/* Extends the savings of link_sparse.c to small messages that follow each other closely (PROTOCOL.md L13). Several of them
 * may then wait for one ack, and one probe after the last replaces the regular probes. */
#include "paths/link_private.h"

#define GAP_STEADY (150 * TF_MS)
#define GAP_MAX (1 * TF_SECOND) /* after so long a pause, it takes eight messages or more to be steady again */
#define GAP_PARTS 4u
#define COUNTS_EVERY 16u            /* packets; the peer reports what has become of its copies */
#define ACK_SILENCE (400 * TF_MS)   /* without an ack for this long, the next segment asks for one */
#define GRADED_REFRESH TF_SECOND    /* link_quality.c needs a round trip for each of its rounds */
#define CLEARLY_FASTER (10 * TF_MS) /* both ends should find the same route faster */

static void note_gap(tf_link_cadence *cadence, tf_time now)
{
    tf_time gap = now - cadence->at;
    if (gap >= GAP_MAX / 2) {
        cadence->gap = GAP_MAX;
    } else if (gap > 0) {
        cadence->gap = cadence->gap - cadence->gap / GAP_PARTS + gap / GAP_PARTS;
    }
    cadence->at = now;
}

static bool is_steady(const tf_link *link, const tf_link_cadence *cadence)
{
    return cadence->gap != 0 && cadence->gap < GAP_STEADY && link->bond->now - cadence->at < GAP_MAX / 2;
}

bool tf_link_steady_sends(const tf_link *link, tf_route route)
{
    return is_steady(link, &link->routes[route].steady.out);
}

bool tf_link_steady_receives(const tf_link *link, tf_route route)
{
    return is_steady(link, &link->routes[route].steady.in);
}

/* On average, the probe comes as soon after an outage as a regular one would. */
void tf_link_steady_received(tf_link *link, tf_time now, tf_route route)
{
    tf_link_route *r = &link->routes[route];
    note_gap(&r->steady.in, now);
    r->silent_at = 0;
    if (tf_link_steady_receives(link, route) && tf_link_sparse_applies(link, route)) {
        r->silent_at = now + r->steady.in.gap + tf_link_rtt_probe(&r->rtt) / 2;
    }
}

void tf_link_steady_doubt(tf_link *link, tf_time now)
{
    for (tf_link_route *r = link->routes; r < link->routes + TF_ROUTE_COUNT; r++) {
        if (r->silent_at != 0 && !r->probing && now - r->steady.in.at > 2 * r->steady.in.gap) {
            tf_link_route_probe(r, now);
        }
    }
}

/* With traffic in every round trip, each PING would cause another. Only a repeat shows that our answer was lost. */
bool tf_link_steady_excuses_ping(tf_link *link, tf_time now, tf_route route)
{
    tf_link_route *r = &link->routes[route];
    tf_time interval = tf_link_rtt_probe(&r->rtt);
    tf_time gap = now - r->steady.pinged_at;
    bool is_repeat = gap > interval / 4 * 3 && gap < 2 * interval;
    r->steady.pinged_at = now;
    return !is_repeat && (tf_link_steady_sends(link, route) || tf_link_steady_receives(link, route));
}

static bool awaits_prompt_ack(const tf_link *link, tf_route route)
{
    const tf_link_steady *s = &link->routes[route].steady;
    return route == TF_ROUTE_STREAM ? link->stream.counted < s->prompt_count
                                    : link->datagram.acked_sent_at < s->prompt_at;
}

/* The stall timer rests while the peer may defer all its acks. */
static void allow_for_deferral(tf_link *link, tf_route route)
{
    tf_link_route *r = &link->routes[route];
    tf_time due = route == TF_ROUTE_STREAM ? r->steady.out.at + TF_REPLY_ACK_DELAY : link->datagram.last_eliciting;
    if (!awaits_prompt_ack(link, route) && tf_link_unconfirmed(link, route) > 0) {
        r->progress_at = tf_time_max(r->progress_at, due);
    }
}

void tf_link_steady_sent(tf_link *link, tf_time now, tf_route route, bool is_deferred)
{
    tf_link_steady *s = &link->routes[route].steady;
    note_gap(&s->out, now);
    if (s->unacked_since == 0) {
        s->unacked_since = now;
        if (route == TF_ROUTE_STREAM && tf_link_sparse_applies(link, route)) {
            tf_link_route_progress(&link->routes[route], now); /* a reply may have waited for the copy of its request */
        }
    }
    if (is_deferred) {
        allow_for_deferral(link, route);
    } else {
        s->prompt_at = now;
        s->prompt_count = link->stream.written;
    }
}

void tf_link_steady_acked(tf_link *link, tf_time now, tf_route route)
{
    link->routes[route].steady.unacked_since = tf_link_unconfirmed(link, route) > 0 ? now : 0;
    allow_for_deferral(link, route);
}

/* The choice of slots depends on the delay of each leg. */
static bool is_graded(const tf_link_bond *bond)
{
    unsigned legs = 0;
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        legs += leg->leg.metered ? 0 : 1;
    }
    return bond->config.max_delay != 0 || (bond->config.copies != 0 && legs > bond->config.copies);
}

/* The route's window and measurements allow one more deferred ack. */
static bool can_wait(const tf_link *link, tf_route route)
{
    const tf_link_route *r = &link->routes[route];
    const tf_link_ring *ring = &link->bond->ring;
    tf_time now = link->bond->now;
    tf_time silence =
        r->steady.unacked_since != 0 ? now - tf_time_max(r->steady.unacked_since, r->steady.prompt_at) : 0;
    size_t window = r->flight.window;
    if (route == TF_ROUTE_DATAGRAM) {
        window = (size_t)tf_time_min(window, link->datagram.cc.window);
    }
    return silence < ACK_SILENCE && tf_link_unconfirmed(link, route) < window / 2 &&
           tf_link_ring_bytes_from(ring, tf_link_cursor(link, route, ring)) <= TF_SEGMENT_DATA_MAX &&
           (now - r->steady.prompt_at < GRADED_REFRESH || !is_graded(link->bond));
}

static bool covers(const tf_link *leg, tf_route by, const tf_link *link, tf_route route)
{
    /* the first stall on a leg is what brings another leg into use */
    if (!tf_link_is_delivering(leg, by) || !tf_link_sparse_applies(leg, by) ||
        (leg == link && link->bond->legs->next != NULL)) {
        return false;
    }
    tf_time own = link->routes[route].rtt.least;
    tf_time other = leg->routes[by].rtt.least;
    /* TCP repairs its losses without our acks. Traffic in both directions carries the acks anyway. */
    bool wins_tie = by == TF_ROUTE_DATAGRAM && route == TF_ROUTE_STREAM && !tf_link_steady_receives(link, route);
    return wins_tie ? other <= own + CLEARLY_FASTER : other + CLEARLY_FASTER < own;
}

/* A faster route carries the same segments and gets prompt acks, so a failure of this one delays nothing. */
static bool is_covered(const tf_link *link, tf_route route)
{
    for (const tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        if (covers(leg, TF_ROUTE_STREAM, link, route) || covers(leg, TF_ROUTE_DATAGRAM, link, route)) {
            return true;
        }
    }
    return false;
}

/* At these rates a request can look like a reply to the previous answer. If a failure would need a standby route, the
 * dialler therefore keeps its own timer. */
bool tf_link_steady_may_defer(const tf_link *link, tf_route route, bool is_reply)
{
    bool has_standby = link->bond->legs->next != NULL || !tf_link_is_delivering(link, (tf_route)(route ^ 1u));
    bool relies_on_peer = is_reply && !(link->bond->config.dialler && has_standby);
    return can_wait(link, route) && (relies_on_peer || is_covered(link, route));
}

bool tf_link_steady_omits_link_ack(const tf_link *link, tf_route route)
{
    const tf_link_owed *owed = &link->owed[route];
    return route == TF_ROUTE_DATAGRAM && !owed->now && !owed->full && link->datagram.with_data % COUNTS_EVERY != 0 &&
           link->received[TF_ROUTE_STREAM].lately == link->bond->recv.news &&
           tf_link_steady_sends(link, TF_ROUTE_STREAM) && tf_link_sparse_applies(link, TF_ROUTE_STREAM);
}
