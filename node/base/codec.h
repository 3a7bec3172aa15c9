/* A compression library as the pure cores see it. node/sys/zstd_codec.h has the implementation. One thread at a time. */
#ifndef TF_NODE_BASE_CODEC_H
#define TF_NODE_BASE_CODEC_H

#include "proto/types.h"

#define TF_CODEC_MAX 65535u /* bytes of one input */

typedef struct tf_codec tf_codec;

/* A frame may refer to `history` as if those bytes preceded its content. Nothing is kept between calls. */
struct tf_codec {
    /* Writes one frame and returns its length. 0: it needs more than `cap` bytes, or memory is short. */
    size_t (*compress)(tf_codec *codec, tf_slice history, tf_slice in, uint8_t *out, size_t cap);
    /* TF_ERR_PEER_SYNTAX: `in` is not one frame of exactly `len` bytes of content. TF_ERR_NOMEM. */
    tf_err (*decompress)(tf_codec *codec, tf_slice history, tf_slice in, uint8_t *out, size_t len);
    uint8_t room[TF_CODEC_MAX]; /* for the output of its users, who share it */
};

#endif
