/* What messages of 40 bytes cost a publisher, a subscriber and a bridge, and whether short contacts deliver them. Each
 * test prints its figures. tests/bench/bytes and tests/bench/slow_paths measure the same with real programs. */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/lab/sim/cluster.h"
#include "node/runtime/inspect.h"
#include "node/runtime/network.h"

#define COUNT(rows) (sizeof(rows) / sizeof((rows)[0]))
#define CONTACTS 15u
#define LONE_BODY 128
#define MOSQUITTO 260u /* IP bytes for a message of 40 bytes, with TLS and QoS 1 */

typedef enum role { PUB, BRIDGE, SUB, ROLES } role;

typedef struct site {
    const char *name;
    unsigned rtt_ms[2]; /* of each uplink; 0: absent */
    unsigned bits;      /* a second */
    unsigned metered;
    unsigned jitter_ms;
    unsigned loss; /* thousandths */
    tf_routes standby;
} site;

static const site sites[] = {{"one uplink", {50}, .bits = 2000000},
                             {"two uplinks", {50, 130}, .bits = 2000000},
                             {"a long path", {600}, .bits = 2000000},
                             {"two equal uplinks", {50, 50}, .bits = 2000000},
                             {"a metered standby", {50, 80}, .bits = 2000000, .metered = 2},
                             {"datagrams on standby", {50}, .bits = 2000000, .standby = TF_ROUTES_DATAGRAM},
                             {"the stream on standby", {50}, .bits = 2000000, .standby = TF_ROUTES_STREAM},
                             {"jitter", {50}, .bits = 2000000, .jitter_ms = 20},
                             {"two uplinks with jitter", {50, 50}, .bits = 2000000, .jitter_ms = 40},
                             {"two similar uplinks", {50, 60}, .bits = 2000000},
                             {"loss", {50}, .bits = 2000000, .loss = 10},
                             {"a narrow path", {100}, .bits = 256000},
                             {"a short path", {2}, .bits = 20000000}};

static struct {
    cluster *c;
    sim_node *depot;
    sim_node *car;
    bearer *uplink;
    tf_local_channel *local; /* the source of a bridge or a subscriber */
    size_t channel;
    uint64_t sent;
    uint64_t received;
    uint64_t refused;
    int body_size;
    role role;
} w;

static void failed(void *ctx, const char *what)
{
    (void)ctx;
    ck_abort_msg("%s", what);
}

static void turn(void *ctx, sim_node *node)
{
    (void)ctx;
    for (tf_node_event event; tf_node_next_event(node->node, &event);) {
        if (event.type == TF_EVENT_REFUSED) {
            ck_assert(tf_slice_eq(event.code, tf_slice_str("channel_not_found")));
            w.refused++;
        }
        w.received += event.type == TF_EVENT_ACTIVITY;
    }
}

static void pass(tf_time time)
{
    sim_host_wake_at(w.car->host, cluster_now(w.c));
    sim_host_wake_at(w.depot->host, cluster_now(w.c));
    (void)cluster_run(w.c, cluster_now(w.c) + time);
}

static void wire(const site *s)
{
    w.uplink = cluster_join(w.c, w.car, w.depot);
    if (s->rtt_ms[1] != 0) {
        bearer_set_uplinks(w.uplink, &(bearer_uplinks){.count = 2, .metered = s->metered});
    }
    for (unsigned i = 0; i < cluster_bearer_count(w.c); i++) {
        net *n = bearer_net(bearer_uplink(w.uplink, i));
        net_use_bottleneck(n, CONGESTION_CUBIC);
        for (unsigned end = 0; end < NET_ENDS; end++) {
            net_path_of(n, end)->delay = net_pipe_of(n, end)->delay = s->rtt_ms[i] * TF_MS / 2;
            *net_bottleneck_of(n, end) =
                (net_bottleneck){.rate = s->bits / 8, .queue = 16000, .jitter = s->jitter_ms * TF_MS};
            net_path_of(n, end)->loss = net_pipe_of(n, end)->loss = s->loss;
        }
    }
}

static void begin(role r, const site *s, tf_time session_timeout)
{
    static const cluster_handlers handlers = {.turn = turn, .failed = failed};
    static const char *const names[] = {"pub", "bridge", "sub"};
    const tf_slice name = tf_slice_str("c");
    memset(&w, 0, sizeof(w));
    w.role = r;
    w.body_size = 40;
    w.c = cluster_new(1, &handlers);
    w.depot = cluster_relay(w.c, &(sim_node_config){.name = "depot",
                                                    .disk = disk_new(DISK_SLOW, "depot", 1, tf_test_mem()),
                                                    .session_timeout = session_timeout});
    w.car = cluster_client(w.c, &(sim_node_config){.name = "car",
                                                   .disk = disk_new(DISK_SLOW, "car", 1, tf_test_mem()),
                                                   .session_timeout = session_timeout,
                                                   .standby = s->standby,
                                                   .nat = SIM_NAT_CONE});
    wire(s);
    cluster_start(w.c, w.depot);
    cluster_start(w.c, w.car);
    sim_host_enter(w.car->host);
    if (r == BRIDGE) {
        ck_assert_int_eq(tf_peer_add_bridge(w.car->dials[0]->peer, "b", TF_OPTIONS("push", "c")), TF_OK);
    } else {
        ck_assert_int_eq(tf_client_open(w.car->clients[0], cluster_now(w.c), name, &w.channel), TF_OK);
    }
    if (r == SUB) {
        const tf_subscribe all = {.from.kind = TF_FROM_FIRST};
        ck_assert_int_eq(tf_client_subscribe(w.car->clients[0], cluster_now(w.c), w.channel, &all), TF_OK);
    }
    if (r != PUB) {
        sim_node *source = r == SUB ? w.depot : w.car;
        sim_host_enter(source->host);
        ck_assert_int_eq(tf_local_open(source->node, name, NULL, &w.local), TF_OK);
    }
    TF_ASSERT((size_t)r < sizeof(names) / sizeof(names[0]));
    (void)printf("%s, %s:", names[r], s->name);
}

static void send_messages(unsigned count, tf_time interval)
{
    for (; count > 0; count--) {
        char text[LONE_BODY + 1];
        (void)snprintf(text, sizeof(text), "%0*llu", w.body_size, (unsigned long long)++w.sent);
        const tf_slice body = tf_slice_str(text);
        sim_host_enter((w.role == SUB ? w.depot : w.car)->host);
        tf_err err = w.role == PUB
                         ? tf_client_send(w.car->clients[0], cluster_now(w.c), w.channel, &(tf_send){.body = body})
                         : tf_local_send(w.local, &(tf_remote_send_args){.body = body});
        ck_assert_int_eq(err, TF_OK);
        pass(interval);
    }
}

static uint64_t arrived(void)
{
    tf_store_channel channel = {0};
    const tf_store *store = tf_node_inspect(w.depot->node).store;
    if (w.role == SUB) {
        return w.received;
    }
    return store->table->channel_find(store->ctx, tf_slice_str("c"), &channel) == TF_OK ? channel.head : 0;
}

static void finish(const char *unit)
{
    disk *disks[] = {w.car->config.disk, w.depot->config.disk};
    (void)printf(" %s\n", unit);
    (void)fflush(stdout);
    pass(30 * TF_SECOND);
    ck_assert_uint_eq(arrived() + w.refused, w.sent);
    cluster_free(w.c);
    disk_free(disks[0]);
    disk_free(disks[1]);
}

static uint64_t report(uint64_t value)
{
    (void)printf(" %llu", (unsigned long long)value);
    return value;
}

static uint64_t ip_bytes(void)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < cluster_bearer_count(w.c); i++) {
        bytes += net_ip_bytes(bearer_net(cluster_bearer(w.c, i)));
    }
    return bytes;
}

static uint64_t bytes_of_each(unsigned count, tf_time interval)
{
    send_messages(count / 2, interval);
    uint64_t before = ip_bytes();
    send_messages(count, interval);
    return (ip_bytes() - before) / count;
}

static void set_outage(bool on)
{
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_path_of(bearer_net(w.uplink), end)->hole = net_pipe_of(bearer_net(w.uplink), end)->hole = on;
    }
}

START_TEST(a_message_costs_no_more_at_a_higher_rate)
{
    static const unsigned rates[] = {10, 14, 20, 33, 50, 100};
    uint64_t most = 0;
    unsigned least = sites[_i / ROLES].loss > 0 ? 1000 : 60; /* messages, so that chance evens out */
    begin((role)(_i % ROLES), &sites[_i / ROLES], 0);
    uint64_t lone = report(bytes_of_each(least, TF_SECOND));
    for (size_t i = 0; i < COUNT(rates); i++) {
        most = tf_time_max(most, report(bytes_of_each(least + 40 + 2 * rates[i], TF_SECOND / rates[i])));
    }
    finish("bytes at 1, 10, 14, 20, 33, 50 and 100 a second");
    ck_assert_uint_le(most, lone + (sites[_i / ROLES].loss > 0 ? lone / 20 : 0)); /* the number of losses varies */
}
END_TEST

typedef struct cost {
    uint64_t packets;
    uint64_t bytes;
} cost;

static cost cost_since(unsigned uplink, cost before)
{
    const net *n = bearer_net(bearer_uplink(w.uplink, uplink));
    uint64_t packets = net_get_bottleneck_stats(n, 0).packets + net_get_bottleneck_stats(n, 1).packets;
    return (cost){packets - before.packets, net_ip_bytes(n) - before.bytes};
}

static cost cost_of_messages(unsigned uplink, unsigned count, tf_time interval)
{
    const cost before = cost_since(uplink, (cost){0});
    send_messages(count, interval);
    return cost_since(uplink, before);
}

/* A dialler's keepalives are 1/32 early, so 32 of them take 31 intervals. */
static cost cost_of_keepalive(unsigned uplink)
{
    pass(2 * TF_KEEPALIVE + TF_KEEPALIVE / 2);
    const cost before = cost_since(uplink, (cost){0});
    pass(31 * TF_KEEPALIVE);
    const cost all = cost_since(uplink, before);
    return (cost){(all.packets + 31) / 32, all.bytes / 32};
}

static const unsigned lone_seconds[] = {1, 2, 5, 9, 30, 60};

START_TEST(a_lone_message_and_a_keepalive_take_five_packets_each)
{
    const unsigned count = 20;
    const tf_time interval = lone_seconds[_i / ROLES] * TF_SECOND;
    begin((role)(_i % ROLES), &sites[0], 0);
    w.body_size = LONE_BODY;
    send_messages(5, interval);
    const cost all = cost_of_messages(0, count, interval);
    const cost keepalive = cost_of_keepalive(0);
    const uint64_t keepalives = count * (interval / TF_KEEPALIVE);
    const uint64_t packets = report(all.packets - keepalives * keepalive.packets);
    const uint64_t bytes = report((all.bytes - keepalives * keepalive.bytes) / count);
    (void)report(keepalive.bytes);
    finish("packets of 20 messages, bytes of each, and bytes of a keepalive");
    ck_assert_uint_le(keepalive.packets, 5);
    ck_assert_uint_le(packets, (uint64_t)5 * count);
    ck_assert_uint_le(bytes, 780);
}
END_TEST

/* The figure is the cost of one more message, which leaves out the keepalives of the uplink's other route. */
START_TEST(a_second_uplink_costs_little_more_than_mqtt)
{
    const unsigned count = 62;
    begin(BRIDGE, &sites[_i == 0 ? 1 : 3], 0);
    send_messages(20, 5 * TF_SECOND);
    const cost once = cost_of_messages(1, count, 5 * TF_SECOND);
    const cost twice = cost_of_messages(1, 2 * count, 5 * TF_SECOND / 2);
    (void)report(once.bytes / count);
    const uint64_t bytes = report((twice.bytes - once.bytes) / count);
    finish("bytes on the second uplink, with and without keepalives");
    ck_assert_uint_le(bytes, MOSQUITTO + MOSQUITTO / 4);
}
END_TEST

/* The keepalive is 10 s too, and may come just before or after the message. */
START_TEST(a_message_every_ten_seconds_takes_6_kb_a_minute)
{
    uint64_t most = 0;
    begin((role)_i, &(site){"9.6 kbit/s and 4 s", {4000}, .bits = 9600}, 0);
    for (tf_time ms = 10100; ms >= 9900; ms -= 100) {
        most = tf_time_max(most, report(6 * bytes_of_each(18, ms * TF_MS)));
    }
    finish("bytes a minute");
    ck_assert_uint_le(most, 6000);
}
END_TEST

START_TEST(one_message_takes_four_round_trips_and_7_kb)
{
    const site *s = &sites[_i == 0 ? 0 : 2];
    begin(PUB, s, 0);
    tf_network_expect_brief_session(w.car->dials[0]->peer);
    send_messages(1, 4 * TF_MS * s->rtt_ms[0]);
    for (unsigned ms = 0; tf_client_has_unacked(w.car->clients[0]); ms++) {
        ck_assert_uint_lt(ms, 25); /* the time of the bytes */
        pass(TF_MS);
    }
    cluster_stop(w.c, w.car);
    pass(5 * TF_SECOND);
    uint64_t bytes = report(ip_bytes());
    finish("bytes for one message");
    ck_assert_uint_le(bytes, 7000);
}
END_TEST

START_TEST(one_message_survives_a_stream_that_dies_after_the_handshake)
{
    begin(PUB, &sites[0], 0);
    tf_network_expect_brief_session(w.car->dials[0]->peer);
    send_messages(1, TF_MS);
    while (cluster_conn(w.depot, w.car) == NULL) {
        pass(TF_MS);
    }
    net_pipe_of(bearer_net(w.uplink), 0)->hole = true;
    pass(400 * TF_MS);
    ck_assert(!tf_client_has_unacked(w.car->clients[0]));
    finish("acked by datagram");
}
END_TEST

START_TEST(a_refused_open_answers_each_pipelined_send_once)
{
    tf_client_stats stats;
    begin(PUB, &sites[2], 0);
    size_t existing = w.channel;
    ck_assert_int_eq(tf_client_find(w.car->clients[0], cluster_now(w.c), tf_slice_str("missing"), &w.channel), TF_OK);
    send_messages(1000, TF_MS);
    w.channel = existing;
    send_messages(3, 2 * TF_SECOND);
    tf_client_get_stats(w.car->clients[0], &stats);
    ck_assert(stats.sent > 3 && stats.sent < 400);
    ck_assert_uint_eq(tf_client_in_flight(w.car->clients[0]), 0);
    ck_assert_uint_eq(report(w.refused), 1000);
    finish("refusals");
}
END_TEST

START_TEST(a_backlog_that_begins_on_the_promise_arrives_whole)
{
    begin((role)_i, &sites[2], 0);
    pass(10 * TF_MS); /* a new bridge that finds messages first asks for the age of keys */
    send_messages(1500, TF_MS / 10);
    pass(2200 * TF_MS);
    ck_assert_uint_ge(report(arrived()), 50);
    finish("messages after 3.5 round trips");
}
END_TEST

START_TEST(contacts_of_three_seconds_deliver_without_a_session)
{
    unsigned delivered = 0;
    bearer_stats stats;
    begin((role)(_i % 2), &sites[2], 10 * TF_SECOND);
    sim_host_set_syn_backoff(w.car->host, _i < 2);
    send_messages(15, TF_SECOND);
    set_outage(true);
    for (unsigned contact = 0; contact < CONTACTS; contact++) {
        send_messages(56, TF_SECOND + contact * (7 * TF_MS));
        uint64_t before = arrived();
        set_outage(false);
        pass(2700 * TF_MS); /* later packets would not arrive within the contact */
        set_outage(true);
        pass(TF_SECOND);
        delivered += arrived() > before;
    }
    set_outage(false);
    bearer_get_stats(w.uplink, &stats);
    (void)report(delivered);
    finish("of 15 contacts deliver");
    ck_assert_uint_eq(stats.resumes, 0);
    ck_assert_uint_ge(delivered, 10);
}
END_TEST

static uint64_t sockets_a_minute(void)
{
    bearer_stats before;
    bearer_stats after;
    pass(60 * TF_SECOND);
    bearer_get_stats(w.uplink, &before);
    pass(60 * TF_SECOND);
    bearer_get_stats(w.uplink, &after);
    return report(after.dials - before.dials);
}

START_TEST(only_waiting_messages_cause_frequent_dials)
{
    begin(BRIDGE, &sites[0], 10 * TF_SECOND);
    send_messages(3, TF_SECOND);
    set_outage(true);
    ck_assert_uint_le(sockets_a_minute(), 12);
    send_messages(1, TF_SECOND);
    uint64_t waiting = sockets_a_minute();
    ck_assert(waiting >= 60 && waiting <= 85);
    set_outage(false);
    finish("sockets a minute, idle and with a message");
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("small messages");
    TCase *rates = tcase_create("rates");
    TCase *cases = tcase_create("slow paths");
    bool is_quick = getenv("TF_QUICK") != NULL;
    tcase_set_timeout(rates, 600);
    tcase_set_timeout(cases, 600);
    tcase_add_loop_test(rates, a_message_costs_no_more_at_a_higher_rate, 0, ROLES * (is_quick ? 2 : (int)COUNT(sites)));
    tcase_add_loop_test(rates, a_lone_message_and_a_keepalive_take_five_packets_each, 0,
                        ROLES * (int)COUNT(lone_seconds));
    tcase_add_loop_test(rates, a_second_uplink_costs_little_more_than_mqtt, 0, 2);
    tcase_add_loop_test(cases, a_message_every_ten_seconds_takes_6_kb_a_minute, 0, ROLES);
    tcase_add_loop_test(cases, one_message_takes_four_round_trips_and_7_kb, 0, 2);
    tcase_add_loop_test(cases, contacts_of_three_seconds_deliver_without_a_session, 0, is_quick ? 2 : 4);
    tcase_add_test(cases, one_message_survives_a_stream_that_dies_after_the_handshake);
    tcase_add_test(cases, a_refused_open_answers_each_pipelined_send_once);
    tcase_add_loop_test(cases, a_backlog_that_begins_on_the_promise_arrives_whole, 0, 2);
    tcase_add_test(cases, only_waiting_messages_cause_frequent_dials);
    suite_add_tcase(suite, rates);
    suite_add_tcase(suite, cases);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_ENV);
    int failures = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failures == 0 ? 0 : 1;
}
