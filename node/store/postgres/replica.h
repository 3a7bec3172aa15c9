/* The relay's copy of the channels and cursors, kept current with the rows of twofold.changes. */
#ifndef TF_NODE_STORE_POSTGRES_REPLICA_H
#define TF_NODE_STORE_POSTGRES_REPLICA_H

#include "node/store/catalog.h"
#include "node/store/postgres/connect.h"

/* $1: the snapshot from tf_pg_replica_ask. With $2 = 1 it also wakes the other relays. That happens outside the commit
 * of the group, because PostgreSQL serializes the commits of transactions that notify. The backend and the start
 * of its server follow the columns of twofold.changes. */
#define TF_PG_CHANGES_COLUMNS 12
#define TF_PG_CHANGES_SQL                                                                                              \
    "SELECT c.*, pg_backend_pid()::bigint, pg_postmaster_start_time() "                                                \
    "FROM (SELECT set_config('synchronous_commit', 'off', true), "                                                     \
    "CASE WHEN $2 = 1 THEN pg_notify('twofold', '') END OFFSET 0) n, "                                                 \
    "twofold.changes_with_positions(encode($1, 'escape')::pg_snapshot) c"
#define TF_PG_RESUME_CALL(seen)                                                                                        \
    "SELECT twofold.resume(least($1, (SELECT min(version) FROM twofold.store)), $2, $3, " seen ")"
/* Send it before TF_PG_RESUME_SQL, with the same arguments: its error names the privileges that the role needs. */
#define TF_PG_MAY_RESUME_SQL TF_PG_RESUME_CALL("NULL, NULL, NULL, NULL, NULL")
#define TF_PG_RENEW_LOST_SQL TF_PG_RESUME_CALL("$4, $5, $6, $7, $8") TF_PG_DURABLY
/* It records a loss for restore.sql. */
#define TF_PG_RESUME_SQL                                                                                               \
    "WITH resumed (lost) AS (" TF_PG_RENEW_LOST_SQL "), "                                                              \
    "recorded AS (INSERT INTO twofold.garbage (channel, kind, low, due) "                                              \
    "SELECT 0, 'tombstones', twofold.now_ms(), 'infinity' FROM resumed WHERE lost > 0) "                               \
    "SELECT lost FROM resumed"

typedef struct tf_pg_replica {
    tf_catalog catalog;
    tf_catalog replaced;      /* by the last full load, until its names have been reported */
    uint64_t replaced_number; /* the last of these */
    PGresult *changes;        /* the last ones */
    int reported;             /* rows of them */
    int searched;             /* likewise, for hidden cursors */
    uint64_t known_number;    /* the highest before them */
    uint64_t bytes;           /* of all kept messages */
    int64_t clock_ms;         /* of the database at the last changes, */
    tf_time clock_at;         /* and when they arrived */
    int64_t latest_ms;        /* of that clock and of the timestamps of tables */
    bool has_garbage;
} tf_pg_replica;

void tf_pg_replica_init(tf_pg_replica *replica);
void tf_pg_replica_clear(tf_pg_replica *replica);
/* True once after the clock was found behind an earlier reading or the timestamp of a table. */
bool tf_pg_replica_take_step_back(tf_pg_replica *replica);
/* The parameters of TF_PG_CHANGES_SQL: for all rows, or for those that have changed. */
void tf_pg_replica_ask(const tf_pg_replica *replica, bool all, bool notify, tf_pg_args *args);
/* Adds the last six parameters of TF_PG_RESUME_SQL. */
void tf_pg_replica_put_heads(const tf_pg_replica *replica, tf_pg_args *args);
/* Takes the result. After an error, all rows must be loaded again. TF_ERR_TIMEOUT: the copy is older than the record of
 * deletions; TF_ERR_DAMAGED: a row is invalid; TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_pg_replica_apply(tf_pg_replica *replica, PGresult **result, bool all);
/* The number of a channel in the last changes; 0: the index is past the last one. */
uint64_t tf_pg_replica_changed_number(const tf_pg_replica *replica, int index);
/* As in tf_store_sharing. */
bool tf_pg_replica_changed_next(tf_pg_replica *replica, tf_slice *name, bool *is_new);
bool tf_pg_replica_changed_hidden_next(tf_pg_replica *replica, tf_slice *name);

#endif
