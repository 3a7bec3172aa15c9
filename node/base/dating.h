/* How the wall clock was set when an expiry was computed from it. With this, the date stands for a lifetime, which later
 * steps of the clock do not change. */
#ifndef TF_NODE_BASE_DATING_H
#define TF_NODE_BASE_DATING_H

#include "proto/limits.h"
#include "proto/types.h"

typedef struct tf_dating {
    int64_t skew_ms;   /* the wall clock minus the monotonic one */
    bool is_known;     /* false: there is no expiry, or it was computed in an earlier boot, */
    int64_t behind_ms; /* when the wall clock was last seen to be so far behind the relay's */
} tf_dating;

static inline tf_dating tf_dating_at(tf_time now, int64_t wall_ms)
{
    return (tf_dating){.skew_ms = wall_ms - (int64_t)(now / TF_MS), .is_known = true};
}

/* When the expiry is reached on the monotonic clock. 0: never. */
static inline tf_time tf_dating_deadline(tf_dating dating, int64_t expires_ms)
{
    if (expires_ms <= 0 || expires_ms >= TF_TIME_END_MS) {
        return 0;
    }
    return expires_ms > dating.skew_ms ? (tf_time)(expires_ms - dating.skew_ms) * TF_MS : 1;
}

#endif
