/* node/hub/claim: which claims continue a position, what they count, and which changes of history are conflicts. */
#include "node/hub/claim.h"
#include "node/lab/sim/support.h"
#include "tests/support/check_main.h"

START_TEST(claim_applies_only_after_the_last_message_of_its_generation)
{
    static const struct {
        uint64_t generation;
        tf_bridge_mark after;
        bool applies;
    } rows[] = {{2, {10, 77}, true}, {2, {10, 0}, true},  {2, {10, 78}, false}, {2, {9, 77}, false}, {2, {12, 5}, true},
                {2, {13, 5}, false}, {0, {10, 77}, true}, {1, {10, 77}, false}, {3, {10, 77}, false}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        tf_position position = {.generation = 2, .last = {10, 77}, .next = 13};
        const tf_push_claim claim = {.generation = rows[i].generation, .after = rows[i].after, .next = 20, .lost = 4};
        ck_assert_msg(tf_claim_apply(&claim, &position, 1) == rows[i].applies, "row %zu", i);
        ck_assert_uint_eq(position.lost, rows[i].applies ? 4 : 0);
        ck_assert_uint_eq(position.expired, rows[i].applies ? 3 : 0);
    }
}
END_TEST

/* A machine, or an image of one. */
typedef struct history {
    uint64_t generation;
    tf_bridge_mark last;
} history;

static void take_turn(history *h, tf_position *position, tf_test_random *random)
{
    tf_push_claim claim = {.generation = h->generation, .after = h->last, .next = h->last.seq + 1};
    if (!tf_claim_apply(&claim, position, 1)) {
        claim.replaces = position->generation;
        ck_assert(tf_claim_apply(&claim, position, 1));
    }
    h->generation = position->generation;
    for (uint64_t count = 1 + tf_test_random_below(random, 20); count > 0; count--) {
        h->last = (tf_bridge_mark){h->last.seq + 1, 1 + tf_test_random_below(random, UINT32_MAX)};
        tf_position_advance(position, h->last, 1);
    }
}

START_TEST(claim_of_a_returning_history_is_a_conflict_and_a_rollback_is_not)
{
    for (uint64_t seed = 1; seed <= 200; seed++) {
        tf_test_random random;
        tf_position position = {0};
        history image = {0};
        history machines[2];
        tf_test_random_init(&random, seed);
        take_turn(&image, &position, &random);
        for (size_t i = 0; i < 4; i++) {
            machines[i % 2] = image;
            take_turn(&machines[i % 2], &position, &random);
        }
        for (size_t i = 0; i < 6; i++) {
            ck_assert_uint_eq(position.conflicts, i);
            take_turn(&machines[i % 2], &position, &random);
        }
        ck_assert_uint_eq(position.lost + position.expired, 0);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {claim_applies_only_after_the_last_message_of_its_generation,
                                  claim_of_a_returning_history_is_a_conflict_and_a_rollback_is_not, NULL};
    return tf_test_run("node_hub_claim", tests);
}
