/* The HTTP request that opens a connection: endpoint, subprotocol and credentials. */
#include "node/gateway/internal.h"
#include "node/http/base64.h"
#include "node/http/upgrade.h"
#include "node/sys/text.h"

#define NATIVE_PATH "/socket/converger/v1"
#define PHOENIX_PATH "/socket/converger/websocket"

static bool refuse(tf_gw_conn *conn, uint16_t status, const char *reason)
{
    tf_upgrade_refuse(status, reason, conn->socket.out);
    tf_gw_conn_close(conn, status, reason);
    return false;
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

static const char *select_protocol(const tf_gw_conn *conn, const tf_http_request *request)
{
    static const char *const native[] = {"converger.v1", "converger.v1+json", NULL};
    static const char *const phoenix[] = {"phoenix", NULL};
    const char *const *name = conn->is_phoenix ? phoenix : native;
    while (*name != NULL && !tf_upgrade_offers(request, *name)) {
        name++;
    }
    return *name;
}

static bool check_endpoint(tf_gw_conn *conn, const tf_http_request *request)
{
    const tf_gateway *gateway = conn->gateway;
    uint8_t room[TF_HTTP_HEAD_MAX];
    conn->is_phoenix = tf_slice_eq(request->path, tf_slice_str(PHOENIX_PATH));
    if (!conn->is_phoenix && !tf_slice_eq(request->path, tf_slice_str(NATIVE_PATH))) {
        return refuse(conn, 404, "the endpoints are " NATIVE_PATH " and " PHOENIX_PATH);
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
    if (gateway->draining || gateway->websocket_count >= gateway->settings->connections) {
        return refuse(conn, 503,
                      gateway->draining ? "the relay is shutting down" : "the limit [gateway] connections is reached");
    }
    return true;
}

static bool check_guest(tf_gw_conn *conn, const tf_http_request *request)
{
    const tf_gw_settings *settings = conn->gateway->settings;
    uint8_t room[TF_HTTP_HEAD_MAX];
    tf_slice name = tf_http_parameter(request, "userId", room);
    if (name.len > 0 && !tf_gw_set_guest_name(conn, name)) {
        return refuse(conn, 400, "userId must have " TF_USER_NAME_RULE);
    }
    if (request->origin.data != NULL) {
        conn->origin = tf_text_copy(request->origin);
        if (conn->origin == NULL) {
            return refuse(conn, 503, "out of memory");
        }
    }
    return !settings->guests || tf_gw_origin_is_allowed(settings, conn->origin) ||
           refuse(conn, 403, TF_GW_FOREIGN_ORIGIN);
}

/* The Phoenix client backs off only if the upgrade fails. Native clients get an error frame, since a browser does not
 * reveal the HTTP status. */
static bool upgrade(tf_gw_conn *conn, tf_slice head)
{
    tf_http_request request;
    uint8_t room[TF_HTTP_HEAD_MAX];
    if (!tf_http_parse(head, &request)) {
        return refuse(conn, 400, "malformed HTTP request or WebSocket handshake");
    }
    tf_slice token = find_token(&request, room);
    if (!check_endpoint(conn, &request) || (token.len == 0 && !check_guest(conn, &request))) {
        return false;
    }
    const char *problem = conn->is_phoenix || token.len > 0 ? tf_gw_authenticate(conn, token) : NULL;
    if (problem != NULL && conn->is_phoenix) {
        return refuse(conn, 403, problem);
    }
    tf_ws *ws = tf_ws_new(conn->socket.out);
    if (ws == NULL || !tf_upgrade_accept(&request, select_protocol(conn, &request), conn->socket.out)) {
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

void tf_gw_request_feed(tf_gw_conn *conn, tf_slice bytes)
{
    const uint8_t *start =
        evbuffer_add(conn->head, bytes.data, bytes.len) == 0 ? evbuffer_pullup(conn->head, -1) : NULL;
    if (start == NULL) {
        tf_gw_conn_out_of_memory(conn);
        return;
    }
    size_t len = evbuffer_get_length(conn->head);
    const uint8_t *end = memmem(start, len < TF_HTTP_HEAD_MAX ? len : TF_HTTP_HEAD_MAX, "\r\n\r\n", 4);
    if (start[0] < 'A' || start[0] > 'z') {
        (void)refuse(conn, 400, "not an HTTP request; wss:// requires tls_cert and tls_key");
    } else if (end != NULL) {
        size_t head_len = (size_t)(end - start) + 4;
        if (upgrade(conn, tf_slice_of(start, head_len))) {
            tf_ws_feed(conn->ws, tf_slice_of(start + head_len, len - head_len));
        }
        (void)evbuffer_drain(conn->head, len);
    } else if (len >= TF_HTTP_HEAD_MAX) {
        (void)refuse(conn, 431, "the HTTP head is longer than 8 KiB");
    }
}
