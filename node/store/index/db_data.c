/* The rows of block_data: blocks that hold their messages, and references to messages in log segments. */
#include <errno.h>

#include "node/store/index/db_internal.h"

#define NEAR_BYTES 4096u        /* extents this close together are read with one call, */
#define READ_BYTES (256u << 10) /* up to this size */

static tf_err put(tf_db *db, tf_slice bytes, uint64_t *id)
{
    tf_err err = tf_db_change(db, TF_DB_DATA_PUT, (tf_db_args){.blobs = {&bytes}});
    *id = (uint64_t)sqlite3_last_insert_rowid(db->sqlite);
    return err;
}

tf_err tf_db_data_put(tf_db *db, uint64_t *id, size_t *len)
{
    tf_slice bytes = tf_db_block_writer_end(&db->writer);
    *len = bytes.len;
    return put(db, bytes, id);
}

tf_err tf_db_data_put_ref(tf_db *db, const tf_db_ref *ref, uint32_t segment_size, uint64_t *id)
{
    uint8_t bytes[TF_DB_REF_BYTES];
    tf_err err = put(db, tf_slice_of(bytes, tf_db_ref_write(ref, bytes)), id);
    err = err == TF_OK ? tf_db_change(db, TF_DB_REF_PUT, TF_DB_ARGS(*id, ref->segment, ref->bytes)) : err;
    return err == TF_OK ? tf_db_change(db, TF_DB_SEGMENT_ADD, TF_DB_ARGS(ref->segment, segment_size, ref->bytes)) : err;
}

tf_err tf_db_data_drop(tf_db *db, uint64_t id)
{
    uint64_t segment = 0;
    uint64_t bytes = 0;
    tf_err err = tf_db_get(db, TF_DB_REF_GET, TF_DB_ARGS(id), TF_DB_INTO(&segment, &bytes));
    if (err == TF_OK) {
        err = tf_db_change(db, TF_DB_SEGMENT_SUBTRACT, TF_DB_ARGS(segment, bytes));
        err = err == TF_OK ? tf_db_change(db, TF_DB_REF_DROP, TF_DB_ARGS(id)) : err;
    }
    return err == TF_OK || err == TF_ERR_CLOSED ? tf_db_change(db, TF_DB_DATA_DROP, TF_DB_ARGS(id)) : err;
}

/* Appends the extent *at and those near it to the *len bytes in db->buffer, and moves *at past them. */
static tf_err read_extents(tf_db *db, tf_file *file, const tf_db_extent **at, const tf_db_extent *end, size_t *len)
{
    const tf_db_extent *last = *at;
    uint32_t start = last->start;
    size_t got = 0;
    while (last + 1 < end && last[1].start - last->end <= NEAR_BYTES && last[1].end - start <= READ_BYTES) {
        last++;
    }
    tf_err err = tf_db_buffer_room(db, *len + (last->end - start));
    if (err != TF_OK) {
        return err;
    }
    uint8_t *bytes = db->buffer + *len;
    err = tf_files_read(db->files, file, start, bytes, last->end - start, &got);
    if (err == TF_OK) {
        memset(bytes + got, 0, last->end - start - got);
    } else if (errno == EIO && db->vfs == NULL) { /* a bad sector is damage, as it is to SQLite's default VFS */
        (void)tf_log_file_read(db->files, file, start, bytes, last->end - start);
    } else {
        return err;
    }
    for (; *at <= last; ++*at) {
        size_t size = (*at)->end - (*at)->start;
        memmove(db->buffer + *len, bytes + ((*at)->start - start), size);
        *len += size;
    }
    return TF_OK;
}

void tf_db_data_close_segment(tf_db *db)
{
    if (db->segment != NULL) {
        tf_files_close(db->files, db->segment);
        db->segment = NULL;
    }
}

static tf_err open_segment(tf_db *db, uint64_t number)
{
    if (db->segment != NULL && db->segment_number == number) {
        return TF_OK;
    }
    tf_db_data_close_segment(db);
    db->segment_number = number;
    return db->files == NULL ? TF_ERR_CLOSED : tf_log_file_find(db->files, number, &db->segment, db->error);
}

/* Leaves *gap as it is if the segment is missing. */
static tf_err follow(tf_db *db, const tf_db_ref *ref, uint64_t seq, tf_db_block **out, tf_db_gap *gap)
{
    tf_err err = open_segment(db, ref->segment);
    if (err != TF_OK) {
        return err == TF_ERR_CLOSED ? TF_ERR_DAMAGED : err;
    }
    const tf_db_extent *end = ref->extents + ref->extent_count;
    size_t len = 0;
    for (const tf_db_extent *at = ref->extents; at < end && err == TF_OK;) {
        err = read_extents(db, db->segment, &at, end, &len);
    }
    if (!db->keeps_segment) {
        tf_db_data_close_segment(db);
    }
    if (err == TF_ERR_IO) {
        (void)tf_why(db->error, "log segment %016llx: %s", (unsigned long long)ref->segment, strerror(errno));
    }
    tf_store_damage lost = {ref->channel, gap->first, gap->last};
    err = err == TF_OK ? tf_db_block_read_records(out, db->mem, ref, tf_slice_of(db->buffer, len), seq, &lost) : err;
    if (err == TF_ERR_DAMAGED) {
        *gap = (tf_db_gap){lost.first, lost.last};
    }
    return err;
}

tf_err tf_db_data_load(tf_db *db, const tf_db_piece *piece, uint64_t seq, tf_db_block **out, tf_db_gap *gap)
{
    sqlite3_stmt *stmt = NULL;
    tf_db_ref ref;
    *gap = (tf_db_gap){piece->first, piece->first + piece->count - 1};
    tf_err err = tf_db_query(db, TF_DB_DATA_GET, TF_DB_ARGS(piece->id), &stmt);
    if (err == TF_OK) {
        tf_slice bytes = tf_db_bytes(stmt, 0);
        bool is_ref = tf_db_ref_read(bytes, &ref) && ref.channel == piece->channel && ref.first == piece->first &&
                      ref.count == piece->count;
        err = is_ref ? follow(db, &ref, seq, out, gap)
                     : tf_db_block_read(out, db->mem, piece->channel, piece->first, piece->count, bytes);
        tf_db_end(stmt);
    }
    return err == TF_ERR_CLOSED ? TF_ERR_DAMAGED : err;
}

/* Adds a row with a copy of the block, and frees the block. */
static tf_err copy_block(tf_db *db, tf_db_block *block, uint64_t *id, size_t *len)
{
    tf_stored message;
    tf_err err = TF_OK;
    tf_db_block_writer_start(&db->writer, tf_db_block_channel(block));
    for (uint64_t seq = tf_db_block_first(block); err == TF_OK && tf_db_block_message(block, seq, &message); seq++) {
        err = tf_db_block_writer_add(&db->writer, &message);
    }
    tf_db_block_free(block);
    return err == TF_OK ? tf_db_data_put(db, id, len) : err;
}

/* Replaces the block of a damaged reference by one for each readable or unreadable range. The latter have no data. */
static tf_err split(tf_db *db, const tf_db_ref *ref, uint64_t id)
{
    uint64_t time_last = 0;
    uint64_t bytes = 0;
    uint64_t data = 0;
    tf_db_into row = TF_DB_INTO(NULL, NULL, &time_last, &bytes, &data);
    tf_err err = tf_db_get(db, TF_DB_BLOCK_AT, TF_DB_ARGS(ref->channel, ref->first), row);
    err = err == TF_OK && data != id ? TF_ERR_CLOSED : err;
    err = err == TF_OK ? tf_db_blocks_drop(db, ref->channel, ref->first, id) : err;
    for (uint64_t seq = ref->first; err == TF_OK && seq < ref->first + ref->count;) {
        tf_db_block *block = NULL;
        tf_db_gap range = {seq, ref->first + ref->count - 1};
        uint64_t bytes_before = bytes;
        size_t len = 0;
        data = 0;
        err = follow(db, ref, seq, &block, &range);
        if (err == TF_OK) {
            range.last = tf_db_block_last(block);
            err = copy_block(db, block, &data, &len);
            bytes += db->writer.content;
        }
        tf_db_args part =
            TF_DB_ARGS(ref->channel, seq, range.last - seq + 1, time_last, time_last, bytes_before, len, data);
        err = err == TF_OK || err == TF_ERR_DAMAGED ? tf_db_change(db, TF_DB_BLOCK_PUT, part) : err;
        seq = range.last + 1;
    }
    return err;
}

tf_err tf_db_data_absorb(tf_db *db, uint64_t id, bool partly, size_t *bytes)
{
    sqlite3_stmt *stmt = NULL;
    tf_db_block *block = NULL;
    tf_db_gap gap = {0};
    tf_db_ref ref;
    uint64_t copy = 0;
    size_t len = 0;
    tf_err err = tf_db_query(db, TF_DB_DATA_GET, TF_DB_ARGS(id), &stmt);
    if (err == TF_OK) {
        err = tf_db_ref_read(tf_db_bytes(stmt, 0), &ref) ? TF_OK : TF_ERR_DAMAGED;
        tf_db_end(stmt);
    }
    if (err != TF_OK) {
        return err == TF_ERR_DAMAGED ? TF_ERR_CLOSED : err;
    }
    *bytes += ref.bytes;
    err = follow(db, &ref, ref.first, &block, &gap);
    if (err == TF_ERR_DAMAGED || (err == TF_OK && tf_db_block_last(block) + 1 != ref.first + ref.count)) {
        tf_db_block_free(block);
        return partly ? split(db, &ref, id) : TF_ERR_CLOSED;
    }
    err = err == TF_OK ? copy_block(db, block, &copy, &len) : err;
    err = err == TF_OK ? tf_db_change(db, TF_DB_BLOCK_MOVE, TF_DB_ARGS(ref.channel, ref.first, id, len, copy)) : err;
    return err == TF_OK ? tf_db_data_drop(db, id) : err;
}
