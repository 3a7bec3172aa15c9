/* What an operator sees of the MQTT listener: metrics, and its part of the status document. */
#include "node/front/json.h"
#include "node/mqtt/server.h"
#include "node/sys/edge_mem.h"

#define PREFIX "twofold_mqtt_"
#define LISTED_MAX 100u /* connections in the status document */
#define NAME_MAX_SHOWN 256u

static const struct {
    const char *member;
    const char *metric;
    const char *help;
    size_t offset;
} counters[] = {
#define TF_X(member, metric, help) {#member, PREFIX metric, help, offsetof(tf_mqtt_counters, member)},
    TF_MQTT_COUNTERS(TF_X)
#undef TF_X
};

static int64_t counter_at(const tf_mqtt_server *server, size_t index)
{
    int64_t value = 0;
    memcpy(&value, (const char *)&server->broker.counters + counters[index].offset, sizeof(value));
    return value;
}

static const char *problem_of(const tf_mqtt_server *server)
{
    const tf_mqtt_broker *broker = &server->broker;
    if (!tf_mqtt_clients_are_ready(broker->clients)) {
        const char *problem = tf_mqtt_records_node_problem(server->session_records);
        return problem != NULL ? problem : "sessions and retained messages are being loaded";
    }
    if (broker->counters.sessions >= broker->limits.sessions) {
        return "the limit [mqtt] sessions is reached";
    }
    return tf_listeners_problem(&server->listeners);
}

bool tf_mqtt_metrics(const void *front, struct evbuffer *out)
{
    const tf_mqtt_server *server = front;
    bool on = server != NULL && tf_mqtt_server_is_running(server);
    struct ssl_ctx_st *tls = on ? server->listeners.tls : NULL;
    bool ok = tf_metrics_put(out, PREFIX "certificate_expiry_timestamp_seconds", "When the MQTT certificate expires.",
                             tls != NULL, tls != NULL ? tf_socket_tls_expiry(tls) : 0) &&
              tf_metrics_put(out, PREFIX "sessions_max", "The limit on MQTT sessions.", on,
                             on ? server->broker.limits.sessions : 0) &&
              tf_metrics_put(out, PREFIX "accepting", "0 while new MQTT clients cannot connect.", on,
                             on && problem_of(server) == NULL);
    for (size_t i = 0; ok && i < sizeof(counters) / sizeof(counters[0]); i++) {
        ok = tf_metrics_put(out, counters[i].metric, counters[i].help, on, on ? counter_at(server, i) : 0);
    }
    return ok;
}

/* A long name is cut between two characters. */
static json_t *name_json(tf_slice name)
{
    size_t len = name.len < NAME_MAX_SHOWN ? name.len : NAME_MAX_SHOWN;
    while (len > 0 && len < name.len && (name.data[len] & 0xC0) == 0x80) {
        len--;
    }
    return tf_json_string(tf_slice_of(name.data, len));
}

static json_t *connection_json(const tf_mqtt_conn *conn, const tf_mqtt_client_view *view)
{
    char address[TF_ADDRESS_TEXT_MAX];
    return json_pack("{so* so? ss ss sb sI sI sI ss?}", "client_id", name_json(view->identity->client_id), "user",
                     name_json(view->identity->user), "address", tf_address_format(&conn->address, address), "version",
                     view->version == TF_MQTT_V5 ? "5" : "3.1.1", "persistent", view->is_persistent,
                     "keepalive_seconds", (json_int_t)view->keepalive_s, "connected_seconds",
                     (json_int_t)((tf_edge_now() - view->since) / TF_SECOND), "queued_bytes",
                     (json_int_t)view->queued_bytes, "stalled",
                     view->stall == TF_REFUSAL_NONE ? NULL : tf_refusal_name(view->stall));
}

static void list_connections(json_t *list, const tf_mqtt_server *server, bool stalled, tf_slice match, size_t limit)
{
    tf_mqtt_client_view view;
    for (const tf_mqtt_conn *conn = NULL;
         json_array_size(list) < limit && (conn = tf_mqtt_conn_next(server, conn)) != NULL;) {
        if (tf_mqtt_client_get_view(conn->client, &view) && (view.stall != TF_REFUSAL_NONE) == stalled &&
            (tf_front_matches(view.identity->client_id, match) || tf_front_matches(view.identity->user, match))) {
            (void)json_array_append_new(list, connection_json(conn, &view));
        }
    }
}

/* Publishes outlast their connection, and their client still counts as stalled. */
static int64_t count_stalled_disconnected(const tf_mqtt_server *server)
{
    tf_mqtt_client_view view;
    int64_t count = (int64_t)server->broker.counters.stalled_clients;
    for (const tf_mqtt_conn *conn = NULL; count > 0 && (conn = tf_mqtt_conn_next(server, conn)) != NULL;) {
        count -= tf_mqtt_client_get_view(conn->client, &view) && view.stall != TF_REFUSAL_NONE;
    }
    return count;
}

json_t *tf_mqtt_status(const void *front, tf_slice match, uint64_t limit)
{
    const tf_mqtt_server *server = front;
    if (!tf_mqtt_server_is_running(server)) {
        return json_null();
    }
    struct ssl_ctx_st *tls = server->listeners.tls;
    size_t listed = limit < LISTED_MAX ? (size_t)limit : LISTED_MAX;
    json_t *addresses = json_array();
    json_t *connections = json_array();
    for (size_t i = 0; i < server->listeners.count; i++) {
        char text[TF_ADDRESS_TEXT_MAX];
        const tf_address *local = tf_listener_local(server->listeners.list[i]);
        (void)json_array_append_new(addresses, json_string(tf_address_format(local, text)));
    }
    if (server->broker.counters.stalled_clients > 0) {
        list_connections(connections, server, true, match, listed);
    }
    list_connections(connections, server, false, match, listed);
    json_t *status = json_pack("{so ss* so* sI so sI}", "addresses", addresses, "problem", problem_of(server),
                               "certificate_expires", tls == NULL ? NULL : json_integer(tf_socket_tls_expiry(tls)),
                               "sessions_max", (json_int_t)server->broker.limits.sessions, "connections", connections,
                               "stalled_disconnected", (json_int_t)count_stalled_disconnected(server));
    for (size_t i = 0; status != NULL && i < sizeof(counters) / sizeof(counters[0]); i++) {
        (void)json_object_set_new(status, counters[i].member, json_integer(counter_at(server, i)));
    }
    return status;
}
