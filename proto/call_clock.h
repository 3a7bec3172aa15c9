/* The peer's clock, by which the timeouts of its calls are read (PROTOCOL.md D17). Both ends use clocks that never step,
 * so wall clocks play no part. Every error of measurement makes a deadline earlier. Pure. */
#ifndef TF_PROTO_CALL_CLOCK_H
#define TF_PROTO_CALL_CLOCK_H

#include "proto/types.h"

/* Zero-initialize it. Only call_clock.c changes it. */
typedef struct tf_call_clock {
    int64_t ahead_ms; /* an upper bound of the peer's clock minus ours */
    tf_time error;    /* by which that bound may be too high */
    tf_time pause;    /* between exchanges that try to reduce the error */
    tf_time measured_at;
    tf_time asked_at;
    tf_time ask_at;
    bool is_running;
    bool is_known;
    bool is_asking;
    bool is_repeat; /* of an exchange that was slow */
    bool owes_answer;
} tf_call_clock;

/* The deadline of a call is 0 if it has no timeout. */
static inline bool tf_call_is_late(tf_time deadline, tf_time now)
{
    return deadline != 0 && now >= deadline;
}

/* The first request becomes due. No-op after that. */
void tf_call_clock_start(tf_call_clock *clock, tf_time now);
/* When to send a request. TF_NEVER: not started, or one is unanswered. */
tf_time tf_call_clock_due(const tf_call_clock *clock);
void tf_call_clock_asked(tf_call_clock *clock, tf_time now);
void tf_call_clock_take_answer(tf_call_clock *clock, tf_time now, uint64_t time_ms);
/* The link's latest round trip, or TF_NEVER. A request becomes due if it would reduce the error by much. */
void tf_call_clock_take_round_trip(tf_call_clock *clock, tf_time now, tf_time round_trip);

void tf_call_clock_take_request(tf_call_clock *clock, tf_time now);
void tf_call_clock_answered(tf_call_clock *clock);

/* The deadline, by our clock, of a call that the peer sent at time_ms. Never 0. A request may become due. */
tf_time tf_call_clock_take_call(tf_call_clock *clock, tf_time now, uint64_t time_ms, uint64_t timeout_ms);

#endif
