/* Which changes wait for the next commit at a hub with many connections, or with a slow disk. */
#include "node/base/bridge_id.h"
#include "node/hub/hub_commit.h"
#include "tests/support/check_main.h"
#include "tests/unit/raw_room.h"

enum { PAUSE_MS = 300, SYNC_MS = 20, SPAN_MS = TF_HUB_PACE_SPAN / TF_MS };

static tf_local push(setup *s, uint64_t seq)
{
    char id[TF_CLIENT_ID_MAX + 1] = "";
    (void)tf_bridge_id_make((tf_bridge_source){.seq = seq, .time_ms = 1}, NULL, 0, (uint8_t *)id);
    const tf_local promise = raw_send(s->raw, id, "reading");
    raw_settle(s->raw);
    return promise;
}

/* `raw` is a bridge, and `other` is a program. The other connections are only counted. */
static void begin_crowd(setup *s, const tf_hub_config *config)
{
    begin_with(s, config);
    s->other = in_room(s, 12);
    raw_pair(s->raw)->end[1].conn->has_bridges = true;
    raw_pair(s->raw)->end[1].conn->config.link.ride = true;
    s->node->hub->rpc.conn_count = TF_HUB_PACE_CONNECTIONS;
    world_pass(&s->w, PAUSE_MS);
}

static void end_crowd(setup *s)
{
    s->node->hub->rpc.conn_count = 2;
    end(s);
}

static unsigned wait_ms(raw_peer *raw, tf_local promise)
{
    unsigned ms = 0;
    for (raw_settle(raw); raw_find(raw, promise) == NULL && ms < PAUSE_MS; raw_settle(raw)) {
        world_pass(raw->w, 1);
        ms++;
    }
    ck_assert_str_eq(raw_outcome(raw, promise), "acked");
    return ms;
}

static void commit_at_once(setup *s, unsigned number)
{
    ck_assert_uint_eq(wait_ms(s->other, raw_send_numbered(s->other, number)), 0);
}

START_TEST(lone_push_waits_only_after_a_recent_commit)
{
    setup s;
    begin_crowd(&s, NULL);
    ck_assert_uint_eq(wait_ms(s.raw, push(&s, 1)), 0);
    world_pass(&s.w, PAUSE_MS);
    commit_at_once(&s, 1);
    const tf_local promise = push(&s, 2);
    ck_assert_uint_eq(tf_hub_deadline(s.node->hub), s.w.now + TF_HUB_PACE_SPAN);
    ck_assert_uint_eq(wait_ms(s.raw, promise), SPAN_MS);
    ck_assert_uint_gt(tf_hub_deadline(s.node->hub), s.w.now);
    end_crowd(&s);
}
END_TEST

START_TEST(sender_at_window_one_never_waits)
{
    setup s;
    begin_crowd(&s, NULL);
    for (unsigned seq = 1; seq <= 3; seq++) {
        ck_assert_uint_eq(wait_ms(s.raw, push(&s, seq)), 0);
    }
    commit_at_once(&s, 1);
    world_pass(&s.w, PAUSE_MS);
    commit_at_once(&s, 2);
    const tf_local held = push(&s, 4);
    ck_assert_str_eq(raw_outcome(s.raw, held), "waiting");
    commit_at_once(&s, 3);
    ck_assert_uint_eq(wait_ms(s.raw, held), 0);
    end_crowd(&s);
}
END_TEST

START_TEST(wait_depends_on_priority_crowd_and_store)
{
    const struct {
        tf_priority priority;
        size_t connections;
        unsigned commit_ms;
        unsigned wait_ms;
    } rows[] = {{TF_PRIORITY_HIGH, TF_HUB_PACE_CONNECTIONS, 0, 0},
                {TF_PRIORITY_NORMAL, TF_HUB_PACE_CONNECTIONS - 1, 0, 0},
                {TF_PRIORITY_NORMAL, TF_HUB_PACE_CONNECTIONS, 2, SPAN_MS - 4},
                {TF_PRIORITY_NORMAL, TF_HUB_PACE_CONNECTIONS, 30, 0}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        setup s;
        tf_traffic_rule rule = {tf_slice_str("room"), {.priority = rows[i].priority}, .has_priority = true};
        const tf_traffic_rules rules = {.list = &rule, .count = 1};
        begin_crowd(&s, &(tf_hub_config){.traffic = &rules});
        s.node->hub->rpc.conn_count = rows[i].connections;
        s.node->stub.hold = true;
        const tf_local first = raw_send_numbered(s.other, 1);
        raw_settle(s.other);
        world_pass(&s.w, rows[i].commit_ms);
        s.node->stub.hold = false;
        stub_release(&s.node->stub);
        ck_assert_uint_eq(wait_ms(s.other, first), 0);
        ck_assert_uint_eq(wait_ms(s.raw, push(&s, 1)), rows[i].wait_ms);
        end_crowd(&s);
    }
}
END_TEST

START_TEST(push_that_is_or_may_be_urgent_at_its_sender_never_waits)
{
    const struct {
        bool ride;
        uint64_t urgent;
        unsigned wait_ms;
    } rows[] = {{true, 0, SPAN_MS}, {true, 1, 0}, {false, 0, 0}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        setup s;
        raw_args args;
        begin_crowd(&s, NULL);
        raw_pair(s.raw)->end[1].conn->config.link.ride = rows[i].ride;
        s.node->hub->store = s.node->stub.inner; /* the stub keeps no positions */
        const tf_push_claim claim = {.source = 1, .next = 1, .urgent = rows[i].urgent};
        tf_args_open_write(raw_begin(&args), &(tf_args_open){.channel = tf_slice_str("room"), .push = claim});
        const raw_answer *opened = raw_find(s.raw, raw_ask(s.raw, raw_root(s.raw), "open", &args));
        TF_ASSERT(opened != NULL);
        s.raw->channel = opened->ref;
        commit_at_once(&s, 1);
        ck_assert_uint_eq(wait_ms(s.raw, push(&s, 1)), rows[i].wait_ms);
        end_crowd(&s);
    }
}
END_TEST

START_TEST(cursor_waits_only_if_its_subscriber_keeps_up)
{
    setup s;
    begin_crowd(&s, NULL);
    const tf_args_subscribe args = {.from = {TF_FROM_FIRST, 0}, .echo = true, .durable = tf_slice_str("backend")};
    raw_sub sub = raw_subscribe(s.other, &args);
    commit_at_once(&s, 1);
    ck_assert_uint_eq(wait_ms(s.raw, push(&s, 1)), SPAN_MS);
    ck_assert_uint_eq(wait_ms(s.other, raw_confirm(&sub, sub.start.epoch, 2)), 0);
    ck_assert_uint_eq(wait_ms(s.other, raw_confirm(&sub, sub.start.epoch, 3)), SPAN_MS);
    end_crowd(&s);
}
END_TEST

static void send_many(raw_peer *raw, unsigned count, size_t bytes)
{
    static const uint8_t body[TF_BODY_MAX];
    static unsigned number;
    for (unsigned i = 0; i < count; i++) {
        char id[32];
        (void)snprintf(id, sizeof(id), "m-%u", number++);
        (void)raw_send_origin(raw, id, tf_slice_of(body, bytes), NULL);
        raw_settle(raw);
    }
}

static void finish_commit(setup *s, unsigned ms)
{
    world_pass(&s->w, ms);
    ck_assert(stub_release(&s->node->stub));
    raw_settle(s->raw);
}

static size_t group_size(const setup *s)
{
    return s->node->stub.group == NULL ? 0 : s->node->stub.group->count;
}

/* `raw` replaces its window of 8 at once after each commit. The store is left with a whole window. */
static void begin_prompt(setup *s, const tf_hub_config *config)
{
    begin_with(s, config);
    s->other = raw_new(&s->w, s->node, 12);
    raw_open(s->other, "other");
    s->node->stub.hold = true;
    send_many(s->raw, 8, 1);
    for (unsigned i = 0; i < 16; i++) {
        const unsigned acked = (unsigned)group_size(s);
        finish_commit(s, SYNC_MS);
        send_many(s->raw, acked, 1);
    }
    ck_assert_uint_eq(group_size(s), 8);
}

static void end_held(setup *s)
{
    (void)stub_release(&s->node->stub);
    end(s);
}

START_TEST(slow_commit_waits_for_a_prompt_sender_up_to_half_a_sync)
{
    setup s;
    begin_prompt(&s, NULL);
    finish_commit(&s, SYNC_MS);
    send_many(s.raw, 7, 1);
    ck_assert_uint_le(tf_hub_deadline(s.node->hub), s.w.now + SYNC_MS * TF_MS / 2);
    world_pass(&s.w, SYNC_MS / 2 - 1);
    ck_assert_uint_eq(group_size(&s), 0);
    world_pass(&s.w, 1);
    ck_assert_uint_eq(group_size(&s), 7);
    end_held(&s);
}
END_TEST

START_TEST(high_priority_and_backlog_do_not_wait_for_a_prompt_sender)
{
    const struct {
        tf_priority priority;
        unsigned count;
        size_t bytes;
        bool waits;
    } rows[] = {
        {TF_PRIORITY_NORMAL, 1, 1, true}, {TF_PRIORITY_HIGH, 1, 1, false}, {TF_PRIORITY_NORMAL, 20, 60000, false}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        for (unsigned during_commit = 0; during_commit < 2; during_commit++) {
            setup s;
            tf_traffic_rule rule = {tf_slice_str("other"), {.priority = rows[i].priority}, .has_priority = true};
            const tf_traffic_rules rules = {.list = &rule, .count = 1};
            begin_prompt(&s, &(tf_hub_config){.traffic = &rules});
            send_many(s.other, during_commit ? rows[i].count : 0, rows[i].bytes);
            finish_commit(&s, SYNC_MS);
            send_many(s.other, during_commit ? 0 : rows[i].count, rows[i].bytes);
            ck_assert_msg((group_size(&s) == 0) == rows[i].waits, "row %zu", i);
            end_held(&s);
        }
    }
}
END_TEST

START_TEST(commit_does_not_wait_for_a_sender_that_leaves_or_asks_for_another_change)
{
    for (unsigned leaves = 0; leaves < 2; leaves++) {
        setup s;
        raw_args args;
        begin_prompt(&s, NULL);
        finish_commit(&s, SYNC_MS);
        send_many(s.other, 1, 1);
        ck_assert_uint_eq(group_size(&s), 0);
        if (leaves) {
            world_disconnect(&s.w, raw_pair(s.raw));
        } else {
            tf_args_open_write(raw_begin(&args), &(tf_args_open){.channel = tf_slice_str("new")});
            (void)raw_ask(s.raw, raw_root(s.raw), "open", &args);
        }
        raw_settle(s.other);
        ck_assert_uint_gt(group_size(&s), 0);
        end_held(&s);
    }
}
END_TEST

START_TEST(groups_are_large_only_while_commits_are_slow)
{
    enum { COUNT = TF_HUB_GROUP_OPS + 1 };
    setup s;
    begin_prompt(&s, &(tf_hub_config){.max_in_flight = 2 * COUNT});
    send_many(s.other, COUNT, 1);
    finish_commit(&s, SYNC_MS);
    world_pass(&s.w, 1);
    ck_assert_uint_eq(group_size(&s), COUNT);
    send_many(s.other, COUNT, 1);
    finish_commit(&s, 0);
    ck_assert_uint_eq(group_size(&s), TF_HUB_GROUP_OPS);
    end_held(&s);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {lone_push_waits_only_after_a_recent_commit,
                                  sender_at_window_one_never_waits,
                                  wait_depends_on_priority_crowd_and_store,
                                  cursor_waits_only_if_its_subscriber_keeps_up,
                                  push_that_is_or_may_be_urgent_at_its_sender_never_waits,
                                  slow_commit_waits_for_a_prompt_sender_up_to_half_a_sync,
                                  high_priority_and_backlog_do_not_wait_for_a_prompt_sender,
                                  commit_does_not_wait_for_a_sender_that_leaves_or_asks_for_another_change,
                                  groups_are_large_only_while_commits_are_slow,
                                  NULL};
    return tf_test_run("node/hub pace", tests);
}
