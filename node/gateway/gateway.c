/* Listeners, admission of connections, reload and shutdown. */
#include <errno.h>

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
    tf_node_arm(gateway->admission, full ? conn_at(gateway->transient.head.next)->since + CROWDED_GRACE : TF_NEVER);
}

static void on_crowded(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd, (void)what;
    tf_gateway *gateway = ctx;
    (void)tf_local_hub_enter(gateway->node);
    TF_LOG(gateway->log, TF_LOG_WARN, "handshakes_full", NULL, tf_log_str("gateway", "websocket"),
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

tf_err tf_gateway_new(tf_gateway **out, tf_node *node, tf_log *log, const tf_config *config, const char *data,
                      char why[TF_WHY_MAX])
{
    tf_gateway *gateway = calloc(1, sizeof(*gateway));
    struct event *admission = gateway == NULL ? NULL : evtimer_new(tf_node_loop(node), on_crowded, gateway);
    if (admission == NULL) {
        free(gateway);
        return tf_why_failed(TF_ERR_NOMEM, "cannot start the gateway", why);
    }
    gateway->node = node;
    gateway->hub = tf_local_hub_enter(node);
    gateway->log = log;
    gateway->data = data;
    gateway->admission = admission;
    gateway->handshakes = config->limits.handshakes;
    gateway->window = config->limits.max_in_flight != 0 ? config->limits.max_in_flight : TF_MAX_IN_FLIGHT;
    memcpy(gateway->realm, config->gateway.realm, sizeof(gateway->realm));
    tf_list_init(&gateway->open);
    tf_list_init(&gateway->transient);
    tf_list_init(&gateway->active_users);
    tf_list_init(&gateway->idle_users);
    tf_map_init(&gateway->users, tf_edge_mem(), tf_rand_u64(tf_edge_rand()));
    tf_err err = tf_gateway_reload(gateway, config, why);
    if (err != TF_OK) {
        tf_gateway_free(gateway);
        return err;
    }
    *out = gateway;
    return TF_OK;
}

static void warn_if_plain(const tf_gateway *gateway, const tf_listener *listener)
{
    if (gateway->settings->tls == NULL && !tf_address_is_loopback(tf_listener_local(listener))) {
        TF_LOG(
            gateway->log, TF_LOG_WARN, "websocket_without_tls", NULL,
            tf_log_address("address", tf_listener_local(listener)),
            tf_log_str("why", "tokens and messages are not encrypted; set tls_cert and tls_key, or use a TLS proxy"));
    }
}

static void on_turned_away(void *ctx)
{
    const tf_gateway *gateway = ctx;
    TF_LOG(gateway->log, TF_LOG_WARN, "descriptors_used_up", NULL, tf_log_str("gateway", "websocket"));
}

tf_err tf_gateway_listen(tf_gateway *gateway, const char *address, char why[TF_WHY_MAX])
{
    tf_address literal;
    tf_listener *listener = NULL;
    tf_listener_config config = {.base = tf_node_loop(gateway->node),
                                 .mem = tf_edge_mem(),
                                 .accepted = tf_gw_conn_accept,
                                 .turned_away = on_turned_away,
                                 .ctx = gateway};
    TF_ASSERT(gateway->listener_count < TF_GATEWAY_LIST_MAX);
    if (tf_config_address_parse(&literal, tf_slice_str(address), why) != TF_OK) {
        return TF_ERR_USAGE;
    }
    int fd = tf_listen_tcp(&literal);
    if (fd < 0 || tf_listener_new(&listener, fd, &config) != TF_OK) {
        return tf_why(why, "cannot listen for WebSocket clients on %s: %s", address, strerror(errno));
    }
    gateway->listeners[gateway->listener_count++] = listener;
    TF_LOG(gateway->log, TF_LOG_INFO, "listening", NULL, tf_log_str("gateway", "websocket"),
           tf_log_address("address", tf_listener_local(listener)));
    warn_if_plain(gateway, listener);
    return TF_OK;
}

static void check_credentials(tf_gw_conn *conn)
{
    const char *problem = conn->user == NULL ? NULL : tf_gw_reauthenticate(conn);
    if (problem != NULL) {
        tf_gw_unauthorized(conn, "unauthorized", problem);
    }
    tf_gw_conn_wake(conn);
}

tf_err tf_gateway_reload(tf_gateway *gateway, const tf_config *config, char why[TF_WHY_MAX])
{
    char note_problem[TF_WHY_MAX];
    tf_gw_settings *settings = tf_gw_settings_new(gateway, config, why);
    if (settings == NULL) {
        return TF_ERR_USAGE;
    }
    tf_gw_settings_free(gateway->settings);
    gateway->settings = settings;
    if (tf_token_note_write(&config->gateway, gateway->data, note_problem) != TF_OK) {
        TF_LOG(gateway->log, TF_LOG_WARN, "token_note_failed", NULL, tf_log_str("why", note_problem),
               tf_log_str("remedy", "run `twofold token` with -c FILE"));
    }
    for (size_t i = 0; i < gateway->listener_count; i++) {
        warn_if_plain(gateway, gateway->listeners[i]);
    }
    each_conn(gateway, check_credentials);
    return TF_OK;
}

void tf_gateway_drain(tf_gateway *gateway)
{
    if (gateway != NULL) {
        gateway->draining = true;
        each_conn(gateway, tf_gw_conn_wake);
    }
}

bool tf_gateway_is_drained(const tf_gateway *gateway)
{
    if (gateway == NULL) {
        return true;
    }
    for (tf_list_node *at = gateway->transient.head.next; at != &gateway->transient.head; at = at->next) {
        if (conn_at(at)->ws != NULL) {
            return false;
        }
    }
    return tf_list_is_empty(&gateway->open);
}

void tf_gateway_free(tf_gateway *gateway)
{
    if (gateway == NULL) {
        return;
    }
    each_conn(gateway, tf_gw_conn_free);
    for (size_t i = 0; i < gateway->listener_count; i++) {
        tf_listener_free(gateway->listeners[i]);
    }
    event_free(gateway->admission);
    tf_gw_users_clear(gateway);
    tf_gw_encoded_clear(&gateway->encoded);
    tf_gw_settings_free(gateway->settings);
    free(gateway);
}
