/* What comes from the peer, and what is due to go out. */
#include "node/base/backoff.h"
#include "node/client/client_calls.h"
#include "node/client/client_internal.h"

static void on_resolved(tf_awaited *awaited, const tf_router_event *event);

/* -- requests ------------------------------------------------------------------------------------------------------ */

tf_time tf_client_retry_at(const tf_client *client, const tf_result_refusal *refusal)
{
    const tf_rpc *rpc = client->rpc;
    tf_time pause = tf_backoff_resend(rpc->now - client->wait.since, 0, rpc->hash_key ^ rpc->now);
    return tf_time_max(tf_client_wait_until(client, refusal), rpc->now + pause);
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
        client->requests_deferred++;
        return TF_ERR_AGAIN; /* as many results as the peer owes at a time */
    }
    if (err == TF_OK) {
        tf_client_wait_begin(client);
        request->awaited.resolved = on_resolved;
        request->client = client;
        request->promise = promise;
        tf_client_request_link(request);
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
                                           .existing_only = !channel->creates,
                                           .push = tf_client_claim(channel)});
    TF_ASSERT(tf_wr_ok(&w));
    tf_router_send send = {.target = tf_session_peer_root(client->conn->session),
                           .method = tf_slice_str("open"),
                           .args = tf_slice_of(bytes, tf_wr_len(&w)),
                           .want_result = true};
    tf_err err = tf_client_request(client, &channel->open_request, &send);
    if (err == TF_OK) {
        channel->open = TF_OPEN_REQUESTED;
        tf_client_pipeline_begin(channel);
        channel->asked_to_create = channel->creates;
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

/* Refuses the sends and queries that wait. Without memory for that, the next session tries again. */
static tf_err refuse_waiting(tf_client_channel *channel, const tf_result_refusal *refusal)
{
    tf_err err = tf_client_sends_refuse(channel, refusal);
    return err == TF_OK ? tf_client_asks_refuse(channel, refusal) : err;
}

/* A pattern without handles says nothing about a channel that was gone before its subscription began. */
static bool is_unreported(const tf_client_channel *channel)
{
    const tf_sub *owner = channel->owner;
    return owner != NULL && owner->is_pattern && !owner->has_handles && channel->deleted && channel->next == 0;
}

static void subscription_refused(tf_client_channel *channel)
{
    tf_client_sub_let_go(channel, TF_SUB_NONE);
    tf_client_cursor_reset(channel);
    tf_client_pattern_rejoin(channel);
}

/* Answers as the peer would, so that a deleted channel takes none of the peer's room. */
static tf_err step_deleted(tf_client_channel *channel)
{
    tf_result_refusal refusal = {.code = tf_refusal_code(TF_REFUSAL_CHANNEL_NOT_FOUND),
                                 .message = tf_refusal_message(TF_REFUSAL_CHANNEL_NOT_FOUND)};
    tf_client_let_go(channel, TF_OPEN_DELETED);
    tf_retry_end(&channel->retry);
    if (channel->requests > 0) {
        return TF_ERR_AGAIN;
    }
    tf_err err = refuse_waiting(channel, &refusal);
    if (err == TF_OK && channel->close_wanted) {
        err = tf_client_report(channel, TF_NOTE_ALWAYS, &refusal);
        channel->close_wanted = err != TF_OK;
    }
    if (err != TF_OK || channel->sub != TF_SUB_WANTED) {
        return err;
    }
    err = is_unreported(channel) ? TF_OK : tf_client_report(channel, TF_NOTE_SUBSCRIPTION, &refusal);
    if (err == TF_OK) {
        subscription_refused(channel);
    }
    return err;
}

/* A lease opens its channel only in order to send. */
static bool awaits_retry(const tf_client_channel *channel)
{
    return tf_retry_is_waiting(&channel->retry) || (channel->is_leased && tf_client_sends_are_held(channel));
}

/* Makes one request of the channel other than a send, or sets *is_idle. TF_ERR_AGAIN: one is due but has to wait. */
static tf_err step(tf_client_channel *channel, bool *is_idle)
{
    *is_idle = channel->open == TF_OPEN_REFUSED || channel->open == TF_OPEN_REQUESTED ||
               (channel->waiting && channel->client->rpc->now < channel->retry_at) || !tf_client_is_needed(channel);
    if (*is_idle) {
        return TF_OK;
    }
    channel->waiting = false;
    channel->retry_at = TF_NEVER;
    tf_err err = channel->deleted ? step_deleted(channel) : TF_OK;
    if (err != TF_OK) {
        return err;
    }
    if (awaits_retry(channel)) {
        *is_idle = !tf_client_sub_wants_more(channel);
        return *is_idle ? TF_OK : tf_client_sub_more(channel);
    }
    if (channel->open == TF_OPEN_NONE) { /* a refused open would free sends whose answers are still due */
        return channel->requests > 0 ? TF_ERR_AGAIN : request_open(channel);
    }
    if (channel->sub == TF_SUB_WANTED) { /* the request of a cancelled subscription may still be on its way */
        return tf_list_has(&channel->subscribe_request.in_requests) ? TF_ERR_AGAIN : tf_client_sub_request(channel);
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

/* Makes the channel's requests. *next: the channel after it in its list. */
static tf_err step_channel(tf_client_channel *channel, tf_list_node **next)
{
    tf_client *client = channel->client;
    const uint64_t deferred = client->requests_deferred;
    bool is_idle = false;
    tf_err err = TF_OK;
    while (err == TF_OK && !is_idle) {
        err = step(channel, &is_idle);
    }
    if (err != TF_OK && err != TF_ERR_AGAIN) {
        return err;
    }
    tf_client_sends_schedule(channel);
    *next = channel->in_active.next;
    const bool is_in_line = !is_idle && client->requests_deferred != deferred;
    if (is_idle || is_in_line != channel->is_in_line) {
        tf_list_remove(&channel->in_active);
        if (!is_idle) { /* an answer, or room in the queue, brings us here again */
            tf_list_append(is_in_line ? &client->line : &client->active, &channel->in_active);
        }
    }
    channel->is_in_line = is_in_line;
    return TF_OK;
}

static tf_err step_channels(tf_client *client)
{
    const uint64_t deferred = client->requests_deferred;
    tf_err err = TF_OK;
    tf_list_node *node = NULL;
    while (err == TF_OK && client->requests_deferred == deferred && (node = tf_list_first(&client->line)) != NULL) {
        err = step_channel(TF_CONTAINER(node, tf_client_channel, in_active), &node);
    }
    for (node = client->active.head.next; err == TF_OK && node != &client->active.head;) {
        err = step_channel(TF_CONTAINER(node, tf_client_channel, in_active), &node);
    }
    return err;
}

static tf_err tf_client_push(tf_service *service, tf_conn *conn, bool *more)
{
    (void)conn, (void)more;
    tf_client *client = TF_CONTAINER(service, tf_client, service);
    tf_client_receipts_run(client);
    tf_client_sweep(client);
    tf_err asked = tf_client_asks_push(client);
    if (asked == TF_OK) {
        asked = tf_client_names_push(client);
    }
    if (asked == TF_OK) {
        asked = tf_client_calls_push(client);
    }
    if (asked == TF_OK) {
        asked = tf_client_patterns_push(client);
    }
    if (asked == TF_OK) {
        asked = tf_client_report_push(client);
    }
    if (asked == TF_OK) {
        asked = tf_retries_run(&client->retries);
    }
    if (asked == TF_OK) {
        asked = tf_client_queries_push(client);
    }
    if (asked != TF_OK) {
        return asked;
    }
    return step_channels(client);
}

/* -- in ------------------------------------------------------------------------------------------------------------ */

static tf_err opened(tf_client_channel *channel, const tf_router_event *event)
{
    tf_result_open result;
    if (event->kind != TF_RESOLUTION_DATA || event->ref_count != 1 || event->refs[0].kind != TF_REF_OBJECT ||
        tf_result_open_read(event->data, &result) != TF_OK || tf_client_claim_answered(channel, event->data) != TF_OK) {
        return TF_ERR_PEER_SYNTAX;
    }
    tf_note *note = tf_client_note(channel, TF_CLIENT_OPENED, 0);
    if (note == NULL) {
        return TF_ERR_NOMEM;
    }
    note->event.epoch = result.epoch;
    tf_client_queue(channel->client, note);
    tf_client_pipeline_end(channel, &result);
    channel->open = TF_OPEN_DONE;
    channel->remote = event->refs[0].local;
    channel->is_stale = false;
    channel->has_history = result.has_history;
    channel->is_mirror = result.is_mirror;
    channel->mirror_window = result.max_in_flight > 0 ? result.max_in_flight : 1;
    channel->max_body = result.max_body;
    tf_client_sends_age(channel, &result);
    if (channel->inbox != NULL) {
        tf_inbox_opened(channel->inbox, result.has_history ? result.head : 1, result.dedup_age_ms);
    }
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
    channel->is_stale = true;
    return TF_OK;
}

static void retry_later(tf_client_channel *channel, const tf_result_refusal *refusal)
{
    bool creates = channel->open == TF_OPEN_NONE && channel->creates;
    tf_retry_refused(&channel->retry, &channel->client->retries,
                     &(tf_args_ready){.channel = tf_client_name_of(channel),
                                      .method = creates ? TF_READY_OPEN : TF_READY_SUBSCRIBE,
                                      .code = tf_refusal_find(refusal->code)});
    channel->waiting = true;
    channel->retry_at = tf_client_wait_until(channel->client, refusal);
    tf_client_wake_at(channel->client, channel->retry_at);
}

/* A final refusal also answers all that waits for the channel. Without memory for that, the next session asks again. */
static tf_err open_refused(tf_client_channel *channel, const tf_result_refusal *refusal)
{
    bool is_missing = tf_refusal_find(refusal->code) == TF_REFUSAL_CHANNEL_NOT_FOUND;
    channel->open = TF_OPEN_NONE;
    tf_client_pipeline_end(channel, NULL);
    if (refusal->retryable) {
        retry_later(channel, refusal);
        return TF_OK;
    }
    if (is_missing && channel->creates && !channel->asked_to_create) {
        tf_client_activate(channel);
        return TF_OK;
    }
    if (is_missing && tf_client_follow_missing(channel)) {
        return TF_OK;
    }
    if (tf_send_queue_next(&channel->sends, NULL) != NULL) {
        tf_client_sends_refused(channel, tf_refusal_find(refusal->code));
    }
    channel->deleted = is_missing;
    tf_note_scope scope = channel->close_wanted ? TF_NOTE_ALWAYS : TF_NOTE_HANDLE;
    tf_err err = is_unreported(channel) ? TF_OK : tf_client_report(channel, scope, refusal);
    err = err == TF_OK ? refuse_waiting(channel, refusal) : err;
    if (err != TF_OK) {
        channel->deleted = false;
        return err;
    }
    channel->open = TF_OPEN_REFUSED;
    channel->creates = channel->close_wanted = false;
    subscription_refused(channel);
    return TF_OK;
}

static tf_err subscribe_refused(tf_client_channel *channel, const tf_result_refusal *refusal)
{
    if (channel->sub != TF_SUB_REQUESTED) { /* cancelled */
        tf_client_activate(channel);
        return TF_OK;
    }
    if (refusal->retryable) {
        channel->sub = TF_SUB_WANTED;
        channel->needs_head = channel->needs_head || channel->echo; /* so that sends need not wait for the retries */
        retry_later(channel, refusal);
        return TF_OK;
    }
    tf_err err = is_unreported(channel) ? TF_OK : tf_client_report(channel, TF_NOTE_SUBSCRIPTION, refusal);
    if (err == TF_OK) {
        subscription_refused(channel);
    }
    return err;
}

static tf_err confirm_refused(tf_client_channel *channel, const tf_result_refusal *refusal)
{
    if (!tf_client_cursor_landed(channel)) {
        return TF_OK; /* its subscription ended meanwhile: nobody asks any more */
    }
    channel->confirm_sent = 0;
    if (refusal->retryable) {
        retry_later(channel, refusal);
        return TF_OK;
    }
    tf_err err = tf_client_report(channel, TF_NOTE_SUBSCRIPTION, refusal);
    if (err == TF_OK) {
        tf_client_cursor_revert(channel);
    }
    return err;
}

static tf_err close_refused(tf_client_channel *channel, const tf_result_refusal *refusal)
{
    channel->close_requested = false;
    if (refusal->retryable) {
        retry_later(channel, refusal);
        return TF_OK;
    }
    tf_err err = tf_client_report(channel, TF_NOTE_ALWAYS, refusal);
    channel->close_wanted = err != TF_OK;
    return err;
}

static tf_err answered(tf_request *request, const tf_router_event *event)
{
    const tf_request_kind kind = request->kind;
    bool is_of_channel = kind == TF_REQUEST_OPEN || kind == TF_REQUEST_SUBSCRIBE || kind == TF_REQUEST_HEAD ||
                         kind == TF_REQUEST_CLOSE || kind == TF_REQUEST_CONFIRM;
    if (is_of_channel && !tf_retry_is_waiting(&request->channel->retry)) {
        tf_retry_succeeded(&request->channel->retry);
    }
    switch (request->kind) {
    case TF_REQUEST_OPEN:
        return opened(request->channel, event);
    case TF_REQUEST_SUBSCRIBE:
        return tf_client_sub_answered(request->channel, event);
    case TF_REQUEST_HEAD:
        return tf_client_sub_head_answered(request->channel, event);
    case TF_REQUEST_CLOSE:
        return closed(request->channel);
    case TF_REQUEST_CONFIRM:
        return tf_client_cursor_answered(request->channel);
    case TF_REQUEST_ASK:
        return tf_client_ask_answered(request, event);
    case TF_REQUEST_LOOKUP:
        return tf_client_lookup_answered(request, event);
    case TF_REQUEST_PUBLISH:
        return tf_client_name_answered(request);
    case TF_REQUEST_WATCH:
        return tf_client_pattern_answered(request, event);
    case TF_REQUEST_CLOCK:
        tf_client_pattern_clock_answered(request, event);
        return TF_OK;
    case TF_REQUEST_REPORT:
        request->client->peer_order = TF_ORDER_GUARDED;
        return tf_peer_clock_take_answer(&request->client->clock, request->client->rpc->clock, event->data);
    case TF_REQUEST_SEND:
        return tf_client_send_acked(TF_CONTAINER(request, tf_item, request), event);
    }
    TF_UNREACHABLE();
}

/* Opening the name again will ask the peer again. */
static void note_final_refusal(const tf_request *request, const tf_result_refusal *refusal)
{
    tf_client_channel *channel = request->channel;
    channel->is_stale = true;
    bool is_from_home = channel->is_mirror && request->kind == TF_REQUEST_SEND; /* the mirror's copy may remain */
    if (tf_refusal_find(refusal->code) == TF_REFUSAL_CHANNEL_NOT_FOUND && !is_from_home) {
        tf_client_deleted(channel);
    }
}

tf_err tf_client_refused(tf_request *request, const tf_result_refusal *refusal)
{
    if (request->kind == TF_REQUEST_SEND && tf_client_pipeline_bounced(request->channel, refusal)) {
        const tf_result_refusal again = {.code = tf_refusal_code(TF_REFUSAL_OVERLOADED), .retryable = true};
        return tf_client_send_refused(TF_CONTAINER(request, tf_item, request), &again);
    }
    tf_client_wait_refused(request, refusal);
    if (request->channel == NULL) {
        TF_ASSERT(request->kind == TF_REQUEST_ASK || request->kind == TF_REQUEST_PUBLISH ||
                  request->kind == TF_REQUEST_WATCH || request->kind == TF_REQUEST_CLOCK ||
                  request->kind == TF_REQUEST_REPORT || request->kind == TF_REQUEST_LOOKUP);
    } else if (!refusal->retryable) {
        note_final_refusal(request, refusal);
    } else if (request->channel->inbox != NULL) {
        tf_inbox_retrying(request->channel->inbox, request->client->rpc->now, tf_refusal_find(refusal->code),
                          refusal->message);
    }
    switch (request->kind) {
    case TF_REQUEST_OPEN:
        return open_refused(request->channel, refusal);
    case TF_REQUEST_SUBSCRIBE:
    case TF_REQUEST_HEAD:
        return subscribe_refused(request->channel, refusal);
    case TF_REQUEST_CLOSE:
        return close_refused(request->channel, refusal);
    case TF_REQUEST_CONFIRM:
        return confirm_refused(request->channel, refusal);
    case TF_REQUEST_ASK:
        return tf_client_ask_refused(request, refusal);
    case TF_REQUEST_LOOKUP:
        tf_client_lookup_refused(request, refusal);
        return TF_OK;
    case TF_REQUEST_PUBLISH:
        return tf_client_name_refused(request, refusal);
    case TF_REQUEST_WATCH:
        return tf_client_pattern_refused(request, refusal);
    case TF_REQUEST_CLOCK:
        return TF_OK;
    case TF_REQUEST_REPORT:
        request->client->peer_order = TF_ORDER_UNGUARDED;
        request->client->clock.is_answered = true;
        return TF_OK;
    case TF_REQUEST_SEND:
        return tf_client_send_refused(TF_CONTAINER(request, tf_item, request), refusal);
    }
    TF_UNREACHABLE();
}

static tf_err tf_client_resolved(tf_request *request, const tf_router_event *event)
{
    tf_result_refusal refusal;
    tf_client_request_unlink(request);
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
    tf_client_sub_let_go(channel, TF_SUB_WANTED);
    channel->waiting = true;
    channel->retry_at = tf_time_add(client->rpc->now, TF_SECOND);
    tf_client_wake_at(client, channel->retry_at);
}

/* -- time ---------------------------------------------------------------------------------------------------------- */

static void tick(tf_service *service)
{
    tf_client *client = TF_CONTAINER(service, tf_client, service);
    tf_time now = client->rpc->now;
    tf_client_receipts_run(client);
    if (now >= tf_retries_deadline(&client->retries)) {
        tf_client_wake(client);
    }
    if (now < client->wake_at) {
        return;
    }
    client->wake_at = TF_NEVER;
    tf_client_asks_tick(client);
    tf_client_calls_tick(client);
    tf_client_names_tick(client);
    if (!tf_list_is_empty(&client->patterns) || !tf_list_is_empty(&client->queries.due)) {
        tf_client_wake(client);
    }
    for (tf_client_channel *channel = NULL; (channel = tf_client_next_channel(client, channel)) != NULL;) {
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
    const tf_client *client = TF_CONST_CONTAINER(service, tf_client, service);
    tf_time due = tf_time_min(client->wake_at, tf_client_receipts_deadline(client));
    return tf_time_min(due, tf_retries_deadline(&client->retries));
}

static void detached(tf_service *service, tf_conn *conn)
{
    tf_client_unbind(TF_CONTAINER(service, tf_client, service), conn->rpc->now);
}

const tf_service tf_client_service = {
    .visit = tf_client_push, .detached = detached, .tick = tick, .deadline = deadline};
const tf_object_kind tf_client_sink_kind = {.deliver = tf_client_delivered, .dropped = tf_client_sink_dropped};
