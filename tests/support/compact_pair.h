/* One direction of a session with compact messages, for unit tests and fuzz targets. */
#ifndef TF_TESTS_SUPPORT_COMPACT_PAIR_H
#define TF_TESTS_SUPPORT_COMPACT_PAIR_H

#include "node/lab/sim/support.h"
#include "node/rpc/compact.h"
#include "proto/message.h"

typedef struct compact_pair {
    tf_test_heap sender_heap;
    tf_test_heap receiver_heap;
    tf_compact sender;
    tf_compact receiver;
    uint8_t encoded[TF_COMPACT_ROOM];
    uint8_t restored[TF_COMPACT_ROOM];
} compact_pair;

static inline void compact_pair_init(compact_pair *pair)
{
    tf_test_heap_init(&pair->sender_heap);
    tf_test_heap_init(&pair->receiver_heap);
    pair->sender = (tf_compact){.strings.mem = &pair->sender_heap.mem};
    pair->receiver = (tf_compact){.strings.mem = &pair->receiver_heap.mem};
}

static inline void compact_pair_clear(compact_pair *pair)
{
    tf_compact_clear(&pair->sender);
    tf_compact_clear(&pair->receiver);
    TF_ASSERT(pair->sender_heap.live_blocks == 0 && pair->receiver_heap.live_blocks == 0);
}

/* Envelopes may differ in their number and encoding. Arguments and data may not. */
static inline void compact_pair_compare(tf_slice sent, tf_slice restored)
{
    tf_message a;
    tf_message b;
    TF_ASSERT(tf_message_read(sent, &a) == TF_OK && tf_message_read(restored, &b) == TF_OK);
    TF_ASSERT(restored.len <= sent.len && a.kind == b.kind && a.ack_delta == b.ack_delta);
    if (a.kind == TF_MESSAGE_DELIVER) {
        TF_ASSERT(a.target == b.target && tf_slice_eq(a.method, b.method) && tf_slice_eq(a.args, b.args));
        TF_ASSERT(a.refs.count == b.refs.count && a.has_result == b.has_result);
        TF_ASSERT(!a.has_result || a.result == b.result);
        return;
    }
    tf_resolution x;
    tf_resolution y;
    TF_ASSERT(a.resolutions.count == 1 && b.resolutions.count == 1);
    TF_ASSERT(tf_resolutions_next(&a.resolutions, &x) && tf_resolutions_next(&b.resolutions, &y));
    TF_ASSERT(x.promise == y.promise && x.kind == y.kind && tf_slice_eq(x.data, y.data));
    TF_ASSERT(x.refs.count == y.refs.count && x.hops == y.hops);
}

/* Passes any bytes from the sender to the receiver, and returns their size on the link. */
static inline size_t compact_pair_pass(compact_pair *pair, tf_slice message, const tf_excerpt *excerpt)
{
    tf_slice sent = tf_compact_encode(&pair->sender, message, excerpt, pair->encoded);
    tf_slice restored;
    if (sent.data == message.data) {
        return sent.len;
    }
    TF_ASSERT(tf_is_compact(sent) && sent.len <= message.len + TF_COMPACT_GROWTH);
    TF_ASSERT(tf_compact_decode(&pair->receiver, sent, pair->restored, &restored) == TF_OK);
    if (!tf_slice_eq(restored, message)) {
        TF_ASSERT(excerpt == NULL);
        compact_pair_compare(message, restored);
    }
    return sent.len;
}

#endif
