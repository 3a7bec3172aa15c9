/* Bounded parsing of untrusted JSON, and conversions between Jansson values and slices. */
#ifndef TF_NODE_GATEWAY_JSON_H
#define TF_NODE_GATEWAY_JSON_H

#include <jansson.h>

#include "proto/types.h"

#define TF_JSON_DEPTH_MAX 32u
#define TF_JSON_VALUES_MAX 4096u

/* Parses an object or array. Escaped lone surrogates become U+FFFD. NULL: *problem is a static explanation. */
json_t *tf_json_parse(tf_slice text, const char **problem);
/* Parses a Phoenix message, an array of five elements, and applies the limits to the last. If only that element is
 * unacceptable, it is left out and *problem is set. NULL: the message is malformed. */
json_t *tf_json_parse_envelope(tf_slice text, const char **problem);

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
