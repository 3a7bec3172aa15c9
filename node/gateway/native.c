/* Frames of the native protocol. The Phoenix binding carries the same frames, except hello. */
#include "node/gateway/internal.h"

bool tf_gw_protocol_is_known(const json_t *protocol)
{
    return protocol == NULL || tf_json_is(protocol, "converger/1") || tf_json_is(protocol, "mekik/1");
}

static void refuse_hello(tf_gw_conn *conn, const char *code, const char *message)
{
    tf_gw_error(&(tf_gw_request){.conn = conn}, code, message);
    tf_gw_conn_close(conn, TF_GW_CLOSE_BAD_REQUEST, message);
}

static bool authenticate(tf_gw_conn *conn, const json_t *token)
{
    const char *problem = token == NULL || json_is_string(token) ? tf_gw_authenticate(conn, tf_json_slice(token))
                                                                 : "the token must be a string";
    if (problem != NULL) {
        tf_gw_unauthorized(conn, "unauthorized", problem);
    }
    return problem == NULL;
}

static void hello(tf_gw_conn *conn, const json_t *frame)
{
    const json_t *token = tf_json_get(frame, "token");
    const json_t *guest = conn->user == NULL && json_string_length(token) == 0 ? tf_json_get(frame, "userId") : NULL;
    tf_slice name = tf_json_slice(tf_json_get(frame, "conversationId"));
    tf_gw_position position = tf_gw_position_read(frame);
    position.has_watermark = true; /* the default is 0 */
    if (!tf_gw_protocol_is_known(tf_json_get(frame, "protocol"))) {
        refuse_hello(conn, "unsupported_protocol", "the protocol must be converger/1 or mekik/1");
    } else if (guest != NULL && !tf_gw_set_guest_name(conn, tf_json_slice(guest))) {
        refuse_hello(conn, "bad_request", "userId must have " TF_USER_NAME_RULE);
    } else if (conn->user == NULL && !authenticate(conn, token)) {
        return;
    } else if (!tf_channel_name_is_valid(name)) {
        refuse_hello(conn, "bad_request", "conversationId must have 1 to 128 characters from A-Z a-z 0-9 . _ : ~ - /");
    } else {
        tf_gw_conn_enter(conn, TF_GW_OPEN);
        tf_gw_join *join = tf_gw_join_new(conn, name, position);
        if (join != NULL) {
            tf_gw_join_open(join);
        }
    }
}

static void refresh(const tf_gw_request *request, const json_t *token)
{
    tf_gw_conn *conn = request->conn;
    if (!authenticate(conn, token)) {
        return;
    }
    int64_t expires_ms = tf_token_expires_ms(conn->claims);
    tf_gw_frame(conn, request->join,
                json_pack("{ss s{so}}", "type", "tokenRefreshed", "data", "expiresAt",
                          expires_ms == INT64_MAX ? json_null() : json_integer(expires_ms)));
    tf_gw_done(request);
    for (tf_gw_join *join = NULL; (join = tf_gw_join_next(conn, join)) != NULL;) {
        (void)tf_gw_join_check_scope(join);
    }
}

void tf_gw_heartbeat(const tf_gw_join *join, json_t *nonce)
{
    uint64_t head = join->subscription != NULL ? join->channel->head : 0;
    tf_gw_frame(join->conn, join,
                json_pack("{ss sI sI sO*}", "type", "heartbeat", "timestamp", (json_int_t)tf_edge_wall_ms(), "headSeq",
                          (json_int_t)head, "nonce", nonce));
}

void tf_gw_native_frame(tf_gw_request *request, const json_t *frame)
{
    const json_t *type = tf_json_get(frame, "type");
    if (tf_json_is(type, "text") || tf_json_is(type, "binary")) {
        tf_gw_send(request, frame);
    } else if (tf_json_is(type, "ping")) {
        tf_gw_heartbeat(request->join, tf_json_get(frame, "nonce"));
        tf_gw_done(request);
    } else if (tf_json_is(type, "sync")) {
        tf_gw_join_sync(request->join, tf_gw_position_read(frame));
        tf_gw_done(request);
    } else if (tf_json_is(type, "auth")) {
        refresh(request, tf_json_get(frame, "token"));
    } else {
        tf_slice id = tf_json_slice(tf_json_get(frame, "clientId"));
        request->client_id = tf_client_id_is_valid(id) ? id : request->client_id;
        tf_gw_error(request, "bad_request", "the type must be text, binary, sync, ping or auth");
    }
}

void tf_gw_native_message(tf_gw_conn *conn, tf_slice text)
{
    const char *problem = NULL;
    json_t *frame = tf_json_parse(text, &problem);
    tf_gw_request request = {.conn = conn, .join = tf_gw_join_next(conn, NULL)};
    if (request.join == NULL && tf_json_is(tf_json_get(frame, "type"), "hello")) {
        hello(conn, frame);
    } else if (request.join == NULL) {
        tf_gw_error(&request, "no_session", frame == NULL ? problem : "send hello first");
    } else if (frame == NULL) {
        tf_gw_error(&request, "bad_request", problem);
    } else {
        tf_gw_native_frame(&request, frame);
    }
    json_decref(frame);
}
