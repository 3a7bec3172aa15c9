/* A command's report is one JSON value, printed either as a line of JSON or as text through a layout.
 *
 * Integers are unsigned. Strings hold any bytes, and JSON shows those that are not UTF-8 in base64. A field whose key
 * starts with '_' is only for the text. If memory runs out while a report is built, the program exits.
 *
 * A layout is literal text with these substitutions:
 *   {key}               the field with control bytes escaped, or "-" if it is missing
 *   {key:12} {key:-12}  padded on the left or on the right
 *   {key:t} {key:d}     microseconds as a duration; milliseconds since 1970 as a date
 *   {key:m}             milliseconds as an exact duration, as options take it: 7d, 1h30m
 *   [a?one|b?two|three] the first branch whose field is true, nonzero or a nonempty string; they do not nest */
#ifndef TF_NODE_CLI_REPORT_H
#define TF_NODE_CLI_REPORT_H

#include <jansson.h>
#include <stdio.h>

#include "node/twofold.h"

#define TF_TIME_TEXT_MAX 24u

typedef struct tf_report_field {
    const char *key; /* NULL: the field is left out */
    json_t *value;   /* owned by the field until it is added */
    bool is_base64;  /* "_base64" is appended to the key */
} tf_report_field;

tf_report_field tf_field_json(const char *key, json_t *value);
tf_report_field tf_field_uint(const char *key, uint64_t value);
tf_report_field tf_field_nonzero(const char *key, uint64_t value); /* left out if 0 */
tf_report_field tf_field_bool(const char *key, bool value);
tf_report_field tf_field_str(const char *key, const char *text); /* left out if NULL */
tf_report_field tf_field_text(const char *key, tf_slice text);
tf_report_field tf_field_bytes(const char *key, tf_slice bytes); /* named KEY_base64 if not UTF-8 */
tf_report_field tf_field_if(bool is_present, tf_report_field field);

/* These add fields in order, to an existing object, a new one or a new versioned one, and return the object. */
#define TF_REPORT_ADD(object, ...)                                                                                     \
    tf_report_add(object, (tf_report_field[]){__VA_ARGS__},                                                            \
                  sizeof((tf_report_field[]){__VA_ARGS__}) / sizeof(tf_report_field))
#define TF_OBJECT(...) TF_REPORT_ADD(json_object(), __VA_ARGS__)
#define TF_REPORT(...) TF_OBJECT(tf_field_uint("v", 1), __VA_ARGS__)
json_t *tf_report_add(json_t *object, const tf_report_field *fields, size_t count);
/* The array takes the item. */
void tf_report_append(json_t *array, json_t *item);

/* Prints the report as JSON or through the layout, and frees it. */
void tf_report_print(FILE *out, json_t *report, bool json, const char *layout);
/* Prints an object, or each object of an array, through the layout. */
void tf_report_render(FILE *out, const json_t *value, const char *layout);

/* "0.312 ms", "12.3 ms", "1.25 s", "4 min 10 s", "3 h 5 min", "2 d 3 h". Returns out. */
const char *tf_time_text(tf_time span, char out[TF_TIME_TEXT_MAX]);

#endif
