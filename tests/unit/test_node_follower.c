/* A follower between a source that is trimmed and a target that answers late, refuses and loses confirmations. */
#include "node/base/follower.h"
#include "node/lab/sim/support.h"
#include "tests/support/check_main.h"

#define HEAD 300u

typedef struct model {
    tf_follower follower;
    tf_test_random random;
    uint64_t first;  /* of the source */
    uint64_t cursor; /* stored at the source */
    bool in_flight[HEAD + 1];
    bool was_delivered[HEAD + 1];
    bool was_reported[HEAD + 1];
    uint64_t confirmed; /* the highest position ever */
} model;

static uint64_t oldest_in_flight(const model *m)
{
    for (uint64_t seq = 1; seq <= HEAD; seq++) {
        if (m->in_flight[seq]) {
            return seq;
        }
    }
    return TF_FOLLOWER_NONE;
}

static void restart(model *m)
{
    memset(m->in_flight, 0, sizeof(m->in_flight));
    tf_follower_closed(&m->follower);
    ck_assert(!tf_follower_advance(&m->follower, TF_FOLLOWER_NONE) && !tf_follower_is_idle(&m->follower));
    tf_follower_subscribed(&m->follower, m->cursor, HEAD);
}

static void read_next(model *m)
{
    uint64_t next = m->follower.read;
    if (m->follower.has_failed || next > HEAD) {
        return;
    }
    if (next >= m->first) {
        tf_follower_offered(&m->follower, next);
        tf_follower_took(&m->follower, next);
        m->in_flight[next] = true;
        return;
    }
    if (oldest_in_flight(m) != TF_FOLLOWER_NONE) {
        return;
    }
    for (uint64_t seq = m->first - tf_follower_skip(&m->follower, next, m->first); seq < m->first; seq++) {
        ck_assert_msg(!m->was_reported[seq] && seq >= m->confirmed, "a loss was reported twice, or after delivery");
        m->was_reported[seq] = true;
    }
}

static void answer_oldest(model *m, bool refuses)
{
    uint64_t seq = oldest_in_flight(m);
    if (seq == TF_FOLLOWER_NONE) {
        return;
    }
    m->in_flight[seq] = false;
    bool had_failed = m->follower.has_failed;
    if (refuses || had_failed) {
        ck_assert(tf_follower_fail(&m->follower, seq) == !had_failed);
    } else {
        m->was_delivered[seq] = true;
    }
}

static void confirm(model *m, bool is_stored)
{
    if (tf_follower_advance(&m->follower, oldest_in_flight(m)) && is_stored) {
        m->cursor = m->follower.done;
    }
    for (; m->confirmed < m->follower.done; m->confirmed++) {
        ck_assert_msg(m->was_delivered[m->confirmed] || m->was_reported[m->confirmed],
                      "a message was passed in silence");
    }
}

static void run(uint64_t seed)
{
    model m = {.first = 1, .cursor = 1, .confirmed = 1};
    tf_test_random_init(&m.random, seed);
    restart(&m);
    for (unsigned step = 0; !tf_follower_is_idle(&m.follower); step++) {
        uint64_t draw = tf_test_random_below(&m.random, 100);
        TF_ASSERT(step < 100 * HEAD);
        if (draw < 45) {
            read_next(&m);
        } else if (draw < 90) {
            answer_oldest(&m, draw < 48);
        } else if (draw < 95) {
            restart(&m);
        } else if (m.first + 10 <= HEAD) {
            m.first += tf_test_random_below(&m.random, 10);
        }
        confirm(&m, tf_test_random_chance(&m.random, 1, 2));
    }
    ck_assert_uint_eq(m.confirmed, HEAD + 1);
    ck_assert_uint_eq(tf_follower_backlog(&m.follower, m.first, HEAD + 1), 0);
}

START_TEST(follower_confirms_only_what_was_delivered_or_reported_once)
{
    for (uint64_t seed = 1; seed <= 50; seed++) {
        run(seed);
    }
}
END_TEST

START_TEST(follower_counts_again_in_a_new_epoch)
{
    tf_follower follower = {0};
    tf_follower_subscribed(&follower, 1, 20);
    ck_assert_uint_eq(tf_follower_skip(&follower, 1, 11), 10);
    tf_follower_stall(&follower, 11);
    ck_assert(tf_follower_advance(&follower, TF_FOLLOWER_NONE) && !tf_follower_has_passed_stall(&follower));
    tf_follower_rewind(&follower, 3);
    ck_assert(tf_follower_has_passed_stall(&follower));
    ck_assert_uint_eq(tf_follower_skip(&follower, 3, 5), 2);
}
END_TEST

START_TEST(follower_pause_doubles_with_jitter_until_it_recovers)
{
    tf_follower follower = {0};
    tf_follower other = {0};
    for (tf_time i = 0, most = 500 * TF_MS; i < 100; i++, most = tf_time_min(2 * most, 15 * TF_SECOND)) {
        tf_time pause = tf_follower_pause(&follower, i);
        ck_assert(pause >= most - most / 4 && pause <= most && pause != tf_follower_pause(&other, i + 1));
    }
    tf_follower_recovered(&follower);
    ck_assert_uint_le(tf_follower_pause(&follower, 0), 500 * TF_MS);
}
END_TEST

START_TEST(follower_remembers_what_it_took_around_its_last_gap)
{
    tf_follower follower = {0};
    tf_follower_subscribed(&follower, 10, 50);
    tf_follower_took(&follower, 19);
    (void)tf_follower_skip(&follower, 20, 30);
    tf_follower_took(&follower, 39);
    for (uint64_t seq = 0; seq <= 50; seq++) {
        ck_assert(tf_follower_has_taken(&follower, seq) == ((seq >= 10 && seq < 20) || (seq >= 30 && seq < 40)));
    }
    tf_follower_closed(&follower);
    tf_follower_subscribed(&follower, 35, 50);
    ck_assert(!tf_follower_has_taken(&follower, 10) && !tf_follower_has_taken(&follower, 30));
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {follower_confirms_only_what_was_delivered_or_reported_once,
                                  follower_counts_again_in_a_new_epoch,
                                  follower_remembers_what_it_took_around_its_last_gap,
                                  follower_pause_doubles_with_jitter_until_it_recovers, NULL};
    return tf_test_run("node/follower", tests);
}
