/* Options by table: --name VALUE, --name=VALUE, -x VALUE, -xVALUE, and `--`. */
#include <stdarg.h>

#include "node/cli/cli.h"
#include "node/cli/suggest.h"

#define DASH_HINT "; if it is not meant as an option, put -- before it, after all options"

tf_exit tf_exit_of(tf_err err)
{
    switch (err) {
    case TF_ERR_OK:
        return TF_EXIT_OK;
    case TF_ERR_USAGE:
    case TF_ERR_LIMIT_ITEMS:
    case TF_ERR_LIMIT_BYTES:
        return TF_EXIT_USAGE;
    case TF_ERR_TIMEOUT:
        return TF_EXIT_UNREACHABLE;
    case TF_ERR_PEER_REFUSED:
    case TF_ERR_PEER_AUTH:
    case TF_ERR_PEER_VERSION:
        return TF_EXIT_REFUSED;
    case TF_ERR_AGAIN:
    case TF_ERR_PEER_SYNTAX:
    case TF_ERR_PEER_LIMIT:
    case TF_ERR_PEER_SEQ:
    case TF_ERR_PEER_ACK:
    case TF_ERR_PEER_REF:
    case TF_ERR_PEER_STATE:
    case TF_ERR_PEER_CONFLICT:
    case TF_ERR_PEER_REPLAY:
    case TF_ERR_CLOSED:
    case TF_ERR_NOMEM:
    case TF_ERR_IO:
    case TF_ERR_CRYPTO:
    case TF_ERR_FULL:
        return TF_EXIT_INTERNAL;
    case TF_ERR_DAMAGED:
        return TF_EXIT_DAMAGED;
    }
    TF_UNREACHABLE();
}

void tf_options_init(tf_options *o, const char *command, const tf_option *table, int argc, char **argv)
{
    *o = (tf_options){.command = command, .table = table, .argc = argc, .argv = argv, .at = 1};
}

static int find_long(const tf_option *table, const char *name, size_t len)
{
    for (int i = 0; table[i].name != NULL; i++) {
        if (strlen(table[i].name) == len && memcmp(table[i].name, name, len) == 0) {
            return i;
        }
    }
    return -1;
}

static int find_letter(const tf_option *table, char letter)
{
    for (int i = 0; table[i].name != NULL; i++) {
        if (table[i].letter == letter) {
            return i;
        }
    }
    return -1;
}

static int fail(tf_options *o)
{
    o->failed = true;
    return -1;
}

static int unknown_long(tf_options *o, const char *name, size_t len)
{
    const char *hint = tf_suggest_option(o->table, tf_slice_of(name, len));
    if (hint != NULL) {
        (void)tf_usage(o->command, "unknown option --%.*s; did you mean --%s?", (int)len, name, hint);
    } else {
        (void)tf_usage(o->command, "unknown option --%.*s" DASH_HINT, (int)len, name);
    }
    return fail(o);
}

static int take_value(tf_options *o, int index, const char *attached, const char *shown)
{
    bool takes = o->table[index].value != NULL;
    o->option = &o->table[index];
    o->value = attached;
    if (!takes && attached != NULL) {
        (void)tf_usage(o->command, "option %s takes no value", shown);
        return fail(o);
    }
    if (takes && attached == NULL) {
        if (o->at >= o->argc) {
            (void)tf_usage(o->command, "option %s needs a value: %s", shown, o->table[index].value);
            return fail(o);
        }
        o->value = o->argv[o->at++];
    }
    return index;
}

static int long_option(tf_options *o, const char *arg)
{
    const char *name = arg + 2;
    const char *equals = strchr(name, '=');
    size_t len = equals != NULL ? (size_t)(equals - name) : strlen(name);
    char shown[64];
    int index = find_long(o->table, name, len);
    if (index < 0) {
        return unknown_long(o, name, len);
    }
    (void)snprintf(shown, sizeof(shown), "--%s", o->table[index].name);
    return take_value(o, index, equals != NULL ? equals + 1 : NULL, shown);
}

static int short_option(tf_options *o, const char *arg)
{
    char shown[3] = {'-', arg[1], '\0'};
    int index = find_letter(o->table, arg[1]);
    if (index < 0) {
        (void)tf_usage(o->command, "unknown option %s" DASH_HINT, shown);
        return fail(o);
    }
    return take_value(o, index, arg[2] != '\0' ? arg + 2 : NULL, shown);
}

static bool operand(tf_options *o, const char *arg)
{
    if (o->operand_count >= TF_OPERANDS_MAX) {
        (void)tf_usage(o->command, "too many arguments, starting at '%s'", arg);
        o->failed = true;
        return false;
    }
    o->operands[o->operand_count++] = arg;
    return true;
}

int tf_options_next(tf_options *o)
{
    while (o->at < o->argc && !o->failed) {
        const char *arg = o->argv[o->at++];
        if (!o->only_operands && strcmp(arg, "--") == 0) {
            o->only_operands = true;
        } else if (o->only_operands || arg[0] != '-' || arg[1] == '\0') {
            if (!operand(o, arg)) {
                return -1;
            }
        } else {
            return arg[1] == '-' ? long_option(o, arg) : short_option(o, arg);
        }
    }
    return -1;
}

bool tf_options_parse(tf_options *o, const tf_option *table, int argc, char **argv, void *target)
{
    tf_options_init(o, argv[0], table, argc, argv);
    while (tf_options_next(o) >= 0) {
        const tf_option *option = o->option;
        (void)snprintf(o->name, sizeof(o->name), "--%s", option->name);
        if (option->letter != '\0') {
            (void)snprintf(o->name, sizeof(o->name), "-%c", option->letter);
        }
        o->failed = !option->type(o, (char *)target + option->offset);
    }
    return !o->failed;
}

void tf_option_print(const tf_option *option, FILE *out)
{
    char left[64];
    const char letter[] = {'-', option->letter, ',', ' ', '\0'};
    (void)snprintf(left, sizeof(left), "%s--%s%s%s", option->letter != '\0' ? letter : "", option->name,
                   option->value != NULL ? " " : "", option->value != NULL ? option->value : "");
    (void)fprintf(out, "  %-28s %s\n", left, option->help);
}

/* -- types --------------------------------------------------------------------------------------------------------- */

bool tf_option_error(const tf_options *o, const char *format, ...)
{
    char text[2 * TF_PATH_MAX];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    (void)tf_usage(o->command, "%s: %s", o->name, text);
    return false;
}

bool tf_option_flag(const tf_options *o, void *field)
{
    (void)o;
    *(bool *)field = true;
    return true;
}

bool tf_option_text(const tf_options *o, void *field)
{
    *(const char **)field = o->value;
    return true;
}

bool tf_value_count(const tf_options *o, const char *name, uint64_t low, uint64_t high, uint64_t *out)
{
    if (tf_count_parse(out, tf_slice_str(o->value)) != TF_OK || *out < low || *out > high) {
        (void)tf_usage(o->command, "%s: '%s' is not a whole number from %llu to %llu", name, o->value,
                       (unsigned long long)low, (unsigned long long)high);
        return false;
    }
    return true;
}

bool tf_option_count(const tf_options *o, void *field)
{
    return tf_value_count(o, o->name, o->option->min, o->option->max, field);
}

bool tf_option_size(const tf_options *o, void *field)
{
    uint64_t *size = field;
    if (tf_size_parse(size, tf_slice_str(o->value)) != TF_OK || *size > o->option->max) {
        return tf_option_error(o, "'%s' is not a size of at most %llu bytes, such as 128, 4KiB or 1MB", o->value,
                               (unsigned long long)o->option->max);
    }
    return *size >= o->option->min ||
           tf_option_error(o, "'%s' is below the minimum of %llu bytes", o->value, (unsigned long long)o->option->min);
}

bool tf_option_duration(const tf_options *o, void *field)
{
    tf_time *span = field;
    if (tf_seconds_parse(span, tf_slice_str(o->value)) != TF_OK) {
        return tf_option_error(o, "'%s' is not a positive duration, such as 500ms, 10s (or 10), 5m or 1h", o->value);
    }
    return *span >= o->option->min || tf_option_error(o, "'%s' is too short; the minimum is %llums", o->value,
                                                      (unsigned long long)(o->option->min / TF_MS));
}

bool tf_option_duration_or_never(const tf_options *o, void *field)
{
    *(tf_time *)field = TF_NEVER;
    return strcmp(o->value, "never") == 0 || tf_option_duration(o, field);
}

bool tf_option_seconds(const tf_options *o, void *field)
{
    return tf_seconds_parse(field, tf_slice_str(o->value)) == TF_OK ||
           tf_option_error(o, "'%s' is not a positive number of seconds or a duration", o->value);
}
