#include "proto/call_clock.h"

#define IDLE_REFRESH (600 * TF_SECOND) /* ordinary crystals drift apart by less than 60 ms in this time */
#define BUSY_REFRESH (60 * TF_SECOND)  /* while calls arrive, the link is awake anyway */
#define DRIFT_PART 2000u               /* 500 ppm, the most by which the kernel corrects a clock's rate */

/* The error can be as large as the round trip, so a longer exchange is repeated once. The first one often waits for a
 * process that is starting. Later ones are repeated rarely, because they are paid for on idle links. */
#define SLOW_FIRST_EXCHANGE (20 * TF_MS)
#define SLOW_EXCHANGE (500 * TF_MS)

#define SMALL_ERROR (100 * TF_MS) /* too little of any timeout on a mobile link to pay for another exchange */
#define PAUSE_MIN TF_SECOND       /* so that two requests cannot cause each other */

static int64_t in_ms(tf_time time)
{
    return (int64_t)(time / TF_MS);
}

void tf_call_clock_start(tf_call_clock *clock, tf_time now)
{
    if (!clock->is_running) {
        clock->is_running = true;
        clock->ask_at = now;
    }
}

tf_time tf_call_clock_due(const tf_call_clock *clock)
{
    return clock->is_running && !clock->is_asking ? clock->ask_at : TF_NEVER;
}

void tf_call_clock_asked(tf_call_clock *clock, tf_time now)
{
    clock->is_asking = true;
    clock->asked_at = now;
}

/* The peer read its clock between our request and now. The previous bound stays if it is tighter and still possible, so
 * that an exchange that waited through an outage does no harm. Each 1 is for the rounding to milliseconds. */
void tf_call_clock_take_answer(tf_call_clock *clock, tf_time now, uint64_t time_ms)
{
    const int64_t most = (int64_t)time_ms + 1 - in_ms(clock->asked_at);
    const int64_t least = (int64_t)time_ms - 1 - in_ms(now);
    const tf_time drift = (now - clock->measured_at) / DRIFT_PART;
    const int64_t previous = clock->ahead_ms + in_ms(drift);
    const bool keeps_previous = clock->is_known && previous >= least && previous < most;
    const bool is_slow = now - clock->asked_at > (clock->is_known ? SLOW_EXCHANGE : SLOW_FIRST_EXCHANGE);
    clock->ahead_ms = keeps_previous ? previous : most;
    const tf_time error = tf_time_min(now - clock->asked_at, keeps_previous ? clock->error + drift : TF_NEVER);
    clock->pause = error < clock->error / 2 || error <= SMALL_ERROR ? 0 : clock->pause;
    clock->error = error;
    clock->measured_at = now;
    clock->is_known = true;
    clock->is_asking = false;
    clock->is_repeat = !clock->is_repeat && !keeps_previous && is_slow;
    clock->ask_at = clock->is_repeat ? now : tf_time_add(now, IDLE_REFRESH);
}

/* A queue above the link can keep exchanges slow, so the pause doubles until one of them helps. */
void tf_call_clock_take_round_trip(tf_call_clock *clock, tf_time now, tf_time round_trip)
{
    const bool would_help = clock->error > SMALL_ERROR && round_trip < (clock->error - SMALL_ERROR) / 2;
    const tf_time ask_at = tf_time_max(now, clock->measured_at + clock->pause);
    if (would_help && ask_at < clock->ask_at) {
        clock->ask_at = ask_at;
        clock->pause = tf_time_max(2 * clock->pause, PAUSE_MIN);
    }
}

/* On an idle link, only the side that sends the keepalives sees the round trip fall. The other side follows it. */
void tf_call_clock_take_request(tf_call_clock *clock, tf_time now)
{
    if (clock->error > SMALL_ERROR && now - clock->measured_at >= PAUSE_MIN) {
        clock->ask_at = now;
    }
    tf_call_clock_start(clock, now);
    clock->owes_answer = true;
}

void tf_call_clock_answered(tf_call_clock *clock)
{
    clock->owes_answer = false;
}

tf_time tf_call_clock_take_call(tf_call_clock *clock, tf_time now, uint64_t time_ms, uint64_t timeout_ms)
{
    const int64_t now_ms = in_ms(now);
    const int64_t sent_ms = clock->is_known ? (int64_t)time_ms - clock->ahead_ms : now_ms;
    const int64_t deadline_ms = (sent_ms < now_ms ? sent_ms : now_ms) + (int64_t)timeout_ms;
    /* A call that seems late, or to come from the future, may mean that one of the clocks has stood still. */
    const bool is_suspect = deadline_ms <= now_ms || sent_ms > now_ms;
    tf_call_clock_start(clock, now);
    if (is_suspect || now - clock->measured_at >= BUSY_REFRESH) {
        clock->ask_at = now;
    }
    return deadline_ms > 0 ? (tf_time)deadline_ms * TF_MS : 1;
}
