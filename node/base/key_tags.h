/* A short form of a set of relays' keys: the first bytes of each. A peer reports with it which keys it has saved. It
 * grants nothing. Pure. */
#ifndef TF_NODE_BASE_KEY_TAGS_H
#define TF_NODE_BASE_KEY_TAGS_H

#include "proto/types.h"

#define TF_KEY_TAG_LEN 2u /* eight must fit into an enrollment request */

typedef struct tf_key_tags {
    size_t len;
    uint8_t bytes[8 * TF_KEY_TAG_LEN];
} tf_key_tags;

static inline tf_slice tf_key_tags_slice(const tf_key_tags *tags)
{
    return tf_slice_of(tags->bytes, tags->len);
}

/* Takes as many whole tags as fit. */
static inline tf_key_tags tf_key_tags_of(tf_slice bytes)
{
    tf_key_tags tags = {.len = 0};
    for (; tags.len < sizeof(tags.bytes) && tags.len + TF_KEY_TAG_LEN <= bytes.len; tags.len += TF_KEY_TAG_LEN) {
        memcpy(tags.bytes + tags.len, bytes.data + tags.len, TF_KEY_TAG_LEN);
    }
    return tags;
}

static inline bool tf_key_tags_have(const tf_key_tags *tags, const tf_node_id *key)
{
    size_t at = 0;
    while (at < tags->len && memcmp(tags->bytes + at, key->bytes, TF_KEY_TAG_LEN) != 0) {
        at += TF_KEY_TAG_LEN;
    }
    return at < tags->len;
}

static inline void tf_key_tags_add(tf_key_tags *tags, const tf_node_id *key)
{
    if (tags->len < sizeof(tags->bytes) && !tf_key_tags_have(tags, key)) {
        memcpy(tags->bytes + tags->len, key->bytes, TF_KEY_TAG_LEN);
        tags->len += TF_KEY_TAG_LEN;
    }
}

#endif
