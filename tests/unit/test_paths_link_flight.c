/* A route's window, on a path with a fixed rate and delay, an unbounded queue, and a sender that always has data. */
#include "node/lab/sim/support.h"
#include "paths/link_flight.h"
#include "paths/link_marks.h"
#include "tests/support/check_main.h"

#define PIECES 8192u

typedef struct path {
    uint64_t rate; /* bytes a second */
    tf_time rtt;
    tf_time now;
    tf_time busy_until;
    tf_time acked_at[PIECES];
    size_t oldest;
    size_t next;
    tf_link_marks marks;
    tf_route_flight flight;
    uint64_t delivered; /* this and the next: during the last run */
    tf_time worst_queue;
    tf_time pause;  /* in each second, acks are held up for this long */
    uint64_t clock; /* the peer's microseconds in one of our seconds; 0: it reports no times */
    uint32_t offset;
} path;

static path p;

static void start(uint64_t rate, tf_time rtt)
{
    p = (path){.rate = rate, .rtt = rtt, .now = TF_SECOND};
    tf_route_flight_init(&p.flight);
}

static void confirm(void)
{
    size_t before = p.marks.bytes;
    for (; p.oldest < p.next && p.acked_at[p.oldest % PIECES] <= p.now; p.oldest++) {
        uint32_t peer_time = (uint32_t)(p.acked_at[p.oldest % PIECES] * p.clock / TF_SECOND) + p.offset;
        tf_flight_sample sample = {.distance = p.rtt, .peer_time = peer_time, .has_time = p.clock != 0};
        if (tf_link_marks_confirm(&p.marks, p.now, 1, &sample)) {
            tf_route_flight_confirmed(&p.flight, p.now, &sample);
        }
    }
    p.delivered += before - p.marks.bytes;
}

static void run(unsigned seconds)
{
    p.delivered = 0;
    p.worst_queue = 0;
    for (tf_time end = p.now + seconds * TF_SECOND; p.now < end; p.now += TF_MS) {
        if (p.now % TF_SECOND >= p.pause) {
            confirm();
        }
        while (p.marks.bytes < tf_route_flight_window(&p.flight, p.now) &&
               tf_route_flight_paced(&p.flight, p.now) > 0) {
            size_t bytes = tf_route_flight_piece(&p.flight);
            ck_assert_uint_lt(p.next - p.oldest, PIECES);
            p.busy_until = tf_time_max(p.busy_until, p.now) + bytes * TF_SECOND / p.rate;
            p.worst_queue = tf_time_max(p.worst_queue, p.busy_until - p.now);
            p.acked_at[p.next++ % PIECES] = p.busy_until + p.rtt;
            tf_link_marks_add(&p.marks, p.now, 1, bytes, false);
            tf_route_flight_sent(&p.flight, p.now, bytes);
        }
    }
}

/* The path is full, and a message behind the queue meets the promised delay. */
static void assert_settles(void)
{
    run(25);
    run(30);
    ck_assert_msg(p.delivered >= 30 * p.rate * 9 / 10, "%llu B/s, %llu us: %llu bytes", (unsigned long long)p.rate,
                  (unsigned long long)p.rtt, (unsigned long long)p.delivered);
    ck_assert_uint_le(p.worst_queue, 2 * p.rtt + 30 * TF_MS + 12000 * TF_SECOND / p.rate);
}

static uint64_t any_rate(tf_test_random *random)
{
    return (UINT64_C(32000) << tf_test_random_below(random, 7)) + tf_test_random_below(random, 32000);
}

static tf_time any_rtt(tf_test_random *random)
{
    return (20 + tf_test_random_below(random, 600)) * TF_MS;
}

START_TEST(window_fills_the_path_with_a_short_queue_after_any_change)
{
    for (uint64_t seed = 1; seed <= 30; seed++) {
        tf_test_random random;
        tf_test_random_init(&random, seed);
        uint64_t rate = any_rate(&random);
        start(rate, any_rtt(&random));
        assert_settles();
        p.rate = tf_time_max(any_rate(&random), rate / 10);
        assert_settles();
    }
}
END_TEST

START_TEST(window_follows_a_path_that_becomes_longer_and_shorter)
{
    start(625000, 50 * TF_MS);
    assert_settles();
    p.rtt = 600 * TF_MS;
    assert_settles();
    p.rtt = 50 * TF_MS;
    run(15); /* our own queue hides the change until the next drain */
    assert_settles();
}
END_TEST

START_TEST(window_starts_again_after_a_pause)
{
    start(6250000, 50 * TF_MS);
    run(5);
    ck_assert_uint_gt(p.flight.window, 300000);
    tf_route_flight_resume(&p.flight, p.now + TF_SECOND);
    ck_assert_uint_gt(p.flight.window, 300000);
    tf_route_flight_resume(&p.flight, p.now + 11 * TF_SECOND);
    ck_assert_uint_eq(p.flight.window, TF_FLIGHT_INITIAL);
}
END_TEST

START_TEST(late_acks_neither_idle_the_path_nor_lengthen_its_queue)
{
    start(250000, 50 * TF_MS);
    p.clock = TF_SECOND;
    p.pause = 300 * TF_MS;
    assert_settles();
}
END_TEST

START_TEST(peer_clock_may_drift_and_step)
{
    static const uint64_t clocks[] = {990000, 999000, 1000000, 1001000, 1080000};
    static const uint32_t steps[] = {0, 3000000, UINT32_MAX - 3000000, INT32_MAX};
    for (size_t i = 0; i < sizeof(clocks) / sizeof(clocks[0]); i++) {
        start(250000, 50 * TF_MS);
        p.clock = clocks[i];
        for (size_t k = 0; k < sizeof(steps) / sizeof(steps[0]); k++) {
            p.offset += steps[k];
            assert_settles();
        }
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        window_fills_the_path_with_a_short_queue_after_any_change,
        window_follows_a_path_that_becomes_longer_and_shorter,
        window_starts_again_after_a_pause,
        late_acks_neither_idle_the_path_nor_lengthen_its_queue,
        peer_clock_may_drift_and_step,
        NULL,
    };
    return tf_test_run("paths/link_flight", tests);
}
