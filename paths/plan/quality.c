/* Grades each leg in rounds. A few bad rounds in a row make it poor, and it stays so until it has been good for a while.
 * A backlog fills any path, so nothing here holds a queue against a leg that this connection has built itself. */
#include "paths/plan/private.h"

#define ROUND (1 * TF_SECOND)
#define STRIKES 12u /* make a leg poor; a bad round adds the more, the surer its evidence is */
#define HOLD (5 * TF_SECOND)
#define RELAPSES_MAX 3u /* test: relapses_keep_the_substitute_longer */
#define RELAPSE_SPAN (60 * TF_SECOND)
#define INQUIRIES 4u                   /* rounds of probes for a better leg, each time that one exceeds max_delay */
#define MUCH_SLOWER (200 * TF_MS)      /* beyond twice the best round trip */
#define WAIT_LIMIT (250 * TF_MS)       /* stands for max_delay among unmetered legs, if there is none */
#define RATE_LEAST 4096u               /* bytes a second; a lower rate cannot be measured in a round */
#define LOADED_BYTES 3072u             /* a backlog keeps more unconfirmed */
#define BULK_RATE 1500u                /* bytes a second; a backlog arrives faster, and in large segments */
#define PAUSE_ROUNDS 5u                /* in which a queue drains, and a whole round passes without it */
#define PAUSE_SPACING (10 * TF_SECOND) /* a needless pause costs about one round trip */
#define FLOW_QUEUE (50 * TF_MS)        /* above the jitter of a radio link */
#define BULK_LINGER (2 * TF_SECOND)

static void grade(tf_plan_grade *g, tf_time now, bool bad, unsigned weight)
{
    if (g->poor && bad) {
        g->at = now;
    } else if (g->poor && now - g->at >= HOLD << g->relapses) {
        *g = (tf_plan_grade){.relapses = g->relapses, .at = now};
    } else if (!bad) {
        g->strikes = 0;
    } else if (g->strikes + weight < STRIKES) {
        g->strikes = (uint8_t)(g->strikes + weight);
    } else {
        unsigned relapses = g->at != 0 && now - g->at < RELAPSE_SPAN ? g->relapses + 1u : 0;
        *g = (tf_plan_grade){true, 0, (uint8_t)(relapses < RELAPSES_MAX ? relapses : RELAPSES_MAX), now};
    }
}

static bool is_active(const tf_plan *plan)
{
    return plan->legs->next != NULL && plan->config->copies != 0;
}

static bool is_up(const tf_plan_leg *leg)
{
    bool up = false;
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        up = up || (tf_plan_may_send_data(leg, (tf_route)i) && leg->routes[i].verdict == TF_VERDICT_UP);
    }
    return up;
}

static tf_time wait_limit(const tf_plan *plan)
{
    return plan->config->max_delay != 0 ? plan->config->max_delay : WAIT_LIMIT;
}

/* The larger growth of two counters since `last`, which is then updated. */
static uint64_t take_growth(uint64_t last[TF_ROUTE_COUNT], uint64_t stream, uint64_t datagram)
{
    uint64_t by_stream = tf_excess(stream, last[TF_ROUTE_STREAM]);
    uint64_t by_datagram = tf_excess(datagram, last[TF_ROUTE_DATAGRAM]);
    last[TF_ROUTE_STREAM] += by_stream;
    last[TF_ROUTE_DATAGRAM] += by_datagram;
    return by_stream > by_datagram ? by_stream : by_datagram;
}

/* -- delay --------------------------------------------------------------------------------------------------------- */

static void probe(tf_plan_leg *leg, tf_time now, tf_time spacing)
{
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        const tf_link_route *route = &leg->routes[i];
        if (route->verdict == TF_VERDICT_UP && !route->probing && now - route->probe_at >= spacing) {
            leg->plan->probes |= tf_plan_route_bit(leg, i);
        }
    }
}

/* The base of the route that sends most, less the transmission of the bytes with which it was measured.
 * Test: much_faster_uplink_takes_over_a_backlog. */
static tf_time loaded_base(const tf_plan_leg *leg)
{
    bool by_stream = tf_plan_unconfirmed(leg, TF_ROUTE_STREAM) >= tf_plan_unconfirmed(leg, TF_ROUTE_DATAGRAM);
    const tf_route_flight *flight = &leg->routes[by_stream ? TF_ROUTE_STREAM : TF_ROUTE_DATAGRAM].flight;
    return tf_excess(flight->base, tf_route_flight_time(flight, (size_t)3 * TF_PIECE_MIN) + TF_LINK_ACK_DELAY);
}

/* The round's least round trip may be the queue of the peer's backlog. The peer then judges the leg first.
 * Test: backlog_stays_off_the_metered_uplink. */
static bool is_loaded_by_peer(tf_plan_leg *leg, tf_time now)
{
    tf_plan_quality *q = &leg->quality;
    const tf_link_received *in = leg->received;
    uint64_t bytes = take_growth(q->received, in[0].total_bytes, in[1].total_bytes);
    uint64_t segments = take_growth(q->segments, in[0].total_segments, in[1].total_segments);
    uint64_t rate = bytes * 1000 / ((now - q->delay_at) / TF_MS);
    /* Test: occasional_large_messages_of_the_peer_do_not_excuse_a_delay. */
    if (rate >= BULK_RATE && bytes > segments * (TF_SEGMENT_DATA_MAX / 3)) {
        q->bulk_until = now + BULK_LINGER;
    }
    if (q->least <= wait_limit(leg->plan) / 2) {
        q->calm_rate = (q->calm_rate + rate) / 2;
    }
    /* Test: steady_traffic_of_the_peer_does_not_excuse_a_delay. */
    bool was_harmless = rate > q->calm_rate / 2 && rate < q->calm_rate + q->calm_rate / 4;
    return now < q->bulk_until && !was_harmless;
}

/* The shortest round trip of the other legs that are up; TF_NEVER: there is none. */
static tf_time best_other(const tf_plan_leg *leg, bool with_metered)
{
    tf_time best = TF_NEVER;
    for (const tf_plan_leg *other = leg->plan->legs; other != NULL; other = other->next) {
        bool counts = other != leg && !other->config->relayed && (with_metered || !other->config->metered);
        if (counts && other->quality.delay != 0 && is_up(other)) {
            best = tf_time_min(best, other->quality.delay);
        }
    }
    return best;
}

static bool is_late(const tf_plan_leg *leg, tf_time delay)
{
    tf_time limit = leg->plan->config->max_delay;
    return limit != 0 && delay > limit && best_other(leg, true) < delay - delay / 4;
}

/* `delay` is a lower bound. */
static void grade_delay(tf_plan_leg *leg, tf_time now, tf_time delay, unsigned weight)
{
    tf_plan_grade *late = &leg->quality.grades[TF_POOR_DELAY];
    tf_plan_grade *slower = &leg->quality.grades[TF_POOR_SLOWER];
    tf_time limit = leg->plan->config->max_delay;
    grade(late, now, is_late(leg, delay), weight);
    grade(slower, now, best_other(leg, false) < tf_excess(delay, MUCH_SLOWER) / 2, weight);
    /* Test: delay_is_confirmed_between_rare_messages. */
    if (late->strikes + slower->strikes > 0) {
        probe(leg, now, 0);
    }
    if (delay <= limit / 2) {
        leg->quality.inquiries = 0;
    } else if (limit != 0 && delay > limit && !is_late(leg, delay) && leg->quality.inquiries < INQUIRIES) {
        leg->quality.inquiries++; /* test: metered_uplink_is_measured_again_when_it_is_needed */
        for (tf_plan_leg *other = leg->plan->legs; other != NULL; other = other->next) {
            probe(other, now, 0);
        }
    }
}

bool tf_plan_quality_pauses(const tf_plan_leg *leg)
{
    return leg->plan->now < leg->quality.paused_until;
}

/* Under a backlog, a longer path looks like a lower rate. So the backlog pauses, until a round trip is within max_delay
 * (scenario late-wifi). It does not resume on a poor leg, which the peer may still be judging (scenario late-both). */
static void consider_pause(tf_plan_leg *leg, tf_time now)
{
    tf_plan_quality *q = &leg->quality;
    bool has_risen = q->least > q->paused_for + q->paused_for / 2; /* scenario crowded-wifi */
    if (is_late(leg, q->least) && (has_risen || now >= q->paused_until + PAUSE_SPACING)) {
        q->paused_for = q->least;
        q->paused_until = now + BULK_LINGER + PAUSE_ROUNDS * tf_time_max(ROUND / 2, q->least);
    }
}

/* The smallest piece of a backlog takes longer than max_delay, so no window can avoid the delay (scenario wifi-crawls). */
static bool crawls(const tf_plan_leg *leg)
{
    tf_time piece = TF_PIECE_MIN * TF_SECOND / tf_max(leg->carried.rate, 1);
    return leg->plan->carrier.leg == leg && is_late(leg, tf_time_min(piece, leg->quality.least));
}

static void end_delay_round(tf_plan_leg *leg, tf_time now)
{
    tf_plan_quality *q = &leg->quality;
    bool loaded = q->loaded_at != 0 && q->loaded_at + q->least >= q->delay_at && !crawls(leg);
    bool is_excused = is_loaded_by_peer(leg, now);
    if (tf_plan_is_compared(leg)) {
        tf_time delay = loaded ? tf_time_min(q->least, loaded_base(leg)) : q->least;
        bool is_proof = tf_plan_quality_pauses(leg) && !loaded;
        grade_delay(leg, now, is_excused ? 0 : delay, is_proof ? STRIKES : STRIKES / 3);
        if (loaded && !q->grades[TF_POOR_DELAY].poor) {
            consider_pause(leg, now);
        }
    }
    q->delay = q->least;
    q->shortest = q->shortest == 0 ? q->least : tf_time_min(q->shortest, q->least);
    q->least = 0;
    q->delay_at = now;
}

/* A round lasts at least a round trip, so that it sees the traffic that can have delayed its samples. */
static tf_time delay_round_ends(const tf_plan_quality *q)
{
    return q->least == 0 ? TF_NEVER : q->delay_at + tf_time_max(ROUND / 2, q->least);
}

/* Behind a long queue, they add up to as many bytes as a backlog (scenario late-rival). */
static bool has_only_small(const tf_plan_leg *leg)
{
    return leg->plan->reserves_main && !tf_plan_has_bulk_in_flight(leg) && !tf_plan_has_heavy_flows(leg->plan);
}

static void follow_delay(tf_plan_leg *leg, tf_time now)
{
    tf_plan_quality *q = &leg->quality;
    for (tf_route i = 0; i < TF_ROUTE_COUNT; i++) {
        const tf_link_route *route = &leg->routes[i];
        tf_time sample = tf_time_max(route->rtt.latest, 1);
        if (route->rtt.samples != q->samples[i] && route->verdict == TF_VERDICT_UP && tf_plan_may_send_data(leg, i)) {
            q->least = q->least == 0 ? sample : tf_time_min(q->least, sample);
        }
        q->samples[i] = route->rtt.samples;
        q->loaded_at = tf_plan_unconfirmed(leg, i) > LOADED_BYTES && !has_only_small(leg) ? now : q->loaded_at;
    }
    if (delay_round_ends(q) <= now) {
        end_delay_round(leg, now);
    }
    if (tf_plan_quality_pauses(leg)) {
        bool is_cleared = q->least != 0 && !is_late(leg, q->least);
        q->paused_until = is_cleared ? now : q->paused_until;
        probe(leg, now, ROUND / 4);
    }
}

void tf_plan_quality_measure(tf_plan_leg *leg, tf_time now)
{
    if (tf_plan_quality_is(leg, TF_POOR_DELAY) || tf_plan_quality_is(leg, TF_POOR_SLOWER)) {
        probe(leg, now, TF_STANDBY_PROBE);
    }
}

/* -- flows --------------------------------------------------------------------------------------------------------- */

void tf_plan_quality_flow_started(tf_plan_leg *leg, tf_route route, const tf_flow_datagram *datagram)
{
    tf_plan_quality *q = &leg->quality;
    uint64_t next = q->flow_next[0] > q->flow_next[1] ? q->flow_next[0] : q->flow_next[1];
    if (datagram->seq >= next) {
        q->flow_started++;
        q->flow_skipped += next != 0 ? datagram->seq - next : 0;
        q->flow_wait += leg->plan->now - datagram->at;
    }
    q->flow_streamed += route == TF_ROUTE_STREAM ? 1 : 0;
    q->flow_next[route] = datagram->seq + 1;
}

static bool flows_suffer(const tf_plan_leg *leg)
{
    const tf_plan_quality *q = &leg->quality;
    uint64_t exposed = q->flow_started > q->flow_streamed ? q->flow_started - q->flow_streamed : 0;
    uint64_t lost_tenths = 10 * q->flow_skipped + 10 * exposed * leg->datagram->loss / TF_LINK_LOSS_ALL;
    return lost_tenths > q->flow_started + q->flow_skipped || q->flow_wait > q->flow_started * wait_limit(leg->plan);
}

/* Flows between members bypass this link, or hide in a circuit. A queue shows that this uplink is what loses them, and
 * not the other member's (scenario member-video-metered). */
static bool starves_circuit(const tf_plan_leg *leg)
{
    const bool has_queue = leg->quality.delay > leg->quality.shortest + FLOW_QUEUE;
    const bool is_cause = has_queue || tf_plan_quality_is(leg, TF_POOR_FLOWS); /* a substitute drains the queue */
    return leg->plan->round.is_starved && is_cause && leg->plan->config->max_delay != 0;
}

/* -- rate ---------------------------------------------------------------------------------------------------------- */

/* A path that has kept its capacity delivers at least its earlier steady rate, whatever backlog is added. One that
 * delivers less lets that traffic fall behind. `demand` is what the link would send.
 * Tests: burst_does_not_count_as_steady_traffic, dip_that_stays_within_max_delay_does_not_make_wifi_poor. */
static bool falls_behind(tf_plan_leg *leg, uint64_t rate, uint64_t demand, tf_time span)
{
    tf_plan_quality *q = &leg->quality;
    uint64_t steady = tf_min(q->rates[1], q->rates[2]); /* ignores a burst, and the round of the fall */
    uint64_t needed = (steady < demand ? steady : demand) * 9 / 10;
    q->deficit = needed >= RATE_LEAST && rate < needed ? q->deficit + (needed - rate) * (span / TF_MS) / 1000 : 0;
    return q->deficit > 0 &&
           (tf_plan_quality_is(leg, TF_POOR_RATE) || q->deficit > steady * (wait_limit(leg->plan) / TF_MS) / 1000);
}

void tf_plan_quality_elapse(tf_plan *plan, tf_time now)
{
    if (now > plan->now && is_active(plan) && tf_plan_budget_left(plan) == 0) {
        plan->round.full += now - plan->now;
    }
}

/* -- rounds -------------------------------------------------------------------------------------------------------- */

/* Bytes a second in the round that has ended. */
typedef struct load {
    uint64_t legs[TF_LEGS_MAX];
    uint64_t demand;    /* of the busiest leg; UINT64_MAX: a backlog stood */
    uint64_t unmetered; /* the sum */
    tf_time span;
} load;

static void grade_load(tf_plan_leg *leg, tf_time now, const load *l)
{
    tf_plan_quality *q = &leg->quality;
    uint64_t own = l->legs[leg->config->id];
    /* Test: bonded_uplinks_that_keep_up_together_are_not_poor. */
    bool behind = falls_behind(leg, leg->plan->config->bond ? l->unmetered : own, l->demand, l->span);
    grade(&q->grades[TF_POOR_FLOWS], now, flows_suffer(leg) || starves_circuit(leg), STRIKES / 2);
    grade(&q->grades[TF_POOR_RATE], now, behind, STRIKES / 2);
    if (leg->plan->round.full < l->span / 2 && q->deficit == 0 && !tf_plan_quality_is(leg, TF_POOR_RATE)) {
        memmove(&q->rates[1], &q->rates[0], sizeof(q->rates) - sizeof(q->rates[0]));
        q->rates[0] = own;
    }
}

static void end_round(tf_plan *plan, tf_time now)
{
    load l = {.span = now - plan->round.began};
    for (tf_plan_leg *leg = plan->legs; leg != NULL; leg = leg->next) {
        uint64_t bytes = take_growth(leg->quality.carried, tf_plan_confirmed(leg, 0), tf_plan_confirmed(leg, 1));
        uint64_t rate = bytes * 1000 / (l.span / TF_MS);
        l.legs[leg->config->id] = rate;
        l.demand = rate > l.demand ? rate : l.demand;
        l.unmetered += leg->config->metered ? 0 : rate;
    }
    /* Test: metered_uplink_carries_steady_traffic_that_wifi_no_longer_can. */
    l.demand = plan->round.full > l.span - l.span / 8 ? UINT64_MAX : l.demand;
    for (tf_plan_leg *leg = plan->legs; leg != NULL; leg = leg->next) {
        tf_plan_quality *q = &leg->quality;
        if (q->steady && tf_plan_is_compared(leg)) {
            grade_load(leg, now, &l);
        }
        q->steady = true;
        q->flow_started = q->flow_skipped = q->flow_streamed = q->flow_wait = 0;
    }
    plan->round = (tf_plan_round){.began = now};
}

/* An outage is for the routes' verdicts to handle, and a leg without a slot shows nothing about its capacity.
 * Test: uplink_that_rests_during_a_backlog_is_not_poor. */
static void skip_round(tf_plan_quality *q)
{
    q->steady = false;
    q->flow_next[TF_ROUTE_STREAM] = q->flow_next[TF_ROUTE_DATAGRAM] = 0;
    q->deficit = 0;
    q->grades[TF_POOR_FLOWS].strikes = q->grades[TF_POOR_RATE].strikes = 0;
}

/* What returns after all routes were down is likely another network. Test: wifi_is_trusted_again_after_an_outage. */
static void forget(tf_plan_quality *q)
{
    for (size_t i = 0; i < TF_POOR_COUNT; i++) {
        q->grades[i].poor = false;
        q->grades[i].strikes = 0;
    }
    q->delay = q->shortest = q->least = 0;
}

void tf_plan_quality_update(tf_plan *plan, tf_time now)
{
    if (!is_active(plan)) {
        return;
    }
    for (tf_plan_leg *leg = plan->legs; leg != NULL; leg = leg->next) {
        if (!is_up(leg) || tf_plan_carrier_rests(leg) || tf_plan_quality_pauses(leg) ||
            !(leg->standby[TF_ROUTE_STREAM].released || leg->standby[TF_ROUTE_DATAGRAM].released)) {
            skip_round(&leg->quality);
        }
        if (!tf_plan_is_live(leg)) {
            forget(&leg->quality);
        } else {
            follow_delay(leg, now);
        }
    }
    if (now - plan->round.began >= ROUND) {
        end_round(plan, now);
    }
}

/* Traffic drives the rounds. A timer is needed only to confirm a suspicion, and to notice that a load has ended. */
tf_time tf_plan_quality_deadline(const tf_plan_leg *leg)
{
    const tf_plan_quality *q = &leg->quality;
    if (tf_plan_quality_pauses(leg)) {
        return tf_time_min(q->paused_until, delay_round_ends(q));
    }
    bool suspected = q->grades[TF_POOR_DELAY].strikes + q->grades[TF_POOR_SLOWER].strikes > 0;
    bool overloaded = tf_plan_quality_is(leg, TF_POOR_FLOWS) || tf_plan_quality_is(leg, TF_POOR_RATE);
    return tf_time_min(suspected ? delay_round_ends(q) : TF_NEVER,
                       overloaded ? leg->plan->round.began + ROUND : TF_NEVER);
}

/* -- reports ------------------------------------------------------------------------------------------------------- */

bool tf_plan_quality_is(const tf_plan_leg *leg, tf_poor cause)
{
    return leg->quality.grades[cause].poor && tf_plan_is_compared(leg);
}

const char *tf_plan_poor_reason(const tf_plan_leg *leg)
{
    static const char names[TF_POOR_COUNT][8] = {"delay", "flows", "rate", "slower"};
    for (size_t i = 0; i < TF_POOR_COUNT; i++) {
        if (tf_plan_quality_is(leg, (tf_poor)i)) {
            return names[i];
        }
    }
    return NULL;
}
