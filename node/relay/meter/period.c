#include "node/relay/meter/period.h"

#define FIRST_YEAR 2021u
#define FIRST_YEAR_DAYS 18628 /* from 1970 to its first day */
#define LAST_YEAR 9998u       /* so that the next reset has four digits too */
#define DAY_MS ((int64_t)24 * 3600 * 1000)
#define MONTHS 12u
#define FEBRUARY 2u

static bool is_leap_year(unsigned year)
{
    return year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
}

static unsigned days_in_year(unsigned year)
{
    return is_leap_year(year) ? 366 : 365;
}

static unsigned days_in_month(tf_date date)
{
    static const unsigned days[MONTHS] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    const bool has_leap_day = date.month == FEBRUARY && is_leap_year(date.year);
    return days[date.month - 1] + has_leap_day;
}

tf_date tf_date_of(int64_t wall_ms)
{
    int64_t days = wall_ms / DAY_MS - FIRST_YEAR_DAYS;
    tf_date date = {.year = FIRST_YEAR, .month = 1};
    for (; days >= days_in_year(date.year) && date.year <= LAST_YEAR; date.year++) {
        days -= days_in_year(date.year);
    }
    if (days < 0 || date.year > LAST_YEAR) {
        return (tf_date){0};
    }
    for (; days >= days_in_month(date); date.month++) {
        days -= days_in_month(date);
    }
    date.day = (uint8_t)(days + 1);
    return date;
}

bool tf_date_is_known(tf_date date)
{
    const bool has_year = date.year >= FIRST_YEAR && date.year <= LAST_YEAR;
    const bool has_month = date.month >= 1 && date.month <= MONTHS;
    return has_year && has_month && date.day >= 1 && date.day <= days_in_month(date);
}

/* A shorter month resets on its last day. */
static uint8_t reset_day_in(tf_date month, unsigned reset_day)
{
    const unsigned last = days_in_month(month);
    return (uint8_t)(reset_day < last ? reset_day : last);
}

/* A period has the number of the month in which it begins. */
unsigned tf_period_of(tf_date date, unsigned reset_day)
{
    if (!tf_date_is_known(date)) {
        return 0;
    }
    const unsigned month = date.year * MONTHS + date.month - 1;
    return date.day >= reset_day_in(date, reset_day) ? month : month - 1;
}

tf_date tf_period_next_reset(tf_date date, unsigned reset_day)
{
    const unsigned next = tf_period_of(date, reset_day) + 1;
    tf_date reset = {.year = (uint16_t)(next / MONTHS), .month = (uint8_t)(next % MONTHS + 1)};
    reset.day = reset_day_in(reset, reset_day);
    return reset;
}
