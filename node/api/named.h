/* Reads options that are given by name. Failures are TF_ERR_USAGE, recorded for tf_error_text. */
#ifndef TF_NODE_API_NAMED_H
#define TF_NODE_API_NAMED_H

#include "node/twofold.h"

typedef enum tf_named_kind {
    TF_NAMED_TEXT,
    TF_NAMED_FLAG,
    TF_NAMED_CHOICE,
    TF_NAMED_COUNT,
    TF_NAMED_SIZE,
    TF_NAMED_DURATION /* a tf_time; also "never" if `most` is TF_NEVER */
} tf_named_kind;

/* A table of options ends with a NULL name. */
typedef struct tf_named {
    const char *name;
    tf_named_kind kind;
    uint64_t least;
    uint64_t most;
    uint64_t fallback;   /* the number of an option that is not given */
    const char *choices; /* separated by ", "; the number is the position */
} tf_named;

typedef struct tf_named_value {
    const char *text; /* borrowed; NULL: not given */
    uint64_t number;
} tf_named_value;

/* NULL: the table has no such option. */
const tf_named *tf_named_find(const tf_named *table, const char *name);
/* Fails unless every option has a value and is in one of the tables, whose list ends with NULL. */
TF_MUST_CHECK tf_err tf_named_check(tf_options_list options, const tf_named *const *tables);
/* Fills in one value per row from checked options. Those of other tables are skipped; the last of a name counts. */
TF_MUST_CHECK tf_err tf_named_read(tf_options_list options, const tf_named *table, tf_named_value *values);
/* Both, for a call that has one table. */
TF_MUST_CHECK tf_err tf_named_parse(tf_options_list options, const tf_named *table, tf_named_value *values);
/* The last value of a checked option, or NULL. */
const char *tf_named_text(tf_options_list options, const char *name);

#endif
