/* A drop-tail queue that drains in the slots of a recording or a profile. Pure.
 *
 * Packets can share a slot or span several. Bytes of a slot that no packet waits for are wasted. Times are in nanoseconds,
 * as in fault.h, unless their name says otherwise. */
#ifndef TF_LAB_SIM_TRACE_H
#define TF_LAB_SIM_TRACE_H

#include "node/lab/sim/recording.h"

#define TF_TRACE_FULL UINT64_MAX

/* The capacity of one direction over time. Zero bytes are no trace: the capacity is unlimited. */
typedef struct tf_trace {
    const tf_recording *recording; /* borrowed; NULL if there is a profile */
    const tf_profile *profile;
    uint64_t seed; /* of the profile, as is the next */
    unsigned way;
    uint32_t offset_ms; /* the position at which the replay starts */
} tf_trace;

/* Embed it; zero bytes are a queue without a trace. */
typedef struct tf_trace_queue {
    tf_trace trace;
    uint64_t started_at;
    uint64_t queued; /* bytes that leave in `first` and later */
    tf_slot first;
    tf_slot last; /* in which the last packet leaves, with its unused bytes */
} tf_trace_queue;

bool tf_trace_is_set(const tf_trace *trace);
/* Starts to replay the trace at `now` with an empty queue. False: it is the current trace, and nothing changes. */
bool tf_trace_play(tf_trace_queue *queue, const tf_trace *trace, uint64_t now);
/* A packet arrives at `now`, which never goes back. Returns when its last byte leaves, or TF_TRACE_FULL if more than
 * `limit` bytes would wait. An empty queue takes any packet. */
uint64_t tf_trace_send(tf_trace_queue *queue, uint64_t now, size_t len, size_t limit);

#endif
