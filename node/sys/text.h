/* C strings from slices. */
#ifndef TF_NODE_SYS_TEXT_H
#define TF_NODE_SYS_TEXT_H

#include <stdlib.h>

#include "node/base/keep.h"

/* A NUL-terminated copy, for free(). NULL: out of memory. Strict sanitizers reject strndup on unterminated input. */
static inline char *tf_text_copy(tf_slice text)
{
    uint8_t *copy = malloc(text.len + 1);
    if (copy != NULL) {
        uint8_t *end = copy;
        (void)tf_keep(&end, text);
        *end = '\0';
    }
    return (char *)copy;
}

#endif
