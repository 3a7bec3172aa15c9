/* What comes from the peer, and what is due to go out. */
#include "node/client/client_internal.h"

#define RETRY_LEAST (50 * TF_MS) /* before anything but a send is asked for again, whatever the peer says */

static void on_resolved(tf_awaited *awaited, const tf_router_event *event);

/* -- requests ------------------------------------------------------------------------------------------------------ */

tf_time tf_client_retry_at(const tf_client *client, const tf_result_refusal *refusal)
{
    uint64_t after_ms = refusal->retry_after_ms < 60000u ? refusal->retry_after_ms : 60000u;
    return tf_time_add(client->rpc->now, tf_time_max(after_ms * TF_MS, RETRY_LEAST));
}

tf_err tf_client_request(tf_client *client, tf_request *request, const tf_router_send *send)
{
    tf_rpc *rpc = client->rpc;
    tf_local promise = TF_LOCAL_NONE;
    tf_err err = tf_map_reserve(&rpc->requests, 1);
    if (err != TF_OK) {
        return err;
    }
    err = tf_router_deliver(rpc->router, rpc->now, send, &promise);
    if (err == TF_ERR_LIMIT_ITEMS) {
        return TF_ERR_AGAIN; /* as many results as the peer owes at a time */
    }
    if (err == TF_OK) {
        tf_client_wait_begin(client);
        request->awaited.resolved = on_resolved;
        request->client = client;
        request->promise = promise;
        tf_list_append(&client->requests, &request->in_requests);
        err = tf_map_put(&rpc->requests, promise, (uintptr_t)request);
        TF_ASSERT(err == TF_OK);
    }
    return err;
}

static tf_err request_open(tf_client_channel *channel)
{
    uint8_t bytes[TF_RESULT_SMALL_MAX];
    tf_writer w;
    tf_client *client = channel->client;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_args_open_write(&w, &(tf_args_open){.channel = tf_slice_of(channel->name, channel->name_len),
                                            .existing_only = !channel->creates});
    TF_ASSERT(tf_wr_ok(&w));
    tf_router_send send = {.target = tf_session_peer_root(client->conn->session),
                           .method = tf_slice_str("open"),
                           .args = tf_slice_of(bytes, tf_wr_len(&w)),
                           .want_result = true};
    tf_err err = tf_client_request(client, &channel->open_request, &send);
    if (err == TF_OK) {
        channel->open = TF_OPEN_REQUESTED;
    }
    return err;
}

static tf_err request_close(tf_client_channel *channel)
{
    static const uint8_t empty_map[] = {0x80};
    tf_router_send send = {.target = channel->remote,
                           .method = tf_slice_str("close"),
                           .args = tf_slice_of(empty_map, sizeof(empty_map)),
                           .want_result = true};
    tf_err err = tf_client_request(channel->client, &channel->close_request, &send);
    if (err == TF_OK) {
        channel->close_requested = true;
    }
    return err;
}

/* -- out ----------------------------------------------------------------------------------------------------------- */

static bool is_close_due(const tf_client_channel *channel)
{
    return channel->close_wanted && !channel->close_requested && tf_send_queue_next(&channel->sends, NULL) == NULL;
}

static bool has_requests(const tf_client_channel *channel)
{
    const tf_list *requests = &channel->client->requests;
    tf_list_node *node = requests->head.next;
    while (node != &requests->head && TF_CONTAINER(node, tf_request, in_requests)->channel != channel) {
        node = node->next;
    }
    return node != &requests->head;
}

/* Makes one request of the channel other than a send, or sets *is_idle. TF_ERR_AGAIN: one is due but has to wait. */
static tf_err step(tf_client_channel *channel, bool *is_idle)
{
    *is_idle = channel->open == TF_OPEN_REFUSED || channel->open == TF_OPEN_REQUESTED ||
               (channel->waiting && channel->client->rpc->now < channel->retry_at);
    if (*is_idle) {
        return TF_OK;
    }
    channel->waiting = false;
    channel->retry_at = TF_NEVER;
    if (channel->open == TF_OPEN_NONE) { /* a refused open would free sends whose answers are still due */
        return channel->deleted && has_requests(channel) ? TF_ERR_AGAIN : request_open(channel);
    }
    if (channel->sub == TF_SUB_WANTED) {
        return tf_client_sub_request(channel);
    }
    if (tf_client_sub_wants_more(channel)) {
        return tf_client_sub_more(channel);
    }
    if (tf_client_cursor_is_due(channel)) {
        return tf_client_cursor_request(channel);
    }
    *is_idle = !is_close_due(channel);
    return *is_idle ? TF_OK : request_close(channel);
}

static tf_err tf_client_push(tf_service *service, tf_conn *conn, bool *more)
{
    (void)conn, (void)more;
    tf_client *client = TF_CONTAINER(service, tf_client, service);
    tf_err asked = tf_client_asks_push(client);
    if (asked == TF_OK) {
        asked = tf_client_names_push(client);
    }
    if (asked == TF_OK) {
        asked = tf_client_patterns_push(client);
    }
    if (asked != TF_OK) {
        return asked;
    }
    for (tf_list_node *node = client->active.head.next; node != &client->active.head;) {
        tf_client_channel *channel = TF_CONTAINER(node, tf_client_channel, in_active);
        bool is_idle = false;
        tf_err err = TF_OK;
        while (err == TF_OK && !is_idle) {
            err = step(channel, &is_idle);
        }
        if (err != TF_OK && err != TF_ERR_AGAIN) {
            return err;
        }
        tf_client_sends_schedule(channel);
        node = node->next;
        if (is_idle) { /* else an answer, or room in the queue, brings us here again */
            tf_list_remove(&channel->in_active);
        }
    }
    return TF_OK;
}

/* -- in ------------------------------------------------------------------------------------------------------------ */

static tf_err opened(tf_client_channel *channel, const tf_router_event *event)
{
    tf_result_open result;
    if (event->kind != TF_RESOLUTION_DATA || event->ref_count != 1 || event->refs[0].kind != TF_REF_OBJECT ||
        tf_result_open_read(event->data, &result) != TF_OK) {
        return TF_ERR_PEER_SYNTAX;
    }
    tf_note *note = tf_client_note(channel, TF_CLIENT_OPENED, 0);
    if (note == NULL) {
        return TF_ERR_NOMEM;
    }
    note->event.epoch = result.epoch;
    tf_client_queue(channel->client, note);
    channel->open = TF_OPEN_DONE;
    channel->remote = event->refs[0].local;
    channel->deleted = false;
    channel->has_history = result.has_history;
    channel->is_mirror = result.is_mirror;
    channel->mirror_window = result.max_in_flight > 0 ? result.max_in_flight : 1;
    tf_client_sends_age(channel, &result);
    tf_router_hold(channel->client->rpc->router, channel->remote);
    tf_client_activate(channel);
    return TF_OK;
}

static tf_err closed(tf_client_channel *channel)
{
    tf_note *note = tf_client_note(channel, TF_CLIENT_CLOSED, 0);
    if (note == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_client_queue(channel->client, note);
    channel->close_wanted = false;
    channel->close_requested = false;
    return TF_OK;
}

/* For good: with all that waits for it. Without memory for that the next session asks, and hears it, again. */
static tf_err refuse_channel(tf_client_channel *channel, const tf_result_refusal *refusal)
{
    tf_err err = tf_client_sends_refuse(channel, refusal);
    if (err == TF_OK) {
        err = tf_client_asks_refuse(channel, refusal);
    }
    if (err == TF_OK) {
        channel->open = TF_OPEN_REFUSED;
        tf_client_pattern_rejoin(channel);
    }
    return err;
}

/* open, subscribe, confirm or close was refused: later again, or never. */
static tf_err request_refused(tf_request *request, const tf_result_refusal *refusal)
{
    tf_client_channel *channel = request->channel;
    tf_note *note = NULL;
    bool is_open = request->kind == TF_REQUEST_OPEN;
    TF_ASSERT(channel != NULL);
    if (request->kind == TF_REQUEST_CONFIRM && !tf_client_cursor_landed(channel)) {
        return TF_OK; /* its subscription ended meanwhile: nobody asks any more */
    }
    if (!refusal->retryable) {
        tf_err err = tf_client_note_refusal(channel, TF_CLIENT_CHANNEL_REFUSED, refusal, &note);
        if (err != TF_OK) {
            return err;
        }
        tf_client_queue(channel->client, note);
    } else {
        channel->waiting = true;
        channel->retry_at = tf_client_retry_at(channel->client, refusal);
        tf_client_wake_at(channel->client, channel->retry_at);
    }
    if (is_open) {
        channel->open = TF_OPEN_NONE;
        return refusal->retryable ? TF_OK : refuse_channel(channel, refusal);
    }
    if (request->kind == TF_REQUEST_CONFIRM) {
        channel->confirm_sent = 0;
        channel->confirmed = refusal->retryable ? channel->confirmed : channel->confirm_durable;
        return TF_OK;
    }
    if (request->kind == TF_REQUEST_CLOSE) {
        channel->close_requested = false;
        channel->close_wanted = refusal->retryable;
        return TF_OK;
    }
    channel->sub = refusal->retryable && channel->sub == TF_SUB_REQUESTED ? TF_SUB_WANTED : TF_SUB_NONE;
    tf_client_pattern_rejoin(channel);
    return TF_OK;
}

static tf_err answered(tf_request *request, const tf_router_event *event)
{
    switch (request->kind) {
    case TF_REQUEST_OPEN:
        return opened(request->channel, event);
    case TF_REQUEST_SUBSCRIBE:
        return tf_client_sub_answered(request->channel, event);
    case TF_REQUEST_CLOSE:
        return closed(request->channel);
    case TF_REQUEST_CONFIRM:
        return tf_client_cursor_answered(request->channel);
    case TF_REQUEST_ASK:
        return tf_client_ask_answered(request, event);
    case TF_REQUEST_PUBLISH:
        return tf_client_name_answered(request);
    case TF_REQUEST_WATCH:
        return tf_client_pattern_answered(request, event);
    case TF_REQUEST_SEND:
        return tf_client_send_acked(TF_CONTAINER(request, tf_item, request), event);
    }
    TF_UNREACHABLE();
}

tf_err tf_client_refused(tf_request *request, const tf_result_refusal *refusal)
{
    tf_client_wait_refused(request, refusal);
    if (request->channel != NULL && request->channel->open == TF_OPEN_DONE &&
        tf_refusal_find(refusal->code) == TF_REFUSAL_CHANNEL_NOT_FOUND) {
        tf_client_deleted(request->channel);
    }
    switch (request->kind) {
    case TF_REQUEST_OPEN:
    case TF_REQUEST_SUBSCRIBE:
    case TF_REQUEST_CLOSE:
    case TF_REQUEST_CONFIRM:
        return request_refused(request, refusal);
    case TF_REQUEST_ASK:
        return tf_client_ask_refused(request, refusal);
    case TF_REQUEST_PUBLISH:
        return tf_client_name_refused(request, refusal);
    case TF_REQUEST_WATCH:
        return tf_client_pattern_refused(request, refusal);
    case TF_REQUEST_SEND:
        return tf_client_send_refused(TF_CONTAINER(request, tf_item, request), refusal);
    }
    TF_UNREACHABLE();
}

static tf_err tf_client_resolved(tf_request *request, const tf_router_event *event)
{
    tf_result_refusal refusal;
    tf_list_remove(&request->in_requests);
    (void)tf_map_remove(&request->client->rpc->requests, event->local);
    tf_hub_wake(request->client->conn); /* an answer makes room for the next request */
    if (request->is_batch) {
        return tf_client_batch_resolved(request, event);
    }
    if (event->kind != TF_RESOLUTION_REJECTION) {
        tf_client_wait_reset(request->client);
        return answered(request, event);
    }
    return tf_result_refusal_read(event->data, &refusal) == TF_OK ? tf_client_refused(request, &refusal)
                                                                  : TF_ERR_PEER_SYNTAX;
}

static void on_resolved(tf_awaited *awaited, const tf_router_event *event)
{
    tf_request *request = TF_CONTAINER(awaited, tf_request, awaited);
    tf_conn *conn = request->client->conn;
    tf_err err = tf_client_resolved(request, event);
    if (err != TF_OK) {
        tf_hub_fail(conn, err);
    }
}

static tf_err tf_client_delivered(const tf_call *call, tf_object *sink)
{
    tf_client_channel *channel = (tf_client_channel *)sink;
    const tf_router_event *event = call->event;
    if (channel->client->conn == call->conn && event->result == TF_LOCAL_NONE) {
        if (tf_slice_eq(event->method, tf_slice_str("activity")) ||
            (call->conn->config.batches && tf_slice_eq(event->method, tf_slice_str("activities")))) {
            return tf_client_sub_activity(channel, event->method, event->args);
        }
        if (tf_slice_eq(event->method, tf_slice_str("gap"))) {
            return tf_client_sub_gap(channel, event->args);
        }
        if (tf_slice_eq(event->method, tf_slice_str("ended"))) {
            return tf_client_sub_ended(channel, event->args);
        }
    }
    return tf_hub_refuse(call->conn, event->result, (tf_slice){NULL, 0}, TF_REFUSAL_BAD_REQUEST);
}

static void tf_client_sink_dropped(tf_conn *conn, tf_object *sink)
{
    tf_client_channel *channel = (tf_client_channel *)sink;
    tf_client *client = channel->client;
    if (client->conn != conn || channel->sub != TF_SUB_LIVE) {
        return;
    }
    /* The peer ended it: it is asked for again where it was. */
    tf_router_release(client->rpc->router, client->rpc->now, channel->subscription);
    channel->subscription = TF_LOCAL_NONE;
    channel->confirm_sent = 0; /* it is told to the next one */
    channel->sub = TF_SUB_WANTED;
    channel->waiting = true;
    channel->retry_at = tf_time_add(client->rpc->now, TF_SECOND);
    tf_client_wake_at(client, channel->retry_at);
}

/* -- time ---------------------------------------------------------------------------------------------------------- */

static void tick(tf_service *service)
{
    tf_client *client = TF_CONTAINER(service, tf_client, service);
    tf_time now = client->rpc->now;
    if (now < client->wake_at) {
        return;
    }
    client->wake_at = TF_NEVER;
    tf_client_asks_tick(client);
    tf_client_names_tick(client);
    if (client->patterns != NULL && client->conn != NULL) {
        tf_hub_wake(client->conn);
    }
    for (size_t i = 0; i < client->channel_count; i++) {
        tf_client_channel *channel = client->channels[i];
        tf_client_sends_tick(channel);
        if (channel->waiting && now >= channel->retry_at) {
            tf_client_activate(channel);
        } else if (channel->waiting) {
            tf_client_wake_at(client, channel->retry_at);
        }
    }
}

static tf_time deadline(const tf_service *service)
{
    return ((const tf_client *)(const void *)service)->wake_at;
}

static void detached(tf_service *service, tf_conn *conn)
{
    tf_client_unbind(TF_CONTAINER(service, tf_client, service), conn->rpc->now);
}

const tf_service tf_client_service = {
    .visit = tf_client_push, .detached = detached, .tick = tick, .deadline = deadline};
const tf_object_kind tf_client_sink_kind = {.deliver = tf_client_delivered, .dropped = tf_client_sink_dropped};
