/* What an operator sees of the gateway: log lines about refusals, metrics, and its part of the status document. */
#include <inttypes.h>

#include "handshake/node_id.h"
#include "node/gateway/internal.h"
#include "node/sys/log_copy.h"
#include "node/sys/text.h"

#define PREFIX "twofold_websocket_"
#define USERS_MAX 100u /* in the status document */

static const char *const cause_names[TF_GW_CAUSES] = {[TF_GW_CAUSE_BAD_REQUEST] = "bad_request",
                                                      [TF_GW_CAUSE_NOT_FOUND] = "not_found",
                                                      [TF_GW_CAUSE_TLS] = "tls",
                                                      [TF_GW_CAUSE_TIMEOUT] = "timeout",
                                                      [TF_GW_CAUSE_FULL] = "full",
                                                      [TF_GW_CAUSE_HANDSHAKES] = "handshakes",
                                                      [TF_GW_CAUSE_DRAINING] = "draining",
                                                      [TF_GW_CAUSE_ORIGIN] = "origin",
                                                      [TF_GW_CAUSE_TOKEN_MISSING] = "token_missing",
                                                      [TF_GW_CAUSE_TOKEN_INVALID] = "token_invalid",
                                                      [TF_GW_CAUSE_TOKEN_EXPIRED] = "token_expired",
                                                      [TF_GW_CAUSE_AUDIENCE] = "audience",
                                                      [TF_GW_CAUSE_DENIED] = "denied",
                                                      [TF_GW_CAUSE_FORBIDDEN] = "forbidden",
                                                      [TF_GW_CAUSE_OVERFLOW] = "overflow",
                                                      [TF_GW_CAUSE_INTERNAL] = "internal"};

static tf_gw_cause cause_of(uint16_t code)
{
    static const struct {
        uint16_t code;
        tf_gw_cause cause;
    } causes[] = {{404, TF_GW_CAUSE_NOT_FOUND},
                  {503, TF_GW_CAUSE_INTERNAL},
                  {TF_GW_CLOSE_INTERNAL, TF_GW_CAUSE_INTERNAL},
                  {TF_GW_CLOSE_TLS, TF_GW_CAUSE_TLS},
                  {TF_GW_CLOSE_UNAUTHORIZED, TF_GW_CAUSE_TOKEN_INVALID},
                  {TF_GW_CLOSE_FORBIDDEN, TF_GW_CAUSE_FORBIDDEN},
                  {TF_GW_CLOSE_TIMEOUT, TF_GW_CAUSE_TIMEOUT},
                  {TF_GW_CLOSE_OVERFLOW, TF_GW_CAUSE_OVERFLOW}};
    for (size_t i = 0; i < sizeof(causes) / sizeof(causes[0]); i++) {
        if (causes[i].code == code) {
            return causes[i].cause;
        }
    }
    return TF_GW_CAUSE_BAD_REQUEST;
}

void tf_gw_report_close(const tf_gw_conn *conn, uint16_t code, const char *reason)
{
    tf_gw_cause cause = conn->cause != TF_GW_CAUSE_NONE ? conn->cause : cause_of(code);
    const char *user = conn->caller.login.user != NULL ? conn->caller.login.user->name : conn->caller.login.tried_name;
    tf_log_field fields[7] = {tf_log_address("address", &conn->address),
                              tf_log_str("user", user[0] != '\0' ? user : "-"), tf_log_uint("code", code),
                              tf_log_str("reason", reason), tf_log_str("cause", cause_names[cause])};
    size_t count = 5;
    if (conn->forwarded_for[0] != '\0') {
        fields[count++] = tf_log_str("forwarded_for", conn->forwarded_for);
    }
    if (cause == TF_GW_CAUSE_ORIGIN) {
        fields[count++] = tf_log_str("origin", conn->origin);
    }
    conn->gateway->refusals[cause]++;
    tf_log_write_by_cause(conn->gateway->host->log, TF_LOG_INFO, "websocket_closed", cause_names[cause], fields, count);
}

static size_t count_users(const tf_gateway *gateway)
{
    size_t count = 0;
    for (const tf_user *user = NULL; (user = tf_users_next(gateway->users, user)) != NULL;) {
        count++;
    }
    return count;
}

bool tf_gw_metrics(const void *front, struct evbuffer *out)
{
    const tf_gateway *gateway = front;
    bool on = gateway != NULL;
    struct ssl_ctx_st *tls = on ? gateway->listeners.tls : NULL;
    const struct {
        const char *name;
        const char *help;
        uint64_t value;
    } rows[] = {
        {PREFIX "connections", "Open WebSockets.", on ? gateway->websocket_count : 0},
        {PREFIX "connections_max", "The limit on open WebSockets.", on ? tf_gw_config(gateway)->connections : 0},
        {PREFIX "users", "Connected users and guests.", on ? count_users(gateway) : 0},
        {PREFIX "accept_paused", "Whether the limit on handshakes is reached.", on && gateway->listeners.is_paused},
        {PREFIX "failed_joins_total", "Refused joins.", on ? gateway->failed_joins : 0}};
    int64_t expiry = tls != NULL ? tf_socket_tls_expiry(tls) : 0;
    bool ok = tf_metrics_put(out, PREFIX "certificate_expiry_timestamp_seconds", "When the certificate expires.",
                             tls != NULL, expiry);
    for (size_t i = 0; ok && i < sizeof(rows) / sizeof(rows[0]); i++) {
        ok = tf_metrics_put(out, rows[i].name, rows[i].help, on, (int64_t)rows[i].value);
    }
    ok = ok && tf_metrics_head(out, PREFIX "refusals_total", "Connections that the relay has refused or closed.");
    for (size_t i = TF_GW_CAUSE_NONE + 1; ok && on && i < TF_GW_CAUSES; i++) {
        ok = evbuffer_add_printf(out, PREFIX "refusals_total{reason=\"%s\"} %" PRIu64 "\n", cause_names[i],
                                 gateway->refusals[i]) > 0;
    }
    return ok;
}

static bool comes_before(const tf_user *a, const tf_user *b)
{
    return a->uses != b->uses ? a->uses > b->uses : strcmp(a->name, b->name) < 0;
}

/* The users with the most connections come first. */
static json_t *users_json(const tf_gateway *gateway, tf_slice match, size_t limit)
{
    const tf_user *top[USERS_MAX + 1];
    size_t count = 0;
    for (const tf_user *user = NULL; (user = tf_users_next(gateway->users, user)) != NULL;) {
        if (!tf_front_matches(tf_slice_str(user->name), match)) {
            continue;
        }
        size_t place = count;
        for (; place > 0 && comes_before(user, top[place - 1]); place--) {
            top[place] = top[place - 1];
        }
        top[place] = user;
        count += count < limit;
    }
    json_t *list = json_array();
    for (size_t i = 0; i < count; i++) {
        char id[TF_NODE_ID_TEXT_LEN + 1];
        tf_node_id_format(&top[i]->id, id);
        (void)json_array_append_new(list, json_pack("{ss ss sb sI}", "name", top[i]->name, "id", id, "guest",
                                                    top[i]->is_guest, "connections", (json_int_t)top[i]->uses));
    }
    return list;
}

static const char *problem_of(const tf_gateway *gateway)
{
    bool is_full = gateway->websocket_count >= tf_gw_config(gateway)->connections;
    return is_full ? TF_GW_FULL : tf_listeners_problem(&gateway->listeners);
}

json_t *tf_gw_status(const void *front, tf_slice match, uint64_t limit)
{
    const tf_gateway *gateway = front;
    struct ssl_ctx_st *tls = gateway->listeners.tls;
    json_t *users = users_json(gateway, match, limit < USERS_MAX ? (size_t)limit : USERS_MAX);
    json_t *refusals = json_object();
    for (size_t i = TF_GW_CAUSE_NONE + 1; i < TF_GW_CAUSES; i++) {
        (void)json_object_set_new(refusals, cause_names[i], json_integer((json_int_t)gateway->refusals[i]));
    }
    return json_pack("{sI sI sI ss* so* so so}", "connections", (json_int_t)gateway->websocket_count, "connections_max",
                     (json_int_t)tf_gw_config(gateway)->connections, "user_count", (json_int_t)count_users(gateway),
                     "problem", problem_of(gateway), "certificate_expires",
                     tls == NULL ? NULL : json_integer(tf_socket_tls_expiry(tls)), "refusals", refusals, "users",
                     users);
}
