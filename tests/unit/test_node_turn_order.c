/* The order of turns among a connection's sources, on random mixes of sources and message sizes. */
#include "node/lab/sim/support.h"
#include "node/rpc/turn_order.h"
#include "tests/support/check_main.h"

#define SOURCES 400u
#define SEEDS 20u
#define QUANTUM ((size_t)2318)
#define BACKLOG UINT64_MAX

typedef struct mix {
    tf_turn_order order;
    tf_test_random random;
    tf_source sources[SOURCES];
    size_t sizes[SOURCES];
    bool sleeps[SOURCES]; /* after each message */
    uint64_t sent[SOURCES];
    size_t count;
    uint64_t total;
} mix;

static mix m;

static size_t draw(size_t least, size_t most)
{
    return least + (size_t)tf_test_random_below(&m.random, most - least + 1);
}

static void begin(uint64_t seed)
{
    memset(&m, 0, sizeof(m));
    tf_test_random_init(&m.random, seed);
    tf_turn_order_init(&m.order);
}

static void wake(size_t i)
{
    if (!tf_list_has(&m.sources[i].in_state)) {
        tf_turn_order_add(&m.order, &m.sources[i], m.sleeps[i] ? m.sizes[i] : BACKLOG);
    }
}

static size_t add(tf_priority priority, size_t size, bool sleeps)
{
    size_t i = m.count++;
    m.sources[i].traffic.priority = priority;
    m.sizes[i] = size;
    m.sleeps[i] = sleeps;
    wake(i);
    return i;
}

static void add_backlogs(tf_priority priority, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        (void)add(priority, draw(100, QUANTUM), false);
    }
}

/* Returns the source that sent, or SIZE_MAX. */
static size_t step(bool has_room)
{
    tf_turn turn = tf_turn_order_next(&m.order, QUANTUM, has_room);
    if (turn.source == NULL) {
        return SIZE_MAX;
    }
    size_t i = (size_t)(turn.source - m.sources);
    if (m.sleeps[i]) {
        tf_turn_order_remove(&m.order, turn.source);
        turn.source = NULL;
    }
    tf_turn_order_charge(&m.order, &turn, m.sizes[i]);
    m.sent[i] += m.sizes[i];
    m.total += m.sizes[i];
    return i;
}

static void run(size_t steps)
{
    for (size_t i = 0; i < steps; i++) {
        (void)step(true);
    }
}

static uint64_t permille_of(size_t first, size_t end)
{
    uint64_t sum = 0;
    for (size_t i = first; i < end; i++) {
        sum += m.sent[i];
    }
    return sum * 1000 / m.total;
}

START_TEST(backlogs_get_equal_bytes_whatever_their_message_sizes)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        begin(seed);
        size_t largest = draw(QUANTUM, 100000);
        (void)add(TF_PRIORITY_NORMAL, largest, false);
        add_backlogs(TF_PRIORITY_NORMAL, draw(1, 30));
        run(10000);
        for (size_t i = 1; i < m.count; i++) {
            ck_assert_int_le(llabs((long long)m.sent[i] - (long long)m.sent[0]), (long long)(largest + 2 * QUANTUM));
        }
    }
}
END_TEST

START_TEST(each_lower_class_keeps_a_twentieth)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        begin(seed);
        size_t each = draw(1, 20);
        add_backlogs(TF_PRIORITY_LOW, each);
        add_backlogs(TF_PRIORITY_NORMAL, each);
        add_backlogs(TF_PRIORITY_HIGH, each);
        run(5000);
        ck_assert_int_le(llabs((long long)permille_of(0, each) - 50), 2);
        ck_assert_int_le(llabs((long long)permille_of(each, 2 * each) - 50), 2);
    }
}
END_TEST

START_TEST(idle_source_sends_at_once_beside_hundreds_of_backlogs)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        begin(seed);
        add_backlogs(TF_PRIORITY_NORMAL, SOURCES - 1);
        size_t alarm = add(TF_PRIORITY_NORMAL, draw(1, 2000), true);
        for (size_t i = 0; i < 100; i++) {
            ck_assert_uint_eq(step(false), alarm);
            ck_assert_uint_eq(step(false), SIZE_MAX);
            run(draw(1, 5));
            wake(alarm);
        }
    }
}
END_TEST

START_TEST(small_message_overtakes_short_backlogs_that_wake_with_it)
{
    begin(1);
    size_t alarm = add(TF_PRIORITY_NORMAL, 200, true);
    while (m.count < SOURCES) {
        (void)add(TF_PRIORITY_NORMAL, draw(1000, TF_FRESH_MAX), true);
    }
    ck_assert_uint_eq(step(true), alarm);
}
END_TEST

/* Room returns after each turn of the backlog at the latest, as on a link that is always full. */
static void run_with_restless_sources(size_t first_restless)
{
    for (size_t i = 0; i < 20000; i++) {
        for (size_t k = first_restless; k < m.count; k++) {
            wake(k);
        }
        if (step(false) == SIZE_MAX) {
            (void)step(true);
        }
    }
}

START_TEST(sources_that_are_always_fresh_starve_nobody)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        begin(seed);
        (void)add(TF_PRIORITY_NORMAL, QUANTUM, false);
        for (size_t count = draw(1, 8); count > 0; count--) {
            (void)add(TF_PRIORITY_NORMAL, draw(50, 2000), true);
        }
        run_with_restless_sources(1);
        ck_assert_uint_ge(permille_of(0, 1), 250 / m.count);
        for (size_t i = 1; i < m.count; i++) {
            ck_assert_uint_gt(m.sent[i], 0);
        }
    }
}
END_TEST

START_TEST(overdrafts_do_not_raise_the_share_of_a_lower_class)
{
    begin(1);
    (void)add(TF_PRIORITY_HIGH, QUANTUM, false);
    (void)add(TF_PRIORITY_NORMAL, 500, true);
    run_with_restless_sources(1);
    ck_assert_uint_ge(permille_of(0, 1), 945);
}
END_TEST

START_TEST(overdraft_is_bounded_and_keeps_room_for_higher_classes)
{
    static const tf_priority rising[] = {TF_PRIORITY_LOW, TF_PRIORITY_NORMAL, TF_PRIORITY_HIGH};
    begin(1);
    for (size_t c = 0; c < TF_PRIORITY_COUNT; c++) {
        uint64_t before = m.total;
        for (size_t i = 0; i < 100; i++) {
            (void)add(rising[c], 200, true);
        }
        while (step(false) != SIZE_MAX) {
        }
        ck_assert_uint_gt(m.total, before);
        ck_assert_uint_le(m.total, (c + 1) * QUANTUM + 200);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        backlogs_get_equal_bytes_whatever_their_message_sizes,
        each_lower_class_keeps_a_twentieth,
        idle_source_sends_at_once_beside_hundreds_of_backlogs,
        small_message_overtakes_short_backlogs_that_wake_with_it,
        sources_that_are_always_fresh_starve_nobody,
        overdrafts_do_not_raise_the_share_of_a_lower_class,
        overdraft_is_bounded_and_keeps_room_for_higher_classes,
        NULL,
    };
    return tf_test_run("node/rpc turn order", tests);
}
