/* The model of the path is BBR's (Cardwell et al., "BBR: Congestion-Based Congestion Control", 2016): a windowed maximum
 * of the delivery rate, a least delay, a start that doubles the window, and drains that measure the least delay again
 * (ProbeRTT). The goal is SCReAM's (RFC 8298): a short queue in our own direction, measured with the peer's receive
 * times, and a longer one beside flows that fill the queue anyway. That queue replaces BBR's cycle of pacing gains, since
 * it reveals a higher rate as soon as there is one. Losses are left to TCP and link_congestion.c. */
#include "paths/link_flight.h"

#include "paths/link.h"

#define EXTRA ((size_t)2048)                  /* keeps a path busy whose round trip holds less than a packet */
#define SLACK (TF_LINK_ACK_DELAY + 5 * TF_MS) /* the target exceeds the base by at least this */
#define JITTER_MAX (80 * TF_MS)
#define OUTER_QUEUE (100 * TF_MS)    /* that the link under a circuit keeps on its uplinks, with its ack delay */
#define BASE_PLAUSIBLE (700 * TF_MS) /* a longer round trip contains a queue */
#define INITIAL_RATE 56000u          /* a long path starts with what this rate delivers in its round trip */
#define UNKNOWN_RATE 16384u
#define BURST_TIME (10 * TF_MS)
#define SLOW_PIECE ((size_t)4 * TF_SEGMENT_DATA_MAX) /* saves headers and acks on a slow path, */
#define SLOW_PIECE_TIME (150 * TF_MS)                /* if it takes no longer than this (scenario small-down) */
#define FAST_RATE 50000000u                          /* the largest message takes 20 ms */
#define FAST_BASE (2 * TF_MS)
#define FAST_WINDOW ((size_t)128 * 1024)
#define RATE_PERIOD 5u               /* target delays; the maximum rate covers one or two periods */
#define QUEUE_MAX (120 * TF_MS)      /* that the maximum rate may cause on a slower path (scenario lte) */
#define OUTAGE (100 * TF_MS)         /* beyond the target: the rest of a longer gap says nothing about the rate */
#define UNREPORTED_MAX (300 * TF_MS) /* if the path has failed instead, this much more waits in its queue */
#define DRAIN_TIME (200 * TF_MS)     /* as in BBR: a higher base must last this long */
#define DRAIN_SPACING 3u             /* rounds between drains: usually at least, */
#define DRAIN_ELEVATED 20u           /* at most while the base contains somebody else's queue, */
#define DRAIN_OTHERWISE 64u          /* and at most */
#define BACKOFF_MAX 5u

static uint8_t count_if(bool condition, uint8_t count)
{
    return condition ? (uint8_t)tf_size_min(count + 1u, UINT8_MAX) : 0;
}

static size_t bytes_in(uint64_t rate, tf_time span)
{
    return (size_t)tf_min(rate * tf_time_min(span, 60 * TF_SECOND) / TF_SECOND, TF_WINDOW_BYTES_MAX);
}

static uint64_t rate_of(size_t bytes, tf_time span)
{
    return (uint64_t)bytes * TF_SECOND / tf_time_max(span, TF_MS / 10);
}

/* --- the target --- */

static tf_time foreign_queue(const tf_route_flight *flight)
{
    return flight->peer_queue ? 0 : tf_excess(flight->base, tf_time_min(flight->best_base, BASE_PLAUSIBLE));
}

bool tf_route_flight_is_contested(const tf_route_flight *flight)
{
    return foreign_queue(flight) >= tf_time_max(TF_FLIGHT_LONG_QUEUE, flight->base / 4);
}

/* The link under a circuit delivers a backlog a round trip later than lone messages, and keeps its own queue. A
 * window without room for both would never give that link a backlog (scenario copy-bond). */
static tf_time outer_delay(const tf_route_flight *flight)
{
    return flight->outer_rtt != 0 ? tf_time_max(flight->base, flight->outer_rtt) + OUTER_QUEUE : 0;
}

/* Our own queue. A short one fits a shallow buffer. But a path on which others keep a queue is shared in proportion to
 * the bytes in it. Scenario wide-jitter needs the jitter. */
static tf_time allowance(const tf_route_flight *flight)
{
    tf_time jitter = tf_time_min(flight->jitter, tf_time_min(flight->base, JITTER_MAX));
    tf_time share = tf_time_min(flight->base, 2 * foreign_queue(flight));
    return tf_time_max(SLACK + jitter, flight->base / 4) + share + outer_delay(flight);
}

static tf_time target(const tf_route_flight *flight)
{
    return flight->base + allowance(flight);
}

tf_time tf_route_flight_delay(const tf_route_flight *flight)
{
    return tf_time_max(target(flight), flight->base + flight->queue);
}

tf_time tf_route_flight_time(const tf_route_flight *flight, size_t bytes)
{
    return (tf_time)bytes * TF_SECOND / (flight->rate != 0 ? flight->rate : UNKNOWN_RATE);
}

/* The window shows that the rate is more than the burst of a token bucket. */
bool tf_route_flight_is_fast(const tf_route_flight *flight)
{
    return flight->rate >= FAST_RATE && flight->base < FAST_BASE &&
           (flight->phase == TF_FLIGHT_DRAINING ? flight->undrained : flight->window) >= FAST_WINDOW;
}

size_t tf_route_flight_piece(const tf_route_flight *flight)
{
    if (tf_route_flight_is_fast(flight)) {
        return TF_PIECE_MAX;
    }
    size_t piece = tf_size_min(bytes_in(flight->rate, BURST_TIME), flight->window / 4);
    if (flight->phase != TF_FLIGHT_DRAINING) {
        piece = tf_size_max(piece, tf_size_min(bytes_in(flight->rate, SLOW_PIECE_TIME), SLOW_PIECE));
    }
    return tf_size_min(tf_size_max(piece, TF_PIECE_MIN), TF_PIECE_MAX);
}

/* --- starting --- */

static void begin_round(tf_route_flight *flight, tf_time now)
{
    flight->round =
        (tf_flight_round){.since = now, .least_delay = TF_NEVER, .delivered_before = flight->round.delivered};
}

/* Scenario far-start needs the larger window of a long path. */
static size_t initial_window(tf_time distance)
{
    return tf_size_max(TF_FLIGHT_INITIAL, bytes_in(INITIAL_RATE, tf_time_min(distance, BASE_PLAUSIBLE)));
}

/* Scenario very-slow needs the smaller window of a narrow path. */
static size_t within_narrow_start(size_t window, const tf_flight_sample *sample)
{
    return sample->most_window != 0 ? tf_size_min(window, sample->most_window) : window;
}

void tf_route_flight_init(tf_route_flight *flight)
{
    *flight = (tf_route_flight){.window = TF_FLIGHT_INITIAL, .best_base = TF_NEVER};
    begin_round(flight, 0);
}

void tf_route_flight_join(tf_route_flight *flight, const tf_route_flight *other)
{
    tf_route_flight_init(flight);
    flight->base = other->base;
    flight->best_base = other->best_base;
    flight->window = tf_size_max(other->window, (size_t)TF_CWND_INITIAL);
}

void tf_route_flight_inherit(tf_route_flight *flight, const tf_route_flight *other)
{
    const tf_link_lateness lateness = flight->lateness;
    *flight = *other;
    flight->lateness = lateness;
}

void tf_route_flight_resume(tf_route_flight *flight, tf_time now)
{
    flight->round.span += flight->base;
    flight->reported_at = now + flight->base;           /* the first ack cannot come sooner */
    if (now - flight->round.since >= TF_FLIGHT_PAUSE) { /* test: window_starts_again_after_a_pause */
        flight->phase = TF_FLIGHT_STARTING;
        flight->window = initial_window(flight->base == 0 ? 0 : flight->best_base);
        flight->rate = tf_min(flight->rate, rate_of(flight->window, flight->base));
        flight->rounds = 0;
        flight->max_rate[0] = flight->max_rate[1] = 0;
        flight->queue = 0;
        begin_round(flight, now);
    }
}

/* The first three windows of a long path exceed TCP's, so the end of each is a round trip late (scenario far-start). */
static bool waits_for_slow_start(const tf_route_flight *flight, tf_time delay)
{
    return flight->base > TF_FLIGHT_LONG_QUEUE && flight->rounds < 3 &&
           delay < 2 * flight->base + SLACK + flight->base / 4;
}

static void double_window(tf_route_flight *flight, const tf_flight_sample *sample, tf_time delay)
{
    if (delay <= flight->base + tf_time_max(flight->base / 2, SLACK)) {
        size_t most = bytes_in(rate_of(sample->flight, delay), 2 * flight->base + SLACK);
        size_t least = within_narrow_start(initial_window(tf_time_min(sample->distance, flight->base)), sample);
        flight->window = tf_size_max(tf_size_max(flight->window, least), tf_size_min(2 * sample->flight, most) + EXTRA);
    } else if (sample->flight > flight->window / 2 && !waits_for_slow_start(flight, delay)) {
        flight->rate = tf_max(flight->rate, flight->round.peak_rate);
        flight->window = tf_size_min(flight->window, bytes_in(flight->rate, target(flight)) + EXTRA);
        flight->phase = TF_FLIGHT_STEADY;
        flight->rounds = DRAIN_SPACING;
    }
}

/* --- measuring the base again --- */

/* A delay that does not come from our own queue would shrink the window in every round. A base that is too high would
 * keep our queue long. Test: window_follows_a_path_that_becomes_longer_and_shorter. */
static bool needs_drain(const tf_route_flight *flight, tf_time distance)
{
    tf_time delay = flight->round.least_delay;
    bool is_far_above = delay > 2 * target(flight) + TF_FLIGHT_LONG_QUEUE; /* scenario very-slow */
    bool stays_high = flight->high_rounds >= (is_far_above ? 2 : DRAIN_SPACING << flight->backoff);
    /* Our own data has replaced the queue of a rival (scenario rival-leaves). */
    bool rival_left = foreign_queue(flight) > SLACK && flight->rate > flight->old_rate / 2 * 3 &&
                      delay > flight->base + allowance(flight) / 4 * 3;
    bool elevated =
        flight->base > tf_time_min(flight->best_base, distance + tf_route_flight_time(flight, EXTRA)) + 2 * SLACK;
    unsigned spacing = elevated ? DRAIN_ELEVATED : DRAIN_OTHERWISE;
    return flight->rounds >= (stays_high || rival_left ? DRAIN_SPACING : spacing);
}

static void begin_drain(tf_route_flight *flight, tf_time now)
{
    flight->phase = TF_FLIGHT_DRAINING;
    flight->drain_at = now;
    flight->drained_at = 0;
    flight->new_base = TF_NEVER;
    flight->undrained = flight->window;
    /* A quarter also drains if the base is far too high. What fits the shortest path cannot be in a queue.
     * Test: window_follows_a_path_that_becomes_longer_and_shorter. */
    size_t quarter = tf_size_max((size_t)tf_excess(flight->window / 4, EXTRA), 1);
    size_t harmless = tf_size_min(flight->window / 2, bytes_in(flight->rate, flight->best_base / 4 * 3));
    flight->window = tf_size_max(quarter, harmless);
    flight->rounds = 0;
}

static bool is_drained(const tf_route_flight *flight, const tf_flight_sample *sample)
{
    if (flight->phase != TF_FLIGHT_DRAINING || sample->sent_at < flight->drain_at) {
        return false;
    }
    size_t window = tf_route_flight_window(flight, flight->reported_at + flight->lateness.latest + TF_LINK_ACK_DELAY);
    return sample->flight <= window + tf_route_flight_piece(flight) + SLOW_PIECE / 2;
}

static void end_drain(tf_route_flight *flight, tf_time base, bool peer_queue)
{
    bool risen = base > target(flight);
    flight->phase = risen && !peer_queue ? TF_FLIGHT_STARTING : TF_FLIGHT_STEADY;
    flight->backoff = risen ? 0 : (uint8_t)tf_size_min(flight->backoff + 2u, BACKOFF_MAX);
    flight->rounds = 0;
    /* Our drain lets the peer's backlog speed up, so one measurement overstates the peer's queue. Test:
     * metered_uplink_carries_if_wifi_is_slow_with_traffic_both_ways. */
    flight->base = peer_queue ? tf_time_min(base, flight->base + tf_time_max(flight->base / 4, SLACK)) : base;
    flight->peer_queue = peer_queue;
    flight->window = flight->undrained;
    flight->old_rate = flight->rate;
    flight->high_rounds = 0;
}

/* Traffic outside the budget can keep the queue from draining. */
static void end_draining_round(tf_route_flight *flight, tf_time now, const tf_flight_sample *last)
{
    if (!is_drained(flight, last) && flight->drained_at == 0) {
        if (++flight->rounds >= DRAIN_SPACING) {
            end_drain(flight, flight->base, last->peer_sends);
        }
        return;
    }
    if (flight->drained_at == 0) {
        flight->drained_at = now;
    }
    tf_time own = tf_size_min(last->flight, 2 * EXTRA) * TF_SECOND / tf_max(flight->best_rate, 1);
    flight->new_base = tf_time_min(flight->new_base, tf_excess(flight->last_delay, own));
    if (flight->new_base <= flight->base + SLACK / 3 || now - flight->drained_at >= DRAIN_TIME) {
        end_drain(flight, tf_time_max(flight->new_base, flight->best_base), last->peer_sends);
    }
}

/* --- rounds --- */

/* The window was not the limit, so the samples say little about the rate. Lone messages show the base. */
static void end_light_round(tf_route_flight *flight)
{
    const tf_flight_round *round = &flight->round;
    flight->rate = tf_max(flight->rate, round->peak_rate);
    if (flight->phase == TF_FLIGHT_STARTING && round->most_flight > flight->window / 2) {
        flight->rounds = count_if(true, flight->rounds);
    }
    if (round->most_flight <= EXTRA) {
        flight->base += (round->least_delay - flight->base) / 4;
    } else if (round->least_delay > target(flight) + flight->base / 4) {
        flight->window = tf_size_min(flight->window, round->most_flight + EXTRA);
    }
}

static size_t window_for(const tf_route_flight *flight, uint64_t rate)
{
    size_t window = tf_size_min(bytes_in(rate, target(flight)), 2 * flight->round.most_flight) + EXTRA;
    /* A piece is confirmed only as a whole, and the next one must be on its way by then. */
    return tf_size_max(window, tf_size_min(bytes_in(rate, flight->base), window) + tf_route_flight_piece(flight));
}

static uint64_t max_rate(const tf_route_flight *flight)
{
    return tf_max(flight->max_rate[0], flight->max_rate[1]);
}

static void measure_rate(tf_route_flight *flight, uint64_t rate)
{
    flight->period += flight->round.span;
    if (flight->period >= RATE_PERIOD * target(flight)) {
        flight->max_rate[1] = flight->max_rate[0];
        flight->max_rate[0] = 0;
        flight->period = 0;
    }
    flight->max_rate[0] = tf_max(flight->max_rate[0], rate);
    flight->rate = (flight->rate + rate) / 2;
    flight->best_rate = tf_max(flight->best_rate, flight->rate);
}

/* The least delay of the round shows the standing queue. Longer ones also come from jitter and from repairs. */
static size_t next_window(const tf_route_flight *flight, uint64_t rate)
{
    tf_time longest = tf_time_max(flight->base + QUEUE_MAX, target(flight) + flight->base / 2);
    uint64_t most = tf_route_flight_is_contested(flight) ? UINT64_MAX : rate * longest / target(flight);
    if (flight->round.least_delay >= flight->base + allowance(flight) / 3) {
        return window_for(flight, tf_min(max_rate(flight), most));
    }
    /* Without a queue, the rate was limited by our own window, by losses or by a pause of TCP. */
    bool fills = flight->last_delay > flight->base + allowance(flight) / 2;
    size_t window = window_for(flight, tf_min(fills ? max_rate(flight) : max_rate(flight) / 2 * 3, most));
    return tf_size_max(window, tf_size_min(flight->window, 2 * window));
}

/* The spread of the delays that neither delayed acks nor the size of a piece explain. */
static void measure_jitter(tf_route_flight *flight)
{
    const tf_flight_round *round = &flight->round;
    tf_time before = flight->base + flight->queue;
    tf_time spread = round->most_delay - round->least_delay + tf_excess(before, round->least_delay) +
                     tf_excess(round->least_delay, before);
    spread = tf_excess(spread, TF_LINK_ACK_DELAY / 2 + tf_route_flight_time(flight, 2 * tf_route_flight_piece(flight)));
    flight->jitter = (7 * flight->jitter + (flight->repair_rounds > 0 ? 0 : tf_time_min(spread, 2 * JITTER_MAX))) / 8;
    flight->repair_rounds = (uint8_t)tf_excess(flight->repair_rounds, 1);
}

static void end_full_round(tf_route_flight *flight, tf_time now, tf_time distance)
{
    const tf_flight_round *round = &flight->round;
    uint64_t rate = tf_min(rate_of(round->delivered, round->span), round->peak_rate);
    measure_jitter(flight);
    flight->high_rounds = count_if(round->least_delay > target(flight) + flight->base / 8, flight->high_rounds);
    measure_rate(flight, rate);
    flight->rounds = count_if(round->least_delay > flight->best_base + SLACK / 3, flight->rounds);
    flight->window = next_window(flight, rate);
    if (needs_drain(flight, distance)) {
        begin_drain(flight, now);
    }
}

static void end_round(tf_route_flight *flight, tf_time now, const tf_flight_sample *last)
{
    if (flight->phase == TF_FLIGHT_DRAINING) {
        end_draining_round(flight, now, last);
    } else if (flight->phase == TF_FLIGHT_STARTING || flight->round.most_flight < flight->window / 2) {
        end_light_round(flight);
    } else {
        end_full_round(flight, now, last->distance);
    }
    flight->queue = tf_excess(flight->round.least_delay, flight->base);
    begin_round(flight, now);
}

/* When the ack would have come if nothing had delayed it on its way back. */
static tf_time prompt_arrival(tf_route_flight *flight, tf_time now, const tf_flight_sample *sample)
{
    if (!sample->has_time) {
        return now;
    }
    tf_time waited = tf_excess(now - sample->sent_at, sample->distance);
    return now - tf_link_lateness_add(&flight->lateness, now, sample->peer_time, waited);
}

static void add_to_round(tf_route_flight *flight, tf_time at, const tf_flight_sample *sample)
{
    tf_flight_round *round = &flight->round;
    size_t arrived = tf_size_min(sample->flight, round->delivered_before + round->delivered + sample->delivered);
    tf_time longest_gap = target(flight) + OUTAGE + tf_route_flight_time(flight, sample->delivered);
    round->least_delay = tf_time_min(round->least_delay, flight->last_delay);
    round->most_delay = tf_time_max(round->most_delay, flight->last_delay);
    round->peak_rate = tf_max(round->peak_rate, rate_of(arrived, flight->last_delay));
    round->most_flight = tf_size_max(round->most_flight, sample->flight);
    round->span += tf_time_min(tf_excess(at, flight->reported_at), longest_gap);
    round->delivered += round->span > 0 ? sample->delivered : 0; /* or it came with the ack that ended the last */
    flight->reported_at = at;
}

void tf_route_flight_confirmed(tf_route_flight *flight, tf_time now, const tf_flight_sample *sample)
{
    tf_time at = prompt_arrival(flight, now, sample);
    tf_time delay = tf_time_max(at - sample->sent_at, 1);
    /* The first sample may have waited in a queue already. */
    flight->base = tf_time_min(flight->base != 0 ? flight->base : 2 * sample->distance + SLACK, delay);
    flight->best_base = tf_time_min(flight->best_base, flight->base);
    /* A repair is not jitter. Test: backlog_on_a_narrowing_uplink_does_not_make_it_poor. */
    if (delay > flight->last_delay + flight->base / 4 * 3 + TF_LINK_ACK_DELAY / 2) {
        flight->repair_rounds = 2;
    }
    flight->last_delay = delay;
    flight->outer_rtt = sample->outer_rtt;
    add_to_round(flight, at, sample);
    if (flight->phase == TF_FLIGHT_STARTING) {
        flight->window = within_narrow_start(flight->window, sample);
        double_window(flight, sample, delay);
    }
    if (sample->sent_at >= flight->round.since || is_drained(flight, sample)) {
        end_round(flight, now, sample);
    }
}

/* --- sending --- */

/* The rate at which the path is assumed to deliver while no ack reports on it. */
static uint64_t assumed_rate(const tf_route_flight *flight)
{
    return tf_min(flight->rate, rate_of(flight->window, target(flight)));
}

/* A queue far above the target keeps the path busy for a while without more data (scenario lte). */
static tf_time assumed_from(const tf_route_flight *flight)
{
    tf_time surplus = tf_excess(flight->last_delay, target(flight) + TF_FLIGHT_LONG_QUEUE);
    return flight->reported_at + (flight->phase == TF_FLIGHT_DRAINING ? 0 : surplus);
}

size_t tf_route_flight_window(const tf_route_flight *flight, tf_time now)
{
    tf_time expected = tf_excess(flight->lateness.most, TF_LINK_ACK_DELAY); /* SLACK covers a delayed ack */
    tf_time most = tf_time_min(expected, flight->lateness.latest + UNREPORTED_MAX);
    tf_time unreported = tf_time_min(tf_excess(now, assumed_from(flight)), most);
    return unreported == 0 ? flight->window : flight->window + bytes_in(assumed_rate(flight), unreported);
}

tf_time tf_route_flight_deadline(const tf_route_flight *flight, size_t unconfirmed)
{
    if (unconfirmed < flight->window || unconfirmed >= tf_route_flight_window(flight, TF_NEVER)) {
        return flight->wake_at;
    }
    tf_time wait = (unconfirmed - flight->window + 1) * TF_SECOND / assumed_rate(flight) + TF_GRANULARITY;
    return tf_time_max(flight->wake_at, assumed_from(flight) + wait);
}

/* The window is spread over this time. A burst of it would overflow a shallow buffer. The outer delay appears only with
 * a backlog, which slower pacing would never build. */
static tf_time pace_span(const tf_route_flight *flight)
{
    if (flight->phase == TF_FLIGHT_STARTING) {
        return flight->base - flight->base / 4;
    }
    return flight->base + (allowance(flight) - outer_delay(flight)) / 2; /* scenario copy-bond-far */
}

/* The time for which unused pacing may be saved up. Scenario slow needs the longer one at the start. */
static tf_time burst_time(const tf_route_flight *flight)
{
    tf_time initial = pace_span(flight) * TF_FLIGHT_INITIAL / flight->window;
    return flight->phase == TF_FLIGHT_STARTING ? tf_time_max(initial, BURST_TIME) : BURST_TIME;
}

void tf_route_flight_sent(tf_route_flight *flight, tf_time now, size_t bytes)
{
    if (flight->base >= BURST_TIME) {
        tf_time span = pace_span(flight);
        tf_time from = tf_time_max(flight->pace_at, tf_excess(now, burst_time(flight)));
        flight->pace_at = tf_time_min(from + span * bytes / flight->window, now + span);
        flight->wake_at = flight->pace_at + BURST_TIME / 2 > now ? tf_time_max(flight->pace_at, now + TF_MS) : 0;
    }
}

size_t tf_route_flight_paced(const tf_route_flight *flight, tf_time now)
{
    if (flight->pace_at > now) {
        return 0;
    }
    if (flight->base < BURST_TIME) {
        return SIZE_MAX;
    }
    return (size_t)(tf_time_min(now - flight->pace_at, burst_time(flight)) * flight->window / pace_span(flight)) + 1;
}

size_t tf_route_flight_limit(const tf_route_flight *flight, tf_time now, size_t waiting)
{
    size_t piece = tf_route_flight_piece(flight);
    size_t limit = tf_route_flight_window(flight, now) + piece + TF_SEGMENT_DATA_MAX;
    switch (flight->phase) {
    case TF_FLIGHT_STARTING: /* the transport's own slow start applies */
        return flight->base == 0 ? SIZE_MAX : tf_size_max(limit, (size_t)TF_CWND_INITIAL);
    case TF_FLIGHT_STEADY:
        return limit;
    case TF_FLIGHT_DRAINING:
        return waiting <= piece + TF_PIECE_MIN ? limit + flight->undrained : tf_route_flight_window(flight, now);
    }
    TF_UNREACHABLE();
}
