/* The clock by which a session states expiries (H22). It starts as the acceptor's wall clock and advances in elapsed time,
 * so neither end needs to hear of the other's steps. Bridges have their own, in peer_clock.h. Pure. */
#ifndef TF_NODE_RPC_SESSION_CLOCK_H
#define TF_NODE_RPC_SESSION_CLOCK_H

#include "node/base/dating.h"

/* Zeroed: the session has no clock, and expiries pass unchanged. */
typedef struct tf_session_clock {
    int64_t least_ms; /* the bounds of the session's clock minus the own monotonic one */
    int64_t most_ms;
    bool is_known;
} tf_session_clock;

/* The session's clock showed time_ms, which is below TF_TIME_END_MS, at some moment between `from` and `until`. */
void tf_session_clock_note(tf_session_clock *clock, int64_t time_ms, tf_time from, tf_time until);
/* The clock must be known. */
int64_t tf_session_clock_read(const tf_session_clock *clock, tf_time now);

/* How far it is ahead of a wall clock that is set so. 0 if the bounds allow that the two agree. */
int64_t tf_session_clock_ahead(const tf_session_clock *clock, tf_dating wall);
/* Converts an expiry to the session's clock. If its dating is unknown, the wall clock may have been as far behind as it
 * was before or as it is now, and the earlier result counts. */
int64_t tf_session_clock_export(const tf_session_clock *clock, tf_dating present, tf_dating dating, int64_t expires_ms);
/* Converts an expiry to the present wall clock. */
int64_t tf_session_clock_import(const tf_session_clock *clock, tf_dating present, int64_t expires_ms);

#endif
