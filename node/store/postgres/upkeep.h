/* Background statements on the reader, which no client waits for. One that fails is logged and retried later. */
#ifndef TF_NODE_STORE_POSTGRES_UPKEEP_H
#define TF_NODE_STORE_POSTGRES_UPKEEP_H

#include "node/store/postgres/key_lock.h"

typedef enum tf_pg_task_kind {
    TF_PG_CHECK,     /* of health.h */
    TF_PG_KEY,       /* of key_lock.h */
    TF_PG_SWEEP,     /* deletes trimmed rows */
    TF_PG_UPGRADE,   /* of a schema that was in use at the start, or was restored since */
    TF_PG_SNAPSHOTS, /* looks for an old snapshot */
    TF_PG_REWIND,    /* after the clock has gone back */
    TF_PG_ROOM,      /* inserts a message and rolls it back */
    TF_PG_TASKS
} tf_pg_task_kind;

typedef struct tf_pg_task {
    bool is_wanted;
    size_t place; /* in the link's job, from 1; 0: not sent */
    tf_time retry_at;
    tf_time backoff;
} tf_pg_task;

/* Zero-initialize it. */
typedef struct tf_pg_upkeep {
    tf_pg_task tasks[TF_PG_TASKS];
    uint64_t oldest_snapshot;
    bool tests_room; /* until the result is collected */
    size_t room_size;
    tf_err room_result;
} tf_pg_upkeep;

void tf_pg_upkeep_want(tf_pg_upkeep *upkeep, tf_pg_task_kind kind);
/* The store's test_room. */
tf_err tf_pg_upkeep_test_room(tf_pg_upkeep *upkeep, size_t size);
/* Adds the tasks that are due to a job that was just started, or starts one. They take up to TF_PG_TASKS places. */
void tf_pg_upkeep_send(tf_pg_upkeep *upkeep, tf_pg_link *link, const tf_pg_health *health, const tf_pg_key_lock *key);
/* Removes their results from the finished job. False: the database must not be used, and `why` says why. */
TF_MUST_CHECK bool tf_pg_upkeep_take(tf_pg_upkeep *upkeep, tf_pg_link *link, tf_pg_health *health, tf_pg_key_lock *key,
                                     char why[TF_WHY_MAX]);

#endif
