#include "node/store/postgres/link.h"

#include <stdio.h>
#include <sys/epoll.h>

#include "node/sys/edge_mem.h"

static bool watch(tf_pg_link *link, int operation)
{
    struct epoll_event event = {.events = link->is_writing ? EPOLLIN | EPOLLOUT : EPOLLIN, .data.ptr = link};
    return epoll_ctl(link->epoll, operation, tf_libpq.socket(link->conn), &event) == 0;
}

static void on_notice(void *ctx, const PGresult *notice)
{
    tf_pg_link *link = ctx;
    if (tf_pg_is_unreplicated(notice)) {
        link->failed = link->is_unreplicated = true;
    }
}

void tf_pg_link_open(tf_pg_link *link, PGconn *conn, int epoll)
{
    *link = (tf_pg_link){.conn = conn, .epoll = epoll};
    (void)tf_libpq.setNoticeReceiver(conn, on_notice, link);
    link->failed =
        tf_libpq.setnonblocking(conn, 1) != 0 || tf_libpq.enterPipelineMode(conn) != 1 || !watch(link, EPOLL_CTL_ADD);
}

void tf_pg_link_close(tf_pg_link *link)
{
    tf_pg_link_end_job(link);
    tf_libpq.finish(link->conn); /* closing the socket takes it out of the epoll set */
    *link = (tf_pg_link){0};
}

static void flush(tf_pg_link *link)
{
    int status = tf_libpq.flush(link->conn);
    link->failed = link->failed || status < 0;
    if (!link->failed && link->is_writing != (status == 1)) {
        link->is_writing = status == 1;
        link->failed = !watch(link, EPOLL_CTL_MOD);
    }
}

static void end_statement(tf_pg_link *link, bool is_queued)
{
    TF_ASSERT(link->sent < TF_PG_JOB_MAX);
    link->since = tf_edge_now();
    link->sent++;
    link->failed = link->failed || !is_queued || tf_libpq.pipelineSync(link->conn) != 1;
    flush(link);
}

void tf_pg_link_send(tf_pg_link *link, const char *sql, const tf_pg_args *args)
{
    end_statement(link, !link->failed && tf_pg_send(link->conn, sql, args));
}

void tf_pg_link_send_prepared(tf_pg_link *link, const char *sql, const tf_pg_args *args)
{
    unsigned index = 0;
    while (index < TF_PG_PREPARED_MAX && link->prepared[index] != NULL && link->prepared[index] != sql) {
        index++;
    }
    if (!link->may_prepare || index == TF_PG_PREPARED_MAX) {
        tf_pg_link_send(link, sql, args);
        return;
    }
    char name[32];
    (void)snprintf(name, sizeof(name), "twofold_%u", index);
    const bool is_new = link->prepared[index] == NULL;
    link->prepared[index] = sql;
    end_statement(link, !link->failed && tf_pg_send_named(link->conn, name, is_new ? sql : NULL, args));
}

/* A statement's result does not mean that it is committed: an error can still follow before the sync. */
static void take_result(tf_pg_link *link, PGresult *result)
{
    PGresult **place = &link->results[link->ended];
    if (tf_libpq.resultStatus(result) == PGRES_PIPELINE_SYNC) {
        link->failed = link->failed || *place == NULL;
        link->ended++;
    } else if (*place == NULL || tf_pg_succeeded(*place)) {
        tf_libpq.clear(*place);
        *place = result;
        return;
    }
    tf_libpq.clear(result);
}

/* Some versions of libpq leave the end of a large TLS record in OpenSSL, where epoll cannot see it. */
static bool consume(const tf_pg_link *link)
{
    while (tf_libpq.consumeInput(link->conn) == 1) {
        const void *ssl = tf_libpq.sslStruct(link->conn, "OpenSSL");
        if (ssl == NULL || tf_libpq.ssl_pending == NULL || tf_libpq.ssl_pending(ssl) == 0) {
            return true;
        }
    }
    return false;
}

void tf_pg_link_pump(tf_pg_link *link)
{
    flush(link);
    link->failed = !consume(link) || link->failed;
    /* One NULL separates the results of two statements; a second one means that libpq has no more. */
    for (unsigned nulls = 0; link->ended < link->sent && nulls < 2 && tf_libpq.isBusy(link->conn) == 0 &&
                             tf_libpq.status(link->conn) == CONNECTION_OK;) {
        PGresult *result = tf_libpq.getResult(link->conn);
        nulls = result == NULL ? nulls + 1 : 0;
        if (result != NULL) {
            take_result(link, result);
        }
    }
    link->failed = link->failed || tf_libpq.status(link->conn) != CONNECTION_OK;
}

bool tf_pg_link_is_done(const tf_pg_link *link)
{
    return !link->failed && link->sent > 0 && link->ended == link->sent;
}

void tf_pg_link_end_job(tf_pg_link *link)
{
    for (size_t i = 0; i < link->sent; i++) {
        tf_libpq.clear(link->results[i]);
        link->results[i] = NULL;
    }
    link->sent = link->ended = 0;
}

const PGresult *tf_pg_link_error(const tf_pg_link *link)
{
    for (size_t i = 0; i < link->sent; i++) {
        if (link->results[i] != NULL && !tf_pg_succeeded(link->results[i])) {
            return link->results[i];
        }
    }
    return NULL;
}
