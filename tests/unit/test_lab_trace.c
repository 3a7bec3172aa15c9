/* Recorded and generated links: the queue against a naive model, and the statistics of the profiles. */
#include <stdlib.h>

#include "node/lab/sim/net.h"
#include "tests/support/check_main.h"

#define NS_PER_MS UINT64_C(1000000)
#define LINES 12u
#define PACKETS 300u
#define LIMIT 6000u
#define SECONDS 1200u

/* Walks through the recording line by line, and keeps every waiting packet. */
typedef struct naive_queue {
    uint32_t times[LINES];
    uint64_t line;
    size_t left[PACKETS];
    uint64_t promised_ms[PACKETS];
    size_t first, count, bytes;
} naive_queue;

static void naive_send(naive_queue *q, uint64_t ms)
{
    for (size_t room = TF_RECORDING_BYTES_PER_LINE; room > 0 && q->first < q->count;) {
        size_t part = room < q->left[q->first] ? room : q->left[q->first];
        room -= part;
        q->bytes -= part;
        q->left[q->first] -= part;
        if (q->left[q->first] == 0) {
            ck_assert_uint_eq(q->promised_ms[q->first++], ms);
        }
    }
}

static void naive_run_until(naive_queue *q, uint64_t until)
{
    for (uint64_t ms; (ms = q->line / LINES * q->times[LINES - 1] + q->times[q->line % LINES]) < until; q->line++) {
        naive_send(q, ms);
    }
}

static void compare_with_naive_queue(tf_test_random *random)
{
    naive_queue naive = {0};
    tf_trace_queue queue = {0};
    for (size_t i = 1; i < LINES; i++) {
        naive.times[i] = naive.times[i - 1] + (uint32_t)tf_test_random_below(random, 4) + (i == LINES / 2 ? 9 : 0);
    }
    const tf_recording recording = {naive.times, LINES};
    const tf_trace trace = {.recording = &recording, .offset_ms = (uint32_t)tf_test_random_below(random, 100)};
    const uint64_t start = tf_test_random_below(random, 1000 * NS_PER_MS);
    uint64_t ms = 0;
    for (size_t i = 0; i < PACKETS; i++, ms += tf_test_random_below(random, i % 30 == 0 ? 80 : 4)) {
        size_t len = 1 + tf_test_random_below(random, i % 10 == 0 ? 2 * LIMIT : 1500);
        naive_run_until(&naive, trace.offset_ms + ms);
        tf_trace_play(&queue, &trace, start + ms * NS_PER_MS); /* only the first call counts */
        uint64_t leaves = tf_trace_send(&queue, start + ms * NS_PER_MS, len, LIMIT);
        ck_assert((leaves == TF_TRACE_FULL) == (naive.bytes > 0 && naive.bytes + len > LIMIT));
        if (leaves != TF_TRACE_FULL) {
            naive.promised_ms[naive.count] = trace.offset_ms + (leaves - start) / NS_PER_MS;
            naive.left[naive.count++] = len;
            naive.bytes += len;
        }
    }
    naive_run_until(&naive, ms + 1000);
    ck_assert_uint_eq(naive.bytes, 0);
}

START_TEST(trace_queue_matches_a_naive_model)
{
    for (uint64_t seed = 0; seed < 30; seed++) {
        tf_test_random random;
        tf_test_random_init(&random, seed);
        compare_with_naive_queue(&random);
    }
}
END_TEST

START_TEST(trace_slot_that_just_passed_is_wasted)
{
    uint32_t times[] = {10};
    const tf_recording recording = {times, 1};
    tf_trace_queue queue = {0};
    tf_trace_play(&queue, &(tf_trace){.recording = &recording}, 0);
    ck_assert_uint_eq(tf_trace_send(&queue, 1, 100, LIMIT), 10 * NS_PER_MS);
    ck_assert_uint_eq(tf_trace_send(&queue, 10 * NS_PER_MS + 1, 100, LIMIT), 20 * NS_PER_MS);
}
END_TEST

typedef struct statistics {
    double kbit;
    double low, high; /* the 10th and 90th percentile of each second's rate, relative to the mean */
    double gaps;      /* of over 200 ms, in two minutes */
} statistics;

static int by_value(const void *a, const void *b)
{
    return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

static statistics measure(const tf_profile *profile)
{
    double kbit[SECONDS] = {0};
    statistics out = {0};
    uint64_t ms = 0;
    for (tf_slot slot; (slot = tf_profile_next(profile, 1, 0, ms)).ms / 1000 < SECONDS; ms = slot.ms + 1) {
        kbit[slot.ms / 1000] += (double)slot.bytes / 125;
        out.kbit += (double)slot.bytes / 125 / SECONDS;
        out.gaps += slot.ms - ms >= 200 ? 120.0 / SECONDS : 0;
    }
    qsort(kbit, SECONDS, sizeof(kbit[0]), by_value);
    out.low = kbit[SECONDS / 10] / out.kbit;
    out.high = kbit[SECONDS * 9 / 10] / out.kbit;
    return out;
}

/* The rows are the means over the uplink recordings that the manual names. */
START_TEST(profile_statistics_match_the_recordings)
{
    static const struct {
        const char *name;
        statistics recorded;
    } rows[] = {{"lte", {3500, 0.17, 1.80, 11}}, {"3g", {890, 0.35, 1.49, 20}}, {"leo", {48700, 0.77, 1.24, 0}}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        statistics got = measure(tf_profile_find(rows[i].name));
        ck_assert_double_eq_tol(got.kbit / rows[i].recorded.kbit, 1, 0.1);
        ck_assert_double_eq_tol(got.low, rows[i].recorded.low, 0.1);
        ck_assert_double_eq_tol(got.high / rows[i].recorded.high, 1, 0.2);
        ck_assert_double_eq_tol(got.gaps, rows[i].recorded.gaps, 4);
    }
}
END_TEST

START_TEST(profile_slots_do_not_depend_on_when_they_are_requested)
{
    static const char *const names[] = {"lte", "3g", "leo", "geo", "nbiot"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const tf_profile *profile = tf_profile_find(names[i]);
        tf_slot before = tf_profile_next(profile, i, 1, 0);
        unsigned wrong = 0;
        for (uint64_t ms = 1; ms < 120000; ms++) {
            tf_slot slot = tf_profile_next(profile, i, 1, ms);
            wrong += slot.ms < ms || (before.ms >= ms && (slot.ms != before.ms || slot.bytes != before.bytes));
            before = slot;
        }
        ck_assert_msg(wrong == 0, "%s: %u slots", names[i], wrong);
    }
}
END_TEST

START_TEST(profile_net_has_no_events_during_idle_years)
{
    const tf_profile *geo = tf_profile_find("geo");
    net *n = net_new(1);
    net_event event;
    tf_time start = net_now(n);
    net_use_profile(n, geo, 9);
    for (uint64_t year = 1; year <= 20; year++) {
        uint64_t ms = year * 365 * 86400 * 1000;
        unsigned end = year % NET_ENDS;
        ck_assert(net_peek(n) == TF_NEVER && !net_next(n, start + ms * TF_MS, &event));
        net_send(n, end, 1, year, tf_slice_str("position"));
        ck_assert(net_next(n, TF_NEVER, &event) && event.number == year);
        ck_assert_uint_eq(net_now(n), start + tf_profile_next(geo, 9, end, ms).ms * TF_MS + geo->delay);
    }
    net_free(n);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        trace_queue_matches_a_naive_model,           trace_slot_that_just_passed_is_wasted,
        profile_statistics_match_the_recordings,     profile_slots_do_not_depend_on_when_they_are_requested,
        profile_net_has_no_events_during_idle_years, NULL,
    };
    return tf_test_run("node/lab/trace", tests);
}
