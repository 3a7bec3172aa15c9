/* dedup/window: compared with a naive record of every seq. Guards P4 (what the window calls a repeat was accepted) and
 * P2 (what was accepted is never new again). */
#include <stdio.h>
#include <string.h>

#include "dedup/window.h"
#include "node/lab/sim/support.h"
#include "proto/limits.h"
#include "tests/support/check_main.h"

/* Check notes the place of every assertion that holds with a system call: too slow for millions of them. */
#define TELL(condition, ...)                                                                                           \
    do {                                                                                                               \
        if (!(condition)) {                                                                                            \
            ck_abort_msg(__VA_ARGS__);                                                                                 \
        }                                                                                                              \
    } while (0)
#define HOLDS(condition) TELL(condition, "line %d: %s", __LINE__, #condition)

static const uint64_t firsts[] = {
    0, 1, 63, 65536 - 10, (UINT64_C(1) << 32) - 10, UINT64_MAX - 10, UINT64_MAX - 5000, UINT64_MAX};
static const size_t widths[] = {1, 2, 63, 64, 65, 100, 128, 129, 1000, TF_WINDOW_SEGMENTS};

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static uint32_t tag_of(uint64_t seq)
{
    return (uint32_t)((seq + 1) * UINT64_C(0x9e3779b97f4a7c15) >> 32);
}

static tf_window *window_of(uint64_t first, size_t segments)
{
    tf_window *window = NULL;
    HOLDS(tf_window_new(&window, first, segments, tf_test_mem()) == TF_OK);
    return window;
}

static void accept(tf_window *window, uint64_t seq)
{
    HOLDS(tf_window_test(window, seq, tag_of(seq)) == TF_WINDOW_NEW);
    HOLDS(tf_window_accept(window, seq, tag_of(seq)) == TF_OK);
    HOLDS(tf_window_test(window, seq, tag_of(seq)) == TF_WINDOW_REPEAT);
}

START_TEST(window_of_no_width_or_too_wide_is_refused)
{
    tf_window *window = NULL;
    HOLDS(tf_window_new(&window, 0, 0, tf_test_mem()) == TF_ERR_USAGE);
    HOLDS(tf_window_new(&window, 0, TF_WINDOW_SEGMENTS_MAX + 1, tf_test_mem()) == TF_ERR_USAGE);
    ck_assert_ptr_null(window);
    window = window_of(0, TF_WINDOW_SEGMENTS_MAX);
    tf_window_free(window);
    tf_window_free(NULL);
}
END_TEST

/* Fills the window from behind: the floor stands still until its own seq comes, then passes all at once. */
static void fill_backwards(tf_window *window, uint64_t first, uint64_t width)
{
    for (uint64_t k = width; k-- > 1;) {
        accept(window, first + k);
        HOLDS(tf_window_floor(window) == first);
        HOLDS(tf_window_held(window) == width - k);
    }
    accept(window, first);
    HOLDS(tf_window_floor(window) == first + width);
    HOLDS(tf_window_end(window) == first + width);
    HOLDS(tf_window_held(window) == 0);
}

START_TEST(window_floor_moves_by_contiguity_only)
{
    for (size_t i = 0; i < COUNT(firsts); i++) {
        for (size_t k = 0; k < COUNT(widths); k++) {
            tf_window *window = window_of(firsts[i], widths[k]);
            fill_backwards(window, firsts[i], widths[k]);
            fill_backwards(window, firsts[i] + widths[k], widths[k]);
            HOLDS(tf_window_segments(window) == widths[k]);
            tf_window_free(window);
        }
    }
}
END_TEST

START_TEST(window_edges_are_exact)
{
    for (size_t i = 0; i < COUNT(firsts); i++) {
        for (size_t k = 0; k < COUNT(widths); k++) {
            uint64_t first = firsts[i];
            uint64_t width = widths[k];
            tf_window *window = window_of(first, widths[k]);
            const struct {
                uint64_t seq;
                tf_window_verdict verdict;
            } rows[] = {
                {first - 1, TF_WINDOW_BEYOND}, /* never accepted, so no repeat */
                {first, TF_WINDOW_NEW},
                {first + width - 1, TF_WINDOW_NEW},
                {first + width, TF_WINDOW_BEYOND},
                {first + (UINT64_C(1) << 63), TF_WINDOW_BEYOND},
            };
            for (size_t row = 0; row < COUNT(rows); row++) {
                HOLDS(tf_window_test(window, rows[row].seq, 0) == rows[row].verdict);
                HOLDS(!tf_window_is_held(window, rows[row].seq));
            }
            accept(window, first);
            HOLDS(tf_window_test(window, first - 1, 0) == TF_WINDOW_BEYOND);
            HOLDS(tf_window_test(window, first + width, 0) == TF_WINDOW_NEW);
            HOLDS(tf_window_test(window, first + width + 1, 0) == TF_WINDOW_BEYOND);
            tf_window_free(window);
        }
    }
}
END_TEST

START_TEST(window_other_content_under_a_seq_is_a_conflict)
{
    tf_window *window = window_of(UINT64_MAX - 100, 128);
    uint64_t first = UINT64_MAX - 100;
    for (uint64_t k = 0; k < 500; k++) {
        accept(window, first + k);
        uint64_t from = k < 60 ? 0 : k - 60;
        for (uint64_t late = from; late <= k; late++) {
            HOLDS(tf_window_test(window, first + late, tag_of(first + late) ^ 1) == TF_WINDOW_CONFLICT);
            HOLDS(tf_window_test(window, first + late, tag_of(first + late)) == TF_WINDOW_REPEAT);
        }
    }
    /* So old that its tag is gone: accepted for certain all the same. */
    HOLDS(tf_window_test(window, first, 0) == TF_WINDOW_REPEAT);
    accept(window, first + 510);
    HOLDS(tf_window_test(window, first + 510, 0) == TF_WINDOW_CONFLICT);
    tf_window_free(window);
}
END_TEST

START_TEST(window_test_changes_nothing_until_accept)
{
    tf_window *window = window_of(0, 64);
    size_t bytes = tf_window_memory(window);
    for (int i = 0; i < 3; i++) {
        for (uint64_t seq = 0; seq < 70; seq++) {
            HOLDS(tf_window_test(window, seq, (uint32_t)i) == (seq < 64 ? TF_WINDOW_NEW : TF_WINDOW_BEYOND));
        }
    }
    HOLDS(tf_window_floor(window) == 0);
    HOLDS(tf_window_memory(window) == bytes);
    tf_window_free(window);
}
END_TEST

START_TEST(window_idle_memory_is_small)
{
    static const size_t all[] = {1, 64, TF_WINDOW_SEGMENTS, TF_WINDOW_SEGMENTS_MAX};
    for (size_t i = 0; i < COUNT(all); i++) {
        size_t before = tf_test_heap_shared()->live_bytes;
        const size_t idle = 512;
        tf_window *window = window_of(5, all[i]);
        HOLDS(tf_window_memory(window) < idle);
        for (uint64_t seq = 5; seq < 5 + 3 * TF_WINDOW_SEGMENTS_MAX; seq++) {
            HOLDS(tf_window_accept(window, seq, tag_of(seq)) == TF_OK);
        }
        HOLDS(tf_window_memory(window) == tf_test_heap_shared()->live_bytes - before);
        tf_window_trim(window);
        HOLDS(tf_window_memory(window) < idle);
        HOLDS(tf_window_memory(window) == tf_test_heap_shared()->live_bytes - before);
        tf_window_free(window);
        HOLDS(tf_test_heap_shared()->live_bytes == before);
    }
}
END_TEST

START_TEST(window_default_width_is_small_without_trim)
{
    tf_window *window = window_of(0, TF_WINDOW_SEGMENTS);
    for (uint64_t seq = 0; seq < 10 * TF_WINDOW_SEGMENTS; seq++) {
        HOLDS(tf_window_accept(window, seq, 0) == TF_OK);
    }
    HOLDS(tf_window_memory(window) < 40u * 1024u);
    tf_window_free(window);
}
END_TEST

/* Trimming forgets tags below the floor, and nothing else. */
START_TEST(window_trim_keeps_every_verdict_but_old_conflicts)
{
    tf_window *window = window_of(0, 256);
    for (uint64_t seq = 0; seq < 300; seq++) {
        accept(window, seq);
    }
    accept(window, 310);
    accept(window, 500);
    tf_window_trim(window);
    HOLDS(tf_window_test(window, 255, 0) == TF_WINDOW_REPEAT);
    HOLDS(tf_window_test(window, 256, 0) == TF_WINDOW_CONFLICT); /* the floor's own block stays */
    HOLDS(tf_window_test(window, 310, 0) == TF_WINDOW_CONFLICT);
    HOLDS(tf_window_test(window, 500, 0) == TF_WINDOW_CONFLICT);
    HOLDS(tf_window_test(window, 500, tag_of(500)) == TF_WINDOW_REPEAT);
    HOLDS(tf_window_test(window, 300, 0) == TF_WINDOW_NEW);
    for (uint64_t seq = 300; seq < 310; seq++) {
        accept(window, seq);
    }
    HOLDS(tf_window_floor(window) == 311);
    tf_window_free(window);
}
END_TEST

START_TEST(window_ranges_are_cut_and_continued)
{
    uint64_t first = UINT64_MAX - 150; /* runs over 2^64 in the middle */
    tf_window *window = window_of(first, 512);
    static const tf_range held[] = {{1, 1}, {3, 9}, {62, 65}, {100, 300}, {511, 511}};
    for (size_t i = 0; i < COUNT(held); i++) {
        for (uint64_t k = held[i].first; k <= held[i].last; k++) {
            accept(window, first + k);
        }
    }
    tf_range out[8];
    HOLDS(tf_window_ranges(window, first, out, 0) == 0);
    for (size_t max = 1; max <= 8; max++) {
        size_t count = tf_window_ranges(window, first - 1, out, max); /* before the first seq: not below, so none */
        HOLDS(count == 0);
        count = tf_window_ranges(window, first, out, max);
        HOLDS(count == (max < COUNT(held) ? max : COUNT(held)));
        for (size_t i = 0; i < count; i++) {
            HOLDS(out[i].first == first + held[i].first);
            HOLDS(out[i].last == first + held[i].last);
        }
    }
    HOLDS(tf_window_ranges(window, first + 200, out, 8) == 2);
    HOLDS(out[0].first == first + 200);
    HOLDS(out[0].last == first + 300);
    HOLDS(tf_window_ranges(window, tf_window_end(window), out, 8) == 0);
    HOLDS(tf_window_ranges(window, first + 5000, out, 8) == 0);
    tf_window_free(window);
}
END_TEST

/* Every allocation fails once, or from then on: an accept that had no memory changed nothing, and can be tried again. */
static void accept_under_faults(uint64_t k, bool for_ever)
{
    tf_test_heap *heap = tf_test_heap_shared();
    tf_window *window = NULL;
    tf_test_heap_fail_at(heap, k, for_ever);
    if (tf_window_new(&window, 7, 200, tf_test_mem()) != TF_OK) {
        ck_assert_ptr_null(window);
        return;
    }
    for (uint64_t i = 0; i < 1000; i++) {
        uint64_t seq = 7 + (i ^ 1);
        tf_err err = tf_window_accept(window, seq, tag_of(seq));
        if (err != TF_OK) {
            HOLDS(err == TF_ERR_NOMEM);
            HOLDS(tf_window_test(window, seq, tag_of(seq)) == TF_WINDOW_NEW);
            HOLDS(!tf_window_is_held(window, seq));
            tf_test_heap_fail_never(heap);
            accept(window, seq);
        }
    }
    HOLDS(tf_window_floor(window) == 1007);
    tf_window_free(window);
}

START_TEST(window_without_memory_changes_nothing)
{
    tf_test_heap *heap = tf_test_heap_shared();
    for (int for_ever = 0; for_ever < 2; for_ever++) {
        uint64_t failures = 0;
        size_t blocks = heap->live_blocks;
        uint64_t k = 0;
        do {
            failures = heap->failures;
            accept_under_faults(k++, for_ever == 1);
            HOLDS(heap->live_blocks == blocks);
        } while (heap->failures != failures);
        HOLDS(k > 5);
        tf_test_heap_fail_never(heap);
    }
}
END_TEST

/* The naive record: one flag for each seq of the run, as offsets from the first. */
#define RUN 60000u

typedef struct model {
    uint64_t first;
    uint64_t width;
    uint64_t floor;
    uint64_t end;
    bool trimmed;
    bool accepted[RUN + TF_WINDOW_SEGMENTS];
} model;

static void model_accept(model *m, uint64_t at)
{
    m->accepted[at] = true;
    while (m->accepted[m->floor]) {
        m->floor++;
    }
    m->end = at + 1 > m->end ? at + 1 : m->end;
    m->end = m->floor > m->end ? m->floor : m->end;
}

/* Is this verdict right for offset `at` (may be below 0, as a huge number), with the right tag or another? */
static bool model_allows(const model *m, uint64_t at, bool same, tf_window_verdict verdict)
{
    if (at >= m->floor + m->width) {
        return verdict == TF_WINDOW_BEYOND;
    }
    if (!m->accepted[at]) {
        return verdict == TF_WINDOW_NEW;
    }
    if (same) {
        return verdict == TF_WINDOW_REPEAT;
    }
    uint64_t kept = m->width <= 64 ? m->width : m->width - 63;
    bool tag_is_kept = at >= m->floor || (!m->trimmed && m->floor - at <= kept);
    return verdict == TF_WINDOW_CONFLICT || (!tag_is_kept && verdict == TF_WINDOW_REPEAT);
}

static void compare_ranges(const model *m, const tf_window *window, size_t max)
{
    static tf_range out[TF_WINDOW_SEGMENTS];
    size_t count = tf_window_ranges(window, m->first, out, max);
    size_t expected = 0;
    size_t held = 0;
    for (uint64_t at = m->floor; at < m->end; at++) {
        held += m->accepted[at] ? 1 : 0;
        if (!m->accepted[at] || expected == max) {
            continue;
        }
        bool starts = at == m->floor || !m->accepted[at - 1];
        if (starts) {
            HOLDS(expected < count);
            HOLDS(out[expected].first == m->first + at);
        }
        if (!m->accepted[at + 1]) {
            HOLDS(out[expected++].last == m->first + at);
        }
    }
    HOLDS(count == expected);
    HOLDS(tf_window_held(window) == held);
    HOLDS(tf_window_floor(window) == m->first + m->floor);
    HOLDS(tf_window_end(window) == m->first + m->end);
}

static uint64_t any_offset(const model *m, tf_test_random *random)
{
    switch (tf_test_random_below(random, 8)) {
    case 0:
        return tf_test_random_u64(random);
    case 1:
        return m->floor - tf_test_random_below(random, 3 * m->width + 100);
    case 2:
    case 3:
        return m->floor + tf_test_random_below(random, m->width + 3);
    case 4:
        return m->floor - tf_test_random_below(random, 4);
    default:
        return m->floor + tf_test_random_below(random, m->width < 40 ? m->width : 40);
    }
}

static void compare_with_model(uint64_t seed)
{
    tf_test_random random;
    tf_test_random_init(&random, seed);
    static model m;
    memset(&m, 0, sizeof(m));
    m.first = firsts[tf_test_random_below(&random, COUNT(firsts))];
    m.width = widths[tf_test_random_below(&random, COUNT(widths))];
    tf_window *window = window_of(m.first, (size_t)m.width);
    for (int step = 0; step < 60000 && m.floor < RUN - 4; step++) {
        uint64_t at = any_offset(&m, &random);
        bool same = !tf_test_random_chance(&random, 1, 8);
        uint64_t seq = m.first + at;
        tf_window_verdict verdict = tf_window_test(window, seq, tag_of(seq) ^ (same ? 0u : 4u));
        TELL(model_allows(&m, at, same, verdict), "seed %llu step %d offset %llu floor %llu verdict %d",
             (unsigned long long)seed, step, (unsigned long long)at, (unsigned long long)m.floor, (int)verdict);
        HOLDS(tf_window_is_held(window, seq) == (at < m.floor + m.width && m.accepted[at]));
        /* Now and then the segment finds no room, and is not accepted (bug class: marked seen, then lost). */
        if (verdict == TF_WINDOW_NEW && same && !tf_test_random_chance(&random, 1, 10)) {
            HOLDS(tf_window_accept(window, seq, tag_of(seq)) == TF_OK);
            model_accept(&m, at);
        }
        if (tf_test_random_chance(&random, 1, 500)) {
            compare_ranges(&m, window, 1 + (size_t)tf_test_random_below(&random, TF_WINDOW_SEGMENTS));
        }
        if (tf_test_random_chance(&random, 1, 20000)) {
            tf_window_trim(window);
            m.trimmed = true;
        }
    }
    tf_window_free(window);
}

START_TEST(window_random_seqs_agree_with_a_naive_set)
{
    printf("window: seeds 1 to 120\n");
    for (uint64_t seed = 1; seed <= 120; seed++) {
        compare_with_model(seed);
    }
}
END_TEST

/* With the floor right behind a block, that block is gone. */
START_TEST(window_trim_at_the_end_of_a_block_leaves_none)
{
    tf_window *window = window_of(0, 256);
    size_t idle = tf_window_memory(window);
    for (uint64_t seq = 0; seq < 128; seq++) {
        accept(window, seq);
    }
    HOLDS(tf_window_memory(window) > idle);
    tf_window_trim(window);
    HOLDS(tf_window_memory(window) == idle);
    tf_window_free(window);
}
END_TEST

/* Nothing is missing in a word but its first seq: the floor waits for that one. */
START_TEST(window_floor_waits_for_the_first_of_a_word)
{
    tf_window *window = window_of(0, 256);
    for (uint64_t seq = 65; seq < 192; seq++) {
        accept(window, seq);
    }
    for (uint64_t seq = 0; seq < 64; seq++) {
        accept(window, seq);
    }
    HOLDS(tf_window_floor(window) == 64);
    HOLDS(tf_window_held(window) == 127);
    HOLDS(tf_window_test(window, 64, 0) == TF_WINDOW_NEW);
    accept(window, 64);
    HOLDS(tf_window_floor(window) == 192);
    HOLDS(tf_window_held(window) == 0);
    tf_range ranges[2]; /* nor is anything held beyond the end */
    accept(window, 195);
    HOLDS(tf_window_ranges(window, 0, ranges, 2) == 1 && ranges[0].first == 195 && ranges[0].last == 195);
    HOLDS(tf_window_ranges(window, 196, ranges, 2) == 0);
    HOLDS(tf_window_ranges(window, 200, ranges, 2) == 0);
    HOLDS(tf_window_ranges(window, 1000, ranges, 2) == 0);
    tf_window_free(window);
}
END_TEST

START_TEST(window_ring_is_allocated_for_a_second_block_and_freed_by_trim)
{
    for (size_t i = 0; i < COUNT(firsts); i++) {
        uint64_t first = firsts[i];
        tf_window *window = window_of(first, TF_WINDOW_SEGMENTS);
        accept(window, first);
        size_t small = tf_window_memory(window);
        HOLDS(small < 512);
        HOLDS(tf_window_test(window, first + 128, 0) == TF_WINDOW_NEW); /* has the same bit as `first` */
        accept(window, first + 128);
        tf_window_trim(window);
        HOLDS(tf_window_memory(window) > small);
        HOLDS(tf_window_is_held(window, first + 128) && !tf_window_is_held(window, first + 64));
        for (uint64_t k = 1; k < 128; k++) {
            accept(window, first + k);
        }
        accept(window, first + 129);
        accept(window, first + 131);
        tf_window_trim(window);
        HOLDS(tf_window_memory(window) == small);
        HOLDS(tf_window_test(window, first + 131, tag_of(first + 131) ^ 1) == TF_WINDOW_CONFLICT);
        accept(window, first + 130);
        HOLDS(tf_window_floor(window) == first + 132);
        tf_window_free(window);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        window_of_no_width_or_too_wide_is_refused,
        window_floor_moves_by_contiguity_only,
        window_edges_are_exact,
        window_other_content_under_a_seq_is_a_conflict,
        window_test_changes_nothing_until_accept,
        window_idle_memory_is_small,
        window_default_width_is_small_without_trim,
        window_trim_keeps_every_verdict_but_old_conflicts,
        window_ranges_are_cut_and_continued,
        window_without_memory_changes_nothing,
        window_random_seqs_agree_with_a_naive_set,
        window_trim_at_the_end_of_a_block_leaves_none,
        window_floor_waits_for_the_first_of_a_word,
        window_ring_is_allocated_for_a_second_block_and_freed_by_trim,
        NULL,
    };
    return tf_test_run("dedup/window", tests);
}
