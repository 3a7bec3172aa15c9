/* The codec for compress=yes, on libzstd. All connections of a node share one, which takes less than 1 MiB. */
#ifndef TF_NODE_SYS_ZSTD_CODEC_H
#define TF_NODE_SYS_ZSTD_CODEC_H

#include "node/base/codec.h"

/* TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_zstd_codec_new(tf_codec **out, const tf_mem *mem);
/* NULL is fine. */
void tf_zstd_codec_free(tf_codec *codec);

#endif
