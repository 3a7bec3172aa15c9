/* Cuts and tests text. The results point into their argument. Pure. */
#ifndef TF_NODE_BASE_SLICE_H
#define TF_NODE_BASE_SLICE_H

#include <string.h>

#include "proto/twofold.h"

/* The text without its first `count` bytes; empty if it has no more. */
static inline tf_slice tf_slice_skip(tf_slice text, size_t count)
{
    const size_t skipped = count < text.len ? count : text.len;
    return skipped == 0 ? text : tf_slice_of(text.data + skipped, text.len - skipped);
}

/* The text before the first separator; all of it if there is none. */
static inline tf_slice tf_slice_before(tf_slice text, uint8_t separator)
{
    size_t len = 0;
    while (len < text.len && text.data[len] != separator) {
        len++;
    }
    return tf_slice_of(text.data, len);
}

static inline bool tf_slice_has_prefix(tf_slice text, tf_slice prefix)
{
    if (prefix.len == 0) {
        return true;
    }
    return text.len >= prefix.len && memcmp(text.data, prefix.data, prefix.len) == 0;
}

#endif
