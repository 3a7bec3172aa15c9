/* A join as WebSocket clients see it: its position, welcome, gaps, answers and end. */
#include "node/gateway/internal.h"

static tf_gw_join *join_of(tf_join *core)
{
    return (tf_gw_join *)core;
}

tf_gw_join *tf_gw_join_next(const tf_gw_conn *conn, const tf_gw_join *after)
{
    return join_of(tf_caller_next_join(&conn->caller, (const tf_join *)after));
}

size_t tf_gw_frame_limit(const json_t *parameters)
{
    const json_t *limit = tf_json_get(parameters, "maxFrameBytes");
    json_int_t bytes = json_integer_value(limit);
    if (limit == NULL || bytes > INT32_MAX) {
        return SIZE_MAX;
    }
    return bytes >= TF_GW_FRAME_LIMIT_MIN ? (size_t)bytes : 0;
}

tf_gw_join *tf_gw_join_new(tf_gw_conn *conn, const json_t *parameters)
{
    tf_gw_join *join = malloc(sizeof(*join));
    struct evbuffer *batch = join == NULL ? NULL : evbuffer_new();
    if (batch == NULL) {
        free(join);
        tf_gw_conn_out_of_memory(conn);
        return NULL;
    }
    *join = (tf_gw_join){.conn = conn,
                         .position = tf_gw_position_read(parameters),
                         .max_frame = tf_gw_frame_limit(parameters),
                         .batch = batch};
    return join;
}

static void release(tf_join *core)
{
    tf_gw_join *join = join_of(core);
    evbuffer_free(join->batch);
    json_decref(join->ref);
    free(join->push_to);
    free(join->reply_to);
    free(join);
}

/* G9 */
static const char *check_position(const tf_gw_join *join, const tf_gw_position *position)
{
    if (position->is_invalid) {
        return "the watermark or epoch is malformed";
    }
    /* a new mirror has no epoch until it hears from its home (C23) */
    if (position->has_epoch && position->epoch != TF_EPOCH_UNKNOWN && position->epoch != join->core.channel->epoch) {
        return "the watermark belongs to another epoch of this conversation";
    }
    return position->watermark > join->core.channel->head ? "the watermark is beyond the last message" : NULL;
}

static void subscribe(tf_join *core)
{
    tf_gw_join *join = join_of(core);
    join->position_problem = check_position(join, &join->position);
    bool resumes = join->position.has_watermark && join->position_problem == NULL;
    if (join->position.is_last) {
        tf_join_subscribe(core, tf_join_latest_seq(core), join->uses_sets);
    } else {
        tf_join_subscribe(core, resumes ? join->position.watermark + 1 : 0, join->uses_sets);
    }
}

void tf_gw_join_sync(tf_gw_join *join, tf_gw_position position)
{
    tf_gw_request request = {.conn = join->conn, .join = join};
    const char *problem = position.has_watermark ? check_position(join, &position) : "sync requires a watermark";
    if (join->core.subscription == NULL) {
        tf_gw_error(&request, "forbidden", "this user has no read right for this conversation");
    } else if (problem != NULL) {
        tf_gw_error(&request, "invalid_watermark", problem);
    } else {
        join->position = position;
        subscribe(&join->core);
    }
}

static json_t *describe(const tf_gw_join *join, uint64_t head, bool can_read)
{
    const tf_gw_conn *conn = join->conn;
    json_t *limits = json_pack("{si si si si si si si}", "maxInFlight", (int)conn->gateway->window, "maxFrameBytes",
                               (int)TF_WS_MESSAGE_MAX, "maxTextBytes", (int)tf_gw_text_max(join), "maxMetadataBytes",
                               (int)TF_GW_METADATA_MAX, "heartbeatIntervalMs", (int)(TF_GW_HEARTBEAT / TF_MS),
                               "idleTimeoutMs", (int)(TF_GW_IDLE / TF_MS), "replayBatch", (int)TF_GW_REPLAY_BATCH);
    return json_pack("{ss s[s] ss ss so sI so s[] s{sb so*} so}", "protocol", "converger/1", "compat", "mekik/1",
                     "conversationId", join->core.name, "userId", conn->caller.login.user->name, "connectionId",
                     tf_gw_hex(conn->caller.instance), "watermark", (json_int_t)head, "epoch",
                     tf_gw_hex(join->core.channel->epoch), "pending", "capabilities", "acks", true, "read",
                     can_read ? NULL : json_false(), "limits", limits);
}

static void welcome(tf_join *core, uint64_t head, bool can_read)
{
    tf_gw_join *join = join_of(core);
    tf_gw_conn *conn = join->conn;
    if (conn->is_phoenix) {
        tf_gw_reply(conn, join->reply_to, true, describe(join, head, can_read));
    }
    if (!join->uses_sets) {
        tf_gw_frame(conn, join, json_pack("{ss so}", "type", "welcome", "data", describe(join, head, can_read)));
    }
    if (can_read && join->position_problem != NULL) {
        tf_gw_error(&(tf_gw_request){.conn = conn, .join = join}, "invalid_watermark", join->position_problem);
    }
}

static void ended(tf_join *core, tf_refusal refusal, tf_slice message)
{
    tf_gw_join *join = join_of(core);
    tf_gw_conn *conn = join->conn;
    bool forbidden = refusal == TF_REFUSAL_FORBIDDEN;
    tf_result_refusal error = {.code = tf_refusal_code(refusal),
                               .message = message,
                               .retryable = tf_refusal_is_retryable(refusal),
                               .retry_after_ms = tf_refusal_retry_after_ms(refusal)};
    conn->gateway->failed_joins += !join->core.has_started;
    if (conn->is_phoenix && !join->core.has_started) {
        tf_gw_reply_error(conn, join->reply_to, forbidden ? "unauthorized" : tf_gw_code(refusal));
        return;
    }
    tf_gw_activity_flush(core);
    tf_gw_refuse(&(tf_gw_request){.conn = conn, .join = join}, &error, tf_slice_of(NULL, 0));
    if (conn->is_phoenix) {
        conn->lost_join = conn->lost_join || error.retryable;
        tf_gw_push(join, error.retryable ? "phx_error" : "phx_close", "{}");
    } else if (join->core.overflowed) {
        tf_gw_conn_close(conn, TF_GW_CLOSE_OVERFLOW, "too many refused sends");
    } else {
        tf_gw_conn_close(conn, forbidden ? TF_GW_CLOSE_FORBIDDEN : TF_GW_CLOSE_BAD_REQUEST, tf_gw_code(refusal));
    }
}

static void send_gap(tf_join *core, const tf_port_gap *gap)
{
    bool renumbered = gap->reason == TF_GAP_EPOCH;
    tf_gw_activity_flush(core);
    tf_gw_frame(join_of(core)->conn, join_of(core),
                json_pack("{ss s{sI sI so so*}}", "type", "gap", "data", "first",
                          (json_int_t)(renumbered ? 1 : gap->first), "last", (json_int_t)(gap->next - 1), "reason",
                          tf_json_string(tf_gap_reason_name(gap->reason)), "epoch",
                          renumbered ? tf_gw_hex(gap->epoch) : NULL));
}

/* A client whose input is paused is waiting for the relay, and is not idle. */
static void note_progress(tf_join *core)
{
    tf_gw_conn *conn = join_of(core)->conn;
    if (conn->paused && evbuffer_get_length(conn->socket.out) == 0) {
        conn->heard_at = tf_edge_now();
    }
}

static tf_gw_request request_of(tf_join *core, const tf_join_send *send)
{
    return (tf_gw_request){.conn = join_of(core)->conn,
                           .join = join_of(core),
                           .reply_to = send->context.len == 0 ? NULL : (const char *)send->context.data,
                           .client_id = send->client_id,
                           .is_post = send->flag};
}

static void acked(tf_join *core, const tf_join_send *send, const tf_result_ack *ack)
{
    tf_gw_request request = request_of(core, send);
    note_progress(core);
    tf_gw_ack(&request, ack);
}

static void refused(tf_join *core, const tf_join_send *send, const tf_result_refusal *refusal, tf_slice waiting_for)
{
    tf_gw_request request = request_of(core, send);
    note_progress(core);
    tf_gw_refuse(&request, refusal, waiting_for);
}

static void wake(tf_caller *caller)
{
    tf_gw_conn_wake(TF_CONTAINER(caller, tf_gw_conn, caller));
}

static bool has_room(const tf_caller *caller)
{
    const tf_gw_conn *conn = TF_CONST_CONTAINER(caller, tf_gw_conn, caller);
    return conn->state == TF_GW_OPEN && evbuffer_get_length(conn->socket.out) < TF_GW_OUTPUT_ROOM;
}

const tf_join_handlers tf_gw_join_handlers = {.noun = "conversation",
                                              .wake = wake,
                                              .has_room = has_room,
                                              .opened = subscribe,
                                              .started = welcome,
                                              .message = tf_gw_activity_deliver,
                                              .gap = send_gap,
                                              .flush = tf_gw_activity_flush,
                                              .acked = acked,
                                              .refused = refused,
                                              .delayed = note_progress,
                                              .ended = ended,
                                              .release = release};
