/* Sessions that start over UDP (H21). TCP is dropped in odd seeds and rejected in even ones. TF_DIAL_SEEDS sets the
 * number of seeds, and TF_DIAL_SEED the first one. */
#include <stdlib.h>

#include "handshake/udp_exchange.h"
#include "node/runtime/connection.h"
#include "node/runtime/network.h"
#include "tests/sim/nodes/sim_cluster_world.h"

#define RTT (100 * TF_MS)
#define STEP (500 * TF_MS)
#define MINUTE (60 * TF_SECOND)
#define DIAL_BYTES 150u /* the SYNs of an average dial on Linux, which the simulator does not count */
#define REQUIRE(condition)                                                                                             \
    ck_assert_msg(condition, "seed %u, at %.3f s: %s", seed, (double)cluster_now(w.cluster) / TF_SECOND, #condition)
#define SEEDED_TEST(name)                                                                                              \
    static void run_##name(void);                                                                                      \
    START_TEST(name)                                                                                                   \
    {                                                                                                                  \
        for_seeds(run_##name);                                                                                         \
    }                                                                                                                  \
    END_TEST                                                                                                           \
    static void run_##name(void)

static world w;
static unsigned seed;
static app *const a = &w.apps[0]; /* the client without TCP */

static unsigned setting(const char *name, unsigned otherwise)
{
    const char *text = getenv(name);
    return text != NULL ? (unsigned)strtoul(text, NULL, 10) : otherwise;
}

static void block_tcp(bearer *b, bool on)
{
    if (seed % 2 == 0) {
        bearer_set_closed(b, on);
    } else {
        world_stream_hole(&(app){.bearer = b}, on);
    }
}

static void for_seeds(void (*run)(void))
{
    const unsigned first = setting("TF_DIAL_SEED", 1);
    const unsigned count = setting("TF_DIAL_SEEDS", getenv("TF_QUICK") != NULL ? 2 : 20);
    for (seed = first; seed < first + count; seed++) {
        world_make(&w, seed, &(sim_node_config){.nat = SIM_NAT_SYMMETRIC}, RTT / 2);
        w.step = STEP;
        w.relay->config.udp_handshake = true;
        block_tcp(a->bearer, true);
        run();
        (void)world_finish(&w, 2 * MINUTE);
    }
}

static uint64_t below(uint64_t bound)
{
    return tf_test_random_below(cluster_random(w.cluster), bound);
}

static void start_all(void)
{
    for (size_t i = 0; i < cluster_node_count(w.cluster); i++) {
        cluster_start(w.cluster, cluster_node(w.cluster, i));
    }
}

static bool flows_within(tf_time span)
{
    const unsigned sent = a->sent;
    world_flow(&w, true);
    for (tf_time passed = 0; passed < span && a->acked <= sent; passed += STEP) {
        world_run(&w, STEP);
    }
    world_flow(&w, false);
    return a->acked > sent;
}

static tf_node_stats stats_of(const sim_node *node)
{
    tf_node_stats stats;
    tf_node_get_stats(node->node, &stats);
    return stats;
}

static uint64_t udp_bytes(void)
{
    return net_sent(bearer_net(a->bearer), 0) + net_sent(bearer_net(a->bearer), 1);
}

static void run_until_welcome_is_sent(void)
{
    while (bearer_conn(a->bearer, 1) == NULL) {
        REQUIRE(cluster_now(w.cluster) < MINUTE);
        world_run(&w, TF_MS);
    }
}

/* -- starts -------------------------------------------------------------------------------------------------------- */

SEEDED_TEST(a_start_takes_four_round_trips_and_a_handshake_of_5_kb)
{
    start_all();
    if (seed / 2 % 2 == 0) { /* like a pub of one message, which postpones the route beside a stream */
        tf_network_expect_brief_session(a->node->dials[0]->peer);
    }
    while (udp_bytes() == 0) {
        REQUIRE(cluster_now(w.cluster) < 3 * TF_SECOND);
        world_run(&w, TF_MS);
    }
    world_run(&w, 3 * RTT - 2 * TF_MS);
    REQUIRE(bearer_conn(a->bearer, 1) != NULL && net_ip_bytes(bearer_net(a->bearer)) <= 5000);
    world_run(&w, RTT + 10 * TF_MS);
    REQUIRE(tf_link_live_routes(cluster_link(a->node, w.relay, 0)) == TF_ROUTES_DATAGRAM);
    world_run(&w, 2 * MINUTE);
    const uint64_t dials = world_bearer_stats(a).dials;
    world_run(&w, 10 * MINUTE);
    REQUIRE(world_bearer_stats(a).dials - dials <= 40 && stats_of(w.relay).accepted == APPS);
    block_tcp(a->bearer, false);
    world_run(&w, 25 * TF_SECOND);
    REQUIRE(tf_link_live_routes(cluster_link(a->node, w.relay, 0)) == TF_ROUTES_BOTH);
    REQUIRE(world_bearer_stats(a).sessions == 1);
}

SEEDED_TEST(tcp_is_retried_less_often_with_a_longer_keepalive)
{
    a->node->dials[0]->uri.keepalive = MINUTE;
    start_all();
    world_run(&w, 5 * MINUTE);
    const uint64_t dials = world_bearer_stats(a).dials;
    world_run(&w, 20 * MINUTE);
    REQUIRE(world_bearer_stats(a).dials - dials <= 14);
}

SEEDED_TEST(working_tcp_needs_one_handshake_on_any_path)
{
    block_tcp(a->bearer, false);
    world_set_delay(a->bearer, below(3 * TF_SECOND));
    start_all();
    REQUIRE(flows_within(2 * MINUTE) && stats_of(w.relay).accepted == APPS);
}

SEEDED_TEST(a_long_round_trip_needs_one_handshake)
{
    world_set_delay(a->bearer, 300 * TF_MS + below(2 * TF_SECOND));
    start_all();
    REQUIRE(flows_within(2 * MINUTE) && stats_of(w.relay).accepted == APPS);
}

SEEDED_TEST(restarts_are_survived_with_loss_repeats_and_reordering)
{
    static void (*const ends[])(cluster *, sim_node *) = {cluster_stop, cluster_kill, cluster_crash};
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_path *path = net_path_of(bearer_net(a->bearer), end);
        path->loss = (unsigned)below(200);
        path->repeat = (unsigned)below(200);
        path->jitter = below(RTT);
    }
    for (unsigned round = 0; round < 4; round++) {
        start_all();
        REQUIRE(flows_within(MINUTE));
        ends[below(3)](w.cluster, w.relay);
        world_run(&w, below(20 * TF_SECOND));
    }
    start_all();
}

SEEDED_TEST(a_small_mtu_gets_no_session_and_costs_little)
{
    net_path *path = net_path_of(bearer_net(a->bearer), (unsigned)below(NET_ENDS));
    path->mtu = 1100;
    start_all();
    world_run(&w, 10 * MINUTE);
    const uint64_t before = udp_bytes();
    world_run(&w, 20 * MINUTE);
    REQUIRE(world_bearer_stats(a).sessions == 0 && udp_bytes() - before < 150000);
    path->mtu = 0;
    REQUIRE(flows_within(5 * MINUTE));
}

/* The relay has one place, which another client wants while the first one's route is held up. */
SEEDED_TEST(a_joining_session_is_neither_evicted_nor_reported)
{
    cluster_start(w.cluster, w.relay);
    w.relay->node->limits.peers = 1;
    cluster_start(w.cluster, a->node);
    run_until_welcome_is_sent();
    world_datagram_hole(a, true);
    cluster_start(w.cluster, w.apps[1].node);
    world_run(&w, 3 * TF_SECOND);
    REQUIRE(stats_of(w.relay).sessions == 1 && stats_of(w.relay).handshakes_failed > 0 && w.unreachable_warnings == 0);
    world_run(&w, MINUTE);
    REQUIRE(bearer_conn(a->bearer, 1) == NULL && bearer_is_carrying(w.apps[1].bearer));
    w.relay->node->limits.peers = APPS;
    world_datagram_hole(a, false);
    REQUIRE(flows_within(MINUTE));
}

/* First the handshake is held up, and then one packet of the route is lost. */
SEEDED_TEST(repeats_are_not_taken_for_a_long_round_trip)
{
    cluster_start(w.cluster, w.relay);
    cluster_start(w.cluster, a->node);
    while (stats_of(w.relay).accepted == 0) {
        REQUIRE(cluster_now(w.cluster) < MINUTE);
        world_run(&w, TF_MS);
    }
    world_datagram_hole(a, true);
    world_run(&w, 6 * TF_SECOND);
    world_datagram_hole(a, false);
    run_until_welcome_is_sent();
    world_run(&w, RTT * 3 / 4);
    world_datagram_hole(a, true);
    world_run(&w, RTT);
    world_datagram_hole(a, false);
    start_all();
    REQUIRE(flows_within(3 * TF_SECOND));
}

/* TCP is blocked from the start, for a while, or just now. Some requests are lost. */
SEEDED_TEST(a_relay_gets_one_new_handshake_in_the_same_session)
{
    block_tcp(a->bearer, seed % 3 == 0);
    start_all();
    world_run(&w, MINUTE);
    block_tcp(a->bearer, true);
    world_run(&w, below(2) * below(15 * MINUTE));
    for (unsigned round = 1; round <= 3; round++) {
        world_datagram_hole(a, round == 2);
        sim_host_enter(w.relay->host);
        for (tf_connection *c = NULL; (c = tf_connection_next(w.relay->node, c)) != NULL;) {
            tf_connection_request_handshake(c);
        }
        world_run(&w, RTT);
        world_datagram_hole(a, false);
        REQUIRE(flows_within(3 * STEP));
        world_run(&w, 10 * TF_SECOND);
        REQUIRE(stats_of(a->node).sessions_resumed == round);
        world_run(&w, MINUTE);
        REQUIRE(stats_of(a->node).sessions_resumed == round && stats_of(a->node).sessions == 1);
    }
}

/* -- idle bytes ---------------------------------------------------------------------------------------------------- */

/* Those of A in percent of those of B, whose routes both work. The block begins before the session or in it. */
static uint64_t idle_percent(tf_route blocked, tf_time blocked_at)
{
    const tf_time keepalive = seed / 2 % 2 == 0 ? TF_KEEPALIVE : MINUTE;
    uint64_t bytes[APPS];
    block_tcp(a->bearer, false);
    for (size_t i = 0; i < APPS; i++) {
        w.apps[i].node->dials[0]->uri.keepalive = keepalive;
    }
    if (blocked_at != 0) {
        start_all();
        world_run(&w, blocked_at);
    }
    block_tcp(a->bearer, blocked == TF_ROUTE_STREAM);
    world_datagram_hole(a, blocked == TF_ROUTE_DATAGRAM);
    start_all();
    world_run(&w, 3 * MINUTE);
    for (size_t i = 0; i < APPS; i++) {
        bytes[i] = net_ip_bytes(bearer_net(w.apps[i].bearer));
    }
    const uint64_t dials = world_bearer_stats(a).dials;
    world_run(&w, 20 * keepalive);
    for (size_t i = 0; i < APPS; i++) {
        bytes[i] = net_ip_bytes(bearer_net(w.apps[i].bearer)) - bytes[i];
    }
    bytes[0] += DIAL_BYTES * (world_bearer_stats(a).dials - dials);
    return 100 * bytes[0] / bytes[1];
}

SEEDED_TEST(blocked_tcp_adds_at_most_a_quarter_to_idle_bytes)
{
    REQUIRE(idle_percent(TF_ROUTE_STREAM, 0) <= 125);
}

SEEDED_TEST(blocked_udp_adds_at_most_a_quarter_to_idle_bytes)
{
    REQUIRE(idle_percent(TF_ROUTE_DATAGRAM, 0) <= 125);
}

SEEDED_TEST(udp_that_stops_working_at_most_doubles_idle_bytes)
{
    REQUIRE(idle_percent(TF_ROUTE_DATAGRAM, MINUTE) <= 200);
}

/* -- several paths ------------------------------------------------------------------------------------------------- */

SEEDED_TEST(any_one_uplink_and_address_is_enough)
{
    bearer *paths[] = {a->bearer, cluster_wire(w.cluster, a->node, 0, w.relay, 1),
                       cluster_wire(w.cluster, a->node, 1, w.relay, 0),
                       cluster_wire(w.cluster, a->node, 1, w.relay, 1)};
    tf_target *uri = &a->node->dials[0]->uri;
    uri->alternatives[uri->alternative_count++] = cluster_address(w.relay, 1);
    if (below(2) == 0) {
        cluster_set_uplinks(a->node, a->node->dials[0], &(bearer_uplinks){.count = 2});
    } else {
        memcpy(uri->stream_bind, "eth0", sizeof("eth0"));
        memcpy(uri->datagram_bind, "eth1", sizeof("eth1"));
    }
    for (unsigned round = 0; round < 4; round++) {
        const uint64_t working = below(4);
        for (size_t i = 0; i < 4; i++) {
            block_tcp(paths[i], true);
            world_datagram_hole(&(app){.bearer = paths[i]}, i != working);
        }
        cluster_kill(w.cluster, w.relay);
        start_all();
        REQUIRE(flows_within(round == 0 ? 4 * TF_SECOND : 15 * TF_SECOND));
    }
}

SEEDED_TEST(a_client_moves_once_when_its_relay_dies)
{
    sim_node *relays[] = {w.relay, world_add_relay(&w, "S")};
    tf_target *uri = &a->node->dials[0]->uri;
    bearer *second = cluster_wire(w.cluster, a->node, 0, relays[1], 0);
    disk_share(relays[1]->config.disk, w.disk);
    relays[1]->config.udp_handshake = true;
    relays[1]->rights[a->node->index] = SIM_GRANTED;
    uri->alternatives[uri->alternative_count++] = cluster_address(relays[1], 0);
    world_set_delay(second, below(3 * RTT));
    block_tcp(second, true);
    start_all();
    REQUIRE(flows_within(10 * TF_SECOND));
    for (unsigned moves = 1; moves <= 4; moves++) {
        cluster_kill(w.cluster, relays[cluster_conn(a->node, relays[0]) != NULL ? 0 : 1]);
        REQUIRE(flows_within(15 * TF_SECOND));
        start_all();
        world_run(&w, below(MINUTE));
        REQUIRE(stats_of(a->node).sessions == 1 + moves);
    }
}

/* -- cookies ------------------------------------------------------------------------------------------------------- */

static int open_socket(void)
{
    tf_address to;
    const tf_uri_via relay = cluster_address(w.relay, 0);
    sim_host_enter(w.apps[1].node->host);
    const int fd = tf_os->socket(AF_INET, SOCK_DGRAM, 0);
    REQUIRE(tf_endpoint_literal(&relay.address, &to) == TF_OK && tf_os->connect(fd, &to) == 0);
    return fd;
}

/* Returns the number of bytes in reply, and sets the token to theirs. The data is not TLS, and gets an alert. */
static size_t send_packet(int fd, tf_udp_type type, tf_udp_token *token)
{
    uint8_t buf[TF_PACKET_BASE];
    size_t total = 0;
    tf_udp_packet packet = {.type = type, .token = *token};
    packet.data = tf_slice_of("\x16\x03\x01\x00\x04\x01\x00\x00\x00", type == TF_UDP_DATA ? 9 : 0);
    sim_host_enter(w.apps[1].node->host);
    REQUIRE(tf_os->send(fd, buf, tf_udp_packet_write(&packet, buf).len) > 0);
    world_run(&w, RTT + TF_MS);
    sim_host_enter(w.apps[1].node->host);
    for (ssize_t got; (got = tf_os->recv(fd, buf, sizeof(buf))) > 0; total += (size_t)got) {
        REQUIRE(tf_udp_packet_read(&packet, tf_slice_of(buf, (size_t)got)));
        *token = packet.token;
    }
    return total;
}

static tf_udp_token get_cookie(int fd)
{
    tf_udp_token token = {.id = below(UINT64_MAX)};
    REQUIRE(send_packet(fd, TF_UDP_REQUEST, &token) == 25);
    return token;
}

static void require_wrong_cookies_ignored(int fd, tf_udp_token token)
{
    tf_udp_token forged = token;
    tf_udp_token renamed = token;
    forged.cookie[below(TF_UDP_COOKIE_LEN)] ^= 1;
    renamed.id++;
    REQUIRE(send_packet(fd, TF_UDP_DATA, &forged) == 0 && send_packet(fd, TF_UDP_DATA, &renamed) == 0);
    REQUIRE(send_packet(open_socket(), TF_UDP_DATA, &token) == 0 && send_packet(fd, TF_UDP_COOKIE, &token) == 0);
}

SEEDED_TEST(a_cookie_starts_one_handshake_for_its_owner)
{
    start_all();
    world_run(&w, MINUTE + below(MINUTE));
    const int fd = open_socket();
    tf_udp_token token = get_cookie(fd);
    tf_udp_token unused = get_cookie(fd);
    require_wrong_cookies_ignored(fd, token);
    world_run(&w, 29 * TF_SECOND);
    REQUIRE(stats_of(w.relay).accepted == APPS);
    size_t replies = send_packet(fd, TF_UDP_DATA, &token);
    require_wrong_cookies_ignored(fd, token);
    for (unsigned i = 0; i < 30; i++) {
        replies += send_packet(fd, TF_UDP_DATA, &token);
        world_run(&w, TF_SECOND);
    }
    REQUIRE(replies > TF_PACKET_BASE && replies <= TF_UDP_STREAM_MAX && send_packet(fd, TF_UDP_DATA, &unused) == 0);
    world_run(&w, 2 * MINUTE);
    REQUIRE(send_packet(fd, TF_UDP_DATA, &token) == 0 && stats_of(w.relay).accepted == APPS + 1);
}

SEEDED_TEST(records_are_bounded_and_a_full_relay_is_silent)
{
    size_t before = 0;
    cluster_start(w.cluster, w.relay);
    cluster_start(w.cluster, w.apps[1].node);
    world_run(&w, MINUTE);
    w.relay->node->limits.handshakes = 1;
    const int fd = open_socket();
    for (unsigned i = 0; i < 40; i++) {
        tf_udp_token token = get_cookie(fd);
        REQUIRE(send_packet(fd, TF_UDP_DATA, &token) > 0);
        before = i == 10 ? w.relay->heap.live_bytes : before;
    }
    REQUIRE(w.relay->heap.live_bytes < before + 10000);
    start_all();
    for (const uint64_t accepted = stats_of(w.relay).accepted; stats_of(w.relay).accepted == accepted;) {
        REQUIRE(cluster_now(w.cluster) < 2 * MINUTE);
        world_run(&w, TF_MS);
    }
    REQUIRE(send_packet(fd, TF_UDP_REQUEST, &(tf_udp_token){.id = 1}) == 0);
    REQUIRE(flows_within(3 * TF_SECOND));
}

int main(void)
{
    const TTest *const tests[] = {a_start_takes_four_round_trips_and_a_handshake_of_5_kb,
                                  tcp_is_retried_less_often_with_a_longer_keepalive,
                                  working_tcp_needs_one_handshake_on_any_path,
                                  a_long_round_trip_needs_one_handshake,
                                  restarts_are_survived_with_loss_repeats_and_reordering,
                                  a_small_mtu_gets_no_session_and_costs_little,
                                  a_joining_session_is_neither_evicted_nor_reported,
                                  repeats_are_not_taken_for_a_long_round_trip,
                                  a_relay_gets_one_new_handshake_in_the_same_session,
                                  blocked_tcp_adds_at_most_a_quarter_to_idle_bytes,
                                  blocked_udp_adds_at_most_a_quarter_to_idle_bytes,
                                  udp_that_stops_working_at_most_doubles_idle_bytes,
                                  any_one_uplink_and_address_is_enough,
                                  a_client_moves_once_when_its_relay_dies,
                                  a_cookie_starts_one_handshake_for_its_owner,
                                  records_are_bounded_and_a_full_relay_is_silent,
                                  NULL};
    return tf_test_run_suite("without_tcp", tests, 3000);
}
