/* The port binding of local channels: turns the hub's output into events. */
#include "node/hub/hub_feed.h"
#include "node/hub/hub_mirror.h"
#include "node/hub/hub_time.h"
#include "node/runtime/local_internal.h"
#include "node/sys/clocks.h"

static void wake(tf_port *port)
{
    tf_local_wake(tf_port_owner(port));
}

static bool has_room(const tf_port *port)
{
    const tf_local_channel *local = tf_port_owner(port);
    return local->event_bytes < local->event_limit;
}

/* The queue sees a refusal before it submits anything else, so one counter serves the order guard for both sides. */
static uint64_t count_refusals(const tf_port *port)
{
    const tf_local_channel *local = tf_port_owner(port);
    return local->refusals;
}

/* The request that an answer belongs to. */
static tf_local_item *take(tf_port *port, tf_local promise)
{
    wake(port);
    return (tf_local_item *)(uintptr_t)promise;
}

static tf_err opened(tf_port *port, tf_local promise, tf_channel *channel, const tf_result_open *result, bool *kept)
{
    tf_local_channel *local = tf_port_owner(port);
    local->open = take(port, promise);
    tf_local_detach(local->open);
    local->channel = channel;
    const bool is_head_current = channel->upstream == NULL && local->node->store.table->sharing == NULL;
    if (local->inbox != NULL) {
        tf_inbox_opened(local->inbox, channel->head, result->dedup_age_ms);
    } else if (is_head_current) { /* a peer's message can be committed before a queued subscription begins */
        local->floor = channel->head + 1;
    }
    *kept = true;
    return TF_OK;
}

static tf_err acked(tf_port *port, const tf_port_ack *acks, size_t count)
{
    const tf_local_channel *local = tf_port_owner(port);
    if (local->inbox != NULL) {
        tf_inbox_acked(local->inbox);
    }
    for (size_t i = 0; i < count; i++) {
        const tf_result_ack *ack = &acks[i].result;
        tf_local_item *item = take(port, acks[i].promise);
        item->event.id = tf_keep(&item->spare, ack->id);
        item->event.seq = ack->seq;
        item->event.timestamp_ms = (int64_t)ack->timestamp_ms;
        item->event.duplicate = ack->duplicate;
        tf_local_emit(item, TF_EVENT_ACK);
    }
    return TF_OK;
}

static tf_err answered(tf_port *port, tf_local promise, tf_slice data)
{
    (void)data;
    tf_local_item *item = take(port, promise);
    TF_ASSERT(item->kind == TF_LOCAL_CONFIRM);
    item->event.epoch = item->args.confirm.epoch;
    item->event.seq = item->args.confirm.next - 1;
    tf_local_emit(item, TF_EVENT_CONFIRMED);
    return TF_OK;
}

static tf_err refused(tf_port *port, tf_local promise, const tf_result_refusal *refusal)
{
    tf_local_channel *local = tf_port_owner(port);
    local->refusals++;
    if (local->inbox != NULL && refusal->retryable) {
        tf_inbox_retrying(local->inbox, tf_edge_now(), tf_refusal_find(refusal->code), refusal->message);
    }
    if (promise != TF_LOCAL_NONE) {
        tf_local_refused(take(port, promise), tf_refusal_find(refusal->code), refusal->retry_after_ms);
    }
    return TF_OK;
}

static tf_err bind_subscription(tf_port *port, tf_subscription *subscription, tf_local sink)
{
    (void)sink;
    tf_local_channel *local = tf_port_owner(port);
    local->subscription = subscription;
    tf_outlet *outlet = tf_subscription_outlet(subscription);
    outlet->carrier = local->carrier;
    outlet->takes_copies = local->inbox != NULL; /* programs have none */
    return TF_OK;
}

static void unbind_subscription(tf_port *port, tf_subscription *subscription)
{
    (void)subscription;
    tf_local_channel *local = tf_port_owner(port);
    local->subscription = NULL;
}

static tf_err deliver_gap(tf_port *port, tf_subscription *subscription, const tf_port_gap *gap, size_t *cost)
{
    uint8_t room[TF_HUB_UNREAD_MAX];
    tf_slice unread = tf_hub_report_unread(subscription, gap, room);
    tf_local_channel *local = tf_port_owner(port);
    tf_local_item *item = tf_local_item_new(local, TF_LOCAL_EVENT, unread.len);
    if (item == NULL) {
        return TF_ERR_NOMEM;
    }
    item->event.epoch = gap->epoch;
    item->event.first = gap->reason == TF_GAP_EPOCH ? local->next : gap->first;
    item->event.seq = gap->next;
    item->event.duplicate = gap->only_copies;
    item->event.code = tf_gap_reason_name(gap->reason);
    item->event.text = unread.len > 0 ? tf_keep(&item->spare, unread) : tf_gap_text(item->event.code);
    local->next = gap->next;
    if (gap->reason == TF_GAP_EPOCH) {
        local->rewinds++;
        local->confirmed = 0;
    }
    *cost = item->size;
    tf_local_emit(item, TF_EVENT_GAP);
    return TF_OK;
}

static tf_err subscribed(tf_port *port, tf_subscription *subscription, tf_local promise,
                         const tf_result_subscribe *start)
{
    (void)subscription;
    tf_local_channel *local = tf_port_owner(port);
    tf_local_item *item = take(port, promise);
    item->event.epoch = start->epoch;
    item->event.head = start->head;
    item->event.first = start->first;
    item->event.seq = start->next;
    tf_local_emit(item, TF_EVENT_SUBSCRIBED);
    local->next = start->next;
    return TF_OK;
}

static tf_err deliver_activity(tf_port *port, tf_subscription *subscription, tf_port_delivery *delivery, size_t *cost)
{
    (void)subscription;
    tf_local_channel *local = tf_port_owner(port);
    const tf_activity *message = &delivery->activity;
    *cost = message->id.len + message->client_id.len + message->body.len + message->meta.len;
    if (local->no_echo && tf_node_id_eq(&message->sender, &local->origin)) {
        local->next = message->seq + 1;
        return TF_OK;
    }
    const tf_slice name = local->inbox == NULL ? tf_channel_name(local->channel) : tf_slice_of(NULL, 0);
    tf_local_item *item = tf_local_item_new(local, TF_LOCAL_EVENT, *cost + name.len);
    if (item == NULL) {
        return TF_ERR_NOMEM;
    }
    item->event.epoch = message->epoch;
    item->event.seq = message->seq;
    item->event.sender = message->sender;
    item->event.timestamp_ms = (int64_t)message->timestamp_ms;
    item->event.expires_ms = (int64_t)message->expires_ms;
    if (local->inbox != NULL) {
        item->event.timestamp_ms = delivery->clock_ms;
        item->event.expires_ms = tf_expiry_shift(item->event.expires_ms, -tf_hub_stepped(local->node->hub));
    } else {
        item->event.deadline = tf_dating_deadline(tf_clocks_dating(item->event.expires_ms), item->event.expires_ms);
    }
    item->event.name = tf_keep(&item->spare, name); /* for the fingerprint */
    item->event.id = tf_keep(&item->spare, message->id);
    item->event.client_id = tf_keep(&item->spare, message->client_id);
    item->event.body = tf_keep(&item->spare, message->body);
    item->event.meta = tf_keep(&item->spare, message->meta);
    local->next = message->seq + 1;
    tf_local_emit(item, TF_EVENT_ACTIVITY);
    return TF_OK;
}

static tf_err deliver_ended(tf_port *port, tf_subscription *subscription, const tf_ended *ended)
{
    (void)subscription;
    tf_local_item *item = tf_local_item_new(tf_port_owner(port), TF_LOCAL_EVENT, ended->reason.len);
    if (item == NULL) {
        return TF_ERR_NOMEM;
    }
    item->event.code = tf_keep(&item->spare, ended->reason);
    item->event.text = tf_ended_text(ended->reason);
    tf_local_emit(item, TF_EVENT_ENDED);
    return TF_OK;
}

const tf_port_binding tf_local_binding = {.wake = wake,
                                          .has_room = has_room,
                                          .sent = count_refusals,
                                          .processed = count_refusals,
                                          .opened = opened,
                                          .acked = acked,
                                          .answered = answered,
                                          .refused = refused,
                                          .bind = bind_subscription,
                                          .unbind = unbind_subscription,
                                          .subscribed = subscribed,
                                          .activity = deliver_activity,
                                          .gap = deliver_gap,
                                          .ended = deliver_ended};
