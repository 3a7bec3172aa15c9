/* node/rpc/compression with libzstd: any bytes are restored within bounds, and any bytes that are compressed come back.
 * Input: the allocation that fails, then messages, each after one byte with its length. */
#include "tests/fuzz/fuzz.h"
#include "tests/support/compression_pair.h"

#define MAX_MESSAGE 20000u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static tf_codec *codec;
    TF_ASSERT(codec != NULL || tf_zstd_codec_new(&codec, tf_test_mem()) == TF_OK);
    tf_slice input = tf_slice_of(data, size);
    compression_pair pair;
    tf_compression *receiver = NULL;
    tf_test_heap heap;
    tf_test_heap_init(&heap);
    compression_pair_init(&pair, codec);
    uint8_t fail_at = tf_fuzz_u8(&input);
    tf_test_heap_fail_at(&heap, fail_at, false);
    tf_test_heap_fail_at(&pair.sender_heap, fail_at / 2, false);
    tf_err err = tf_compression_new(&receiver, codec, &heap.mem, MAX_MESSAGE);
    while (err == TF_OK && input.len > 0) {
        tf_slice message = tf_fuzz_bytes(&input, tf_fuzz_u8(&input));
        uint8_t *exact = tf_test_exact(message);
        message.data = exact;
        if (tf_is_compressed(message)) {
            err = tf_compression_unpack(receiver, message, &message);
        }
        if (err == TF_OK) {
            TF_ASSERT(message.len <= MAX_MESSAGE);
            (void)compression_pair_pass(&pair, message.len % (TF_HISTORIES + 3), message);
        }
        free(exact);
    }
    TF_ASSERT(heap.peak_bytes <= COMPRESSION_STATE_MAX + MAX_MESSAGE);
    tf_compression_free(receiver);
    TF_ASSERT(heap.live_blocks == 0);
    compression_pair_clear(&pair);
    return 0;
}
