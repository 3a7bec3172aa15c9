/* node/rpc/compact: any bytes are decoded within bounds, and any bytes that are encoded come back.
 * Input: the allocation that fails, then messages, each after one byte with its length. */
#include "tests/fuzz/fuzz.h"
#include "tests/support/compact_pair.h"

#define STATE_MAX ((size_t)36 * 1024)

static void pass(compact_pair *pair, tf_slice message)
{
    tf_batch_values values;
    uint8_t *exact = tf_test_exact(message);
    message.data = exact;
    (void)compact_pair_pass(pair, message, NULL);
    tf_batch_find_values(message, &values);
    size_t from = message.len / 3;
    (void)compact_pair_pass(pair, tf_slice_of(exact + from, message.len - from), &(tf_excerpt){&values, from, 0});
    free(exact);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static compact_pair pair;
    static uint8_t room[TF_COMPACT_ROOM];
    tf_slice input = tf_slice_of(data, size);
    tf_test_heap heap;
    tf_test_heap_init(&heap);
    compact_pair_init(&pair);
    uint8_t fail_at = tf_fuzz_u8(&input);
    tf_test_heap_fail_at(&heap, fail_at, false);
    tf_test_heap_fail_at(&pair.sender_heap, fail_at / 2, false);
    tf_compact receiver = {.strings.mem = &heap.mem};
    tf_err err = TF_OK;
    while (err == TF_OK && input.len > 0) {
        tf_slice message = tf_fuzz_bytes(&input, tf_fuzz_u8(&input));
        uint8_t *exact = tf_test_exact(message);
        if (tf_is_compact(message)) {
            err = tf_compact_decode(&receiver, tf_slice_of(exact, message.len), room, &message);
        }
        free(exact);
        if (err == TF_OK) {
            TF_ASSERT(message.len <= TF_COMPACT_MAX && heap.live_bytes <= STATE_MAX);
            pass(&pair, message);
        }
    }
    tf_compact_clear(&receiver);
    TF_ASSERT(heap.live_blocks == 0);
    compact_pair_clear(&pair);
    return 0;
}
