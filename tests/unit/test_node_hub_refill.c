/* Simulates senders and a disk on a fake clock, with and without the wait for refills. */
#include "node/hub/refill.h"
#include "node/lab/sim/support.h"
#include "tests/support/check_main.h"

enum { SENDERS_MAX = 16, WINDOW_LARGE = 1000, STEP_US = 20, RUN_SYNCS = 400 };

/* Times are in microseconds. */
typedef struct load {
    tf_time sync;
    tf_time per_message; /* further time of a commit */
    size_t senders;
    size_t window;
    tf_time reaction;    /* from an ack to the next message, and up to as long again */
    tf_time period;      /* unless 0, the senders ignore acks and send at this interval */
    unsigned stall_each; /* every so many commits take 50 ms; 0: none */
    bool is_random;      /* the period is only the mean */
} load;

typedef struct sender {
    tf_refill_sender refill;
    size_t unsent;
    size_t gathered;
    size_t committing;
    tf_time send_at;
} sender;

typedef struct run {
    const load *load;
    tf_test_random random;
    tf_refill refill;
    sender senders[SENDERS_MAX];
    tf_time now;
    tf_time started_at;
    size_t gathered;
    size_t committing;
    uint64_t commits;
    uint64_t acked;
    tf_time held;  /* while the disk was idle and had work */
    tf_time delay; /* of all messages together */
} run;

static tf_time random_below(run *r, tf_time limit)
{
    return tf_rand_u64(&r->random.rand) % (limit + 1);
}

static void send_due(run *r, sender *s)
{
    const load *l = r->load;
    if (r->now < s->send_at || (l->period == 0 && s->unsent == 0)) {
        return;
    }
    /* A window leaves in pieces, so a commit can start before all of it has arrived. */
    for (size_t i = l->period != 0 ? 1 : (s->unsent + 1) / 2; i > 0; i--) {
        tf_refill_sent(&r->refill, &s->refill, r->now);
        s->unsent -= l->period == 0 ? 1u : 0u;
        s->gathered++;
        r->gathered++;
    }
    s->send_at += l->is_random ? random_below(r, 2 * l->period) : l->period;
}

static void end_commit_if_due(run *r)
{
    const load *l = r->load;
    const bool stalls = l->stall_each != 0 && r->commits % l->stall_each == 0;
    const tf_time duration = (stalls ? 50 * TF_MS : l->sync) + r->committing * l->per_message;
    if (r->committing == 0 || r->now < r->started_at + duration) {
        return;
    }
    tf_refill_commit_ended(&r->refill, r->now, duration, r->committing, 128 * r->committing);
    for (sender *s = r->senders; s < r->senders + l->senders; s++) {
        if (s->committing > 0 && s->unsent == 0 && l->period == 0) {
            s->send_at = r->now + l->reaction + random_below(r, l->reaction);
        }
        for (; s->committing > 0; s->committing--) {
            tf_refill_acked(&r->refill, &s->refill);
            s->unsent++;
        }
    }
    r->acked += r->committing;
    r->committing = 0;
}

static void start_commit(run *r)
{
    for (sender *s = r->senders; s < r->senders + r->load->senders; s++) {
        s->committing = s->gathered;
        s->gathered = 0;
    }
    r->committing = r->gathered;
    r->gathered = 0;
    r->started_at = r->now;
    r->commits++;
}

static run simulate(const load *l, bool may_wait)
{
    run r = {.load = l};
    tf_test_random_init(&r.random, 1);
    for (size_t i = 0; i < l->senders; i++) {
        r.senders[i] = (sender){.unsent = l->window, .send_at = random_below(&r, l->sync)};
    }
    for (; r.now < RUN_SYNCS * (l->sync + l->window * l->per_message); r.now += STEP_US) {
        end_commit_if_due(&r);
        for (size_t i = 0; i < l->senders; i++) {
            send_due(&r, &r.senders[i]);
        }
        r.delay += STEP_US * (r.gathered + r.committing);
        if (r.committing > 0 || r.gathered == 0) {
            continue;
        }
        if (may_wait && r.now < tf_refill_wait_until(&r.refill, r.gathered)) {
            r.held += STEP_US;
        } else {
            start_commit(&r);
        }
    }
    return r;
}

START_TEST(prompt_senders_commit_their_windows_with_one_sync)
{
    const load loads[] = {{.sync = 2000, .senders = 1, .window = 20, .reaction = 100},
                          {.sync = 2000, .senders = 16, .window = 1, .reaction = 150},
                          {.sync = 10000, .senders = 16, .window = 8, .reaction = 1000},
                          {.sync = 10000, .senders = 1, .window = WINDOW_LARGE, .reaction = 500, .per_message = 1},
                          {.sync = 10000, .senders = 2, .window = 32, .reaction = 500, .stall_each = 50}};
    for (size_t i = 0; i < sizeof(loads) / sizeof(loads[0]); i++) {
        const run with = simulate(&loads[i], true);
        const run without = simulate(&loads[i], false);
        ck_assert_msg(10 * with.acked >= 9 * with.commits * loads[i].senders * loads[i].window, "load %zu", i);
        ck_assert_msg(2 * with.acked >= 3 * without.acked, "load %zu", i);
    }
}
END_TEST

START_TEST(nothing_waits_on_a_fast_disk_or_for_a_lone_or_distant_sender)
{
    const load loads[] = {{.sync = 900, .senders = 16, .window = 1, .reaction = 50},
                          {.sync = 300, .senders = 1, .window = WINDOW_LARGE, .reaction = 50, .per_message = 2},
                          {.sync = 300, .senders = 16, .window = 8, .reaction = 50, .stall_each = 5},
                          {.sync = 10000, .senders = 1, .window = 1, .reaction = 100},
                          {.sync = 10000, .senders = 16, .window = 1, .reaction = 8000},
                          {.sync = 10000, .senders = 1, .window = 32, .reaction = 50000},
                          {.sync = 10000, .senders = 1, .period = 3000},
                          {.sync = 10000, .senders = 1, .period = 11000}};
    for (size_t i = 0; i < sizeof(loads) / sizeof(loads[0]); i++) {
        ck_assert_msg(simulate(&loads[i], true).held == 0, "load %zu", i);
    }
}
END_TEST

/* Several senders look prompt at times if their period is near a multiple of the sync's time. */
START_TEST(paced_senders_keep_their_mean_delay)
{
    enum { PERIODS = 50 };
    const struct {
        size_t senders;
        bool is_random;
        double worst;
    } rows[] = {{1, false, 1.0}, {1, true, 1.03}, {5, true, 1.03}, {5, false, 1.1}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        double sum = 0;
        for (tf_time n = 0; n < PERIODS; n++) {
            const load l = {
                .sync = 2000, .senders = rows[i].senders, .period = 500 + 110 * n, .is_random = rows[i].is_random};
            const double ratio = (double)simulate(&l, true).delay / (double)simulate(&l, false).delay;
            ck_assert_msg(ratio <= rows[i].worst, "row %zu, period %u: %.3f", i, (unsigned)l.period, ratio);
            sum += ratio;
        }
        ck_assert_double_le(sum / PERIODS, 1.01);
    }
}
END_TEST

static void ack_alone(tf_refill *refill, tf_refill_sender *s)
{
    tf_refill_commit_ended(refill, refill->ended_at + TF_SECOND, 10 * TF_MS + 2, 1, 0);
    tf_refill_acked(refill, s);
}

START_TEST(wait_is_bounded_and_stops_after_two_misses)
{
    tf_refill refill = {0};
    tf_refill_sender s = {0};
    for (unsigned i = 0; i < 100; i++) {
        ack_alone(&refill, &s);
        tf_refill_sent(&refill, &s, refill.ended_at);
        ck_assert_uint_eq(tf_refill_wait_until(&refill, 2), 0);
    }
    for (unsigned miss = 0; miss < 2; miss++) {
        ack_alone(&refill, &s);
        ck_assert_uint_eq(tf_refill_wait_until(&refill, 1), refill.ended_at + 5 * TF_MS);
        ck_assert_uint_eq(tf_refill_wait_until(&refill, 99), refill.ended_at + TF_MS / 10);
    }
    ack_alone(&refill, &s);
    ck_assert_uint_eq(tf_refill_wait_until(&refill, 1), 0);
}
END_TEST

START_TEST(wait_stays_short_after_the_disk_has_stalled)
{
    tf_refill refill = {0};
    tf_refill_sender s = {0};
    for (unsigned i = 0; i < 10; i++) {
        tf_refill_sent(&refill, &s, refill.ended_at);
        tf_refill_commit_ended(&refill, refill.ended_at + 30 * TF_SECOND, 30 * TF_SECOND, 1, 0);
        tf_refill_acked(&refill, &s);
    }
    ck_assert_uint_eq(tf_refill_wait_until(&refill, 1), refill.ended_at + 50 * TF_MS);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {prompt_senders_commit_their_windows_with_one_sync,
                                  nothing_waits_on_a_fast_disk_or_for_a_lone_or_distant_sender,
                                  paced_senders_keep_their_mean_delay,
                                  wait_is_bounded_and_stops_after_two_misses,
                                  wait_stays_short_after_the_disk_has_stalled,
                                  NULL};
    return tf_test_run("node/hub refill", tests);
}
