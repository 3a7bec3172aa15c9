/* Pipes against a peer that breaks the rules, at their limits, and through the public API. */
#include "tests/support/pipe_pair.h"
#include "tests/unit/library_world.h"

#define OFFSET "a6 6f6666736574"
#define ONE_BYTE "a5 6279746573 c401 78"

static pipe_pair p;

static tf_pipe_info info(size_t side)
{
    return tf_pipe_get_info(p.side[side].pipe);
}

static void put(tf_pipe *pipe, const char *text)
{
    size_t written = 0;
    OK(tf_pipe_write(pipe, S(text), &written));
    ck_assert_uint_eq(written, strlen(text));
}

START_TEST(n1_bad_messages_never_read_as_eof)
{
    static const struct {
        const char *method, *args, *code;
        tf_err failure;
    } rows[] = {{"data", "82" OFFSET "01" ONE_BYTE, "hole", TF_OK},
                {"end", "81" OFFSET "01", "hole", TF_OK},
                {"abort", "c0", "aborted", TF_OK},
                {"data", "82" OFFSET "cd8000" ONE_BYTE, "disconnected", TF_ERR_PEER_LIMIT},
                {"data", "82" OFFSET "cfffffffffffffffff" ONE_BYTE, "disconnected", TF_ERR_PEER_LIMIT},
                {"data", "81" OFFSET "00", "disconnected", TF_ERR_PEER_SYNTAX},
                {"credit", "80", "disconnected", TF_ERR_PEER_SYNTAX}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        uint8_t args[64];
        pair_init(&p);
        OK(pair_open(&p));
        OK(pair_inject(&p, rows[i].method, tf_slice_of(args, tf_test_unhex(rows[i].args, args, sizeof(args)))));
        pair_run(&p);
        ck_assert_msg(tf_slice_eq(info(1).code, S(rows[i].code)) && !info(1).input_ended, "row %zu", i);
        ck_assert_int_eq(p.side[1].conn->failure, rows[i].failure);
        ck_assert(rows[i].failure != TF_OK || info(0).state == TF_PIPE_FAILED);
        pair_free(&p);
    }
}
END_TEST

START_TEST(n5_only_the_acceptors_first_valid_report_counts)
{
    static const size_t lengths[] = {4, 36, 0, 5, 40};
    for (size_t i = 0; i < sizeof(lengths) / sizeof(lengths[0]); i++) {
        uint8_t args[48] = {0x81, 0xa4, 't', 'a', 'g', 's', 0xc4, (uint8_t)lengths[i]};
        pair_init(&p);
        OK(pair_open(&p));
        OK(pair_inject(&p, "relays", tf_slice_of(args, 8 + lengths[i])));
        OK(pair_inject_from(&p, &p.side[1], "relays", tf_slice_of(args, 8 + lengths[i])));
        args[7] = 8;
        OK(pair_inject_from(&p, &p.side[1], "relays", tf_slice_of(args, 16)));
        pair_run(&p);
        ck_assert_int_eq(p.side[0].conn->failure, i < 2 ? TF_OK : TF_ERR_PEER_SYNTAX);
        ck_assert_uint_eq(tf_pipe_relays(p.side[0].pipe)->len, i < 2 ? lengths[i] : 0);
        ck_assert_uint_eq(tf_pipe_relays(p.side[1].pipe)->len, 0);
        pair_free(&p);
    }
}
END_TEST

START_TEST(n1_data_waits_for_room_in_a_full_queue)
{
    pair_init(&p);
    OK(pair_open(&p));
    tf_err err = TF_OK;
    for (int i = 0; i < 2; i++) { /* fills the link, then the session */
        (void)tf_hub_run(p.side[0].hub, p.now, 1);
        while ((err = pair_inject(&p, "other", S(""))) == TF_OK) {
        }
    }
    ck_assert_int_eq(err, TF_ERR_AGAIN);
    put(p.side[0].pipe, "kept");
    tf_pipe_end(p.side[0].pipe);
    pair_run(&p);
    ck_assert(tf_slice_eq(tf_pipe_peek(p.side[1].pipe), S("kept")) && info(1).input_ended);
    pair_free(&p);
}
END_TEST

START_TEST(n2_unread_pipe_takes_only_its_credit)
{
    static const uint8_t bytes[5000];
    size_t total = 0;
    pair_init(&p);
    OK(pair_open(&p));
    for (size_t n; tf_pipe_write(p.side[0].pipe, tf_slice_of(bytes, sizeof(bytes)), &n) == TF_OK; total += n) {
        pair_run(&p);
    }
    ck_assert_uint_eq(total, TF_PIPE_WINDOW + TF_PIPE_BUFFER);
    pair_free(&p);
}
END_TEST

START_TEST(n2_pipes_are_limited_at_both_ends)
{
    pair_init(&p);
    for (size_t i = 0; i < TF_PIPES_MAX; i++) {
        OK(pair_open(&p));
    }
    ck_assert_int_eq(pair_open(&p), TF_ERR_LIMIT_ITEMS);
    tf_pipe_free(p.side[0].pipe);
    pair_run(&p);
    OK(pair_open(&p)); /* the other side has not freed its end */
    ck_assert(tf_slice_eq(info(0).code, S("overloaded")));
    pair_free(&p);
}
END_TEST

static const uint8_t zeros[TF_PIPE_BUFFER];

static void fill(tf_pipe *pipe)
{
    size_t written = 0;
    tf_err err = tf_pipe_write(pipe, tf_slice_of(zeros, sizeof(zeros)), &written);
    ck_assert(err == TF_OK || err == TF_ERR_AGAIN);
}

/* Runs the opener's node without delivering anything, and uses up the budget of its link. */
static void congest(void)
{
    while (tf_link_budget_left(p.side[0].conn->link) > 0) {
        OK(pair_inject(&p, "other", tf_slice_of(zeros, 1000)));
        (void)tf_hub_run(p.side[0].hub, p.now, 1);
    }
}

START_TEST(abort_waits_for_output_that_waits_for_the_budget)
{
    pair_init(&p);
    OK(pair_open(&p));
    congest();
    tf_pipe *pipe = p.side[0].pipe;
    uint64_t before = tf_session_sent(p.side[0].conn->session);
    fill(pipe);
    tf_pipe_abort(pipe, S("reset"), S("why"));
    (void)tf_hub_run(p.side[0].hub, p.now, 1);
    ck_assert_uint_eq(tf_session_sent(p.side[0].conn->session), before);
    while (info(1).state != TF_PIPE_FAILED) {
        pair_run(&p);
    }
    ck_assert(tf_slice_eq(info(1).code, S("reset")) && p.side[1].pipe->input.len == TF_PIPE_BUFFER);
    pair_free(&p);
}
END_TEST

START_TEST(keystroke_passes_a_backlog_without_waiting_for_the_budget)
{
    pair_init(&p);
    OK(pair_open(&p));
    tf_pipe *bulk = p.side[0].pipe;
    OK(pair_open(&p));
    congest();
    fill(bulk);
    put(p.side[0].pipe, "k");
    (void)tf_hub_run(p.side[0].hub, p.now, 1);
    ck_assert(p.side[0].pipe->sent == 1 && bulk->sent == 0);
    pair_free(&p);
}
END_TEST

START_TEST(reported_round_trip_is_bounded_and_can_be_withdrawn)
{
    static const unsigned sent_and_read[][2] = {{72, 72}, {60000, TF_PIPE_RTT_MS_MAX}, {0, 0}};
    pair_init(&p);
    OK(pair_open(&p));
    for (size_t i = 0; i < sizeof(sent_and_read) / sizeof(sent_and_read[0]); i++) {
        ck_assert(tf_pipe_report_uplink(p.side[0].pipe, (tf_pipe_uplink){.group = 1, .rtt_ms = sent_and_read[i][0]}));
        pair_run(&p);
        ck_assert_uint_eq(tf_pipe_peer_uplink(p.side[1].pipe).rtt_ms, sent_and_read[i][1]);
    }
    pair_free(&p);
}
END_TEST

START_TEST(uplink_report_arrives_and_a_malformed_one_ends_the_session)
{
    uint8_t args[64];
    pair_init(&p);
    OK(pair_open(&p));
    const tf_pipe_uplink uplink = {.group = TF_PIPE_GROUP_MAX, .metered = true, .once = true};
    ck_assert(tf_pipe_report_uplink(p.side[0].pipe, uplink) && !tf_pipe_report_uplink(p.side[0].pipe, uplink));
    pair_run(&p);
    tf_pipe_uplink got = tf_pipe_peer_uplink(p.side[1].pipe);
    ck_assert(got.group == uplink.group && got.metered && got.once);
    const char *large_group = "83 a5 67726f7570 cd0100 a7 6d657465726564 c2 a4 6f6e6365 c2";
    OK(pair_inject(&p, "uplink", tf_slice_of(args, tf_test_unhex(large_group, args, sizeof(args)))));
    pair_run(&p);
    ck_assert_int_eq(p.side[1].conn->failure, TF_ERR_PEER_SYNTAX);
    pair_free(&p);
}
END_TEST

START_TEST(withdrawn_output_counts_only_while_it_is_old_and_unconfirmed)
{
    pair_init(&p);
    OK(pair_open(&p));
    const pipe_side *server = &p.side[1];
    put(server->pipe, "secret");
    (void)tf_hub_run(server->hub, p.now, 1);
    ck_assert(!tf_pipes_have_withdrawn_output(server->conn, p.now + 2 * TF_SECOND));
    server->pipe->service[0] = 'x'; /* a service that is not offered */
    put(server->pipe, "never sent");
    tf_pipes_review(server->pipes);
    ck_assert(!tf_pipes_have_withdrawn_output(server->conn, p.now));
    ck_assert(tf_pipes_have_withdrawn_output(server->conn, p.now + 2 * TF_SECOND));
    pair_run(&p);
    ck_assert(!tf_pipes_have_withdrawn_output(server->conn, p.now + 2 * TF_SECOND));
    ck_assert(tf_slice_eq(tf_pipe_peek(p.side[0].pipe), S("secret")) && info(0).state == TF_PIPE_FAILED);
    pair_free(&p);
}
END_TEST

static void reply(void *user, tf_pipe *pipe)
{
    if (tf_pipe_get_info(pipe).input_ended) {
        ck_assert(tf_slice_eq(tf_pipe_peek(pipe), S("ping")));
        ++*(int *)user;
        put(pipe, "pong");
        tf_pipe_end(pipe);
        tf_pipe_free(pipe);
    }
}

static void note_state(void *user, tf_pipe *pipe)
{
    *(tf_pipe_state *)user = tf_pipe_get_info(pipe).state;
}

START_TEST(n12_library_pipe_opens_before_the_connection)
{
    int served = 0;
    tf_node_event event;
    tf_pipe *pipe = NULL;
    tf_pipe_state state = TF_PIPE_OPENING;
    tf_node_service service = {S("s"), {.any = true}, {reply, &served}, false};
    OK(tf_node_set_services(start(HOST, (tf_node_config){.accept_any = true}), &service, 1));
    ck_assert_int_eq(tf_node_set_services(nodes[HOST], (tf_node_service[]){service, service}, 2), TF_ERR_USAGE);
    start(GUEST, (tf_node_config){0});
    tf_peer *peer = dial_host(NULL);
    ck_assert_int_eq(tf_peer_open_pipe(peer, S("s"), NULL, &pipe), TF_ERR_USAGE);
    OK(tf_peer_open_pipe(peer, S("s"), &(tf_pipe_handler){note_state, &state}, &pipe));
    put(pipe, "ping");
    tf_pipe_end(pipe);
    while (state < TF_PIPE_DONE) {
        turn();
        while (tf_node_next_event(nodes[HOST], &event) || tf_node_next_event(nodes[GUEST], &event)) {
        }
    }
    ck_assert(state == TF_PIPE_DONE && served == 1 && tf_slice_eq(tf_pipe_peek(pipe), S("pong")));
    finish();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {n1_bad_messages_never_read_as_eof,
                                  n1_data_waits_for_room_in_a_full_queue,
                                  n2_unread_pipe_takes_only_its_credit,
                                  n2_pipes_are_limited_at_both_ends,
                                  n5_only_the_acceptors_first_valid_report_counts,
                                  abort_waits_for_output_that_waits_for_the_budget,
                                  keystroke_passes_a_backlog_without_waiting_for_the_budget,
                                  reported_round_trip_is_bounded_and_can_be_withdrawn,
                                  uplink_report_arrives_and_a_malformed_one_ends_the_session,
                                  withdrawn_output_counts_only_while_it_is_old_and_unconfirmed,
                                  n12_library_pipe_opens_before_the_connection,
                                  NULL};
    return tf_test_run_waiting("node/pipe", tests);
}
