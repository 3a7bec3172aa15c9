#include "node/sys/json_text.h"

#include <openssl/evp.h>

#include "node/sys/unsafe_text.h"
#include "proto/mp.h"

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

/* `sub --json` runs this for every message. Jansson would cost several times as much. */
static void put_json_string(FILE *out, tf_slice text)
{
    (void)putc_unlocked('"', out);
    for (size_t at = 0; at < text.len;) {
        char escape[TF_JSON_ESCAPE_MAX];
        const uint8_t c = text.data[at];
        const bool is_plain = c >= ' ' && c <= '~' && c != '"' && c != '\\'; /* saves a call for most bytes */
        const size_t len = is_plain ? 0 : tf_json_escape(text, at, escape);
        if (len == 0) {
            (void)putc_unlocked(c, out);
            at++;
            continue;
        }
        for (size_t i = 0; escape[i] != '\0'; i++) {
            (void)putc_unlocked(escape[i], out);
        }
        at += len;
    }
    (void)putc_unlocked('"', out);
}

static void put_base64(FILE *out, tf_slice bytes)
{
    (void)putc_unlocked('"', out);
    for (size_t i = 0; i < bytes.len; i += 48) {
        unsigned char text[68];
        size_t part = bytes.len - i < 48 ? bytes.len - i : 48;
        int len = EVP_EncodeBlock(text, bytes.data + i, (int)part);
        (void)fwrite(text, 1, (size_t)len, out);
    }
    (void)putc_unlocked('"', out);
}

void tf_put_json_text(FILE *out, tf_slice text)
{
    (tf_utf8_is_valid(text) ? put_json_string : put_base64)(out, text);
}

void tf_put_bytes_field(FILE *out, const char *name, tf_slice bytes)
{
    bool text = tf_utf8_is_valid(bytes);
    (void)fprintf(out, ",\"%s%s\":", name, text ? "" : "_base64");
    if (text) {
        put_json_string(out, bytes);
    } else {
        put_base64(out, bytes);
    }
}
