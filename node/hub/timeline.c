#include "node/hub/timeline.h"

#include "proto/wire.h"

#define MARK_BYTES 16u
#define MARKS_MAX (TF_STORE_TIMELINE_MAX / MARK_BYTES)
#define TIME_MASK (((uint64_t)1 << 52) - 1) /* keeps the arithmetic in range, whatever was stored */

static tf_mark mark_at(tf_slice timeline, size_t index)
{
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(timeline.data + index * MARK_BYTES, MARK_BYTES));
    int64_t timestamp_ms = (int64_t)(tf_rd_u64(&r) & TIME_MASK);
    return (tf_mark){timestamp_ms, (int64_t)(tf_rd_u64(&r) & TIME_MASK)};
}

bool tf_timeline_first(tf_slice timeline, tf_mark *out)
{
    return timeline.len >= MARK_BYTES && tf_timeline_last(tf_slice_of(timeline.data, MARK_BYTES), out);
}

bool tf_timeline_first_from(tf_slice timeline, int64_t steady_ms, tf_mark *out)
{
    for (size_t i = 0; i < timeline.len / MARK_BYTES; i++) {
        if (mark_at(timeline, i).steady_ms >= steady_ms) {
            *out = mark_at(timeline, i);
            return true;
        }
    }
    return false;
}

bool tf_timeline_last(tf_slice timeline, tf_mark *out)
{
    if (timeline.len >= MARK_BYTES) {
        *out = mark_at(timeline, timeline.len / MARK_BYTES - 1);
    }
    return timeline.len >= MARK_BYTES;
}

bool tf_timeline_continues(tf_mark last, tf_mark now)
{
    int64_t expected = last.timestamp_ms + (now.steady_ms - last.steady_ms);
    return now.timestamp_ms >= expected - TF_TIMELINE_SLACK_MS && now.timestamp_ms <= expected + TF_TIMELINE_SLACK_MS;
}

/* The mark to join with its successor: the one whose neighbourhood is shortest in relation to its age. */
static size_t least_needed(tf_slice timeline, int64_t steady_ms)
{
    size_t best = 1;
    int64_t lowest = INT64_MAX;
    for (size_t i = 1; i + 2 < MARKS_MAX; i++) {
        int64_t end = mark_at(timeline, i + 2).steady_ms;
        int64_t cost = (end - mark_at(timeline, i - 1).steady_ms) * 1024 / (steady_ms > end ? steady_ms - end : 1);
        if (cost < lowest) {
            lowest = cost;
            best = i;
        }
    }
    return best;
}

size_t tf_timeline_add(tf_slice timeline, tf_mark mark, uint8_t out[TF_STORE_TIMELINE_MAX])
{
    size_t count = timeline.len / MARK_BYTES;
    size_t joined = count == MARKS_MAX ? least_needed(timeline, mark.steady_ms) : SIZE_MAX;
    tf_writer w;
    tf_wr_init(&w, out, TF_STORE_TIMELINE_MAX);
    for (size_t i = 0; i <= count; i++) {
        tf_mark at = i < count ? mark_at(timeline, i) : mark;
        if (i == joined) {
            at.steady_ms = mark_at(timeline, ++i).steady_ms;
        }
        tf_wr_u64(&w, (uint64_t)at.timestamp_ms);
        tf_wr_u64(&w, (uint64_t)at.steady_ms);
    }
    TF_ASSERT(tf_wr_ok(&w));
    return tf_wr_len(&w);
}

int64_t tf_timeline_floor(tf_slice timeline, int64_t steady_ms)
{
    int64_t floor_ms = 0;
    for (size_t i = 0; i < timeline.len / MARK_BYTES; i++) {
        tf_mark mark = mark_at(timeline, i);
        if (mark.steady_ms > steady_ms) {
            return floor_ms < mark.timestamp_ms ? floor_ms : mark.timestamp_ms;
        }
        int64_t passed = steady_ms - mark.steady_ms - TF_TIMELINE_SLACK_MS;
        floor_ms = mark.timestamp_ms + (passed > 0 ? passed : 0);
    }
    return floor_ms;
}

int64_t tf_timeline_stored_by(tf_slice timeline, int64_t timestamp_ms)
{
    int64_t next_ms = INT64_MAX;
    for (size_t i = timeline.len / MARK_BYTES; i-- > 0;) {
        tf_mark mark = mark_at(timeline, i);
        if (mark.timestamp_ms <= timestamp_ms) {
            int64_t passed = timestamp_ms - mark.timestamp_ms;
            return passed < next_ms - mark.steady_ms ? mark.steady_ms + passed : next_ms;
        }
        next_ms = mark.steady_ms;
    }
    return next_ms;
}
