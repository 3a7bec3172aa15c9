/* A consumer's position moves only past finished messages, in whatever order they finish. */
#include "node/client/unfinished.h"
#include "node/lab/sim/support.h"
#include "tests/support/check_main.h"

#define SEQS 400u

typedef enum state { SKIPPED, RECEIVED, FINISHED } state;

static uint64_t expected_position(const state *states, uint64_t received)
{
    uint64_t highest = received;
    while (highest > 0 && states[highest] != FINISHED) {
        highest--;
    }
    for (uint64_t seq = 1; seq < highest; seq++) {
        if (states[seq] == RECEIVED) {
            return seq - 1;
        }
    }
    return highest;
}

static void run_seed(unsigned seed)
{
    tf_test_random random;
    tf_unfinished set = {.runs = NULL};
    state states[SEQS + 4] = {SKIPPED};
    tf_test_random_init(&random, seed);
    for (uint64_t received = 0; received < SEQS;) {
        const uint64_t action = tf_test_random_below(&random, 100);
        const uint64_t seq = received - tf_test_random_below(&random, (received < 12 ? received : 12) + 1);
        if (action < 25) {
            received += action < 5 ? 3 : 1;
            states[received] = RECEIVED;
            tf_unfinished_add(&set, tf_test_mem(), received);
        } else if (action < 27) {
            for (uint64_t each = 1; each <= seq; each++) {
                states[each] = FINISHED;
            }
            tf_unfinished_finish_through(&set, seq);
        } else if (states[seq] != SKIPPED) {
            states[seq] = FINISHED;
            ck_assert_int_eq(tf_unfinished_finish(&set, tf_test_mem(), seq), TF_OK);
        }
        ck_assert_uint_eq(tf_unfinished_position(&set), expected_position(states, received));
    }
    tf_unfinished_clear(&set, tf_test_mem());
}

START_TEST(position_matches_a_plain_list)
{
    for (unsigned seed = 1; seed <= 20; seed++) {
        run_seed(seed);
    }
}
END_TEST

START_TEST(too_many_separate_messages_are_an_error_until_a_confirmation)
{
    const uint64_t last = 2 * (uint64_t)TF_UNFINISHED_RUNS_MAX + 1;
    tf_unfinished set = {.runs = NULL};
    for (uint64_t seq = 1; seq <= last; seq += 2) {
        tf_unfinished_add(&set, tf_test_mem(), seq);
    }
    ck_assert_int_eq(tf_unfinished_finish(&set, tf_test_mem(), 1), TF_ERR_LIMIT_ITEMS);
    ck_assert_uint_eq(tf_unfinished_position(&set), 0);
    tf_unfinished_finish_through(&set, last);
    tf_unfinished_add(&set, tf_test_mem(), last + 1);
    ck_assert_int_eq(tf_unfinished_finish(&set, tf_test_mem(), last + 1), TF_OK);
    ck_assert_uint_eq(tf_unfinished_position(&set), last + 1);
    tf_unfinished_clear(&set, tf_test_mem());
}
END_TEST

START_TEST(message_far_behind_is_reported_once_after_a_minute)
{
    tf_unfinished set = {.runs = NULL};
    tf_unfinished_add(&set, tf_test_mem(), 1);
    for (uint64_t seq = 2; seq <= 101; seq++) {
        ck_assert_uint_eq(tf_unfinished_overdue(&set, 0, true), 0);
        tf_unfinished_add(&set, tf_test_mem(), seq);
        ck_assert_int_eq(tf_unfinished_finish(&set, tf_test_mem(), seq), TF_OK);
    }
    ck_assert_uint_eq(tf_unfinished_overdue(&set, 100 * TF_SECOND, false), 0);
    ck_assert_uint_eq(tf_unfinished_overdue(&set, 159 * TF_SECOND, false), 0);
    ck_assert_uint_eq(tf_unfinished_overdue(&set, 160 * TF_SECOND, false), 1);
    ck_assert_uint_eq(tf_unfinished_overdue(&set, 161 * TF_SECOND, true), 0);
    tf_unfinished_clear(&set, tf_test_mem());
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {position_matches_a_plain_list, message_far_behind_is_reported_once_after_a_minute,
                                  too_many_separate_messages_are_an_error_until_a_confirmation, NULL};
    return tf_test_run("node/unfinished", tests);
}
