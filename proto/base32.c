#include "proto/base32.h"

#define NO_DIGIT 32u

void tf_base32_encode(tf_slice bytes, char *out)
{
    for (size_t bit = 0; bit < 8 * bytes.len; bit += 5) {
        const size_t at = bit / 8;
        const unsigned pair = (unsigned)bytes.data[at] << 8 | (at + 1 < bytes.len ? bytes.data[at + 1] : 0u);
        *out++ = TF_BASE32_ALPHABET[pair >> (11 - bit % 8) & 31u];
    }
    *out = '\0';
}

static unsigned digit_of(uint8_t c)
{
    if (c >= 'a' && c <= 'z') {
        return (unsigned)c - 'a';
    }
    return c >= '2' && c <= '7' ? (unsigned)c - '2' + 26u : NO_DIGIT;
}

size_t tf_base32_decode(tf_slice text, uint8_t *out, size_t cap)
{
    size_t len = 0;
    unsigned bits = 0;
    unsigned have = 0;
    if (text.len > TF_BASE32_LEN(cap)) {
        return 0;
    }
    for (size_t i = 0; i < text.len; i++) {
        const unsigned digit = digit_of(text.data[i]);
        if (digit == NO_DIGIT) {
            return 0;
        }
        bits = (bits << 5 | digit) & 0xfffu;
        have += 5;
        if (have >= 8) {
            have -= 8;
            out[len++] = (uint8_t)(bits >> have);
        }
    }
    const bool has_spare_digit = have >= 5;
    const bool has_spare_bits = (bits & ((1u << have) - 1u)) != 0;
    return has_spare_digit || has_spare_bits ? 0 : len;
}
