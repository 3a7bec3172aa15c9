#include "node/store/postgres/last_commit.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>
#include <xxhash.h>

#include "proto/wire.h"

#define NUMBERS 5u
#define NUMBERS_SIZE (NUMBERS * sizeof(uint64_t))
#define RECORD_SIZE (NUMBERS_SIZE + sizeof(uint64_t))
#define SPARE_RECORDS 1024u     /* so that a store with few channels rarely rewrites the file */
#define RECORDS_MAX (1u << 22u) /* that are read; enough for two million channels */
#define BATCH_RECORDS 128u      /* most commits then need one write */

typedef struct batch {
    size_t count;
    uint8_t records[BATCH_RECORDS][RECORD_SIZE];
} batch;

static void report_failure(tf_pg_commit_file *file)
{
    if (!file->has_failed) {
        TF_LOG(file->log, TF_LOG_WARN, "last_commit_not_saved", NULL, tf_log_str("reason", strerror(errno)),
               tf_log_str("advice", "make the data directory writable, or this relay may not notice a restore"));
    }
    file->has_failed = true;
}

void tf_pg_commit_file_open(tf_pg_commit_file *file, const char *path, const tf_pg_schema *schema, tf_log *log)
{
    *file = (tf_pg_commit_file){.seed = XXH3_64bits(schema->id, sizeof(schema->id)), .log = log};
    file->fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    file->is_open = file->fd >= 0;
    if (!file->is_open) {
        report_failure(file);
    }
}

bool tf_pg_commit_file_read(const tf_pg_commit_file *file, tf_pg_args *out)
{
    uint8_t bytes[RECORD_SIZE];
    tf_pg_args_begin(out, "IIIII");
    for (size_t n = 0; file->is_open && n < RECORDS_MAX && read(file->fd, bytes, RECORD_SIZE) == RECORD_SIZE; n++) {
        tf_reader r;
        tf_rd_init(&r, tf_slice_of(bytes + NUMBERS_SIZE, sizeof(uint64_t)));
        const bool is_valid = tf_rd_u64(&r) == XXH3_64bits_withSeed(bytes, NUMBERS_SIZE, file->seed);
        tf_rd_init(&r, tf_slice_of(bytes, NUMBERS_SIZE));
        tf_pg_seek(out, 0);
        for (size_t i = 0; is_valid && i < NUMBERS; i++) {
            tf_pg_put(out, tf_rd_u64(&r));
        }
    }
    return out->at[0].elements > 0;
}

static void flush(tf_pg_commit_file *file, batch *b)
{
    const size_t len = b->count * RECORD_SIZE;
    if (len > 0 && pwrite(file->fd, b->records, len, (off_t)(file->records * RECORD_SIZE)) != (ssize_t)len) {
        report_failure(file);
    }
    file->records += b->count;
    b->count = 0;
}

/* Tables do not count, because their timestamps can be set back. */
static void add(tf_pg_commit_file *file, batch *b, const tf_pg_replica *replica, uint64_t number)
{
    const tf_catalog_channel *c = tf_catalog_by_number(&replica->catalog, number);
    if (c != NULL && tf_name_is_internal(c->state.name)) {
        return;
    }
    const tf_store_channel state = c != NULL ? c->state : (tf_store_channel){0};
    uint8_t *bytes = b->records[b->count++];
    tf_writer w;
    tf_wr_init(&w, bytes, RECORD_SIZE);
    tf_wr_u64(&w, number);
    tf_wr_u64(&w, state.epoch);
    tf_wr_u64(&w, state.head);
    tf_wr_u64(&w, (uint64_t)state.timestamp_ms);
    tf_wr_u64(&w, (uint64_t)replica->clock_ms);
    tf_wr_u64(&w, XXH3_64bits_withSeed(bytes, NUMBERS_SIZE, file->seed));
    if (b->count == BATCH_RECORDS) {
        flush(file, b);
    }
}

/* In place, so that it needs no free space. A crash in between leaves older commits. */
static void rewrite(tf_pg_commit_file *file, batch *b, const tf_pg_replica *replica)
{
    file->records = 0;
    for (uint64_t number = 0; tf_numbered_next(&replica->catalog.channels, &number) != NULL;) {
        add(file, b, replica, number);
    }
    flush(file, b);
    if (ftruncate(file->fd, (off_t)(file->records * RECORD_SIZE)) != 0) {
        report_failure(file);
    }
    file->rewrite_at = 2 * file->records + SPARE_RECORDS;
}

void tf_pg_commit_file_save(tf_pg_commit_file *file, const tf_pg_replica *replica, bool all)
{
    batch b;
    b.count = 0;
    if (!file->is_open) {
        return;
    }
    if (all || file->records >= file->rewrite_at) {
        rewrite(file, &b, replica);
        return;
    }
    uint64_t number = 0;
    for (int i = 0; (number = tf_pg_replica_changed_number(replica, i)) != 0; i++) {
        add(file, &b, replica, number);
    }
    flush(file, &b);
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
