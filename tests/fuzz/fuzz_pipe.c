/* Arbitrary messages for a pipe, mixed with its owners' calls and failed allocations. Each step is two bytes: operation
 * and side, then an amount, which for a message is the length of the arguments that follow. */
#include "tests/fuzz/fuzz.h"
#include "tests/support/pipe_pair.h"

static void step(pipe_pair *p, tf_slice *input)
{
    static const char *const methods[] = {"data", "credit", "end", "abort", "pipe", "other"};
    static const uint8_t zeros[1 << 16];
    uint8_t choice = tf_fuzz_u8(input);
    size_t amount = tf_fuzz_u8(input);
    pipe_side *s = &p->side[choice >> 7];
    unsigned op = choice % 16u;
    if (op < 6) {
        (void)pair_inject(p, methods[op], tf_fuzz_bytes(input, amount));
    } else if (op == 6) {
        tf_err err = tf_pipe_write(s->pipe, tf_slice_of(zeros, amount << 8), &amount);
        TF_ASSERT(err != TF_OK || amount <= TF_PIPE_BUFFER);
    } else if (op == 7) {
        tf_pipe_consume(s->pipe, amount << 8);
    } else if (op == 8) {
        tf_pipe_end(s->pipe);
    } else if (op == 9) {
        tf_pipe_free(s->pipe);
        s->pipe = NULL;
    } else if (op == 10) {
        tf_test_heap_fail_at(&s->heap, amount / 2, amount % 2 == 1);
    } else if (op == 11) {
        (void)pair_open(p);
    } else if (op == 15) {
        (void)pair_inject_from(p, s, (choice & 16u) != 0 ? "uplink" : "relays", tf_fuzz_bytes(input, amount));
    } else {
        pair_run(p);
    }
    TF_ASSERT(s->pipe == NULL || s->pipe->input.len <= s->pipe->window);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    pipe_pair p;
    tf_slice input = {data, size};
    pair_init(&p);
    TF_ASSERT(pair_open(&p) == TF_OK);
    for (unsigned i = 0; i < 100 && input.len > 0; i++) {
        step(&p, &input);
    }
    pair_run(&p);
    pair_free(&p);
    return 0;
}
