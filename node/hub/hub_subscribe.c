/* Subscriptions: their beginning, what their subscriber says to them, their end (S10). */
#include "node/hub/hub_mirror.h"

/* Whoever asked for it need not wait any more. */
static void give_up_waiting(tf_subscription *subscription)
{
    tf_waiter *waiter = subscription->begins;
    if (waiter != NULL) {
        subscription->port->binding->abandoned(subscription->port, waiter->promise);
        waiter->promise = TF_LOCAL_NONE;
        waiter->subscription = NULL;
        subscription->begins = NULL;
    }
}

void tf_hub_subscription_end(tf_hub *hub, tf_subscription *subscription)
{
    tf_port *port = subscription->port;
    give_up_waiting(subscription);
    tf_list_remove(&subscription->in_port);
    tf_list_remove(&subscription->in_subscribers);
    tf_hub_set_off(subscription);
    if (subscription->durable != NULL) {
        subscription->durable->subscription = NULL;
        tf_hub_durable_release(hub, subscription->durable);
    }
    subscription->channel->subscriptions--;
    port->subscription_count--;
    hub->subscription_count--;
    port->binding->unbind(port, subscription);
    tf_hub_channel_release(hub, subscription->channel);
    tf_free(hub->config.mem, subscription, sizeof(*subscription));
}

/* One that is not answered yet is told after its answer. */
static void make_over(tf_subscription *subscription, tf_slice reason)
{
    subscription->over = reason;
    if (subscription->begins == NULL) {
        tf_hub_set_lagging(subscription);
    }
}

void tf_hub_subscription_over(tf_hub *hub, tf_subscription *subscription, tf_slice reason)
{
    if (subscription->durable != NULL) {
        subscription->durable->subscription = NULL;
        tf_hub_durable_release(hub, subscription->durable);
        subscription->durable = NULL;
    }
    if (subscription->over.len == 0) {
        make_over(subscription, reason);
    }
}

void tf_hub_subscriptions_clear(tf_port *port)
{
    tf_list_node *node = NULL;
    while ((node = tf_list_first(&port->subscriptions)) != NULL) {
        tf_hub_subscription_end(port->hub, TF_CONTAINER(node, tf_subscription, in_port));
    }
}

/* Where it begins by what was asked for, and what the subscriber is told about it. */
static tf_err find_start(const tf_port_call *call, const tf_args_subscribe *args, tf_result_subscribe *out)
{
    const tf_hub *hub = call->hub;
    const tf_channel *channel = call->channel;
    tf_store_channel stored;
    tf_err err = hub->store.table->channel_find(hub->store.ctx, tf_channel_name(channel), &stored);
    if (err != TF_OK) {
        return err;
    }
    *out = (tf_result_subscribe){.epoch = channel->epoch, .head = channel->head, .first = stored.first};
    out->timestamp_ms = (uint64_t)channel->timestamp_ms;
    switch (args->from.kind) {
    case TF_FROM_NEW:
        out->next = channel->head + 1;
        return TF_OK;
    case TF_FROM_FIRST:
        out->next = stored.first;
        return TF_OK;
    case TF_FROM_SEQ:
        /* A position in another numbering says nothing here: all that there is comes (P2, the answer tells). */
        out->next = args->from.value;
        if (out->next < stored.first || (args->has_epoch && args->epoch != channel->epoch)) {
            out->next = stored.first;
        }
        return TF_OK;
    case TF_FROM_TIME:
        out->next = args->from.value > INT64_MAX
                        ? channel->head + 1
                        : hub->store.table->find_time(hub->store.ctx, channel->number, (int64_t)args->from.value);
        return out->next == TF_STORE_SEQ_LATER ? TF_ERR_AGAIN : TF_OK;
    }
    TF_UNREACHABLE();
}

/* Where a durable one begins: at its cursor, or at what its subscriber got above that before it lost its session. */
static void resume(const tf_port_call *call, const tf_args_subscribe *args, const tf_durable *durable,
                   tf_result_subscribe *start)
{
    const tf_channel *channel = call->channel;
    bool is_own = args->from.kind == TF_FROM_SEQ && args->has_epoch && args->epoch == channel->epoch;
    if (durable->next == 0 || (is_own && args->from.value > durable->next)) {
        return;
    }
    start->next = durable->next;
    start->resumed = true;
}

static tf_subscription *make(const tf_port_call *call, const tf_args_subscribe *args, const tf_result_subscribe *start)
{
    tf_hub *hub = call->hub;
    tf_port *port = call->port;
    tf_subscription *subscription = tf_alloc(hub->config.mem, sizeof(*subscription));
    if (subscription == NULL) {
        return NULL;
    }
    *subscription = (tf_subscription){.port = port,
                                      .channel = call->channel,
                                      .next = start->next,
                                      .start = *start,
                                      .echo = args->echo,
                                      .with_expired = args->expired,
                                      .may_restart = args->restart,
                                      .limit = args->limit};
    if (port->binding->bind(port, subscription, call->sink) != TF_OK) {
        tf_free(hub->config.mem, subscription, sizeof(*subscription));
        return NULL;
    }
    tf_hub_subscription_init_source(subscription);
    call->channel->uses++;
    call->channel->subscriptions++;
    port->subscription_count++;
    hub->subscription_count++;
    tf_list_append(&port->subscriptions, &subscription->in_port);
    tf_list_append(&call->channel->subscribers, &subscription->in_subscribers);
    return subscription;
}

static tf_err answer(tf_subscription *subscription, tf_local promise)
{
    tf_port *port = subscription->port;
    tf_err err = port->binding->subscribed(port, subscription, promise, &subscription->start);
    if (err != TF_OK) {
        tf_hub_subscription_end(port->hub, subscription);
        return err == TF_ERR_NOMEM ? err : tf_port_refuse(port, promise, (tf_slice){NULL, 0}, TF_REFUSAL_OVERLOADED);
    }
    bool is_at_end = subscription->start.next > subscription->channel->head;
    if (is_at_end && !subscription->renumbered && subscription->over.len == 0) {
        tf_hub_set_live(subscription);
    } else {
        tf_hub_set_lagging(subscription);
    }
    return TF_OK;
}

/* The one that has the name ends: nothing but `ended` comes to it any more. */
static void take_over(tf_subscription *before)
{
    before->durable->subscription = NULL;
    before->durable = NULL;
    make_over(before, tf_slice_str("taken_over"));
}

/* A position that the next start of this node would not know is none (P2): the answer waits until the store has it. */
static tf_err begin_when_durable(const tf_port_call *call, tf_subscription *subscription)
{
    tf_pending *pending = tf_hub_durable_begin(call->hub, subscription->durable, subscription->start.next);
    tf_err err = pending == NULL ? TF_ERR_NOMEM : tf_hub_wait(call->port, pending, call->promise, NULL);
    if (err != TF_OK) {
        tf_hub_subscription_end(call->hub, subscription);
        return err;
    }
    subscription->begins = pending->resends;
    subscription->begins->subscription = subscription;
    return TF_OK;
}

tf_err tf_hub_subscription_begin(const tf_waiter *waiter)
{
    tf_subscription *subscription = waiter->subscription;
    subscription->begins->subscription = NULL;
    subscription->begins = NULL;
    return answer(subscription, waiter->promise);
}

static tf_err begin_durable(const tf_port_call *call, const tf_args_subscribe *args, uint64_t carried,
                            tf_result_subscribe *start)
{
    bool renumbered = false;
    tf_refusal refusal = TF_REFUSAL_NONE;
    tf_durable *durable = tf_hub_durable_get(call, args->durable, &renumbered, &refusal);
    if (refusal == TF_REFUSAL_STORE_FULL) {
        return tf_hub_refuse_limit(call, tf_channel_name(call->channel), refusal, TF_CURSORS_PER_CHANNEL,
                                   tf_slice_str("cursors per channel; remove one with `channel forget-cursor`"));
    }
    if (durable == NULL) {
        return tf_hub_refuse_call(call, refusal);
    }
    if (renumbered) {
        start->resumed = carried > start->first;
        start->next = start->resumed ? carried : start->first;
    }
    resume(call, args, durable, start);
    bool is_new = durable->committed == 0;
    bool is_full = is_new && call->port->waiting_opens >= TF_HUB_OPENS_MAX;
    tf_subscription *subscription = is_full ? NULL : make(call, args, start);
    if (subscription == NULL) {
        tf_hub_durable_release(call->hub, durable);
        return is_full ? tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED) : TF_ERR_NOMEM;
    }
    if (durable->subscription != NULL) {
        take_over(durable->subscription);
    }
    durable->subscription = subscription;
    subscription->durable = durable;
    subscription->renumbered = renumbered;
    return is_new ? begin_when_durable(call, subscription) : answer(subscription, call->promise);
}

/* The subscriber's position cannot be checked until the mirror has reached it. */
static bool is_ahead_of_mirror(const tf_channel *channel, const tf_args_subscribe *args)
{
    return channel->upstream != NULL && args->epoch == channel->epoch && args->seen.seq > channel->head &&
           args->seen.seq <= channel->upstream->head;
}

static tf_err attempt(const tf_port_call *call, tf_hub_request *request)
{
    tf_args_subscribe args = request->subscribe;
    tf_result_subscribe start;
    if (!tf_hub_may(call->port, call->channel, TF_RIGHT_READ)) {
        return tf_hub_forbid(call, TF_RIGHT_READ);
    }
    if (call->promise == TF_LOCAL_NONE) {
        return TF_OK; /* nothing to end it by */
    }
    size_t limit = tf_port_limit(call->port, call->hub->config.subscriptions_per_peer);
    if (call->port->subscription_count >= limit) {
        return tf_hub_refuse_limit(call, tf_channel_name(call->channel), TF_REFUSAL_OVERLOADED, limit,
                                   tf_slice_str("subscriptions per connection"));
    }
    if (is_ahead_of_mirror(call->channel, &args)) {
        return tf_hub_refuse_with(call, (tf_slice){NULL, 0}, TF_REFUSAL_UNAVAILABLE,
                                  tf_slice_str("the mirror is catching up with its home"));
    }
    tf_history history = tf_hub_check_seen(call, &args);
    uint64_t carried = tf_hub_carry_cursor(call, args.durable);
    args.from.kind = history == TF_HISTORY_CHANGED ? TF_FROM_FIRST : args.from.kind;
    bool is_known = history != TF_HISTORY_LATER && carried != TF_STORE_SEQ_LATER;
    tf_err err = is_known ? find_start(call, &args, &start) : TF_ERR_AGAIN;
    if (err != TF_OK) {
        request->is_waiting = err == TF_ERR_AGAIN;
        return request->is_waiting ? TF_OK : tf_hub_refuse_call(call, TF_REFUSAL_UNAVAILABLE);
    }
    start.rewound = history == TF_HISTORY_CHANGED;
    if (start.rewound) {
        tf_hub_notify(call, "history_changed", tf_slice_str("a subscriber saw messages that this store does not have"));
    }
    if (args.durable.len > 0) {
        return begin_durable(call, &args, carried, &start);
    }
    tf_subscription *subscription = make(call, &args, &start);
    return subscription == NULL ? TF_ERR_NOMEM : answer(subscription, call->promise);
}

tf_err tf_hub_subscribe(const tf_port_call *call, const tf_args_subscribe *args)
{
    return tf_hub_request_synced(call, &(tf_hub_request){.attempt = attempt, .subscribe = *args});
}

/* -- what its subscriber says to it -------------------------------------------------------------------------------- */

void tf_hub_credit(tf_subscription *subscription, uint64_t limit)
{
    if (limit > subscription->limit) {
        subscription->limit = limit;
        if (!tf_list_has(&subscription->in_channel)) {
            tf_hub_set_lagging(subscription);
        }
    }
}
