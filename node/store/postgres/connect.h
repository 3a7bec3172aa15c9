/* Connects to the database and prepares its schema. These calls block. No error text contains the URL's password. */
#ifndef TF_NODE_STORE_POSTGRES_CONNECT_H
#define TF_NODE_STORE_POSTGRES_CONNECT_H

#include "node/store/postgres/postgres.h"
#include "node/store/postgres/values.h"

#define TF_PG_SCHEMA_VERSION 1u

/* The first statement of every session. It overrides server defaults under which an acked send could be lost. */
#define TF_PG_SESSION_SQL                                                                                              \
    "SELECT set_config('default_transaction_isolation', 'read committed', false), "                                    \
    "set_config('lock_timeout', '10s', false), set_config('tcp_user_timeout', '10s', false), "                         \
    "CASE WHEN current_setting('synchronous_commit') IN ('off', 'local', 'remote_write') "                             \
    "THEN set_config('synchronous_commit', 'on', false) END"

typedef struct tf_pg_schema {
    uint8_t id[TF_SHARED_STORE_ID_LEN];
    bool fsync; /* the server's setting */
} tf_pg_schema;

/* NULL: why says what failed. Any thread. */
PGconn *tf_pg_connect(const char *url, char why[TF_WHY_MAX]);
/* The error of a result, or with NULL that of the connection, as one line. Returns TF_ERR_IO. */
tf_err tf_pg_explain(const PGconn *conn, const PGresult *result, char why[TF_WHY_MAX]);
/* Runs one statement. args and out may be NULL; the caller frees *out. TF_ERR_IO. */
TF_MUST_CHECK tf_err tf_pg_run(PGconn *conn, const char *sql, const tf_pg_args *args, PGresult **out,
                               char why[TF_WHY_MAX]);
/* Connects, and creates the schema if it is missing, safely against others that do the same. The caller frees *conn,
 * also after an error. TF_ERR_USAGE: a bad URL or a newer schema; TF_ERR_IO. */
TF_MUST_CHECK tf_err tf_pg_prepare(PGconn **conn, const char *url, tf_pg_schema *out, char why[TF_WHY_MAX]);

#endif
