/* Subscriptions, reads and listings on a slow link, between a real hub and a real client. */
#include "tests/support/check_main.h"
#include "tests/unit/client_world.h"

#define CHANNELS 300u
#define PACKET 1300u /* crosses in each step */
#define STEP_MS 40u
#define PARTS_LIMIT (4u * 300000u)
#define LARGE 200000u
#define OVERTAKEN_MAX 20000u /* bytes that may cross before an urgent message */

enum { PUBLISHER, SUBSCRIBER };

typedef struct scene {
    client_world cw;
    tf_traffic_rules rules;
    tf_conn *sender; /* the hub's end of the slow link */
    tf_conn *receiver;
    uint64_t crossed;
    uint64_t got[CHANNELS]; /* by the subscriber's handle */
    size_t counts[TF_CLIENT_ROOM + 1];
    size_t refusals;
    size_t answer_bytes;
} scene;

static scene s;

static tf_slice body_of(uint64_t seq, size_t len)
{
    static uint8_t body[LARGE];
    for (size_t i = 0; i < len; i++) {
        body[i] = (uint8_t)(seq + i % 251);
    }
    return tf_slice_of(body, len);
}

static void begin(bool has_parts)
{
    memset(&s, 0, sizeof(s));
    cw_begin(&s.cw, 1, &(tf_hub_config){.traffic = &s.rules, .max_in_flight = 1024});
    for (size_t i = PUBLISHER; i <= SUBSCRIBER; i++) {
        (void)cw_client(&s.cw, NULL);
        cw_connect(&s.cw, i);
    }
    s.cw.pairs[SUBSCRIBER]->end[0].blocked = true; /* step() moves this direction */
    s.receiver = s.cw.pairs[SUBSCRIBER]->end[0].conn;
    s.sender = s.cw.pairs[SUBSCRIBER]->end[1].conn;
    s.receiver->parts.limit = has_parts ? PARTS_LIMIT : 0;
    s.sender->scheduler.transfers.pool_size = s.receiver->parts.limit / TF_TRANSFER_POOLS;
}

static void end(void)
{
    ck_assert_uint_eq(s.cw.server->failures + s.cw.nodes[SUBSCRIBER]->failures, 0);
    tf_traffic_rules_clear(&s.rules, &s.cw.w.heap.mem);
    cw_end(&s.cw);
}

static void take_events(void)
{
    tf_client_event event;
    while (tf_client_next_event(s.cw.clients[SUBSCRIBER], &event)) {
        s.counts[event.type]++;
        if (event.type == TF_CLIENT_ACTIVITY) {
            ck_assert(event.seq > s.got[event.channel] && tf_slice_eq(event.body, body_of(event.seq, event.body.len)));
            s.got[event.channel] = event.seq;
        } else if (event.type == TF_CLIENT_ANSWER) {
            s.refusals += event.code.len > 0 ? 1u : 0u;
            s.answer_bytes += event.data.len;
        }
    }
}

static void step(void)
{
    uint8_t bytes[PACKET];
    size_t consumed = 0;
    world *w = &s.cw.w;
    w->now += STEP_MS * TF_MS;
    w->wall_ms += STEP_MS;
    size_t len = tf_link_pull_stream(s.sender->link, w->now, bytes, sizeof(bytes));
    ck_assert(tf_link_recv_stream(s.receiver->link, w->now, tf_slice_of(bytes, len), &consumed) == TF_OK);
    s.crossed += len;
    world_tick(w);
    world_settle(w);
    take_events();
}

static void pass(size_t steps)
{
    for (size_t i = 0; i < steps; i++) {
        step();
    }
}

#define AWAIT(condition)                                                                                               \
    for (size_t steps = 0; !(condition); steps++) {                                                                    \
        ck_assert_uint_lt(steps, 5000);                                                                                \
        step();                                                                                                        \
    }

static void publish(const char *name, size_t count, size_t len)
{
    size_t channel = cw_open(&s.cw, PUBLISHER, name);
    uint64_t head = store_head(s.cw.server, name);
    for (size_t i = 1; i <= count; i++) {
        tf_send send = {.body = body_of(head + i, len)};
        ck_assert_int_eq(tf_client_send(s.cw.clients[PUBLISHER], s.cw.w.now, channel, &send), TF_OK);
    }
    world_settle(&s.cw.w);
    AWAIT(store_head(s.cw.server, name) == head + count);
    s.cw.logs[PUBLISHER].acks = 0;
    cw_pull(&s.cw, PUBLISHER);
}

static size_t subscribe(const char *name)
{
    size_t channel = cw_open(&s.cw, SUBSCRIBER, name);
    cw_subscribe(&s.cw, SUBSCRIBER, channel, TF_FROM_FIRST, 0, true);
    return channel;
}

static void ask_read(const char *name)
{
    size_t channel = cw_open(&s.cw, SUBSCRIBER, name);
    tf_ask ask = {.kind = TF_ASK_READ, .from = 1, .to = 1000000};
    ck_assert_int_eq(tf_client_ask(s.cw.clients[SUBSCRIBER], s.cw.w.now, channel, &ask), TF_OK);
}

static void expect_prompt_alarm(const char *name)
{
    size_t alarm = cw_open(&s.cw, SUBSCRIBER, name);
    uint64_t before = s.crossed;
    publish(name, 1, 100);
    AWAIT(s.got[alarm] == store_head(s.cw.server, name));
    ck_assert_uint_le(s.crossed - before, OVERTAKEN_MAX);
}

static void set_traffic(const char *pattern, tf_traffic traffic)
{
    tf_traffic_rule rule = {tf_slice_str(pattern), traffic, true, true};
    ck_assert_int_eq(tf_traffic_rules_set(&s.rules, &s.cw.w.heap.mem, &rule, 1), TF_OK);
    tf_hub_traffic_changed(s.cw.server->hub, s.cw.w.now);
}

static void set_metered(bool metered)
{
    tf_link *leg = NULL;
    ck_assert_int_eq(tf_link_open_leg(s.sender->link, s.cw.w.now, &(tf_leg_config){.metered = metered}, &leg), TF_OK);
}

/* Returns when the subscriber holds the first parts of a large message. */
static size_t begin_large_message(void)
{
    begin(true);
    publish("bulk", 1, LARGE);
    size_t bulk = subscribe("bulk");
    (void)subscribe("alarm");
    AWAIT(s.receiver->parts.reserved > 0 && s.counts[TF_CLIENT_SUBSCRIBED] == 2);
    return bulk;
}

static void expect_cancel(void)
{
    uint64_t before = s.crossed;
    AWAIT(s.receiver->parts.reserved == 0);
    pass(20);
    ck_assert_uint_le(s.crossed - before, OVERTAKEN_MAX);
    ck_assert_uint_eq(s.counts[TF_CLIENT_ACTIVITY], 0);
}

START_TEST(alarms_and_new_channels_overtake_hundreds_of_backlogs)
{
    char name[32];
    begin(true);
    for (unsigned i = 0; i < CHANNELS - 2; i++) {
        (void)snprintf(name, sizeof(name), "x/%u", i);
        publish(name, i % 10 == 0 ? 200 : 10, i % 10 == 1 ? 5000 : 200);
    }
    tf_subscribe all = {.from = {TF_FROM_FIRST, 0}};
    ck_assert(tf_client_subscribe_pattern(s.cw.clients[SUBSCRIBER], s.cw.w.now, tf_slice_str("x/*"), &all) == TF_OK);
    AWAIT(s.counts[TF_CLIENT_SUBSCRIBED] == CHANNELS - 1);
    uint64_t before = s.crossed;
    publish("x/new", 1, 100);
    AWAIT(s.got[CHANNELS - 2] == 1);
    ck_assert_uint_le(s.crossed - before, (uint64_t)4 * OVERTAKEN_MAX); /* watch, open, subscribe, activity */
    for (size_t i = 0; i < 10; i++) {
        expect_prompt_alarm("x/new");
    }
    ck_assert_uint_gt(tf_conn_get_backlog(s.sender).waiting[TF_PRIORITY_NORMAL], 2000000);
    end();
}
END_TEST

START_TEST(peer_without_parts_gets_whole_messages_and_prompt_alarms)
{
    begin(false);
    publish("bulk", 30, 5000);
    size_t bulk = subscribe("bulk");
    (void)subscribe("alarm");
    AWAIT(s.got[bulk] == 5);
    expect_prompt_alarm("alarm");
    AWAIT(s.got[bulk] == 30);
    end();
}
END_TEST

START_TEST(alarm_overtakes_a_large_message)
{
    size_t bulk = begin_large_message();
    expect_prompt_alarm("alarm");
    while (s.got[bulk] == 0) {
        ck_assert(tf_conn_is_transferring(s.receiver) && s.crossed < (uint64_t)2 * LARGE);
        step();
    }
    ck_assert_uint_le(s.crossed, LARGE + LARGE / 20);
    ck_assert_uint_eq(s.receiver->parts.reserved, 0);
    end();
}
END_TEST

START_TEST(large_messages_take_turns_when_the_reservation_is_full)
{
    begin(true);
    publish("huge", 1, LARGE);
    publish("a", 6, 120000);
    publish("b", 6, 110000);
    size_t a = subscribe("a");
    (void)subscribe("b");
    (void)subscribe("alarm");
    AWAIT(s.receiver->parts.reserved > 230000);
    size_t huge = subscribe("huge");
    pass(30);
    expect_prompt_alarm("alarm");
    AWAIT(s.got[huge] == 1);
    ck_assert_uint_le(s.got[a], 2);
    AWAIT(s.counts[TF_CLIENT_ACTIVITY] == 14);
    end();
}
END_TEST

START_TEST(withdrawn_right_cancels_the_unfinished_message)
{
    (void)begin_large_message();
    tf_hub_rule rule = {tf_slice_str("alarm"), {true, NULL, 0}, {true, NULL, 0}};
    ck_assert_int_eq(tf_hub_set_rights(s.cw.server->hub, s.cw.w.now, &rule, 1), TF_OK);
    expect_cancel();
    ck_assert_uint_eq(s.counts[TF_CLIENT_ENDED], 1);
    end();
}
END_TEST

START_TEST(backlog_excludes_the_parts_that_were_sent)
{
    size_t bulk = begin_large_message();
    uint64_t before = s.crossed;
    AWAIT(s.crossed - before > LARGE / 2);
    uint64_t waiting = tf_conn_get_backlog(s.sender).waiting[TF_PRIORITY_NORMAL];
    ck_assert(s.got[bulk] == 0 && waiting > LARGE / 4 && waiting < LARGE * 6 / 10);
    end();
}
END_TEST

START_TEST(unsubscribing_cancels_the_unfinished_message)
{
    size_t bulk = begin_large_message();
    tf_client_unsubscribe(s.cw.clients[SUBSCRIBER], s.cw.w.now, bulk);
    expect_cancel();
    end();
}
END_TEST

START_TEST(trimmed_message_becomes_a_gap_although_its_parts_were_sent)
{
    size_t bulk = begin_large_message();
    publish("bulk", 1, LARGE);
    tf_ask trim = {.kind = TF_ASK_TRIM, .from = 2};
    ck_assert_int_eq(tf_client_ask(s.cw.clients[PUBLISHER], s.cw.w.now, 0, &trim), TF_OK);
    AWAIT(s.got[bulk] == 2);
    ck_assert(s.counts[TF_CLIENT_GAP] == 1 && s.counts[TF_CLIENT_ACTIVITY] == 1 && s.receiver->parts.reserved == 0);
    end();
}
END_TEST

START_TEST(held_channel_frees_shared_limits_and_resumes_by_itself)
{
    size_t bulk = begin_large_message();
    set_traffic("bulk", (tf_traffic){.unmetered_only = true});
    set_metered(true);
    publish("rival", 2, LARGE);
    size_t rival = subscribe("rival");
    AWAIT(s.got[rival] == 2 && s.receiver->parts.reserved == 0);
    ck_assert_uint_ge(tf_conn_get_backlog(s.sender).held, LARGE);
    for (size_t i = 0; i < TF_HUB_READS_MAX; i++) {
        ask_read("bulk");
    }
    pass(5);
    ask_read("alarm");
    expect_prompt_alarm("alarm");
    pass(5);
    ck_assert(s.counts[TF_CLIENT_ANSWER] == 1 && s.refusals == 0 && s.got[bulk] == 0);
    set_metered(false);
    AWAIT(s.got[bulk] == 1 && s.counts[TF_CLIENT_ANSWER] == 2);
    end();
}
END_TEST

START_TEST(held_messages_continue_after_each_gap)
{
    size_t bulk = begin_large_message();
    publish("bulk2", 1, LARGE); /* it waits for the reservation of the first */
    size_t second = subscribe("bulk2");
    set_traffic("bulk*", (tf_traffic){.unmetered_only = true});
    for (unsigned gaps = 0; s.got[bulk] + s.got[second] < 2; gaps++) {
        ck_assert_uint_lt(gaps, 30);
        set_metered(true);
        expect_prompt_alarm("alarm");
        pass(10);
        set_metered(false);
        pass(30);
    }
    ck_assert_uint_le(s.crossed, 2 * LARGE * 11 / 10);
    end();
}
END_TEST

START_TEST(reload_changes_the_class_of_a_running_subscription)
{
    begin(true);
    publish("a", 2000, 200);
    publish("b", 2000, 200);
    size_t a = subscribe("a");
    size_t b = subscribe("b");
    AWAIT(s.got[a] >= 300);
    ck_assert_uint_ge(s.got[b], 250);
    set_traffic("a", (tf_traffic){.priority = TF_PRIORITY_LOW});
    AWAIT(s.got[b] == 2000);
    ck_assert(s.got[a] > 360 && s.got[a] < 480);
    ck_assert_uint_le(s.crossed, (s.got[a] + s.got[b]) * 200 * 118 / 100);
    ck_assert_uint_gt(tf_conn_get_backlog(s.sender).waiting[TF_PRIORITY_LOW], 300000);
    end();
}
END_TEST

START_TEST(no_part_is_wasted_when_many_backlogs_compete_for_reservations)
{
    static const size_t sizes[] = {200, 1500, 4000};
    char name[32];
    size_t payload = 0;
    begin(true);
    for (unsigned i = 0; i < 24; i++) {
        (void)snprintf(name, sizeof(name), "x/%u", i);
        publish(name, 60000 / sizes[i % 3], sizes[i % 3]);
        payload += 60000;
    }
    tf_subscribe all = {.from = {TF_FROM_FIRST, 0}};
    ck_assert(tf_client_subscribe_pattern(s.cw.clients[SUBSCRIBER], s.cw.w.now, tf_slice_str("x/*"), &all) == TF_OK);
    AWAIT(s.counts[TF_CLIENT_ACTIVITY] == (size_t)8 * (300 + 40 + 15));
    ck_assert_uint_le(s.crossed, payload * 113 / 100);
    end();
}
END_TEST

START_TEST(live_channel_that_falls_behind_gets_only_its_share)
{
    begin(true);
    publish("old", 100, 5000);
    size_t old = subscribe("old");
    size_t live = subscribe("live");
    AWAIT(s.got[old] == 2);
    for (size_t i = 0; i < 100; i++) {
        publish("live", 1, 5000);
    }
    uint64_t old_before = s.got[old];
    uint64_t live_before = s.got[live];
    AWAIT(s.got[live] == live_before + 40);
    ck_assert_uint_ge(s.got[old], old_before + 35);
    end();
}
END_TEST

START_TEST(read_of_a_growing_channel_is_sent_once)
{
    begin(true);
    publish("bulk", 150, 200);
    ask_read("bulk");
    AWAIT(s.receiver->parts.reserved > 0);
    for (size_t i = 0; i < 200 && s.counts[TF_CLIENT_ANSWER] == 0; i++) {
        publish("bulk", 1, 200);
        step();
    }
    ck_assert(s.answer_bytes > (size_t)150 * 200 && s.crossed < s.answer_bytes * 11 / 10);
    end();
}
END_TEST

static tf_err send_part(tf_link *link, tf_part_type type, unsigned id, uint32_t value)
{
    uint8_t bytes[TF_PART_HEADER_MAX + 1];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_part_write_header(&w, &(tf_part_header){type, id, value});
    tf_wr_u8(&w, 0);
    return tf_link_send(link, s.cw.w.now, tf_slice_of(bytes, tf_wr_len(&w)));
}

START_TEST(unfinished_messages_cost_only_their_bytes_and_end_at_the_limit)
{
    begin(true);
    s.sender->parts.limit = 60 * LARGE;
    pass(1);
    size_t before = s.cw.w.heap.live_bytes;
    for (unsigned id = 0; id <= 60; id++) {
        ck_assert(s.cw.server->failures == 0 && s.cw.w.heap.live_bytes < before + LARGE / 2);
        ck_assert_int_eq(send_part(s.receiver->link, TF_PART_FIRST, id, LARGE), TF_OK);
        step();
    }
    ck_assert(s.cw.server->failures == 1 && s.cw.server->last_failure == TF_ERR_PEER_LIMIT);
    cw_end(&s.cw);
}
END_TEST

START_TEST(part_that_breaks_a_rule_ends_the_connection)
{
    static const struct {
        uint32_t limit;
        tf_part_header header;
        tf_err err;
    } cases[] = {{0, {TF_PART_FIRST, 0, 10}, TF_ERR_PEER_SYNTAX},
                 {PARTS_LIMIT, {TF_PART_FIRST, TF_PARTS_IDS, 10}, TF_ERR_PEER_SYNTAX},
                 {PARTS_LIMIT, {TF_PART_FIRST, 0, 0}, TF_ERR_PEER_LIMIT},
                 {PARTS_LIMIT, {TF_PART_FIRST, 0, TF_MESSAGE_MAX + 1}, TF_ERR_PEER_LIMIT},
                 {PARTS_LIMIT, {TF_PART_NEXT, 0, 0}, TF_ERR_PEER_STATE},
                 {PARTS_LIMIT, {TF_PART_LAST, 0, 2}, TF_ERR_PEER_SYNTAX}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const tf_part_header *header = &cases[i].header;
        begin(true);
        s.sender->parts.limit = cases[i].limit;
        ck_assert_int_eq(send_part(s.receiver->link, header->type, header->id, header->value), TF_OK);
        step();
        ck_assert_int_eq(s.cw.server->last_failure, cases[i].err);
        cw_end(&s.cw);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        alarms_and_new_channels_overtake_hundreds_of_backlogs,
        peer_without_parts_gets_whole_messages_and_prompt_alarms,
        alarm_overtakes_a_large_message,
        large_messages_take_turns_when_the_reservation_is_full,
        withdrawn_right_cancels_the_unfinished_message,
        backlog_excludes_the_parts_that_were_sent,
        unsubscribing_cancels_the_unfinished_message,
        trimmed_message_becomes_a_gap_although_its_parts_were_sent,
        held_channel_frees_shared_limits_and_resumes_by_itself,
        held_messages_continue_after_each_gap,
        reload_changes_the_class_of_a_running_subscription,
        no_part_is_wasted_when_many_backlogs_compete_for_reservations,
        live_channel_that_falls_behind_gets_only_its_share,
        read_of_a_growing_channel_is_sent_once,
        unfinished_messages_cost_only_their_bytes_and_end_at_the_limit,
        part_that_breaks_a_rule_ends_the_connection,
        NULL,
    };
    return tf_test_run("node/rpc scheduler", tests);
}
