#include "node/store/index/db.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "node/store/index/db_internal.h"
#include "node/store/index/db_schema.h"
#include "node/sys/keyfile.h"

static const char *const sql_texts[TF_DB_SQL_COUNT] = {
#define X(name, text) text,
    TF_DB_SQL_MAP(X)
#undef X
};

/* -- errors -------------------------------------------------------------------------------------------------------- */

static bool is_no_room(const tf_db *db)
{
    int code = sqlite3_system_errno(db->sqlite);
    return code == ENOSPC || code == EDQUOT || code == EFBIG;
}

tf_err tf_db_fail(tf_db *db, int code)
{
    (void)snprintf(db->error, sizeof(db->error), "%s (%d)", sqlite3_errmsg(db->sqlite),
                   sqlite3_extended_errcode(db->sqlite));
    switch (code & 0xff) {
    case SQLITE_FULL:
        return TF_ERR_FULL;
    case SQLITE_IOERR:
        if (code == SQLITE_IOERR_CORRUPTFS) { /* a bad sector, which SQLite reports as SQLITE_CORRUPT in most places */
            return TF_ERR_DAMAGED;
        }
        return (code == SQLITE_IOERR_NOMEM) ? TF_ERR_NOMEM : is_no_room(db) ? TF_ERR_FULL : TF_ERR_IO;
    case SQLITE_NOMEM:
        return TF_ERR_NOMEM;
    case SQLITE_BUSY:
    case SQLITE_LOCKED:
        return TF_ERR_AGAIN;
    case SQLITE_CORRUPT:
    case SQLITE_NOTADB:
    case SQLITE_CONSTRAINT: /* the ops do not fit what is there */
    case SQLITE_ERROR:      /* a table is not what it was */
    case SQLITE_MISMATCH:
    case SQLITE_TOOBIG:
        return TF_ERR_DAMAGED;
    default:
        return TF_ERR_IO;
    }
}

const char *tf_db_error_text(const tf_db *db)
{
    return db->error;
}

/* -- statements ---------------------------------------------------------------------------------------------------- */

void tf_db_end(sqlite3_stmt *stmt)
{
    (void)sqlite3_reset(stmt); /* tells again what the last step told */
    (void)sqlite3_clear_bindings(stmt);
}

tf_err tf_db_row(tf_db *db, sqlite3_stmt *stmt)
{
    int code = sqlite3_step(stmt);
    if (code == SQLITE_ROW) {
        return TF_OK;
    }
    tf_err err = code == SQLITE_DONE ? TF_ERR_CLOSED : tf_db_fail(db, sqlite3_extended_errcode(db->sqlite));
    tf_db_end(stmt);
    return err;
}

static void bind_args(sqlite3_stmt *stmt, const tf_db_args *args)
{
    int blobs = (args->blobs[0] != NULL) + (args->blobs[1] != NULL);
    int numbers = sqlite3_bind_parameter_count(stmt) - blobs;
    int code = SQLITE_OK;
    TF_ASSERT((size_t)numbers <= sizeof(args->numbers) / sizeof(args->numbers[0]));
    for (int i = 0; i < numbers; i++) {
        code |= sqlite3_bind_int64(stmt, i + 1, (int64_t)args->numbers[i]);
    }
    for (int i = 0; i < blobs; i++) {
        const void *data = args->blobs[i]->len == 0 ? (const void *)"" : args->blobs[i]->data;
        code |= sqlite3_bind_blob64(stmt, numbers + i + 1, data, args->blobs[i]->len, SQLITE_STATIC);
    }
    TF_ASSERT(code == SQLITE_OK);
}

tf_err tf_db_query(tf_db *db, tf_db_sql which, tf_db_args args, sqlite3_stmt **out)
{
    sqlite3_stmt **stmt = &db->stmts[which];
    if (*stmt == NULL) {
        int code = sqlite3_prepare_v3(db->sqlite, sql_texts[which], -1, SQLITE_PREPARE_PERSISTENT, stmt, NULL);
        if (code != SQLITE_OK) {
            return tf_db_fail(db, code);
        }
    }
    *out = *stmt;
    bind_args(*stmt, &args);
    return tf_db_row(db, *stmt);
}

tf_err tf_db_get(tf_db *db, tf_db_sql which, tf_db_args args, tf_db_into into)
{
    sqlite3_stmt *stmt = NULL;
    tf_err err = tf_db_query(db, which, args, &stmt);
    if (err != TF_OK) {
        return err;
    }
    for (size_t i = 0; i < sizeof(into.columns) / sizeof(into.columns[0]); i++) {
        if (into.columns[i] != NULL) {
            *into.columns[i] = tf_db_u64(stmt, (int)i);
        }
    }
    tf_db_end(stmt);
    return TF_OK;
}

tf_err tf_db_value(tf_db *db, tf_db_sql which, tf_db_args args, uint64_t *out)
{
    return tf_db_get(db, which, args, TF_DB_INTO(out));
}

tf_err tf_db_change(tf_db *db, tf_db_sql which, tf_db_args args)
{
    sqlite3_stmt *stmt = NULL;
    tf_err err = tf_db_query(db, which, args, &stmt);
    while (err == TF_OK) { /* incremental_vacuum frees one page per step */
        err = tf_db_row(db, stmt);
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

uint64_t tf_db_u64(sqlite3_stmt *stmt, int column)
{
    return (uint64_t)sqlite3_column_int64(stmt, column);
}

tf_slice tf_db_bytes(sqlite3_stmt *stmt, int column)
{
    const void *data = sqlite3_column_blob(stmt, column);
    int len = sqlite3_column_bytes(stmt, column);
    return tf_slice_of(data, data == NULL ? 0 : (size_t)len);
}

tf_err tf_db_begin(tf_db *db, bool write)
{
    TF_ASSERT(db->depth == 0 || !write);
    tf_err err = db->depth > 0 ? TF_OK : tf_db_schema_refresh(db);
    if (err == TF_OK && db->depth == 0) {
        err = tf_db_change(db, write ? TF_DB_BEGIN_WRITE : TF_DB_BEGIN_READ, TF_DB_ARGS(0));
    }
    db->is_writing = db->depth == 0 ? write : db->is_writing;
    db->depth += err == TF_OK ? 1u : 0u;
    return err;
}

tf_err tf_db_finish(tf_db *db, tf_err err)
{
    bool is_read = false;
    TF_ASSERT(db->depth > 0);
    if (--db->depth > 0) {
        return err;
    }
    if (err == TF_OK) {
        err = tf_db_change(db, TF_DB_COMMIT, TF_DB_ARGS(0));
        is_read = err == TF_ERR_DAMAGED && !db->is_writing; /* SQLite commits nothing after it has met damage */
    }
    if (err != TF_OK && sqlite3_get_autocommit(db->sqlite) == 0) {
        char kept[sizeof(db->error)];
        memcpy(kept, db->error, sizeof(kept));
        tf_err undone = tf_db_change(db, TF_DB_ROLLBACK, TF_DB_ARGS(0));
        (void)undone; /* what could not be rolled back is, when the file is opened again */
        memcpy(db->error, kept, sizeof(kept));
    }
    return is_read ? TF_OK : err;
}

/* -- memory -------------------------------------------------------------------------------------------------------- */

void tf_db_sort(void *array, size_t count, size_t size, int (*compare)(const void *, const void *))
{
    const uint8_t *items = array;
    for (size_t i = 1; i < count; i++) {
        if (compare(items + (i - 1) * size, items + i * size) > 0) {
            qsort(array, count, size, compare);
            return;
        }
    }
}

tf_err tf_db_buffer_room(tf_db *db, size_t size)
{
    uint8_t *buffer = tf_db_grow(db->mem, db->buffer, &db->buffer_capacity, size, 1);
    if (buffer == NULL) {
        return TF_ERR_NOMEM;
    }
    db->buffer = buffer;
    return TF_OK;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

/* What of a hostile or damaged file could make SQLite work for longer or take more than we ever ask of it. */
static void set_limits(sqlite3 *sqlite)
{
    static const int limits[][2] = {
        {SQLITE_LIMIT_LENGTH, 4 << 20},    {SQLITE_LIMIT_SQL_LENGTH, 1 << 16}, {SQLITE_LIMIT_COLUMN, 32},
        {SQLITE_LIMIT_EXPR_DEPTH, 32},     {SQLITE_LIMIT_COMPOUND_SELECT, 4},  {SQLITE_LIMIT_FUNCTION_ARG, 8},
        {SQLITE_LIMIT_ATTACHED, 1},        {SQLITE_LIMIT_VARIABLE_NUMBER, 16}, {SQLITE_LIMIT_TRIGGER_DEPTH, 1},
        {SQLITE_LIMIT_WORKER_THREADS, 0},
    };
    for (size_t i = 0; i < sizeof(limits) / sizeof(*limits); i++) {
        (void)sqlite3_limit(sqlite, limits[i][0], limits[i][1]);
    }
    (void)sqlite3_db_config(sqlite, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);
    (void)sqlite3_db_config(sqlite, SQLITE_DBCONFIG_TRUSTED_SCHEMA, 0, NULL);
    (void)sqlite3_db_config(sqlite, SQLITE_DBCONFIG_ENABLE_TRIGGER, 0, NULL);
    (void)sqlite3_db_config(sqlite, SQLITE_DBCONFIG_ENABLE_VIEW, 0, NULL);
    (void)sqlite3_extended_result_codes(sqlite, 1);
    (void)sqlite3_busy_timeout(sqlite, TF_DB_BUSY_MS);
}

/* On a read-only file system SQLite cannot create its -wal and -shm files. Without a -wal file the database is complete,
 * and can be opened as immutable. Returns the URI for that, to be freed with sqlite3_free, or NULL. */
static char *immutable_uri(const tf_db_config *config)
{
    struct statvfs disk;
    char wal[TF_PATH_MAX + 64];
    (void)snprintf(wal, sizeof(wal), "%s-wal", config->path);
    if (!config->read_only || config->vfs != NULL || statvfs(config->path, &disk) != 0 ||
        (disk.f_flag & ST_RDONLY) == 0 || access(wal, F_OK) == 0) {
        return NULL;
    }
    sqlite3_str *uri = sqlite3_str_new(NULL);
    sqlite3_str_appendall(uri, "file:");
    for (const char *at = config->path; *at != '\0'; at++) {
        sqlite3_str_appendf(uri, "%%%02x", (unsigned char)*at);
    }
    sqlite3_str_appendall(uri, "?immutable=1");
    return sqlite3_str_finish(uri);
}

/* SQLite would take an empty file for a new database, and delete its write-ahead log. */
static tf_err refuse_empty(tf_db *db)
{
    sqlite3_file *file = NULL;
    sqlite3_int64 size = 0;
    if (sqlite3_file_control(db->sqlite, NULL, SQLITE_FCNTL_FILE_POINTER, &file) == SQLITE_OK &&
        file->pMethods->xFileSize(file, &size) == SQLITE_OK && size == 0) {
        (void)tf_why(db->error, "the file is empty");
        return TF_ERR_DAMAGED;
    }
    return TF_OK;
}

static tf_err open_file(tf_db *db, const tf_db_config *config)
{
    char *uri = immutable_uri(config);
    int flags = SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE | (uri != NULL ? SQLITE_OPEN_URI : 0) |
                (config->read_only ? SQLITE_OPEN_READONLY : SQLITE_OPEN_READWRITE) |
                (config->read_only || config->must_exist ? 0 : SQLITE_OPEN_CREATE);
    int code = sqlite3_open_v2(uri != NULL ? uri : config->path, &db->sqlite, flags, config->vfs);
    sqlite3_free(uri);
    if (db->sqlite == NULL) {
        return TF_ERR_NOMEM;
    }
    if (code != SQLITE_OK) {
        tf_err err = tf_db_fail(db, code);
        int error = sqlite3_system_errno(db->sqlite);
        if (error != 0) {
            (void)tf_why(db->error, "%s", strerror(error));
        }
        return config->must_exist && error == ENOENT ? TF_ERR_DAMAGED : err;
    }
    set_limits(db->sqlite);
    (void)sqlite3_db_config(db->sqlite, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, (int)config->is_tentative, NULL);
    if (config->keeps_files) {
        (void)sqlite3_file_control(db->sqlite, NULL, SQLITE_FCNTL_PERSIST_WAL, &(int){1});
    }
    return config->read_only || config->must_exist ? refuse_empty(db) : TF_OK;
}

tf_err tf_db_open(tf_db **out, const tf_db_config *config, char why[TF_WHY_MAX])
{
    tf_db *db = tf_alloc(config->mem, sizeof(*db));
    if (db == NULL) {
        return TF_ERR_NOMEM;
    }
    db->mem = config->mem;
    db->read_only = config->read_only;
    db->vfs = config->vfs;
    db->files = config->files;
    db->checkpoint_bytes = config->checkpoint_bytes != 0 ? config->checkpoint_bytes : TF_DB_CHECKPOINT_BYTES;
    db->entries.mem = config->mem;
    tf_db_block_writer_init(&db->writer, config->mem);
    tf_err err = open_file(db, config);
    if (err == TF_OK) {
        err = tf_db_schema_prepare(db, config, why);
    }
    if (err != TF_OK) {
        if (err != TF_ERR_USAGE) {
            (void)tf_why(why, "%s: %s", config->path, db->error[0] != '\0' ? db->error : tf_err_text(err));
        }
        tf_db_free(db);
        return err;
    }
    *out = db;
    return TF_OK;
}

tf_err tf_db_accept(tf_db *db)
{
    (void)sqlite3_db_config(db->sqlite, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 0, NULL);
    return tf_db_finish_open(db);
}

void tf_db_free(tf_db *db)
{
    if (db == NULL) {
        return;
    }
    if (db->in_batch) {
        tf_db_apply_abort(db);
    }
    for (size_t i = 0; i < TF_DB_SQL_COUNT; i++) {
        (void)sqlite3_finalize(db->stmts[i]);
    }
    int code = sqlite3_close(db->sqlite);
    TF_ASSERT(code == SQLITE_OK); /* every statement was ours */
    tf_db_block_writer_clear(&db->writer);
    tf_db_entries_clear(&db->entries);
    tf_free(db->mem, db->buffer, db->buffer_capacity);
    tf_free(db->mem, db->runs, db->run_capacity * sizeof(*db->runs));
    tf_free(db->mem, db->appends, db->append_capacity * sizeof(*db->appends));
    tf_free(db->mem, db, sizeof(*db));
}

tf_err tf_db_checkpoint(tf_db *db, bool truncate)
{
    int mode = truncate ? SQLITE_CHECKPOINT_TRUNCATE : SQLITE_CHECKPOINT_PASSIVE;
    int code = sqlite3_wal_checkpoint_v2(db->sqlite, NULL, mode, NULL, NULL);
    return code == SQLITE_OK ? TF_OK : tf_db_fail(db, code);
}

tf_err tf_db_catch_up(tf_db *db)
{
    int frames = 0;
    int copied = 0;
    int code = sqlite3_wal_checkpoint_v2(db->sqlite, "main", SQLITE_CHECKPOINT_PASSIVE, &frames, &copied);
    if (code == SQLITE_OK && (uint64_t)(frames - copied) * TF_DB_PAGE_BYTES > db->checkpoint_bytes / 4) {
        (void)sqlite3_busy_timeout(db->sqlite, TF_DB_CATCH_UP_MS);
        code = sqlite3_wal_checkpoint_v2(db->sqlite, "main", SQLITE_CHECKPOINT_FULL, NULL, NULL);
        (void)sqlite3_busy_timeout(db->sqlite, TF_DB_BUSY_MS);
    }
    return code == SQLITE_OK ? TF_OK : tf_db_fail(db, code);
}

uint64_t tf_db_wal_bytes(const tf_db *db)
{
    sqlite3_file *file = NULL;
    sqlite3_int64 size = 0;
    const int code = sqlite3_file_control(db->sqlite, NULL, SQLITE_FCNTL_JOURNAL_POINTER, (void *)&file);
    const bool is_open = code == SQLITE_OK && file != NULL && file->pMethods != NULL;
    return is_open && file->pMethods->xFileSize(file, &size) == SQLITE_OK ? (uint64_t)size : 0;
}

void tf_db_set_tight(tf_db *db, bool tight)
{
    db->is_tight = tight;
}

tf_err tf_db_applied(tf_db *db, uint64_t *lsn)
{
    TF_ASSERT(!db->in_batch);
    tf_err err = tf_db_state_load(db);
    *lsn = err == TF_OK ? db->applied : 0;
    return err;
}
