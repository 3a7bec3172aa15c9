/* Messages whose bodies go ahead in the bulk sequence. A vehicle has a slow link to a hub, and a depot a fast one. */
#include "node/client/client_calls.h"
#include "node/mesh/mirror.h"
#include "proto/mp.h"
#include "tests/support/check_main.h"
#include "tests/unit/client_world.h"

#define PACKET 1280u /* crosses in each step and direction: 256 kbit/s */
#define STEP_MS 40u
#define SECOND (1000u / STEP_MS)
#define LARGE 500000u
#define MEDIUM 6000u
#define BACKLOG 60u
#define HEARD_MAX 64u

enum { DEPOT, VEHICLE };
enum { UP, DOWN };

/* A program whose object answers each call with as many bytes as the method's name says. */
typedef struct program {
    tf_rpc *rpc;
    tf_local object;
    tf_local other; /* the other program's object */
    size_t alarm;   /* channels */
    size_t bulk;
    size_t calls[HEARD_MAX]; /* their sizes */
    size_t call_count;
    size_t answers[HEARD_MAX];
    size_t answer_count;
    size_t rejections;
    tf_local unanswered;    /* the result of a call that mentioned an object */
    size_t calls_at_object; /* call_count when a promise became an object */
    size_t overloads;       /* calls that it has yet to refuse */
    uint64_t alarms;
    uint64_t last_seq; /* of the bulk channel */
    size_t counts[TF_CLIENT_ROOM + 1];
} program;

typedef struct scene {
    client_world cw;
    program programs[2];
    tf_conn *senders[2]; /* on the slow link, by direction */
    uint64_t crossed[2];
    bool is_cut[2];
    size_t steps;
} scene;

static scene s;

static tf_slice body_of(size_t len)
{
    static uint8_t body[LARGE + 251];
    for (size_t i = body[1] == 0 ? 0 : sizeof(body); i < sizeof(body); i++) {
        body[i] = (uint8_t)(i % 251);
    }
    return tf_slice_of(body + len % 251, len);
}

static void serve(program *p, const tf_app_event *call)
{
    char size[16] = "";
    if (call->ref_count > 0) {
        p->unanswered = call->result;
        return;
    }
    if (p->overloads > 0) {
        p->overloads--;
        ck_assert(tf_hub_reject(p->rpc, s.cw.w.now, call->result, tf_slice_str("overloaded"), tf_slice_str("")) ==
                  TF_OK);
        return;
    }
    ck_assert(tf_slice_eq(call->args, body_of(call->args.len)) && p->call_count < HEARD_MAX);
    p->calls[p->call_count++] = call->args.len;
    memcpy(size, call->method.data, call->method.len);
    tf_answer answer = {.promise = call->result, .kind = TF_RESOLUTION_DATA, .data = body_of(strtoul(size, NULL, 10))};
    ck_assert_int_eq(tf_hub_resolve(p->rpc, s.cw.w.now, &answer, 1), TF_OK);
}

static void hear(program *p, tf_client *client)
{
    for (tf_app_event event; tf_hub_next_app_event(p->rpc, &event);) {
        if (event.type == TF_APP_CALL) {
            serve(p, &event);
        } else if (event.type == TF_APP_SETTLED && event.ref_count == 1) { /* the lookup */
            p->other = event.refs[0].local;
            ck_assert_int_eq(tf_hub_hold(p->rpc, p->other, NULL), TF_OK);
        } else if (event.type == TF_APP_SETTLED && event.kind == TF_RESOLUTION_DATA) {
            ck_assert(tf_slice_eq(event.data, body_of(event.data.len)) && p->answer_count < HEARD_MAX);
            p->answers[p->answer_count++] = event.data.len;
        } else if (event.type == TF_APP_SETTLED && event.kind == TF_RESOLUTION_OBJECT) {
            p->calls_at_object = p->call_count;
        } else if (event.type == TF_APP_SETTLED) {
            p->rejections++;
        }
    }
    for (tf_client_event event; tf_client_next_event(client, &event);) {
        p->counts[event.type]++;
        if (event.type == TF_CLIENT_ACTIVITY) {
            ck_assert(tf_slice_eq(event.body, body_of(event.body.len)));
            *(event.channel == p->alarm ? &p->alarms : &p->last_seq) = event.seq;
        }
    }
}

static void move(size_t direction)
{
    uint8_t bytes[PACKET];
    size_t consumed = 0;
    tf_time now = s.cw.w.now;
    size_t len = s.is_cut[direction] ? 0 : tf_link_pull_stream(s.senders[direction]->link, now, bytes, sizeof(bytes));
    ck_assert(tf_link_recv_stream(s.senders[1 - direction]->link, now, tf_slice_of(bytes, len), &consumed) == TF_OK);
    s.crossed[direction] += len;
}

static void step(void)
{
    world *w = &s.cw.w;
    ck_assert_uint_lt(s.steps++, 5000);
    w->now += STEP_MS * TF_MS;
    w->wall_ms += STEP_MS;
    move(UP);
    move(DOWN);
    world_tick(w);
    world_settle(w);
    hear(&s.programs[DEPOT], s.cw.clients[DEPOT]);
    hear(&s.programs[VEHICLE], s.cw.clients[VEHICLE]);
}

#define AWAIT(condition)                                                                                               \
    while (!(condition)) {                                                                                             \
        step();                                                                                                        \
    }

static void pass(size_t steps)
{
    size_t until = s.steps + steps;
    AWAIT(s.steps == until);
}

static void ask_root(size_t who, const char *method, const char *name, const tf_mention *object)
{
    uint8_t bytes[32];
    tf_writer w;
    tf_local result = TF_LOCAL_NONE;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_mp_wr_map(&w, 1);
    tf_mp_wr_str(&w, tf_slice_str("name"));
    tf_mp_wr_str(&w, tf_slice_str(name));
    tf_router_send send = {.target = tf_hub_peer_root(s.cw.pairs[who]->end[0].conn),
                           .method = tf_slice_str(method),
                           .args = tf_slice_of(bytes, tf_wr_len(&w)),
                           .refs = object,
                           .ref_count = object == NULL ? 0 : 1,
                           .want_result = object == NULL};
    ck_assert_int_eq(tf_hub_call(s.programs[who].rpc, s.cw.w.now, &send, NULL, &result), TF_OK);
}

static void make_slow(world_pair *pair)
{
    for (size_t direction = UP; direction <= DOWN; direction++) {
        s.cw.pairs[VEHICLE]->end[direction].blocked = false;
        pair->end[direction].blocked = true; /* step() moves the bytes */
        s.senders[direction] = pair->end[direction].conn;
    }
}

static void begin(const tf_hub_config *config)
{
    memset(&s, 0, sizeof(s));
    cw_begin(&s.cw, 1, config);
    s.cw.w.timeouts = true;
    for (size_t who = DEPOT; who <= VEHICLE; who++) {
        program *p = &s.programs[who];
        s.cw.w.bulk = who == VEHICLE;
        (void)cw_client(&s.cw, NULL);
        cw_connect(&s.cw, who);
        p->rpc = tf_hub_rpc(s.cw.nodes[who]->hub);
        p->alarm = cw_open(&s.cw, who, "alarm");
        p->bulk = cw_open(&s.cw, who, "bulk");
        cw_subscribe(&s.cw, who, p->alarm, TF_FROM_FIRST, 0, true);
        ck_assert_int_eq(tf_hub_object_new(p->rpc, NULL, &p->object), TF_OK);
        ask_root(who, "publish", who == DEPOT ? "depot" : "vehicle", &(tf_mention){p->object, TF_REF_OBJECT});
    }
    make_slow(s.cw.pairs[VEHICLE]);
    pass(SECOND);
    ask_root(DEPOT, "lookup", "vehicle", NULL);
    ask_root(VEHICLE, "lookup", "depot", NULL);
    pass(SECOND);
}

static void end(void)
{
    pass(SECOND);
    ck_assert_uint_eq(s.cw.server->failures + s.cw.nodes[VEHICLE]->failures, 0);
    ck_assert(!tf_conn_is_transferring(s.senders[UP]) && !tf_conn_is_transferring(s.senders[DOWN]));
    tf_mirrors_free(s.cw.server->hub);
    cw_end(&s.cw);
}

static tf_err try_call(size_t who, size_t len, size_t answer_len, tf_local *result)
{
    char method[24];
    (void)snprintf(method, sizeof(method), "%zu", answer_len);
    tf_router_send send = {
        .target = s.programs[who].other, .method = tf_slice_str(method), .args = body_of(len), .want_result = true};
    return tf_hub_call(s.programs[who].rpc, s.cw.w.now, &send, NULL, result);
}

static tf_local call(size_t who, size_t len, size_t answer_len)
{
    tf_local result = TF_LOCAL_NONE;
    ck_assert_int_eq(try_call(who, len, answer_len, &result), TF_OK);
    return result;
}

static void publish(size_t who, size_t channel, size_t len)
{
    ck_assert_int_eq(tf_client_send(s.cw.clients[who], s.cw.w.now, channel, &(tf_send){.body = body_of(len)}), TF_OK);
}

static void publish_backlog(size_t who)
{
    for (size_t seq = 1; seq <= BACKLOG; seq++) {
        publish(who, s.programs[who].bulk, MEDIUM + seq);
    }
}

static void expect_alarm_within_a_second(size_t from)
{
    size_t before = s.steps;
    uint64_t seq = store_head(s.cw.server, "alarm") + 1;
    publish(from, s.programs[from].alarm, 1);
    AWAIT(s.programs[1 - from].alarms == seq);
    ck_assert_uint_le(s.steps - before, SECOND);
}

static bool has_deferred(size_t direction)
{
    return !tf_list_is_empty(&s.senders[direction]->pacing.unacked);
}

START_TEST(alarms_overtake_large_calls_and_answers_which_keep_their_order)
{
    for (size_t who = DEPOT; who <= VEHICLE; who++) {
        const program *caller = &s.programs[who];
        const program *callee = &s.programs[1 - who];
        begin(NULL);
        (void)call(who, LARGE, LARGE - 1);
        (void)call(who, 1, 2);
        (void)call(who, MEDIUM, MEDIUM + 1);
        while (caller->answer_count < 3) {
            expect_alarm_within_a_second(DEPOT);
            expect_alarm_within_a_second(VEHICLE);
        }
        ck_assert(callee->calls[0] == LARGE && callee->calls[1] == 1 && callee->calls[2] == MEDIUM);
        ck_assert(caller->answers[0] == LARGE - 1 && caller->answers[1] == 2 && caller->answers[2] == MEDIUM + 1);
        ck_assert_uint_le(s.crossed[UP] + s.crossed[DOWN], 2 * LARGE + LARGE / 5);
        end();
    }
}
END_TEST

START_TEST(lone_message_does_not_wait_for_the_ack_of_its_body)
{
    begin(NULL);
    s.is_cut[DOWN] = true;
    publish(VEHICLE, s.programs[VEHICLE].bulk, MEDIUM / 2);
    pass(SECOND / 2);
    ck_assert(store_head(s.cw.server, "bulk") == 1 && tf_link_bulk_next(s.senders[UP]->link) > 0);
    s.is_cut[DOWN] = false;
    end();
}
END_TEST

START_TEST(revocation_rejects_waiting_calls_and_stops_their_bytes)
{
    size_t count = 0;
    tf_local result = TF_LOCAL_NONE;
    begin(NULL);
    for (; try_call(VEHICLE, LARGE, 0, &result) != TF_ERR_AGAIN; count++) {
        ck_assert_uint_lt(count, 20);
    }
    pass(SECOND);
    expect_alarm_within_a_second(VEHICLE);
    tf_hub_object_free(s.programs[DEPOT].rpc, s.cw.w.now, s.programs[DEPOT].object);
    AWAIT(s.programs[VEHICLE].rejections == count);
    ck_assert(count > 8 && s.crossed[UP] < LARGE / 4);
    end();
}
END_TEST

static void call_within(size_t who, size_t len, tf_time timeout, bool want_result)
{
    tf_local result = TF_LOCAL_NONE;
    const tf_router_send send = {.target = s.programs[who].other,
                                 .method = tf_slice_str("0"),
                                 .args = body_of(len),
                                 .deadline = s.cw.w.now + timeout,
                                 .want_result = want_result};
    ck_assert_int_eq(tf_hub_call(s.programs[who].rpc, s.cw.w.now, &send, NULL, &result), TF_OK);
}

/* Only this call starts, and little else crosses the link before it. */
static void expect_prompt_call(size_t who)
{
    const uint64_t crossed = s.crossed[UP] + s.crossed[DOWN];
    call_within(who, 1, 2 * TF_SECOND, true);
    pass((size_t)2 * SECOND);
    ck_assert_uint_eq(s.programs[who].answer_count, 1);
    ck_assert_uint_eq(s.programs[1 - who].call_count, 1);
    ck_assert_uint_lt(s.crossed[UP] + s.crossed[DOWN] - crossed, 40000);
}

START_TEST(expired_calls_stop_their_bytes_at_the_caller_and_at_the_relay)
{
    for (size_t who = DEPOT; who <= VEHICLE; who++) {
        begin(NULL);
        call_within(who, LARGE, 3 * TF_SECOND, true);
        call_within(who, LARGE, 2 * TF_SECOND, false);
        call_within(who, LARGE, TF_SECOND, true);
        pass((size_t)2 * SECOND);
        ck_assert_uint_eq(s.programs[who].rejections, 1);
        pass(SECOND);
        expect_prompt_call(who);
        ck_assert_uint_eq(s.programs[who].rejections, 2);
        end();
    }
}
END_TEST

START_TEST(calls_of_any_size_that_expire_in_an_outage_are_not_sent_after_it)
{
    static const size_t sizes[] = {400, 1000, 2000, MEDIUM, 30000};
    for (size_t i = 0; i < 2 * sizeof(sizes) / sizeof(sizes[0]); i++) {
        const size_t who = i % 2;
        begin(NULL);
        call_within(who, 1, TF_SECOND, false); /* the nodes measure each other's clocks */
        pass(SECOND);
        s.programs[1 - who].call_count = 0;
        s.is_cut[UP] = s.is_cut[DOWN] = true;
        for (size_t count = 0; count < 100; count++) {
            call_within(who, sizes[i / 2], TF_SECOND, true);
            pass(SECOND / 5);
        }
        pass(SECOND);
        s.is_cut[UP] = s.is_cut[DOWN] = false;
        expect_prompt_call(who);
        ck_assert_uint_eq(s.programs[who].rejections, 100);
        end();
    }
}
END_TEST

START_TEST(congestion_at_the_start_does_not_shorten_later_timeouts)
{
    for (size_t who = DEPOT; who <= VEHICLE; who++) {
        const size_t back = who == DEPOT ? UP : DOWN;
        begin(NULL);
        call_within(who, 1, 60 * TF_SECOND, false); /* the nodes measure each other's clocks */
        for (size_t round = 0; round < 3; round++) {
            s.is_cut[back] = true;
            pass((size_t)3 * SECOND);
            s.is_cut[back] = false;
            step();
        }
        pass((size_t)12 * SECOND); /* a keepalive shows the new round trip */
        s.programs[1 - who].call_count = 0;
        expect_prompt_call(who);
        end();
    }
}
END_TEST

START_TEST(cancelled_call_stops_its_bytes)
{
    begin(NULL);
    const tf_local result = call(VEHICLE, LARGE, 0);
    pass(SECOND);
    ck_assert(tf_client_cancel_call(s.cw.clients[VEHICLE], s.cw.w.now, result));
    expect_prompt_call(VEHICLE);
    ck_assert_uint_eq(s.programs[VEHICLE].rejections, 1);
    end();
}
END_TEST

START_TEST(answer_stops_when_its_caller_gives_up)
{
    begin(NULL);
    tf_local result = call(DEPOT, 1, LARGE);
    (void)call(DEPOT, 1, 2);
    AWAIT(s.crossed[UP] > LARGE / 20);
    tf_hub_release(s.programs[DEPOT].rpc, s.cw.w.now, result);
    AWAIT(s.programs[DEPOT].answer_count == 1);
    ck_assert(s.programs[DEPOT].answers[0] == 2 && s.crossed[UP] < LARGE / 4);
    end();
}
END_TEST

START_TEST(waiting_call_does_not_overtake_one_that_was_refused_as_overloaded)
{
    begin(NULL);
    s.programs[DEPOT].overloads = 1;
    (void)call(VEHICLE, 1, 0);
    (void)call(VEHICLE, LARGE, 0);
    AWAIT(s.programs[VEHICLE].rejections + s.programs[VEHICLE].answer_count == 2);
    ck_assert_uint_eq(s.programs[DEPOT].call_count, 0);
    end();
}
END_TEST

START_TEST(waiting_calls_are_flushed_before_a_close)
{
    begin(NULL);
    (void)call(VEHICLE, LARGE / 10, 0);
    (void)call(VEHICLE, 1, 0);
    pass(5);
    tf_conn_stop_deferring(s.senders[UP]);
    step();
    ck_assert(!tf_router_has_deferred(s.programs[VEHICLE].rpc->router, s.programs[VEHICLE].other));
    AWAIT(s.programs[DEPOT].call_count == 2);
    ck_assert_uint_eq(s.programs[DEPOT].calls[1], 1);
    end();
}
END_TEST

START_TEST(sends_whose_bodies_are_ahead_do_not_overtake_a_refused_one)
{
    begin(&(tf_hub_config){.rate_bytes = 3 * MEDIUM, .commit_bytes_per_peer = 3 * MEDIUM});
    publish_backlog(VEHICLE);
    AWAIT(s.programs[VEHICLE].counts[TF_CLIENT_ACK] == BACKLOG);
    ck_assert_uint_gt(s.cw.server->hub->rpc.refused[TF_REFUSAL_RATE_LIMITED], 0);
    for (uint64_t seq = 1; seq <= BACKLOG; seq++) {
        ck_assert(tf_slice_eq(store_read(s.cw.server, "bulk", seq).body, body_of(MEDIUM + seq)));
    }
    end();
}
END_TEST

static bool serves(const tf_conn *conn)
{
    (void)conn;
    return true;
}

START_TEST(forwarded_sends_do_not_overtake_a_refused_one)
{
    world *w = &s.cw.w;
    begin(NULL);
    world_node *home =
        world_add(w, true, &(tf_hub_config){.rate_bytes = 3 * MEDIUM, .commit_bytes_per_peer = 3 * MEDIUM});
    tf_home_rule rule = {tf_slice_str("far"), &home->id};
    ck_assert_int_eq(tf_mirrors_set(s.cw.server->hub, w->now, &rule, 1, serves), TF_OK);
    w->relay = true;
    make_slow(world_connect(w, s.cw.server, home, 77));
    s.programs[DEPOT].bulk = cw_open(&s.cw, DEPOT, "far");
    publish_backlog(DEPOT);
    AWAIT(s.programs[DEPOT].counts[TF_CLIENT_ACK] == BACKLOG && store_head(s.cw.server, "far") == BACKLOG);
    ck_assert_uint_gt(home->hub->rpc.refused[TF_REFUSAL_RATE_LIMITED], 0);
    for (uint64_t seq = 1; seq <= BACKLOG; seq++) {
        ck_assert(tf_slice_eq(store_read(home, "far", seq).body, body_of(MEDIUM + seq)));
    }
    end();
}
END_TEST

START_TEST(call_that_returns_through_a_relay_precedes_the_resolution_of_its_target)
{
    program *vehicle = &s.programs[VEHICLE];
    const program *depot = &s.programs[DEPOT];
    begin(NULL);
    tf_router_send send = {.target = vehicle->other,
                           .method = tf_slice_str("0"),
                           .refs = &(tf_mention){vehicle->object, TF_REF_OBJECT},
                           .ref_count = 1,
                           .want_result = true};
    ck_assert_int_eq(tf_hub_call(vehicle->rpc, s.cw.w.now, &send, NULL, &vehicle->other), TF_OK);
    (void)call(VEHICLE, LARGE / 10, 0);
    pass((size_t)5 * SECOND);
    tf_answer answer = {
        .promise = depot->unanswered, .kind = TF_RESOLUTION_OBJECT, .object = {depot->other, TF_REF_OBJECT}};
    ck_assert_int_eq(tf_hub_resolve(depot->rpc, s.cw.w.now, &answer, 1), TF_OK);
    AWAIT(vehicle->answer_count == 1);
    ck_assert_uint_eq(vehicle->calls_at_object, 1);
    end();
}
END_TEST

START_TEST(withdrawn_right_cancels_deliveries_whose_bodies_are_ahead)
{
    const program *vehicle = &s.programs[VEHICLE];
    begin(NULL);
    publish_backlog(DEPOT);
    cw_subscribe(&s.cw, VEHICLE, vehicle->bulk, TF_FROM_FIRST, 0, true);
    AWAIT(vehicle->last_seq > 5 && has_deferred(DOWN) && tf_link_main_unacked(s.senders[DOWN]->link) == 0);
    uint64_t last = vehicle->last_seq;
    tf_hub_rule rule = {tf_slice_str("alarm"), {true, NULL, 0}, {true, NULL, 0}};
    ck_assert_int_eq(tf_hub_set_rights(s.cw.server->hub, s.cw.w.now, &rule, 1), TF_OK);
    ck_assert(tf_hub_has_withdrawn_output(s.senders[DOWN]));
    AWAIT(vehicle->counts[TF_CLIENT_ENDED] == 1);
    ck_assert_uint_eq(vehicle->last_seq, last);
    end();
}
END_TEST

START_TEST(own_ack_that_overtakes_deliveries_leaves_no_hole)
{
    const program *vehicle = &s.programs[VEHICLE];
    begin(NULL);
    cw_subscribe(&s.cw, VEHICLE, vehicle->bulk, TF_FROM_FIRST, 0, false);
    (void)call(DEPOT, LARGE, 0); /* keeps the link busy */
    pass(SECOND);
    publish(DEPOT, s.programs[DEPOT].bulk, LARGE / 10);
    AWAIT(has_deferred(DOWN));
    s.is_cut[DOWN] = true;
    publish(VEHICLE, vehicle->bulk, 1);
    AWAIT(store_head(s.cw.server, "bulk") == 2);
    s.is_cut[DOWN] = false;
    publish(DEPOT, s.programs[DEPOT].bulk, 2);
    AWAIT(vehicle->last_seq == 3 && vehicle->call_count == 1);
    ck_assert_uint_eq(vehicle->counts[TF_CLIENT_GAP], 0);
    end();
}
END_TEST

START_TEST(body_or_join_that_breaks_a_rule_ends_the_connection)
{
    static const struct {
        const char *bytes;
        size_t len;
        bool is_bulk;
        tf_err err;
    } cases[] = {{"\xc1\x05\x02x", 4, true, TF_ERR_PEER_STATE},
                 {"\xc1\x06\x01", 3, true, TF_ERR_PEER_STATE},
                 {"\xc1\x05\x00", 3, true, TF_ERR_PEER_SYNTAX},
                 {"\x93\x05\xc0\x00", 4, true, TF_ERR_PEER_SYNTAX},
                 {"\xc1\x05\x00x", 4, false, TF_ERR_PEER_SYNTAX},
                 {"\xc1\x07\x00\x01\x00x", 6, false, TF_ERR_PEER_STATE},
                 {"\xc1\x07\x00\x02\x02x", 6, false, TF_ERR_PEER_SYNTAX},
                 {"\xc1\x07\x00\x80\x10\x00\x00\x00x", 9, false, TF_ERR_PEER_LIMIT}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        begin(NULL);
        tf_link *link = s.senders[UP]->link;
        tf_slice bytes = tf_slice_of(cases[i].bytes, cases[i].len);
        ck_assert_int_eq(tf_link_send_bulk(link, s.cw.w.now, tf_slice_of("\xc1\x05\x00xy", 5)), TF_OK);
        ck_assert_int_eq((cases[i].is_bulk ? tf_link_send_bulk : tf_link_send)(link, s.cw.w.now, bytes), TF_OK);
        AWAIT(s.cw.server->failures == 1);
        ck_assert_int_eq(s.cw.server->last_failure, cases[i].err);
        cw_end(&s.cw);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        alarms_overtake_large_calls_and_answers_which_keep_their_order,
        lone_message_does_not_wait_for_the_ack_of_its_body,
        revocation_rejects_waiting_calls_and_stops_their_bytes,
        expired_calls_stop_their_bytes_at_the_caller_and_at_the_relay,
        calls_of_any_size_that_expire_in_an_outage_are_not_sent_after_it,
        congestion_at_the_start_does_not_shorten_later_timeouts,
        cancelled_call_stops_its_bytes,
        answer_stops_when_its_caller_gives_up,
        waiting_call_does_not_overtake_one_that_was_refused_as_overloaded,
        waiting_calls_are_flushed_before_a_close,
        sends_whose_bodies_are_ahead_do_not_overtake_a_refused_one,
        forwarded_sends_do_not_overtake_a_refused_one,
        call_that_returns_through_a_relay_precedes_the_resolution_of_its_target,
        withdrawn_right_cancels_deliveries_whose_bodies_are_ahead,
        own_ack_that_overtakes_deliveries_leaves_no_hole,
        body_or_join_that_breaks_a_rule_ends_the_connection,
        NULL,
    };
    return tf_test_run("node/rpc pacing", tests);
}
