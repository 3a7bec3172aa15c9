/* What an operator sees of the MQTT listener: metrics, and its part of the status document. */
#include <inttypes.h>

#include "node/front/json.h"
#include "node/mqtt/roaming.h"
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

/* NULL, or why no listener can accept a client. */
static const char *problem_of(const tf_mqtt_server *server)
{
    const tf_mqtt_broker *broker = &server->broker;
    if (!tf_mqtt_clients_are_ready(broker->clients)) {
        const char *problem = tf_mqtt_records_node_problem(server->session_records);
        return problem != NULL ? problem : "sessions and retained messages are being loaded";
    }
    if (tf_mqtt_roaming_problem(broker->roaming) != NULL) {
        return tf_mqtt_roaming_problem(broker->roaming);
    }
    if (broker->counters.sessions >= broker->limits.sessions) {
        return "the limit [mqtt] sessions is reached";
    }
    return NULL;
}

/* -- listeners ----------------------------------------------------------------------------------------------------- */

typedef struct listener_view {
    const char *name;
    const char *problem;
    bool has_certificate;
    int64_t certificate_expires;
    int64_t clients;
} listener_view;

/* The listeners that have an address or a certificate, and what they amount to. */
typedef struct listener_views {
    listener_view list[1 + TF_CONFIG_MQTT_NAMED_MAX];
    size_t count;
    const listener_view *expiring; /* NULL, or the one whose certificate expires first */
    char problem[TF_WHY_MAX];      /* "", or the first that keeps clients from connecting */
} listener_views;

static int64_t count_clients(const tf_mqtt_server *server, const char *listener)
{
    tf_mqtt_client_view view;
    int64_t count = 0;
    for (const tf_mqtt_conn *conn = NULL; (conn = tf_mqtt_conn_next(server, conn)) != NULL;) {
        count += strcmp(conn->listener, listener) == 0 && tf_mqtt_client_get_view(conn->client, &view);
    }
    return count;
}

static void view_listeners(listener_views *out, const tf_mqtt_server *server)
{
    const char *common = problem_of(server);
    const tf_config_mqtt_listener *listener = NULL;
    (void)snprintf(out->problem, sizeof(out->problem), "%s", common != NULL ? common : "");
    for (size_t i = 0; (listener = tf_config_mqtt_listener_at(server->host->config, i)) != NULL; i++) {
        const tf_listeners *sockets = &tf_mqtt_endpoints_find(&server->endpoints, listener->name)->sockets;
        listener_view *view = &out->list[out->count];
        *view = (listener_view){.name = listener->name,
                                .problem = common != NULL ? common : tf_listeners_problem(sockets),
                                .has_certificate = sockets->tls != NULL,
                                .certificate_expires = sockets->tls != NULL ? tf_socket_tls_expiry(sockets->tls) : 0,
                                .clients = count_clients(server, listener->name)};
        if (view->problem != NULL && out->problem[0] == '\0') {
            (void)snprintf(out->problem, sizeof(out->problem), "%s%s%s",
                           i > 0 ? tf_config_mqtt_label_of(view->name, "").text : "", i > 0 ? ": " : "", view->problem);
        }
        if (view->has_certificate &&
            (out->expiring == NULL || view->certificate_expires < out->expiring->certificate_expires)) {
            out->expiring = view;
        }
        out->count += sockets->count > 0 || view->has_certificate || view->clients > 0;
    }
}

/* A listener's name needs no escaping. */
static bool put_listener_sample(struct evbuffer *out, const char *metric, const listener_view *view, int64_t value)
{
    return evbuffer_add_printf(out, "%s{listener=\"%s\"} %" PRId64 "\n", metric, view->name, value) > 0;
}

static bool put_listener_metrics(struct evbuffer *out, const listener_views *views)
{
    static const char clients[] = PREFIX "listener_clients";
    static const char accepting[] = PREFIX "listener_accepting";
    static const char expiry[] = PREFIX "listener_certificate_expiry_timestamp_seconds";
    const listener_view *end = views->list + views->count;
    bool ok = tf_metrics_head(out, clients, "Connected MQTT clients of a listener.");
    for (const listener_view *view = views->list; ok && view < end; view++) {
        ok = put_listener_sample(out, clients, view, view->clients);
    }
    ok = ok && tf_metrics_head(out, accepting, "0 while new MQTT clients cannot connect to a listener.");
    for (const listener_view *view = views->list; ok && view < end; view++) {
        ok = put_listener_sample(out, accepting, view, view->problem == NULL);
    }
    ok = ok && tf_metrics_head(out, expiry, "When the certificate of an MQTT listener expires.");
    for (const listener_view *view = views->list; ok && view < end; view++) {
        ok = !view->has_certificate || put_listener_sample(out, expiry, view, view->certificate_expires);
    }
    return ok;
}

/* Of one listener, or with NULL of all. */
static json_t *addresses_json(const tf_mqtt_server *server, const char *listener)
{
    json_t *addresses = json_array();
    for (const tf_mqtt_endpoint *at = NULL; (at = tf_mqtt_endpoints_next(&server->endpoints, at)) != NULL;) {
        for (size_t i = 0; i < at->sockets.count && (listener == NULL || strcmp(at->name, listener) == 0); i++) {
            char text[TF_ADDRESS_TEXT_MAX];
            const tf_address *local = tf_listener_local(at->sockets.list[i]);
            (void)json_array_append_new(addresses, json_string(tf_address_format(local, text)));
        }
    }
    return addresses;
}

static json_t *expiry_json(const listener_view *view)
{
    return view != NULL && view->has_certificate ? json_integer(view->certificate_expires) : NULL;
}

static json_t *listeners_json(const tf_mqtt_server *server, const listener_views *views)
{
    json_t *list = json_array();
    for (const listener_view *view = views->list; view < views->list + views->count; view++) {
        (void)json_array_append_new(list,
                                    json_pack("{ss so sI so* ss*}", "name", view->name, "addresses",
                                              addresses_json(server, view->name), "clients", (json_int_t)view->clients,
                                              "certificate_expires", expiry_json(view), "problem", view->problem));
    }
    return list;
}

/* -- clients that repeat a refused message ------------------------------------------------------------------------- */

static const tf_mqtt_refusal_loop *next_loop(const tf_mqtt_server *server, const tf_mqtt_refusal_loop *after)
{
    if (server->broker.limits.drops_refused) { /* a reload has ended them all */
        return NULL;
    }
    return tf_mqtt_refusal_loops_next(tf_mqtt_clients_refusal_loops(server->broker.clients), after, tf_edge_now());
}

/* Names are valid UTF-8 without control characters. */
static const char *escape_label(const char *name, char out[2 * TF_MQTT_LOOP_NAME_MAX + 1])
{
    char *end = out;
    for (; *name != '\0'; name++) {
        if (*name == '\\' || *name == '"') {
            *end++ = '\\';
        }
        *end++ = *name;
    }
    *end = '\0';
    return out;
}

static bool put_loop_metrics(struct evbuffer *out, const tf_mqtt_server *server)
{
    static const char metric[] = PREFIX "refusal_loop";
    char client[2 * TF_MQTT_LOOP_NAME_MAX + 1];
    char user[sizeof(client)];
    bool ok = tf_metrics_head(out, metric, "1 while an MQTT client keeps repeating a refused message.");
    for (const tf_mqtt_refusal_loop *at = NULL; ok && server != NULL && (at = next_loop(server, at)) != NULL;) {
        ok = evbuffer_add_printf(out, "%s{client=\"%s\",user=\"%s\"} 1\n", metric, escape_label(at->client_id, client),
                                 escape_label(at->user, user)) > 0;
    }
    return ok;
}

static json_t *loops_json(const tf_mqtt_server *server)
{
    json_t *list = json_array();
    for (const tf_mqtt_refusal_loop *at = NULL; (at = next_loop(server, at)) != NULL;) {
        (void)json_array_append_new(list, json_pack("{ss ss? sI ss}", "client_id", at->client_id, "user",
                                                    at->user[0] != '\0' ? at->user : NULL, "closes",
                                                    (json_int_t)at->closes, "problem", TF_MQTT_LOOP_ADVICE));
    }
    return list;
}

/* -- the whole ----------------------------------------------------------------------------------------------------- */

bool tf_mqtt_metrics(const void *front, struct evbuffer *out)
{
    const tf_mqtt_server *server = front;
    bool on = server != NULL && tf_mqtt_server_is_running(server);
    listener_views views = {0};
    if (on) {
        view_listeners(&views, server);
    }
    bool ok =
        tf_metrics_put(out, PREFIX "certificate_expiry_timestamp_seconds", "When the first MQTT certificate expires.",
                       views.expiring != NULL, views.expiring != NULL ? views.expiring->certificate_expires : 0) &&
        tf_metrics_put(out, PREFIX "sessions_max", "The limit on MQTT sessions.", on,
                       on ? server->broker.limits.sessions : 0) &&
        tf_metrics_put(out, PREFIX "accepting", "0 while new MQTT clients cannot connect.", on,
                       views.problem[0] == '\0') &&
        put_listener_metrics(out, &views) && put_loop_metrics(out, on ? server : NULL);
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
    return json_pack("{so* so? ss ss ss sb sI sI sI ss?}", "client_id", name_json(view->identity->client_id), "user",
                     name_json(tf_mqtt_user_name(view->identity->user)), "listener", conn->listener, "address",
                     tf_address_format(&conn->address, address), "version", view->version == TF_MQTT_V5 ? "5" : "3.1.1",
                     "persistent", view->is_persistent, "keepalive_seconds", (json_int_t)view->keepalive_s,
                     "connected_seconds", (json_int_t)((tf_edge_now() - view->since) / TF_SECOND), "queued_bytes",
                     (json_int_t)view->queued_bytes, "stalled",
                     view->stall == TF_REFUSAL_NONE ? NULL : tf_refusal_name(view->stall));
}

static void list_connections(json_t *list, const tf_mqtt_server *server, bool stalled, tf_slice match, size_t limit)
{
    tf_mqtt_client_view view;
    for (const tf_mqtt_conn *conn = NULL;
         json_array_size(list) < limit && (conn = tf_mqtt_conn_next(server, conn)) != NULL;) {
        if (tf_mqtt_client_get_view(conn->client, &view) && (view.stall != TF_REFUSAL_NONE) == stalled &&
            (tf_front_matches(view.identity->client_id, match) ||
             tf_front_matches(tf_mqtt_user_name(view.identity->user), match))) {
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
    listener_views views = {0};
    view_listeners(&views, server);
    size_t listed = limit < LISTED_MAX ? (size_t)limit : LISTED_MAX;
    json_t *connections = json_array();
    if (server->broker.counters.stalled_clients > 0) {
        list_connections(connections, server, true, match, listed);
    }
    list_connections(connections, server, false, match, listed);
    json_t *status =
        json_pack("{so so ss* so* sI so sI so}", "addresses", addresses_json(server, NULL), "listeners",
                  listeners_json(server, &views), "problem", views.problem[0] != '\0' ? views.problem : NULL,
                  "certificate_expires", expiry_json(views.expiring), "sessions_max",
                  (json_int_t)server->broker.limits.sessions, "connections", connections, "stalled_disconnected",
                  (json_int_t)count_stalled_disconnected(server), "refusal_loops", loops_json(server));
    for (size_t i = 0; status != NULL && i < sizeof(counters) / sizeof(counters[0]); i++) {
        (void)json_object_set_new(status, counters[i].member, json_integer(counter_at(server, i)));
    }
    return status;
}
