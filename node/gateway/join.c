/* The life of a join: open the channel, subscribe, welcome the client, end. */
#include "node/gateway/internal.h"

tf_gw_join *tf_gw_join_next(const tf_gw_conn *conn, const tf_gw_join *after)
{
    tf_list_node *next = after == NULL ? conn->joins.head.next : after->in_conn.next;
    return next == &conn->joins.head ? NULL : TF_CONTAINER(next, tf_gw_join, in_conn);
}

tf_port_call tf_gw_join_call(const tf_gw_join *join, const void *cookie)
{
    return (tf_port_call){
        .hub = join->conn->gateway->hub, .port = join->port, .channel = join->channel, .promise = (uintptr_t)cookie};
}

void tf_gw_join_note(tf_gw_join *join, tf_err err)
{
    if (err != TF_OK) {
        join->error = err;
        tf_gw_conn_wake(join->conn);
    }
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

tf_gw_join *tf_gw_join_new(tf_gw_conn *conn, tf_slice name, const json_t *parameters)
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
    memcpy(join->name, name.data, name.len);
    tf_gw_sends_init(join);
    tf_list_append(&conn->joins, &join->in_conn);
    conn->join_count++;
    return join;
}

void tf_gw_join_free(tf_gw_join *join)
{
    tf_port_free(join->port);
    tf_gw_sends_clear(join);
    tf_list_remove(&join->in_conn);
    join->conn->join_count--;
    tf_gw_conn_wake(join->conn); /* its share of the window is free */
    evbuffer_free(join->batch);
    json_decref(join->ref);
    free(join->push_to);
    free(join->reply_to);
    free(join);
}

bool tf_gw_join_check_scope(tf_gw_join *join)
{
    bool allowed = tf_token_allows(join->conn->claims, tf_slice_str(join->name));
    if (!allowed) {
        tf_gw_join_end(join, TF_REFUSAL_FORBIDDEN, tf_slice_str("the token does not cover this conversation"));
    }
    return allowed;
}

void tf_gw_join_open(tf_gw_join *join)
{
    tf_gw_conn *conn = join->conn;
    tf_args_open args = {.channel = tf_slice_str(join->name), .existing_only = tf_token_is_read_only(conn->claims)};
    tf_port_config config = {.id = conn->user->id,
                             .instance = conn->instance,
                             .max_message = TF_MESSAGE_MAX,
                             .rates = &conn->user->rates,
                             .error = &join->error,
                             .owner = join};
    if (tf_gw_join_check_scope(join)) {
        tf_err err = tf_port_new(&join->port, conn->gateway->hub, tf_edge_now(), &tf_gw_binding, &config);
        tf_port_call call = tf_gw_join_call(join, join);
        tf_gw_join_note(join, err != TF_OK ? err : tf_hub_open(&call, &args));
    }
}

/* G9 */
static const char *check_position(const tf_gw_join *join, const tf_gw_position *position)
{
    if (position->is_invalid) {
        return "the watermark or epoch is malformed";
    }
    /* a new mirror has no epoch until it hears from its home (C23) */
    if (position->has_epoch && position->epoch != TF_EPOCH_UNKNOWN && position->epoch != join->channel->epoch) {
        return "the watermark belongs to another epoch of this conversation";
    }
    return position->watermark > join->channel->head ? "the watermark is beyond the last message" : NULL;
}

static void subscribe(tf_gw_join *join)
{
    tf_port_call call = tf_gw_join_call(join, join);
    tf_args_subscribe args = {.from.kind = TF_FROM_NEW, .echo = join->uses_sets, .limit = UINT64_MAX};
    join->position_problem = check_position(join, &join->position);
    join->next = UINT64_MAX;
    join->asked_epoch = TF_EPOCH_UNKNOWN;
    if (join->position.has_watermark && join->position_problem == NULL) {
        join->next = join->position.watermark + 1;
        args.from = (tf_from){.kind = TF_FROM_SEQ, .value = join->next};
        args.epoch = join->asked_epoch = join->channel->epoch;
        args.has_epoch = args.epoch != TF_EPOCH_UNKNOWN;
    }
    join->state = TF_GW_JOIN_ASKING;
    tf_gw_join_note(join, tf_hub_subscribe(&call, &args));
}

void tf_gw_join_sync(tf_gw_join *join, tf_gw_position position)
{
    tf_gw_request request = {.conn = join->conn, .join = join};
    const char *problem = position.has_watermark ? check_position(join, &position) : "sync requires a watermark";
    if (join->subscription == NULL) {
        tf_gw_error(&request, "forbidden", "this user has no read right for this conversation");
    } else if (problem != NULL) {
        tf_gw_error(&request, "invalid_watermark", problem);
    } else {
        tf_hub_unsubscribe(join->subscription);
        join->position = position;
        subscribe(join);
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
                     "conversationId", join->name, "userId", conn->user->name, "connectionId",
                     tf_gw_hex(conn->instance), "watermark", (json_int_t)head, "epoch", tf_gw_hex(join->channel->epoch),
                     "pending", "capabilities", "acks", true, "read", can_read ? NULL : json_false(), "limits", limits);
}

void tf_gw_join_welcome(tf_gw_join *join, uint64_t head, bool can_read)
{
    tf_gw_conn *conn = join->conn;
    join->state = join->state == TF_GW_JOIN_ASKING ? TF_GW_JOIN_READY : join->state;
    tf_gw_conn_wake(conn);
    if (join->welcomed) {
        return;
    }
    join->welcomed = true;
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

void tf_gw_join_end(tf_gw_join *join, tf_refusal refusal, tf_slice message)
{
    tf_gw_conn *conn = join->conn;
    bool forbidden = refusal == TF_REFUSAL_FORBIDDEN;
    tf_result_refusal error = {.code = tf_refusal_code(refusal),
                               .message = message,
                               .retryable = tf_refusal_is_retryable(refusal),
                               .retry_after_ms = tf_refusal_retry_after_ms(refusal)};
    join->state = TF_GW_JOIN_ENDED;
    conn->gateway->failed_joins += !join->welcomed;
    if (conn->is_phoenix && !join->welcomed) {
        tf_gw_reply_error(conn, join->reply_to, forbidden ? "unauthorized" : tf_gw_code(refusal));
        return;
    }
    tf_gw_activity_flush(join);
    tf_gw_refuse(&(tf_gw_request){.conn = conn, .join = join}, &error, tf_slice_of(NULL, 0));
    if (conn->is_phoenix) {
        conn->lost_join = conn->lost_join || error.retryable;
        tf_gw_push(join, error.retryable ? "phx_error" : "phx_close", "{}");
    } else if (join->overflowed) {
        tf_gw_conn_close(conn, TF_GW_CLOSE_OVERFLOW, "too many refused sends");
    } else {
        tf_gw_conn_close(conn, forbidden ? TF_GW_CLOSE_FORBIDDEN : TF_GW_CLOSE_BAD_REQUEST, tf_gw_code(refusal));
    }
}

static bool is_working(const tf_gw_join *join)
{
    return join->error == TF_OK && join->state != TF_GW_JOIN_ENDED;
}

/* The hub ends a subscription whose right or channel is gone. A join without one rests on the write right alone. */
static void check_writer(tf_gw_join *join)
{
    if (join->channel->deleted) {
        tf_gw_join_end(join, TF_REFUSAL_CHANNEL_NOT_FOUND, tf_slice_str("the conversation was deleted"));
    } else if (!tf_port_may_send(join->port, join->channel) || tf_token_is_read_only(join->conn->claims)) {
        tf_gw_join_end(join, TF_REFUSAL_FORBIDDEN, tf_slice_str("the write right was withdrawn"));
    }
}

tf_time tf_gw_join_run(tf_gw_join *join, tf_time now)
{
    bool more = false;
    if (is_working(join) && join->state == TF_GW_JOIN_OPENED) {
        subscribe(join);
    }
    if (is_working(join)) {
        tf_gw_join_note(join, tf_port_serve(join->port, &more));
        tf_gw_activity_flush(join);
    }
    if (more) {
        tf_gw_conn_wake(join->conn);
    }
    if (is_working(join) && join->state == TF_GW_JOIN_READY && join->subscription == NULL &&
        join->sends.in_flight == 0) {
        check_writer(join);
    }
    if (is_working(join) && join->overflowed && join->sends.in_flight == 0) {
        tf_gw_join_end(join, TF_REFUSAL_UNAVAILABLE,
                       tf_slice_str("too many refused sends; rejoin and resend them in order"));
    }
    if (is_working(join)) {
        return tf_gw_sends_run(join, now);
    }
    if (join->state != TF_GW_JOIN_ENDED) {
        tf_gw_join_end(join, TF_REFUSAL_INTERNAL, tf_slice_str(tf_err_text(join->error)));
    }
    tf_gw_join_free(join);
    return TF_NEVER;
}
