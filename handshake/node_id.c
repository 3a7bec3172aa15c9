#include "handshake/node_id.h"

#include "proto/base32.h"

_Static_assert(TF_BASE32_LEN(TF_NODE_ID_LEN) == TF_NODE_ID_TEXT_LEN, "five bits a character");

void tf_node_id_format(const tf_node_id *id, char out[TF_NODE_ID_TEXT_LEN + 1])
{
    if (id == NULL || out == NULL) {
        return;
    }
    tf_base32_encode(tf_slice_of(id->bytes, TF_NODE_ID_LEN), out);
}

tf_err tf_node_id_parse(tf_node_id *out, tf_slice text)
{
    if (out == NULL || !tf_slice_is_valid(text)) {
        return TF_ERR_USAGE;
    }
    if (text.len != TF_NODE_ID_TEXT_LEN) {
        return TF_ERR_USAGE;
    }
    uint8_t lower[TF_NODE_ID_TEXT_LEN];
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t c = text.data[i];
        lower[i] = c >= 'A' && c <= 'Z' ? (uint8_t)(c - 'A' + 'a') : c;
    }
    tf_node_id id = {{0}};
    if (tf_base32_decode(tf_slice_of(lower, sizeof(lower)), id.bytes, TF_NODE_ID_LEN) != TF_NODE_ID_LEN) {
        return TF_ERR_USAGE;
    }
    *out = id;
    return TF_OK;
}

int tf_node_id_compare(const tf_node_id *a, const tf_node_id *b)
{
    return memcmp(a->bytes, b->bytes, TF_NODE_ID_LEN);
}
