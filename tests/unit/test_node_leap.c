/* When a source leaps and rests. Its seqs are the writer's, and its first message is known. */
#include "node/bridge/leap.h"
#include "tests/support/check_main.h"

#define EPOCH 7u
#define PART 1000000u
#define LINE 60u
#define START (100 * TF_SECOND)

typedef struct situation {
    uint64_t size;       /* of the known message */
    uint64_t taken_size; /* of the target's last one */
    uint64_t position;
    uint64_t head;
    bool is_relieved;
    bool is_racing; /* the target has moved since the source subscribed */
    tf_leap_step expected;
} situation;

typedef struct rig {
    tf_merge merge;
    tf_leap_outlook outlook;
    tf_leap leap;
} rig;

static const situation outrun = {PART, PART, 1, 100, true, true, TF_LEAP_REST};
static const situation level = {2000, 2000, 1, 1000, true, true, TF_LEAP_REST}; /* both share a slow link */
static const situation late_keeper = {2000, 2000, 1000, 1, true, false, TF_LEAP_REST};
static const situation trailing = {PART, LINE, 100, 1, true, false, TF_LEAP_REST};
static const situation returning = {PART, PART, 8, 8, true, false, TF_LEAP_LAND};

static void subscribe(rig *r, uint64_t head)
{
    tf_leap_opened(&r->leap);
    tf_leap_subscribed(&r->leap, &r->outlook, EPOCH, 2, head);
}

static void offer_known(rig *r, uint64_t seq, uint64_t size)
{
    tf_leap_known(&r->leap, &r->outlook, &(tf_leap_message){seq, {seq, seq}, size}, true);
}

static void enter(rig *r, const situation *s)
{
    *r = (rig){.outlook = {&r->merge, START, s->head >= s->position, s->is_relieved, s->is_racing ? START : START - 1,
                           s->taken_size, false}};
    tf_merge_init(&r->merge);
    tf_merge_set_tail(&r->merge, (tf_place){s->position, s->position});
    subscribe(r, s->head);
    offer_known(r, 1, s->size);
    if (r->leap.must_reopen) {
        subscribe(r, s->head);
    }
    ck_assert_int_eq(r->leap.step, s->expected);
}

START_TEST(leap_does_not_rest_before_a_chat_line)
{
    static const situation rows[] = {
        {LINE, LINE, 100, 200, true, true, TF_LEAP_NONE},     /* a short history */
        {LINE, LINE, 50000, 50100, true, true, TF_LEAP_LAND}, /* the end of a long one */
        {PART, PART, 8, 8, true, true, TF_LEAP_LAND},         /* the file is complete */
        {PART, PART, 8, 9, true, true, TF_LEAP_LAND},         /* a line follows it */
        {PART, LINE, 9, 20, true, true, TF_LEAP_LAND},        /* several do */
        {PART, PART, 8, 20, true, false, TF_LEAP_LAND},       /* the supplier may hang */
        {PART, PART, 8, 20, false, true, TF_LEAP_LAND},       /* it is away */
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        rig r;
        enter(&r, &rows[i]);
    }
}
END_TEST

/* Returns the length of the rest. */
static tf_time rest(const situation *s, bool has_progress)
{
    rig r;
    enter(&r, s);
    while (r.leap.step == TF_LEAP_REST) {
        r.outlook.now = tf_leap_deadline(&r.leap, &r.outlook);
        r.outlook.taken_at = has_progress ? r.outlook.now : r.outlook.taken_at;
        subscribe(&r, s->head);
    }
    return r.outlook.now - START;
}

START_TEST(leap_rests_for_a_limited_time)
{
    ck_assert_uint_eq(rest(&outrun, false), TF_LEAP_STILL);
    ck_assert_uint_eq(rest(&trailing, false), TF_LEAP_STILL);
    ck_assert_uint_eq(rest(&level, false), TF_LEAP_STILL_SMALL);
    ck_assert_uint_eq(rest(&late_keeper, false), TF_LEAP_STILL);
    ck_assert_uint_eq(rest(&outrun, true), TF_LEAP_REST_MAX);
}
END_TEST

START_TEST(leap_ends_its_rest_as_soon_as_the_backlog_has_arrived)
{
    rig r;
    enter(&r, &outrun);
    tf_merge_set_tail(&r.merge, (tf_place){outrun.head, outrun.head});
    ck_assert_uint_eq(tf_leap_deadline(&r.leap, &r.outlook), START);
    subscribe(&r, outrun.head);
    ck_assert(r.leap.step == TF_LEAP_LAND && r.leap.to_seq == outrun.head);
}
END_TEST

START_TEST(leap_ends_the_rest_of_a_keeper_that_has_something_new)
{
    rig r;
    enter(&r, &trailing);
    r.outlook.taken_at = START;
    r.outlook.taken_size = PART;
    subscribe(&r, trailing.position);
    ck_assert_int_eq(r.leap.step, TF_LEAP_REST);
    subscribe(&r, trailing.position + 5);
    ck_assert_int_eq(r.leap.step, TF_LEAP_LAND);
}
END_TEST

START_TEST(leap_rests_a_replaced_keeper_only_while_the_writer_is_connected)
{
    static const situation replaced = {PART, PART, 100, 1, false, false, TF_LEAP_NONE};
    rig r;
    enter(&r, &replaced);
    r.outlook.has_writer = true;
    offer_known(&r, 2, PART);
    subscribe(&r, 3);
    ck_assert_int_eq(r.leap.step, TF_LEAP_REST);
}
END_TEST

START_TEST(leap_prefers_a_keeper_only_if_it_had_the_last_large_message_first)
{
    static const struct {
        uint64_t head; /* of the keeper, while the target had one message */
        uint64_t position;
        uint64_t size;
        bool is_level;
    } rows[] = {
        {2, 2, PART, true},
        {1, 2, PART, false}, /* it gets the messages later than the target */
        {2, 3, PART, false}, /* its way to the target is slow */
        {2, 2, LINE, false},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        rig r = {.outlook = {.merge = &r.merge, .now = START}};
        tf_merge_init(&r.merge);
        tf_merge_set_tail(&r.merge, (tf_place){1, 1});
        subscribe(&r, rows[i].head);
        tf_merge_set_tail(&r.merge, (tf_place){rows[i].position, rows[i].position});
        const tf_leap_message second = {2, {2, 2}, rows[i].size};
        ck_assert_int_eq(tf_leap_is_level(&r.leap, &r.outlook, &second), rows[i].is_level);
    }
}
END_TEST

START_TEST(leap_that_has_missed_is_not_repeated)
{
    rig r;
    enter(&r, &returning);
    tf_leap_missed(&r.leap);
    subscribe(&r, returning.head);
    offer_known(&r, 2, PART);
    ck_assert(r.leap.step == TF_LEAP_NONE && r.leap.is_barred);
}
END_TEST

START_TEST(leap_does_not_land_in_another_epoch_or_beyond_a_gap)
{
    rig r;
    enter(&r, &returning);
    tf_leap_opened(&r.leap);
    tf_leap_subscribed(&r.leap, &r.outlook, EPOCH + 1, 1, returning.head);
    ck_assert(r.leap.step == TF_LEAP_NONE && r.leap.must_reopen);
    r.merge.hole.before = (tf_place){5, 5};
    offer_known(&r, 1, PART);
    ck_assert_int_eq(r.leap.step, TF_LEAP_NONE);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {leap_does_not_rest_before_a_chat_line,
                                  leap_rests_for_a_limited_time,
                                  leap_ends_its_rest_as_soon_as_the_backlog_has_arrived,
                                  leap_ends_the_rest_of_a_keeper_that_has_something_new,
                                  leap_rests_a_replaced_keeper_only_while_the_writer_is_connected,
                                  leap_prefers_a_keeper_only_if_it_had_the_last_large_message_first,
                                  leap_that_has_missed_is_not_repeated,
                                  leap_does_not_land_in_another_epoch_or_beyond_a_gap,
                                  NULL};
    return tf_test_run("node/leap", tests);
}
