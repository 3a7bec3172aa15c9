/* A channel's timeline tells how old its messages are without trusting their timestamps (S12). Pure.
 *
 * It is a list of marks, each two big-endian u64: a message's timestamp, and the hub's steady clock when it was stored.
 * After a mark, both advance together to within TF_TIMELINE_SLACK_MS. A message for which they do not gets a new mark
 * and a timestamp above all earlier ones. A full timeline joins two marks, which only makes messages seem younger. */
#ifndef TF_NODE_HUB_TIMELINE_H
#define TF_NODE_HUB_TIMELINE_H

#include "node/store/store.h"

#define TF_TIMELINE_SLACK_MS 1000

typedef struct tf_mark {
    int64_t timestamp_ms;
    int64_t steady_ms;
} tf_mark;

/* False: the timeline is empty, and *out is unchanged. */
bool tf_timeline_first(tf_slice timeline, tf_mark *out);
bool tf_timeline_last(tf_slice timeline, tf_mark *out);
/* The first mark from steady_ms on. False: there is none. */
bool tf_timeline_first_from(tf_slice timeline, int64_t steady_ms, tf_mark *out);
/* True if a message stored at `now` needs no mark after `last`. */
bool tf_timeline_continues(tf_mark last, tf_mark now);
/* Writes the timeline with one more mark and returns its length. */
size_t tf_timeline_add(tf_slice timeline, tf_mark mark, uint8_t out[TF_STORE_TIMELINE_MAX]);
/* Every message with a lower timestamp than the result was stored by steady_ms. 0: that is before the first mark. */
int64_t tf_timeline_floor(tf_slice timeline, int64_t steady_ms);
/* The steady time, to within the slack, by which a message with this timestamp was stored. INT64_MAX: unknown. */
int64_t tf_timeline_stored_by(tf_slice timeline, int64_t timestamp_ms);

#endif
