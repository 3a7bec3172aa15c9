/* node/fleet/registry_node on two relays that share PostgreSQL. tests/integration/test_tables.py starts a server and
 * sets TF_POSTGRES_URL. */
#include <stdlib.h>

#include "node/runtime/node_env.h"
#include "node/store/postgres/connect.h"
#include "tests/unit/registry_world.h"

static tf_store stores[NODES];
static char why[TF_WHY_MAX];

static uint64_t sql(const char *statement)
{
    PGresult *result = NULL;
    ck_assert_msg(tf_libpq_load(why) == TF_OK, "%s", why);
    PGconn *conn = tf_pg_connect(getenv("TF_POSTGRES_URL"), why);
    ck_assert_msg(conn != NULL && tf_pg_run(conn, statement, NULL, &result, why) == TF_OK, "%s", why);
    uint64_t value = tf_pg_scalar(result);
    PQclear(result);
    PQfinish(conn);
    return value;
}

static void close_store(void *ctx)
{
    tf_postgres_close(ctx);
}

static void start_relays(void)
{
    (void)sql("DROP SCHEMA IF EXISTS twofold CASCADE");
    for (int i = 0; i < NODES; i++) {
        tf_node_env env = {.store = &stores[i], .close_store = close_store, .ctx = &stores[i]};
        ck_assert_msg(tf_postgres_open(&stores[i], getenv("TF_POSTGRES_URL"), NULL, why) == TF_OK, "%s", why);
        OK(tf_identity_generate(&keys[i], tf_edge_rand()));
        OK(tf_node_new_on(&nodes[i], &(tf_node_config){.identity = keys[i]}, &env, why));
        open_registry(i);
    }
}

START_TEST(first_invitation_raises_the_version_and_reaches_both_relays)
{
    tf_registry_relay listed[TF_REGISTRY_RELAYS_MAX];
    start_relays();
    tf_registry_node *other = relays[GUEST].registry;
    tf_registry_node_set_address(other, S("b.example:7420"));
    EXPECT(GUEST, enrolling(1, 1, "car"), "unknown_ticket");
    ck_assert_uint_eq(sql("SELECT version::bigint FROM twofold.store"), 1);
    check_first_invitation_creates_the_table();
    ck_assert_uint_eq(sql("SELECT version::bigint FROM twofold.store"), 2);
    UNTIL(relays[GUEST].admitted[2] && !relays[GUEST].admitted[1])
    UNTIL(tf_registry_relays(tf_registry_node_rows(other), tf_registry_node_now_ms(other), listed) == 2)
    finish_relays();
}
END_TEST

START_TEST(replacement_on_the_other_relay_gets_the_cursors)
{
    start_relays();
    check_replacement_gets_the_cursors(GUEST);
    UNTIL(relays[HOST].admitted[2] && !relays[HOST].admitted[1])
    finish_relays();
}
END_TEST

static void await_answers(void){UNTIL(relays[HOST].unanswered == 0 && relays[GUEST].unanswered == 0)}

START_TEST(racing_relays_grant_each_use_once_and_compact)
{
    start_relays();
    submit(HOST, inviting(1, "", 901, NULL));
    submit(GUEST, inviting(2, "", 1, NULL));
    await_answers();
    for (uint32_t key = 0; key < 1000; key += 20) {
        enroll_many(HOST, key, key + 10);
        enroll_many(GUEST, key + 10, key + 20);
    }
    await_answers();
    ck_assert_uint_eq(relays[HOST].outcomes[TF_REGISTRY_OK] + relays[GUEST].outcomes[TF_REGISTRY_OK], 2 + 901);
    UNTIL(relays[HOST].count == 901 && relays[GUEST].count == 901 && stored(GUEST, "$registry").first > 1)
    open_registry(GUEST);
    ck_assert(memcmp(relays[HOST].admitted, relays[GUEST].admitted, sizeof(relays[HOST].admitted)) == 0);
    finish_relays();
}
END_TEST

static void end_sessions(void)
{
    (void)sql("SELECT count(pg_terminate_backend(pid, 60000)) FROM pg_stat_activity "
              "WHERE application_name = 'twofold' AND pid <> pg_backend_pid()");
}

static bool is_up(int which)
{
    return tf_registry_node_problem(relays[which].registry) == NULL;
}

START_TEST(peers_stay_while_the_database_is_unusable)
{
    start_relays();
    EXPECT(HOST, inviting(1, "", 9, NULL), "ok");
    EXPECT(HOST, enrolling(1, 1, "car"), "ok");
    (void)sql("ALTER SCHEMA twofold RENAME TO away");
    end_sessions();
    UNTIL(!is_up(HOST) && !is_up(GUEST))
    EXPECT(HOST, enrolling(1, 2, "van"), "unavailable");
    EXPECT(HOST, removing("car"), "unavailable");
    ck_assert(relays[HOST].admitted[1] && relays[HOST].changes == 1);

    close_registry(GUEST); /* this one starts during the outage */
    tf_registry_owner owner = {.peer_added = on_added, .peer_removed = on_removed, .ctx = &relays[GUEST]};
    OK(tf_registry_node_open(&relays[GUEST].registry, nodes[GUEST], &owner));
    EXPECT(GUEST, enrolling(1, 1, "car"), "unavailable");
    ck_assert(!tf_registry_node_is_loaded(relays[GUEST].registry));

    (void)sql("ALTER SCHEMA away RENAME TO twofold");
    UNTIL(is_up(HOST) && is_up(GUEST))
    EXPECT(HOST, enrolling(1, 2, "van"), "ok");
    UNTIL(relays[GUEST].count == 2)
    ck_assert_uint_eq(relays[HOST].changes, 2);
    finish_relays();
}
END_TEST

START_TEST(lost_commit_reloads_the_table)
{
    start_relays();
    EXPECT(HOST, inviting(1, "", 2, NULL), "ok");
    EXPECT(HOST, enrolling(1, 1, "car"), "ok");
    EXPECT(HOST, enrolling(1, 2, "van"), "ok");
    UNTIL(relays[GUEST].count == 2)
    end_sessions();
    (void)sql("DELETE FROM twofold.message WHERE seq = (SELECT head FROM twofold.channel)");
    (void)sql("UPDATE twofold.channel SET head = head - 1");
    UNTIL(relays[HOST].count == 1 && relays[GUEST].count == 1 && is_up(GUEST))
    ck_assert(relays[HOST].admitted[1] && relays[HOST].changes == 3);
    EXPECT(GUEST, enrolling(1, 3, "van"), "ok");
    finish_relays();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {first_invitation_raises_the_version_and_reaches_both_relays,
                                  replacement_on_the_other_relay_gets_the_cursors,
                                  racing_relays_grant_each_use_once_and_compact,
                                  peers_stay_while_the_database_is_unusable,
                                  lost_commit_reloads_the_table,
                                  NULL};
    return tf_test_run_waiting("fleet/registry_postgres", tests);
}
