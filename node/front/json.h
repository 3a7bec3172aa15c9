/* Bounded parsing of untrusted JSON, and conversions between Jansson values and slices. */
#ifndef TF_NODE_FRONT_JSON_H
#define TF_NODE_FRONT_JSON_H

#include <jansson.h>

#include "proto/types.h"

#define TF_JSON_DEPTH_MAX 32u
#define TF_JSON_VALUES_MAX 4096u

/* The parsers accept an object or array and replace escaped lone surrogates by U+FFFD. A *problem is a static text.
 *
 * Numbers are never rounded. One that is not a 64-bit integer is parsed as a real that holds its offset in the text.
 * Read it with tf_json_number, and write it with tf_json_write. */

/* Parses a meta or a part of a token. NULL: see *problem. */
json_t *tf_json_parse(tf_slice text, const char **problem);
/* Parses a native frame and applies the limits. With a *problem, the result is NULL or has only the plain members of the
 * frame, so that the error can name the client id. */
json_t *tf_json_parse_frame(tf_slice text, const char **problem);
/* Parses a Phoenix message, an array of five elements, and treats the last as a frame. NULL: the message is malformed. */
json_t *tf_json_parse_envelope(tf_slice text, const char **problem);

/* The text of a number in the source that was parsed as a real. Empty for any other value. */
tf_slice tf_json_number(const json_t *value, tf_slice source);
/* Returns compact text for free(), with the numbers as the source has them. NULL: out of memory, or no value. */
char *tf_json_write(const json_t *value, tf_slice source);

/* A member of an object. NULL if it is absent or null. */
json_t *tf_json_get(const json_t *object, const char *key);
/* The bytes of a string. For any other value, or NULL, data is NULL. */
tf_slice tf_json_slice(const json_t *value);
bool tf_json_is(const json_t *value, const char *text);
/* NULL if the text is empty or not UTF-8. */
json_t *tf_json_string(tf_slice text);
/* Consumes the value and returns compact text for free(). NULL: out of memory, or the value was NULL. */
char *tf_json_finish(json_t *value);

#endif
