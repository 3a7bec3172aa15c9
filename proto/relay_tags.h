/* The relays that a circuit passes through, as short tags (PROTOCOL.md N5). Pure. Any thread. */
#ifndef TF_PROTO_RELAY_TAGS_H
#define TF_PROTO_RELAY_TAGS_H

#include "proto/types.h"

#define TF_RELAY_TAG_LEN ((size_t)4)
#define TF_RELAY_TAGS_MAX 9u /* the first relay, and one for each hop of a lookup */

typedef struct tf_relay_tags {
    uint8_t len; /* in bytes; 0: not a circuit, or its relays are unknown */
    uint8_t bytes[TF_RELAY_TAGS_MAX * TF_RELAY_TAG_LEN];
} tf_relay_tags;

/* False, and *out is unchanged: the length is invalid. */
static inline bool tf_relay_tags_read(tf_slice bytes, tf_relay_tags *out)
{
    if (bytes.len == 0 || bytes.len % TF_RELAY_TAG_LEN != 0 || bytes.len > sizeof(out->bytes)) {
        return false;
    }
    memcpy(out->bytes, bytes.data, bytes.len);
    out->len = (uint8_t)bytes.len;
    return true;
}

static inline unsigned tf_relay_tags_count_shared(const tf_relay_tags *a, const tf_relay_tags *b)
{
    unsigned shared = 0;
    for (size_t i = 0; i < a->len; i += TF_RELAY_TAG_LEN) {
        for (size_t k = 0; k < b->len; k += TF_RELAY_TAG_LEN) {
            shared += memcmp(a->bytes + i, b->bytes + k, TF_RELAY_TAG_LEN) == 0 ? 1 : 0;
        }
    }
    return shared;
}

#endif
