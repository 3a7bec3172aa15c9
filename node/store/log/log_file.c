#include "node/store/log/log_file.h"

#include <errno.h>
#include <stdio.h>
#include <xxhash.h>

#include "proto/wire.h"

#define PIECE 4096u /* read alone when a whole file cannot be */
#define DURABLE_NAME "durable"
#define DURABLE_CHECKED 16u /* the key and the LSN; their checksum follows */
#define DURABLE_BYTES 24u

void tf_log_file_name(uint64_t number, tf_file_name *out)
{
    (void)snprintf(out->text, sizeof(out->text), TF_LOG_FOLDER "/%016llx.log", (unsigned long long)number);
}

void tf_log_kept_name(uint64_t number, tf_file_name *out)
{
    (void)snprintf(out->text, sizeof(out->text), TF_LOG_FOLDER "/%016llx.seg", (unsigned long long)number);
}

tf_err tf_log_file_find(const tf_files *files, uint64_t number, tf_file **out, char why[TF_WHY_MAX])
{
    tf_file_name name;
    tf_log_file_name(number, &name);
    tf_err err = tf_files_open(files, name.text, TF_FILE_READ, out);
    if (err == TF_ERR_CLOSED) {
        tf_log_kept_name(number, &name);
        err = tf_files_open(files, name.text, TF_FILE_READ, out);
    }
    if (err == TF_ERR_IO) {
        (void)tf_why(why, "%s cannot be opened: %s", name.text, strerror(errno));
    }
    return err;
}

tf_err tf_log_file_open(const tf_log_files *log, uint64_t number, tf_file_how how, tf_file **out)
{
    tf_file_name name;
    tf_log_file_name(number, &name);
    return tf_files_open(&log->files, name.text, how, out);
}

static tf_err sync_folder(const tf_log_files *log)
{
    return log->files.table->sync_dir(log->files.ctx, TF_LOG_FOLDER);
}

static tf_err write_header(const tf_log_files *log, tf_file *file, uint64_t number, uint64_t size)
{
    uint8_t block[TF_LOG_BLOCK];
    const tf_log_segment_header header = {.number = number, .key = log->key, .size = size};
    tf_log_segment_write(block, &header);
    tf_err err = tf_files_write(&log->files, file, 0, tf_slice_of(block, sizeof(block)));
    return err == TF_OK ? tf_files_sync(&log->files, file) : err;
}

tf_err tf_log_file_make(const tf_log_files *log, uint64_t number, uint64_t size, bool prewrite)
{
    tf_file *file = NULL;
    tf_err err = tf_log_file_open(log, number, TF_FILE_CREATE, &file);
    if (err != TF_OK) {
        return err;
    }
    err = (prewrite ? log->files.table->allocate : log->files.table->reserve)(log->files.ctx, file, size);
    if (err == TF_OK) {
        err = write_header(log, file, number, size);
    }
    tf_files_close(&log->files, file);
    if (err == TF_OK) {
        err = sync_folder(log);
    }
    if (err != TF_OK) {
        int error = errno;
        tf_file_name name;
        tf_log_file_name(number, &name);
        (void)log->files.table->remove(log->files.ctx, name.text);
        errno = error;
    }
    return err;
}

tf_err tf_log_file_renumber(const tf_log_files *log, uint64_t *number, uint64_t to, uint64_t size, bool *touched)
{
    tf_file_name old_name;
    tf_file_name new_name;
    tf_file *file = NULL;
    *touched = false;
    tf_err err = tf_log_file_open(log, *number, TF_FILE_WRITE, &file);
    if (err != TF_OK) {
        return err;
    }
    *touched = true;
    err = write_header(log, file, to, size);
    tf_files_close(&log->files, file);
    if (err != TF_OK) {
        return err;
    }
    tf_log_file_name(*number, &old_name);
    tf_log_file_name(to, &new_name);
    err = log->files.table->rename(log->files.ctx, old_name.text, new_name.text);
    if (err != TF_OK) {
        return err;
    }
    *number = to;
    return sync_folder(log);
}

/* -- whole files --------------------------------------------------------------------------------------------------- */

bool tf_log_file_read(const tf_files *files, tf_file *file, uint64_t offset, uint8_t *out, size_t size)
{
    size_t got = 0;
    if (size == 0) {
        return true;
    }
    if (tf_files_read(files, file, offset, out, size, &got) == TF_OK) {
        memset(out + got, 0, size - got);
        return got == size;
    }
    for (size_t at = 0, len = 0; at < size; at += len) {
        len = PIECE - (size_t)((offset + at) % PIECE);
        len = size - at < len ? size - at : len;
        got = 0;
        if (tf_files_read(files, file, offset + at, out + at, len, &got) != TF_OK) {
            got = 0;
        }
        memset(out + at + got, 0, len - got);
    }
    return false;
}

/* A mark stays behind the groups that count. It says that they were acked (L16), and the records of one with a damaged
 * header are found only if a valid header follows (L17). */
static tf_err void_groups(const tf_log_files *log, tf_file *file, tf_slice bytes, uint64_t number, uint64_t from)
{
    uint64_t offset = TF_LOG_SEGMENT_HEADER;
    tf_log_group group;
    while (tf_log_group_find(bytes, log->key, number, &offset, &group)) {
        if (tf_log_group_last(&group) >= from) {
            uint8_t block[TF_LOG_BLOCK] = {0};
            if (offset > TF_LOG_SEGMENT_HEADER && group.first == from) {
                tf_log_group_write(block, log->key,
                                   &(tf_log_group){.segment = number, .first = from, .durable = group.durable});
            }
            tf_err err = tf_files_write(&log->files, file, offset, tf_slice_of(block, sizeof(block)));
            if (err != TF_OK) {
                return err;
            }
        }
        offset += TF_LOG_BLOCK;
    }
    return tf_files_sync(&log->files, file);
}

tf_err tf_log_file_void(const tf_log_files *log, uint64_t number, uint64_t from)
{
    tf_file *file = NULL;
    uint64_t size = 0;
    tf_err err = tf_log_file_open(log, number, TF_FILE_WRITE, &file);
    if (err != TF_OK) {
        return err;
    }
    log->files.table->uncache(log->files.ctx, file); /* after a failed attempt, only the cache has the zeros */
    err = log->files.table->size(log->files.ctx, file, &size);
    uint8_t *bytes = err == TF_OK ? tf_alloc(log->mem, (size_t)size + 1) : NULL;
    if (bytes != NULL) {
        (void)tf_log_file_read(&log->files, file, 0, bytes, (size_t)size);
        err = void_groups(log, file, tf_slice_of(bytes, (size_t)size), number, from);
    } else if (err == TF_OK) {
        errno = ENOMEM;
        err = TF_ERR_NOMEM;
    }
    tf_free(log->mem, bytes, (size_t)size + 1);
    tf_files_close(&log->files, file);
    return err;
}

tf_err tf_log_file_clear(const tf_log_files *log, uint64_t number, uint64_t from, uint64_t size)
{
    static const uint8_t zeros[PIECE];
    tf_file *file = NULL;
    tf_err err = tf_log_file_open(log, number, TF_FILE_WRITE, &file);
    for (uint64_t at = from, len = 0; err == TF_OK && at < size; at += len) {
        len = PIECE - at % PIECE;
        len = size - at < len ? size - at : len;
        err = tf_files_write(&log->files, file, at, tf_slice_of(zeros, (size_t)len));
    }
    err = err == TF_OK ? tf_files_sync(&log->files, file) : err;
    tf_files_close(&log->files, file);
    return err;
}

void tf_log_file_mark_ready(const tf_log_files *log, uint64_t number)
{
    uint8_t block[TF_LOG_BLOCK] = {0};
    tf_file *file = NULL;
    tf_log_group_write(block, log->key, &(tf_log_group){.segment = number, .first = 1});
    if (tf_log_file_open(log, number, TF_FILE_WRITE, &file) == TF_OK) {
        (void)tf_files_write(&log->files, file, TF_LOG_SEGMENT_HEADER, tf_slice_of(block, sizeof(block)));
        tf_files_close(&log->files, file);
    }
}

/* -- the durable LSN ----------------------------------------------------------------------------------------------- */

void tf_log_durable_write(const tf_files *files, tf_file **file, uint64_t key, uint64_t lsn)
{
    uint8_t bytes[DURABLE_BYTES];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_wr_u64(&w, key);
    tf_wr_u64(&w, lsn);
    tf_wr_u64(&w, XXH3_64bits(bytes, DURABLE_CHECKED));
    if (*file != NULL || tf_files_open(files, DURABLE_NAME, TF_FILE_ANY, file) == TF_OK) {
        (void)tf_files_write(files, *file, 0, tf_slice_of(bytes, sizeof(bytes)));
    }
}

tf_err tf_log_durable_read(const tf_files *files, uint64_t *key, uint64_t *lsn)
{
    uint8_t bytes[DURABLE_BYTES] = {0};
    size_t got = 0;
    tf_file *file = NULL;
    tf_reader r;
    tf_err err = tf_files_open(files, DURABLE_NAME, TF_FILE_READ, &file);
    err = err == TF_OK ? tf_files_read(files, file, 0, bytes, sizeof(bytes), &got) : err;
    tf_files_close(files, file);
    tf_rd_init(&r, tf_slice_of(bytes, sizeof(bytes)));
    *key = tf_rd_u64(&r);
    *lsn = tf_rd_u64(&r);
    bool is_valid = err == TF_OK && got == sizeof(bytes) && tf_rd_u64(&r) == XXH3_64bits(bytes, DURABLE_CHECKED);
    *lsn = is_valid && *lsn < TF_LOG_LSN_MAX / 2 ? *lsn : 0; /* a higher one would use up the LSNs */
    return err == TF_ERR_NOMEM ? err : TF_OK;
}
