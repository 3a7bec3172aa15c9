/* Retention and de-duplication follow elapsed time, whatever the wall clock does (S2, S12). */
#include "tests/support/check_main.h"
#include "tests/unit/raw_room.h"

#define MINUTE_MS INT64_C(60000)
#define YEAR_MS (MINUTE_MS * 60 * 24 * 365)
#define MAX_AGE_MS (20 * MINUTE_MS)
#define DEDUP_AGE_MS (120 * MINUTE_MS)
#define SENDS 400u

static setup s;

static void pass(int64_t ms)
{
    s.w.now += (tf_time)ms * TF_MS;
    s.w.wall_ms += ms;
    world_tick(&s.w);
    raw_settle(s.raw);
}

static tf_store_channel stored(void)
{
    tf_store_channel found;
    ck_assert(stub_channel_find(&s.node->stub, tf_slice_str("room"), &found) == TF_OK);
    return found;
}

/* Never early. Late by the walk's interval, and by a part of the limit once marks have been joined. */
static void check_age(bool kept, int64_t age_ms, int64_t limit_ms)
{
    if (kept ? age_ms > limit_ms + limit_ms / 2 : age_ms < limit_ms) {
        ck_abort_msg("kept: %d at an age of %lld of %lld ms", kept, (long long)age_ms, (long long)limit_ms);
    }
}

static void run_seed(uint64_t seed)
{
    static const int64_t offsets[] = {0, 0, 0, 500, -3000, 90000, YEAR_MS, -YEAR_MS, -50 * YEAR_MS};
    const tf_retention keeps = {.pattern = tf_slice_str("*"), .max_age_ms = MAX_AGE_MS, .dedup_age_ms = DEDUP_AGE_MS};
    tf_mark sent[SENDS];
    tf_test_random random;
    int64_t offset = 0;
    tf_test_random_init(&random, seed);
    begin_with(&s, &(tf_hub_config){.retention = &keeps, .retention_count = 1});
    for (unsigned i = 0; i < SENDS; i++) {
        if (tf_test_random_below(&random, 1 + seed * seed) == 0) {
            s.w.wall_ms -= offset;
            offset = offsets[tf_test_random_below(&random, sizeof(offsets) / sizeof(*offsets))];
            s.w.wall_ms += offset;
        }
        raw_send_range(s.raw, i + 1, i + 1);
        sent[i] = (tf_mark){stored().timestamp_ms, (int64_t)(s.w.now / TF_MS)};
        ck_assert(i == 0 || sent[i].timestamp_ms >= sent[i - 1].timestamp_ms);
        pass((int64_t)tf_test_random_below(&random, i % 4 == 0 ? 500 : 2 * MINUTE_MS));
        tf_store_channel now = stored();
        for (unsigned k = 0; k <= i; k++) {
            int64_t age_ms = (int64_t)(s.w.now / TF_MS) - sent[k].steady_ms;
            check_age(k + 1 >= now.first, age_ms, MAX_AGE_MS);
            check_age(sent[k].timestamp_ms >= now.keys_since_ms, age_ms, DEDUP_AGE_MS);
        }
    }
    pass(2 * DEDUP_AGE_MS);
    pass(DEDUP_AGE_MS);
    ck_assert(stored().first == SENDS + 1 && tf_hub_deadline(s.node->hub) == TF_NEVER);
    end(&s);
}

START_TEST(o2_ages_hold_for_hours_under_random_clock_steps)
{
    for (uint64_t seed = 0; seed < 16; seed++) {
        run_seed(seed);
    }
}
END_TEST

START_TEST(o2_short_step_forward_expires_nothing)
{
    begin(&s);
    uint64_t expires_ms = (uint64_t)(s.w.wall_ms + 60 * MINUTE_MS);
    (void)raw_send_with(s.raw, &(tf_args_send){.client_id = tf_slice_str("a"), .expires_ms = expires_ms});
    raw_settle(s.raw);
    s.w.wall_ms += YEAR_MS;
    raw_sub sub = raw_subscribe(s.raw, &(tf_args_subscribe){.from.kind = TF_FROM_FIRST});
    (void)raw_expect(&sub, 1);
    pass(11 * MINUTE_MS);
    sub = raw_subscribe(s.raw, &(tf_args_subscribe){.from.kind = TF_FROM_FIRST});
    raw_expect_gap(&sub, 2, "expired");
    end(&s);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {o2_ages_hold_for_hours_under_random_clock_steps,
                                  o2_short_step_forward_expires_nothing, NULL};
    return tf_test_run_waiting("node/hub time", tests);
}
