/* A bridge on a slow link, on a metered one and through a long outage, in virtual time. */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/lab/sim/cluster.h"
#include "node/lab/sim/slow_store.h"
#include "node/rpc/bridge_report.h"
#include "node/runtime/inspect.h"

#define RATE 125000u /* bytes a second */
#define BODY 4000u

static cluster *c;
static sim_node *depot;
static sim_node *car;
static bearer *uplink;
static unsigned repeat_warnings;

static void failed(void *ctx, const char *what)
{
    (void)ctx;
    ck_abort_msg("%s", what);
}

static void log_line(void *ctx, const sim_node *node, const char *line)
{
    (void)ctx, (void)node;
    repeat_warnings += strstr(line, "bridge_may_repeat") != NULL;
}

static void turn(void *ctx, sim_node *node)
{
    (void)ctx;
    for (tf_node_event event; tf_node_next_event(node->node, &event);) {
    }
}

static void setup(void)
{
    static const cluster_handlers handlers = {.turn = turn, .failed = failed, .log = log_line};
    c = cluster_new(1, &handlers);
    depot =
        cluster_relay(c, &(sim_node_config){.name = "depot", .disk = disk_new(DISK_SLOW, "depot", 1, tf_test_mem())});
    car = cluster_client(c, &(sim_node_config){.name = "car", .disk = disk_new(DISK_SLOW, "car", 1, tf_test_mem())});
    uplink = cluster_join(c, car, depot);
    net_use_bottleneck(bearer_net(uplink), CONGESTION_CUBIC);
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_path_of(bearer_net(uplink), end)->delay = net_pipe_of(bearer_net(uplink), end)->delay = 25 * TF_MS;
        *net_bottleneck_of(bearer_net(uplink), end) = (net_bottleneck){.rate = RATE, .queue = (size_t)2 * RATE};
    }
    repeat_warnings = 0;
}

static void teardown(void)
{
    disk *disks[] = {car->config.disk, depot->config.disk};
    cluster_free(c);
    disk_free(disks[0]);
    disk_free(disks[1]);
}

static tf_peer *peer(void)
{
    sim_host_enter(car->host);
    return car->dials[0]->peer;
}

static void pass(tf_time time)
{
    sim_host_wake_at(car->host, cluster_now(c));
    (void)cluster_run(c, cluster_now(c) + time);
}

static void start(tf_traffic bulk)
{
    const tf_traffic_rule rules[] = {{tf_slice_str("up/alarm"), {.priority = TF_PRIORITY_HIGH}, true, true},
                                     {tf_slice_str("up/bulk"), bulk, true, true}};
    cluster_start(c, depot);
    cluster_start(c, car);
    ck_assert_int_eq(tf_peer_add_bridge(peer(), "b", TF_OPTIONS("push", "up/*")), TF_OK);
    ck_assert_int_eq(tf_node_set_traffic(car->node, rules, 2), TF_OK);
    pass(3 * TF_SECOND);
}

static void publish(const char *name, unsigned count, size_t size)
{
    static const uint8_t body[BODY];
    tf_local_channel *channel = NULL;
    sim_host_enter(car->host);
    ck_assert_int_eq(tf_local_open(car->node, tf_slice_str(name), NULL, &channel), TF_OK);
    for (; count > 0; count--) {
        ck_assert_int_eq(tf_local_send(channel, &(tf_remote_send_args){.body = tf_slice_of(body, size)}), TF_OK);
    }
    pass(TF_MS);
}

static uint64_t arrived(const char *name)
{
    tf_store_channel channel;
    const tf_store *store = tf_node_inspect(depot->node).store;
    return store->table->channel_find(store->ctx, tf_slice_str(name), &channel) == TF_OK ? channel.head : 0;
}

/* Until the depot starts again, pushes use deduplication keys, as with an earlier release. */
static void keep_no_positions(void)
{
    slow_store *store = tf_node_inspect(depot->node).store->ctx;
    store->table.positions = NULL;
}

START_TEST(alarm_overtakes_a_backlog_that_stays_in_the_store)
{
    start((tf_traffic){0});
    publish("up/bulk", 3000, BODY);
    pass(3 * TF_SECOND);
    for (uint64_t i = 1; i <= 5; i++) {
        publish("up/alarm", 1, 40);
        pass(150 * TF_MS + 30 * TF_MS + 12000 * TF_SECOND / RATE); /* the target of tests/bench/narrow */
        ck_assert_uint_eq(arrived("up/alarm"), i);
        pass(TF_SECOND);
    }
    uint64_t backlog = tf_bridge_number(peer(), "b", "backlog");
    ck_assert_uint_gt(arrived("up/bulk"), 200);
    ck_assert_uint_le(backlog + arrived("up/bulk") - 3000, 20);
    ck_assert_uint_le(tf_conn_bridge_report(cluster_conn(depot, car))->backlog - backlog, backlog / 4);
    ck_assert_uint_lt(car->heap.live_bytes, 8 << 20);
}
END_TEST

/* Returns the IP bytes for each of `count` messages of 20 bytes, sent `burst` at a time. */
static uint64_t cost_of_telemetry(unsigned count, unsigned burst, unsigned topics)
{
    static const uint8_t body[20];
    char meta[64] = "";
    tf_local_channel *channel = NULL;
    uint64_t before = net_ip_bytes(bearer_net(uplink));
    uint64_t head = arrived("up/mqtt");
    sim_host_enter(car->host);
    ck_assert_int_eq(tf_local_open(car->node, tf_slice_str("up/mqtt"), NULL, &channel), TF_OK);
    for (unsigned i = 1; i <= count; i++) {
        if (topics > 0) {
            (void)snprintf(meta, sizeof(meta), "{\"topic\":\"car/sensors/%u/value\"}", i % topics);
        }
        const tf_remote_send_args send = {.body = tf_slice_of(body, sizeof(body)), .meta = tf_slice_str(meta)};
        sim_host_enter(car->host);
        ck_assert_int_eq(tf_local_send(channel, &send), TF_OK);
        if (i % burst == 0) {
            pass(burst == 1 ? TF_SECOND : 10 * TF_SECOND);
        }
    }
    ck_assert_uint_eq(arrived("up/mqtt"), head + count);
    return (net_ip_bytes(bearer_net(uplink)) - before) / count;
}

/* Lone messages, whole batches, and a backlog of batches in parts. Both routes may carry the bytes. */
START_TEST(repeated_topics_cost_a_few_bytes)
{
    static const unsigned bursts[] = {1, 10, 600};
    unsigned count = _i < 2 ? 50 : 600;
    net_bottleneck_of(bearer_net(uplink), 0)->rate = RATE / 5;
    start((tf_traffic){0});
    (void)cost_of_telemetry(count, bursts[_i], 40);
    uint64_t bare = cost_of_telemetry(count, bursts[_i], 0);
    ck_assert_uint_le(cost_of_telemetry(count, bursts[_i], 40), bare + 12);
}
END_TEST

START_TEST(held_channel_delays_no_other)
{
    bearer_set_uplinks(uplink, &(bearer_uplinks){.count = 1, .metered = 1});
    start((tf_traffic){.unmetered_only = true});
    publish("up/bulk", 4000, 10);
    publish("up/gps", 100, 10);
    pass(3 * TF_SECOND);
    ck_assert_uint_eq(arrived("up/gps"), 100);
    ck_assert_uint_eq(arrived("up/bulk"), 0);
    ck_assert_uint_eq(tf_conn_bridge_report(cluster_conn(depot, car))->backlog, 4000);
    sim_host_enter(car->host);
    ck_assert_int_eq(tf_node_set_traffic(car->node, NULL, 0), TF_OK);
    pass(10 * TF_SECOND);
    ck_assert_uint_eq(arrived("up/bulk"), 4000);
}
END_TEST

/* Only with keys can messages repeat. */
START_TEST(outage_beyond_dedup_age_loses_nothing_and_is_logged)
{
    const tf_node_policy policy = {.rule.pattern = tf_slice_str("*"), .dedup_age_ms = 900000};
    const bool has_keys = _i == 1;
    start((tf_traffic){0});
    if (has_keys) {
        keep_no_positions();
    }
    sim_host_enter(depot->host);
    ck_assert_int_eq(tf_node_set_policies(depot->node, &(tf_node_policies){.list = &policy, .count = 1}), TF_OK);
    publish("up/bulk", 100, BODY);
    pass(TF_SECOND);
    cluster_kill(c, depot);
    pass(1000 * TF_SECOND);
    cluster_start(c, depot);
    pass(120 * TF_SECOND);
    ck_assert_uint_eq(tf_bridge_number(peer(), "b", "backlog"), 0);
    ck_assert(arrived("up/bulk") >= 100 && arrived("up/bulk") <= (has_keys ? 120 : 100));
    ck_assert_uint_eq(repeat_warnings, has_keys);
}
END_TEST

START_TEST(bridge_ends_with_its_peer_and_a_new_one_continues)
{
    start((tf_traffic){0});
    ck_assert_int_eq(tf_peer_add_bridge(peer(), "b", TF_OPTIONS("push", "x")), TF_ERR_USAGE);
    ck_assert_int_eq(tf_peer_add_bridge(peer(), "c", TF_OPTIONS("pull", "x up/x")), TF_ERR_USAGE);
    ck_assert_int_eq(tf_peer_add_bridge(peer(), "c", NULL), TF_ERR_USAGE);
    publish("up/bulk", 100, BODY);
    pass(TF_SECOND);
    tf_peer_remove_bridge(peer(), "b");
    ck_assert_ptr_null(tf_bridge_text(peer(), "b", "state"));
    ck_assert_int_eq(tf_peer_add_bridge(peer(), "b", TF_OPTIONS("push", "up/*")), TF_OK);
    pass(TF_SECOND);
    tf_peer_free(peer());
    car->dials[0]->peer = NULL;
    car->clients[0] = NULL;
    pass(5 * TF_SECOND);
    cluster_reload(c, car);
    pass(5 * TF_SECOND);
    ck_assert_uint_lt(arrived("up/bulk"), 100);
    ck_assert_int_eq(tf_peer_add_bridge(peer(), "b", TF_OPTIONS("push", "up/*")), TF_OK);
    pass(10 * TF_SECOND);
    ck_assert_uint_eq(arrived("up/bulk"), 100);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("bridge");
    TCase *tests = tcase_create("cases");
    tcase_set_timeout(tests, 600);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, alarm_overtakes_a_backlog_that_stays_in_the_store);
    tcase_add_test(tests, held_channel_delays_no_other);
    tcase_add_loop_test(tests, outage_beyond_dedup_age_loses_nothing_and_is_logged, 0, 2);
    tcase_add_test(tests, bridge_ends_with_its_peer_and_a_new_one_continues);
    tcase_add_loop_test(tests, repeated_topics_cost_a_few_bytes, 0, 3);
    suite_add_tcase(suite, tests);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_ENV);
    int failures = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failures == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
