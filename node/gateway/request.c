/* The HTTP request that opens a connection: endpoint, subprotocol and credentials. Also the health checks. */
#include "node/gateway/internal.h"
#include "node/http/base64.h"
#include "node/http/upgrade.h"
#include "node/sys/text.h"

#define NATIVE_PATH "/socket/converger/v1"
#define PHOENIX_PATH "/socket/converger/websocket"

static bool refuse(tf_gw_conn *conn, uint16_t status, const char *reason)
{
    tf_upgrade_answer(status, reason, conn->is_head, conn->socket.out);
    tf_gw_conn_close(conn, status, reason);
    return false;
}

/* Returns why no WebSocket is admitted now, or NULL. */
static const char *admission_problem(const tf_gateway *gateway)
{
    if (gateway->draining) {
        return "the relay is shutting down";
    }
    return gateway->websocket_count >= tf_gw_config(gateway)->connections ? TF_GW_FULL : NULL;
}

/* Health checks need no token, and are neither logged nor counted. False: the request is none. */
static bool answer_health_check(tf_gw_conn *conn, const tf_http_request *request)
{
    const char *problem = NULL;
    if (tf_slice_eq(request->path, tf_slice_str("/readyz"))) {
        tf_store_stats store;
        tf_node_get_store_stats(conn->gateway->host->node, &store);
        problem = store.state != TF_STORE_WRITABLE ? "the store cannot be written" : admission_problem(conn->gateway);
    } else if (!tf_slice_eq(request->path, tf_slice_str("/healthz"))) {
        return false;
    }
    tf_upgrade_answer(problem == NULL ? 200 : 503, problem == NULL ? "ok" : problem, conn->is_head, conn->socket.out);
    tf_gw_conn_close(conn, 0, "");
    return true;
}

/* Keeps the parts of the request that outlive it. False: out of memory. */
static bool keep_details(tf_gw_conn *conn, const tf_http_request *request)
{
    static const char *const names[] = {"conversationId", "watermark", "epoch"};
    uint8_t room[TF_HTTP_HEAD_MAX];
    tf_slice client = request->forwarded_for;
    conn->is_head = strcmp(request->method, "HEAD") == 0;
    if (client.len > 0 && client.len < sizeof(conn->forwarded_for)) {
        memcpy(conn->forwarded_for, client.data, client.len);
    }
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        tf_slice value = tf_http_parameter(request, names[i], room);
        conn->query = value.len > 0 && conn->query == NULL ? json_object() : conn->query;
        if (value.len > 0 &&
            json_object_set_new(conn->query, names[i], json_stringn_nocheck((const char *)room, value.len)) != 0) {
            return false;
        }
    }
    return true;
}

/* Other authorization schemes are ignored: they belong to a proxy. */
static tf_slice find_token(const tf_http_request *request, uint8_t room[TF_HTTP_HEAD_MAX])
{
    tf_slice token = request->authorization;
    if (tf_http_skip(&token, "Bearer ")) {
        return token;
    }
    token = tf_http_parameter(request, "token", room);
    for (size_t i = 0; token.len == 0 && i < request->protocol_count; i++) {
        tf_slice offer = request->protocols[i];
        if (tf_http_skip(&offer, "base64url.bearer.phx.") && !tf_base64_decode(offer, room, TF_HTTP_HEAD_MAX, &token)) {
            return request->protocols[i]; /* a wrong credential, not a missing one */
        }
    }
    return token;
}

static const char *first_offered(const tf_http_request *request, const char *const *names)
{
    while (*names != NULL && !tf_upgrade_offers(request, *names)) {
        names++;
    }
    return *names;
}

static bool is_own_endpoint(const tf_http_request *request)
{
    return tf_slice_eq(request->path, tf_slice_str(NATIVE_PATH)) ||
           tf_slice_eq(request->path, tf_slice_str(PHOENIX_PATH));
}

/* The front end that takes this client instead of the gateway, or NULL. */
static const tf_front *find_adopter(const tf_gw_conn *conn, const tf_http_request *request)
{
    const tf_front_host *host = conn->gateway->host;
    tf_slice name = request->path;
    bool has_name = tf_http_skip(&name, "/");
    for (const tf_front *f = host->fronts; f < host->fronts + host->front_count; f++) {
        if (f->state != NULL && f->kind->adopt != NULL &&
            ((has_name && tf_slice_eq(name, tf_slice_str(f->kind->name))) ||
             (first_offered(request, f->kind->subprotocols) != NULL && !is_own_endpoint(request)))) {
            return f;
        }
    }
    return NULL;
}

static const char *select_protocol(const tf_gw_conn *conn, const tf_http_request *request)
{
    static const char *const native[] = {"converger.v1", "converger.v1+json", NULL};
    static const char *const phoenix[] = {"phoenix", NULL};
    const tf_front *adopter = find_adopter(conn, request);
    return first_offered(request, adopter != NULL ? adopter->kind->subprotocols : conn->is_phoenix ? phoenix : native);
}

/* A relay can be built without MQTT, the only front end that adopts clients. */
static const char *list_endpoints(const tf_front_host *host)
{
    for (const tf_front *f = host->fronts; f < host->fronts + host->front_count; f++) {
        if (f->kind->adopt != NULL) {
            return "the endpoints are /mqtt, " NATIVE_PATH " and " PHOENIX_PATH;
        }
    }
    return "the endpoints are " NATIVE_PATH " and " PHOENIX_PATH;
}

static bool check_endpoint(tf_gw_conn *conn, const tf_http_request *request)
{
    const tf_gateway *gateway = conn->gateway;
    uint8_t room[TF_HTTP_HEAD_MAX];
    conn->is_phoenix = tf_slice_eq(request->path, tf_slice_str(PHOENIX_PATH));
    if (!is_own_endpoint(request) && find_adopter(conn, request) == NULL) {
        return refuse(conn, 404, list_endpoints(gateway->host));
    }
    if (!request->is_websocket) {
        return refuse(conn, 426, "this endpoint requires an upgrade to WebSocket version 13");
    }
    if (conn->is_phoenix && !tf_slice_eq(tf_http_parameter(request, "vsn", room), tf_slice_str("2.0.0"))) {
        return refuse(conn, 400, "the Phoenix endpoint requires vsn=2.0.0");
    }
    if (request->protocol_count > 0 && select_protocol(conn, request) == NULL) {
        return refuse(conn, 400, "none of the offered subprotocols is supported");
    }
    if (admission_problem(gateway) != NULL) {
        conn->cause = gateway->draining ? TF_GW_CAUSE_DRAINING : TF_GW_CAUSE_FULL;
        return refuse(conn, 503, admission_problem(gateway));
    }
    return true;
}

static bool keep_origin(tf_gw_conn *conn, const tf_http_request *request)
{
    conn->origin = request->origin.data == NULL ? NULL : tf_text_copy(request->origin);
    return request->origin.data == NULL || conn->origin != NULL || refuse(conn, 503, "out of memory");
}

static bool check_guest(tf_gw_conn *conn, const tf_http_request *request)
{
    uint8_t room[TF_HTTP_HEAD_MAX];
    tf_slice name = tf_http_parameter(request, "userId", room);
    if (name.len > 0 && !tf_login_set_guest_name(&conn->caller.login, name)) {
        return refuse(conn, 400, "userId must have " TF_USER_NAME_RULE);
    }
    if (!keep_origin(conn, request)) {
        return false;
    }
    if (tf_users_admit_guests(conn->gateway->users) && !tf_gw_origin_is_allowed(conn->gateway, conn->origin)) {
        conn->cause = TF_GW_CAUSE_ORIGIN;
        return refuse(conn, 403, TF_GW_FOREIGN_ORIGIN);
    }
    return true;
}

/* The Phoenix client backs off only if the upgrade fails. Native clients get an error frame, since a browser does not
 * reveal the HTTP status. */
static bool upgrade(tf_gw_conn *conn, const tf_http_request *request)
{
    uint8_t room[TF_HTTP_HEAD_MAX];
    tf_slice token = find_token(request, room);
    if (token.len == 0 && !check_guest(conn, request)) {
        return false;
    }
    const char *problem = conn->is_phoenix || token.len > 0 ? tf_gw_authenticate(conn, token) : NULL;
    if (problem != NULL && conn->is_phoenix) {
        return refuse(conn, 403, problem);
    }
    tf_ws *ws = tf_ws_new(conn->socket.out);
    if (ws == NULL || !tf_upgrade_accept(request, select_protocol(conn, request), conn->socket.out)) {
        tf_ws_free(ws);
        return refuse(conn, 503, "out of memory");
    }
    conn->ws = ws;
    tf_gw_conn_enter(conn, conn->is_phoenix ? TF_GW_OPEN : TF_GW_HELLO);
    if (problem != NULL) {
        tf_gw_unauthorized(conn, "unauthorized", problem);
    }
    return problem == NULL;
}

/* `early` is the input after the head. */
static void serve(tf_gw_conn *conn, tf_slice head, uint8_t *early, size_t len)
{
    tf_http_request request;
    if (!tf_http_parse(head, &request)) {
        (void)refuse(conn, 400, "malformed HTTP request or WebSocket handshake");
        return;
    }
    if (!keep_details(conn, &request)) {
        (void)refuse(conn, 503, "out of memory");
        return;
    }
    if (answer_health_check(conn, &request) || !check_endpoint(conn, &request)) {
        return;
    }
    const tf_front *adopter = find_adopter(conn, &request);
    if (adopter == NULL) {
        if (upgrade(conn, &request)) {
            tf_ws_feed(conn->ws, tf_slice_of(early, len));
        }
    } else if (keep_origin(conn, &request) &&
               !(tf_upgrade_accept(&request, select_protocol(conn, &request), conn->socket.out) &&
                 tf_gw_handover(conn, adopter, early, len))) {
        tf_gw_conn_out_of_memory(conn);
    }
}

void tf_gw_request_feed(tf_gw_conn *conn, tf_slice bytes)
{
    uint8_t *start = evbuffer_add(conn->head, bytes.data, bytes.len) == 0 ? evbuffer_pullup(conn->head, -1) : NULL;
    if (start == NULL) {
        tf_gw_conn_out_of_memory(conn);
        return;
    }
    size_t len = evbuffer_get_length(conn->head);
    size_t searched = len - bytes.len > 3 ? len - bytes.len - 3 : 0;
    const uint8_t *end =
        memmem(start + searched, (len < TF_UPGRADE_HEAD_MAX ? len : TF_UPGRADE_HEAD_MAX) - searched, "\r\n\r\n", 4);
    if (start[0] < 'A' || start[0] > 'z') {
        (void)refuse(conn, 400, "not an HTTP request; wss:// requires tls_cert and tls_key");
    } else if (end != NULL) {
        size_t head_len = (size_t)(end - start) + 4;
        serve(conn, tf_slice_of(start, head_len), start + head_len, len - head_len);
        (void)evbuffer_drain(conn->head, len);
    } else if (len >= TF_UPGRADE_HEAD_MAX) {
        (void)refuse(conn, 431, "the HTTP head is longer than 32 KiB");
    }
}
