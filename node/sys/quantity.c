#include "node/sys/quantity.h"

#include <ctype.h>
#include <stdckdint.h>
#include <stdlib.h>
#include <strings.h>

#define K UINT64_C(1000)
#define KIB UINT64_C(1024)
#define DAY (86400 * TF_SECOND)
#define DECIMALS_MAX 6u

const tf_unit tf_duration_units[] = {
    {1, {"us"}},
    {TF_MS, {"ms", "msec", "millisecond", "milliseconds"}},
    {TF_SECOND, {"s", "sec", "secs", "second", "seconds"}},
    {60 * TF_SECOND, {"m", "min", "mins", "minute", "minutes"}},
    {3600 * TF_SECOND, {"h", "hr", "hrs", "hour", "hours"}},
    {DAY, {"d", "day", "days"}},
    {7 * DAY, {"w", "week", "weeks"}},
    {365 * DAY, {"y", "year", "years"}},
    {0, {NULL}},
};

const tf_unit tf_size_units[] = {
    {1, {"", "B", "byte", "bytes"}},
    {K, {"kB"}},
    {K * K, {"MB"}},
    {K * K * K, {"GB"}},
    {K * K * K * K, {"TB"}},
    {KIB, {"KiB", "Ki", "K"}},
    {KIB << 10, {"MiB", "Mi", "M"}},
    {KIB << 20, {"GiB", "Gi", "G"}},
    {KIB << 30, {"TiB", "Ti", "T"}},
    {0, {NULL}},
};

const tf_unit tf_count_units[] = {{1, {""}}, {K, {"k"}}, {K * K, {"M"}}, {0, {NULL}}};

static tf_slice take_while(tf_slice *text, int (*belongs)(int))
{
    tf_slice taken = {text->data, 0};
    for (; text->len > 0 && belongs(text->data[0]); taken.len++) {
        *text = tf_slice_of(text->data + 1, text->len - 1);
    }
    return taken;
}

static int is_in_unit(int c)
{
    return isalpha(c) || c == '%' || c == '/';
}

/* Takes a unit and the blanks around it. Returns its factor, or 0 if it is unknown. */
static uint64_t take_unit(tf_slice *text, const tf_unit *units)
{
    (void)take_while(text, isblank);
    tf_slice name = take_while(text, is_in_unit);
    (void)take_while(text, isblank);
    for (; units->factor != 0; units++) {
        for (const char *const *known = units->names; *known != NULL; known++) {
            if (name.len == strlen(*known) && strncasecmp((const char *)name.data, *known, name.len) == 0) {
                return units->factor;
            }
        }
    }
    return 0;
}

/* Adds whole.fraction times the factor to *total, rounded down to a multiple of `step`. False: overflow. */
static bool add_term(uint64_t *total, tf_slice whole, tf_slice fraction, uint64_t factor, uint64_t step)
{
    uint64_t value = 0;
    uint64_t part = 0;
    for (size_t i = 0; i < whole.len; i++) {
        if (ckd_mul(&value, value, 10u) || ckd_add(&value, value, whole.data[i] - '0')) {
            return false;
        }
    }
    for (size_t i = fraction.len; i > 0; i--) {
        part = (part + (uint64_t)(fraction.data[i - 1] - '0') * factor) / 10;
    }
    return !ckd_mul(&value, value, factor) && !ckd_add(total, *total, value) &&
           !ckd_add(total, *total, part - part % step);
}

/* Only a duration may have several terms, in descending units. */
static tf_err parse(uint64_t *out, tf_slice text, const tf_unit *units, bool is_duration, bool is_strict)
{
    uint64_t total = 0;
    uint64_t previous = UINT64_MAX;
    if (text.len == 0 || (is_duration && tf_duration_is_ambiguous(text))) {
        return TF_ERR_USAGE;
    }
    while (text.len > 0) {
        tf_slice whole = take_while(&text, isdigit);
        bool has_point = text.len > 0 && text.data[0] == '.';
        text = has_point ? tf_slice_of(text.data + 1, text.len - 1) : text;
        tf_slice fraction = take_while(&text, isdigit);
        uint64_t factor = take_unit(&text, units);
        if (whole.len == 0 || (has_point && fraction.len == 0) || factor == 0 || factor >= previous ||
            (is_strict && fraction.len > (factor == units->factor ? 0 : DECIMALS_MAX))) {
            return TF_ERR_USAGE;
        }
        if (!add_term(&total, whole, fraction, factor, is_strict ? units->factor : 1)) {
            return is_strict ? TF_ERR_USAGE : TF_ERR_LIMIT_ITEMS;
        }
        previous = is_duration ? factor : 0;
    }
    *out = total;
    return TF_OK;
}

bool tf_duration_is_ambiguous(tf_slice text)
{
    for (size_t i = 0; i < text.len && tolower(text.data[i]) != 'h'; i++) {
        if (text.data[i] == 'M' && (i + 1 == text.len || !isalpha(text.data[i + 1]))) {
            return true;
        }
    }
    return false;
}

tf_err tf_duration_parse(tf_time *out, tf_slice text)
{
    return parse(out, text, tf_duration_units + 1, true, true);
}

tf_err tf_seconds_parse(tf_time *out, tf_slice text)
{
    char number[64] = "";
    char *end = NULL;
    tf_time span = 0;
    if (text.len > 0 && text.len < sizeof(number)) {
        memcpy(number, text.data, text.len);
    }
    double seconds = strtod(number, &end);
    if ((size_t)(end - number) == text.len && seconds > 0 && seconds <= 1e9) {
        span = tf_time_max((tf_time)(seconds * (double)TF_SECOND + 0.5), 1);
    } else if (tf_duration_parse(&span, text) != TF_OK || span == 0) {
        return TF_ERR_USAGE;
    }
    *out = span;
    return TF_OK;
}

tf_err tf_size_parse(uint64_t *out, tf_slice text)
{
    return parse(out, text, tf_size_units, false, true);
}

tf_err tf_count_parse(uint64_t *out, tf_slice text)
{
    return parse(out, text, tf_count_units, false, true);
}

tf_err tf_quantity_parse(uint64_t *out, tf_slice text, const tf_unit *units)
{
    return parse(out, text, units, units == tf_duration_units, false);
}
