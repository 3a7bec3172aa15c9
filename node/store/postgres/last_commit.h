/* The file in which a relay keeps the last commit that it has seen, to notice a restore at its next start.
 *
 * It holds five numbers in the order of tf_pg_commit, and their XXH3-64, seeded with that of the store's id. All are
 * big-endian u64. So the file of another store is ignored like a damaged one. */
#ifndef TF_NODE_STORE_POSTGRES_LAST_COMMIT_H
#define TF_NODE_STORE_POSTGRES_LAST_COMMIT_H

#include "node/store/postgres/connect.h"

/* Zero-initialize it. */
typedef struct tf_pg_commit_file {
    bool is_open;
    bool is_failing;
    int fd;
    uint64_t seed;
    tf_log *log;
    tf_pg_commit saved;
} tf_pg_commit_file;

/* Opens or creates the file, and sets `saved` if it has a commit. Here and below, a failure is logged. */
void tf_pg_commit_file_open(tf_pg_commit_file *file, const char *path, const tf_pg_schema *schema, tf_log *log);
/* Does not wait for the disk: an older commit still reveals the restore of any backup before it. */
void tf_pg_commit_file_save(tf_pg_commit_file *file, const tf_pg_commit *commit);
void tf_pg_commit_file_close(tf_pg_commit_file *file);

#endif
