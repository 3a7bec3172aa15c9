/* The text in an array of characters; all of them if there is no terminator. Pure code has no strlen. */
#ifndef TF_NODE_BASE_TEXT_IN_H
#define TF_NODE_BASE_TEXT_IN_H

#include "proto/twofold.h"

#define TF_TEXT_IN(array) tf_text_in(array, sizeof(array))

/* `size` may exceed a terminated array. gcc warns of that in memchr, so this is a loop. */
static inline tf_slice tf_text_in(const char *text, size_t size)
{
    size_t len = 0;
    while (len < size && text[len] != '\0') {
        len++;
    }
    return tf_slice_of((const uint8_t *)text, len);
}

#endif
