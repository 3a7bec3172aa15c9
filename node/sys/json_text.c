#include "node/sys/json_text.h"

#include <openssl/evp.h>

#include "node/sys/unsafe_text.h"
#include "proto/mp.h"

#define CHUNK ((size_t)1024) /* bytes of output that are written at once */
#define BASE64_STEP (CHUNK / 4 * 3)

size_t tf_json_escape(tf_slice text, size_t at, char out[TF_JSON_ESCAPE_MAX])
{
    const uint8_t c = text.data[at];
    if (c == '"' || c == '\\' || c == '\n' || c == '\t') {
        out[0] = '\\';
        out[1] = (char)(c == '\n' ? 'n' : c == '\t' ? 't' : c);
        out[2] = '\0';
        return 1;
    }
    const tf_unsafe_char unsafe = c < 0x20 || c == 0x7f ? (tf_unsafe_char){1, c} : tf_unsafe_char_at(text, at);
    if (unsafe.len > 0) {
        (void)snprintf(out, TF_JSON_ESCAPE_MAX, "\\u%04x", (unsigned)(uint16_t)unsafe.code);
    }
    return unsafe.len;
}

/* Escapes only what JSON requires, in the shortest way. */
static size_t shortest_escape(tf_slice text, size_t at, char out[TF_JSON_ESCAPE_MAX])
{
    const uint8_t c = text.data[at];
    if (c == '\b' || c == '\f' || c == '\r') {
        out[0] = '\\';
        out[1] = (char)(c == '\b' ? 'b' : c == '\f' ? 'f' : 'r');
        out[2] = '\0';
        return 1;
    }
    return c > '~' ? 0 : tf_json_escape(text, at, out);
}

/* Saves a call for most bytes. The characters of unsafe_text.h begin with 0xc2 or 0xe2. */
static bool may_need_escape(uint8_t c)
{
    return c < ' ' || c == '"' || c == '\\' || c == 0x7f || c == 0xc2 || c == 0xe2;
}

/* This runs for every message. Jansson would cost several times as much. */
static void put_json_string(FILE *out, tf_slice text, typeof(tf_json_escape) *escape_at)
{
    (void)putc_unlocked('"', out);
    for (size_t at = 0; at < text.len;) {
        char chunk[CHUNK + TF_JSON_ESCAPE_MAX];
        char *end = chunk;
        while (at < text.len && end < chunk + CHUNK) {
            const size_t len = may_need_escape(text.data[at]) ? escape_at(text, at, end) : 0;
            if (len == 0) {
                *end++ = (char)text.data[at++];
            } else {
                end += end[1] == 'u' ? TF_JSON_ESCAPE_MAX - 1 : 2;
                at += len;
            }
        }
        (void)fwrite(chunk, 1, (size_t)(end - chunk), out);
    }
    (void)putc_unlocked('"', out);
}

static void put_base64(FILE *out, tf_slice bytes)
{
    (void)putc_unlocked('"', out);
    for (size_t i = 0; i < bytes.len; i += BASE64_STEP) {
        unsigned char text[CHUNK + 1];
        size_t part = bytes.len - i < BASE64_STEP ? bytes.len - i : BASE64_STEP;
        int len = EVP_EncodeBlock(text, bytes.data + i, (int)part);
        (void)fwrite(text, 1, (size_t)len, out);
    }
    (void)putc_unlocked('"', out);
}

void tf_put_json_text(FILE *out, tf_slice text)
{
    if (tf_utf8_is_valid(text)) {
        put_json_string(out, text, tf_json_escape);
    } else {
        put_base64(out, text);
    }
}

void tf_put_json_body(FILE *out, tf_slice body, bool is_text)
{
    if (is_text) {
        put_json_string(out, body, shortest_escape);
    } else {
        put_base64(out, body);
    }
}

void tf_put_bytes_field(FILE *out, const char *name, tf_slice bytes)
{
    bool text = tf_utf8_is_valid(bytes);
    (void)fprintf(out, ",\"%s%s\":", name, text ? "" : "_base64");
    if (text) {
        put_json_string(out, bytes, tf_json_escape);
    } else {
        put_base64(out, bytes);
    }
}
