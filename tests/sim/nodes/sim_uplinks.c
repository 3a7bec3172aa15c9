/* Clients with several uplinks over hours of virtual time (P3). The world checks that each message arrives once
 * and in order. TF_UPLINK_SEEDS sets the number of random runs, and TF_UPLINK_SEED the first seed. */
#include <stdlib.h>

#include "tests/sim/nodes/sim_cluster_world.h"

#define MINUTE (60 * TF_SECOND)
#define RECOVERY (5 * TF_SECOND)
#define NAT_BRIEF (30 * TF_SECOND)
#define STANDBY_BUDGET 40000u /* IP bytes an hour */

typedef enum condition { HEALTHY, TCP_ONLY, DEAD, ABSENT, PORTAL, DEAF, MUTE, CONDITIONS } condition;

static world w;

static bearer *uplink(unsigned index)
{
    return bearer_uplink(w.apps[0].bearer, index);
}

static uint64_t below(uint64_t bound)
{
    return tf_test_random_below(cluster_random(w.cluster), bound);
}

static void set_delay(unsigned index, tf_time delay)
{
    world_set_delay(uplink(index), delay);
}

static void set_condition(unsigned index, condition c)
{
    net *n = bearer_net(uplink(index));
    for (unsigned end = 0; end < NET_ENDS; end++) {
        bool hole = c == DEAD || c == ABSENT || c == (end == 0 ? MUTE : DEAF);
        net_path_of(n, end)->hole = hole || c == TCP_ONLY || c == PORTAL;
        if (hole) {
            net_pipe_of(n, end)->hole = true;
        } else if (net_pipe_of(n, end)->hole) {
            net_heal_stream(n, end);
        }
    }
    bearer_set_portal(uplink(index), c == PORTAL);
    bearer_set_absent(uplink(index), c == ABSENT);
}

static void begin(uint64_t seed, const sim_node_config *config, const bearer_uplinks *uplinks)
{
    world_make(&w, seed, config, 10 * TF_MS);
    w.step = 250 * TF_MS;
    bearer_set_uplinks(w.apps[0].bearer, uplinks);
    for (unsigned i = 0; i < uplinks->count; i++) {
        set_delay(i, (5 + below(50)) * TF_MS);
    }
    world_start(&w);
    world_flow(&w, true);
    world_run(&w, 2 * TF_SECOND);
}

static void restart(sim_node *node, void (*end)(cluster *, sim_node *))
{
    end(w.cluster, node);
    cluster_start(w.cluster, node);
}

/* Within `span` the first client must have an ack for a new message, and receive one. */
static bool flows_within(tf_time span)
{
    unsigned sent = w.apps[0].sent;
    world_run(&w, span);
    return w.apps[0].acked > sent && w.apps[0].got[0] > sent;
}

static void disturb(condition conditions[TF_LEGS_MAX], unsigned count)
{
    unsigned index = (unsigned)below(count);
    uint64_t dice = below(100);
    if (dice < 3) {
        restart(w.relay, dice == 0 ? cluster_stop : dice == 1 ? cluster_kill : cluster_crash);
    } else if (dice == 3) {
        restart(w.apps[0].node, cluster_stop);
    } else if (dice < 10) {
        bearer_rebind(uplink(index));
    } else {
        conditions[index] = dice < 30 ? HEALTHY : (condition)below(CONDITIONS);
        set_condition(index, conditions[index]);
    }
}

static uint64_t flap(unsigned seed, tf_time span)
{
    static const unsigned copies[] = {0, 0, 1, 3, TF_ROUTES_MAX};
    const bearer_uplinks uplinks = {
        .count = 2 + seed % 3, .metered = seed % 4 == 0 ? 2 : 0, .copies = copies[seed % 5]};
    condition conditions[TF_LEGS_MAX] = {HEALTHY};
    begin(seed, &(sim_node_config){.session_timeout = seed % 7 == 0 ? 5 * TF_SECOND : 0}, &uplinks);
    while (cluster_now(w.cluster) < span) {
        bool passes = false;
        disturb(conditions, uplinks.count);
        for (unsigned i = 0; i < uplinks.count; i++) {
            passes = passes || conditions[i] <= TCP_ONLY;
        }
        if (passes && below(4) == 0) {
            ck_assert_msg(flows_within(RECOVERY), "seed %u: no flow in the 5 s before %.3f s", seed,
                          (double)cluster_now(w.cluster) / TF_SECOND);
        } else {
            world_run(&w, below(below(2) == 0 ? 300 * TF_MS : 8 * TF_SECOND));
        }
    }
    set_condition(0, TCP_ONLY);
    return world_finish(&w, MINUTE);
}

static unsigned setting(const char *name, unsigned otherwise)
{
    const char *text = getenv(name);
    return text != NULL ? (unsigned)strtoul(text, NULL, 10) : otherwise;
}

START_TEST(uplinks_p3_messages_flow_through_random_flapping)
{
    bool quick = getenv("TF_QUICK") != NULL;
    for (unsigned i = 0; i < setting("TF_UPLINK_SEEDS", quick ? 2 : 6); i++) {
        (void)flap(setting("TF_UPLINK_SEED", 1) + i, (quick ? 3 : 10) * MINUTE);
    }
    ck_assert_uint_eq(flap(1, MINUTE), flap(1, MINUTE));
}
END_TEST

START_TEST(uplinks_u9_hellos_of_one_attempt_yield_one_session)
{
    begin(1, &(sim_node_config){0}, &(bearer_uplinks){.count = TF_LEGS_MAX});
    for (unsigned restarts = 1; restarts <= 20; restarts++) {
        restart(w.relay, cluster_kill);
        ck_assert(flows_within(3 * RECOVERY));
        ck_assert_uint_eq(world_bearer_stats(&w.apps[0]).sessions, 1 + restarts);
    }
    ck_assert_uint_gt(world_bearer_stats(&w.apps[0]).joins, 0);
    (void)world_finish(&w, RECOVERY);
}
END_TEST

/* The second uplink delays each step of a handshake in turn until the client has given up on that dial.
 * The delay is below TF_HANDSHAKE_LIMIT, after which the relay would not read the HELLO. */
START_TEST(uplinks_u9_late_hello_does_not_end_the_session)
{
    begin(1, &(sim_node_config){0}, &(bearer_uplinks){.count = 2});
    for (tf_time lead = 0; lead < 300 * TF_MS; lead += 10 * TF_MS) {
        set_condition(1, ABSENT);
        world_run(&w, RECOVERY);
        set_condition(1, HEALTHY);
        set_delay(1, 50 * TF_MS);
        world_run(&w, lead);
        set_delay(1, RECOVERY);
        world_run(&w, 50 * TF_MS);
        set_delay(1, 50 * TF_MS);
        ck_assert(flows_within(2 * RECOVERY));
    }
    ck_assert_uint_gt(world_bearer_stats(&w.apps[0]).late_hellos, 0);
    ck_assert_uint_eq(world_bearer_stats(&w.apps[0]).sessions, 1);
    (void)world_finish(&w, RECOVERY);
}
END_TEST

/* Runs while the NAT of an uplink forgets a UDP flow that is idle for `timeout`. Returns its IP bytes an hour. */
static uint64_t run_with_nat_on(unsigned index, tf_time span, tf_time timeout)
{
    const net *n = bearer_net(uplink(index));
    uint64_t before = net_ip_bytes(n);
    tf_time idle = 0;
    for (tf_time passed = 0; passed < span; passed += TF_SECOND) {
        uint64_t sent = net_sent(n, 0);
        world_run(&w, TF_SECOND);
        idle = net_sent(n, 0) == sent ? idle + TF_SECOND : 0;
        if (idle == timeout) {
            bearer_rebind(uplink(index));
        }
    }
    return (net_ip_bytes(n) - before) * (60 * MINUTE) / span;
}

static uint64_t run_behind_nat(tf_time span, tf_time timeout)
{
    return run_with_nat_on(1, span, timeout);
}

static void begin_metered(void)
{
    begin(1, &(sim_node_config){0}, &(bearer_uplinks){.count = 2, .metered = 2});
}

START_TEST(uplinks_u7_metered_standby_is_cheap)
{
    for (unsigned c = HEALTHY; c <= TCP_ONLY; c++) {
        begin_metered();
        set_condition(0, (condition)c);
        world_run(&w, MINUTE);
        ck_assert_uint_le(run_behind_nat(5 * MINUTE, TF_NEVER), STANDBY_BUDGET);
        (void)world_finish(&w, RECOVERY);
    }
}
END_TEST

/* The relay validates the first address, one in the hour after it, and the one that finally lasts. */
START_TEST(uplinks_u7_metered_standby_is_cheap_behind_a_forgetful_nat)
{
    begin_metered();
    w.step = TF_SECOND;
    (void)run_behind_nat(5 * MINUTE, NAT_BRIEF);
    ck_assert_uint_eq(world_bearer_stats(&w.apps[0]).moves, 1);
    uint64_t cost = run_behind_nat(60 * MINUTE, NAT_BRIEF);
    ck_assert_uint_le(cost, STANDBY_BUDGET);
    ck_assert_uint_eq(world_bearer_stats(&w.apps[0]).moves, 2);
    (void)run_behind_nat(3 * MINUTE, TF_NEVER);
    ck_assert_uint_eq(world_bearer_stats(&w.apps[0]).moves, 3);
    (void)world_finish(&w, RECOVERY);
}
END_TEST

START_TEST(free_uplink_keeps_its_nat_mapping_beside_a_metered_one)
{
    begin_metered();
    w.step = TF_SECOND;
    (void)run_with_nat_on(0, 10 * MINUTE, NAT_BRIEF);
    ck_assert_uint_eq(world_bearer_stats(&w.apps[0]).moves, 0);
    (void)world_finish(&w, RECOVERY);
}
END_TEST

/* The first uplink dies while the NAT has a mapping that is not validated, or none. The metered stream may die with it. */
START_TEST(uplinks_u7_failover_behind_a_forgetful_nat)
{
    for (unsigned i = 0; i < 4; i++) {
        begin_metered();
        (void)run_behind_nat(3 * MINUTE + (10 + i % 2 * 30) * TF_SECOND, NAT_BRIEF);
        set_condition(0, DEAD);
        for (unsigned end = 0; end < NET_ENDS; end++) {
            net_pipe_of(bearer_net(uplink(1)), end)->hole = i >= 2;
        }
        ck_assert(flows_within(TF_SECOND));
        set_condition(1, HEALTHY);
        (void)world_finish(&w, RECOVERY);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        uplinks_p3_messages_flow_through_random_flapping,
        uplinks_u9_hellos_of_one_attempt_yield_one_session,
        uplinks_u9_late_hello_does_not_end_the_session,
        uplinks_u7_metered_standby_is_cheap,
        uplinks_u7_metered_standby_is_cheap_behind_a_forgetful_nat,
        free_uplink_keeps_its_nat_mapping_beside_a_metered_one,
        uplinks_u7_failover_behind_a_forgetful_nat,
        NULL,
    };
    return tf_test_run_waiting("tests/sim/uplinks", tests);
}
