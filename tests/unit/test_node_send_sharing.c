/* The sends of several channels on one connection, from a client and through a mirror: room, holds, parts, expiry. */
#include "node/mesh/mirror_internal.h"
#include "tests/support/check_main.h"
#include "tests/unit/client_world.h"

#define LARGE 600000u
#define WINDOW 512u

enum { DIRECT, MIRRORED };

static client_world cw;
static world_node *home;   /* stores the channels */
static world_pair *uplink; /* its end 0 sends to the home */
static tf_traffic_rules rules;

static bool serves(const tf_conn *conn)
{
    (void)conn;
    return true;
}

static void allow_parts(world_pair *pair)
{
    for (size_t side = 0; side < 2; side++) {
        tf_conn *conn = pair->end[side].conn;
        conn->config.parts_limit = conn->config.peer_parts_limit = TF_TRANSFER_POOLS * TF_MESSAGE_MAX;
        conn->parts.limit = conn->config.parts_limit;
        conn->scheduler.transfers.pool_size = TF_MESSAGE_MAX;
    }
}

static void connect_uplink(void)
{
    if (home == cw.server) {
        cw_connect(&cw, 0);
        uplink = cw.pairs[0];
    } else {
        cw.w.relay = true;
        uplink = world_connect(&cw.w, cw.server, home, 77);
    }
    allow_parts(uplink);
}

/* Opens the channels "a" to "f", whose handles are 0 to 5. */
static void begin(int way, uint64_t seed)
{
    cw_begin(&cw, seed, &(tf_hub_config){.max_in_flight = WINDOW, .traffic = &rules});
    (void)cw_client(&cw, NULL);
    home = cw.server;
    if (way == MIRRORED) {
        home = world_add(&cw.w, true, &(tf_hub_config){.max_in_flight = WINDOW});
        tf_home_rule rule = {tf_slice_str("*"), &home->id};
        ck_assert_int_eq(tf_mirrors_set(cw.server->hub, cw.w.now, &rule, 1, serves), TF_OK);
        cw_connect(&cw, 0);
    }
    connect_uplink();
    for (char name[] = "a"; name[0] <= 'f'; name[0]++) {
        (void)cw_open(&cw, 0, name);
    }
    cw_pass(&cw, 5);
}

static void end(void)
{
    ck_assert(cw.server->failures == 0 && home->failures == 0 && cw.nodes[0]->failures == 0);
    tf_mirrors_free(cw.server->hub);
    tf_traffic_rules_clear(&rules, &cw.w.heap.mem);
    cw_end(&cw);
}

/* The body begins with its number. */
static tf_err send_sized(size_t channel, uint32_t number, size_t size, tf_time drop_at)
{
    static uint8_t body[LARGE];
    memcpy(body, &number, sizeof(number));
    return tf_client_send(cw.clients[0], cw.w.now, channel,
                          &(tf_send){.body = tf_slice_of(body, size), .cookie = number, .drop_at = drop_at});
}

static void check_stored(const char *name, uint32_t count)
{
    ck_assert_uint_eq(store_head(home, name), count);
    for (uint32_t number = 1; number <= count; number++) {
        ck_assert_mem_eq(store_read(home, name, number).body.data, &number, sizeof(number));
    }
}

static void run_until_answered(void)
{
    for (size_t i = 0; tf_client_has_unacked(cw.clients[0]); i++) {
        ck_assert_uint_lt(i, 2000);
        cw.w.now += 10 * TF_MS;
        cw_pass(&cw, 1);
    }
}

static void set_metered(bool metered)
{
    tf_link *leg = NULL;
    tf_conn *conn = uplink->end[0].conn;
    ck_assert_int_eq(tf_link_open_leg(conn->link, cw.w.now, &(tf_leg_config){.metered = metered}, &leg), TF_OK);
    ck_assert(tf_link_is_metered(conn->link) == metered);
    tf_hub_touch(conn->rpc, conn);
}

static void set_unmetered_only(size_t channel)
{
    tf_traffic_rule rule = {tf_client_channel_name(cw.clients[0], channel), {.unmetered_only = true}, false, true};
    if (home == cw.server) {
        tf_client_set_traffic(cw.clients[0], cw.w.now, channel, rule.traffic);
    } else {
        ck_assert_int_eq(tf_traffic_rules_set(&rules, &cw.w.heap.mem, &rule, 1), TF_OK);
        tf_hub_traffic_changed(cw.server->hub, cw.w.now);
    }
}

static uint32_t fill(size_t channel)
{
    uint32_t count = 0;
    while (send_sized(channel, count + 1, 200, 0) == TF_OK) {
        count++;
    }
    return count;
}

START_TEST(full_channels_leave_queue_and_window_room_for_a_quiet_one)
{
    for (int way = DIRECT; way <= MIRRORED; way++) {
        begin(way, 1);
        home->stub.hold = true;
        for (size_t channel = 1; channel <= (way == DIRECT ? 5 : 2); channel++) {
            ck_assert(fill(channel) == 4096 || channel > 1);
            cw_pass(&cw, 5);
        }
        uint64_t before = tf_hub_committing(home->hub);
        ck_assert_int_eq(send_sized(0, 1, 4, 0), TF_OK);
        cw_pass(&cw, 5);
        ck_assert_uint_eq(tf_hub_committing(home->hub), before + 1);
        for (uint32_t number = 2; number <= 50; number++) {
            ck_assert_int_eq(send_sized(0, number, 200, 0), TF_OK);
        }
        end();
    }
}
END_TEST

START_TEST(held_channel_uses_no_shared_room_and_resumes_in_order)
{
    for (int way = DIRECT; way <= MIRRORED; way++) {
        begin(way, 2);
        set_unmetered_only(1);
        uplink->end[1].blocked = true;
        for (uint32_t number = 1; number <= 300; number++) {
            ck_assert_int_eq(send_sized(1, number, 4000, 0), TF_OK);
        }
        cw_pass(&cw, 2);
        set_metered(true);
        uplink->end[1].blocked = false;
        cw_pass(&cw, 20);
        uint64_t crossed = store_head(home, "b");
        ck_assert(crossed < 100 && tf_client_in_flight(cw.clients[0]) == 0);
        ck_assert_int_eq(send_sized(0, 1, 4, 0), TF_OK);
        cw_pass(&cw, 20);
        ck_assert(store_head(home, "a") == 1 && store_head(home, "b") == crossed);
        set_metered(false);
        run_until_answered();
        check_stored("b", 300);
        end();
    }
    begin(DIRECT, 2);
    set_unmetered_only(1);
    ck_assert(fill(1) == 4096 && fill(0) == 4096);
    end();
}
END_TEST

static bool has_unfinished_message(void)
{
    return !tf_list_is_empty(&uplink->end[0].conn->scheduler.order.classes[1].round) &&
           TF_CONTAINER(uplink->end[0].conn->scheduler.order.classes[1].round.head.next, tf_source, in_state)->transfer;
}

START_TEST(large_message_does_not_overtake_a_refused_one)
{
    for (int way = DIRECT; way <= MIRRORED; way++) {
        begin(way, 3);
        home->stub.hold = true;
        ck_assert_int_eq(send_sized(0, 1, 4, 0), TF_OK);
        cw_pass(&cw, 2);
        uplink->end[1].blocked = true;
        ck_assert_int_eq(send_sized(0, 2, LARGE, 0), TF_OK);
        cw_pass(&cw, 2);
        ck_assert(has_unfinished_message());
        home->stub.refuse = TF_REFUSAL_OVERLOADED;
        ck_assert(stub_release(&home->stub));
        cw_pass(&cw, 2);
        ck_assert(!has_unfinished_message());
        home->stub.refuse = TF_REFUSAL_NONE;
        home->stub.hold = uplink->end[1].blocked = false;
        run_until_answered();
        check_stored("a", 2);
        end();
    }
}
END_TEST

START_TEST(expired_sends_are_dropped_behind_one_in_flight_and_within_their_parts)
{
    begin(DIRECT, 4);
    tf_time drop_at = cw.w.now + 10 * TF_MS;
    uplink->end[1].blocked = true;
    ck_assert(send_sized(0, 1, 4, drop_at) == TF_OK && send_sized(0, 7, LARGE, drop_at) == TF_OK);
    ck_assert(send_sized(0, 8, 4, drop_at) == TF_OK);
    cw_pass(&cw, 9);
    ck_assert(has_unfinished_message() && cw.logs[0].counts[TF_CLIENT_REFUSED] == 0);
    cw_pass(&cw, 1);
    ck_assert(!has_unfinished_message() && cw.logs[0].counts[TF_CLIENT_REFUSED] == 2);
    ck_assert(strcmp(cw.logs[0].code, "expired") == 0 && !cw.logs[0].last[TF_CLIENT_REFUSED].duplicate);
    cw_lose(&cw, 0);
    cw_pass(&cw, 1);
    ck_assert(cw.logs[0].last[TF_CLIENT_REFUSED].cookie == 1 && cw.logs[0].last[TF_CLIENT_REFUSED].duplicate);
    end();
}
END_TEST

START_TEST(blocked_channel_delays_no_request_of_another)
{
    begin(DIRECT, 5);
    home->stub.hold = true;
    (void)fill(1);
    cw_pass(&cw, 5);
    cw_subscribe(&cw, 0, 0, TF_FROM_FIRST, 0, true);
    cw_pass(&cw, 5);
    ck_assert_uint_eq(cw.logs[0].counts[TF_CLIENT_SUBSCRIBED], 1);
    end();
}
END_TEST

START_TEST(mirror_forwards_a_backlog_in_batches)
{
    tf_link_stats stats;
    begin(MIRRORED, 6);
    for (uint32_t number = 1; number <= 1000; number++) {
        ck_assert_int_eq(send_sized(0, number, 200, 0), TF_OK);
    }
    run_until_answered();
    check_stored("a", 1000);
    tf_link_get_stats(uplink->end[0].conn->link, &stats);
    ck_assert_uint_lt(stats.messages_sent, 400);
    tf_link_get_stats(cw.pairs[0]->end[1].conn->link, &stats);
    ck_assert_uint_lt(stats.messages_sent, 500);
    end();
}
END_TEST

START_TEST(backlog_on_a_slow_link_has_one_answer_for_many_pieces)
{
    tf_link_stats stats;
    begin(DIRECT, 7);
    for (uint32_t number = 1; number <= 1000; number++) {
        ck_assert_int_eq(send_sized(0, number, 200, 0), TF_OK);
    }
    while (tf_client_has_unacked(cw.clients[0])) {
        cw.w.now += 200 * TF_MS;
        world_tick(&cw.w);
        (void)world_step(&cw.w);
        cw_pull(&cw, 0);
    }
    check_stored("a", 1000);
    tf_link_get_stats(uplink->end[1].conn->link, &stats);
    ck_assert_uint_lt(stats.messages_sent, 60);
    end();
}
END_TEST

static void disturb(tf_test_random *random)
{
    home->stub.refuse = tf_test_random_chance(random, 1, 6) ? TF_REFUSAL_OVERLOADED : TF_REFUSAL_NONE;
    home->stub.hold = tf_test_random_chance(random, 1, 2);
    (void)stub_release(&home->stub);
    uplink->end[tf_test_random_below(random, 2)].blocked = tf_test_random_chance(random, 1, 3);
    if (tf_test_random_chance(random, 1, 10)) {
        set_metered(tf_test_random_chance(random, 1, 3));
    } else if (tf_test_random_chance(random, 1, 30)) {
        world_disconnect(&cw.w, uplink);
        connect_uplink();
    }
    cw.w.now += tf_test_random_below(random, 100 * TF_MS);
    cw_pass(&cw, 1);
}

START_TEST(sends_stay_in_order_through_parts_refusals_holds_and_lost_sessions)
{
    for (uint64_t seed = 1; seed <= 8; seed++) {
        uint32_t counts[2] = {0};
        begin(seed % 2 == 0 ? DIRECT : MIRRORED, seed);
        set_unmetered_only(1);
        for (size_t round = 0; round < 150; round++) {
            size_t channel = (size_t)tf_test_random_below(&cw.w.random, 2);
            size_t size = tf_test_random_chance(&cw.w.random, 1, 12) ? 100000 : 200;
            for (size_t burst = size == 200 && round % 50 == 0 ? 250 : 1; burst > 0; burst--) {
                ck_assert_int_eq(send_sized(channel, ++counts[channel], size, 0), TF_OK);
            }
            if (tf_test_random_chance(&cw.w.random, 1, 2)) {
                disturb(&cw.w.random);
            }
        }
        home->stub.refuse = TF_REFUSAL_NONE;
        home->stub.hold = uplink->end[0].blocked = uplink->end[1].blocked = false;
        (void)stub_release(&home->stub);
        set_metered(false);
        run_until_answered();
        check_stored("a", counts[0]);
        check_stored("b", counts[1]);
        end();
    }
}
END_TEST

START_TEST(crowd_behind_a_full_window_expires_on_time_and_is_served_in_full)
{
    enum { CROWD = 900 };
    char name[16];
    size_t handles[CROWD];
    begin(DIRECT, 9);
    for (unsigned i = 0; i < CROWD; i++) {
        (void)snprintf(name, sizeof(name), "crowd/%u", i);
        handles[i] = cw_open(&cw, 0, name);
        cw_pass(&cw, 10);
    }
    home->stub.hold = true;
    for (unsigned i = 0; i < CROWD; i++) {
        ck_assert_int_eq(send_sized(handles[i], 1, 4, i % 2 == 0 ? 0 : cw.w.now + 100 * TF_MS), TF_OK);
    }
    cw_pass(&cw, 50);
    ck_assert_uint_eq(tf_client_in_flight(cw.clients[0]), WINDOW);
    ck_assert(!tf_list_is_empty(&uplink->end[0].conn->scheduler.lines[1]));
    cw_pass(&cw, 51);
    const size_t expired = cw.logs[0].counts[TF_CLIENT_REFUSED];
    ck_assert_uint_eq(expired, (CROWD - WINDOW) / 2);
    home->stub.hold = false;
    ck_assert(stub_release(&home->stub));
    run_until_answered();
    ck_assert_uint_eq(cw.logs[0].counts[TF_CLIENT_ACK], CROWD - expired);
    for (unsigned i = 0; i < CROWD; i += 2) {
        (void)snprintf(name, sizeof(name), "crowd/%u", i);
        check_stored(name, 1);
    }
    end();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {full_channels_leave_queue_and_window_room_for_a_quiet_one,
                                  held_channel_uses_no_shared_room_and_resumes_in_order,
                                  large_message_does_not_overtake_a_refused_one,
                                  expired_sends_are_dropped_behind_one_in_flight_and_within_their_parts,
                                  blocked_channel_delays_no_request_of_another,
                                  mirror_forwards_a_backlog_in_batches,
                                  backlog_on_a_slow_link_has_one_answer_for_many_pieces,
                                  sends_stay_in_order_through_parts_refusals_holds_and_lost_sessions,
                                  crowd_behind_a_full_window_expires_on_time_and_is_served_in_full,
                                  NULL};
    return tf_test_run("node/client, shared connection", tests);
}
