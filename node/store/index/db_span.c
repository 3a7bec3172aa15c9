#include "node/store/index/db_span.h"

#include "node/store/index/db_bytes.h"

#define VERSION 1u

bool tf_db_span_add(tf_db_span *span, uint64_t counter, const tf_store_key *key)
{
    if (span->count == TF_DB_SPAN_KEYS || (counter | key->seq | (uint64_t)key->timestamp_ms) >> 62 != 0) {
        return false;
    }
    const tf_store_key *last = span->count == 0 ? NULL : &span->keys[span->count - 1];
    if (last != NULL && (counter <= span->counters[span->count - 1] || key->epoch != last->epoch ||
                         key->seq < last->seq || key->timestamp_ms < last->timestamp_ms)) {
        return false;
    }
    span->counters[span->count] = counter;
    span->keys[span->count++] = *key;
    return true;
}

size_t tf_db_span_write(const tf_db_span *span, uint8_t out[TF_DB_SPAN_BYTES])
{
    tf_store_key last = {0};
    tf_writer w;
    tf_wr_init(&w, out, TF_DB_SPAN_BYTES);
    tf_wr_u8(&w, VERSION);
    tf_wr_u64(&w, span->series.channel);
    tf_wr_bytes(&w, tf_slice_of(span->series.origin.bytes, TF_NODE_ID_LEN));
    tf_wr_u64(&w, span->series.instance);
    tf_wr_u64(&w, span->keys[0].epoch);
    for (size_t i = 0; i < span->count; i++) {
        tf_wr_var(&w, span->counters[i] - (i == 0 ? 0 : span->counters[i - 1]));
        tf_wr_var(&w, span->keys[i].seq - last.seq);
        tf_wr_var(&w, (uint64_t)(span->keys[i].timestamp_ms - last.timestamp_ms));
        tf_wr_u64(&w, span->keys[i].digest);
        last = span->keys[i];
    }
    return tf_db_seal(&w);
}

tf_err tf_db_span_read(tf_slice bytes, tf_db_span *out)
{
    tf_reader r;
    if (!tf_db_unseal(bytes, VERSION, &r)) {
        return TF_ERR_DAMAGED;
    }
    out->series.channel = tf_rd_u64(&r);
    tf_slice origin = tf_rd_bytes(&r, TF_NODE_ID_LEN);
    out->series.instance = tf_rd_u64(&r);
    out->count = 0;
    tf_store_key key = {.epoch = tf_rd_u64(&r)};
    for (uint64_t counter = 0; tf_rd_left(&r) > 0;) {
        counter += tf_rd_var(&r);
        key.seq += tf_rd_var(&r);
        key.timestamp_ms += (int64_t)tf_rd_var(&r);
        key.digest = tf_rd_u64(&r);
        if (!tf_db_span_add(out, counter, &key)) {
            return TF_ERR_DAMAGED;
        }
    }
    if (out->count == 0 || tf_rd_end(&r) != TF_OK) {
        return TF_ERR_DAMAGED;
    }
    memcpy(out->series.origin.bytes, origin.data, TF_NODE_ID_LEN);
    return TF_OK;
}
