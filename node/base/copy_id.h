/* The client id of a retained MQTT message that was appended to its channel again, so that retention does not take it from
 * a bridge (MQTT's trim_keeper.h). It names the message that was copied, and the time of the first publish. Pure. */
#ifndef TF_NODE_BASE_COPY_ID_H
#define TF_NODE_BASE_COPY_ID_H

#include "node/base/bridge_id.h"
#include "node/base/name.h"
#include "proto/wire.h"

#define TF_COPY_ID_PREFIX "twofold-retained~"
#define TF_COPY_ID_PREFIX_LEN (sizeof(TF_COPY_ID_PREFIX) - 1)
#define TF_COPY_ID_CORRECTS ((uint64_t)1 << 63) /* in the time */

/* `corrects`: it follows the copy of an older value of its topic, so even a reader that has the original needs it. */
static inline size_t tf_copy_id_make(tf_bridge_source source, bool corrects, uint8_t out[TF_CLIENT_ID_MAX])
{
    uint8_t numbers[TF_CLIENT_ID_MAX];
    const size_t len = tf_client_id_make(source.time_ms | (corrects ? TF_COPY_ID_CORRECTS : 0), source.seq, numbers);
    memcpy(out, TF_COPY_ID_PREFIX, TF_COPY_ID_PREFIX_LEN);
    memcpy(out + TF_COPY_ID_PREFIX_LEN, numbers, len);
    return TF_COPY_ID_PREFIX_LEN + len;
}

/* All zero if the id does not have that form. */
static inline tf_bridge_source tf_copy_id_read(tf_slice id)
{
    tf_bridge_source source = {0};
    if (id.len <= TF_COPY_ID_PREFIX_LEN || memcmp(id.data, TF_COPY_ID_PREFIX, TF_COPY_ID_PREFIX_LEN) != 0) {
        return source;
    }
    const tf_slice numbers = tf_slice_of(id.data + TF_COPY_ID_PREFIX_LEN, id.len - TF_COPY_ID_PREFIX_LEN);
    return tf_client_id_split(numbers, &source.time_ms, &source.seq) ? source : (tf_bridge_source){0};
}

static inline bool tf_copy_id_matches(tf_slice id)
{
    return tf_copy_id_read(id).seq != 0;
}

/* The seq of the message that makes this one needless. 0: there is none. */
static inline uint64_t tf_copy_id_original(tf_slice id)
{
    const tf_bridge_source source = tf_copy_id_read(id);
    return (source.time_ms & TF_COPY_ID_CORRECTS) == 0 ? source.seq : 0;
}

/* The time of the first publish if the message is a copy, or else `time_ms`. */
static inline uint64_t tf_copy_id_time(tf_slice id, uint64_t time_ms)
{
    const tf_bridge_source source = tf_copy_id_read(id);
    return source.seq != 0 ? source.time_ms & ~TF_COPY_ID_CORRECTS : time_ms;
}

/* A copy is stored and mirrored with its metadata inside this object. Readers get the original metadata. */
#define TF_COPY_WRAPPER "{\"topic\":\"\",\"copy\":"
#define TF_COPY_WRAPPER_LEN (sizeof(TF_COPY_WRAPPER) - 1)

/* Returns `meta` itself if the message is not a copy, or would become too large. */
static inline tf_slice tf_copy_wrap(tf_slice id, tf_slice meta, size_t body_len, uint8_t room[TF_META_MAX])
{
    if (!tf_copy_id_matches(id)) {
        return meta;
    }
    tf_writer w;
    tf_wr_init(&w, room, TF_META_MAX);
    tf_wr_bytes(&w, tf_slice_str(TF_COPY_WRAPPER));
    tf_wr_bytes(&w, meta);
    tf_wr_u8(&w, '}');
    const bool fits = tf_wr_ok(&w) && TF_SEND_FITS(body_len, tf_wr_len(&w), TF_BODY_MAX);
    return fits ? tf_slice_of(room, tf_wr_len(&w)) : meta;
}

static inline tf_slice tf_copy_unwrap(tf_slice id, tf_slice meta)
{
    const bool has_wrapper =
        meta.len > TF_COPY_WRAPPER_LEN && memcmp(meta.data, TF_COPY_WRAPPER, TF_COPY_WRAPPER_LEN) == 0;
    if (!has_wrapper || !tf_copy_id_matches(id)) {
        return meta;
    }
    return tf_slice_of(meta.data + TF_COPY_WRAPPER_LEN, meta.len - TF_COPY_WRAPPER_LEN - 1);
}

#endif
