/* Submits a local channel's requests to its port, and reports their refusals. */
#include "node/hub/hub_mirror.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_time.h"
#include "node/runtime/local_internal.h"

tf_local_item *tf_local_item_new(tf_local_channel *local, tf_local_kind kind, size_t bytes)
{
    size_t size = sizeof(tf_local_item) + bytes;
    tf_local_item *item = tf_alloc(local->node->mem, size);
    if (item != NULL) {
        *item = (tf_local_item){.kind = kind, .event.local_channel = local, .size = size};
        item->spare = item->bytes;
    }
    return item;
}

void tf_local_detach(tf_local_item *item)
{
    tf_list_remove(&item->in_list);
    if (item->queue != NULL) {
        tf_send_queue_remove(&item->queue->requests, &item->queued);
        item->queue->count--;
        item->queue->bytes -= item->size;
        item->queue = NULL;
    } else {
        item->event.local_channel->event_bytes -= item->size;
    }
}

void tf_local_item_free(tf_node *node, tf_local_item *item)
{
    if (item != NULL) {
        tf_free(node->mem, item, item->size);
    }
}

void tf_local_drop(tf_local_item *item)
{
    tf_local_detach(item);
    tf_local_item_free(item->event.local_channel->node, item);
}

bool tf_local_is_of_subscription(const tf_local_item *item)
{
    return item->kind == TF_LOCAL_SUBSCRIBE || item->kind == TF_LOCAL_CONFIRM || item->kind == TF_LOCAL_EVENT;
}

void tf_local_wake(tf_local_channel *local)
{
    if (!tf_list_has(&local->in_ready)) {
        tf_list_append(&local->node->locals->ready, &local->in_ready);
    }
}

void tf_local_enqueue(tf_local_queue *queue, tf_local_item *item)
{
    item->queue = queue;
    queue->count++;
    queue->bytes += item->size;
    tf_send_queue_add(&queue->requests, &item->queued, item->queued.was_sent ? tf_edge_now() : 0);
    tf_local_wake(item->event.local_channel);
}

void tf_local_emit(tf_local_item *item, tf_node_event_type type)
{
    tf_local_channel *local = item->event.local_channel;
    item->event.type = type;
    if (item->queue != NULL) {
        tf_send_queue_remove(&item->queue->requests, &item->queued);
    } else {
        local->event_bytes += item->size;
    }
    if (item->is_cancelled || (local->is_ending && item->kind == TF_LOCAL_EVENT)) {
        tf_local_drop(item);
        return;
    }
    if (local->inbox != NULL) {
        local->is_halted = local->is_halted || type == TF_EVENT_REFUSED;
        tf_inbox_add(local->inbox, &item->in_list);
        return;
    }
    tf_list_append(&local->node->locals->events, &item->in_list);
    local->node->awake = true;
}

static void report(tf_local_item *item, tf_refusal refusal)
{
    item->event.code = tf_refusal_code(refusal);
    item->event.text = tf_refusal_message(refusal);
    item->event.retryable = tf_refusal_is_retryable(refusal);
    item->event.retry_after_ms = tf_refusal_retry_after_ms(refusal);
    tf_local_emit(item, item->kind == TF_LOCAL_SEND ? TF_EVENT_REFUSED : TF_EVENT_CHANNEL_REFUSED);
}

static void report_unknown(tf_local_item *item)
{
    item->event.code = tf_slice_str(TF_SEND_UNKNOWN);
    item->event.text = tf_slice_str("the message may or may not be stored");
    tf_local_emit(item, TF_EVENT_REFUSED);
}

static void refuse(tf_local_item *item, tf_refusal refusal)
{
    tf_local_channel *local = item->event.local_channel;
    if (item->kind == TF_LOCAL_OPEN) {
        tf_local_detach(item);
        local->open = item;
        local->refusal = refusal;
        local->error = TF_ERR_CLOSED;
    } else if (refusal == TF_REFUSAL_NONE) { /* the outcome of the send is unknown */
        report_unknown(item);
    } else {
        report(item, refusal);
    }
}

static tf_err give_up(tf_queued *queued, tf_send_fate fate)
{
    refuse(TF_CONTAINER(queued, tf_local_item, queued),
           fate == TF_SEND_TOO_OLD ? TF_REFUSAL_NONE : queued->refused_for);
    return TF_OK;
}

void tf_local_refused(tf_local_item *item, tf_refusal refusal, uint64_t retry_after_ms)
{
    if (!tf_refusal_is_retryable(refusal) || item->is_cancelled) {
        refuse(item, refusal);
        return;
    }
    tf_send_fate fate =
        tf_send_queue_retry(&item->queue->requests, &item->queued, tf_edge_now(), refusal, retry_after_ms);
    if (fate != TF_SEND_KEPT) {
        (void)give_up(&item->queued, fate);
    }
}

/* A start at the latest message, or before a send that has overtaken the request, is a seq for the hub. */
static tf_err subscribe(const tf_port_call *call, const tf_local_item *item)
{
    const tf_local_channel *local = item->event.local_channel;
    tf_args_subscribe args = item->args.subscribe;
    TF_ASSERT(local->channel != NULL);
    if (args.from.kind == TF_FROM_NEW && (item->is_last || local->floor != 0)) {
        uint64_t next = local->floor != 0 ? local->floor : local->channel->head + 1;
        args.from = (tf_from){TF_FROM_SEQ, item->is_last && next > 1 ? next - 1 : next};
        if (args.from.value < local->channel->first) { /* the caller named no seq, so this is no gap */
            args.from.kind = TF_FROM_FIRST;
        }
    }
    return tf_hub_subscribe(call, &args);
}

static tf_err send_to_hub(const tf_local_channel *local, const tf_port_call *call, tf_args_send args)
{
    if (local->inbox != NULL) {
        args.expires_ms = (uint64_t)tf_expiry_shift((int64_t)args.expires_ms, tf_hub_stepped(call->hub));
    }
    return tf_hub_send(call, &args);
}

static tf_err request(tf_local_channel *local, tf_local_item *item)
{
    tf_port_call call = {
        .hub = local->node->hub, .port = local->port, .channel = local->channel, .promise = (uintptr_t)item};
    switch (item->kind) {
    case TF_LOCAL_OPEN:
        return tf_hub_open(&call, &item->args.open);
    case TF_LOCAL_SEND:
        TF_ASSERT(local->channel != NULL);
        local->floor = local->floor != 0 ? local->floor : local->channel->head + 1;
        call.outlasts_drain = local->inbox != NULL && local->inbox->outlasts_drain;
        call.is_pulled = local->inbox != NULL && local->inbox->is_pull;
        return send_to_hub(local, &call, item->args.send);
    case TF_LOCAL_SUBSCRIBE:
        return subscribe(&call, item);
    case TF_LOCAL_CONFIRM:
        return tf_hub_confirm(&call, local->subscription, &item->args.confirm);
    case TF_LOCAL_EVENT:
        break;
    }
    TF_UNREACHABLE();
}

static size_t send_window(const tf_local_channel *local)
{
    const tf_hub *hub = local->node->hub;
    if (local->is_halted) {
        return 0;
    }
    if (local->inbox != NULL && local->channel->upstream != NULL) { /* the home's final refusal raises no order guard */
        return 1;
    }
    return local->channel->upstream != NULL ? tf_hub_forward_window(hub, local->channel) : tf_hub_max_in_flight(hub);
}

static uint64_t dedup_age_ms(const tf_hub *hub, tf_channel *channel)
{
    if (channel->upstream != NULL && channel->upstream->max_in_flight != 0) {
        return channel->upstream->dedup_age_ms;
    }
    const tf_retention *keeps = tf_hub_keeps(hub, channel);
    return keeps == NULL ? 0 : keeps->dedup_age_ms;
}

static tf_err submit(tf_send_queue *queue, tf_queued *first)
{
    tf_local_item *item = TF_CONTAINER(first, tf_local_item, queued);
    tf_local_channel *local = item->event.local_channel;
    if (local->error != TF_OK || (local->channel == NULL && item->kind != TF_LOCAL_OPEN)) {
        return TF_ERR_AGAIN;
    }
    if (queue->in_flight >= (item->kind == TF_LOCAL_SEND ? send_window(local) : TF_LOCAL_CONTROL_WINDOW)) {
        return TF_ERR_AGAIN;
    }
    if (item->kind == TF_LOCAL_SUBSCRIBE && local->is_ending) {
        return TF_ERR_AGAIN;
    }
    if (item->kind == TF_LOCAL_CONFIRM && /* TF_EVENT_ENDED or an epoch gap is its answer */
        (local->subscription == NULL || (item->is_cancelled ? item->args.confirm.epoch != local->channel->epoch
                                                            : item->args.confirm.next > local->confirmed))) {
        tf_local_drop(item);
        return TF_OK;
    }
    tf_send_queue_sent(queue, first, 0); /* without transit, the time is not used */
    tf_err err = request(local, item);
    local->error = local->error != TF_OK ? local->error : err;
    return TF_OK;
}

const tf_send_handlers tf_local_handlers = {submit, give_up};

/* Returns the time of the next retry. */
static tf_time push(tf_send_queue *queue)
{
    tf_time now = tf_edge_now();
    while (tf_send_queue_step(queue, now) == TF_OK) {
    }
    return tf_send_queue_deadline(queue);
}

void tf_local_refuse_all(tf_local_channel *local)
{
    tf_queued *queued = NULL;
    while ((queued = tf_send_queue_next(&local->controls.requests, NULL)) != NULL) {
        report(TF_CONTAINER(queued, tf_local_item, queued), local->refusal);
    }
    while ((queued = tf_send_queue_next(&local->sends.requests, NULL)) != NULL) {
        refuse(TF_CONTAINER(queued, tf_local_item, queued), queued->is_in_flight ? TF_REFUSAL_NONE : local->refusal);
    }
}

/* The open was refused or the port failed: every request still gets its answer. */
static void shut(tf_local_channel *local)
{
    local->refusal = local->refusal != TF_REFUSAL_NONE ? local->refusal : TF_REFUSAL_INTERNAL;
    tf_port_free(local->port);
    local->port = NULL;
    local->channel = NULL;
    if (local->open != NULL) {
        report(local->open, local->refusal);
        local->open = NULL;
    }
    tf_local_refuse_all(local);
}

/* Ends the hub's side of a subscription after its last confirmation, so that the next subscription can begin. */
static void finish_ending(tf_local_channel *local)
{
    const tf_send_queue *controls = &local->controls.requests;
    for (tf_queued *at = NULL; (at = tf_send_queue_next(controls, at)) != NULL;) {
        if (TF_CONTAINER(at, tf_local_item, queued)->is_cancelled) {
            return;
        }
    }
    if (local->subscription != NULL) {
        tf_hub_unsubscribe(local->subscription);
    }
    local->is_ending = false;
    local->rewinds = 0;
}

static void run(tf_local_channel *local)
{
    bool more = false;
    tf_time controls = push(&local->controls.requests);
    if (local->is_ending) {
        finish_ending(local);
        controls = push(&local->controls.requests);
    }
    local->sends.requests.dedup_age_ms = local->channel == NULL ? 0 : dedup_age_ms(local->node->hub, local->channel);
    tf_time sends = push(&local->sends.requests);
    tf_err err = local->error != TF_OK ? local->error : tf_port_serve(local->port, &more);
    if (err != TF_OK) {
        local->error = err;
        shut(local);
        return;
    }
    tf_timer_set(&local->retry, tf_time_min(controls, sends));
    if (more) {
        tf_local_wake(local);
    }
}

bool tf_locals_run(tf_node *node)
{
    const tf_list_node *last = node->locals->ready.head.prev; /* handles that wake again wait for the next call */
    tf_list_node *at = NULL;
    while (at != last && (at = tf_list_first(&node->locals->ready)) != NULL) {
        tf_list_remove(at);
        run(TF_CONTAINER(at, tf_local_channel, in_ready));
    }
    bool more = at != NULL;
    for (tf_local_task *task = tf_local_task_next(node, NULL), *next = NULL; task != NULL; task = next) {
        next = tf_local_task_next(node, task);
        more = task->run(task) || more;
    }
    return more;
}
