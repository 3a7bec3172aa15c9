/* Batches between clients and a hub (C26 to C29). */
#include "tests/support/check_main.h"
#include "tests/support/protocol_md.h"
#include "tests/unit/client_relay.h"

static setup s;
static client_world *const cw = &s.cw;
static const uint8_t body[128];

enum { CLIENT, HUB };

static tf_conn *conn_of(size_t client, size_t side)
{
    return cw->pairs[client]->end[side].conn;
}

/* Three clients with an open channel. The last one lacks the feature. */
static void begin_three(void)
{
    cw_begin(cw, 1, &(tf_hub_config){.max_in_flight = 1024});
    for (size_t i = 0; i < 3; i++) {
        (void)cw_client(cw, NULL);
        cw_connect(cw, i);
        (void)cw_open(cw, i, "room");
    }
    conn_of(2, CLIENT)->config.batches = conn_of(2, HUB)->config.batches = false;
    cw_settle(cw);
}

static tf_link_stats stats_of(size_t client, size_t side)
{
    tf_link_stats stats;
    tf_link_get_stats(conn_of(client, side)->link, &stats);
    return stats;
}

static bool has_sent_large(size_t client, size_t side)
{
    tf_link_stats stats = stats_of(client, side);
    return stats.routes[TF_ROUTE_STREAM].sent_segments > stats.messages_sent;
}

static void send_as(const char *id, size_t size)
{
    tf_send send = {.client_id = tf_slice_str(id), .body = tf_slice_of(body, size)};
    ck_assert_int_eq(tf_client_send(cw->clients[0], cw->w.now, 0, &send), TF_OK);
}

START_TEST(c26_ready_sends_acks_and_activities_share_a_message)
{
    begin_three();
    cw_subscribe(cw, 1, 0, TF_FROM_FIRST, 0, true);
    cw_subscribe(cw, 2, 0, TF_FROM_FIRST, 0, true);
    cw_settle(cw);
    cw_send_range(cw, 0, 0, 1, 50);
    cw_settle(cw);
    ck_assert(log_acked(&cw->logs[0], 1, 50) && store_holds(cw->server, "room", 1, 50));
    ck_assert_uint_eq(stats_of(0, CLIENT).messages_sent, 2); /* open, sends */
    ck_assert_uint_eq(stats_of(0, HUB).messages_sent, 2);
    ck_assert_uint_eq(stats_of(1, HUB).messages_sent, 2 + 1); /* open, subscribe */
    ck_assert_uint_eq(stats_of(2, HUB).messages_sent, 2 + 50);
    cw_subscribe(cw, 0, 0, TF_FROM_FIRST, 0, true);
    cw_settle(cw);
    ck_assert_uint_eq(stats_of(0, HUB).messages_sent, 4);
    for (size_t i = 0; i < 3; i++) {
        ck_assert_uint_eq(cw->logs[i].activities, 50);
        ck_assert_str_eq(cw->logs[i].last_body, "c-50");
    }
    cw_end(cw);
}
END_TEST

START_TEST(c26_lone_send_costs_the_same_bytes_with_and_without_the_feature)
{
    begin_three();
    for (size_t i = 1; i < 3; i++) {
        cw_subscribe(cw, i, 0, TF_FROM_FIRST, 0, true);
    }
    cw_settle(cw);
    for (size_t i = 1; i < 3; i++) {
        cw_send_range(cw, i, 0, 1, 1);
        cw_settle(cw);
    }
    for (size_t side = CLIENT; side <= HUB; side++) {
        ck_assert_uint_eq(stats_of(1, side).routes[TF_ROUTE_STREAM].sent_bytes,
                          stats_of(2, side).routes[TF_ROUTE_STREAM].sent_bytes);
    }
    cw_end(cw);
}
END_TEST

START_TEST(c26_only_a_fast_link_gets_batches_of_several_segments)
{
    begin_three();
    for (size_t i = 0; i < 3; i++) {
        cw_subscribe(cw, i, 0, TF_FROM_FIRST, 0, true);
    }
    for (unsigned round = 1; round <= 6; round++) {
        for (unsigned i = 0; i < 500; i++) {
            send_as("", sizeof(body));
        }
        cw_pass(cw, round <= 3 ? 100 : 10);
        ck_assert(round > 4 || (!has_sent_large(0, CLIENT) && !has_sent_large(1, HUB)));
        conn_of(0, HUB)->config.session.remote.max_message = TF_MESSAGE_MIN_LIMIT; /* too low for large runs */
    }
    ck_assert(has_sent_large(0, CLIENT) && has_sent_large(1, HUB));
    for (size_t i = 0; i < 3; i++) {
        ck_assert_uint_eq(cw->logs[i].activities, 3000);
    }
    cw_end(cw);
}
END_TEST

START_TEST(c28_each_send_has_its_own_result_and_none_waits_for_another)
{
    const client_log *log = &cw->logs[0];
    begin_three();
    send_as("same", 1);
    send_as("other", 1);
    cw_settle(cw);
    cw->server->stub.hold = true;
    send_as("a", 1);
    send_as("same", 1);
    send_as("other", 2);
    send_as("b", 1);
    send_as("b", 1);
    cw_settle(cw);
    ck_assert(log->acks == 3 && log->duplicates == 1 && log->acked_seqs[2] == 1);
    ck_assert_str_eq(log->code, "client_id_conflict");
    stub_release(&cw->server->stub);
    cw_settle(cw);
    ck_assert(log->acks == 6 && log->duplicates == 2 && log->acked_seqs[3] == 3 && log->acked_seqs[5] == 4);
    cw_end(cw);
}
END_TEST

/* The store takes 5 of 20 sends at first. Returns whether the k-th allocation was reached. */
static bool refuse_in_the_middle(uint64_t k)
{
    begin_three();
    cw_subscribe(cw, 0, 0, TF_FROM_FIRST, 0, false);
    cw_settle(cw);
    cw_send_range(cw, 0, 0, 1, 20);
    cw->server->stub.refuse = TF_REFUSAL_OVERLOADED;
    cw->server->stub.pass_first = 5;
    tf_test_heap_fail_at(&cw->w.heap, k, false);
    cw_settle(cw);
    tf_test_heap_fail_never(&cw->w.heap);
    cw->server->stub.refuse = TF_REFUSAL_NONE;
    bool failed = cw->w.heap.failures > 0;
    if (failed) {
        cw_lose(cw, 0);
        cw_connect(cw, 0);
    } else {
        ck_assert_uint_eq(cw->logs[0].acks, 5);
    }
    cw_pass(cw, failed ? 1 : 2000);
    ck_assert(log_acked(&cw->logs[0], 1, 20) && store_holds(cw->server, "room", 1, 20));
    ck_assert(failed || (cw->logs[0].activities == 0 && cw->clients[0]->channels[0]->next == 21));
    ck_assert_uint_eq(tf_conn_port(conn_of(0, HUB))->batches.count, 0);
    cw_end(cw);
    return failed;
}

START_TEST(s7_s8_order_survives_a_refusal_within_a_batch_and_any_failed_allocation)
{
    uint64_t k = 0;
    while (refuse_in_the_middle(k)) {
        k++;
    }
    ck_assert_uint_gt(k, 20);
}
END_TEST

START_TEST(c27_batch_that_is_cut_short_or_not_agreed_sends_nothing)
{
    for (size_t i = 0; i < 3; i++) {
        size_t len = 0;
        cw_begin(cw, 1, NULL);
        cw->w.raw_batches = i > 0;
        raw_peer *raw = raw_new(&cw->w, cw->server, 1);
        raw_open(raw, "room");
        ck_assert(tf_doc_block("batch sends", s.bytes, sizeof(s.bytes), &len));
        tf_local promise = raw_call(raw, raw->channel, "sends", tf_slice_of(s.bytes, len - i % 2), TF_LOCAL_NONE);
        raw_settle(raw);
        ck_assert_str_eq(raw_outcome(raw, promise), i == 2 ? "acked" : "bad_request");
        ck_assert_uint_eq(store_head(cw->server, "room"), i == 2 ? 3 : 0);
        cw_end(cw);
        free(raw);
    }
}
END_TEST

static void send_two_to_raw_relay(void)
{
    begin_client(&s, NULL);
    cw->w.raw_batches = true;
    connect_relay(&s);
    send_as("a", 1);
    send_as("b", 1);
    answer_open(&s, 0);
}

START_TEST(c28_wrong_result_ends_the_session_and_acks_nothing)
{
    static const struct {
        size_t index;
        size_t count;
        const char *client_id;
        const char *id;
    } rows[] = {{0, 2, "a", "e-1"}, /* the only correct one */
                {0, 1, "a", "e-1"}, {0, 3, "a", "e-1"}, {1, 2, "b", "e-1"}, {0, 2, "b", "e-1"}, {0, 2, "a", "e-2"}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        tf_result_ack ack = {.client_id = tf_slice_str(rows[i].client_id), .id = tf_slice_str(rows[i].id), .seq = 1};
        send_two_to_raw_relay();
        tf_outcome_write(to_say(&s), &(tf_outcome){.index = rows[i].index, .count = rows[i].count, .ack = ack});
        answer_said(&s, "sends");
        hear(&s);
        ck_assert_uint_eq(cw->nodes[0]->failures, i == 0 ? 0 : 1);
        ck_assert_uint_eq(cw->logs[0].acks, i == 0 ? 2 : 0);
        end(&s);
    }
}
END_TEST

START_TEST(c28_rejection_refuses_every_send)
{
    send_two_to_raw_relay();
    answer_refused(&s, "sends", TF_REFUSAL_BAD_REQUEST);
    hear(&s);
    ck_assert_uint_eq(cw->logs[0].counts[TF_CLIENT_REFUSED], 2);
    end(&s);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        c26_ready_sends_acks_and_activities_share_a_message,
        c26_lone_send_costs_the_same_bytes_with_and_without_the_feature,
        c26_only_a_fast_link_gets_batches_of_several_segments,
        c28_each_send_has_its_own_result_and_none_waits_for_another,
        s7_s8_order_survives_a_refusal_within_a_batch_and_any_failed_allocation,
        c27_batch_that_is_cut_short_or_not_agreed_sends_nothing,
        c28_wrong_result_ends_the_session_and_acks_nothing,
        c28_rejection_refuses_every_send,
        NULL,
    };
    return tf_test_run("node/client, batches", tests);
}
