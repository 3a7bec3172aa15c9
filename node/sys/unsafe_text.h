/* Characters beyond ASCII with which a name could control a terminal, break a line, or reorder the text around it. */
#ifndef TF_NODE_SYS_UNSAFE_TEXT_H
#define TF_NODE_SYS_UNSAFE_TEXT_H

#include "proto/types.h"

typedef struct tf_unsafe_char {
    size_t len; /* of its UTF-8; 0: there is none */
    unsigned code;
} tf_unsafe_char;

/* The one that starts at text.data[at]: a C1 control, a line or paragraph separator, or a bidirectional embedding,
 * override or isolate. */
static inline tf_unsafe_char tf_unsafe_char_at(tf_slice text, size_t at)
{
    const uint8_t *c = text.data + at;
    if (c[0] == 0xc2 && text.len - at >= 2 && c[1] >= 0x80 && c[1] < 0xa0) {
        return (tf_unsafe_char){2, c[1]};
    }
    if (c[0] == 0xe2 && text.len - at >= 3 && (c[1] & 0xc0) == 0x80 && (c[2] & 0xc0) == 0x80) {
        const unsigned code = 0x2000u | (c[1] & 0x3fu) << 6 | (c[2] & 0x3fu);
        if ((code >= 0x2028 && code <= 0x202e) || (code >= 0x2066 && code <= 0x2069)) {
            return (tf_unsafe_char){3, code};
        }
    }
    return (tf_unsafe_char){0, 0};
}

#endif
