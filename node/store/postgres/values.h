/* The parameters of a statement and the fields of its result, in PostgreSQL's binary format. */
#ifndef TF_NODE_STORE_POSTGRES_VALUES_H
#define TF_NODE_STORE_POSTGRES_VALUES_H

#include "node/store/postgres/libpq.h"
#include "proto/types.h"

#define TF_PG_ARGS_MAX 29u

typedef struct tf_pg_arg {
    uint8_t *bytes;
    size_t len;
    size_t capacity;
    uint32_t elements;
} tf_pg_arg;

/* Zero-initialize it. A failed allocation is remembered and reported by tf_pg_send. */
typedef struct tf_pg_args {
    const char *types;
    tf_pg_arg at[TF_PG_ARGS_MAX];
    size_t next;
    bool failed;
} tf_pg_args;

/* Starts over. `types` is static and has a letter for each parameter: i bigint, b bytea, I and B arrays of these. */
void tf_pg_args_begin(tf_pg_args *args, const char *types);
void tf_pg_args_clear(tf_pg_args *args);
/* Each put sets the next parameter, or adds an element to it. tf_pg_seek chooses the next one. */
void tf_pg_seek(tf_pg_args *args, size_t index);
void tf_pg_put(tf_pg_args *args, uint64_t value);
void tf_pg_put_bytes(tf_pg_args *args, tf_slice bytes);
/* Queues a statement with binary results. args may be NULL. */
TF_MUST_CHECK bool tf_pg_send(PGconn *conn, const char *sql, const tf_pg_args *args);
/* Likewise for a prepared statement, in pipeline mode. Unless sql is NULL, it prepares the statement first. */
TF_MUST_CHECK bool tf_pg_send_named(PGconn *conn, const char *name, const char *sql, const tf_pg_args *args);

/* Reads the fields of a row from left to right. A field that is NULL or missing reads as 0 or as empty. */
typedef struct tf_pg_row {
    const PGresult *result;
    int index;
    int column;
} tf_pg_row;

tf_slice tf_pg_get_bytes(tf_pg_row *row);
uint64_t tf_pg_get(tf_pg_row *row);
/* False: the field has another length. */
TF_MUST_CHECK bool tf_pg_get_node(tf_pg_row *row, tf_node_id *out);
/* The first field of the first row. */
uint64_t tf_pg_scalar(const PGresult *result);
bool tf_pg_succeeded(const PGresult *result);

#endif
