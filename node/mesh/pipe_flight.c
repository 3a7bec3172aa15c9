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
    *flight = (tf_pipe_flight){.base = TF_NEVER, .cycle_base = TF_NEVER, .budget = BUDGET_INITIAL};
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

static void next_round(tf_pipe_flight *flight, tf_time now)
{
    if (flight->late || flight->round == DRAIN_ROUND) { /* otherwise a low estimate only means little data */
        flight->budget = flight->round_budget > flight->budget / 2 ? flight->round_budget : flight->budget / 2;
    }
    flight->round = (flight->round + 1) % CYCLE_ROUNDS;
    if (flight->round == DRAIN_ROUND) {
        flight->budget /= 3;
    } else if (flight->round == 0) {
        flight->base = flight->cycle_base;
        flight->cycle_base = TF_NEVER;
    }
    flight->budget = flight->budget > BUDGET_MIN ? flight->budget : BUDGET_MIN;
    flight->round_at = now;
    flight->round_budget = 0;
    flight->late = false;
}

static void sample(tf_pipe_flight *flight, tf_time now, const tf_pipe_mark *mark, tf_time rtt)
{
    tf_time delay = tf_time_max(now - mark->sent_at, 1);
    flight->cycle_base = tf_time_min(flight->cycle_base, delay);
    flight->base = tf_time_min(flight->base, delay);
    /* The link's RTT excludes the peer's queue. Without that bound, two senders would raise each other's base. */
    tf_time target = tf_time_min(flight->base, 2 * rtt) * 3 / 2 + SLACK;
    size_t estimate = tf_pipe_min(2 * mark->flight, mark->flight * target / delay);
    flight->late = flight->late || delay > target;
    if (estimate > flight->round_budget) {
        flight->round_budget = estimate;
    }
    if (estimate > flight->budget && flight->round != DRAIN_ROUND) {
        flight->budget = estimate;
    }
    if (mark->sent_at >= flight->round_at) {
        next_round(flight, now);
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
