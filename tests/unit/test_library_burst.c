/* When the blocking client's calls with a timeout of 0 share a run of the node, and who sends the end of such a burst. */
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "node/api/relay_burst.h"
#include "node/api/relay_thread.h"
#include "node/sys/edge_mem.h"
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

static bool note_turn(void *context)
{
    *(atomic_bool *)context = true;
    return false;
}

static void ignore_takeover(void *context)
{
    (void)context;
}

/* Ends the process as a program does whose last call has left work unsent. */
static void end_after_a_burst(atomic_bool *has_run, bool forks)
{
    tf_node *node = NULL;
    tf_relay_thread *thread = NULL;
    if (tf_node_open(&node, NULL) != TF_OK ||
        tf_relay_thread_new(&thread, node, note_turn, ignore_takeover, has_run) != TF_OK ||
        !tf_relay_thread_enter(thread) || tf_relay_thread_leave(thread, true) != 0) {
        _exit(1);
    }
    if (forks) {
        (void)fork();
        _exit(0);
    }
    exit(0);
}

START_TEST(exit_and_fork_wait_until_the_thread_has_run_the_node)
{
    atomic_bool *has_run = mmap(NULL, sizeof(*has_run), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    ck_assert_ptr_ne(has_run, MAP_FAILED);
    for (int forks = 0; forks <= 1; forks++) {
        int status = -1;
        *has_run = false;
        const tf_time began = tf_edge_now();
        const pid_t child = fork();
        if (child == 0) {
            end_after_a_burst(has_run, forks == 1);
        }
        ck_assert_int_eq(waitpid(child, &status, 0), child);
        ck_assert_int_eq(status, 0);
        ck_assert(*has_run || tf_edge_now() - began >= TF_SECOND); /* the limit of the wait */
    }
    ck_assert_int_eq(munmap(has_run, sizeof(*has_run)), 0);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {short_burst_is_sent_call_by_call_also_after_a_long_one,
                                  paced_calls_never_share_a_run,
                                  long_burst_shares_runs_however_long_they_take,
                                  backlog_delays_only_a_program_that_is_faster_than_the_pace,
                                  exit_and_fork_wait_until_the_thread_has_run_the_node,
                                  NULL};
    return tf_test_run("library/burst", tests);
}
