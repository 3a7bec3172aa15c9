/* Frees the log segments that the index refers to (L31, L32). */
#include "node/store/index/db_care.h"
#include "node/store/index/db_internal.h"
#include "node/store/log/log_reader.h"

#define SPARSE 12u       /* sixteenths: a segment with no more live bytes is worth copying */
#define SPARSE_TIGHT 15u /* the same while disk space is tight */
#define SPARSE_LEFT 2u   /* so many are left alone, because retention is usually about to empty them */
#define ABSORB_BYTES (4u << 20)

typedef struct victim {
    uint64_t number;
    uint64_t live;
} victim;

tf_err tf_db_segment_find(tf_db *db, uint64_t segment)
{
    uint64_t value = 0;
    tf_err err = tf_db_value(db, TF_DB_SEGMENT_GET, TF_DB_ARGS(segment), &value);
    err = err == TF_ERR_CLOSED ? tf_db_value(db, TF_DB_REF_IN, TF_DB_ARGS(segment), &value) : err;
    return err == TF_ERR_DAMAGED ? TF_OK : err;
}

uint64_t tf_db_segment_live_max(tf_db *db)
{
    uint64_t live = 0;
    tf_err err = tf_db_value(db, TF_DB_SEGMENTS_LIVE_MAX, TF_DB_ARGS(0), &live);
    return err == TF_OK && live <= TF_LOG_SEGMENT_SIZE_MAX ? live : 0;
}

/* With `only`, *lsn becomes the last LSN of that kept segment. Without, it becomes 0 if the log has it. */
static tf_err survey(const tf_db *db, const tf_files *files, uint64_t only, uint64_t *lsn)
{
    tf_log_reader *reader = NULL;
    const tf_log_reader_config config = {.files = *files, .mem = db->mem, .live = true, .only = only};
    tf_err err = tf_log_reader_new(&reader, &config, NULL);
    const tf_log_contents found = err == TF_OK ? tf_log_reader_contents(reader) : (tf_log_contents){0};
    for (size_t i = 0; i < found.count; i++) {
        const tf_log_file *file = &found.files[i];
        *lsn = only != 0 ? file->last : file->first != 0 && file->first <= *lsn && *lsn <= file->last ? 0 : *lsn;
    }
    tf_log_reader_free(reader);
    *lsn = err == TF_ERR_AGAIN ? 0 : *lsn; /* a running relay has removed a file */
    return err == TF_ERR_AGAIN ? TF_OK : err;
}

/* An old index does not know the segments that followed, nor the end of the last one that it refers to. Only these are
 * read. */
static tf_err audit_one(tf_db *db, const tf_files *files, uint64_t number, uint64_t newest, char why[TF_WHY_MAX])
{
    tf_file *file = NULL;
    uint64_t last = 0;
    tf_err err = tf_log_file_find(files, number, &file, why);
    tf_files_close(files, file);
    if (err != TF_OK) {
        return err == TF_ERR_CLOSED ? TF_OK : err;
    }
    if (number == newest || tf_db_segment_find(db, number) == TF_ERR_CLOSED) {
        err = survey(db, files, number, &last);
    }
    if (err == TF_OK && last > db->applied) { /* a group that failed there is in the log again (L12) */
        err = survey(db, files, 0, &last);
        err = err == TF_OK ? tf_db_state_load(db) : err;
    }
    if (err == TF_OK && last > db->applied) {
        tf_file_name name;
        tf_log_kept_name(number, &name);
        (void)tf_why(why, "%s is newer than the index", name.text);
        return TF_ERR_DAMAGED;
    }
    return err;
}

/* The folder is listed before the index is read, so this also holds while a relay is running. */
tf_err tf_db_segments_audit(tf_db *db, const tf_files *files, char why[TF_WHY_MAX])
{
    tf_file_name *names = NULL;
    size_t count = 0;
    size_t room = 0;
    uint64_t number = 0;
    uint64_t newest = 0;
    tf_err err = tf_log_list(files, db->mem, &names, &count, &room);
    err = err == TF_OK ? tf_db_state_load(db) : err;
    if (err == TF_OK && tf_db_value(db, TF_DB_REF_NEWEST, TF_DB_ARGS(0), &newest) == TF_ERR_NOMEM) {
        err = TF_ERR_NOMEM;
    }
    count = err == TF_OK ? count : 0;
    for (size_t i = 0; i < count && (err == TF_OK || err == TF_ERR_IO); i++) {
        tf_err found = tf_log_kept_number(names[i].text, &number) ? audit_one(db, files, number, newest, why) : TF_OK;
        err = found == TF_OK ? err : found;
    }
    tf_free(db->mem, names, room * sizeof(*names));
    return err;
}

static bool has_left_log(const tf_db *db, uint64_t number)
{
    tf_file *file = NULL;
    tf_err err = tf_log_file_open(&(tf_log_files){.files = *db->files}, number, TF_FILE_READ, &file);
    tf_files_close(db->files, file);
    return err == TF_ERR_CLOSED;
}

/* The kept segment with the fewest live bytes. TF_ERR_CLOSED: none is worth freeing. */
static tf_err choose(tf_db *db, victim *out)
{
    sqlite3_stmt *stmt = NULL;
    unsigned count = 0;
    tf_err err = tf_db_query(db, TF_DB_SEGMENTS_SPARSE, TF_DB_ARGS(db->is_tight ? SPARSE_TIGHT : SPARSE), &stmt);
    for (; err == TF_OK; err = tf_db_row(db, stmt)) {
        victim row = {tf_db_u64(stmt, 0), tf_db_u64(stmt, 1)};
        if (!has_left_log(db, row.number)) {
            continue;
        }
        if (count++ == 0) {
            *out = row;
        }
        if (row.live == 0 || db->is_tight || count > SPARSE_LEFT) {
            tf_db_end(stmt);
            break;
        }
    }
    return err;
}

/* A checkpoint is complete only if no reader, in any process, has an older snapshot. */
static tf_err delete_segment(tf_db *db, uint64_t number)
{
    const tf_files *files = db->files;
    tf_file_name name;
    int frames = 0;
    int copied = 0;
    int code = sqlite3_wal_checkpoint_v2(db->sqlite, "main", SQLITE_CHECKPOINT_PASSIVE, &frames, &copied);
    if (code != SQLITE_OK || copied != frames) {
        return code != SQLITE_OK ? tf_db_fail(db, code) : TF_ERR_AGAIN;
    }
    tf_log_kept_name(number, &name);
    tf_err err = files->table->remove(files->ctx, name.text);
    err = err == TF_OK || err == TF_ERR_CLOSED ? files->table->sync_dir(files->ctx, TF_LOG_FOLDER) : err;
    return err == TF_OK ? tf_db_change(db, TF_DB_SEGMENT_DROP, TF_DB_ARGS(number)) : err;
}

/* A segment with a damaged block or a wrong count is marked, and stays until it is trimmed or repaired. */
static tf_err copy_out(tf_db *db, uint64_t number, size_t bytes_max)
{
    uint64_t id = 0;
    tf_err err = TF_OK;
    for (size_t bytes = 0; bytes < bytes_max && err == TF_OK;) {
        err = tf_db_value(db, TF_DB_REF_IN, TF_DB_ARGS(number), &id);
        if (err == TF_ERR_CLOSED && bytes > 0) {
            return TF_OK;
        }
        err = err == TF_OK ? tf_db_data_absorb(db, id, false, &bytes) : err;
    }
    return err == TF_ERR_CLOSED ? tf_db_change(db, TF_DB_SEGMENT_DAMAGED, TF_DB_ARGS(number)) : err;
}

tf_err tf_db_segments_collect(tf_db *db, unsigned budget)
{
    victim v = {0};
    uint64_t value = 0;
    tf_err err = choose(db, &v);
    if (err != TF_OK) {
        return err;
    }
    if (v.live == 0 && tf_db_value(db, TF_DB_REF_IN, TF_DB_ARGS(v.number), &value) == TF_ERR_CLOSED) {
        return delete_segment(db, v.number);
    }
    if (tf_db_value(db, TF_DB_CHANNEL_TRIMMED, TF_DB_ARGS(0), &value) == TF_OK ||
        tf_db_value(db, TF_DB_EXPIRY_FROM, TF_DB_ARGS(0), &value) == TF_OK) {
        return TF_ERR_CLOSED; /* tf_db_collect goes first, so that no trimmed block is copied */
    }
    err = db->files->table->free_bytes(db->files->ctx, &value);
    if (err == TF_OK && (db->has_old_wal || value < v.live + db->checkpoint_bytes / 2)) {
        return TF_ERR_FULL; /* a partial copy would only use up space */
    }
    err = err == TF_OK ? tf_db_begin(db, true) : err;
    return err == TF_OK ? tf_db_finish(db, copy_out(db, v.number, (size_t)budget * TF_DB_BLOCK_BYTES)) : err;
}

/* *id: the last reference that was tried; 0 at the start, and again at the end. */
static tf_err absorb_some(tf_db *db, uint64_t *id)
{
    tf_err err = TF_OK;
    for (size_t bytes = 0; bytes < ABSORB_BYTES && err == TF_OK;) {
        uint64_t after = *id;
        err = tf_db_value(db, TF_DB_REF_NEXT, TF_DB_ARGS(after), id);
        if (err == TF_ERR_CLOSED) {
            *id = 0;
            err = tf_db_change(db, TF_DB_REFS_CLEAR, TF_DB_ARGS(0));
            return err == TF_OK ? tf_db_change(db, TF_DB_SEGMENTS_CLEAR, TF_DB_ARGS(0)) : err;
        }
        if (err == TF_OK) {
            err = *id > after ? tf_db_data_absorb(db, *id, true, &bytes) : TF_ERR_DAMAGED;
        }
        err = err == TF_ERR_CLOSED ? TF_OK : err;
    }
    return err;
}

tf_err tf_db_absorb(tf_db *db)
{
    uint64_t id = 0;
    tf_err err = TF_OK;
    do {
        err = tf_db_begin(db, true);
        err = err == TF_OK ? tf_db_finish(db, absorb_some(db, &id)) : err;
    } while (err == TF_OK && id != 0);
    db->files = NULL;
    return err;
}
