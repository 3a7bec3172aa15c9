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

static void commit(tf_store *store, tf_store_op *ops, size_t count)
{
    tf_store_group group = {ops, count};
    tf_store_event_type event = TF_STORE_READ_READY;
    store->table->submit(store->ctx, &group);
    while (!store->table->poll(store->ctx, &event) || event != TF_STORE_GROUP_DONE) {
        settle(store);
    }
}

/* The suite cannot fill a database. Here the table of messages has no room, and then that of cursors too. */
static void check_full_disk_refuses_only_what_needs_space(tf_store *store)
{
    const tf_slice name = tf_slice_str("c");
    tf_store_op create = {.kind = TF_STORE_CREATE, .name = name, .epoch = 1};
    (void)open_empty(store);
    commit(store, &create, 1);
    PGconn *conn = tf_pg_connect(url, why);
    must(conn != NULL);
    PQclear(PQexec(conn, "CREATE FUNCTION twofold.fail() RETURNS trigger LANGUAGE plpgsql AS "
                         "$$ BEGIN RAISE disk_full; END $$"));
    for (int round = 0; round < 2; round++) {
        char sql[128];
        tf_store_channel channel;
        (void)snprintf(sql, sizeof(sql), "CREATE TRIGGER t BEFORE INSERT ON twofold.%s EXECUTE FUNCTION twofold.fail()",
                       round == 0 ? "message" : "cursor");
        must(tf_pg_run(conn, sql, NULL, NULL, why) == TF_OK);
        tf_store_op ops[] = {{.kind = TF_STORE_APPEND, .message = {.client_id = name}},
                             {.kind = TF_STORE_CURSOR, .cursor = {.name = name, .epoch = 1, .next = 1}},
                             {.kind = TF_STORE_FORGET, .time_ms = 1 + round}};
        ops[0].message.timestamp_ms = store->table->sharing->now_ms(store->ctx);
        ops[0].channel = ops[1].channel = ops[2].channel = create.channel;
        commit(store, ops, 3);
        (void)tf_why(why, "wrong outcomes on a full disk: %d %d %d", ops[0].outcome, ops[1].outcome, ops[2].outcome);
        must(ops[0].outcome == TF_REFUSAL_STORE_FULL && ops[2].outcome == TF_REFUSAL_NONE);
        must(ops[1].outcome == (round == 0 ? TF_REFUSAL_NONE : TF_REFUSAL_STORE_FULL));
        must(store->table->channel_find(store->ctx, name, &channel) == TF_OK && channel.keys_since_ms == 1 + round);
    }
    PQfinish(conn);
    tf_postgres_close(store);
}

int main(void)
{
    tf_store store = {0};
    url = getenv("TF_POSTGRES_URL");
    (void)tf_why(why, "TF_POSTGRES_URL is not set");
    must(url != NULL);
    check_full_disk_refuses_only_what_needs_space(&store);
    const suite_store tested = {
        .ctx = &store, .open = open_empty, .reopen = reopen, .close = close_store, .settle = settle, .is_shared = true};
    return store_suite_run("node/store/postgres", &tested);
}
