#include "node/api/named.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/api/error.h"
#include "node/sys/quantity.h"

#define NAMES_MAX 512u
#define SEPARATOR ", "

static bool is_named(const char *name, const char *given)
{
    for (; *name != '\0' && (*name == *given || (*name == '_' && *given == '-')); name++) {
        given++;
    }
    return *name == '\0' && *given == '\0';
}

const tf_named *tf_named_find(const tf_named *table, const char *name)
{
    while (table->name != NULL && !is_named(table->name, name)) {
        table++;
    }
    return table->name != NULL ? table : NULL;
}

static const tf_named *find_in(const tf_named *const *tables, const char *name)
{
    const tf_named *row = NULL;
    for (; row == NULL && *tables != NULL; tables++) {
        row = tf_named_find(*tables, name);
    }
    return row;
}

static tf_err fail_unknown(const char *name, const tf_named *const *tables)
{
    char names[NAMES_MAX] = "";
    for (const tf_named *const *table = tables; *table != NULL; table++) {
        for (const tf_named *row = *table; row->name != NULL; row++) {
            size_t len = strlen(names);
            if (find_in(tables, row->name) == row) {
                (void)snprintf(names + len, sizeof(names) - len, "%s%s", len > 0 ? SEPARATOR : "", row->name);
            }
        }
    }
    return tf_fail(TF_ERR_USAGE, "unknown option %s: expected one of %s", tf_quote(tf_slice_str(name)).text, names);
}

tf_err tf_named_check(tf_options_list options, const tf_named *const *tables)
{
    for (; options != NULL && options[0] != NULL; options += 2) {
        if (find_in(tables, options[0]) == NULL) {
            return fail_unknown(options[0], tables);
        }
        if (options[1] == NULL) {
            return tf_fail(TF_ERR_USAGE, "the option %s has no value", options[0]);
        }
    }
    return TF_OK;
}

static bool choose(const char *choices, const char *text, uint64_t *position)
{
    for (*position = 0; *choices != '\0'; ++*position) {
        size_t len = strcspn(choices, SEPARATOR);
        if (tf_slice_eq(tf_slice_of(choices, len), tf_slice_str(text))) {
            return true;
        }
        choices += len + strspn(choices + len, SEPARATOR);
    }
    return false;
}

static bool parse(const tf_named *row, const char *text, uint64_t *number)
{
    tf_err err = TF_OK;
    switch (row->kind) {
    case TF_NAMED_TEXT:
        return true;
    case TF_NAMED_FLAG:
        err = choose("no, yes, false, true, 0, 1", text, number) ? TF_OK : TF_ERR_USAGE;
        *number %= 2;
        return err == TF_OK;
    case TF_NAMED_CHOICE:
        return choose(row->choices, text, number);
    case TF_NAMED_COUNT:
        err = tf_count_parse(number, tf_slice_str(text));
        break;
    case TF_NAMED_SIZE:
        err = tf_size_parse(number, tf_slice_str(text));
        break;
    case TF_NAMED_DURATION:
        *number = TF_NEVER;
        err = strcmp(text, "never") == 0 ? TF_OK : tf_seconds_parse(number, tf_slice_str(text));
        break;
    }
    return err == TF_OK && *number >= row->least && *number <= row->most;
}

static tf_err fail_value(const tf_named *row, const char *text)
{
    char expected[TF_WHY_MAX];
    if (row->kind == TF_NAMED_FLAG || row->kind == TF_NAMED_CHOICE) {
        (void)tf_why(expected, "one of %s", row->kind == TF_NAMED_FLAG ? "yes, no" : row->choices);
    } else if (row->kind == TF_NAMED_DURATION && row->most == TF_NEVER) {
        (void)tf_why(expected, "a duration above 0, such as 500ms or 1m30s, or never");
    } else if (row->kind == TF_NAMED_DURATION) {
        (void)tf_why(expected, "a duration from %" PRIu64 "ms to %" PRIu64 "s", row->least / TF_MS,
                     row->most / TF_SECOND);
    } else {
        (void)tf_why(expected, "%s from %" PRIu64 " to %" PRIu64,
                     row->kind == TF_NAMED_SIZE ? "a size such as 64KiB, in bytes" : "a number", row->least, row->most);
    }
    return tf_fail(TF_ERR_USAGE, "%s: invalid value %s: expected %s", row->name, tf_quote(tf_slice_str(text)).text,
                   expected);
}

tf_err tf_named_read(tf_options_list options, const tf_named *table, tf_named_value *values)
{
    for (size_t i = 0; table[i].name != NULL; i++) {
        values[i] = (tf_named_value){.number = table[i].fallback};
    }
    for (; options != NULL && options[0] != NULL; options += 2) {
        const tf_named *row = tf_named_find(table, options[0]);
        if (row == NULL) {
            continue;
        }
        values[row - table].text = options[1];
        if (!parse(row, options[1], &values[row - table].number)) {
            return fail_value(row, options[1]);
        }
    }
    return TF_OK;
}

tf_err tf_named_parse(tf_options_list options, const tf_named *table, tf_named_value *values)
{
    tf_err err = tf_named_check(options, (const tf_named *const[]){table, NULL});
    return err != TF_OK ? err : tf_named_read(options, table, values);
}

const char *tf_named_text(tf_options_list options, const char *name)
{
    const char *text = NULL;
    for (; options != NULL && options[0] != NULL; options += 2) {
        if (is_named(name, options[0])) {
            text = options[1];
        }
    }
    return text;
}
