/* node/rpc/bodies: in any interleaving of the two sequences, the receiver joins exactly the bytes that it was given, its
 * memory is bounded, and it can always read one sequence. Input: the allocation that fails, then messages, each after one
 * byte with its length. */
#include "node/lab/sim/support.h"
#include "node/rpc/bodies.h"
#include "tests/fuzz/fuzz.h"

#define MAX_MESSAGE 600u
#define LIMIT 1000u
#define MESSAGES 128u
#define TABLE_BYTES 8192u

typedef struct model {
    uint8_t bytes[MESSAGES][MAX_MESSAGE];
    size_t lens[MESSAGES];
    size_t held;
    tf_slice join;
} model;

static size_t read_id(tf_reader *r, tf_slice message)
{
    tf_rd_init(r, message);
    (void)tf_rd_u16(r);
    uint64_t id = tf_rd_var(r);
    TF_ASSERT(id < MESSAGES);
    return (size_t)id;
}

static void close_id(model *m, size_t id)
{
    TF_ASSERT(m->lens[id] > 0);
    m->held -= m->lens[id] + TF_BODY_OVERHEAD;
    m->lens[id] = 0;
}

static void apply_bulk(model *m, tf_slice message)
{
    tf_reader r;
    size_t id = read_id(&r, message);
    if (message.data[1] == TF_BODY_DISCARD) {
        close_id(m, id);
        return;
    }
    tf_slice bytes = tf_rd_bytes(&r, tf_rd_left(&r));
    TF_ASSERT(m->lens[id] + bytes.len <= MAX_MESSAGE);
    memcpy(m->bytes[id] + m->lens[id], bytes.data, bytes.len);
    m->held += bytes.len + (m->lens[id] == 0 ? TF_BODY_OVERHEAD : 0);
    m->lens[id] += bytes.len;
}

static void check_joined(model *m, tf_slice joined)
{
    uint8_t expected[MAX_MESSAGE];
    tf_reader r;
    tf_writer w;
    size_t id = read_id(&r, m->join);
    TF_ASSERT(tf_rd_var(&r) == m->lens[id]);
    tf_wr_init(&w, expected, sizeof(expected));
    tf_wr_bytes(&w, tf_rd_bytes(&r, tf_rd_len(&r, MAX_MESSAGE)));
    tf_wr_bytes(&w, tf_slice_of(m->bytes[id], m->lens[id]));
    tf_wr_bytes(&w, tf_rd_bytes(&r, tf_rd_left(&r)));
    TF_ASSERT(tf_wr_ok(&w) && tf_slice_eq(joined, tf_slice_of(expected, tf_wr_len(&w))));
    close_id(m, id);
}

static tf_err feed(tf_bodies *bodies, model *m, tf_slice message)
{
    tf_err err = TF_OK;
    uint8_t *exact = tf_test_exact(message);
    if (tf_body_is_join(message) && !tf_bodies_have_join(bodies)) {
        m->join = message;
        err = tf_bodies_recv_join(bodies, tf_slice_of(exact, message.len));
    } else if (!tf_bodies_are_full(bodies)) {
        err = tf_bodies_recv_bulk(bodies, tf_slice_of(exact, message.len));
        if (err == TF_OK) {
            apply_bulk(m, message);
        }
    }
    free(exact);
    tf_slice joined = {NULL, 0};
    if (err == TF_OK && tf_bodies_have_join(bodies)) {
        err = tf_bodies_complete(bodies, &joined);
    }
    if (joined.len > 0) {
        check_joined(m, joined);
        tf_bodies_release(bodies);
    }
    return err;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static model m;
    tf_slice input = tf_slice_of(data, size);
    tf_test_heap heap;
    tf_bodies bodies;
    tf_test_heap_init(&heap);
    tf_test_heap_fail_at(&heap, tf_fuzz_u8(&input), false);
    tf_bodies_init(&bodies, &heap.mem, 1, LIMIT, MAX_MESSAGE);
    memset(&m, 0, sizeof(m));
    for (size_t i = 0; i < MESSAGES && feed(&bodies, &m, tf_fuzz_bytes(&input, tf_fuzz_u8(&input))) == TF_OK; i++) {
        TF_ASSERT(bodies.held == m.held && m.held <= LIMIT + UINT8_MAX + TF_BODY_OVERHEAD);
        TF_ASSERT(heap.live_bytes <= 2 * m.held + MAX_MESSAGE + TABLE_BYTES);
        TF_ASSERT(!tf_bodies_are_full(&bodies) || !tf_bodies_have_join(&bodies));
    }
    tf_bodies_clear(&bodies);
    TF_ASSERT(heap.live_blocks == 0);
    return 0;
}
