#include "node/store/index/db_ref.h"

#include "node/store/index/db_bytes.h"
#include "node/store/log/record.h"

#define OFFSET_END (1u << 30)

bool tf_db_ref_add(tf_db_ref *ref, const tf_log_place *record)
{
    tf_db_extent *last = ref->count == 0 ? NULL : &ref->extents[ref->extent_count - 1];
    if (last != NULL && (record->segment != ref->segment || record->offset < last->end ||
                         ref->count == TF_DB_BLOCK_MESSAGES || ref->bytes + record->size > TF_DB_BLOCK_BYTES)) {
        return false;
    }
    if (last == NULL || last->end != record->offset) {
        last = &ref->extents[ref->extent_count++];
        last->start = record->offset;
    }
    last->end = record->offset + record->size;
    ref->segment = record->segment;
    ref->key = record->key;
    ref->bytes += record->size;
    ref->count++;
    return true;
}

size_t tf_db_ref_write(const tf_db_ref *ref, uint8_t out[TF_DB_REF_BYTES])
{
    tf_writer w;
    tf_wr_init(&w, out, TF_DB_REF_BYTES);
    tf_wr_u8(&w, TF_DB_REF_VERSION);
    tf_wr_u64(&w, ref->channel);
    tf_wr_u64(&w, ref->first);
    tf_wr_u32(&w, ref->count);
    tf_wr_u64(&w, ref->segment);
    tf_wr_u64(&w, ref->key);
    for (size_t i = 0; i < ref->extent_count; i++) {
        tf_wr_var(&w, ref->extents[i].start - (i == 0 ? 0 : ref->extents[i - 1].end));
        tf_wr_var(&w, ref->extents[i].end - ref->extents[i].start);
    }
    return tf_db_seal(&w);
}

bool tf_db_ref_read(tf_slice bytes, tf_db_ref *out)
{
    tf_reader r;
    if (!tf_db_unseal(bytes, TF_DB_REF_VERSION, &r)) {
        return false;
    }
    out->channel = tf_rd_u64(&r);
    out->first = tf_rd_u64(&r);
    out->count = tf_rd_u32(&r);
    out->segment = tf_rd_u64(&r);
    out->key = tf_rd_u64(&r);
    out->bytes = 0;
    out->extent_count = 0;
    bool valid = out->count <= TF_DB_BLOCK_MESSAGES && out->first >= 1 && out->first <= INT64_MAX;
    for (uint32_t end = 0; valid && out->extent_count < out->count && tf_rd_left(&r) > 0;) {
        uint32_t start = end + (uint32_t)tf_rd_len(&r, OFFSET_END);
        end = start + (uint32_t)tf_rd_len(&r, TF_RECORD_MAX);
        out->extents[out->extent_count++] = (tf_db_extent){start, end};
        out->bytes += end - start;
        valid = start < end && end < OFFSET_END && (out->count == 1 || out->bytes <= TF_DB_BLOCK_BYTES);
    }
    return valid && out->bytes > 0 && tf_rd_end(&r) == TF_OK;
}
