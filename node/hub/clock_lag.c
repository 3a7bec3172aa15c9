#include "node/hub/clock_lag.h"

#include "node/hub/timeline.h"

#define REACH_MOST_MS 600000 /* each extension costs a commit */

static int64_t smaller(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static int64_t magnitude(int64_t ms)
{
    return ms < 0 ? -ms : ms;
}

static void extend(tf_clock_lag *lag, tf_lag_span *span, int64_t below_ms)
{
    if (below_ms > span->below_ms) {
        span->below_ms = below_ms;
        lag->version++;
        lag->is_due = true;
    }
}

void tf_clock_lag_begin(tf_clock_lag *lag, int64_t steady_ms, int64_t skew_ms, bool is_suspect)
{
    if (lag->count > 0) {
        tf_lag_span *last = &lag->spans[lag->count - 1];
        extend(lag, last, steady_ms + last->skew_ms + TF_CLOCK_STEP_MS);
    }
    if (lag->count == TF_LAG_SPANS) {
        tf_map_clear(&lag->spans[0].heads);
        lag->count--;
        memmove(lag->spans, lag->spans + 1, lag->count * sizeof(*lag->spans));
    }
    lag->spans[lag->count++] = (tf_lag_span){.from_ms = steady_ms, .skew_ms = skew_ms, .is_suspect = is_suspect};
    lag->version++;
    lag->is_due = true;
}

void tf_clock_lag_take_heads(tf_clock_lag *lag, const tf_store *store, const tf_channels *channels, const tf_mem *mem)
{
    tf_lag_span *span = &lag->spans[lag->count - 1];
    tf_store_channel stored;
    tf_map_init(&span->heads, mem, 0); /* the store chooses the keys */
    span->has_heads = true;
    for (uint64_t at = 0; span->has_heads && store->table->channel_next(store->ctx, &at, &stored);) {
        const tf_channel *channel = tf_channels_find(channels, stored.name);
        const uint64_t head = channel != NULL && channel->given > stored.head ? channel->given : stored.head;
        span->has_heads = head == 0 || tf_map_put(&span->heads, stored.number, head) == TF_OK;
    }
}

void tf_clock_lag_clear(tf_clock_lag *lag)
{
    for (size_t i = 0; i < lag->count; i++) {
        tf_map_clear(&lag->spans[i].heads);
    }
    *lag = (tf_clock_lag){0};
}

/* It reaches only so far that a step to the right time jumps past it. */
void tf_clock_lag_tick(tf_clock_lag *lag, int64_t steady_ms)
{
    if (lag->count == 0) {
        return;
    }
    tf_lag_span *span = &lag->spans[lag->count - 1];
    const int64_t reading_ms = steady_ms + span->skew_ms;
    if (span->ms != 0 && reading_ms + 2 * (int64_t)TF_CLOCK_STEP_MS >= span->below_ms) {
        extend(lag, span, reading_ms + smaller(magnitude(span->ms) / 2, REACH_MOST_MS));
    }
}

/* A clock that is not set at all has its own correction: see tf_hub_actual_time. */
static int64_t lag_of(const tf_lag_span *span, tf_lag_opinion opinion)
{
    if (span->from_ms + span->skew_ms < TF_CLOCK_SET_MS) {
        return 0;
    }
    if (opinion.is_sure) {
        const int64_t lag_ms = opinion.other_skew_ms - span->skew_ms;
        return magnitude(lag_ms) >= TF_CLOCK_LAG_LEAST_MS ? lag_ms : 0;
    }
    int64_t right_ms = opinion.has_other ? opinion.other_skew_ms : opinion.own_skew_ms;
    if (opinion.own_skew_ms != span->skew_ms) { /* after a step there are two opinions, and the smaller counts */
        right_ms = smaller(right_ms, opinion.own_skew_ms);
    }
    return span->is_suspect && right_ms - span->skew_ms >= TF_CLOCK_LAG_LEAST_MS ? right_ms - span->skew_ms : 0;
}

void tf_clock_lag_estimate(tf_clock_lag *lag, tf_lag_opinion opinion)
{
    for (tf_lag_span *span = lag->spans; span < lag->spans + lag->count; span++) {
        if (span->is_decided) {
            continue;
        }
        if (opinion.has_other && opinion.other_skew_ms - span->skew_ms < TF_CLOCK_LAG_LEAST_MS) {
            span->is_suspect = false;
        }
        const int64_t lag_ms = lag_of(span, opinion);
        if (tf_clock_differs(lag_ms, span->ms)) {
            span->ms = lag_ms;
            lag->version++;
        }
    }
}

void tf_clock_lag_decide(tf_clock_lag *lag, tf_lag_opinion opinion)
{
    tf_clock_lag_estimate(lag, opinion);
    for (tf_lag_span *span = lag->spans; span < lag->spans + lag->count; span++) {
        span->is_sure = span->is_decided ? span->is_sure : opinion.is_sure;
        span->is_decided = true;
    }
    lag->is_due = false;
}

bool tf_clock_lag_is_contradicted(const tf_clock_lag *lag, tf_lag_opinion opinion)
{
    if (lag->count == 0 || !tf_clock_lag_is_decided(lag) || !opinion.has_other) {
        return false;
    }
    const tf_lag_span *span = &lag->spans[lag->count - 1];
    if (opinion.is_sure) {
        return magnitude(lag_of(span, opinion) - span->ms) >= TF_CLOCK_LAG_LEAST_MS;
    }
    return !span->is_sure && span->ms > 0 && opinion.other_skew_ms - span->skew_ms < span->ms / 2;
}

bool tf_clock_lag_is_decided(const tf_clock_lag *lag)
{
    return lag->count == 0 || lag->spans[lag->count - 1].is_decided;
}

bool tf_clock_lag_is_zero(const tf_clock_lag *lag)
{
    size_t i = 0;
    while (i < lag->count && lag->spans[i].ms == 0) {
        i++;
    }
    return i == lag->count;
}

uint64_t tf_lag_span_first_seq(const tf_lag_span *span, const tf_store *store, const tf_store_channel *channel)
{
    uint64_t head = 0;
    tf_mark mark;
    if (span->has_heads) {
        return tf_map_get(&span->heads, channel->number, &head) ? head + 1 : 1;
    }
    if (!tf_timeline_first_from(channel->timeline, span->from_ms, &mark)) {
        return channel->head + 1;
    }
    return store->table->find_time(store->ctx, channel->number, mark.timestamp_ms);
}
