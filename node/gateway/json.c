#include "node/gateway/json.h"

#include <openssl/crypto.h>
#include <stdlib.h>

#include "node/sys/text.h"

#define ENVELOPE_HEAD 4u /* elements before the payload */
#define ESCAPE_LEN 6u
#define HIGH_SURROGATE 0xd800
#define LOW_SURROGATE 0xdc00

static const char not_json[] = "the message is not a JSON object";

typedef struct shape {
    size_t depth;
    size_t values;
    size_t commas;   /* at the top level */
    size_t head_end; /* offset of the comma before an envelope's payload */
} shape;

static bool is_surrogate(const char *at, int kind)
{
    int code = 0;
    if (at[0] != '\\' || at[1] != 'u') {
        return false;
    }
    for (size_t i = 2; i < ESCAPE_LEN; i++) {
        int digit = OPENSSL_hexchar2int((uint8_t)at[i]);
        if (digit < 0) {
            return false;
        }
        code = code * 16 + digit;
    }
    return (code & 0xfc00) == kind;
}

/* Returns the string's last byte. JavaScript produces lone surrogates when it cuts a string, and Jansson rejects them. */
static char *repair_string(char *at)
{
    static const char replacement[] = {'f', 'f', 'f', 'd'};
    for (at++; *at != '\0' && *at != '"'; at++) {
        if (*at != '\\' || at[1] == '\0') {
            continue;
        }
        if (is_surrogate(at, HIGH_SURROGATE) && is_surrogate(at + ESCAPE_LEN, LOW_SURROGATE)) {
            at += ESCAPE_LEN;
        } else if (is_surrogate(at, HIGH_SURROGATE) || is_surrogate(at, LOW_SURROGATE)) {
            memcpy(at + 2, replacement, sizeof(replacement));
        }
        at++;
    }
    return *at == '\0' ? at - 1 : at;
}

/* Runs before Jansson, which needs about 70 times the size of its input for `{},{},...`. */
static shape scan(char *text)
{
    shape found = {.values = 1};
    size_t depth = 0;
    bool opened = false;
    for (char *at = text; *at != '\0'; at++) {
        if ((uint8_t)*at <= ' ') {
            continue;
        }
        bool closes = *at == ']' || *at == '}';
        found.values += *at == ',' || (opened && !closes);
        opened = *at == '[' || *at == '{';
        depth = depth + opened - (closes && depth > 0);
        found.depth = depth > found.depth ? depth : found.depth;
        if (*at == '"') {
            at = repair_string(at);
        } else if (*at == ',' && depth == 1 && ++found.commas == ENVELOPE_HEAD) {
            found.head_end = (size_t)(at - text);
        }
    }
    return found;
}

static const char *explain(const json_error_t *error)
{
    switch (json_error_code(error)) {
    case json_error_duplicate_key:
        return "a JSON object has the same key twice";
    case json_error_numeric_overflow:
        return "a JSON number is out of range";
    case json_error_null_byte_in_key:
        return "a JSON key contains NUL";
    default:
        return not_json;
    }
}

static json_t *load(char *text, bool enveloped, shape *found, const char **problem)
{
    json_error_t error;
    *found = scan(text);
    if (found->depth > TF_JSON_DEPTH_MAX + enveloped) {
        *problem = "the JSON is nested more than 32 levels deep";
        return NULL;
    }
    if (found->values > TF_JSON_VALUES_MAX + (enveloped ? ENVELOPE_HEAD + 1 : 0)) {
        *problem = "the JSON has more than 4096 values";
        return NULL;
    }
    json_t *value = json_loads(text, JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, &error);
    *problem = value == NULL ? explain(&error) : NULL;
    return value;
}

static json_t *parse(tf_slice text, bool enveloped, const char **problem)
{
    shape found;
    bool is_text = text.len > 0 && memchr(text.data, '\0', text.len) == NULL;
    char *copy = is_text ? tf_text_copy(text) : NULL;
    if (copy == NULL) {
        *problem = is_text ? "out of memory" : not_json;
        return NULL;
    }
    json_t *value = load(copy, enveloped, &found, problem);
    if (enveloped && value == NULL && *problem != not_json && found.commas == ENVELOPE_HEAD) {
        const char *ignored = NULL;
        memcpy(copy + found.head_end, "]", sizeof("]"));
        value = load(copy, true, &found, &ignored);
    }
    free(copy);
    return value;
}

json_t *tf_json_parse(tf_slice text, const char **problem)
{
    return parse(text, false, problem);
}

json_t *tf_json_parse_envelope(tf_slice text, const char **problem)
{
    json_t *value = parse(text, true, problem);
    if (json_array_size(value) != ENVELOPE_HEAD + (*problem == NULL)) {
        json_decref(value);
        return NULL;
    }
    return value;
}

json_t *tf_json_get(const json_t *object, const char *key)
{
    json_t *value = json_object_get(object, key);
    return json_is_null(value) ? NULL : value;
}

tf_slice tf_json_slice(const json_t *value)
{
    return tf_slice_of(json_string_value(value), json_string_length(value));
}

bool tf_json_is(const json_t *value, const char *text)
{
    return json_is_string(value) && tf_slice_eq(tf_json_slice(value), tf_slice_str(text));
}

json_t *tf_json_string(tf_slice text)
{
    return text.len == 0 ? NULL : json_stringn((const char *)text.data, text.len);
}

char *tf_json_finish(json_t *value)
{
    char *text = json_dumps(value, JSON_COMPACT);
    json_decref(value);
    return text;
}
