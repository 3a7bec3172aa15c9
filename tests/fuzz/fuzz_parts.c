/* node/rpc/parts: the receiver joins exactly the bytes that it was given, and its memory is bounded by the bytes that
 * have arrived and by its limit. Input: the allocation that fails, then parts, each after one byte with its length. */
#include "node/lab/sim/support.h"
#include "node/rpc/parts.h"
#include "tests/fuzz/fuzz.h"

#define MAX_MESSAGE 600u
#define LIMIT 1500u
#define ENTRY_BYTES 64u

typedef struct model {
    uint8_t bytes[TF_PARTS_IDS][MAX_MESSAGE];
    size_t lens[TF_PARTS_IDS];
    size_t held;
    size_t open;
} model;

static void check_joined(const model *m, unsigned id, tf_reader *r, tf_slice joined)
{
    size_t offset = tf_rd_u32(r);
    TF_ASSERT(joined.len == tf_rd_left(r) + m->lens[id] && joined.len <= MAX_MESSAGE);
    TF_ASSERT(tf_slice_eq(tf_rd_bytes(r, offset), tf_slice_of(joined.data, offset)));
    TF_ASSERT(memcmp(joined.data + offset, m->bytes[id], m->lens[id]) == 0);
    size_t tail = tf_rd_left(r);
    TF_ASSERT(tf_slice_eq(tf_rd_bytes(r, tail), tf_slice_of(joined.data + joined.len - tail, tail)));
}

static void apply_accepted(model *m, tf_slice part, tf_slice joined)
{
    tf_reader r;
    tf_rd_init(&r, part);
    (void)tf_rd_u8(&r);
    unsigned type = tf_rd_u8(&r);
    unsigned id = tf_rd_u8(&r);
    TF_ASSERT(tf_part_is_part(part) && id < TF_PARTS_IDS && (m->lens[id] == 0) == (type == TF_PART_FIRST));
    TF_ASSERT((joined.len > 0) == (type == TF_PART_LAST));
    if (type == TF_PART_LAST) {
        check_joined(m, id, &r, joined);
    }
    if (type == TF_PART_LAST || type == TF_PART_CANCEL) {
        m->held -= m->lens[id];
        m->lens[id] = 0;
        m->open--;
        return;
    }
    if (type == TF_PART_FIRST) {
        (void)tf_rd_u32(&r);
        m->open++;
    }
    tf_slice bytes = tf_rd_bytes(&r, tf_rd_left(&r));
    TF_ASSERT(m->lens[id] + bytes.len <= MAX_MESSAGE);
    memcpy(m->bytes[id] + m->lens[id], bytes.data, bytes.len);
    m->lens[id] += bytes.len;
    m->held += bytes.len;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static model m;
    tf_slice input = tf_slice_of(data, size);
    tf_test_heap heap;
    tf_test_heap_init(&heap);
    tf_test_heap_fail_at(&heap, tf_fuzz_u8(&input), false);
    tf_parts parts = {.mem = &heap.mem, .limit = LIMIT, .max_message = MAX_MESSAGE};
    memset(&m, 0, sizeof(m));
    tf_err err = TF_OK;
    while (err == TF_OK && input.len > 0) {
        tf_slice part = tf_fuzz_bytes(&input, tf_fuzz_u8(&input));
        uint8_t *exact = tf_test_exact(part);
        tf_slice joined;
        err = tf_parts_recv(&parts, tf_slice_of(exact, part.len), &joined);
        free(exact);
        if (err == TF_OK) {
            apply_accepted(&m, part, joined);
            tf_parts_release(&parts);
            TF_ASSERT(heap.live_bytes <= (2 * m.held < LIMIT ? 2 * m.held : LIMIT) + m.open * ENTRY_BYTES);
        }
    }
    tf_parts_clear(&parts);
    TF_ASSERT(heap.live_blocks == 0 && parts.reserved == 0);
    return 0;
}
