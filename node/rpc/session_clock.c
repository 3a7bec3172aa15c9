#include "node/rpc/session_clock.h"

#include "node/rpc/peer_clock.h"

#define AGREEMENT_MS 200 /* synchronized clocks differ by less, and their dates then pass unchanged */

void tf_session_clock_note(tf_session_clock *clock, int64_t time_ms, tf_time from, tf_time until)
{
    tf_session_clock noted = {time_ms - (int64_t)(until / TF_MS), time_ms - (int64_t)(from / TF_MS), true};
    /* Bounds that do not overlap show that a monotonic clock has drifted or stood still. */
    if (clock->is_known && clock->least_ms <= noted.most_ms && noted.least_ms <= clock->most_ms) {
        noted.least_ms = clock->least_ms > noted.least_ms ? clock->least_ms : noted.least_ms;
        noted.most_ms = clock->most_ms < noted.most_ms ? clock->most_ms : noted.most_ms;
    }
    *clock = noted;
}

static int64_t estimate(const tf_session_clock *clock)
{
    return clock->least_ms + (clock->most_ms - clock->least_ms) / 2;
}

int64_t tf_session_clock_read(const tf_session_clock *clock, tf_time now)
{
    return estimate(clock) + (int64_t)(now / TF_MS);
}

int64_t tf_session_clock_ahead(const tf_session_clock *clock, tf_dating wall)
{
    const bool agrees = wall.skew_ms >= clock->least_ms - AGREEMENT_MS && wall.skew_ms <= clock->most_ms + AGREEMENT_MS;
    return clock->is_known && !agrees ? estimate(clock) - wall.skew_ms : 0;
}

int64_t tf_session_clock_export(const tf_session_clock *clock, tf_dating present, tf_dating dating, int64_t expires_ms)
{
    const int64_t ahead_ms = tf_session_clock_ahead(clock, dating.is_known ? dating : present);
    return tf_expiry_shift(expires_ms, dating.is_known || ahead_ms < dating.behind_ms ? ahead_ms : dating.behind_ms);
}

int64_t tf_session_clock_import(const tf_session_clock *clock, tf_dating present, int64_t expires_ms)
{
    return tf_expiry_shift(expires_ms, -tf_session_clock_ahead(clock, present));
}
