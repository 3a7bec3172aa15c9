/* Encodes answers for both bindings. */
#include <inttypes.h>

#include "node/gateway/internal.h"

static void write_strings(tf_gw_conn *conn, const char *const strings[6])
{
    tf_slice parts[6];
    for (size_t i = 0; i < 6; i++) {
        parts[i] = tf_slice_str(strings[i]);
    }
    tf_gw_write(conn, parts, 6);
}

void tf_gw_write(tf_gw_conn *conn, const tf_slice *parts, size_t count)
{
    tf_ws_send(conn->ws, parts, count);
    tf_gw_conn_wake(conn);
}

char *tf_gw_address(json_t *three)
{
    char *text = tf_json_finish(three);
    if (text != NULL) {
        text[strlen(text) - 1] = ',';
    }
    return text;
}

void tf_gw_push(const tf_gw_join *join, const char *event, const char *payload)
{
    write_strings(join->conn, (const char *[]){join->push_to, "\"", event, "\",", payload, "]"});
}

static void reply_text(tf_gw_conn *conn, const char *address, bool ok, const char *response)
{
    write_strings(conn, (const char *[]){address, "\"phx_reply\",{\"status\":\"", ok ? "ok" : "error",
                                         "\",\"response\":", response, "}]"});
}

void tf_gw_reply(tf_gw_conn *conn, const char *address, bool ok, json_t *response)
{
    char *text = tf_json_finish(response);
    reply_text(conn, address, ok, text);
    free(text);
}

void tf_gw_reply_error(tf_gw_conn *conn, const char *address, const char *reason)
{
    tf_gw_reply(conn, address, false, json_pack("{ss}", "reason", reason));
}

void tf_gw_frame_text(tf_gw_conn *conn, const tf_gw_join *join, const char *frame)
{
    if (conn->is_phoenix) {
        tf_gw_push(join, "frame", frame);
    } else {
        tf_gw_write(conn, (tf_slice[]){tf_slice_str(frame)}, 1);
    }
}

void tf_gw_frame(tf_gw_conn *conn, const tf_gw_join *join, json_t *frame)
{
    char *text = tf_json_finish(frame);
    tf_gw_frame_text(conn, join, text);
    free(text);
}

void tf_gw_done(const tf_gw_request *request)
{
    if (request->reply_to != NULL) {
        reply_text(request->conn, request->reply_to, true, "{}");
    }
}

/* Acks are the hot path. They are printed directly, which is safe for ids in the alphabet of client ids. */
void tf_gw_ack(const tf_gw_request *request, const tf_result_ack *ack)
{
    char text[TF_CLIENT_ID_MAX + TF_ACTIVITY_ID_MAX + 160];
    char watermark[TF_GW_WATERMARK_SIZE];
    const char *duplicate = ack->duplicate ? ",\"duplicate\":true" : "";
    int id_len = ack->id.len <= TF_ACTIVITY_ID_MAX && tf_client_id_is_valid(ack->id) ? (int)ack->id.len : 0;
    if (request->is_post) {
        (void)snprintf(text, sizeof(text), "{\"id\":\"%.*s\",\"seq\":%" PRIu64 ",\"watermark\":\"%s\"%s}", id_len,
                       (const char *)ack->id.data, ack->seq, tf_gw_watermark(ack->seq, watermark), duplicate);
        reply_text(request->conn, request->reply_to, true, text);
        return;
    }
    if (request->client_id.len > 0) {
        (void)snprintf(text, sizeof(text),
                       "{\"type\":\"ack\",\"clientId\":\"%.*s\",\"id\":\"%.*s\",\"seq\":%" PRIu64
                       ",\"timestamp\":%" PRIu64 "%s}",
                       (int)request->client_id.len, (const char *)request->client_id.data, id_len,
                       (const char *)ack->id.data, ack->seq, ack->timestamp_ms, duplicate);
        tf_gw_frame_text(request->conn, request->join, text);
    }
    tf_gw_done(request);
}

/* G8 */
const char *tf_gw_code(tf_refusal refusal)
{
    static const char *const renamed[TF_REFUSAL_COUNT] = {[TF_REFUSAL_MESSAGE_TOO_LARGE] = "payload_too_large",
                                                          [TF_REFUSAL_CHANNEL_CLOSED] = "conversation_closed",
                                                          [TF_REFUSAL_CHANNEL_NOT_FOUND] = "conversation_not_found",
                                                          [TF_REFUSAL_OVERLOADED] = "unavailable",
                                                          [TF_REFUSAL_STORE_FULL] = "unavailable",
                                                          [TF_REFUSAL_DRAINING] = "unavailable"};
    return renamed[refusal] != NULL ? renamed[refusal] : tf_refusal_name(refusal);
}

void tf_gw_refuse(const tf_gw_request *request, const tf_result_refusal *refusal, tf_slice waiting_for)
{
    tf_refusal known = tf_refusal_find(refusal->code);
    json_t *code = tf_json_string(known == TF_REFUSAL_NONE ? refusal->code : tf_slice_str(tf_gw_code(known)));
    json_t *after = refusal->retry_after_ms == 0 ? NULL : json_integer((json_int_t)refusal->retry_after_ms);
    json_t *details = waiting_for.len == 0 ? NULL : json_pack("{so}", "waitingFor", tf_json_string(waiting_for));
    if (request->is_post) {
        tf_gw_reply(request->conn, request->reply_to, false,
                    json_pack("{so so* so*}", "reason", code, "retry_after_ms", after, "details", details));
        return;
    }
    tf_gw_frame(request->conn, request->join,
                json_pack("{ss s{so so* sb so* so* so*}}", "type", "error", "data", "code", code, "message",
                          tf_json_string(refusal->message), "retryable", refusal->retryable, "clientId",
                          tf_json_string(request->client_id), "retryAfterMs", after, "details", details));
    tf_gw_done(request);
}

void tf_gw_error(const tf_gw_request *request, const char *code, const char *message)
{
    tf_result_refusal refusal = {.code = tf_slice_str(code), .message = tf_slice_str(message)};
    tf_gw_refuse(request, &refusal, tf_slice_of(NULL, 0));
}
