#include "paths/link_flight.h"

#include "paths/link.h"

#define EXTRA ((size_t)3072)                   /* keeps a path busy whose round trip holds less than a packet */
#define SLACK (TF_LINK_ACK_DELAY + 5 * TF_MS)  /* the target exceeds the base by at least this */
#define PAUSE (10 * TF_SECOND)
#define BASE_PLAUSIBLE (800 * TF_MS) /* a longer round trip contains a queue */
#define BURST_TIME (10 * TF_MS)
#define GROWTH_STEPS 5u /* while the queue stays empty, the window grows by 1/16, 1/8, 1/4, then 1/2 */
#define PIECE_TIME (10 * TF_MS)
#define UNKNOWN_RATE 16384u
#define DRAIN_SPACING 3u    /* rounds between drains: at least, */
#define DRAIN_ELEVATED 12u  /* while the base contains somebody else's queue, */
#define DRAIN_OTHERWISE 64u /* and at most */

static size_t larger(size_t a, size_t b)
{
    return a > b ? a : b;
}

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

static size_t bytes_in(uint64_t rate, tf_time span)
{
    return (size_t)tf_time_min(rate * tf_time_min(span, 60 * TF_SECOND) / TF_SECOND, TF_WINDOW_BYTES_MAX);
}

static uint64_t rate_of(size_t bytes, tf_time span)
{
    return (uint64_t)bytes * TF_SECOND / tf_time_max(span, TF_MS / 10);
}

/* A short queue fits a shallow buffer. But a queue that others keep is shared in proportion to the bytes in it. */
static tf_time allowance(const tf_route_flight *flight)
{
    tf_time foreign = flight->base - tf_time_min(flight->base, tf_time_min(flight->best_base, BASE_PLAUSIBLE));
    return SLACK + tf_time_min(flight->base / 2, 2 * foreign);
}

static tf_time target(const tf_route_flight *flight)
{
    return flight->base + allowance(flight);
}

static void begin_round(tf_route_flight *flight, tf_time now)
{
    flight->round = (tf_flight_round){.since = now, .least_delay = TF_NEVER};
}

void tf_route_flight_init(tf_route_flight *flight)
{
    *flight = (tf_route_flight){.window = TF_FLIGHT_INITIAL, .best_base = TF_NEVER};
    begin_round(flight, 0);
}

void tf_route_flight_resume(tf_route_flight *flight, tf_time now)
{
    if (now - flight->round.since >= PAUSE) {
        flight->phase = TF_FLIGHT_STARTING;
        flight->window = TF_FLIGHT_INITIAL;
        flight->top_rate = 0;
        flight->queue = 0;
        begin_round(flight, now);
    }
}

/* The window was not the limit, so the samples say little about the rate. Lone messages show the base. */
static void end_light_round(tf_route_flight *flight)
{
    const tf_flight_round *round = &flight->round;
    flight->rate = tf_time_max(flight->rate, round->peak_rate);
    if (round->most_flight <= EXTRA) {
        flight->base += (round->least_delay - flight->base) / 4;
    } else if (round->least_delay > target(flight)) {
        flight->window = smaller(flight->window, round->most_flight + EXTRA);
    }
}

/* A delay that does not come from our own queue would shrink the window in every round. A falling rate suggests one. */
static bool needs_drain(const tf_route_flight *flight, tf_time distance)
{
    bool elevated = flight->base > flight->best_base + 2 * SLACK ||
                    flight->base > distance + tf_route_flight_time(flight, EXTRA) + 2 * SLACK;
    bool fallen = flight->rate < flight->top_rate / 3 * 2 && flight->high_rounds >= 2;
    return flight->rounds >= (fallen ? DRAIN_SPACING : elevated ? DRAIN_ELEVATED : DRAIN_OTHERWISE);
}

static size_t window_for(const tf_route_flight *flight, uint64_t rate)
{
    return smaller(bytes_in(rate, target(flight)), 2 * flight->round.most_flight) + EXTRA;
}

/* The least delay of the round shows the standing queue. Longer ones also come from jitter and from repairs. */
static size_t next_window(tf_route_flight *flight)
{
    tf_time delay = flight->round.least_delay;
    size_t measured = window_for(flight, flight->round.peak_rate);
    bool is_high = delay > target(flight) + flight->base / 8;
    bool is_empty = delay < flight->base + allowance(flight) / 3;
    flight->high_rounds = is_high ? flight->high_rounds + 1 : 0;
    flight->empty_rounds = is_empty ? flight->empty_rounds + 1 : 0;
    if (is_empty) {
        size_t growth = flight->window >> (GROWTH_STEPS - smaller(flight->empty_rounds, GROWTH_STEPS - 1));
        return larger(measured, smaller(flight->window + growth, 2 * measured));
    }
    if (delay < target(flight)) {
        return larger(measured, smaller(flight->window, 2 * measured));
    }
    bool may_be_repair = flight->high_rounds == 1 && delay < 3 * target(flight);
    return may_be_repair ? larger(measured, flight->window / 8 * 7) : measured;
}

static void end_full_round(tf_route_flight *flight, tf_time now, tf_time distance)
{
    const tf_flight_round *round = &flight->round;
    uint64_t mean_rate = tf_time_min(rate_of(round->delivered, now - round->since), round->peak_rate);
    flight->window = next_window(flight);
    flight->rate = (mean_rate + round->peak_rate) / 2;
    flight->top_rate = tf_time_max(flight->top_rate, flight->rate);
    flight->rounds++;
    if (needs_drain(flight, distance)) {
        flight->phase = TF_FLIGHT_DRAINING;
        flight->undrained = flight->window;
        flight->window /= 4;
    }
}

static void end_drain(tf_route_flight *flight, tf_time delay)
{
    flight->phase = delay > target(flight) ? TF_FLIGHT_STARTING : TF_FLIGHT_STEADY;
    flight->rounds = delay < flight->base / 4 * 3 ? DRAIN_OTHERWISE : 0; /* it may fall further */
    flight->base = delay;
    flight->window = flight->undrained;
    flight->top_rate = flight->rate;
    flight->high_rounds = 0;
    flight->empty_rounds = 0;
}

static void end_round(tf_route_flight *flight, tf_time now, const tf_flight_sample *last)
{
    const tf_flight_round *round = &flight->round;
    flight->queue = round->least_delay - flight->base;
    if (flight->phase == TF_FLIGHT_DRAINING) {
        end_drain(flight, tf_time_max(now - last->sent_at, 1));
    } else if (flight->phase == TF_FLIGHT_STARTING || round->most_flight < flight->window / 2) {
        end_light_round(flight);
    } else {
        end_full_round(flight, now, last->distance);
    }
    begin_round(flight, now);
}

static void start(tf_route_flight *flight, const tf_flight_sample *sample, tf_time delay)
{
    if (delay <= target(flight) + flight->base / 8) {
        size_t doubled = smaller(2 * sample->flight, bytes_in(rate_of(sample->flight, delay), 2 * flight->base + SLACK));
        flight->window = larger(flight->window, doubled + EXTRA);
    } else if (sample->flight > flight->window / 2) {
        flight->rate = tf_time_max(flight->rate, flight->round.peak_rate);
        flight->window = smaller(flight->window, bytes_in(flight->rate, target(flight)) + EXTRA);
        flight->phase = TF_FLIGHT_STEADY;
        flight->rounds = DRAIN_SPACING;
        flight->empty_rounds = 1;
    }
}

void tf_route_flight_confirmed(tf_route_flight *flight, tf_time now, const tf_flight_sample *sample)
{
    tf_flight_round *round = &flight->round;
    tf_time delay = tf_time_max(now - sample->sent_at, 1);
    uint64_t rate = rate_of(sample->flight, delay);
    flight->base = flight->base == 0 ? delay : tf_time_min(flight->base, delay);
    flight->best_base = tf_time_min(flight->best_base, flight->base);
    round->least_delay = tf_time_min(round->least_delay, delay);
    round->peak_rate = tf_time_max(round->peak_rate, rate);
    round->most_flight = larger(round->most_flight, sample->flight);
    round->delivered += sample->delivered;
    if (flight->phase == TF_FLIGHT_STARTING) {
        start(flight, sample, delay);
    }
    if (sample->sent_at >= round->since) {
        end_round(flight, now, sample);
    }
}

/* The window is spread over this time. A burst of it would overflow a shallow buffer. */
static tf_time pace_span(const tf_route_flight *flight)
{
    return flight->base + (flight->phase == TF_FLIGHT_STARTING ? 0 : allowance(flight) / 2);
}

void tf_route_flight_sent(tf_route_flight *flight, tf_time now, size_t bytes)
{
    if (flight->base >= BURST_TIME) {
        tf_time span = pace_span(flight);
        tf_time burst = tf_time_max(BURST_TIME, flight->phase == TF_FLIGHT_STARTING ? span * TF_FLIGHT_INITIAL / flight->window : 0);
        tf_time from = tf_time_max(flight->pace_at, now - tf_time_min(now, burst));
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
    size_t burst = larger(flight->window * BURST_TIME / pace_span(flight), flight->phase == TF_FLIGHT_STARTING ? TF_FLIGHT_INITIAL : 0);
    return smaller((size_t)(tf_time_min(now - flight->pace_at, PAUSE) * flight->window / pace_span(flight)), burst) + 1;
}

size_t tf_route_flight_limit(const tf_route_flight *flight)
{
    size_t limit = flight->window + tf_route_flight_piece(flight) + TF_SEGMENT_DATA_MAX;
    switch (flight->phase) {
    case TF_FLIGHT_STARTING: /* the transport's own slow start applies */
        return flight->base == 0 ? SIZE_MAX : larger(limit, (size_t)TF_CWND_INITIAL);
    case TF_FLIGHT_STEADY:
        return limit;
    case TF_FLIGHT_DRAINING:
        return flight->window;
    }
    TF_UNREACHABLE();
}

size_t tf_route_flight_piece(const tf_route_flight *flight)
{
    size_t piece = smaller(bytes_in(flight->rate, PIECE_TIME), flight->window / 4);
    return smaller(larger(piece, TF_PIECE_MIN), TF_PIECE_MAX);
}

tf_time tf_route_flight_time(const tf_route_flight *flight, size_t bytes)
{
    return (tf_time)bytes * TF_SECOND / (flight->rate != 0 ? flight->rate : UNKNOWN_RATE);
}

tf_time tf_route_flight_delay(const tf_route_flight *flight)
{
    return tf_time_max(target(flight), flight->base + flight->queue);
}
