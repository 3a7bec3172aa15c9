/* Flows between two nodes (L17). */
#include "tests/support/check_main.h"
#include "tests/support/pipe_pair.h"

static pipe_pair p;
static const uint8_t zeroes[TF_FLOW_DATAGRAM_MAX + 1];

static tf_pipe *open_flow(size_t side, const char *service, tf_time idle)
{
    pipe_side *s = &p.side[side];
    tf_pipe_request request = {.conn = s->conn, .service = tf_slice_str(service), .idle = idle};
    request.owner = (tf_pipe_owner){.ready = &s->ready, .datagrams = true};
    ck_assert_int_eq(tf_pipes_open(s->pipes, p.now, &request, &s->pipe), TF_OK);
    return s->pipe;
}

/* NULL: the side has no new flow. */
static tf_pipe *accept_flow(size_t side)
{
    tf_pipe_handler handler;
    tf_pipe *pipe = NULL;
    pair_run(&p);
    while ((pipe = tf_pipe_next_ready(&p.side[side].ready, &handler)) != NULL && !pipe->accepted) {
    }
    return pipe;
}

static tf_err send_size(tf_pipe *flow, size_t size)
{
    return tf_flow_send_at(flow, p.now, tf_slice_of(zeroes, size));
}

static size_t receive_all(tf_pipe *flow)
{
    size_t total = 0;
    pair_run(&p);
    for (tf_slice bytes; tf_flow_receive_at(flow, p.now, &bytes);) {
        total += bytes.len;
    }
    return total;
}

START_TEST(l17_both_sides_open_flows_and_send_before_the_result)
{
    pair_init(&p);
    ck_assert_int_eq(send_size(open_flow(0, "u", 0), 1), TF_OK);
    ck_assert_int_eq(send_size(open_flow(1, "u", 0), TF_FLOW_DATAGRAM_MAX), TF_OK);
    ck_assert_uint_eq(receive_all(accept_flow(1)), 1);
    tf_pipe *served = accept_flow(0);
    ck_assert_uint_eq(receive_all(served), TF_FLOW_DATAGRAM_MAX);
    ck_assert_int_eq(send_size(served, sizeof(zeroes)), TF_ERR_LIMIT_BYTES);
    ck_assert_int_eq(send_size(served, 7), TF_OK);
    tf_pipe_free(served);
    ck_assert_uint_eq(receive_all(p.side[1].pipe), 7);
    ck_assert_int_eq(send_size(p.side[1].pipe, 1), TF_ERR_CLOSED);
    pair_free(&p);
}
END_TEST

START_TEST(l17_wrong_kinds_and_ids_are_refused)
{
    pair_init(&p);
    const tf_pipe *wrong = open_flow(0, "s", 0);
    ck_assert_ptr_null(accept_flow(1));
    ck_assert(tf_slice_eq(tf_pipe_get_info(wrong).code, tf_slice_str("unsupported")));
    static const char *const args[] = {"\x82\xa7service\xa1u\xa4\x66low\x08", "\x82\xa7service\xa1u\xa4\x66low\x08",
                                       "\x82\xa7service\xa1u\xa4\x66low\x09",
                                       "\x82\xa7service\xa1u\xa4\x66low\xcf\x40\x02\x02\x02\x02\x02\x02\x02"};
    for (size_t i = 0; i < sizeof(args) / sizeof(args[0]); i++) { /* valid, in use, odd, too large */
        ck_assert_int_eq(pair_inject(&p, "pipe", tf_slice_str(args[i])), TF_OK);
        ck_assert((accept_flow(1) != NULL) == (i == 0));
    }
    pair_free(&p);
}
END_TEST

START_TEST(l17_unread_input_is_bounded_and_defers_the_idle_timeout)
{
    pair_init(&p);
    tf_pipe *flow = open_flow(0, "u", TF_SECOND);
    tf_pipe *served = accept_flow(1);
    for (size_t i = 0; i < 100; i++) {
        ck_assert_int_eq(send_size(served, TF_FLOW_DATAGRAM_MAX), TF_OK);
        pair_run(&p);
    }
    ck_assert_uint_lt(p.side[0].heap.live_bytes, (size_t)TF_FLOW_QUEUE_BYTES * 2);
    p.now += TF_SECOND;
    ck_assert_uint_eq(receive_all(flow), 0);
    ck_assert(tf_slice_eq(tf_pipe_get_info(served).code, tf_slice_str("idle")));
    pair_free(&p);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {l17_both_sides_open_flows_and_send_before_the_result,
                                  l17_wrong_kinds_and_ids_are_refused,
                                  l17_unread_input_is_bounded_and_defers_the_idle_timeout, NULL};
    return tf_test_run("node/mesh/flow", tests);
}
