/* Numbers with units, as users write them in configuration files, options, URIs and scenarios. Any thread. */
#ifndef TF_NODE_SYS_QUANTITY_H
#define TF_NODE_SYS_QUANTITY_H

#include "proto/types.h"

/* A table of units starts with the smallest and ends with a factor of 0. Names match in either case. */
typedef struct tf_unit {
    uint64_t factor;
    const char *names[6];
} tf_unit;

extern const tf_unit tf_duration_units[]; /* from microseconds */
extern const tf_unit tf_size_units[];
extern const tf_unit tf_count_units[];

/* "1h30m" in whole milliseconds, "4MiB" and "5k". They take six decimal places, but none with the smallest unit,
 * because "1.000" may mean a thousand. TF_ERR_USAGE leaves *out unchanged. */
TF_MUST_CHECK tf_err tf_duration_parse(tf_time *out, tf_slice text);
TF_MUST_CHECK tf_err tf_size_parse(uint64_t *out, tf_slice text);
TF_MUST_CHECK tf_err tf_count_parse(uint64_t *out, tf_slice text);
/* A positive duration, where a number without a unit is seconds, as in flags and URIs. */
TF_MUST_CHECK tf_err tf_seconds_parse(tf_time *out, tf_slice text);
/* The same for any table, with any fraction, which is rounded down. TF_ERR_USAGE; TF_ERR_LIMIT_ITEMS: too large. */
TF_MUST_CHECK tf_err tf_quantity_parse(uint64_t *out, tf_slice text, const tf_unit *units);

/* True if the text has an "M" that could mean minutes or months. */
bool tf_duration_is_ambiguous(tf_slice text);

#endif
