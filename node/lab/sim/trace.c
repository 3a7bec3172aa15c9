#include "node/lab/sim/trace.h"

#define NS_PER_MS UINT64_C(1000000)

bool tf_trace_is_set(const tf_trace *trace)
{
    return trace->recording != NULL || trace->profile != NULL;
}

bool tf_trace_play(tf_trace_queue *queue, const tf_trace *trace, uint64_t now)
{
    const tf_trace *old = &queue->trace;
    if (old->recording != trace->recording || old->profile != trace->profile || old->seed != trace->seed ||
        old->way != trace->way || old->offset_ms != trace->offset_ms) {
        *queue = (tf_trace_queue){.trace = *trace, .started_at = now};
        return true;
    }
    return false;
}

static tf_slot next_slot(const tf_trace *trace, uint64_t ms)
{
    return trace->recording != NULL ? tf_recording_next(trace->recording, ms)
                                    : tf_profile_next(trace->profile, trace->seed, trace->way, ms);
}

/* Removes the bytes that left before `ms`. */
static void drain(tf_trace_queue *queue, uint64_t ms)
{
    if (queue->queued == 0 || queue->last.ms < ms) {
        queue->queued = 0;
        queue->first = queue->last = next_slot(&queue->trace, ms);
    }
    while (queue->first.ms < ms) {
        queue->queued -= queue->first.bytes;
        queue->first = next_slot(&queue->trace, queue->first.ms + 1);
    }
}

uint64_t tf_trace_send(tf_trace_queue *queue, uint64_t now, size_t len, size_t limit)
{
    const tf_trace *trace = &queue->trace;
    if (!tf_trace_is_set(trace)) {
        return now;
    }
    drain(queue, trace->offset_ms + (now - queue->started_at + NS_PER_MS - 1) / NS_PER_MS);
    if (queue->queued != 0 && queue->queued + len > limit) {
        return TF_TRACE_FULL;
    }
    queue->queued += len;
    uint64_t left = len;
    while (left > queue->last.bytes) {
        left -= queue->last.bytes;
        queue->last = next_slot(trace, queue->last.ms + 1);
    }
    queue->last.bytes -= left;
    return queue->started_at + (queue->last.ms - trace->offset_ms) * NS_PER_MS;
}
