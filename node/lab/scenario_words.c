/* Words and numbers of a scenario's lines. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "node/lab/scenario_internal.h"
#include "node/sys/quantity.h"

static const struct {
    const char *example;
    const tf_unit *accepted; /* NULL: those that errors show */
    tf_unit shown[6];
} kinds[] = {
    [TF_UNIT_NONE] = {"nothing", NULL, {{0, {NULL}}}},
    [TF_UNIT_TIME] = {"a duration such as 250ms, 1.5s or 2m",
                      tf_duration_units,
                      {{1, {"us"}}, {1000, {"ms"}}, {1000000, {"s"}}, {60000000, {"min"}}, {3600000000, {"h"}}}},
    [TF_UNIT_PERCENT] = {"a percentage such as 5%", NULL, {{10000, {"%"}}}},
    [TF_UNIT_BITS] = {"a rate such as 300kbit or 10mbit",
                      NULL,
                      {{1000, {"kbit"}}, {1000000, {"mbit"}}, {1000000000, {"gbit"}}}},
    [TF_UNIT_BYTES] = {"a size such as 200, 64KiB or 1MB",
                       tf_size_units,
                       {{1, {"B"}}, {1000, {"kB"}}, {1024, {"KiB"}}, {1000000, {"MB"}}, {1048576, {"MiB"}}}},
    [TF_UNIT_COUNT] = {"a whole number", tf_count_units, {{1, {""}}}},
    [TF_UNIT_PER_SECOND] = {"a rate such as 500/s", NULL, {{1000, {"/s"}}}},
};

static tf_err parse_number(uint64_t *out, tf_slice word, tf_scenario_unit which)
{
    if (tf_quantity_parse(out, word, kinds[TF_UNIT_COUNT].shown) == TF_OK && *out == 0) {
        return TF_OK; /* zero needs no unit */
    }
    return tf_quantity_parse(out, word, kinds[which].accepted != NULL ? kinds[which].accepted : kinds[which].shown);
}

bool tf_scenario_is_word(const char *a, const char *b)
{
    return strcmp(a, b) == 0;
}

const char *tf_scenario_peek(const tf_scenario_parser *p)
{
    return p->at < p->count ? p->words[p->at] : "";
}

const char *tf_scenario_next(tf_scenario_parser *p)
{
    return p->at < p->count ? p->words[p->at++] : "";
}

bool tf_scenario_take(tf_scenario_parser *p, const char *word)
{
    bool is_it = p->at < p->count && tf_scenario_is_word(p->words[p->at], word);
    p->at += is_it ? 1 : 0;
    return is_it;
}

void tf_scenario_error(tf_scenario_parser *p, const char *format, ...)
{
    tf_scenario_errors *errors = p->errors;
    if (errors->count < TF_SCENARIO_ERRORS_MAX) {
        va_list arguments;
        va_start(arguments, format);
        errors->list[errors->count].line = p->line;
        (void)vsnprintf(errors->list[errors->count].text, TF_SCENARIO_ERROR_TEXT_MAX, format, arguments);
        va_end(arguments);
    }
    errors->count++;
}

/* A bound as its users would write it: in the largest unit that it is whole in. */
static void tell_bound(tf_scenario_parser *p, const char *what, const char *word, tf_scenario_unit which, uint64_t bound,
                       bool is_least)
{
    const tf_unit *units = kinds[which].shown;
    size_t best = 0;
    for (size_t i = 1; units[i].factor != 0; i++) {
        best = bound % units[i].factor == 0 ? i : best;
    }
    tf_scenario_error(p, "%s %s: too %s; %" PRIu64 "%s is the %s", what, word, is_least ? "small" : "large",
                      bound / units[best].factor, units[best].names[0], is_least ? "minimum" : "maximum");
}

static bool is_bare_fraction(const char *word)
{
    const char *point = strchr(word, '.');
    bool has_unit = word[strspn(word, "0123456789.")] != '\0';
    return point != NULL && !has_unit && strpbrk(point, "123456789") != NULL;
}

bool tf_scenario_take_number(tf_scenario_parser *p, const char *what, tf_scenario_unit which, const uint64_t range[2],
                             uint64_t *out)
{
    const char *word = tf_scenario_next(p);
    if (*word == '\0') {
        tf_scenario_error(p, "%s: missing value; expected %s", what, kinds[which].example);
        return false;
    }
    tf_err err = parse_number(out, tf_slice_str(word), which);
    if (err == TF_ERR_USAGE) {
        tf_scenario_error(p, "%s %s: expected %s", what, word, kinds[which].example);
        return false;
    }
    if (is_bare_fraction(word)) {
        tf_scenario_error(p, "%s %.40s: a fraction needs a unit; expected %s", what, word, kinds[which].example);
        return false;
    }
    if (err != TF_OK || *out < range[0] || *out > range[1]) {
        bool is_low = err == TF_OK && *out < range[0];
        tell_bound(p, what, word, which, range[is_low ? 0 : 1], is_low);
        return false;
    }
    return true;
}

bool tf_scenario_name(tf_scenario_parser *p, const char *what, const char *word, char out[TF_SCENARIO_NAME_MAX])
{
    size_t len = strlen(word);
    size_t good = strspn(word, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./");
    if (len == 0 || len >= TF_SCENARIO_NAME_MAX || good != len) {
        tf_scenario_error(p, "%s '%.40s': expected a name of 1 to %u letters, digits and -_./", what, word,
                          TF_SCENARIO_NAME_MAX - 1);
        return false;
    }
    memcpy(out, word, len + 1);
    return true;
}

uint32_t tf_scenario_node_of(const tf_scenario *s, const char *name)
{
    for (uint32_t i = 0; i < s->node_count; i++) {
        if (tf_scenario_is_word(s->nodes[i].name, name)) {
            return i;
        }
    }
    return UINT32_MAX;
}

tf_routes tf_scenario_routes_of(const char *word)
{
    return tf_scenario_is_word(word, "stream")     ? TF_ROUTES_STREAM
           : tf_scenario_is_word(word, "datagram") ? TF_ROUTES_DATAGRAM
           : tf_scenario_is_word(word, "both")     ? TF_ROUTES_BOTH
                                                   : 0;
}

void tf_scenario_line_end(tf_scenario_parser *p)
{
    if (p->at < p->count) {
        tf_scenario_error(p, "'%.60s': unexpected word", p->words[p->at]);
    }
}
