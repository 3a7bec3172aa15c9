/* The periods and totals of `[limits] metered_bytes`. */
#include <stdio.h>

#include "node/lab/sim/support.h"
#include "node/relay/meter/usage.h"
#include "node/sys/moment.h"
#include "tests/support/check_main.h"

#define DAY_MS ((int64_t)24 * 3600 * 1000)
#define YEAR_2021_MS INT64_C(1609459200000)
#define YEAR_2027_MS INT64_C(1798761600000)
#define SEEDS 100u
#define MODEMS 2u

typedef struct vehicle {
    tf_meter_usage usage;
    tf_meter_reading kernel;
    unsigned reset_day;
    uint32_t last_index;
} vehicle;

static uint64_t use(vehicle *v, uint64_t bytes)
{
    v->kernel.interfaces[bytes % MODEMS].received += bytes / 3;
    v->kernel.interfaces[bytes % MODEMS].sent += bytes - bytes / 3;
    (void)tf_meter_usage_count(&v->usage, &v->kernel, v->reset_day);
    return v->usage.current.total;
}

static uint64_t see_day(vehicle *v, int64_t days_from_2027)
{
    tf_meter_usage_set_date(&v->usage, tf_date_of(YEAR_2027_MS + days_from_2027 * DAY_MS), v->reset_day);
    return v->usage.current.total;
}

/* Its modems were in use before the limit was set. */
static vehicle make_vehicle(unsigned reset_day)
{
    vehicle v = {.kernel = {.boot = 1, .selection = 1, .count = MODEMS, .interfaces = {{1, 500, 600}, {2, 700, 800}}},
                 .reset_day = reset_day,
                 .last_index = MODEMS};
    ck_assert_uint_eq(use(&v, 0), 0);
    return v;
}

static void restart(vehicle *v)
{
    uint8_t bytes[TF_METER_FILE_MAX];
    const tf_slice file = tf_meter_usage_write(&v->usage, bytes);
    v->usage = (tf_meter_usage){0};
    ck_assert(tf_meter_usage_read(&v->usage, file));
}

typedef enum event { RESTART, BOOT_IN_1970, REPLUG, COUNTER_RESET, BRIEF_ABSENCE, CLOCK_AHEAD, EVENTS } event;

static void suffer(vehicle *v, event what)
{
    tf_meter_interface *modems = v->kernel.interfaces;
    switch (what) {
    case RESTART:
        restart(v);
        break;
    case BOOT_IN_1970:
        restart(v);
        v->kernel.boot++;
        modems[0] = (tf_meter_interface){.index = modems[0].index};
        modems[1] = (tf_meter_interface){.index = modems[1].index};
        (void)see_day(v, -YEAR_2027_MS / DAY_MS);
        break;
    case REPLUG:
        modems[0] = (tf_meter_interface){.index = ++v->last_index};
        break;
    case COUNTER_RESET:
        modems[1].received = 0;
        (void)use(v, 0);
        break;
    case BRIEF_ABSENCE:
        v->kernel.count--;
        (void)use(v, 0);
        v->kernel.count++;
        break;
    case CLOCK_AHEAD:
        (void)see_day(v, 4100);
        break;
    case EVENTS:
        TF_UNREACHABLE();
    }
}

START_TEST(total_equals_the_bill_through_any_events)
{
    for (unsigned seed = 1; seed <= SEEDS; seed++) {
        tf_test_random random;
        tf_test_random_init(&random, seed);
        vehicle v = make_vehicle(1 + seed % 28);
        uint64_t bill = 0;
        for (int64_t day = 0; day < 450; day++) {
            if (tf_date_of(YEAR_2027_MS + day * DAY_MS).day == v.reset_day) {
                bill = 0;
            }
            ck_assert_msg(see_day(&v, day) == bill, "seed %u, day %d", seed, (int)day);
            suffer(&v, (event)tf_test_random_below(&random, EVENTS));
            const uint64_t bytes = tf_test_random_below(&random, (uint64_t)1 << 34) >> day % 30;
            (void)use(&v, bytes);
            bill += bytes;
        }
    }
}

START_TEST(clocks_that_disagree_reset_the_total_once_each)
{
    const uint64_t limit = 10;
    for (unsigned seed = 1; seed <= SEEDS; seed++) {
        tf_test_random random;
        tf_test_random_init(&random, seed);
        const uint64_t clocks = 2 + seed % (TF_METER_PERIODS_MAX - 1);
        vehicle v = make_vehicle(1);
        uint64_t spent = 0;
        for (unsigned failover = 0; failover < 300; failover++) {
            if (see_day(&v, 31 * (int64_t)tf_test_random_below(&random, clocks)) < limit) {
                (void)use(&v, 1);
                spent++;
            }
            restart(&v);
        }
        ck_assert_msg(spent >= limit && spent <= clocks * limit, "seed %u", seed);
    }
}

START_TEST(clock_that_showed_the_next_month_does_not_block_it)
{
    vehicle v = make_vehicle(1);
    (void)see_day(&v, 35);
    (void)see_day(&v, 4);
    ck_assert_uint_eq(use(&v, 1000), 1000);
    ck_assert_uint_eq(see_day(&v, 31), 0);
}

START_TEST(first_date_and_new_reset_day_keep_the_total)
{
    vehicle v = make_vehicle(1);
    (void)use(&v, 1000);
    ck_assert_uint_eq(see_day(&v, 19), 1000);
    for (v.reset_day = 1; v.reset_day < 25; v.reset_day++) {
        ck_assert_uint_eq(see_day(&v, 19), 1000);
    }
    ck_assert_uint_eq(see_day(&v, 23), 1000);
    ck_assert_uint_eq(see_day(&v, 24), 0);
}

START_TEST(short_month_resets_on_its_last_day)
{
    for (unsigned reset_day = 28; reset_day <= 31; reset_day++) {
        tf_date due = {2027, 1, (uint8_t)reset_day};
        for (unsigned month = 0; month < 24; month++) {
            const tf_date next = tf_period_next_reset(due, reset_day);
            const tf_date eve = {next.year, next.month, (uint8_t)(next.day - 1)};
            const bool is_last_day = !tf_date_is_known((tf_date){next.year, next.month, (uint8_t)(next.day + 1)});
            ck_assert(next.day == reset_day || is_last_day);
            ck_assert_uint_eq(tf_period_of(eve, reset_day), tf_period_of(due, reset_day));
            ck_assert_uint_eq(tf_period_of(next, reset_day), tf_period_of(due, reset_day) + 1);
            due = next;
        }
    }
}

START_TEST(interface_that_repeated_another_counts_only_its_later_bytes)
{
    vehicle v = make_vehicle(1);
    v.kernel.is_repeat[MODEMS] = true;
    v.kernel.interfaces[v.kernel.count++] = (tf_meter_interface){9, 1000, 1000};
    ck_assert_uint_eq(use(&v, 10), 10);
    v.kernel.is_repeat[MODEMS] = false;
    v.kernel.interfaces[MODEMS].sent += 5;
    ck_assert_uint_eq(use(&v, 0), 15);
}

START_TEST(newly_metered_interface_counts_from_now)
{
    vehicle v = make_vehicle(1);
    v.kernel.selection++;
    v.kernel.interfaces[v.kernel.count++] = (tf_meter_interface){9, 1000000, 1000000};
    ck_assert_uint_eq(use(&v, 10), 10);
    v.kernel.interfaces[MODEMS].sent += 5;
    ck_assert_uint_eq(use(&v, 0), 15);
}

START_TEST(levels_and_saves_follow_the_total)
{
    const uint64_t limit = 10000;
    static const struct {
        uint64_t total;
        tf_time age;
        tf_meter_level level;
        bool needs_save; /* against the row before */
    } rows[] = {
        {0, 600 * TF_SECOND, TF_METER_LOW, false},
        {20, 599 * TF_SECOND, TF_METER_LOW, false},
        {21, 600 * TF_SECOND, TF_METER_LOW, true},
        {42, 0, TF_METER_LOW, true},
        {7999, 0, TF_METER_LOW, true},
        {8000, 0, TF_METER_HIGH, true},
        {9999, 0, TF_METER_HIGH, true},
        {10000, 0, TF_METER_AT_LIMIT, true},
        {10001, 0, TF_METER_AT_LIMIT, false},
    };
    vehicle v = make_vehicle(1);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        const tf_meter_usage saved = v.usage;
        (void)use(&v, rows[i].total - saved.current.total);
        ck_assert_int_eq(tf_meter_usage_level(&v.usage, limit), rows[i].level);
        ck_assert_int_eq(tf_meter_usage_level(&v.usage, 0), TF_METER_LOW);
        ck_assert_int_eq(tf_meter_usage_needs_save(&v.usage, &saved, rows[i].age, limit), rows[i].needs_save);
    }
}

START_TEST(changed_or_shortened_file_is_refused)
{
    uint8_t bytes[TF_METER_FILE_MAX];
    vehicle v = make_vehicle(1);
    const tf_slice file = tf_meter_usage_write(&v.usage, bytes);
    for (size_t at = 0; at < file.len; at++) {
        ck_assert(!tf_meter_usage_read(&v.usage, tf_slice_of(bytes, at)));
        bytes[at] ^= 1;
        ck_assert(!tf_meter_usage_read(&v.usage, file));
        bytes[at] ^= 1;
    }
}

START_TEST(dates_agree_with_the_c_library)
{
    for (int64_t ms = YEAR_2021_MS; ms < YEAR_2021_MS + DAY_MS * 365 * 81; ms += 3 * DAY_MS - 1) {
        char own[TF_MOMENT_TEXT_MAX];
        char expected[TF_MOMENT_TEXT_MAX];
        const tf_date date = tf_date_of(ms);
        (void)snprintf(own, sizeof(own), "%04d-%02d-%02d", date.year, date.month, date.day);
        ck_assert_mem_eq(own, tf_moment_text(ms, expected), strlen(own));
    }
    ck_assert(!tf_date_is_known(tf_date_of(YEAR_2021_MS - 1)));
    ck_assert(!tf_date_is_known(tf_date_of(INT64_MIN)));
    ck_assert(!tf_date_is_known(tf_date_of(INT64_MAX)));
    const tf_date reset = tf_period_next_reset((tf_date){2027, 12, 14}, 14);
    ck_assert(reset.year == 2028 && reset.month == 1 && reset.day == 14);
}

int main(void)
{
    const TTest *const tests[] = {total_equals_the_bill_through_any_events,
                                  clocks_that_disagree_reset_the_total_once_each,
                                  clock_that_showed_the_next_month_does_not_block_it,
                                  first_date_and_new_reset_day_keep_the_total,
                                  short_month_resets_on_its_last_day,
                                  interface_that_repeated_another_counts_only_its_later_bytes,
                                  newly_metered_interface_counts_from_now,
                                  levels_and_saves_follow_the_total,
                                  changed_or_shortened_file_is_refused,
                                  dates_agree_with_the_c_library,
                                  NULL};
    return tf_test_run_waiting("node/relay/meter", tests);
}
