/* Durations, sizes and counts, in configuration files and on the command line. */
#include <ctype.h>
#include <strings.h>

#include "node/config/config_internal.h"

#define K UINT64_C(1000)
#define KIB UINT64_C(1024)
#define DAY_MS (86400 * K)
#define SCALE_MAX (K * K) /* six decimal places */

/* A table of units ends with a factor of 0. */
typedef struct unit {
    uint64_t factor;
    const char *names[6];
} unit;

bool tf_config_is_word(tf_slice text, const char *word)
{
    return text.len == strlen(word) && (text.len == 0 || strncasecmp((const char *)text.data, word, text.len) == 0);
}

static tf_slice take_while(tf_slice *text, int (*belongs)(int))
{
    tf_slice taken = {text->data, 0};
    for (; text->len > 0 && belongs(text->data[0]); taken.len++) {
        *text = tf_slice_of(text->data + 1, text->len - 1);
    }
    return taken;
}

static bool take_digits(tf_slice *text, uint64_t *value, uint64_t *scale)
{
    tf_slice digits = take_while(text, isdigit);
    for (size_t i = 0; i < digits.len; i++) {
        if (__builtin_mul_overflow(*value, 10u, value) || __builtin_add_overflow(*value, digits.data[i] - '0', value)) {
            return false;
        }
        if (scale != NULL && *scale <= SCALE_MAX) {
            *scale *= 10;
        }
    }
    return digits.len > 0;
}

static uint64_t factor_of(const unit *units, tf_slice name)
{
    for (; units->factor != 0; units++) {
        for (const char *const *known = units->names; *known != NULL; known++) {
            if (tf_config_is_word(name, *known)) {
                return units->factor;
            }
        }
    }
    return 0;
}

/* Takes a number and its unit, rounding down. Returns the unit's factor, or 0 for invalid text. The smallest unit takes
 * no fraction, because "1.000" may mean a thousand. */
static uint64_t take_term(tf_slice *text, const unit *units, uint64_t *out)
{
    uint64_t whole = 0;
    uint64_t fraction = 0;
    uint64_t scale = 1;
    bool ok = take_digits(text, &whole, NULL);
    if (ok && text->len > 0 && text->data[0] == '.') {
        *text = tf_slice_of(text->data + 1, text->len - 1);
        ok = take_digits(text, &fraction, &scale) && scale <= SCALE_MAX;
    }
    (void)take_while(text, isblank);
    uint64_t factor = factor_of(units, take_while(text, isalpha));
    (void)take_while(text, isblank);
    ok = ok && (scale == 1 || factor > 1) && !__builtin_mul_overflow(whole, factor, out) &&
         !__builtin_add_overflow(*out, fraction * factor / scale, out);
    return ok ? factor : 0;
}

static tf_err parse_term(uint64_t *out, tf_slice text, const unit *units)
{
    uint64_t value = 0;
    if (take_term(&text, units, &value) == 0 || text.len > 0) {
        return TF_ERR_USAGE;
    }
    *out = value;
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
    static const unit units[] = {
        {1, {"ms", "msec", "millisecond", "milliseconds"}},
        {K, {"s", "sec", "secs", "second", "seconds"}},
        {60 * K, {"m", "min", "mins", "minute", "minutes"}},
        {3600 * K, {"h", "hr", "hrs", "hour", "hours"}},
        {DAY_MS, {"d", "day", "days"}},
        {7 * DAY_MS, {"w", "week", "weeks"}},
        {365 * DAY_MS, {"y", "year", "years"}},
        {0, {NULL}},
    };
    uint64_t total = 0;
    if (text.len == 0 || tf_duration_is_ambiguous(text)) {
        return TF_ERR_USAGE;
    }
    for (uint64_t previous = UINT64_MAX; text.len > 0;) {
        uint64_t ms = 0;
        uint64_t factor = take_term(&text, units, &ms);
        if (factor == 0 || factor >= previous || ms > TF_NEVER / TF_MS - total) {
            return TF_ERR_USAGE;
        }
        total += ms;
        previous = factor;
    }
    *out = total * TF_MS;
    return TF_OK;
}

tf_err tf_size_parse(uint64_t *out, tf_slice text)
{
    static const unit units[] = {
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
    return parse_term(out, text, units);
}

tf_err tf_count_parse(uint64_t *out, tf_slice text)
{
    static const unit units[] = {{1, {""}}, {K, {"k"}}, {K * K, {"M"}}, {0, {NULL}}};
    return parse_term(out, text, units);
}
