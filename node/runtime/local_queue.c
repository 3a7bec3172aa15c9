/* Submits a local channel's requests to its port. After a retryable refusal a queue pauses until everything in flight
 * is answered, then starts again at its oldest request (S7). */
#include "node/runtime/local_internal.h"

tf_local_item *tf_local_item_new(tf_local_channel *local, tf_local_kind kind, size_t bytes)
{
    size_t size = sizeof(tf_local_item) + bytes;
    tf_local_item *item = tf_alloc(local->node->mem, size);
    if (item != NULL) {
        *item = (tf_local_item){.kind = kind, .refused_since = TF_NEVER, .event.local_channel = local, .size = size};
        item->spare = item->bytes;
    }
    return item;
}

void tf_local_detach(tf_local_item *item)
{
    tf_list_remove(&item->in_list);
    if (item->queue != NULL) {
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

void tf_local_wake(tf_local_channel *local)
{
    if (!tf_list_has(&local->in_ready)) {
        tf_list_append(&local->node->locals_ready, &local->in_ready);
    }
}

void tf_local_enqueue(tf_local_queue *queue, tf_local_item *item)
{
    item->queue = queue;
    queue->count++;
    queue->bytes += item->size;
    tf_list_append(&queue->waiting, &item->in_list);
    tf_local_wake(item->event.local_channel);
}

void tf_local_emit(tf_local_item *item, tf_node_event_type type)
{
    tf_local_channel *local = item->event.local_channel;
    item->event.type = type;
    local->event_bytes += item->queue == NULL ? item->size : 0;
    tf_list_remove(&item->in_list);
    tf_list_append(&local->node->local_events, &item->in_list);
    local->node->awake = true;
}

static void report(tf_local_item *item, tf_refusal refusal)
{
    item->event.code = tf_refusal_code(refusal);
    item->event.text = tf_refusal_message(refusal);
    item->event.retryable = tf_refusal_is_retryable(refusal);
    item->event.retry_after_ms = tf_refusal_retry_after_ms(refusal);
    if (item->kind == TF_LOCAL_SEND) {
        tf_local_emit(item, TF_EVENT_REFUSED);
    } else {
        tf_local_emit(item, item->kind == TF_LOCAL_READ ? TF_EVENT_ANSWER : TF_EVENT_CHANNEL_REFUSED);
    }
}

static void report_unknown(tf_local_item *item)
{
    item->event.code = tf_slice_str("unknown");
    item->event.text = tf_slice_str("the message may or may not be stored");
    tf_local_emit(item, TF_EVENT_REFUSED);
}

void tf_local_refused(tf_local_item *item, tf_refusal refusal, uint64_t retry_after_ms)
{
    tf_local_channel *local = item->event.local_channel;
    tf_time now = tf_edge_now();
    item->refused_since = tf_time_min(item->refused_since, now);
    tf_time last = local->retry_limit == 0 ? TF_NEVER : tf_time_add(item->refused_since, local->retry_limit);
    if (tf_refusal_is_retryable(refusal) && now < last) {
        item->queue->retry_at = tf_time_min(last, tf_time_add(now, retry_after_ms * TF_MS));
    } else if (item->kind == TF_LOCAL_OPEN) {
        tf_local_detach(item);
        local->open = item;
        local->refusal = refusal;
        local->error = TF_ERR_CLOSED;
    } else if (refusal == TF_REFUSAL_NONE) { /* a forwarded send whose outcome is unknown */
        report_unknown(item);
    } else {
        report(item, refusal);
    }
}

static tf_err request(tf_local_channel *local, tf_local_item *item)
{
    tf_port_call call = {
        .hub = local->node->hub, .port = local->port, .channel = local->channel, .promise = (uintptr_t)item};
    switch (item->kind) {
    case TF_LOCAL_OPEN:
        return tf_hub_open(&call, &item->args.open);
    case TF_LOCAL_SEND:
        return tf_hub_send(&call, &item->args.send);
    case TF_LOCAL_SUBSCRIBE:
        return tf_hub_subscribe(&call, &item->args.subscribe);
    case TF_LOCAL_CONFIRM:
        return tf_hub_confirm(&call, local->subscription, &item->args.confirm);
    case TF_LOCAL_READ:
        return tf_hub_read(&call, &item->args.read);
    case TF_LOCAL_EVENT:
        break;
    }
    TF_UNREACHABLE();
}

/* A resend whose client id the store may have forgotten could be stored twice (S2). */
static bool is_too_old(const tf_local_channel *local, const tf_local_item *item)
{
    const tf_retention *keeps = local->channel == NULL ? NULL : local->channel->keeps;
    if (item->queued_at == 0 || keeps == NULL || keeps->dedup_age_ms == 0) {
        return false;
    }
    return tf_time_add(item->sent_ago, tf_edge_now() - item->queued_at) / TF_MS >= keeps->dedup_age_ms;
}

static void submit(tf_local_channel *local, tf_local_queue *queue, tf_local_item *item)
{
    if (item->kind == TF_LOCAL_CONFIRM && /* TF_EVENT_ENDED or an epoch gap is its answer */
        (local->subscription == NULL || item->args.confirm.next > local->confirmed)) {
        tf_local_detach(item);
        tf_local_item_free(local->node, item);
    } else if (is_too_old(local, item)) {
        report_unknown(item);
    } else {
        tf_list_remove(&item->in_list);
        tf_list_append(&queue->submitted, &item->in_list);
        queue->in_flight++;
        tf_err err = request(local, item);
        local->error = local->error != TF_OK ? local->error : err;
    }
}

/* Returns the time of the next retry. */
static tf_time push(tf_local_channel *local, tf_local_queue *queue, size_t window)
{
    if (queue->retry_at != 0 && queue->in_flight == 0 && queue->retry_at <= tf_edge_now()) {
        queue->retry_at = 0;
        while (!tf_list_is_empty(&queue->submitted)) {
            tf_list_node *newest = queue->submitted.head.prev;
            tf_list_remove(newest);
            tf_list_insert(queue->waiting.head.next, newest);
        }
    }
    while (local->error == TF_OK && queue->retry_at == 0 && queue->in_flight < window &&
           !tf_list_is_empty(&queue->waiting)) {
        tf_local_item *item = TF_CONTAINER(queue->waiting.head.next, tf_local_item, in_list);
        if (local->channel == NULL && item->kind != TF_LOCAL_OPEN) {
            break;
        }
        submit(local, queue, item);
    }
    return queue->retry_at != 0 && queue->in_flight == 0 ? queue->retry_at : TF_NEVER;
}

static void report_all(tf_list *list, tf_refusal refusal)
{
    while (!tf_list_is_empty(list)) {
        report(TF_CONTAINER(list->head.next, tf_local_item, in_list), refusal);
    }
}

/* The open was refused or the port failed: every request still gets its answer. */
static void shut(tf_local_channel *local)
{
    tf_refusal refusal = local->refusal != TF_REFUSAL_NONE ? local->refusal : TF_REFUSAL_INTERNAL;
    tf_port_free(local->port);
    local->port = NULL;
    local->channel = NULL;
    if (local->open != NULL) {
        report(local->open, refusal);
        local->open = NULL;
    }
    report_all(&local->controls.submitted, refusal);
    report_all(&local->controls.waiting, refusal);
    while (!tf_list_is_empty(&local->sends.submitted)) {
        report_unknown(TF_CONTAINER(local->sends.submitted.head.next, tf_local_item, in_list));
    }
    report_all(&local->sends.waiting, refusal);
}

static void run(tf_local_channel *local)
{
    bool more = false;
    tf_time controls = push(local, &local->controls, TF_LOCAL_CONTROL_WINDOW);
    tf_time sends = push(local, &local->sends, tf_hub_max_in_flight(local->node->hub));
    tf_err err = local->error != TF_OK ? local->error : tf_port_serve(local->port, &more);
    if (err != TF_OK) {
        local->error = err;
        shut(local);
        return;
    }
    tf_node_arm(local->retry, tf_time_min(controls, sends));
    if (more) {
        tf_local_wake(local);
    }
}

bool tf_locals_run(tf_node *node)
{
    const tf_list_node *last = node->locals_ready.head.prev; /* handles that wake again wait for the next call */
    tf_list_node *at = NULL;
    while (at != last && (at = tf_list_first(&node->locals_ready)) != NULL) {
        tf_list_remove(at);
        run(TF_CONTAINER(at, tf_local_channel, in_ready));
    }
    return at != NULL;
}
