/* How the pulls of a bridge share its memory. */
#include "node/bridge/window.h"
#include "tests/support/check_main.h"

#define PART 1000000u
#define PULLS 1000u

typedef struct rig {
    tf_windows all;
    tf_window pulls[PULLS];
} rig;

static void join(rig *r, size_t count)
{
    r->all = (tf_windows){0};
    for (size_t i = 0; i < count; i++) {
        tf_window_join(&r->pulls[i], &r->all);
    }
}

static uint64_t take_parts(tf_window *pull, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        tf_window_took(pull, PART);
    }
    return tf_window_grant(pull, 0);
}

static uint64_t sum_of_windows(rig *r)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < r->all.count; i++) {
        sum += tf_window_grant(&r->pulls[i], 0);
    }
    return sum;
}

START_TEST(window_of_a_quiet_pull_is_an_equal_part)
{
    static const uint64_t rows[][2] = {
        {1, TF_WINDOW_FULL}, {4, TF_WINDOW_FULL}, {8, TF_WINDOW_FULL / 2}, {PULLS, TF_WINDOW_LEAST}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        rig r;
        join(&r, (size_t)rows[i][0]);
        ck_assert_uint_eq(tf_window_grant(&r.pulls[rows[i][0] - 1], 0), rows[i][1]);
    }
}

START_TEST(window_is_full_for_each_backlog_in_turn_and_the_sum_is_bounded)
{
    rig r;
    join(&r, PULLS);
    for (size_t i = 0; i < PULLS; i += 10) {
        ck_assert_uint_ge(take_parts(&r.pulls[i], 1), PART);
        ck_assert_uint_eq(take_parts(&r.pulls[i], 4), TF_WINDOW_FULL);
        ck_assert_uint_le(sum_of_windows(&r), TF_WINDOWS_BUDGET + PULLS * TF_WINDOW_LEAST);
    }
}

START_TEST(window_is_overrun_only_by_earlier_credit_and_over_the_budget)
{
    rig r;
    join(&r, PULLS);
    for (size_t i = 0; i < 9; i++) {
        ck_assert_uint_eq(take_parts(&r.pulls[i], 5), TF_WINDOW_FULL);
    }
    for (size_t i = 0; i < 9; i++) {
        (void)tf_window_grant(&r.pulls[i], TF_WINDOW_FULL);
        ck_assert(tf_window_is_overrun(&r.pulls[i]) == (i == 8));
    }
    tf_window_reset(&r.pulls[8]);
    ck_assert_uint_eq(tf_window_grant(&r.pulls[8], 2 * TF_WINDOW_FULL), TF_WINDOW_LEAST); /* one large message */
    ck_assert(!tf_window_is_overrun(&r.pulls[8]));
    for (size_t i = 0; i < PULLS; i++) {
        tf_window_leave(&r.pulls[i]);
    }
    ck_assert_uint_eq(r.all.queued, 0);
}

int main(void)
{
    const TTest *const tests[] = {window_of_a_quiet_pull_is_an_equal_part,
                                  window_is_full_for_each_backlog_in_turn_and_the_sum_is_bounded,
                                  window_is_overrun_only_by_earlier_credit_and_over_the_budget, NULL};
    return tf_test_run("node/bridge/window", tests);
}
