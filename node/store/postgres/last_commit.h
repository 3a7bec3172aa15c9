/* The file in which a relay keeps the last commit that it has seen in each channel, to notice a loss at its next start.
 *
 * It is a list of records, of which the last one for a channel counts. A record has the channel's id, epoch, head and
 * head_ms, the database's time when the relay saw these, and their XXH3-64, seeded with that of the store's id. All are
 * big-endian u64. So a record of another store is ignored like a damaged one. A deleted channel has epoch 0. */
#ifndef TF_NODE_STORE_POSTGRES_LAST_COMMIT_H
#define TF_NODE_STORE_POSTGRES_LAST_COMMIT_H

#include "node/store/postgres/replica.h"

/* Zero-initialize it. */
typedef struct tf_pg_commit_file {
    bool is_open;
    bool has_failed;
    int fd;
    uint64_t seed;
    tf_log *log;
    size_t records;
    size_t rewrite_at; /* that many records */
} tf_pg_commit_file;

/* Opens or creates the file. Here and below, the first failure is logged. */
void tf_pg_commit_file_open(tf_pg_commit_file *file, const char *path, const tf_pg_schema *schema, tf_log *log);
/* Makes the parameters of restore.sql. False: the file has no record. */
bool tf_pg_commit_file_read(const tf_pg_commit_file *file, tf_pg_args *out);
/* Adds the replica's last changes, or with `all` starts over. It does not wait for the disk: an older commit still reveals
 * the restore of any backup before it. */
void tf_pg_commit_file_save(tf_pg_commit_file *file, const tf_pg_replica *replica, bool all);
void tf_pg_commit_file_close(tf_pg_commit_file *file);

#endif
