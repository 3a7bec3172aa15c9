#include "node/store/postgres/last_commit.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>
#include <xxhash.h>

#include "proto/wire.h"

#define NUMBERS_SIZE sizeof(tf_pg_commit)
#define FILE_SIZE (NUMBERS_SIZE + sizeof(uint64_t))

static void report_failure(tf_pg_commit_file *file)
{
    if (!file->is_failing) {
        TF_LOG(file->log, TF_LOG_WARN, "last_commit_not_saved", NULL, tf_log_str("reason", strerror(errno)),
               tf_log_str("advice", "make the data directory writable, or this relay may not notice a restore"));
    }
    file->is_failing = true;
}

void tf_pg_commit_file_open(tf_pg_commit_file *file, const char *path, const tf_pg_schema *schema, tf_log *log)
{
    *file = (tf_pg_commit_file){.seed = XXH3_64bits(schema->id, sizeof(schema->id)), .log = log};
    file->fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    file->is_open = file->fd >= 0;
    if (!file->is_open) {
        report_failure(file);
        return;
    }
    uint8_t bytes[FILE_SIZE];
    if (pread(file->fd, bytes, sizeof(bytes), 0) != (ssize_t)sizeof(bytes)) {
        return;
    }
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(bytes, sizeof(bytes)));
    tf_pg_commit commit = {.channel = tf_rd_u64(&r)};
    commit.epoch = tf_rd_u64(&r);
    commit.head = tf_rd_u64(&r);
    commit.head_ms = tf_rd_u64(&r);
    commit.seen_ms = tf_rd_u64(&r);
    if (tf_rd_u64(&r) == XXH3_64bits_withSeed(bytes, NUMBERS_SIZE, file->seed)) {
        file->saved = commit;
    }
}

void tf_pg_commit_file_save(tf_pg_commit_file *file, const tf_pg_commit *commit)
{
    if (!file->is_open || memcmp(commit, &file->saved, sizeof(*commit)) == 0) {
        return;
    }
    uint8_t bytes[FILE_SIZE];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_wr_u64(&w, commit->channel);
    tf_wr_u64(&w, commit->epoch);
    tf_wr_u64(&w, commit->head);
    tf_wr_u64(&w, commit->head_ms);
    tf_wr_u64(&w, commit->seen_ms);
    tf_wr_u64(&w, XXH3_64bits_withSeed(bytes, NUMBERS_SIZE, file->seed));
    if (pwrite(file->fd, bytes, sizeof(bytes), 0) != (ssize_t)sizeof(bytes)) {
        report_failure(file);
        return;
    }
    file->saved = *commit;
    file->is_failing = false;
}

void tf_pg_commit_file_close(tf_pg_commit_file *file)
{
    if (!file->is_open) {
        return;
    }
    if (fdatasync(file->fd) != 0) {
        report_failure(file);
    }
    (void)close(file->fd);
    file->is_open = false;
}
