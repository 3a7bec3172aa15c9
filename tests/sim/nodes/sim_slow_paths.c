/* Handshakes, address tests and probes on very slow paths, and short contacts. Client A is behind the path under test,
 * and sends to a channel that it subscribes to. Client B only listens, on a fast path. Each test prints its figures. */
#include <stdio.h>

#include "tests/sim/nodes/sim_cluster_world.h"

#define MINUTE (60 * TF_SECOND)
#define POLL (100 * TF_MS)
#define COUNT(rows) (sizeof(rows) / sizeof((rows)[0]))

typedef struct path {
    unsigned bits; /* a second */
    unsigned rtt_ms;
} path;

static const path slow_paths[] = {{256000, 1200}, {9600, 4000}, {9600, 200},    {2400, 200},
                                  {2400, 2000},   {2400, 3500}, {30000, 10000}, {30000, 15000}};

static world w;
static app *const car = &w.apps[0];

static void begin(path p)
{
    world_make(&w, 1, &(sim_node_config){.nat = SIM_NAT_CONE}, TF_MS);
    world_set_delay(car->bearer, p.rtt_ms * TF_MS / 2);
    net_use_bottleneck(bearer_net(car->bearer), CONGESTION_CUBIC);
    for (unsigned end = 0; end < NET_ENDS; end++) {
        *net_bottleneck_of(bearer_net(car->bearer), end) = (net_bottleneck){.rate = p.bits / 8, .queue = 16000};
    }
    cluster_start(w.cluster, w.relay);
    cluster_start(w.cluster, car->node);
    w.step = 10 * TF_SECOND;
    world_flow(&w, true);
    (void)printf("%6u bit/s, %5u ms: ", p.bits, p.rtt_ms);
}

static void finish(void)
{
    world_flow(&w, false);
    cluster_start(w.cluster, w.apps[1].node);
    (void)world_finish(&w, 2 * MINUTE);
}

static uint64_t report(uint64_t value, const char *unit)
{
    (void)printf("%llu %s\n", (unsigned long long)value, unit);
    (void)fflush(stdout);
    return value;
}

static void set_outage(bool on)
{
    world_stream_hole(car, on);
    world_datagram_hole(car, on);
}

/* IP bytes in both directions. */
static uint64_t bytes_by(tf_routes routes)
{
    uint64_t bytes = 0;
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_bottleneck_stats stats = net_get_bottleneck_stats(bearer_net(car->bearer), end);
        bytes += (routes & TF_ROUTES_STREAM) != 0 ? stats.stream_bytes : 0;
        bytes += (routes & TF_ROUTES_DATAGRAM) != 0 ? stats.datagram_bytes : 0;
    }
    return bytes;
}

static uint64_t bytes_a_minute(tf_routes routes)
{
    uint64_t before = bytes_by(routes);
    world_run(&w, 5 * MINUTE);
    return (bytes_by(routes) - before) / 5;
}

static void check_datagrams_carry_alone(void)
{
    world_stream_hole(car, true);
    world_run(&w, MINUTE);
    unsigned sent = car->sent;
    world_run(&w, MINUTE);
    ck_assert_uint_ge(car->got[0], sent);
    finish();
}

/* Five round trips, and the time of the bytes that must cross. */
START_TEST(the_first_dial_succeeds)
{
    const path p = slow_paths[_i];
    uint64_t ms = 0;
    begin(p);
    for (; car->acked == 0 && ms < 300000; ms += POLL / TF_MS) {
        world_run(&w, POLL);
    }
    ck_assert_uint_le(report(ms, "ms to the first ack"), 5 * p.rtt_ms + 8000 * 8000 / p.bits + 100);
    ck_assert_uint_eq(world_bearer_stats(car).failed_dials, 0);
    finish();
}
END_TEST

START_TEST(a_message_every_ten_seconds_stays_cheap)
{
    begin(slow_paths[_i]);
    world_run(&w, 3 * MINUTE);
    ck_assert_uint_le(report(bytes_a_minute(TF_ROUTES_BOTH), "bytes a minute"), 6000);
    ck_assert_uint_eq(world_bearer_stats(car).resumes + world_bearer_stats(car).moves, 0);
    check_datagrams_carry_alone();
}
END_TEST

START_TEST(an_outage_leaves_no_lasting_damage)
{
    begin(slow_paths[(size_t)_i % COUNT(slow_paths)]);
    world_run(&w, 3 * MINUTE);
    set_outage(true);
    bearer_rebind(car->bearer);
    world_run(&w, (tf_time)(35 + 3 * _i) * TF_SECOND);
    set_outage(false);
    world_run(&w, 4 * MINUTE);
    ck_assert_uint_le(report(bytes_a_minute(TF_ROUTES_BOTH), "bytes a minute after an outage"), 6500);
    ck_assert_uint_ge(world_bearer_stats(car).moves, 1);
    check_datagrams_carry_alone();
}
END_TEST

/* The estimate of the round trip is far too short, so each answer comes after its test has ended. */
START_TEST(a_move_to_a_much_slower_path_completes)
{
    begin((path){256000, 40});
    world_run(&w, MINUTE + 5 * TF_SECOND);
    world_set_delay(car->bearer, (tf_time)(_i + 1) * TF_SECOND);
    bearer_rebind(car->bearer);
    world_run(&w, MINUTE);
    ck_assert_uint_ge(report(world_bearer_stats(car).moves, "moves"), 1);
    check_datagrams_carry_alone();
}
END_TEST

/* Small packets pass and padded ones do not, so the datagram route is probed for ever. */
START_TEST(probes_take_at_most_a_twentieth_of_the_link)
{
    const path p = slow_paths[_i];
    begin(p);
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_path_of(bearer_net(car->bearer), end)->mtu = 600;
    }
    world_run(&w, 5 * MINUTE);
    uint64_t each_way = bytes_a_minute(TF_ROUTES_DATAGRAM) / NET_ENDS;
    ck_assert_uint_le(report(each_way * 8000 / 60 / p.bits, "thousandths for probes"), 50);
    ck_assert_uint_ge(car->acked + 3, car->sent);
    finish();
}
END_TEST

START_TEST(contacts_of_three_seconds_deliver)
{
    unsigned delivered = 0;
    begin((path){2000000, 600});
    w.step = TF_SECOND;
    world_run(&w, 20 * TF_SECOND);
    for (unsigned contact = 0; contact < 15; contact++) {
        tf_store_channel before;
        tf_store_channel after;
        set_outage(true);
        world_run(&w, (tf_time)(_i + 1) * 57 * TF_SECOND + contact * (370 * TF_MS));
        ck_assert(disk_peek_channel(w.disk, tf_slice_str("c"), &before));
        set_outage(false);
        world_run(&w, 2700 * TF_MS); /* later packets would not arrive within the contact */
        set_outage(true);
        world_run(&w, TF_SECOND);
        ck_assert(disk_peek_channel(w.disk, tf_slice_str("c"), &after));
        delivered += after.head > before.head ? 1 : 0;
    }
    ck_assert_uint_ge(report(delivered, "of 15 contacts deliver"), 14);
    set_outage(false);
    finish();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("slow paths");
    TCase *cases = tcase_create("all");
    tcase_set_timeout(cases, 600);
    tcase_add_loop_test(cases, the_first_dial_succeeds, 0, COUNT(slow_paths));
    tcase_add_loop_test(cases, a_message_every_ten_seconds_stays_cheap, 0, COUNT(slow_paths));
    tcase_add_loop_test(cases, an_outage_leaves_no_lasting_damage, 0,
                        (getenv("TF_QUICK") != NULL ? 1 : 8) * (int)COUNT(slow_paths));
    tcase_add_loop_test(cases, a_move_to_a_much_slower_path_completes, 0, 3);
    tcase_add_loop_test(cases, probes_take_at_most_a_twentieth_of_the_link, 0, COUNT(slow_paths));
    tcase_add_loop_test(cases, contacts_of_three_seconds_deliver, 0, 2);
    suite_add_tcase(suite, cases);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_ENV);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed == 0 ? 0 : 1;
}
