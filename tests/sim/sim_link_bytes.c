/* Byte budgets of sparse traffic, failover with and without the savings of L13, and rescue counts.
 * tests/bench/bytes measures the same budgets with a real TCP stack. */
#include "proto/short_frame.h"
#include "tests/sim/scenario.h"

#define RTT (40 * TF_MS)
#define REQUEST 75u /* a send with a 20-byte body */
#define REPLY 93u   /* its result */
#define COMPACT_REQUEST 26u
#define COMPACT_REPLY 7u
#define MOSQUITTO 231u /* IP bytes for the same message */
#define TCP_HEADERS 52u
#define TLS_RECORD 22u
#define UDP_HEADERS 28u
#define HOUR 3600u

static const uint8_t zeroes[REPLY];
static tf_time replied_at;
static tf_time requested_at;
static bool ride;    /* that feature, wherever `compact` is used */
static bool compact; /* the feature, and the sizes of its messages; see with_compact */

/* One bare TCP ack is assumed for each record from end 1; end 0's records are acked by the answers to them. */
static uint64_t ip_bytes(tf_route route)
{
    uint64_t sum = route == TF_ROUTE_STREAM ? t->ends.end[1].writes * TCP_HEADERS : 0;
    for (unsigned end = 0; end < NET_ENDS; end++) {
        const ends_end *e = &t->ends.end[end];
        uint64_t written = net_written(t->ends.net, end);
        if (route == TF_ROUTE_STREAM) {
            sum += written + e->writes * (TCP_HEADERS + TLS_RECORD);
        } else {
            sum += e->frames_bytes - written + e->packets * (UDP_HEADERS + TF_PACKET_HEADER + TF_PACKET_TAG);
        }
    }
    return sum;
}

static tf_route other_than(tf_route route)
{
    return route == TF_ROUTE_STREAM ? TF_ROUTE_DATAGRAM : TF_ROUTE_STREAM;
}

static void hole(tf_route route, bool on)
{
    (route == TF_ROUTE_STREAM ? stream_hole : datagram_hole)(on);
}

static void begin(tf_routes standby, tf_time keepalive, bool sparse)
{
    make(RTT);
    t->ends.config.standby = standby;
    t->ends.config.keepalive = t->ends.config.peer_keepalive = keepalive;
    t->ends.config.sparse = sparse;
    t->ends.config.compact = compact;
    t->ends.config.ride = ride && compact;
    ends_start(&t->ends, NULL);
    ends_connect(&t->ends);
    ends_run_for(&t->ends, 2 * TF_SECOND);
}

static void on_message(void *ctx, unsigned end, tf_slice message, tf_route via)
{
    (void)ctx;
    (void)message;
    (void)via;
    if (end == 0) {
        replied_at = net_now(t->ends.net);
    } else {
        requested_at = net_now(t->ends.net);
        traffic_at(t, net_now(t->ends.net) + 2 * TF_MS, TIMER_DIAL + 1);
    }
}

static void reply(traffic *unused, uint64_t id)
{
    (void)unused;
    (void)id;
    ck_assert_int_eq(ends_send(&t->ends, 1, tf_slice_of(zeroes, compact ? COMPACT_REPLY : REPLY)), TF_OK);
}

static void ignore(traffic *unused, uint64_t id)
{
    (void)unused;
    (void)id;
}

/* Returns how long the last request waited for its reply. */
static tf_time exchange(unsigned count, tf_time interval)
{
    tf_time sent_at = 0;
    t->ends.handlers.message = on_message;
    t->program = reply;
    for (unsigned i = 0; i < count; i++) {
        sent_at = net_now(t->ends.net);
        ck_assert_int_eq(ends_send(&t->ends, 0, tf_slice_of(zeroes, compact ? COMPACT_REQUEST : REQUEST)), TF_OK);
        ends_run_for(&t->ends, interval);
        ck_assert_uint_gt(replied_at, sent_at);
    }
    return replied_at - sent_at;
}

static void end_without_a_stall(void)
{
    for (unsigned i = 0; i < NET_ENDS * TF_ROUTE_COUNT; i++) {
        const uint64_t *verdicts = t->ends.end[i % NET_ENDS].verdicts[i / NET_ENDS];
        ck_assert_uint_eq(verdicts[TF_VERDICT_STALLED] + verdicts[TF_VERDICT_DOWN], 0);
    }
    traffic_free(t);
}

START_TEST(link_r9_a_message_costs_at_most_twice_mqtt)
{
    tf_routes standby = (tf_routes)_i;
    begin(standby, 60 * TF_SECOND, true);
    (void)exchange(10, TF_SECOND);
    const uint64_t before[] = {ip_bytes(TF_ROUTE_STREAM), ip_bytes(TF_ROUTE_DATAGRAM)};
    (void)exchange(HOUR, TF_SECOND);
    for (unsigned route = 0; route < TF_ROUTE_COUNT; route++) {
        unsigned budget = standby == 1u << route ? 40000 : 2 * MOSQUITTO * HOUR;
        ck_assert_uint_le(ip_bytes((tf_route)route) - before[route], budget);
    }
    end_without_a_stall();
}
END_TEST

START_TEST(link_u7_a_slower_route_costs_no_more)
{
    tf_route slow = (tf_route)_i;
    begin(0, 60 * TF_SECOND, true);
    for (unsigned end = 0; end < NET_ENDS; end++) {
        *(slow == TF_ROUTE_STREAM ? &net_pipe_of(t->ends.net, end)->delay : &net_path_of(t->ends.net, end)->delay) =
            RTT;
    }
    (void)exchange(60, TF_SECOND);
    uint64_t before = ip_bytes(slow);
    ck_assert_uint_le(exchange(600, TF_SECOND), RTT + 5 * TF_MS);
    ck_assert_uint_le((ip_bytes(slow) - before) / 600, (uint64_t)2 * MOSQUITTO);
    hole(other_than(slow), true);
    ck_assert_uint_le(exchange(1, TF_SECOND), 2 * RTT + 5 * TF_MS);
    traffic_free(t);
}
END_TEST

START_TEST(link_r9_standby_costs_40_kb_an_hour_beside_dense_traffic)
{
    tf_route route = (tf_route)_i;
    begin((tf_routes)(1u << route), 60 * TF_SECOND, true);
    uint64_t before = ip_bytes(route);
    for (unsigned end = 0; end < NET_ENDS; end++) {
        traffic_start(t, end, 10 * TF_MS, UINT64_MAX, MESSAGE, MESSAGE);
    }
    ends_run_for(&t->ends, HOUR / 20 * TF_SECOND);
    ck_assert_uint_le(ip_bytes(route) - before, 40000 / 20);
    end_without_a_stall();
}
END_TEST

START_TEST(link_r9_dead_route_gets_small_probes_and_recovers)
{
    begin(0, TF_KEEPALIVE, true);
    datagram_hole(true);
    if (_i == 1) {
        ends_keys(&t->ends); /* adds challenges */
    }
    ends_run_for(&t->ends, 32 * TF_SECOND);
    uint64_t before = ip_bytes(TF_ROUTE_DATAGRAM);
    ends_run_for(&t->ends, 20 * TF_SECOND);
    ck_assert_uint_le(ip_bytes(TF_ROUTE_DATAGRAM) - before, 6000);
    datagram_hole(false);
    net_path_of(t->ends.net, 0)->mtu = 600; /* small probes alone must not revive it */
    uint64_t ups = t->ends.end[0].verdicts[TF_ROUTE_DATAGRAM][TF_VERDICT_UP];
    ends_run_for(&t->ends, 5 * TF_SECOND);
    ck_assert_uint_eq(t->ends.end[0].verdicts[TF_ROUTE_DATAGRAM][TF_VERDICT_UP], ups);
    net_path_of(t->ends.net, 0)->mtu = 0;
    ends_run_for(&t->ends, TF_PROBE_DOWN_SOON + 3 * RTT);
    ck_assert_int_eq(verdict(0, TF_ROUTE_DATAGRAM), TF_VERDICT_UP);
    traffic_free(t);
}
END_TEST

START_TEST(link_r9_deferred_acks_cause_no_stall_at_any_interval)
{
    begin((tf_routes)_i, TF_KEEPALIVE, true);
    for (tf_time interval = 50 * TF_MS; interval < 3 * TF_SECOND; interval += 13 * TF_MS) {
        (void)exchange(5, interval);
    }
    ck_assert(tf_link_is_quiet(t->ends.end[1].link));
    end_without_a_stall();
}
END_TEST

/* The carrying route fails out of end 0, out of end 1, or both. */
START_TEST(link_r9_failover_to_standby_is_no_slower)
{
    tf_route route = (tf_route)(_i % 2);
    unsigned ways = (unsigned)_i / 2 + 1;
    tf_time waited[2];
    for (unsigned sparse = 0; sparse < 2; sparse++) {
        begin((tf_routes)(1u << other_than(route)), TF_KEEPALIVE, sparse == 1);
        (void)exchange(35, TF_SECOND);
        for (unsigned end = 0; end < NET_ENDS; end++) {
            bool dead = (ways & 1u << end) != 0;
            net_pipe_of(t->ends.net, end)->hole = dead && route == TF_ROUTE_STREAM;
            net_path_of(t->ends.net, end)->hole = dead && route == TF_ROUTE_DATAGRAM;
        }
        waited[sparse] = exchange(1, TF_SECOND);
        if (ways == 3) {
            ck_assert_int_eq(verdict(0, route), TF_VERDICT_DOWN);
            ck_assert_int_eq(verdict(1, route), TF_VERDICT_DOWN);
        }
        traffic_free(t);
    }
    ck_assert_uint_le(waited[1], waited[0] + 5 * TF_MS);
}
END_TEST

/* Everything that arrives during the outage was rescued by the other route. */
START_TEST(link_r11_rescues_are_counted_within_2_percent)
{
    static const tf_time intervals[] = {RATE_INTERVAL, 50 * TF_MS, TF_SECOND};
    tf_route route = (tf_route)(_i % 2);
    tf_time interval = intervals[_i / 2];
    begin(0, TF_KEEPALIVE, true);
    traffic_start(t, 0, interval, UINT64_MAX, MESSAGE, MESSAGE);
    ends_run_for(&t->ends, 3 * TF_SECOND + interval / 2);
    hole(route, true);
    ends_run_for(&t->ends, tf_time_max(3 * TF_SECOND, 50 * interval));
    if (route == TF_ROUTE_STREAM) {
        ends_cut(&t->ends, (const size_t[NET_ENDS]){0, 0}, (const tf_time[NET_ENDS]){TF_MS, TF_MS});
    }
    hole(route, false);
    run_redialling(6 * TF_SECOND);
    traffic_stop(t, 0);
    ends_run_for(&t->ends, TF_SECOND);
    uint64_t rescued = t->flow[0].got - stats(1, route).received_segments;
    ck_assert_uint_ge(rescued, 50);
    ck_assert_uint_ge(stats(1, other_than(route)).only, rescued - rescued / 50);
    ck_assert_uint_le(stats(1, other_than(route)).only, rescued + rescued / 50);
    ck_assert_uint_eq(stats(1, route).only, 0);
    finish(TF_SECOND);
}
END_TEST

static void with_compact(void)
{
    compact = true;
}

static void without_compact(void)
{
    compact = false;
}

START_TEST(link_compact_message_costs_little_more_than_mqtt)
{
    begin(0, TF_KEEPALIVE, true);
    (void)exchange(100, TF_SECOND);
    const uint64_t before[] = {ip_bytes(TF_ROUTE_STREAM), ip_bytes(TF_ROUTE_DATAGRAM)};
    (void)exchange(300, TF_SECOND);
    ck_assert_uint_le((ip_bytes(TF_ROUTE_STREAM) - before[TF_ROUTE_STREAM]) / 300, 260);
    ck_assert_uint_le((ip_bytes(TF_ROUTE_DATAGRAM) - before[TF_ROUTE_DATAGRAM]) / 300, 230);
    end_without_a_stall();
}
END_TEST

/* The stream dies, and the reply's packet is lost too, once or twice. */
START_TEST(link_lost_reply_packet_is_repaired_no_later)
{
    tf_time waited[2];
    for (unsigned i = 0; i < 2; i++) {
        compact = i == 1;
        begin(0, TF_KEEPALIVE, true);
        (void)exchange(35, TF_SECOND);
        tf_time sent_at = net_now(t->ends.net);
        net_pipe_of(t->ends.net, 1)->hole = net_path_of(t->ends.net, 1)->hole = true;
        ck_assert_int_eq(ends_send(&t->ends, 0, tf_slice_of(zeroes, REQUEST)), TF_OK);
        ends_run_for(&t->ends, (tf_time)(_i + 1) * RTT);
        net_path_of(t->ends.net, 1)->hole = false;
        ends_run_for(&t->ends, 3 * TF_SECOND);
        ck_assert_uint_gt(replied_at, sent_at);
        waited[i] = replied_at - sent_at;
        traffic_free(t);
    }
    ck_assert_uint_le(waited[1], waited[0] + 5 * TF_MS);
}
END_TEST

/* The longest times without an arrival. */
typedef struct silence {
    tf_time requests;
    tf_time replies;
} silence;

/* Sends without waiting for replies. */
static void stream_requests(tf_time span, tf_time interval, silence *longest)
{
    for (tf_time at = 0; at < span; at += TF_MS) {
        if (at % interval == 0) {
            ck_assert_int_eq(ends_send(&t->ends, 0, tf_slice_of(zeroes, COMPACT_REQUEST)), TF_OK);
        }
        ends_run_for(&t->ends, TF_MS);
        longest->requests = tf_time_max(longest->requests, net_now(t->ends.net) - requested_at);
        longest->replies = tf_time_max(longest->replies, net_now(t->ends.net) - replied_at);
    }
}

/* A route fails out of end 0, out of end 1, or both. The other one carries too, or is on standby. */
START_TEST(link_failover_of_steady_requests_is_no_slower)
{
    tf_route route = (tf_route)(_i % 2);
    unsigned ways = (unsigned)_i / 2 % 3 + 1;
    tf_time interval = (_i / 6 % 2 == 0 ? 10 : 50) * TF_MS;
    silence gaps[2] = {0};
    for (tf_time run = 0; run < 10; run++) { /* five phases of the regular probes */
        tf_time sparse = run % 2;
        compact = sparse == 1;
        begin((tf_routes)(_i < 12 ? 0 : 1u << other_than(route)), TF_KEEPALIVE, sparse == 1);
        (void)exchange(1, TF_SECOND);
        stream_requests(3 * TF_SECOND + run / 2 * (TF_PROBE_MIN / 5), interval, &(silence){0});
        for (unsigned end = 0; end < NET_ENDS; end++) {
            bool dead = (ways & 1u << end) != 0;
            net_pipe_of(t->ends.net, end)->hole = dead && route == TF_ROUTE_STREAM;
            net_path_of(t->ends.net, end)->hole = dead && route == TF_ROUTE_DATAGRAM;
        }
        stream_requests(TF_SECOND, interval, &gaps[sparse]);
        traffic_free(t);
    }
    ck_assert_uint_le(gaps[1].requests, gaps[0].requests + 5 * TF_MS);
    /* replies move to a standby route when the first request has come by it */
    ck_assert_uint_le(gaps[1].replies, gaps[0].replies + (_i < 12 ? 5 * TF_MS : RTT / 2));
}
END_TEST

/* A subscriber sends no data of its own, but must dial again when its address stops working. */
START_TEST(link_receiver_of_steady_messages_notices_an_outage)
{
    begin(0, TF_KEEPALIVE, true);
    traffic_start(t, 1, 20 * TF_MS, UINT64_MAX, MESSAGE, MESSAGE);
    ends_run_for(&t->ends, 3 * TF_SECOND);
    stream_hole(true);
    datagram_hole(true);
    ends_run_for(&t->ends, (TF_PROBES_DOWN + 1) * TF_PROBE_MIN);
    ck_assert_uint_eq(tf_link_live_routes(t->ends.end[0].link), 0);
    traffic_free(t);
}
END_TEST

START_TEST(link_steady_traffic_that_pauses_causes_no_stall)
{
    begin((tf_routes)(_i / 2), TF_KEEPALIVE, true);
    (void)exchange(1, TF_SECOND);
    if (_i % 2 == 1) {
        t->program = ignore;
    }
    for (tf_time interval = 7 * TF_MS; interval < 200 * TF_MS; interval += 19 * TF_MS) {
        stream_requests(40 * interval, interval, &(silence){0});
        ends_run_for(&t->ends, 2 * TF_SECOND);
        ck_assert(tf_link_is_quiet(t->ends.end[0].link) && tf_link_is_quiet(t->ends.end[1].link));
    }
    end_without_a_stall();
}
END_TEST

START_TEST(link_that_hurries_waits_for_no_deferred_ack)
{
    begin(0, TF_KEEPALIVE, true);
    tf_link *relay = t->ends.end[1].link;
    (void)exchange(35, TF_SECOND);
    ck_assert(tf_link_is_busy(relay));
    tf_link_hurry(relay, net_now(t->ends.net));
    ends_pull(&t->ends, 1);
    ends_run_for(&t->ends, 2 * RTT);
    ck_assert(!tf_link_is_busy(relay));
    (void)exchange(1, 3 * RTT);
    ck_assert(!tf_link_is_busy(relay));
    end_without_a_stall();
}
END_TEST

START_TEST(link_short_frames_need_the_feature_and_are_limited_in_a_packet)
{
    static const struct {
        bool compact;
        size_t segments;
        tf_err result;
    } rows[] = {{false, 1, TF_ERR_PEER_SYNTAX}, {true, 121, TF_OK}, {true, 122, TF_ERR_PEER_SYNTAX}};
    uint8_t packet[TF_PACKET_PLAIN_MAX];
    tf_writer w;
    compact = rows[_i].compact;
    begin(0, TF_KEEPALIVE, true);
    tf_wr_init(&w, packet, sizeof(packet));
    for (uint64_t seq = 0; seq < rows[_i].segments; seq++) {
        const tf_frame frame = {TF_FRAME_SEGMENT, .u.segment = {seq, TF_SEGMENT_FIRST | TF_SEGMENT_LAST, {zeroes, 1}}};
        ck_assert(tf_short_frame_write(&w, NULL, &frame));
    }
    tf_slice plain = tf_slice_of(packet, tf_wr_len(&w));
    ck_assert_int_eq(tf_link_recv_packet(t->ends.end[1].link, net_now(t->ends.net), 1, 1000, plain), rows[_i].result);
    traffic_free(t);
}
END_TEST

static TCase *compact_cases(void)
{
    TCase *tcase = tcase_create("paths/link, compact");
    tcase_add_checked_fixture(tcase, with_compact, without_compact);
    tcase_add_test(tcase, link_compact_message_costs_little_more_than_mqtt);
    tcase_add_loop_test(tcase, link_lost_reply_packet_is_repaired_no_later, 0, 3);
    tcase_add_loop_test(tcase, link_u7_a_slower_route_costs_no_more, 0, 2);
    tcase_add_loop_test(tcase, link_r9_deferred_acks_cause_no_stall_at_any_interval, 0, 1);
    tcase_add_loop_test(tcase, link_r9_failover_to_standby_is_no_slower, 0, 6);
    tcase_add_loop_test(tcase, link_short_frames_need_the_feature_and_are_limited_in_a_packet, 0, 3);
    tcase_add_test(tcase, link_that_hurries_waits_for_no_deferred_ack);
    tcase_add_loop_test(tcase, link_failover_of_steady_requests_is_no_slower, 0, 24);
    tcase_add_test(tcase, link_receiver_of_steady_messages_notices_an_outage);
    tcase_add_loop_test(tcase, link_steady_traffic_that_pauses_causes_no_stall, 0, 6);
    return tcase;
}

static void with_ride(void)
{
    compact = ride = true;
}

static void without_ride(void)
{
    compact = ride = false;
}

START_TEST(link_acks_that_wait_for_a_keepalive_cause_no_stall)
{
    begin((tf_routes)_i, TF_KEEPALIVE, true);
    for (tf_time interval = 50 * TF_MS; interval < 3 * TF_KEEPALIVE; interval += interval / 37) {
        (void)exchange(3, interval);
    }
    ck_assert(tf_link_is_quiet(t->ends.end[1].link));
    end_without_a_stall();
}
END_TEST

/* A route fails between two lone messages: out of end 0, out of end 1, or both. The other one carries too, or is on
 * standby. */
START_TEST(link_waiting_acks_delay_only_a_standby_route_and_by_one_round_trip)
{
    tf_route route = (tf_route)(_i % 2);
    unsigned ways = (unsigned)_i / 2 % 3 + 1;
    bool has_standby = _i >= 6;
    tf_time waited[2];
    for (unsigned i = 0; i < 2; i++) {
        ride = i == 1;
        begin((tf_routes)(has_standby ? 1u << other_than(route) : 0), TF_KEEPALIVE, true);
        (void)exchange(35, 5 * TF_SECOND);
        for (unsigned end = 0; end < NET_ENDS; end++) {
            bool dead = (ways & 1u << end) != 0;
            net_pipe_of(t->ends.net, end)->hole = dead && route == TF_ROUTE_STREAM;
            net_path_of(t->ends.net, end)->hole = dead && route == TF_ROUTE_DATAGRAM;
        }
        waited[i] = exchange(1, 5 * TF_SECOND);
        traffic_free(t);
    }
    ck_assert_uint_le(waited[1], waited[0] + (has_standby ? RTT : 0));
}
END_TEST

/* A lost reply must not wait for the timer of its deferred ack. The stream is silent for a while, and packets are lost. */
START_TEST(link_lone_replies_are_repaired_long_before_a_keepalive)
{
    begin((tf_routes)(_i % 3), TF_KEEPALIVE, true);
    (void)exchange(35, TF_SECOND);
    for (unsigned round = 0; round < 100; round++) {
        net_path_of(t->ends.net, 0)->loss = net_path_of(t->ends.net, 1)->loss = 250;
        net_pipe_of(t->ends.net, 0)->hole = _i / 3 == 1;
        net_pipe_of(t->ends.net, 1)->hole = true;
        (void)exchange(1, TF_KEEPALIVE / 2);
        net_path_of(t->ends.net, 0)->loss = net_path_of(t->ends.net, 1)->loss = 0;
        stream_hole(false);
        (void)exchange(20, 5 * TF_SECOND);
    }
    traffic_free(t);
}
END_TEST

static TCase *ride_cases(void)
{
    TCase *tcase = tcase_create("paths/link, ride");
    tcase_add_checked_fixture(tcase, with_ride, without_ride);
    tcase_add_loop_test(tcase, link_acks_that_wait_for_a_keepalive_cause_no_stall, 0, 3);
    tcase_add_loop_test(tcase, link_waiting_acks_delay_only_a_standby_route_and_by_one_round_trip, 0, 12);
    tcase_add_loop_test(tcase, link_lone_replies_are_repaired_long_before_a_keepalive, 0, 6);
    tcase_add_loop_test(tcase, link_lost_reply_packet_is_repaired_no_later, 0, 3);
    tcase_add_loop_test(tcase, link_u7_a_slower_route_costs_no_more, 0, 2);
    tcase_add_loop_test(tcase, link_r9_failover_to_standby_is_no_slower, 0, 6);
    tcase_add_test(tcase, link_that_hurries_waits_for_no_deferred_ack);
    tcase_add_loop_test(tcase, link_failover_of_steady_requests_is_no_slower, 0, 24);
    tcase_add_test(tcase, link_receiver_of_steady_messages_notices_an_outage);
    return tcase;
}

int main(void)
{
    Suite *suite = suite_create("paths/link, bytes");
    TCase *tcase = tcase_create("paths/link, bytes");
    suite_add_tcase(suite, tcase);
    tcase_add_loop_test(tcase, link_r9_a_message_costs_at_most_twice_mqtt, 0, 3);
    tcase_add_loop_test(tcase, link_u7_a_slower_route_costs_no_more, 0, 2);
    tcase_add_loop_test(tcase, link_r9_standby_costs_40_kb_an_hour_beside_dense_traffic, 0, 2);
    tcase_add_loop_test(tcase, link_r9_dead_route_gets_small_probes_and_recovers, 0, 2);
    tcase_add_loop_test(tcase, link_r9_deferred_acks_cause_no_stall_at_any_interval, 0, 3);
    tcase_add_loop_test(tcase, link_r9_failover_to_standby_is_no_slower, 0, 6);
    tcase_add_loop_test(tcase, link_r11_rescues_are_counted_within_2_percent, 0, 6);
    suite_add_tcase(suite, compact_cases());
    suite_add_tcase(suite, ride_cases());
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
