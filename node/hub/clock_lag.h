/* How far the wall clock has been behind the right time in this boot. A board without a clock battery resumes the time
 * at which it was switched off. The lag corrects the times of pushed messages, and never expires anything. Pure.
 *
 * A span is a stretch of time with one lag. Its lag is an estimate until it is decided, which happens before the first
 * of its messages is sent. A step of the clock, or a better opinion on a decided lag, begins a new span. Skews are as in
 * clock_history.h. */
#ifndef TF_NODE_HUB_CLOCK_LAG_H
#define TF_NODE_HUB_CLOCK_LAG_H

#include "node/hub/channel.h"
#include "node/hub/clock_history.h"

#define TF_LAG_SPANS 4u

typedef struct tf_lag_span {
    int64_t from_ms; /* on the steady clock */
    int64_t skew_ms;
    int64_t ms;       /* negative if the clock is ahead; 0: none */
    int64_t below_ms; /* all of its readings so far are below it; it only grows */
    bool is_suspect;  /* a clock that is not synchronized may correct it too */
    bool is_decided;
    bool is_sure; /* a synchronized clock has decided it */
    bool has_heads;
    tf_map heads; /* channel -> its last seq before the span */
} tf_lag_span;

/* To be embedded. Zero-initialize it. Others may read the fields. */
typedef struct tf_clock_lag {
    size_t count;
    tf_lag_span spans[TF_LAG_SPANS];
    uint64_t version; /* grows when a span begins, or its `ms` or `below_ms` changes */
    bool is_due;      /* call tf_clock_lag_decide before the next message is sent */
} tf_clock_lag;

/* What is known about the present time. */
typedef struct tf_lag_opinion {
    int64_t own_skew_ms;
    int64_t other_skew_ms; /* if has_other */
    bool has_other;
    bool is_sure; /* the other one is that of a synchronized clock, which may be the own */
} tf_lag_opinion;

/* Ends the last span, and forgets the oldest of too many. */
void tf_clock_lag_begin(tf_clock_lag *lag, int64_t steady_ms, int64_t skew_ms, bool is_suspect);
/* The last span begins now. Without this call or without memory, timelines tell where a span begins. */
void tf_clock_lag_take_heads(tf_clock_lag *lag, const tf_store *store, const tf_channels *channels, const tf_mem *mem);
void tf_clock_lag_clear(tf_clock_lag *lag);

/* Keeps the last span's `below_ms` ahead of the clock. */
void tf_clock_lag_tick(tf_clock_lag *lag, int64_t steady_ms);
/* Updates the spans that are not decided. */
void tf_clock_lag_estimate(tf_clock_lag *lag, tf_lag_opinion opinion);
void tf_clock_lag_decide(tf_clock_lag *lag, tf_lag_opinion opinion);
/* True if the last span is decided, but has the wrong lag for the messages to come. */
bool tf_clock_lag_is_contradicted(const tf_clock_lag *lag, tf_lag_opinion opinion);

bool tf_clock_lag_is_decided(const tf_clock_lag *lag);
/* True if no span has a lag. */
bool tf_clock_lag_is_zero(const tf_clock_lag *lag);
/* The channel's first seq from that span on. TF_STORE_SEQ_LATER: the store is reading; call it again. */
uint64_t tf_lag_span_first_seq(const tf_lag_span *span, const tf_store *store, const tf_store_channel *channel);

#endif
