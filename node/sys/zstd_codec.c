#include "node/sys/zstd_codec.h"

#include <zstd.h>
#include <zstd_errors.h>

#include "node/base/list.h"

/* Noisy digits are cheaper as literals than as short matches, so these settings beat levels 2 to 4 on telemetry. */
#define LEVEL 1
#define MIN_MATCH 6

typedef struct zstd_codec {
    const tf_mem *mem;
    ZSTD_CCtx *compressor;
    ZSTD_DCtx *decompressor;
    tf_codec table;
} zstd_codec;

static size_t compress(tf_codec *codec, tf_slice history, tf_slice in, uint8_t *out, size_t cap)
{
    ZSTD_CCtx *context = TF_CONTAINER(codec, zstd_codec, table)->compressor;
    if (ZSTD_isError(ZSTD_CCtx_reset(context, ZSTD_reset_session_only)) ||
        ZSTD_isError(ZSTD_CCtx_refPrefix(context, history.data, history.len))) {
        return 0;
    }
    size_t len = ZSTD_compress2(context, out, cap, in.data, in.len);
    return ZSTD_isError(len) ? 0 : len;
}

/* The library also takes skippable frames, several frames, and legacy formats, whose decoders allocate memory. */
static bool is_one_frame(tf_slice in)
{
    static const uint8_t magic[] = {0x28, 0xb5, 0x2f, 0xfd};
    return in.len > sizeof(magic) && memcmp(in.data, magic, sizeof(magic)) == 0 &&
           ZSTD_findFrameCompressedSize(in.data, in.len) == in.len;
}

/* A single call uses `out` as its window, so no field of the frame decides an allocation. */
static tf_err decompress(tf_codec *codec, tf_slice history, tf_slice in, uint8_t *out, size_t len)
{
    ZSTD_DCtx *context = TF_CONTAINER(codec, zstd_codec, table)->decompressor;
    if (!is_one_frame(in)) {
        return TF_ERR_PEER_SYNTAX;
    }
    size_t result = ZSTD_DCtx_refPrefix(context, history.data, history.len);
    if (!ZSTD_isError(result)) {
        result = ZSTD_decompressDCtx(context, out, len, in.data, in.len);
    }
    if (ZSTD_getErrorCode(result) == ZSTD_error_memory_allocation) {
        return TF_ERR_NOMEM;
    }
    return result == len ? TF_OK : TF_ERR_PEER_SYNTAX;
}

static bool set(ZSTD_CCtx *context, ZSTD_cParameter parameter, int value)
{
    return !ZSTD_isError(ZSTD_CCtx_setParameter(context, parameter, value));
}

tf_err tf_zstd_codec_new(tf_codec **out, const tf_mem *mem)
{
    zstd_codec *z = tf_alloc(mem, sizeof(*z));
    if (z == NULL) {
        return TF_ERR_NOMEM;
    }
    z->mem = mem;
    z->compressor = ZSTD_createCCtx();
    z->decompressor = ZSTD_createDCtx();
    z->table.compress = compress;
    z->table.decompress = decompress;
    if (z->compressor == NULL || z->decompressor == NULL || !set(z->compressor, ZSTD_c_compressionLevel, LEVEL) ||
        !set(z->compressor, ZSTD_c_minMatch, MIN_MATCH)) {
        tf_zstd_codec_free(&z->table);
        return TF_ERR_NOMEM;
    }
    *out = &z->table;
    return TF_OK;
}

void tf_zstd_codec_free(tf_codec *codec)
{
    if (codec == NULL) {
        return;
    }
    zstd_codec *z = TF_CONTAINER(codec, zstd_codec, table);
    (void)ZSTD_freeCCtx(z->compressor);
    (void)ZSTD_freeDCtx(z->decompressor);
    tf_free(z->mem, z, sizeof(*z));
}
