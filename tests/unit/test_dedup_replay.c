/* dedup/replay: compared with a naive record of every packet number. */
#include <stdio.h>
#include <string.h>

#include "dedup/replay.h"
#include "node/lab/sim/support.h"
#include "tests/support/check_main.h"

/* Check notes the place of every assertion that holds with a system call: too slow for millions of them. */
#define TELL(condition, ...)                                                                                           \
    do {                                                                                                               \
        if (!(condition)) {                                                                                            \
            ck_abort_msg(__VA_ARGS__);                                                                                 \
        }                                                                                                              \
    } while (0)
#define HOLDS(condition) TELL(condition, "line %d: %s", __LINE__, #condition)

#define W ((uint64_t)TF_REPLAY_WINDOW)

START_TEST(replay_first_number_is_new_whatever_it_is)
{
    static const uint64_t numbers[] = {0, 1, 63, 64, W - 1, W, W + 1, UINT64_C(1) << 32, UINT64_MAX - 1, UINT64_MAX};
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++) {
        tf_replay replay;
        tf_replay_init(&replay);
        HOLDS(tf_replay_next(&replay) == 0);
        HOLDS(tf_replay_check(&replay, numbers[i]) == TF_REPLAY_NEW);
        tf_replay_commit(&replay, numbers[i]);
        HOLDS(tf_replay_check(&replay, numbers[i]) == TF_REPLAY_REPEAT);
        HOLDS(tf_replay_next(&replay) == (numbers[i] == UINT64_MAX ? UINT64_MAX : numbers[i] + 1));
    }
}
END_TEST

/* Every offset of the head in its word: the whole window is open behind it, what is older is late. */
START_TEST(replay_window_is_whole_at_every_offset)
{
    for (uint64_t head = 3 * W; head < 3 * W + 130; head++) {
        tf_replay replay;
        tf_replay_init(&replay);
        tf_replay_commit(&replay, head);
        HOLDS(tf_replay_check(&replay, head - W) == TF_REPLAY_LATE);
        for (uint64_t back = 1; back < W; back++) {
            HOLDS(tf_replay_check(&replay, head - back) == TF_REPLAY_NEW);
            tf_replay_commit(&replay, head - back);
            HOLDS(tf_replay_check(&replay, head - back) == TF_REPLAY_REPEAT);
        }
        HOLDS(tf_replay_check(&replay, head + 1) == TF_REPLAY_NEW);
        HOLDS(tf_replay_next(&replay) == head + 1);
    }
}
END_TEST

START_TEST(replay_jump_forgets_what_it_passes_only)
{
    static const uint64_t jumps[] = {1, 2,     63,     64,     65,     W - 64, W - 1,
                                     W, W + 1, W + 63, W + 64, W + 65, 3 * W,  UINT64_C(1) << 40};
    for (size_t i = 0; i < sizeof(jumps) / sizeof(jumps[0]); i++) {
        tf_replay replay;
        tf_replay_init(&replay);
        for (uint64_t n = 0; n < 2 * W; n++) {
            tf_replay_commit(&replay, n);
        }
        uint64_t head = 2 * W - 1 + jumps[i];
        tf_replay_commit(&replay, head);
        for (uint64_t back = 0; back < W; back++) {
            bool seen = back == 0 || back >= jumps[i];
            HOLDS(tf_replay_check(&replay, head - back) == (seen ? TF_REPLAY_REPEAT : TF_REPLAY_NEW));
        }
        HOLDS(tf_replay_check(&replay, head - W) == TF_REPLAY_LATE);
    }
}
END_TEST

START_TEST(replay_check_changes_nothing)
{
    tf_replay replay;
    tf_replay_init(&replay);
    tf_replay_commit(&replay, 100);
    tf_replay before;
    memcpy(&before, &replay, sizeof(before));
    for (uint64_t n = 0; n < 3 * W; n += 7) {
        (void)tf_replay_check(&replay, n);
    }
    HOLDS(memcmp(&before, &replay, sizeof(before)) == 0);
}
END_TEST

#define NUMBERS 200000u

/* Mostly within the window; the head moves by a little, seldom by much. */
static uint64_t any_number(tf_test_random *random, uint64_t highest)
{
    static const uint64_t spans[] = {4, 200, W + 2, 2 * W};
    uint64_t span = spans[tf_test_random_below(random, 4)];
    if (tf_test_random_chance(random, 1, 4000)) {
        return highest + tf_test_random_below(random, 2 * W);
    }
    if (tf_test_random_chance(random, 1, 4)) {
        return highest + 1 + tf_test_random_below(random, 3);
    }
    return highest < span ? tf_test_random_below(random, highest + 1) : highest - tf_test_random_below(random, span);
}

static void compare_with_model(uint64_t seed, uint64_t base)
{
    tf_test_random random;
    tf_test_random_init(&random, seed);
    bool *seen = calloc(NUMBERS, sizeof(*seen));
    ck_assert_ptr_nonnull(seen);
    tf_replay replay;
    tf_replay_init(&replay);
    uint64_t highest = 0;
    bool any = false;
    for (int step = 0; step < 100000; step++) {
        uint64_t n = any_number(&random, highest);
        if (n >= NUMBERS) {
            ck_assert_int_gt(step, 20000); /* else this test would test little */
            break;
        }
        bool late = any && n < highest && highest - n >= W;
        tf_replay_verdict expected = late ? TF_REPLAY_LATE : seen[n] ? TF_REPLAY_REPEAT : TF_REPLAY_NEW;
        TELL(tf_replay_check(&replay, base + n) == expected, "seed %llu step %d number %llu", (unsigned long long)seed,
             step, (unsigned long long)n);
        /* Some do not open: no commit, and they stay new. */
        if (expected == TF_REPLAY_NEW && tf_test_random_chance(&random, 9, 10)) {
            tf_replay_commit(&replay, base + n);
            seen[n] = true;
            highest = any && highest > n ? highest : n;
            any = true;
        }
    }
    free(seen);
}

START_TEST(replay_random_numbers_agree_with_a_naive_set)
{
    static const uint64_t bases[] = {0, 65536 - 100, (UINT64_C(1) << 32) - 100, UINT64_MAX - NUMBERS};
    printf("replay: seeds 1 to 24\n");
    for (uint64_t seed = 1; seed <= 24; seed++) {
        compare_with_model(seed, bases[seed % 4]);
    }
}
END_TEST

static void compare_with_bitmap(const tf_replay_compact *compact, const tf_replay *bitmap)
{
    uint64_t next = tf_replay_next(bitmap);
    HOLDS(tf_replay_compact_next(compact) == next);
    for (uint64_t number = next > W + 70 ? next - W - 70 : 0; number < next + 70; number++) {
        HOLDS(tf_replay_compact_check(compact, number) == tf_replay_check(bitmap, number));
    }
}

/* One packet in `rarity` is skipped, and some of those arrive late. Returns whether the bitmap was allocated. */
static bool run_with_losses(uint64_t seed, uint64_t rarity)
{
    tf_test_random random;
    tf_test_random_init(&random, seed);
    tf_replay_compact compact = {0};
    tf_replay bitmap = {0};
    uint64_t skipped = 0;
    for (uint64_t step = 0; step < 8 * W; step++) {
        uint64_t number = tf_replay_next(&bitmap);
        if (tf_test_random_chance(&random, 1, rarity)) {
            skipped = number;
            number += 1 + tf_test_random_below(&random, 2);
        } else if (tf_test_random_chance(&random, 1, 2 * rarity)) {
            number = skipped;
        }
        HOLDS(tf_replay_compact_check(&compact, number) == tf_replay_check(&bitmap, number));
        if (tf_replay_check(&bitmap, number) != TF_REPLAY_NEW) {
            continue;
        }
        const tf_replay *before = compact.full;
        HOLDS(tf_replay_compact_commit(&compact, tf_test_mem(), number) == TF_OK);
        tf_replay_commit(&bitmap, number);
        if (compact.full != before || step % 500 == 0) {
            compare_with_bitmap(&compact, &bitmap);
        }
    }
    bool allocated = compact.full != NULL;
    tf_replay_compact_clear(&compact, tf_test_mem());
    return allocated;
}

START_TEST(replay_compact_agrees_with_the_bitmap)
{
    for (uint64_t seed = 1; seed <= 8; seed++) {
        HOLDS(run_with_losses(seed, 10));
        (void)run_with_losses(seed, 1200); /* the list overflows late, or never */
        HOLDS(!run_with_losses(seed, 10000));
    }
}
END_TEST

START_TEST(replay_compact_missing_number_is_new_until_it_is_late)
{
    tf_replay_compact replay = {0};
    for (uint64_t number = 1; number < W; number++) {
        HOLDS(tf_replay_compact_commit(&replay, tf_test_mem(), number) == TF_OK);
        HOLDS(tf_replay_compact_check(&replay, 0) == TF_REPLAY_NEW);
    }
    HOLDS(tf_replay_compact_commit(&replay, tf_test_mem(), W) == TF_OK);
    HOLDS(tf_replay_compact_check(&replay, 0) == TF_REPLAY_LATE);
    HOLDS(tf_replay_compact_check(&replay, 1) == TF_REPLAY_REPEAT);
    HOLDS(tf_replay_compact_commit(&replay, tf_test_mem(), W + 1 + TF_REPLAY_MISSING_MAX) == TF_OK);
    ck_assert_ptr_null(replay.full); /* number 0 has left the list */
    HOLDS(tf_replay_compact_commit(&replay, tf_test_mem(), UINT64_MAX) == TF_OK);
    HOLDS(tf_replay_compact_check(&replay, UINT64_MAX) == TF_REPLAY_REPEAT);
    tf_replay_compact_clear(&replay, tf_test_mem());
}
END_TEST

START_TEST(replay_compact_without_memory_changes_nothing)
{
    tf_replay_compact compact = {0};
    tf_replay bitmap = {0};
    const uint64_t fits = TF_REPLAY_MISSING_MAX;
    tf_test_heap_fail_at(tf_test_heap_shared(), 0, true);
    HOLDS(tf_replay_compact_commit(&compact, tf_test_mem(), fits) == TF_OK);
    tf_replay_commit(&bitmap, fits);
    HOLDS(tf_replay_compact_commit(&compact, tf_test_mem(), fits + 2) == TF_ERR_NOMEM);
    compare_with_bitmap(&compact, &bitmap);
    tf_test_heap_fail_never(tf_test_heap_shared());
    HOLDS(tf_replay_compact_commit(&compact, tf_test_mem(), fits + 2) == TF_OK);
    tf_replay_commit(&bitmap, fits + 2);
    compare_with_bitmap(&compact, &bitmap);
    tf_replay_compact_clear(&compact, tf_test_mem());
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        replay_first_number_is_new_whatever_it_is,
        replay_window_is_whole_at_every_offset,
        replay_jump_forgets_what_it_passes_only,
        replay_check_changes_nothing,
        replay_random_numbers_agree_with_a_naive_set,
        replay_compact_agrees_with_the_bitmap,
        replay_compact_missing_number_is_new_until_it_is_late,
        replay_compact_without_memory_changes_nothing,
        NULL,
    };
    return tf_test_run("dedup/replay", tests);
}
