/* Chooses among the hosts of a URL. libpq goes by the parameters of the login, which a pooler answers from a cache, also
 * after a promotion and while its server is down. So each host is asked with a query. */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/store/postgres/connect.h"
#include "node/sys/edge_mem.h"

/* The URL overrides these. Once a query has been acknowledged, only keepalives notice that the server has vanished.
 * Three of them fit into tcp_user_timeout, so that one lost packet does not end the connection. */
#define DEFAULTS                                                                                                       \
    "fallback_application_name=twofold connect_timeout=5 tcp_user_timeout=5000 keepalives_idle=2 "                     \
    "keepalives_interval=1"
#define TARGET_OPTION "target_session_attrs"
#define POLL_MS 100 /* the precision of the time limit */

/* The values of target_session_attrs that ask for the primary. The first is the default. */
typedef struct target {
    const char *name;
    const char *sql; /* true if the server suits */
    const char *refusal;
} target;

static const target targets[] = {
    {"read-write", "SELECT pg_catalog.current_setting('transaction_read_only') = 'off'", "session is read-only"},
    {"primary", "SELECT NOT pg_catalog.pg_is_in_recovery()", "server is in hot standby mode"}};

/* The options that have an item for each host. */
static const char *const lists[] = {"host", "hostaddr", "port"};

typedef struct search {
    PQconninfoOption *given;     /* by the URL */
    PQconninfoOption *effective; /* also by the defaults, a service file and the environment */
    const target *target;        /* NULL: libpq chooses */
    size_t count;                /* of hosts; 1 leaves the lists to libpq */
} search;

/* -- options ------------------------------------------------------------------------------------------------------- */

static const char *value_of(const PQconninfoOption *options, const char *keyword)
{
    for (const PQconninfoOption *option = options; option->keyword != NULL; option++) {
        if (option->val != NULL && strcmp(option->keyword, keyword) == 0) {
            return option->val;
        }
    }
    return "";
}

static size_t count_items(const char *list)
{
    size_t count = *list != '\0';
    for (const char *at = list; *at != '\0'; at++) {
        count += *at == ',';
    }
    return count;
}

static tf_slice item_of(const char *list, size_t index)
{
    for (; index > 0 && *list != '\0'; list++) {
        index -= *list == ',';
    }
    return tf_slice_of((const uint8_t *)list, strcspn(list, ","));
}

/* Lists that do not match count as one host, so that libpq reports them. */
static size_t count_hosts(const PQconninfoOption *options)
{
    const size_t names = count_items(value_of(options, "host"));
    const size_t addresses = count_items(value_of(options, "hostaddr"));
    const size_t ports = count_items(value_of(options, "port"));
    const size_t count = addresses > 0 ? addresses : names;
    const bool names_match = names == 0 || names == count;
    const bool ports_match = ports <= 1 || ports == count;
    return count > 0 && names_match && ports_match ? count : 1;
}

static const target *find_target(const char *name)
{
    for (size_t i = 0; i < sizeof(targets) / sizeof(targets[0]); i++) {
        if (*name == '\0' || strcmp(name, targets[i].name) == 0) {
            return &targets[i];
        }
    }
    return NULL;
}

static void write_option(FILE *out, const char *keyword, tf_slice value)
{
    (void)fprintf(out, " %s='", keyword);
    for (size_t i = 0; i < value.len; i++) {
        if (value.data[i] == '\'' || value.data[i] == '\\') {
            (void)fputc('\\', out);
        }
        (void)fputc(value.data[i], out);
    }
    (void)fputc('\'', out);
}

/* Only a connection string can override an option with an empty item, which means libpq's default. NULL: no memory. */
static PGconn *log_in(const search *s, size_t host, const char *target_name)
{
    char *text = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&text, &len);
    if (out == NULL) {
        return NULL;
    }
    (void)fputs(DEFAULTS, out);
    for (const PQconninfoOption *option = s->given; option->keyword != NULL; option++) {
        if (option->val != NULL) {
            write_option(out, option->keyword, tf_slice_str(option->val));
        }
    }
    for (size_t i = 0; s->count > 1 && i < sizeof(lists) / sizeof(lists[0]); i++) {
        const char *list = value_of(s->effective, lists[i]);
        if (count_items(list) > 1) {
            write_option(out, lists[i], item_of(list, host));
        }
    }
    write_option(out, TARGET_OPTION, tf_slice_str(target_name));
    const bool is_written = ferror(out) == 0;
    PGconn *conn = NULL;
    if (fclose(out) == 0 && is_written && text != NULL) {
        conn = tf_libpq.connectdb(text);
        explicit_bzero(text, len); /* it may have a password */
    }
    free(text);
    return conn;
}

/* libpq reads a service file only for a connection. An invalid target ends that before it opens a socket. */
static PQconninfoOption *resolve_options(const search *s)
{
    PGconn *conn = log_in(s, 0, "none");
    PQconninfoOption *options = tf_libpq.conninfo(conn);
    tf_libpq.finish(conn);
    return options;
}

/* -- one host ------------------------------------------------------------------------------------------------------ */

/* A pooler also keeps a query waiting while its pool is full, so a sole host has no limit. */
static tf_time answer_deadline(const search *s)
{
    const long seconds = strtol(value_of(s->effective, "connect_timeout"), NULL, 10);
    return s->count > 1 && seconds > 0 ? tf_edge_now() + (tf_time)seconds * TF_SECOND : TF_NEVER;
}

/* True: PQgetResult will not wait. It also reports a connection that has failed. */
static bool await_result(PGconn *conn, tf_time deadline)
{
    while (tf_libpq.consumeInput(conn) == 1 && tf_libpq.isBusy(conn) == 1) {
        if (tf_edge_now() >= deadline) {
            return false;
        }
        (void)poll(&(struct pollfd){.fd = tf_libpq.socket(conn), .events = POLLIN}, 1, POLL_MS);
    }
    return true;
}

static tf_err check_answer(const search *s, const PGconn *conn, const PGresult *answer, char why[TF_WHY_MAX])
{
    if (tf_libpq.ntuples(answer) != 1 || tf_libpq.nfields(answer) != 1) {
        return tf_pg_explain(conn, answer, why);
    }
    if (strcmp(tf_libpq.getvalue(answer, 0, 0), "t") != 0) {
        return tf_why(why, TF_PG_PREFIX "%s, port %s: %s", tf_libpq.host(conn), tf_libpq.port(conn),
                      s->target->refusal);
    }
    return TF_OK;
}

static tf_err check_server(const search *s, PGconn *conn, char why[TF_WHY_MAX])
{
    const tf_time deadline = answer_deadline(s);
    if (tf_libpq.sendQuery(conn, s->target->sql) != 1) {
        return tf_pg_explain(conn, NULL, why);
    }
    while (await_result(conn, deadline)) {
        PGresult *answer = tf_libpq.getResult(conn);
        if (answer == NULL) {
            return TF_OK;
        }
        const tf_err err = check_answer(s, conn, answer, why);
        tf_libpq.clear(answer);
        if (err != TF_OK) {
            return err;
        }
    }
    return tf_why(why, TF_PG_PREFIX "%s, port %s: no answer within connect_timeout", tf_libpq.host(conn),
                  tf_libpq.port(conn));
}

static void ignore_notice(void *ctx, const char *text)
{
    (void)ctx, (void)text;
}

static PGconn *try_host(const search *s, size_t host, char why[TF_WHY_MAX])
{
    PGconn *conn = log_in(s, host, s->target != NULL ? "any" : value_of(s->given, TARGET_OPTION));
    tf_err err = tf_libpq.status(conn) == CONNECTION_OK ? TF_OK : tf_pg_explain(conn, NULL, why);
    (void)tf_libpq.setNoticeProcessor(conn, ignore_notice, NULL);
    if (err == TF_OK && s->target != NULL) {
        err = check_server(s, conn, why);
    }
    if (err != TF_OK) {
        tf_libpq.finish(conn);
        return NULL;
    }
    return conn;
}

/* -- all hosts ----------------------------------------------------------------------------------------------------- */

static PGconn *try_hosts(const search *s, char why[TF_WHY_MAX])
{
    const bool is_balanced = strcmp(value_of(s->effective, "load_balance_hosts"), "random") == 0;
    const size_t first = is_balanced ? (size_t)(tf_rand_u64(tf_edge_rand()) % s->count) : 0;
    char causes[TF_WHY_MAX] = "";
    PGconn *conn = try_host(s, first, causes);
    for (size_t i = 1; conn == NULL && i < s->count; i++) {
        char cause[TF_WHY_MAX] = "";
        conn = try_host(s, (first + i) % s->count, cause);
        if (conn == NULL) {
            char joined[TF_WHY_MAX] = "";
            (void)tf_why(joined, "%s; %s", causes, cause + strlen(TF_PG_PREFIX));
            memcpy(causes, joined, sizeof(causes));
        }
    }
    if (conn == NULL) {
        memcpy(why, causes, sizeof(causes));
    }
    return conn;
}

PGconn *tf_pg_connect(const char *url, char why[TF_WHY_MAX])
{
    PGconn *conn = NULL;
    search s = {.given = tf_libpq.conninfoParse(url, NULL), .count = 1};
    s.effective = s.given != NULL ? resolve_options(&s) : NULL;
    if (s.effective == NULL) {
        (void)tf_why_failed(TF_ERR_NOMEM, "PostgreSQL", why);
    } else {
        s.target = find_target(value_of(s.given, TARGET_OPTION));
        s.count = s.target != NULL ? count_hosts(s.effective) : 1;
        conn = try_hosts(&s, why);
    }
    tf_libpq.conninfoFree(s.given);
    tf_libpq.conninfoFree(s.effective);
    return conn;
}
