/* node/store/postgres: the store suite. tests/integration/test_postgres_store.py starts a server and sets TF_POSTGRES_URL. */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/store/postgres/connect.h"
#include "tests/unit/store_suite.h"

static const char *url;
static char why[TF_WHY_MAX];

static void must(bool condition)
{
    if (!condition) {
        (void)fprintf(stderr, "%s\n", why);
        abort();
    }
}

static void close_store(void *ctx)
{
    tf_postgres_close(ctx);
}

static tf_store reopen(void *ctx)
{
    tf_store *store = ctx;
    tf_postgres_close(store);
    must(tf_postgres_open(store, url, NULL, why) == TF_OK);
    return *store;
}

static tf_store open_empty(void *ctx)
{
    PGconn *conn = tf_pg_connect(url, why);
    must(conn != NULL && tf_pg_run(conn, "DROP SCHEMA IF EXISTS twofold CASCADE", NULL, NULL, why) == TF_OK);
    PQfinish(conn);
    return reopen(ctx);
}

static void settle(void *ctx)
{
    const tf_store *store = ctx;
    (void)poll(&(struct pollfd){.fd = store->table->sharing->fd(store->ctx), .events = POLLIN}, 1, -1);
}

int main(void)
{
    tf_store store = {0};
    url = getenv("TF_POSTGRES_URL");
    (void)tf_why(why, "TF_POSTGRES_URL is not set");
    must(url != NULL);
    const suite_store tested = {
        .ctx = &store, .open = open_empty, .reopen = reopen, .close = close_store, .settle = settle, .is_shared = true};
    return store_suite_run("node/store/postgres", &tested);
}
