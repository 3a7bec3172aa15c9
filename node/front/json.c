#include "node/front/json.h"

#include <errno.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/sys/text.h"

#define ENVELOPE_HEAD 4u /* elements before the payload */
#define NUMBER_BYTES "0123456789+-.eE"
#define ESCAPE_LEN 6u
#define HIGH_SURROGATE 0xd800
#define LOW_SURROGATE 0xdc00

static const char not_json[] = "the message is not a JSON object";

typedef enum kind { STORED, FRAME, ENVELOPE } kind;

typedef struct shape {
    size_t depth;
    size_t values;
    size_t commas;   /* at the top level */
    size_t head_end; /* offset of the comma before an envelope's payload */
    bool has_reals;  /* or long integers */
} shape;

static bool is_surrogate(const char *at, int half)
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
    return (code & 0xfc00) == half;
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

static bool starts_number(char c)
{
    return c == '-' || (c >= '0' && c <= '9');
}

static bool is_integer(const char *number, size_t len)
{
    char *end = NULL;
    errno = 0;
    (void)strtoll(number, &end, 10);
    return errno == 0 && end == number + len;
}

/* Returns the next number outside strings that is not a 64-bit integer, or the end of the text. */
static char *next_real(char *at, size_t *len)
{
    for (; *at != '\0'; at++) {
        if (*at == '"') {
            at = repair_string(at);
        } else if (starts_number(*at)) {
            *len = strspn(at, NUMBER_BYTES);
            if (!is_integer(at, *len)) {
                return at;
            }
            at += *len - 1;
        }
    }
    *len = 0;
    return at;
}

static tf_slice number_at(tf_slice source, double offset)
{
    TF_ASSERT(offset >= 0 && offset < (double)source.len);
    tf_slice number = {source.data + (size_t)offset, 0};
    while ((size_t)offset + number.len < source.len && strchr(NUMBER_BYTES, number.data[number.len]) != NULL) {
        number.len++;
    }
    return number;
}

/* An invalid number becomes a text that Jansson rejects for the same reason. */
static void put_offset(FILE *out, const char *number, size_t len, size_t offset)
{
    json_error_t error;
    json_t *value = json_loadb(number, len, JSON_DECODE_ANY | JSON_DECODE_INT_AS_REAL, &error);
    if (value != NULL) {
        (void)fprintf(out, "%zu.0", offset);
    } else {
        (void)fputs(json_error_code(&error) == json_error_numeric_overflow ? "1e999" : "?", out);
    }
    json_decref(value);
}

/* Returns a copy in which each real is replaced by its offset or, given the source, each offset by its real. */
static char *swap_reals(char *text, const tf_slice *source)
{
    char *copy = NULL;
    size_t size = 0;
    FILE *out = open_memstream(&copy, &size);
    if (out == NULL) {
        return NULL;
    }
    for (char *at = text; *at != '\0';) {
        size_t len = 0;
        char *real = next_real(at, &len);
        (void)fwrite(at, 1, (size_t)(real - at), out);
        if (len > 0 && source != NULL) {
            tf_slice number = number_at(*source, strtod(real, NULL));
            (void)fwrite(number.data, 1, number.len, out);
        } else if (len > 0) {
            put_offset(out, real, len, (size_t)(real - text));
        }
        at = real + len;
    }
    bool failed = ferror(out) != 0;
    if (fclose(out) != 0 || failed) {
        free(copy);
        return NULL;
    }
    return copy;
}

/* Blanks the contents of all arrays and objects below a depth. */
static void blank_below(char *text, size_t kept)
{
    size_t depth = 0;
    for (char *at = text; *at != '\0'; at++) {
        char *first = at;
        bool opens = *at == '[' || *at == '{';
        depth -= (*at == ']' || *at == '}') && depth > 0;
        at = *at == '"' ? repair_string(at) : at;
        if (depth > kept) {
            memset(first, ' ', (size_t)(at - first) + 1);
        }
        depth += opens;
    }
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
        } else if (starts_number(*at)) {
            size_t len = strspn(at, NUMBER_BYTES);
            found.has_reals = found.has_reals || !is_integer(at, len);
            at += len - 1;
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

static json_t *load(char *text, kind what, shape *found, const char **problem)
{
    /* A meta has a few more values than the frame that it was made from. */
    static const size_t extra[] = {[STORED] = 8, [FRAME] = 0, [ENVELOPE] = ENVELOPE_HEAD + 1};
    json_error_t error;
    *found = scan(text);
    if (found->depth > TF_JSON_DEPTH_MAX + (what == ENVELOPE)) {
        *problem = "the JSON is nested more than 32 levels deep";
        return NULL;
    }
    if (found->values > TF_JSON_VALUES_MAX + extra[what]) {
        *problem = "the JSON has more than 4096 values";
        return NULL;
    }
    char *swapped = found->has_reals ? swap_reals(text, NULL) : NULL;
    if (found->has_reals && swapped == NULL) {
        *problem = "out of memory";
        return NULL;
    }
    json_t *value = json_loads(swapped != NULL ? swapped : text, JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, &error);
    *problem = value == NULL ? explain(&error) : NULL;
    free(swapped);
    return value;
}

static json_t *parse(tf_slice text, kind what, const char **problem)
{
    shape found;
    const char *ignored = NULL;
    bool is_text = text.len > 0 && memchr(text.data, '\0', text.len) == NULL;
    char *copy = is_text ? tf_text_copy(text) : NULL;
    if (copy == NULL) {
        *problem = is_text ? "out of memory" : not_json;
        return NULL;
    }
    json_t *value = load(copy, what, &found, problem);
    if (what != STORED && value == NULL && *problem != not_json) {
        blank_below(copy, what == ENVELOPE ? 2 : 1);
        value = load(copy, what, &found, &ignored);
    }
    if (what == ENVELOPE && value == NULL && *problem != not_json && found.commas == ENVELOPE_HEAD) {
        memcpy(copy + found.head_end, "]", sizeof("]"));
        value = load(copy, what, &found, &ignored);
        (void)json_array_append_new(value, json_null());
    }
    free(copy);
    return value;
}

json_t *tf_json_parse(tf_slice text, const char **problem)
{
    return parse(text, STORED, problem);
}

json_t *tf_json_parse_frame(tf_slice text, const char **problem)
{
    return parse(text, FRAME, problem);
}

json_t *tf_json_parse_envelope(tf_slice text, const char **problem)
{
    json_t *value = parse(text, ENVELOPE, problem);
    if (json_array_size(value) != ENVELOPE_HEAD + 1) {
        json_decref(value);
        return NULL;
    }
    return value;
}

tf_slice tf_json_number(const json_t *value, tf_slice source)
{
    return json_is_real(value) ? number_at(source, json_real_value(value)) : tf_slice_of("", 0);
}

char *tf_json_write(const json_t *value, tf_slice source)
{
    size_t len = 0;
    char *text = json_dumps(value, JSON_COMPACT);
    if (text == NULL || source.len == 0 || *next_real(text, &len) == '\0') {
        return text;
    }
    char *exact = swap_reals(text, &source);
    free(text);
    return exact;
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
