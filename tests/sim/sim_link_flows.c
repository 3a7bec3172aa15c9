/* Datagrams of flows between two links (L15, L16). The loop index of a test is its seed. */
#include "paths/link_quality.h"
#include "tests/sim/ends.h"
#include "tests/support/check_main.h"

#define COUNT_MAX 8192u
#define SEEDS 24
#define DELAY (10 * TF_MS)

/* End 0 sends. The flow id is the number of the datagram, and the offset of its bytes in `pattern`. */
static struct {
    ends e;
    tf_time sent_at[COUNT_MAX];
    tf_time slowest;
    size_t sizes[COUNT_MAX];
    size_t sent;
    size_t received;
    size_t messages;
    bool seen[COUNT_MAX];
    uint8_t pattern[COUNT_MAX + TF_FLOW_SIZE_MAX];
} w;

static void on_turn(void *ctx, unsigned end)
{
    (void)ctx;
    for (tf_flow_datagram *d; (d = tf_link_flow_next(w.e.end[end].link)) != NULL; tf_flow_datagram_unref(d)) {
        ck_assert(end == 1 && d->flow < w.sent && !w.seen[d->flow] && d->len == w.sizes[d->flow] &&
                  memcmp(d->data, &w.pattern[d->flow], d->len) == 0);
        w.seen[d->flow] = true;
        w.received++;
        w.slowest = tf_time_max(w.slowest, net_now(w.e.net) - w.sent_at[d->flow]);
    }
}

static void on_message(void *ctx, unsigned end, tf_slice message, tf_route via)
{
    (void)ctx;
    (void)via;
    w.messages += end == 1 && message.len > 0 ? 1 : 0;
}

static size_t below(size_t bound)
{
    return (size_t)(tf_rand_u64(&net_random(w.e.net)->rand) % bound);
}

static void start(int seed, unsigned routes, unsigned standby)
{
    memset(&w, 0, sizeof(w));
    ends_init(&w.e, (uint64_t)seed, &(ends_handlers){.message = on_message, .turn = on_turn});
    for (size_t i = 0; i < sizeof(w.pattern); i++) {
        w.pattern[i] = (uint8_t)below(256);
    }
    w.e.config.flows = w.e.config.sparse = true;
    w.e.config.send_data = w.e.config.recv_data = (tf_routes)routes;
    w.e.config.standby = (tf_routes)standby;
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_path_of(w.e.net, end)->delay = net_pipe_of(w.e.net, end)->delay = DELAY;
        net_path_of(w.e.net, end)->mtu = TF_PACKET_BASE;
    }
    ends_start(&w.e, NULL);
    ends_connect(&w.e);
    ends_run_for(&w.e, 2 * TF_SECOND);
}

static void send_for(tf_time span, tf_time spacing, size_t least, size_t most)
{
    for (tf_time at = 0; at < span; at += spacing) {
        TF_ASSERT(w.sent < COUNT_MAX);
        size_t n = w.sent++;
        w.sizes[n] = least + below(most - least + 1);
        w.sent_at[n] = net_now(w.e.net);
        tf_flow_datagram *d = tf_flow_datagram_new(&w.e.end[0].heap.mem, 0, tf_slice_of(&w.pattern[n], w.sizes[n]));
        tf_link_flow_send(w.e.end[0].link, w.sent_at[n], n, d);
        ends_pull(&w.e, 0);
        ends_run_for(&w.e, spacing);
    }
}

static void set_hole(tf_route route, bool hole)
{
    if (route == TF_ROUTE_DATAGRAM) {
        net_path_of(w.e.net, 0)->hole = hole;
    } else if (hole) {
        net_pipe_of(w.e.net, 0)->hole = true;
    } else {
        net_heal_stream(w.e.net, 0);
    }
}

static tf_route_stats sender_stats(tf_route route)
{
    tf_link_stats stats;
    tf_link_get_stats(w.e.end[0].link, &stats);
    return stats.routes[route];
}

static void finish(void)
{
    ends_run_for(&w.e, 3 * TF_KEEPALIVE);
    for (unsigned end = 0; end < NET_ENDS; end++) {
        ck_assert_uint_lt(w.e.end[end].heap.live_bytes, 20000);
    }
    ends_free(&w.e);
}

START_TEST(l15_dead_routes_are_detected_and_nothing_is_lost)
{
    start(_i, TF_ROUTES_BOTH, (unsigned)_i % 3);
    tf_time spacing = (_i % 2 == 0 ? 10 + below(10) : 100 + below(200)) * TF_MS;
    net_path_of(w.e.net, 0)->jitter = below(3) * TF_MS;
    for (unsigned i = 0; i < TF_ROUTE_COUNT; i++) {
        send_for(3 * TF_SECOND, spacing, 0, 4000);
        ck_assert_int_eq(sender_stats((tf_route)i).verdict, TF_VERDICT_UP);
        bool carried = tf_link_has_slot(w.e.end[0].link, (tf_route)i);
        set_hole((tf_route)i, true);
        send_for(4 * TF_SECOND, spacing, 0, 4000);
        ck_assert(!carried || sender_stats((tf_route)i).verdict == TF_VERDICT_DOWN);
        ck_assert(!carried || w.e.end[0].redundancy_lost[i] > 0);
        set_hole((tf_route)i, false);
    }
    finish();
    ck_assert_uint_eq(w.received, w.sent);
    ck_assert_uint_le(w.slowest, _i % 3 == 0 ? 2 * DELAY : TF_FLOW_SEND_AGE);
}
END_TEST

START_TEST(l15_recovered_route_skips_what_the_other_has_delivered)
{
    start(_i, TF_ROUTES_BOTH, 0);
    set_hole(TF_ROUTE_DATAGRAM, true);
    send_for(TF_SECOND + below(1000) * TF_MS, 2 * TF_MS, 1000, 1000);
    set_hole(TF_ROUTE_DATAGRAM, false);
    uint64_t before = 0;
    while (sender_stats(TF_ROUTE_DATAGRAM).verdict != TF_VERDICT_UP) {
        before = sender_stats(TF_ROUTE_DATAGRAM).sent_segments;
        send_for(2 * TF_MS, 2 * TF_MS, 1000, 1000);
    }
    ends_run_for(&w.e, TF_SECOND);
    const uint64_t queued = TF_FLOW_SEND_AGE / (2 * TF_MS);
    ck_assert_uint_lt(sender_stats(TF_ROUTE_DATAGRAM).sent_segments - before, queued / 3);
    finish();
    ck_assert_uint_eq(w.received, w.sent);
}
END_TEST

START_TEST(l15_recovered_route_repeats_only_what_is_in_flight)
{
    const tf_time spacing = TF_MS / 2;
    start(_i, TF_ROUTES_BOTH, 0);
    send_for(TF_SECOND, spacing, 1000, 1000);
    set_hole(TF_ROUTE_DATAGRAM, true);
    send_for((500 + below(500)) * TF_MS, spacing, 1000, 1000);
    set_hole(TF_ROUTE_DATAGRAM, false);
    uint64_t before = 0;
    while (sender_stats(TF_ROUTE_DATAGRAM).verdict != TF_VERDICT_UP) {
        before = sender_stats(TF_ROUTE_DATAGRAM).sent_segments;
        send_for(spacing, spacing, 1000, 1000);
    }
    set_hole(TF_ROUTE_STREAM, true);
    ends_run_for(&w.e, TF_SECOND);
    const uint64_t in_flight = (2 * DELAY + TF_LINK_ACK_DELAY) / spacing;
    ck_assert_uint_le(sender_stats(TF_ROUTE_DATAGRAM).sent_segments - before, in_flight);
    ck_assert_uint_eq(w.received, w.sent);
    set_hole(TF_ROUTE_STREAM, false);
    finish();
}
END_TEST

static void cut_stream(void)
{
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_pipe_of(w.e.net, end)->hole = true;
    }
}

/* The probes in the gap use up the limit on padding. After two handshakes, the peer has also erased their keys. */
START_TEST(flow_resumes_with_the_next_probe_after_a_one_way_gap_and_a_lost_stream)
{
    const tf_time spacing = 50 * TF_MS;
    const size_t size = 60;
    const unsigned handshakes = (unsigned)_i % 3;
    const bool is_stream_lost_first = _i / 3 % 2 == 0;
    const unsigned unheard_end = (unsigned)_i / 6 % NET_ENDS;
    start(_i, TF_ROUTES_BOTH, 0);
    send_for(TF_SECOND, spacing, size, size);

    net_path_of(w.e.net, unheard_end)->hole = true;
    for (unsigned i = 0; i < handshakes; i++) {
        ends_connect(&w.e);
        send_for((100 + below(200)) * TF_MS, spacing, size, size);
    }
    if (is_stream_lost_first) {
        cut_stream();
    }
    send_for((500 + below(5000)) * TF_MS, spacing, size, size);
    net_path_of(w.e.net, unheard_end)->hole = false;
    cut_stream();

    send_for(TF_PROBE_DOWN_SOON, spacing, size, size);
    const size_t first_due = w.sent;
    send_for(5 * TF_SECOND, spacing, size, size);
    for (size_t n = first_due; n < w.sent; n++) {
        ck_assert_msg(w.seen[n], "datagram %zu after the next probe is lost", n - first_due);
    }
    ends_free(&w.e);
}
END_TEST

START_TEST(l15_new_stream_repeats_what_was_in_flight)
{
    start(_i, TF_ROUTES_STREAM, 0);
    for (int i = 0; i < 3; i++) {
        send_for((1 + below(700)) * TF_MS, 5 * TF_MS, 0, 2000);
        ends_connect(&w.e);
    }
    finish();
    ck_assert_uint_eq(w.received, w.sent);
}
END_TEST

START_TEST(l16_fragments_of_lossy_routes_combine)
{
    start(_i, TF_ROUTES_BOTH, 0);
    *net_path_of(w.e.net, 0) = (net_path){.jitter = 3 * DELAY, .loss = (unsigned)below(300), .repeat = 100};
    net_pipe_of(w.e.net, 0)->jitter = DELAY;
    send_for(TF_SECOND, 50 * TF_MS, 0, TF_FLOW_SIZE_MAX);
    send_for(TF_SECOND, 50 * TF_MS, TF_FRAGMENT_MAX - 1, TF_FRAGMENT_MAX + 1);
    finish();
    ck_assert_uint_eq(w.received, w.sent);
}
END_TEST

START_TEST(l15_loss_is_not_repaired_and_delays_nothing)
{
    start(_i, TF_ROUTES_DATAGRAM, 0);
    net_path_of(w.e.net, 0)->loss = 50;
    send_for(5 * TF_SECOND, 10 * TF_MS, 0, 200);
    ck_assert_uint_eq(sender_stats(TF_ROUTE_DATAGRAM).sent_segments, w.sent);
    finish();
    ck_assert(w.received < w.sent && w.received > w.sent * 9 / 10);
    ck_assert_uint_eq(w.slowest, DELAY);
}
END_TEST

START_TEST(l15_datagram_is_not_split_to_make_room_for_acks)
{
    const size_t size = 1410;
    start(_i, TF_ROUTES_DATAGRAM, 0);
    net_path_of(w.e.net, 0)->mtu = TF_PACKET_MAX;
    send_for(TF_SECOND, 10 * TF_MS, size, size);
    net_path_of(w.e.net, 0)->loss = 50;
    for (size_t i = 0; i < 2000; i++) {
        ck_assert_int_eq(ends_queue(&w.e, 1, tf_slice_of(w.pattern, 10)), TF_OK);
        ends_pull(&w.e, 1);
        send_for(5 * TF_MS, 5 * TF_MS, size, size);
    }
    finish();
    ck_assert_uint_gt(w.received, w.sent * 93 / 100);
}
END_TEST

START_TEST(l15_reordering_does_not_slow_a_flow)
{
    start(_i, TF_ROUTES_DATAGRAM, 0);
    for (unsigned end = 0; end < NET_ENDS; end++) {
        *net_path_of(w.e.net, end) = (net_path){.delay = TF_MS, .jitter = 5 * DELAY};
    }
    send_for(6 * TF_SECOND, (tf_time)(1 + _i % 4) * TF_MS, 1316, 1316);
    finish();
    ck_assert_uint_eq(w.received, w.sent);
    ck_assert_uint_lt(w.slowest, TF_FLOW_SEND_AGE / 2);
}
END_TEST

START_TEST(l15_cut_during_a_pause_of_the_copies_loses_nothing)
{
    start(_i, TF_ROUTES_BOTH, 0);
    tf_link_stream_shares_path(w.e.end[0].link, net_now(w.e.net));
    send_for(TF_SECOND, 4 * TF_MS, 1000, 1000);
    net_path_of(w.e.net, 0)->delay = 3 * DELAY;
    send_for(8 * DELAY, 4 * TF_MS, 1000, 1000);
    net_path_of(w.e.net, 0)->delay = DELAY;
    send_for((tf_time)_i * 4 * TF_MS, 4 * TF_MS, 1000, 1000);
    set_hole(TF_ROUTE_DATAGRAM, true);
    send_for(TF_SECOND, 4 * TF_MS, 1000, 1000);
    finish();
    ck_assert_uint_eq(w.received, w.sent);
}
END_TEST

START_TEST(flows_count_as_active_until_they_have_paused)
{
    start(_i, TF_ROUTES_BOTH, 0);
    tf_link *link = w.e.end[_i].link;
    tf_link_set_circuit_spans(link, true);
    ck_assert(!tf_link_has_flows(link));
    send_for(TF_SECOND, 100 * TF_MS, 0, 200);
    ck_assert_uint_eq(tf_link_directs_wanted(link), 2);
    ends_run_for(&w.e, TF_FLOW_LINGER + TF_KEEPALIVE);
    ck_assert_uint_eq(tf_link_directs_wanted(link), 1);
    finish();
}
END_TEST

START_TEST(l16_backlog_is_dropped_and_a_slower_path_is_accepted)
{
    start(_i, TF_ROUTES_STREAM, 0);
    send_for(TF_SECOND, 50 * TF_MS, 0, 200);
    set_hole(TF_ROUTE_STREAM, true);
    send_for((2 + below(4)) * TF_SECOND, 50 * TF_MS, 0, 200);
    set_hole(TF_ROUTE_STREAM, false);
    send_for(TF_SECOND, 50 * TF_MS, 0, 200);
    ck_assert(w.seen[w.sent - 1]);
    ck_assert_uint_lt(w.slowest, TF_FLOW_STALE * 9 / 8);
    net_pipe_of(w.e.net, 0)->delay = 3 * TF_SECOND;
    send_for(2 * TF_SECOND, 50 * TF_MS, 0, 200);
    finish();
    ck_assert(w.seen[w.sent - 1]);
}
END_TEST

START_TEST(l15_overload_is_bounded_and_shares_the_route_with_messages)
{
    start(_i, _i % 2 == 0 ? TF_ROUTES_STREAM : TF_ROUTES_DATAGRAM, 0);
    net_path_of(w.e.net, 0)->rate = net_pipe_of(w.e.net, 0)->rate = 500000;
    net_path_of(w.e.net, 0)->queue = net_pipe_of(w.e.net, 0)->queue = 50000;
    for (size_t i = 0; i < 1500; i++) {
        ck_assert_int_eq(ends_queue(&w.e, 0, tf_slice_of(w.pattern, 1000)), TF_OK);
    }
    size_t before = w.e.end[0].heap.live_bytes;
    send_for(2 * TF_SECOND, TF_MS, 7000, 9000);
    ck_assert_uint_lt(w.e.end[0].heap.live_bytes, before + (size_t)TF_FLOW_QUEUE_BYTES * 9 / 8);
    ck_assert_uint_gt(w.messages * 1000, 100000); /* a tenth of the capacity */
    ck_assert_uint_gt(w.received * 8000, 100000);
    finish();
}
END_TEST

START_TEST(l15_frame_needs_the_feature)
{
    static const uint8_t frame[TF_FRAME_HEADER + 9] = {TF_FRAME_FLOW, 0, 9};
    ends_init(&w.e, 0, &(ends_handlers){0});
    w.e.config.flows = _i == 1;
    ends_start(&w.e, NULL);
    size_t used = 0;
    ck_assert_int_eq(tf_link_recv_stream(w.e.end[0].link, net_now(w.e.net), tf_slice_of(frame, sizeof(frame)), &used),
                     _i == 1 ? TF_OK : TF_ERR_PEER_SYNTAX);
    ends_free(&w.e);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("link, flows");
    TCase *cases = tcase_create("seeds");
    tcase_set_timeout(cases, 0);
    tcase_add_loop_test(cases, l15_dead_routes_are_detected_and_nothing_is_lost, 0, SEEDS);
    tcase_add_loop_test(cases, l15_recovered_route_skips_what_the_other_has_delivered, 0, 4);
    tcase_add_loop_test(cases, l15_recovered_route_repeats_only_what_is_in_flight, 0, 4);
    tcase_add_loop_test(cases, flow_resumes_with_the_next_probe_after_a_one_way_gap_and_a_lost_stream, 0, 4 * SEEDS);
    tcase_add_loop_test(cases, l15_new_stream_repeats_what_was_in_flight, 0, SEEDS);
    tcase_add_loop_test(cases, l16_fragments_of_lossy_routes_combine, 0, SEEDS);
    tcase_add_loop_test(cases, l15_loss_is_not_repaired_and_delays_nothing, 0, 4);
    tcase_add_loop_test(cases, l15_datagram_is_not_split_to_make_room_for_acks, 0, 2);
    tcase_add_loop_test(cases, l15_reordering_does_not_slow_a_flow, 0, 8);
    tcase_add_loop_test(cases, l15_cut_during_a_pause_of_the_copies_loses_nothing, 0, 8);
    tcase_add_loop_test(cases, flows_count_as_active_until_they_have_paused, 0, NET_ENDS);
    tcase_add_loop_test(cases, l16_backlog_is_dropped_and_a_slower_path_is_accepted, 0, 4);
    tcase_add_loop_test(cases, l15_overload_is_bounded_and_shares_the_route_with_messages, 0, 4);
    tcase_add_loop_test(cases, l15_frame_needs_the_feature, 0, 2);
    suite_add_tcase(suite, cases);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_ENV);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed == 0 ? 0 : 1;
}
