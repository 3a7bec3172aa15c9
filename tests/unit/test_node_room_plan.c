/* What a store that is short of space deletes, and which of its channels are large. */
#include "node/lab/sim/support.h"
#include "node/room/plan.h"
#include "tests/support/check_main.h"

#define MIB ((uint64_t)1 << 20)
#define CHANNELS_MAX 201u

static uint64_t below(tf_test_random *random, uint64_t bound)
{
    return tf_test_random_below(random, bound + 1);
}

static size_t make_shares(tf_test_random *random, const tf_room_facts *facts, tf_room_share *shares)
{
    const size_t count = (size_t)below(random, 12);
    for (size_t i = 0; i < count; i++) {
        const uint64_t size = below(random, (facts->size - facts->free) / count) >> below(random, 12);
        shares[i] = (tf_room_share){.size = size,
                                    .unclaimed = tf_test_random_chance(random, 1, 3) ? 0 : below(random, size),
                                    .is_sent = facts->deletes_sent && tf_test_random_chance(random, 1, 2)};
    }
    return count;
}

static void check_share(const tf_room_facts *facts, const tf_room_share *share, uint64_t most_left)
{
    const uint64_t headroom = tf_room_headroom(facts->size);
    ck_assert_uint_le(share->taken, share->unclaimed);
    if (share->taken > 0) {
        ck_assert(share->is_sent || facts->free < headroom || facts->was_refused);
        ck_assert_uint_eq(share->unclaimed - share->taken, most_left);
    }
}

START_TEST(overrun_is_deleted_at_once_and_is_no_room)
{
    for (uint64_t overrun = 6 * MIB; overrun <= 60 * MIB; overrun *= 10) {
        const tf_room_facts facts = {.size = 24 * MIB, .overrun = overrun, .segment_size = MIB / 4};
        tf_room_share share = {.size = facts.size + overrun, .unclaimed = 12 * MIB + overrun};
        const tf_room_plan plan = tf_room_make_plan(&facts, &share, 1);
        ck_assert_uint_gt(plan.taken, overrun + plan.headroom);
        ck_assert_uint_le(plan.room, 12 * MIB);
        ck_assert((plan.room == 0) == (overrun > facts.size));
    }
}
END_TEST

START_TEST(plan_takes_only_unclaimed_bytes_and_from_the_largest_channels)
{
    tf_test_random random;
    tf_test_random_init(&random, 1);
    for (unsigned round = 0; round < 2000; round++) {
        tf_room_share shares[CHANNELS_MAX];
        tf_room_facts facts = {.size = MIB << below(&random, 16),
                               .deletes_sent = tf_test_random_chance(&random, 1, 2),
                               .was_refused = tf_test_random_chance(&random, 1, 8)};
        facts.free = below(&random, facts.size) >> below(&random, 8);
        facts.segment_size = tf_test_random_chance(&random, 1, 2) ? facts.size / 128 : 0;
        const size_t count = make_shares(&random, &facts, shares);
        const tf_room_plan plan = tf_room_make_plan(&facts, shares, count);
        uint64_t most_left[2] = {0}; /* by is_sent */
        for (size_t i = 0; i < count; i++) {
            const bool is_offered = shares[i].is_sent || facts.free < tf_room_headroom(facts.size) || facts.was_refused;
            if (is_offered && shares[i].unclaimed - shares[i].taken > most_left[shares[i].is_sent]) {
                most_left[shares[i].is_sent] = shares[i].unclaimed - shares[i].taken;
            }
        }
        for (size_t i = 0; i < count; i++) {
            check_share(&facts, &shares[i], most_left[shares[i].is_sent]);
        }
        ck_assert_uint_ge(plan.room, facts.free);
        ck_assert(plan.taken == 0 || plan.wants_space);
        ck_assert(plan.taken == 0 || !tf_room_is_ample(&facts));
    }
}

START_TEST(plan_leaves_a_tenth_of_a_large_card_to_other_programs)
{
    tf_room_share shares[] = {{.size = 20000 * MIB, .unclaimed = 20000 * MIB, .is_sent = true},
                              {.size = 1000 * MIB, .unclaimed = 1000 * MIB}};
    tf_room_facts facts = {.size = 32000 * MIB, .free = 200 * MIB, .segment_size = 8 * MIB, .deletes_sent = true};
    for (tf_room_plan plan; (plan = tf_room_make_plan(&facts, shares, 2)).taken > 0;) {
        ck_assert_uint_eq(shares[1].taken, 0);
        ck_assert_uint_ge(plan.room, tf_room_headroom(facts.size));
        shares[0].size = shares[0].unclaimed -= plan.taken;
        facts.free += plan.taken;
    }
    ck_assert_uint_ge(facts.free, (2120 + 160) * MIB);
    ck_assert_uint_le(facts.free, (2120 + 160 + 80) * MIB);
}

START_TEST(plan_spares_the_newest_messages_outside_delete_sent)
{
    tf_room_share shares[] = {{.size = 40 * MIB, .unclaimed = MIB, .is_sent = true},
                              {.size = 4 * MIB, .unclaimed = 4 * MIB}};
    tf_room_facts facts = {.size = 48 * MIB, .free = MIB, .segment_size = MIB / 2, .deletes_sent = true};
    (void)tf_room_make_plan(&facts, shares, 2);
    ck_assert(shares[0].taken == MIB && shares[1].taken == MIB);
    facts.segment_size = 0;
    (void)tf_room_make_plan(&facts, shares, 2);
    ck_assert(shares[0].taken == MIB && shares[1].taken == 2 * MIB);
}

START_TEST(plan_cuts_no_deeper_while_the_store_is_still_deleting)
{
    tf_room_share shares[] = {{.size = 30 * MIB, .unclaimed = 30 * MIB}};
    tf_room_facts facts = {.size = 48 * MIB, .free = 4 * MIB, .segment_size = MIB / 2};
    const tf_room_plan first = tf_room_make_plan(&facts, shares, 1);
    ck_assert_uint_eq(first.taken, 8 * MIB);
    shares[0] = (tf_room_share){.size = 23 * MIB, .unclaimed = 23 * MIB};
    facts.left_before = first.left;
    const tf_room_plan second = tf_room_make_plan(&facts, shares, 1);
    ck_assert_uint_eq(second.taken, MIB);
    ck_assert_uint_eq(second.left, first.left);
    facts.was_refused = true;
    ck_assert_uint_eq(tf_room_make_plan(&facts, shares, 1).taken, 8 * MIB);
}

START_TEST(plan_keeps_less_room_on_a_disk_full_of_other_files)
{
    tf_room_share shares[] = {{.size = 550 * MIB}};
    tf_room_facts facts = {.size = 8000 * MIB, .free = 50 * MIB, .segment_size = 8 * MIB};
    ck_assert_uint_eq(tf_room_make_plan(&facts, shares, 1).headroom, 100 * MIB);
    shares[0].size = 7000 * MIB;
    ck_assert_uint_eq(tf_room_make_plan(&facts, shares, 1).headroom, tf_room_headroom(facts.size));
}

START_TEST(plan_lets_a_channel_use_most_of_a_segment_on_a_full_disk)
{
    tf_room_share shares[] = {{.size = 10 * MIB}};
    const tf_room_facts facts = {.size = 100 * MIB, .segment_size = 16 * MIB};
    const uint64_t large_above = tf_room_make_plan(&facts, shares, 1).large_above;
    ck_assert(shares[0].size < large_above && large_above < facts.segment_size);
}

START_TEST(plan_blames_many_equal_channels_but_no_quiet_one)
{
    tf_room_share shares[CHANNELS_MAX] = {{.size = 20000}};
    for (size_t i = 1; i < CHANNELS_MAX; i++) {
        shares[i].size = 170000 + i;
    }
    tf_room_facts facts = {.size = 40 * MIB, .free = 3 * MIB, .segment_size = MIB / 4};
    tf_room_plan plan = tf_room_make_plan(&facts, shares, CHANNELS_MAX);
    ck_assert(plan.large_above >= shares[0].size && plan.large_above < shares[1].size);

    shares[1].size = 30 * MIB;
    ck_assert_uint_eq(tf_room_make_plan(&facts, shares, 2).large_above, facts.free);
    facts.free = 0;
    ck_assert_uint_gt(tf_room_make_plan(&facts, shares, 2).large_above, shares[0].size);
}

START_TEST(plan_lets_ring_buffers_reach_their_limits_if_all_fit)
{
    tf_room_share shares[] = {{.size = 12 * MIB, .growth = MIB},
                              {.size = 12 * MIB, .growth = UINT64_MAX},
                              {.size = 6 * MIB, .growth = 0},
                              {.size = 100, .growth = 2 * MIB}};
    const tf_room_facts facts = {.size = 40 * MIB, .free = 5 * MIB / 2};
    (void)tf_room_make_plan(&facts, shares, 4);
    ck_assert(shares[0].is_bounded && !shares[1].is_bounded && shares[2].is_bounded && !shares[3].is_bounded);
    shares[1].growth = 2 * MIB;
    (void)tf_room_make_plan(&facts, shares, 4);
    ck_assert(!shares[0].is_bounded && !shares[1].is_bounded && shares[2].is_bounded);
}

START_TEST(plan_leaves_half_of_the_room_to_pulls_with_low_priority)
{
    static const struct {
        uint64_t free, unread, unclaimed, expected;
    } rows[] = {{40 * MIB, 0, 0, 20 * MIB}, {30 * MIB, 10 * MIB, 0, 10 * MIB},       {20 * MIB, 20 * MIB, 0, 0},
                {5 * MIB, 20 * MIB, 0, 0},  {5 * MIB, 10 * MIB, 25 * MIB, 10 * MIB}, {0, 0, 0, 1}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        tf_room_share shares[] = {{.size = rows[i].unread, .low = rows[i].unread},
                                  {.size = rows[i].unclaimed, .unclaimed = rows[i].unclaimed}};
        const tf_room_facts facts = {.size = 40 * MIB, .free = rows[i].free};
        ck_assert_uint_eq(tf_room_make_plan(&facts, shares, 2).for_low, rows[i].expected);
    }
}

int main(void)
{
    const TTest *const tests[] = {plan_takes_only_unclaimed_bytes_and_from_the_largest_channels,
                                  plan_leaves_a_tenth_of_a_large_card_to_other_programs,
                                  plan_spares_the_newest_messages_outside_delete_sent,
                                  plan_cuts_no_deeper_while_the_store_is_still_deleting,
                                  plan_keeps_less_room_on_a_disk_full_of_other_files,
                                  plan_lets_a_channel_use_most_of_a_segment_on_a_full_disk,
                                  plan_blames_many_equal_channels_but_no_quiet_one,
                                  plan_lets_ring_buffers_reach_their_limits_if_all_fit,
                                  plan_leaves_half_of_the_room_to_pulls_with_low_priority,
                                  overrun_is_deleted_at_once_and_is_no_room,
                                  NULL};
    return tf_test_run("node/room/plan", tests);
}
