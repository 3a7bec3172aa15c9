#include "node/mesh/pipe_flight.h"

#include "node/mesh/pipe_buffer.h"
#include "proto/limits.h"

#define BUDGET_MIN 8192u
#define BUDGET_INITIAL 32768u
#define SLACK (TF_SESSION_ACK_DELAY + 5 * TF_MS)
#define CYCLE_ROUNDS 16u
#define DRAIN_ROUND (CYCLE_ROUNDS - 2) /* empties the queue, so that the base can follow a path that became longer */

void tf_pipe_flight_init(tf_pipe_flight *flight)
{
    *flight = (tf_pipe_flight){.base = TF_NEVER, .cycle_base = TF_NEVER, .budget = BUDGET_INITIAL, .starting = true};
}

void tf_pipe_flight_sent(tf_pipe_flight *flight, tf_time now, uint64_t messages, size_t bytes)
{
    tf_pipe_mark *mark = &flight->marks[(flight->first + flight->count + TF_PIPE_MARKS - 1) % TF_PIPE_MARKS];
    size_t span = (flight->budget + flight->bytes) / TF_PIPE_MARKS;
    if (flight->count == 0 || (flight->count < TF_PIPE_MARKS && mark->bytes >= span)) {
        mark = &flight->marks[(flight->first + flight->count++) % TF_PIPE_MARKS];
        mark->bytes = 0;
    }
    flight->bytes += bytes;
    *mark = (tf_pipe_mark){messages, now, mark->bytes + bytes, flight->bytes};
}

static size_t larger(size_t a, size_t b)
{
    return a > b ? a : b;
}

static size_t scale(uint64_t bytes, tf_time target, tf_time delay)
{
    return tf_pipe_min(TF_WINDOW_BYTES_MAX, bytes * target / delay);
}

/* Single samples overestimate the rate when acks come in bunches. The mean underestimates it for bursts, and the peak
 * after a loss, so the larger of those two counts. */
static void next_round(tf_pipe_flight *flight, tf_time now, tf_time target)
{
    const tf_pipe_samples *s = &flight->samples;
    size_t estimate = larger(scale(s->flight_sum, target, s->delay_sum), scale(s->flight_max, target, s->delay_max));
    size_t least = s->delay_max > target ? flight->budget / 4 * 3 : flight->budget; /* or there was just little data */
    flight->budget = larger(tf_pipe_min(estimate, 2 * s->flight_max), least);
    flight->round = (flight->round + 1) % CYCLE_ROUNDS;
    if (flight->round == DRAIN_ROUND && !flight->starting) {
        flight->budget /= 2;
    } else if (flight->round == 0) {
        flight->base = flight->cycle_base;
        flight->cycle_base = TF_NEVER;
    }
    flight->budget = larger(flight->budget, BUDGET_MIN);
    flight->round_at = now;
    flight->samples = (tf_pipe_samples){0};
}

static void sample(tf_pipe_flight *flight, tf_time now, const tf_pipe_mark *mark, tf_time rtt)
{
    tf_pipe_samples *s = &flight->samples;
    tf_time delay = tf_time_max(now - mark->sent_at, 1);
    flight->cycle_base = tf_time_min(flight->cycle_base, delay);
    flight->base = tf_time_min(flight->base, delay);
    /* The link's RTT excludes the peer's queue. Without that bound, two senders would raise each other's base. */
    tf_time base = tf_time_min(flight->base, 2 * rtt);
    tf_time target = base + tf_time_max(base * 3 / 4, SLACK);
    s->flight_sum += mark->flight;
    s->flight_max = larger((size_t)s->flight_max, mark->flight);
    s->delay_sum += delay;
    s->delay_max = tf_time_max(s->delay_max, delay);
    flight->starting = flight->starting && delay <= target;
    if (flight->starting) {
        flight->budget = larger(flight->budget, tf_pipe_min(2 * mark->flight, scale(mark->flight, target, delay)));
    }
    if (mark->sent_at >= flight->round_at) {
        next_round(flight, now, target);
    }
}

void tf_pipe_flight_acked(tf_pipe_flight *flight, tf_time now, uint64_t messages, tf_time rtt)
{
    while (flight->count > 0 && flight->marks[flight->first].messages <= messages) {
        sample(flight, now, &flight->marks[flight->first], rtt);
        flight->bytes -= flight->marks[flight->first].bytes;
        flight->first = (flight->first + 1) % TF_PIPE_MARKS;
        flight->count--;
    }
}
