/* The text in an array of characters; all of them if there is no terminator. Pure code has no strlen. */
#ifndef TF_NODE_BASE_TEXT_IN_H
#define TF_NODE_BASE_TEXT_IN_H

#include <string.h>

#include "proto/twofold.h"

#define TF_TEXT_IN(array) tf_text_in(array, sizeof(array))

static inline tf_slice tf_text_in(const char *text, size_t size)
{
    const char *end = memchr(text, '\0', size);
    return tf_slice_of((const uint8_t *)text, end != NULL ? (size_t)(end - text) : size);
}

#endif
