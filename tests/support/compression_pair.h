/* One direction of a session with compressed messages, for unit tests and fuzz targets. */
#ifndef TF_TESTS_SUPPORT_COMPRESSION_PAIR_H
#define TF_TESTS_SUPPORT_COMPRESSION_PAIR_H

#include "node/lab/sim/support.h"
#include "node/rpc/compression.h"
#include "node/sys/zstd_codec.h"
#include "proto/limits.h"

#define COMPRESSION_STATE_MAX ((size_t)TF_HISTORIES * TF_HISTORY_SIZE + 2560u) /* between messages, in one direction */

typedef struct compression_pair {
    tf_test_heap sender_heap;
    tf_test_heap receiver_heap;
    tf_compression *sender;
    tf_compression *receiver;
} compression_pair;

static inline void compression_pair_init(compression_pair *pair, tf_codec *codec)
{
    tf_test_heap_init(&pair->sender_heap);
    tf_test_heap_init(&pair->receiver_heap);
    TF_ASSERT(tf_compression_new(&pair->sender, codec, &pair->sender_heap.mem, TF_MESSAGE_MAX) == TF_OK);
    TF_ASSERT(tf_compression_new(&pair->receiver, codec, &pair->receiver_heap.mem, TF_MESSAGE_MAX) == TF_OK);
}

static inline void compression_pair_clear(compression_pair *pair)
{
    tf_compression_free(pair->sender);
    tf_compression_free(pair->receiver);
    TF_ASSERT(pair->sender_heap.live_blocks == 0 && pair->receiver_heap.live_blocks == 0);
}

/* Sends the message, checks that it arrives unchanged, and returns its size on the link. */
static inline size_t compression_pair_pass(compression_pair *pair, uint64_t stream, tf_slice message)
{
    tf_slice restored;
    tf_slice packed = tf_compression_pack(pair->sender, stream, message, message.len);
    if (packed.len == 0) {
        return message.len;
    }
    tf_compression_sent(pair->sender, stream, message, packed);
    TF_ASSERT(packed.len < message.len && tf_is_compressed(packed));
    TF_ASSERT(tf_compression_unpack(pair->receiver, packed, &restored) == TF_OK && tf_slice_eq(restored, message));
    tf_compression_release(pair->receiver);
    TF_ASSERT(pair->sender_heap.live_bytes <= COMPRESSION_STATE_MAX);
    TF_ASSERT(pair->receiver_heap.live_bytes <= COMPRESSION_STATE_MAX);
    return packed.len;
}

#endif
