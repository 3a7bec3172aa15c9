#include "node/http/base64.h"

#include <ctype.h>
#include <openssl/evp.h>

size_t tf_base64_encode(tf_slice bytes, char *out)
{
    return (size_t)EVP_EncodeBlock((uint8_t *)out, bytes.data, (int)bytes.len);
}

size_t tf_base64url_encode(tf_slice bytes, char *out)
{
    (void)tf_base64_encode(bytes, out);
    size_t len = strcspn(out, "=");
    out[len] = '\0';
    for (char *at = out; (at = strpbrk(at, "+/")) != NULL;) {
        *at = *at == '+' ? '-' : '_';
    }
    return len;
}

/* OpenSSL tolerates white space and misplaced padding, so those become a character that it rejects. */
static uint8_t standard_digit(uint8_t c)
{
    if (c == '-' || c == '+') {
        return '+';
    }
    if (c == '_' || c == '/') {
        return '/';
    }
    return isalnum(c) ? c : '!';
}

bool tf_base64_decode(tf_slice text, uint8_t *room, size_t cap, tf_slice *out)
{
    size_t len = 0;
    if (text.len >= 4 && text.len % 4 == 0 && text.data[text.len - 1] == '=') {
        text.len -= text.data[text.len - 2] == '=' ? 2 : 1;
    }
    for (size_t at = 0; at < text.len; at += 4) {
        uint8_t digits[] = "AAAA";
        uint8_t bytes[3];
        size_t count = text.len - at < 4 ? text.len - at : 4;
        for (size_t i = 0; i < count; i++) {
            digits[i] = standard_digit(text.data[at + i]);
        }
        if (count == 1 || count - 1 > cap - len || EVP_DecodeBlock(bytes, digits, 4) != 3) {
            return false;
        }
        memcpy(room + len, bytes, count - 1);
        len += count - 1;
    }
    *out = tf_slice_of(room, len);
    return true;
}
