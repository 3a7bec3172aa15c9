/* One connection that never blocks. It runs a job of a few statements at a time, each in its own transaction. */
#ifndef TF_NODE_STORE_POSTGRES_LINK_H
#define TF_NODE_STORE_POSTGRES_LINK_H

#include "node/store/postgres/connect.h"

#define TF_PG_JOB_MAX 23u
#define TF_PG_PREPARED_MAX 16u

/* Zero-initialize it. */
typedef struct tf_pg_link {
    PGconn *conn;
    int epoll;
    size_t sent;   /* statements of the job; 0: idle */
    size_t ended;  /* those whose transaction has ended */
    tf_time since; /* when the job was sent */
    bool is_writing;
    bool failed;
    bool is_unreplicated; /* it failed because a commit stopped waiting for the standby */
    bool may_prepare;     /* no pooler can give it another backend; the caller sets it */
    PGresult *results[TF_PG_JOB_MAX];
    const char *prepared[TF_PG_PREPARED_MAX]; /* each is named after its index */
} tf_pg_link;

/* Takes the connection and adds it to the epoll set, with the link as its data. Sets `failed` on an error. */
void tf_pg_link_open(tf_pg_link *link, PGconn *conn, int epoll);
void tf_pg_link_close(tf_pg_link *link);
/* Adds a statement to the job. Sets `failed` on an error. */
void tf_pg_link_send(tf_pg_link *link, const char *sql, const tf_pg_args *args);
/* Likewise, but the server parses and plans it only once, if the link may prepare. `sql` is static, its parameters always
 * have the same types, and its plan must not depend on their values or on the size of a table. */
void tf_pg_link_send_prepared(tf_pg_link *link, const char *sql, const tf_pg_args *args);
/* Reads and writes what the socket allows. Sets `failed` on an error. */
void tf_pg_link_pump(tf_pg_link *link);
/* True: `results` holds the result or error of every statement, until tf_pg_link_end_job. */
bool tf_pg_link_is_done(const tf_pg_link *link);
void tf_pg_link_end_job(tf_pg_link *link);
/* The first result of the job that is an error, or NULL. */
const PGresult *tf_pg_link_error(const tf_pg_link *link);

#endif
