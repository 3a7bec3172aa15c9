/* Dates and durations ago, as --from takes them. */
#include <stdlib.h>
#include <time.h>

#include "node/sys/moment.h"
#include "tests/support/check_main.h"

#define NOON INT64_C(1709208000000) /* 2024-02-29T12:00:00Z */
#define HOUR INT64_C(3600000)

START_TEST(moment_reads_durations_and_dates)
{
    static const struct {
        const char *text;
        int64_t ms;
    } rows[] = {
        {"0s", NOON},
        {"1h30m", NOON - 3 * HOUR / 2},
        {"2 hours ago", NOON - 2 * HOUR},
        {"100y", 1},
        {"2024-02-29T12:00:00Z", NOON},
        {"2024-02-29t12:00:01.2345z", NOON + 1234},
        {"2024-02-29 13:00:00 +0100", NOON},
        {"2024-02-29T06:30-05:30", NOON},
        {"2024-02-29T14:00+02", NOON},
        {"2024-02-29T13:00", NOON},
        {"2024-02-29", NOON - 13 * HOUR},
        {"2024-07-01 14:00", NOON + HOUR * 24 * 123}, /* summer time */
        {"1969-01-01", 1},
    };
    ck_assert_int_eq(setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1), 0);
    tzset();
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        uint64_t ms = 0;
        ck_assert_msg(tf_moment_parse(&ms, rows[i].text, NOON) == TF_OK, "%s", rows[i].text);
        ck_assert_msg(ms == (uint64_t)rows[i].ms, "%s", rows[i].text);
    }
}
END_TEST

START_TEST(moment_refuses_numbers_and_impossible_dates)
{
    static const char *const rows[] = {
        "",
        "5",
        "-1h",
        "1M",
        " ago",
        "2023-02-29",
        "2024-00-10",
        "2024-13-01",
        "2024-01-00",
        "2024-1-1",
        "2024-01-01T",
        "2024-01-01T12",
        "2024-01-01T24:00",
        "2024-01-01Z",
        "2024-01-01T12:00:00.",
        "2024-01-01T12:00+1",
        "2024-01-01T12:00+01:",
        "2024-01-01T12:00Zx",
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        uint64_t ms = 7;
        ck_assert_msg(tf_moment_parse(&ms, rows[i], NOON) == TF_ERR_USAGE && ms == 7, "%s", rows[i]);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {moment_reads_durations_and_dates, moment_refuses_numbers_and_impossible_dates, NULL};
    return tf_test_run("node/moment", tests);
}
