/* Who dials whom: addresses and relays of or=, simultaneous dials, reloads and direct routes. The seed chooses delays,
 * times and faults, and the world checks that each message arrives once and in order. TF_DIAL_SEEDS sets the number of
 * seeds, and TF_DIAL_SEED the first one. */
#include <stdio.h>
#include <stdlib.h>

#include "node/runtime/inspect.h"
#include "tests/sim/nodes/sim_cluster_world.h"

#define DELAY_MAX (40 * TF_MS)
#define STEP (250 * TF_MS)
#define NO_PAUSE (STEP + 4 * DELAY_MAX) /* the longest gap between two messages if nothing has to be redialled */
#define RECOVERY (15 * TF_SECOND)
#define REQUIRE(condition) ck_assert_msg(condition, "seed %u, at %.3f s: %s", seed, seconds(), #condition)

static world w;
static unsigned seed;

static double seconds(void)
{
    return (double)cluster_now(w.cluster) / TF_SECOND;
}

static uint64_t below(uint64_t bound)
{
    return tf_test_random_below(cluster_random(w.cluster), bound);
}

static unsigned setting(const char *name, unsigned otherwise)
{
    const char *text = getenv(name);
    return text != NULL ? (unsigned)strtoul(text, NULL, 10) : otherwise;
}

/* Runs each seed, and the first one twice. */
static void for_seeds(uint64_t (*run)(void))
{
    unsigned first = setting("TF_DIAL_SEED", 1);
    unsigned count = setting("TF_DIAL_SEEDS", getenv("TF_QUICK") != NULL ? 2 : 20);
    for (seed = first; seed < first + count; seed++) {
        uint64_t trace = run();
        ck_assert_msg(seed > first || run() == trace, "two runs of seed %u differ", seed);
    }
}

static void cast(void)
{
    world_cast(&w, seed, &(sim_node_config){.nat = SIM_NAT_CONE});
    w.step = STEP;
}

static void start_all(void)
{
    for (size_t i = 0; i < cluster_bearer_count(w.cluster); i++) {
        world_set_delay(cluster_bearer(w.cluster, i), TF_MS + below(DELAY_MAX - TF_MS));
    }
    for (size_t i = 0; i < cluster_node_count(w.cluster); i++) {
        cluster_start(w.cluster, cluster_node(w.cluster, i));
    }
    world_flow(&w, true);
}

static void set_hole(bearer *b, bool on)
{
    app holder = {.bearer = b};
    world_stream_hole(&holder, on);
    world_datagram_hole(&holder, on);
}

static void end_somehow(sim_node *node)
{
    static void (*const ends[])(cluster *, sim_node *) = {cluster_stop, cluster_kill, cluster_crash};
    ends[below(3)](w.cluster, node);
}

/* True once both clients have received a message that the other one sent after this call. */
static bool flows_within(tf_time span)
{
    unsigned sent[APPS] = {w.apps[0].sent, w.apps[1].sent};
    for (tf_time passed = 0; passed < span; passed += STEP) {
        world_run(&w, STEP);
        if (w.apps[0].got[1] > sent[1] && w.apps[1].got[0] > sent[0]) {
            return true;
        }
    }
    return false;
}

static tf_time longest_gap_in(tf_time span)
{
    app *a = &w.apps[0];
    a->longest_gap = 0;
    world_run(&w, span);
    return tf_time_max(a->longest_gap, cluster_now(w.cluster) - a->got_at);
}

static uint64_t sessions_of(const sim_node *node)
{
    tf_peer_stats stats;
    tf_peer_get_stats(node->dials[0]->peer, &stats);
    return stats.sessions;
}

static size_t sessions_with(const sim_node *node, const sim_node *peer)
{
    size_t count = 0;
    for (const tf_connection *at = NULL; (at = tf_connection_next(node->node, at)) != NULL;) {
        tf_connection_view view = tf_connection_inspect(at);
        count += tf_node_id_eq(&view.peer_id, &peer->side.id) ? 1 : 0;
    }
    return count;
}

static bearer_stats stats_of(const bearer *b)
{
    bearer_stats stats;
    bearer_get_stats(b, &stats);
    return stats;
}

/* -- or= ----------------------------------------------------------------------------------------------------------- */

/* Each of two uplinks reaches the relay only at its own address. */
static uint64_t two_addresses(void)
{
    cast();
    sim_node *a = w.apps[0].node;
    bearer *uplinks[2];
    for (unsigned i = 0; i < 2; i++) {
        uplinks[i] = cluster_wire(w.cluster, a, i, w.relay, (i + seed) % 2);
    }
    sim_dial *dial = cluster_dial(a, w.relay);
    dial->uri.alternatives[dial->uri.alternative_count++] = cluster_address(w.relay, 1);
    cluster_set_uplinks(a, dial, &(bearer_uplinks){.count = 2});
    (void)cluster_join(w.cluster, w.apps[1].node, w.relay);
    start_all();
    for (unsigned i = 0; i < 3; i++) {
        world_run(&w, RECOVERY + below(TF_SECOND));
        for (unsigned k = 0; k < 2; k++) {
            REQUIRE(bearer_link(uplinks[k], 0) != NULL && tf_link_live_routes(bearer_link(uplinks[k], 0)) != 0);
        }
        bearer *dead = uplinks[below(2)];
        set_hole(dead, true);
        REQUIRE(longest_gap_in(TF_SECOND + below(5 * TF_SECOND)) <= NO_PAUSE);
        set_hole(dead, false);
    }
    REQUIRE(sessions_of(a) == 1);
    return world_finish(&w, RECOVERY);
}

START_TEST(two_addresses_of_one_relay_are_redundant)
{
    for_seeds(two_addresses);
}
END_TEST

static void dial_in_order(sim_node *client, sim_node *const *relays, size_t count, size_t first)
{
    sim_dial *dial = cluster_dial(client, relays[first]);
    for (size_t i = 0; i < count; i++) {
        sim_node *relay = relays[(first + i) % count];
        (void)cluster_wire(w.cluster, client, 0, relay, 0);
        relay->rights[client->index] = SIM_GRANTED;
        if (i > 0) {
            dial->uri.alternatives[dial->uri.alternative_count++] = cluster_address(relay, 0);
        }
    }
}

/* Three relays share a store, and a fourth has its own. The clients list all four. */
static uint64_t failover(void)
{
    cast();
    sim_node *relays[] = {w.relay, world_add_relay(&w, "S"), world_add_relay(&w, "T"), world_add_relay(&w, "other")};
    disk_share(relays[1]->config.disk, w.disk);
    disk_share(relays[2]->config.disk, w.disk);
    for (unsigned i = 0; i < APPS; i++) {
        dial_in_order(w.apps[i].node, relays, 4, below(3));
    }
    start_all();
    REQUIRE(flows_within(RECOVERY));
    for (unsigned round = 0; round < 3; round++) {
        size_t survivor = below(3);
        for (size_t i = 0; i < 3; i++) {
            world_run(&w, below(TF_SECOND));
            if (i != survivor && below(4) == 0) {
                cluster_pause(w.cluster, relays[i]);
            } else if (i != survivor) {
                end_somehow(relays[i]);
            }
        }
        REQUIRE(flows_within(RECOVERY));
        REQUIRE(tf_node_id_eq(tf_peer_id(w.apps[0].node->dials[0]->peer), &relays[survivor]->side.id));
        for (size_t i = 0; i < 3; i++) {
            cluster_go(w.cluster, relays[i]);
            cluster_start(w.cluster, relays[i]);
        }
    }
    tf_store_channel channel;
    REQUIRE(!disk_peek_channel(relays[3]->config.disk, tf_slice_str("c"), &channel));
    return world_finish(&w, RECOVERY);
}

START_TEST(clients_move_only_between_relays_of_one_store)
{
    for_seeds(failover);
}
END_TEST

/* A spell of long delays inflates the timeouts of the datagram route. */
static uint64_t kill_after_delays(void)
{
    cast();
    sim_node *relays[] = {w.relay, world_add_relay(&w, "S")};
    disk_share(relays[1]->config.disk, w.disk);
    for (unsigned i = 0; i < APPS; i++) {
        dial_in_order(w.apps[i].node, relays, 2, 0);
    }
    start_all();
    REQUIRE(flows_within(RECOVERY));
    for (tf_time delay = 100 * TF_MS; delay <= 1500 * TF_MS; delay += 100 * TF_MS) {
        world_set_delay(cluster_bearer(w.cluster, 0), delay);
        world_run(&w, 2 * TF_SECOND);
    }
    REQUIRE(sessions_of(w.apps[0].node) == 1);
    world_set_delay(cluster_bearer(w.cluster, 0), 10 * TF_MS);
    cluster_kill(w.cluster, w.relay);
    REQUIRE(flows_within(8 * TF_SECOND));
    return world_finish(&w, RECOVERY);
}

START_TEST(a_client_soon_leaves_a_killed_relay_after_long_delays)
{
    for_seeds(kill_after_delays);
}
END_TEST

/* -- a home and its mirror, with one client each ------------------------------------------------------------------- */

static void cast_mirror(void)
{
    cast();
    w.mirror = world_add_relay(&w, "M");
    (void)cluster_join(w.cluster, w.apps[0].node, w.relay);
    (void)cluster_join(w.cluster, w.apps[1].node, w.mirror);
}

static uint64_t both_dial(void)
{
    cast_mirror();
    bearer *b = cluster_join(w.cluster, w.relay, w.mirror);
    (void)cluster_dial(w.mirror, w.relay);
    start_all();
    for (unsigned round = 0; round < 3; round++) {
        REQUIRE(flows_within(RECOVERY));
        world_run(&w, 3 * TF_SECOND);
        bearer_stats before = stats_of(b);
        world_run(&w, 5 * TF_SECOND);
        REQUIRE(bearer_is_carrying(b) && sessions_with(w.relay, w.mirror) == 1 &&
                sessions_with(w.mirror, w.relay) == 1);
        REQUIRE(stats_of(b).dials == before.dials && stats_of(b).sessions == before.sessions);
        sim_node *first = cluster_end(w.cluster, b, (unsigned)below(2));
        sim_node *second = first == w.relay ? w.mirror : w.relay;
        end_somehow(first);
        if (below(2) == 0) {
            end_somehow(second);
        }
        cluster_start(w.cluster, first);
        world_run(&w, below(4 * DELAY_MAX)); /* within the first one's handshake */
        cluster_start(w.cluster, second);
    }
    return world_finish(&w, RECOVERY);
}

START_TEST(relays_that_dial_each_other_keep_one_session)
{
    for_seeds(both_dial);
}
END_TEST

static void set_peer(sim_dial *dial, bool is_listed)
{
    dial->is_removed = !is_listed;
    w.relay->rights[w.mirror->index] = is_listed ? SIM_GRANTED : 0;
    cluster_reload(w.cluster, w.relay);
}

/* The home dials the mirror: with odd seeds at its address, and otherwise through a relay that it has joined. */
static sim_dial *dial_mirror(void)
{
    if (seed % 2 == 1) {
        (void)cluster_join(w.cluster, w.relay, w.mirror);
        return w.relay->dials[0];
    }
    sim_node *between = world_add_relay(&w, "V");
    (void)cluster_join(w.cluster, w.mirror, between);
    w.mirror->dials[0]->join = true;
    (void)cluster_wire(w.cluster, w.relay, 0, between, 0);
    between->rights[w.relay->index] = SIM_GRANTED;
    sim_dial *dial = cluster_call(w.relay, w.mirror);
    dial->uri.via[dial->uri.via_count++] = cluster_address(between, 0);
    return dial;
}

static uint64_t reloads(void)
{
    cast_mirror();
    sim_dial *dial = dial_mirror();
    const bearer *way = cluster_bearer(w.cluster, cluster_bearer_count(w.cluster) - 1);
    start_all();
    REQUIRE(flows_within(RECOVERY));
    const tf_conn *conn = cluster_conn(w.relay, w.mirror);
    cluster_reload(w.cluster, w.relay);
    REQUIRE(cluster_conn(w.relay, w.mirror) == conn && flows_within(TF_SECOND));
    for (unsigned round = 0; round < 3; round++) {
        world_run(&w, below(round == 1 ? 8 * DELAY_MAX : 2 * TF_SECOND)); /* once, it may be within a handshake */
        set_peer(dial, false);
        unsigned allowed = w.apps[0].sent;
        uint64_t dials = stats_of(way).dials;
        world_run(&w, TF_SECOND);
        if (below(2) == 0) {
            end_somehow(w.mirror);
            cluster_start(w.cluster, w.mirror);
        }
        world_run(&w, 5 * TF_SECOND);
        REQUIRE(w.apps[1].got[0] <= allowed && sessions_with(w.relay, w.mirror) == 0 && stats_of(way).dials == dials);
        set_peer(dial, true);
        REQUIRE(round == 0 || flows_within(RECOVERY));
    }
    return world_finish(&w, RECOVERY);
}

START_TEST(a_reload_cuts_off_a_removed_peer_and_dials_an_added_one)
{
    for_seeds(reloads);
}
END_TEST

/* -- direct routes ------------------------------------------------------------------------------------------------- */

/* R is a member behind a NAT, and the clients call it through the relay that is returned. *direct: from A to R. */
static sim_node *cast_member(sim_nat nat, bearer **direct)
{
    cast();
    sim_node *between = world_add_relay(&w, "V");
    w.relay->config.nat = w.apps[0].node->config.nat = nat;
    (void)cluster_join(w.cluster, w.relay, between);
    w.relay->dials[0]->join = true;
    for (unsigned i = APPS; i-- > 0;) {
        sim_node *client = w.apps[i].node;
        sim_dial *dial = cluster_call(client, w.relay);
        dial->uri.via[dial->uri.via_count++] = cluster_address(between, 0);
        between->rights[client->index] = SIM_GRANTED;
        (void)cluster_wire(w.cluster, client, 0, between, 0);
        *direct = cluster_wire(w.cluster, client, 0, w.relay, 0);
    }
    start_all();
    REQUIRE(flows_within(RECOVERY));
    world_run(&w, 5 * TF_SECOND);
    return between;
}

static bool is_direct(void)
{
    const tf_link *link = cluster_link(w.apps[0].node, w.relay, 0);
    return link != NULL && tf_link_verdict(link, TF_ROUTE_DATAGRAM) == TF_VERDICT_UP;
}

static uint64_t direct_route(void)
{
    bearer *direct = NULL;
    sim_node *between = cast_member(SIM_NAT_CONE, &direct);
    REQUIRE(is_direct());
    end_somehow(between);
    REQUIRE(longest_gap_in(5 * TF_SECOND + below(5 * TF_SECOND)) <= NO_PAUSE);
    cluster_start(w.cluster, between);
    world_run(&w, RECOVERY);
    set_hole(direct, true);
    REQUIRE(longest_gap_in(5 * TF_SECOND) <= NO_PAUSE && !is_direct());
    set_hole(direct, false);
    world_run(&w, RECOVERY);
    REQUIRE(is_direct() && sessions_of(w.apps[0].node) == 1);
    between->rights[w.apps[0].node->index] = 0; /* the direct route must not outlast the right to the circuit */
    cluster_reload(w.cluster, between);
    world_run(&w, TF_SECOND);
    REQUIRE(sessions_with(w.relay, w.apps[0].node) == 0);
    between->rights[w.apps[0].node->index] = SIM_GRANTED;
    cluster_reload(w.cluster, between);
    return world_finish(&w, RECOVERY);
}

START_TEST(a_direct_route_and_a_circuit_replace_each_other)
{
    for_seeds(direct_route);
}
END_TEST

static uint64_t symmetric_nats(void)
{
    bearer *direct = NULL;
    (void)cast_member(SIM_NAT_SYMMETRIC, &direct);
    w.step = 5 * TF_SECOND;
    world_run(&w, 60 * TF_SECOND);
    uint64_t probes = bearer_written(direct);
    world_run(&w, 60 * TF_SECOND);
    REQUIRE(!is_direct() && probes > 0 && bearer_written(direct) == probes && sessions_of(w.apps[0].node) == 1);
    return world_finish(&w, RECOVERY);
}

START_TEST(attempts_at_a_direct_route_end_between_symmetric_nats)
{
    for_seeds(symmetric_nats);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {two_addresses_of_one_relay_are_redundant,
                                  clients_move_only_between_relays_of_one_store,
                                  a_client_soon_leaves_a_killed_relay_after_long_delays,
                                  relays_that_dial_each_other_keep_one_session,
                                  a_reload_cuts_off_a_removed_peer_and_dials_an_added_one,
                                  a_direct_route_and_a_circuit_replace_each_other,
                                  attempts_at_a_direct_route_end_between_symmetric_nats,
                                  NULL};
    return tf_test_run_suite("dials", tests, 3000);
}
