/* Requests that wait for a lookup, and what a delete does to those that are under way. */
#include "tests/support/check_main.h"
#include "tests/unit/raw_room.h"

static setup s;

static tf_local call(raw_peer *raw, const char *method)
{
    tf_local promise = raw_call(raw, raw->channel, method, tf_slice_str("\x80"), TF_LOCAL_NONE);
    raw_settle(raw);
    return promise;
}

static void expect(raw_peer *raw, tf_local promise, const char *outcome)
{
    raw_settle(raw);
    ck_assert_str_eq(raw_outcome(raw, promise), outcome);
}

static void answer_lookups(void)
{
    s.node->stub.slow_channel = 0;
    s.node->stub.ready = true;
    raw_settle(s.raw);
}

START_TEST(a9_only_the_asking_port_waits_and_keeps_its_order)
{
    begin_two(&s);
    raw_send_range(s.raw, 1, 1);
    s.node->stub.slow_channel = 1;
    tf_local again = raw_send_numbered(s.raw, 1);
    tf_local second = raw_send_numbered(s.raw, 2);
    raw_sub sub = raw_sink(s.raw);
    (void)raw_ask_subscribe(s.raw, &(tf_args_subscribe){.from = {TF_FROM_TIME, 1}, .echo = true}, sub.sink);
    expect(s.raw, call(s.raw, "close"), "waiting");
    raw_open(s.other, "other");
    expect(s.other, raw_send_numbered(s.other, 1), "acked");
    answer_lookups();
    ck_assert(raw_ack(s.raw, again).duplicate && raw_ack(s.raw, second).seq == 2);
    raw_expect_range(&sub, 1, 2);
    expect(s.raw, raw_send_numbered(s.raw, 3), "channel_closed");
    s.node->stub.slow_channel = 1; /* these two are freed with the port */
    expect(s.raw, raw_send_numbered(s.raw, 4), "waiting");
    expect(s.raw, raw_ask_subscribe(s.raw, &(tf_args_subscribe){0}, raw_sink(s.raw).sink), "waiting");
    end(&s);
}
END_TEST

START_TEST(a9_sends_beyond_the_byte_limit_are_refused_in_order)
{
    begin_with(&s, &(tf_hub_config){.commit_bytes_per_peer = 100});
    s.node->stub.slow_channel = 1;
    tf_local first = raw_send_numbered(s.raw, 1);
    tf_local second = raw_send_numbered(s.raw, 2);
    expect(s.raw, second, "waiting");
    answer_lookups();
    expect(s.raw, first, "acked");
    expect(s.raw, second, "overloaded");
    end(&s);
}
END_TEST

START_TEST(o9_delete_answers_everything_that_is_under_way)
{
    begin_two(&s);
    raw_send_range(s.raw, 1, 1);
    s.node->stub.later = true;
    raw_sub sub =
        raw_subscribe(s.other, &(tf_args_subscribe){.from.kind = TF_FROM_FIRST, .durable = tf_slice_str("d")});
    raw_args range;
    tf_args_read_write(raw_begin(&range), &(tf_args_read){1, 1});
    tf_local read = raw_ask(s.other, s.other->channel, "read", &range);
    s.node->stub.hold = true;
    tf_local before = raw_send_numbered(s.raw, 2);
    tf_local deleted = call(s.raw, "delete");
    tf_local after = raw_send_numbered(s.raw, 3);
    tf_local twice = call(s.raw, "delete");
    tf_local confirmed = raw_confirm(&sub, sub.start.epoch, 2);
    s.node->stub.slow_channel = 1;
    tf_local waiting = raw_send_numbered(s.other, 4);
    raw_settle(s.other);
    stub_let_go(&s.node->stub);
    expect(s.raw, before, "acked");
    expect(s.raw, deleted, "acked");
    answer_lookups();
    expect(s.raw, after, "channel_not_found");
    expect(s.raw, twice, "channel_not_found");
    expect(s.raw, call(s.raw, "info"), "channel_not_found");
    expect(s.other, read, "channel_not_found");
    expect(s.other, confirmed, "channel_not_found");
    expect(s.other, waiting, "channel_not_found");
    raw_expect_ended(&sub, "deleted");
    raw_open(s.raw, "room");
    raw_send_range(s.raw, 1, 1);
    ck_assert(store_head(s.node, "room") == 1 && raw_info(s.raw).cursor_count == 0);
    end(&s);
}
END_TEST

START_TEST(o10_cursor_beyond_the_surviving_messages_starts_over)
{
    begin_two(&s);
    raw_send_range(s.raw, 1, 2);
    tf_args_subscribe args = {.durable = tf_slice_str("d")};
    (void)raw_subscribe(s.raw, &args);
    tf_store_op op = {.kind = TF_STORE_CURSOR, .channel = 1};
    ck_assert(stub_cursor_next(&s.node->stub, 1, &(size_t){0}, &op.cursor));
    op.cursor.next = 5; /* as if messages 3 and 4 were lost */
    stub_commit(&s.node->stub, &op);
    stub_commit(&s.node->stub, &(tf_store_op){.kind = TF_STORE_EPOCH, .channel = 1, .epoch = 7});
    restart(&s);
    raw_send_range(s.raw, 3, 6);
    raw_sub sub = raw_subscribe(s.raw, &args);
    raw_expect_gap(&sub, 1, "epoch");
    raw_expect_range(&sub, 1, 6);
    end(&s);
}
END_TEST

#define RESUMED 3u
static unsigned reads[RESUMED + 1]; /* by seq */

static tf_store_presence count_read(void *ctx, uint64_t channel, uint64_t seq, tf_stored *out)
{
    reads[seq]++;
    return stub_read(ctx, channel, seq, out);
}

START_TEST(resumed_subscriptions_read_together_and_still_detect_a_rollback)
{
    static tf_store_table table;
    tf_local promises[RESUMED + 1];
    begin(&s);
    raw_send_range(s.raw, 1, RESUMED);
    tf_args_subscribe args = {.has_epoch = true, .epoch = raw_info(s.raw).state.epoch};
    table = *s.node->hub->store.table;
    table.read = count_read;
    s.node->hub->store.table = &table;
    s.node->stub.later = true;
    for (uint64_t seq = 1; seq <= RESUMED; seq++) {
        args.from = (tf_from){TF_FROM_SEQ, seq + 1};
        args.seen = (tf_seen){.seq = seq, .id_hash = seq == RESUMED}; /* the last one saw another message */
        promises[seq] = raw_ask_subscribe(s.raw, &args, raw_sink(s.raw).sink);
    }
    answer_lookups(); /* but not these reads */
    expect(s.raw, promises[1], "waiting");
    ck_assert_uint_eq(reads[2], 1);
    ck_assert_uint_eq(reads[3], 1);

    s.node->stub.later = false;
    answer_lookups();
    for (uint64_t seq = 1; seq <= RESUMED; seq++) {
        tf_result_subscribe start;
        expect(s.raw, promises[seq], "acked");
        ck_assert_int_eq(tf_result_subscribe_read(raw_data(raw_find(s.raw, promises[seq])), &start), TF_OK);
        ck_assert(start.rewound == (seq == RESUMED));
    }
    end(&s);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {a9_only_the_asking_port_waits_and_keeps_its_order,
                                  a9_sends_beyond_the_byte_limit_are_refused_in_order,
                                  o9_delete_answers_everything_that_is_under_way,
                                  o10_cursor_beyond_the_surviving_messages_starts_over,
                                  resumed_subscriptions_read_together_and_still_detect_a_rollback,
                                  NULL};
    return tf_test_run_waiting("node/hub queue", tests);
}
