/* The limit for a policer, with a sender that would send OFFERED bytes a second. */
#include "node/lab/sim/support.h"
#include "paths/link_policer.h"
#include "tests/support/check_main.h"

#define OFFERED UINT64_C(1200000)
#define PACKET 1200u
#define BUCKET 30000u
#define SECONDS 60u
#define RTT_MS 50u

static struct {
    tf_link_policer policer;
    tf_test_random random;
    tf_time now;
    uint64_t sent; /* this and the next: bytes of the last run */
    uint64_t lost;
} p;

static void start(uint64_t seed)
{
    p.policer = (tf_link_policer){0};
    p.now = TF_SECOND;
    tf_test_random_init(&p.random, seed);
}

static void run(uint64_t rate, unsigned loss_percent)
{
    enum { NONE, ACKED, LOST } fates[RTT_MS] = {NONE};
    uint64_t tokens = BUCKET;
    tf_time next = 0;
    p.sent = p.lost = 0;
    for (unsigned ms = 0; ms < SECONDS * 1000; ms++, p.now += TF_MS) {
        if (fates[ms % RTT_MS] != NONE) {
            tf_link_policer_count(&p.policer, p.now, p.now - RTT_MS * TF_MS, PACKET, fates[ms % RTT_MS] == LOST);
        }
        fates[ms % RTT_MS] = NONE;
        tokens = tf_time_min(tokens + rate / 1000, BUCKET);
        if (next <= p.now) {
            bool lost = tokens < PACKET || tf_test_random_below(&p.random, 100) < loss_percent;
            next = tf_link_policer_sent(&p.policer, p.now, PACKET);
            fates[ms % RTT_MS] = lost ? LOST : ACKED;
            tokens -= lost ? 0 : PACKET;
            p.sent += PACKET;
            p.lost += lost ? PACKET : 0;
        }
    }
}

START_TEST(sender_follows_a_policer_until_it_is_removed)
{
    for (uint64_t rate = 32000; rate < OFFERED; rate *= 2) {
        start(1);
        run(rate, 0);
        run(rate, 0);
        ck_assert_uint_lt(p.lost, p.sent / 20);
        ck_assert_uint_gt(p.sent - p.lost, rate * SECONDS * 9 / 10);
        run(OFFERED, 0);
        ck_assert_uint_eq(tf_link_policer_rate(&p.policer, p.now), 0);
        ck_assert_uint_gt(p.sent, OFFERED * SECONDS / 3);
    }
}
END_TEST

START_TEST(random_loss_hardly_slows_the_sender)
{
    for (unsigned percent = 0; percent <= 30; percent++) {
        start(percent);
        run(OFFERED, percent);
        ck_assert_msg(p.sent > OFFERED * SECONDS * 85 / 100, "%u%% loss: %llu", percent, (unsigned long long)p.sent);
    }
}
END_TEST

START_TEST(moderate_loss_starts_no_limit)
{
    start(1);
    for (unsigned packet = 1; packet <= 1000; packet++, p.now += 10 * TF_MS) {
        ck_assert_uint_eq(tf_link_policer_sent(&p.policer, p.now, PACKET), 0);
        tf_link_policer_count(&p.policer, p.now, p.now - RTT_MS * TF_MS, PACKET, packet % 10 == 0);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {sender_follows_a_policer_until_it_is_removed, random_loss_hardly_slows_the_sender,
                                  moderate_loss_starts_no_limit, NULL};
    return tf_test_run("paths/link_policer", tests);
}
