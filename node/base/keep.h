/* Copies borrowed bytes into the space behind a struct. Pure. */
#ifndef TF_NODE_BASE_KEEP_H
#define TF_NODE_BASE_KEEP_H

#include "proto/types.h"

/* Copies the bytes to *at, advances *at and returns the copy. The caller provides the space. */
static inline tf_slice tf_keep(uint8_t **at, tf_slice bytes)
{
    tf_slice kept = tf_slice_of(*at, bytes.len);
    if (bytes.len > 0) {
        memcpy(*at, bytes.data, bytes.len);
    }
    *at += bytes.len;
    return kept;
}

#endif
