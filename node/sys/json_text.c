#include "node/sys/json_text.h"

#include <openssl/evp.h>

#include "node/sys/unsafe_text.h"
#include "proto/mp.h"

static void put_json_string(FILE *out, tf_slice text)
{
    (void)putc_unlocked('"', out);
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        tf_unsafe_char unsafe = tf_unsafe_char_at(text, i);
        if (c == '"' || c == '\\') {
            (void)putc_unlocked('\\', out);
            (void)putc_unlocked(c, out);
        } else if (c == '\n') {
            (void)fputs("\\n", out);
        } else if (c == '\t') {
            (void)fputs("\\t", out);
        } else if (c < 0x20 || c == 0x7f) {
            (void)fprintf(out, "\\u%04x", c);
        } else if (unsafe.len > 0) {
            (void)fprintf(out, "\\u%04x", unsafe.code);
            i += unsafe.len - 1;
        } else {
            (void)putc_unlocked(c, out);
        }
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
