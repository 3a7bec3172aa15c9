/* Decides when calls that only queue work should share a run of the node. Pure. A zeroed tf_burst has seen no run.
 *
 * It is a token bucket for runs. A short burst is sent call by call, so it has left if the program dies right after it. */
#ifndef TF_NODE_API_RELAY_BURST_H
#define TF_NODE_API_RELAY_BURST_H

#include "proto/types.h"

#define TF_BURST_RUNS 64u          /* the size of the bucket */
#define TF_BURST_SPAN (TF_MS / 4)  /* earns one run */
#define TF_BURST_PACE (TF_MS / 50) /* about the cost of a call that runs the node; each KiB adds a microsecond */

typedef struct tf_burst {
    tf_time full_at;     /* when the bucket is full again */
    tf_time paced_until; /* when the publishes so far would have ended at that pace */
} tf_burst;

static inline bool tf_burst_is_long(const tf_burst *burst, tf_time now)
{
    return burst->full_at > now + (TF_BURST_RUNS - 1) * TF_BURST_SPAN;
}

/* The duration of a run earns nothing. Otherwise calls would never share a run on a slow machine. */
static inline void tf_burst_count_run(tf_burst *burst, tf_time began, tf_time ended)
{
    if (!tf_burst_is_long(burst, began)) {
        burst->full_at = tf_time_max(burst->full_at, began) + TF_BURST_SPAN;
    }
    burst->full_at += ended - began;
}

/* Counts a publish that adds to a backlog. True: the program is a millisecond ahead of the pace, and should give the
 * relay that time. Otherwise cheap calls would fill the queue during one slow sync. */
static inline bool tf_burst_count_backlog(tf_burst *burst, tf_time now, size_t bytes)
{
    burst->paced_until = tf_time_max(burst->paced_until, now) + TF_BURST_PACE + bytes / 1024;
    return burst->paced_until >= now + TF_MS;
}

#endif
