/* Admission of connections, reload and shutdown. */
#include "node/gateway/internal.h"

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

static void update_admission(tf_gateway *gateway)
{
    size_t count = gateway->transient_count;
    tf_listeners_set_handshakes(&gateway->listeners, count,
                                count > 0 ? conn_at(gateway->transient.head.next)->since : 0);
}

static void on_crowded(void *ctx)
{
    tf_gateway *gateway = ctx;
    (void)tf_local_hub_enter(gateway->host->node);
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

static const tf_listeners_kind listeners_kind = {
    .name = "websocket",
    .protocol = "WebSocket",
    .plain_event = "websocket_without_tls",
    .plain_why = "tokens and messages are not encrypted; set tls_cert and tls_key, or use a TLS proxy",
    .accepted = tf_gw_conn_accept,
    .crowded = on_crowded};

static void check(const tf_config *config, tf_findings *findings)
{
    tf_tls_files files = {config->gateway.tls_cert, config->gateway.tls_key, ""};
    tf_users_check(config, findings);
    tf_listeners_check("[websocket]", &files, findings);
}

static tf_err prepare(void *front, const tf_config *config, char why[TF_WHY_MAX])
{
    tf_gateway *gateway = front;
    tf_tls_files files = {config->gateway.tls_cert, config->gateway.tls_key, ""};
    tf_err err = tf_users_prepare(gateway->users, config, why);
    return err == TF_OK ? tf_listeners_prepare(&gateway->listeners, &files, why) : err;
}

static tf_err reload(void *front, bool is_accepted)
{
    tf_gateway *gateway = front;
    tf_users_reload(gateway->users, is_accepted);
    tf_listeners_reload(&gateway->listeners, is_accepted);
    if (is_accepted) {
        each_conn(gateway, tf_gw_check_credentials);
    }
    return TF_OK;
}

static tf_err start(void **front, const tf_front_host *host, char why[TF_WHY_MAX])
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
    gateway->window = config->limits.max_in_flight != 0 ? config->limits.max_in_flight : TF_MAX_IN_FLIGHT;
    tf_list_init(&gateway->open);
    tf_list_init(&gateway->transient);
    tf_list_init(&gateway->handovers);
    bool has_memory = tf_listeners_init(&gateway->listeners, &listeners_kind, host, gateway) && gateway->users != NULL;
    tf_err err = has_memory ? prepare(gateway, config, why) : TF_ERR_NOMEM;
    err = err == TF_OK ? reload(gateway, true) : err;
    return err == TF_OK ? tf_listeners_open(&gateway->listeners, addresses, why) : err;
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
    tf_gw_handovers_release(gateway);
    tf_listeners_clear(&gateway->listeners);
    tf_users_free(gateway->users);
    tf_gw_encoded_clear(&gateway->encoded);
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
