/* When the blocking client's calls with a timeout of 0 share a run of the node, in simulated time. */
#include "node/api/relay_burst.h"
#include "tests/support/check_main.h"

/* Makes calls that are `gap` apart, and returns how many of them have run the node. */
static unsigned count_runs(tf_burst *burst, tf_time *now, unsigned calls, tf_time gap, tf_time run_time)
{
    unsigned runs = 0;
    for (unsigned i = 0; i < calls; i++) {
        *now += gap;
        if (!tf_burst_is_long(burst, *now)) {
            tf_burst_count_run(burst, *now, *now + run_time);
            *now += run_time;
            runs++;
        }
    }
    return runs;
}

START_TEST(short_burst_is_sent_call_by_call_also_after_a_long_one)
{
    tf_burst burst = {0};
    tf_time now = TF_SECOND;
    ck_assert_uint_eq(count_runs(&burst, &now, 64, 0, 20), 64);
    ck_assert_uint_eq(count_runs(&burst, &now, 1000, 0, 20), 0);
    now += 16 * TF_MS;
    ck_assert_uint_eq(count_runs(&burst, &now, 64, 0, 20), 64);
}
END_TEST

START_TEST(paced_calls_never_share_a_run)
{
    tf_burst burst = {0};
    tf_time now = TF_SECOND;
    ck_assert_uint_eq(count_runs(&burst, &now, 10000, TF_BURST_SPAN, 20), 10000);
}
END_TEST

START_TEST(long_burst_shares_runs_however_long_they_take)
{
    for (tf_time run_time = 1; run_time <= TF_SECOND; run_time *= 10) {
        tf_burst burst = {0};
        tf_time now = TF_SECOND;
        ck_assert_uint_eq(count_runs(&burst, &now, 10001, TF_BURST_SPAN / 50, run_time), 64 + 10000 / 50);
    }
}
END_TEST

/* Returns how long the publishes have waited. */
static tf_time add_backlog(unsigned calls, tf_time gap, size_t bytes)
{
    tf_burst burst = {0};
    tf_time waited = 0;
    for (unsigned i = 0; i < calls; i++) {
        waited += tf_burst_count_backlog(&burst, TF_SECOND + i * gap + waited, bytes) ? TF_MS : 0;
    }
    return waited;
}

START_TEST(backlog_delays_only_a_program_that_is_faster_than_the_pace)
{
    ck_assert_uint_eq(add_backlog(3000, 0, 100), 60 * TF_MS);
    ck_assert_uint_eq(add_backlog(1000, 0, 10240), 30 * TF_MS);
    ck_assert_uint_eq(add_backlog(3000, TF_BURST_PACE, 100), 0);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {short_burst_is_sent_call_by_call_also_after_a_long_one, paced_calls_never_share_a_run,
                                  long_burst_shares_runs_however_long_they_take,
                                  backlog_delays_only_a_program_that_is_faster_than_the_pace, NULL};
    return tf_test_run("library/burst", tests);
}
