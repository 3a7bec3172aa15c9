/* Listeners, admission of connections, reload and shutdown. */
#include <errno.h>

#include <openssl/ssl.h>

#include "node/config/secret.h"
#include "node/gateway/internal.h"

#define CROWDED_GRACE (2 * TF_SECOND) /* for a handshake, while others wait for its place */

static tf_gw_conn *conn_at(tf_list_node *node)
{
    return TF_CONTAINER(node, tf_gw_conn, in_gateway);
}

/* `visit` may free the connection or move it from the open to the transient list. */
static void each_conn(tf_gateway *gateway, void (*visit)(tf_gw_conn *))
{
    tf_list *lists[] = {&gateway->transient, &gateway->open};
    for (size_t i = 0; i < 2; i++) {
        for (tf_list_node *at = lists[i]->head.next, *next = NULL; at != &lists[i]->head; at = next) {
            next = at->next;
            visit(conn_at(at));
        }
    }
}

/* At the handshake limit, new clients stay in the backlog and the oldest handshake loses its place after a grace time. */
static void update_admission(tf_gateway *gateway)
{
    bool full = gateway->transient_count >= gateway->handshakes;
    for (size_t i = 0; full != gateway->paused && i < gateway->listener_count; i++) {
        tf_listener_pause(gateway->listeners[i], full);
    }
    gateway->paused = full;
    tf_front_arm(gateway->admission, full ? conn_at(gateway->transient.head.next)->since + CROWDED_GRACE : TF_NEVER);
}

static void on_crowded(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd, (void)what;
    tf_gateway *gateway = ctx;
    (void)tf_local_hub_enter(gateway->host->node);
    TF_LOG(gateway->host->log, TF_LOG_WARN, "handshakes_full", NULL, tf_log_str("gateway", "websocket"),
           tf_log_uint("handshakes", gateway->transient_count));
    gateway->refusals[TF_GW_CAUSE_HANDSHAKES]++;
    tf_gw_conn_free(conn_at(gateway->transient.head.next));
}

void tf_gw_enlist(tf_gw_conn *conn)
{
    tf_gateway *gateway = conn->gateway;
    tf_list_append(conn->state == TF_GW_OPEN ? &gateway->open : &gateway->transient, &conn->in_gateway);
    gateway->transient_count += conn->state != TF_GW_OPEN;
    gateway->websocket_count += conn->state == TF_GW_OPEN || conn->state == TF_GW_HELLO;
    update_admission(gateway);
}

void tf_gw_delist(tf_gw_conn *conn)
{
    tf_gateway *gateway = conn->gateway;
    tf_list_remove(&conn->in_gateway);
    gateway->transient_count -= conn->state != TF_GW_OPEN;
    gateway->websocket_count -= conn->state == TF_GW_OPEN || conn->state == TF_GW_HELLO;
    update_admission(gateway);
}

static void warn_if_plain(const tf_gateway *gateway, const tf_listener *listener)
{
    if (gateway->tls == NULL && !tf_address_is_loopback(tf_listener_local(listener))) {
        TF_LOG(
            gateway->host->log, TF_LOG_WARN, "websocket_without_tls", NULL,
            tf_log_address("address", tf_listener_local(listener)),
            tf_log_str("why", "tokens and messages are not encrypted; set tls_cert and tls_key, or use a TLS proxy"));
    }
}

static void on_turned_away(void *ctx)
{
    const tf_gateway *gateway = ctx;
    TF_LOG(gateway->host->log, TF_LOG_WARN, "descriptors_used_up", NULL, tf_log_str("gateway", "websocket"));
}

static tf_err listen_on(tf_gateway *gateway, const char *address, char why[TF_WHY_MAX])
{
    tf_address literal;
    tf_listener *listener = NULL;
    tf_listener_config config = {.base = tf_node_loop(gateway->host->node),
                                 .mem = tf_edge_mem(),
                                 .accepted = tf_gw_conn_accept,
                                 .turned_away = on_turned_away,
                                 .ctx = gateway};
    TF_ASSERT(gateway->listener_count < TF_GATEWAY_LIST_MAX);
    if (tf_config_address_parse(&literal, tf_slice_str(address), why) != TF_OK) {
        return TF_ERR_IO;
    }
    int fd = tf_listen_tcp(&literal);
    if (fd < 0 || tf_listener_new(&listener, fd, &config) != TF_OK) {
        (void)tf_why(why, "cannot listen for WebSocket clients on %s: %s", address, strerror(errno));
        return TF_ERR_IO;
    }
    gateway->listeners[gateway->listener_count++] = listener;
    TF_LOG(gateway->host->log, TF_LOG_INFO, "listening", NULL, tf_log_str("gateway", "websocket"),
           tf_log_address("address", tf_listener_local(listener)));
    warn_if_plain(gateway, listener);
    return TF_OK;
}

static void check(const tf_config *config, tf_findings *findings)
{
    char why[TF_WHY_MAX];
    tf_users_check(config, findings);
    if (config->gateway.tls_cert[0] == '\0') {
        return;
    }
    SSL_CTX *tls = tf_socket_tls_new(config->gateway.tls_cert, config->gateway.tls_key, why);
    const char *problem = tls == NULL ? NULL : tf_socket_tls_problem(tls, tf_edge_wall_ms());
    if (tls == NULL) {
        tf_findings_error(findings, "[websocket] tls_cert, tls_key", why);
    } else if (problem != NULL) {
        tf_findings_warn(findings, "[websocket] tls_cert", problem);
    }
    SSL_CTX_free(tls);
}

static tf_err prepare(void *front, const tf_config *config, char why[TF_WHY_MAX])
{
    tf_gateway *gateway = front;
    const tf_config_gateway *own = &config->gateway;
    tf_err err = tf_users_prepare(gateway->users, config, why);
    if (err != TF_OK || own->tls_cert[0] == '\0') {
        return err;
    }
    gateway->prepared_tls = tf_socket_tls_new(own->tls_cert, own->tls_key, why);
    if (gateway->prepared_tls == NULL) {
        (void)tf_withhold_secrets(why, true);
        return TF_ERR_USAGE;
    }
    const char *problem = tf_socket_tls_problem(gateway->prepared_tls, tf_edge_wall_ms());
    if (problem != NULL) {
        TF_LOG(gateway->host->log, TF_LOG_WARN, "certificate_invalid", NULL, tf_log_str("file", own->tls_cert),
               tf_log_str("why", problem));
    }
    return TF_OK;
}

static tf_err reload(void *front, bool is_accepted)
{
    tf_gateway *gateway = front;
    tf_users_reload(gateway->users, is_accepted);
    SSL_CTX_free(is_accepted ? gateway->tls : gateway->prepared_tls);
    gateway->tls = is_accepted ? gateway->prepared_tls : gateway->tls;
    gateway->prepared_tls = NULL;
    if (is_accepted) {
        for (size_t i = 0; i < gateway->listener_count; i++) {
            warn_if_plain(gateway, gateway->listeners[i]);
        }
        each_conn(gateway, tf_gw_check_credentials);
    }
    return TF_OK;
}

static tf_err start(void **front, tf_front_host *host, char why[TF_WHY_MAX])
{
    const tf_config *config = host->config;
    const tf_config_list *addresses = &TF_CONFIG_CHOOSE(config, host->flags, gateway.addresses)->gateway.addresses;
    tf_gateway *gateway = *front = addresses->count == 0 ? NULL : calloc(1, sizeof(*gateway));
    if (gateway == NULL) {
        return addresses->count == 0 ? TF_OK : TF_ERR_NOMEM;
    }
    gateway->host = host;
    gateway->hub = tf_local_hub_enter(host->node);
    gateway->users = tf_users_new(host, gateway->hub);
    gateway->admission = evtimer_new(tf_node_loop(host->node), on_crowded, gateway);
    gateway->handshakes = config->limits.handshakes;
    gateway->window = config->limits.max_in_flight != 0 ? config->limits.max_in_flight : TF_MAX_IN_FLIGHT;
    tf_list_init(&gateway->open);
    tf_list_init(&gateway->transient);
    tf_err err = gateway->users == NULL || gateway->admission == NULL ? TF_ERR_NOMEM : prepare(gateway, config, why);
    err = err == TF_OK ? reload(gateway, true) : err;
    for (size_t i = 0; err == TF_OK && i < addresses->count; i++) {
        err = listen_on(gateway, addresses->items[i], why);
    }
    return err;
}

static void drain(void *front)
{
    tf_gateway *gateway = front;
    gateway->draining = true;
    each_conn(gateway, tf_gw_conn_wake);
}

static bool is_drained(const void *front)
{
    const tf_gateway *gateway = front;
    for (tf_list_node *at = gateway->transient.head.next; at != &gateway->transient.head; at = at->next) {
        if (conn_at(at)->ws != NULL) {
            return false;
        }
    }
    return tf_list_is_empty(&gateway->open);
}

static void gateway_free(void *front)
{
    tf_gateway *gateway = front;
    each_conn(gateway, tf_gw_conn_free);
    for (size_t i = 0; i < gateway->listener_count; i++) {
        tf_listener_free(gateway->listeners[i]);
    }
    if (gateway->admission != NULL) {
        event_free(gateway->admission);
    }
    tf_users_free(gateway->users);
    tf_gw_encoded_clear(&gateway->encoded);
    SSL_CTX_free(gateway->tls);
    SSL_CTX_free(gateway->prepared_tls);
    free(gateway);
}

const tf_front_kind tf_gateway_front = {.name = "websocket",
                                        .check = check,
                                        .start = start,
                                        .prepare = prepare,
                                        .reload = reload,
                                        .drain = drain,
                                        .is_drained = is_drained,
                                        .status = tf_gw_status,
                                        .metrics = tf_gw_metrics,
                                        .free = gateway_free};
