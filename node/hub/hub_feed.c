/* Subscriptions (S8, S10). Each is one position, `next`: all below is queued. While `next` is above the head it is live
 * and gets what is committed at once; else it lags and is fed from the store at its own pace, as far as the subscriber
 * said that it takes more. Nothing else is kept. */
#include "node/hub/hub_mirror.h"

#define FEED_TURN 16u /* messages or runs for one subscription before the next one's turn */
#define SKIPS_MAX 64u /* expired messages that one call of tf_hub_feed_next passes over */

bool tf_hub_has_room(const tf_port *port)
{
    return !tf_port_has_failed(port) && port->binding->has_room(port);
}

void tf_hub_activity(const tf_channel *channel, const tf_stored *stored, uint8_t id[TF_ACTIVITY_ID_MAX], tf_activity *out)
{
    *out = (tf_activity){.epoch = channel->epoch,
                         .seq = stored->seq,
                         .id = tf_slice_of(id, id == NULL ? 0 : tf_stored_id(stored->epoch, stored->seq, id)),
                         .sender = stored->origin,
                         .client_id = stored->client_id,
                         .timestamp_ms = (uint64_t)stored->timestamp_ms,
                         .body = stored->body,
                         .meta = stored->meta,
                         .expires_ms = (uint64_t)stored->expires_ms};
}

static tf_port_delivery *prepare(tf_port_delivery *delivery, const tf_channel *channel, const tf_stored *stored)
{
    tf_hub_activity(channel, stored, delivery->id, &delivery->activity);
    delivery->encoded = (tf_slice){NULL, 0};
    return delivery;
}

void tf_hub_set_live(tf_subscription *subscription)
{
    tf_list_remove(&subscription->in_lagging);
    tf_source_sleep(&subscription->source);
    if (!tf_list_has(&subscription->in_channel)) {
        tf_list_append(&subscription->channel->live, &subscription->in_channel);
        subscription->port->hub->live_count++;
    }
}

static void leave_live(tf_subscription *subscription)
{
    if (tf_list_has(&subscription->in_channel)) {
        tf_list_remove(&subscription->in_channel);
        subscription->port->hub->live_count--;
    }
}

void tf_hub_set_off(tf_subscription *subscription)
{
    leave_live(subscription);
    tf_list_remove(&subscription->in_lagging);
    tf_source_sleep(&subscription->source);
}

void tf_hub_set_lagging(tf_subscription *subscription)
{
    leave_live(subscription);
    if (subscription->sent >= subscription->limit && subscription->over.len == 0) {
        tf_list_remove(&subscription->in_lagging);
    } else if (!tf_list_has(&subscription->in_lagging)) {
        tf_list_append(&subscription->port->lagging, &subscription->in_lagging);
    }
    tf_hub_subscription_wake_source(subscription);
    tf_port_wake(subscription->port);
}

void tf_hub_set_all_lagging(tf_channel *channel)
{
    while (!tf_list_is_empty(&channel->live)) {
        tf_hub_set_lagging(TF_CONTAINER(channel->live.head.next, tf_subscription, in_channel));
    }
}

static tf_err deliver_gap(tf_subscription *subscription, uint64_t next, tf_slice reason)
{
    tf_port *port = subscription->port;
    size_t cost = 0;
    tf_gap gap = {.epoch = subscription->channel->epoch, .next = next, .reason = reason};
    if (next - 1 == subscription->channel->head) {
        gap.timestamp_ms = (uint64_t)subscription->channel->timestamp_ms;
    } else if (next == subscription->ahead && next > subscription->next) {
        gap.timestamp_ms = (uint64_t)subscription->ahead_ms;
    }
    tf_err err = port->binding->gap(port, subscription, &gap, &cost);
    if (err == TF_OK) {
        subscription->next = next;
        subscription->sent += cost;
    }
    return err;
}

static tf_err deliver_ended(tf_subscription *subscription)
{
    return subscription->port->binding->ended(subscription->port, subscription, &(tf_ended){subscription->over});
}

/* One activity. A body that the subscriber does not take is announced as a gap, never left out silently. */
static tf_err deliver_activity(tf_subscription *subscription, uint64_t seq, tf_port_delivery *delivery)
{
    size_t cost = 0;
    tf_err err = subscription->port->binding->activity(subscription->port, subscription, delivery, &cost);
    if (err == TF_ERR_LIMIT_BYTES) {
        return deliver_gap(subscription, seq + 1, tf_slice_str("too_large"));
    }
    if (err == TF_OK) {
        subscription->next = seq + 1;
        subscription->sent += cost;
        subscription->port->hub->stats.delivered++;
    }
    return err;
}

static bool is_expired(const tf_subscription *subscription, int64_t expires_ms)
{
    return !subscription->with_expired && tf_hub_has_expired(subscription->port->hub, expires_ms);
}

/* -- runs (C29) ---------------------------------------------------------------------------------------------------- */

/* Consecutive messages of a channel, encoded once for all who get them. */
typedef struct run {
    uint64_t id_epoch;
    tf_batch batch;
} run;

static size_t run_size(const tf_port *port)
{
    return port->binding->run_size == NULL ? 0 : port->binding->run_size(port);
}

/* A run holds only messages that look the same to every subscriber. */
static bool run_add(run *r, const tf_subscription *subscription, const tf_stored *stored)
{
    uint8_t id[TF_ACTIVITY_ID_MAX];
    tf_activity activity;
    bool is_first = r->batch.count == 0;
    bool suits = is_first || stored->epoch == r->id_epoch;
    if (!suits || stored->meta.len > TF_META_SMALL || tf_hub_has_expired(subscription->port->hub, stored->expires_ms)) {
        return false;
    }
    r->id_epoch = stored->epoch;
    tf_hub_activity(subscription->channel, stored, is_first ? id : NULL, &activity);
    return tf_batch_add_activity(&r->batch, &activity);
}

/* The run starts at the subscription's position. */
static tf_err deliver_run(tf_subscription *subscription, const run *r)
{
    tf_port *port = subscription->port;
    tf_err err = port->binding->activities(port, subscription, &r->batch);
    if (err == TF_OK) {
        subscription->next += r->batch.count;
        subscription->sent += tf_batch_cost(&r->batch);
        port->hub->stats.delivered += r->batch.count;
    }
    return err;
}

/* -- live ---------------------------------------------------------------------------------------------------------- */

/* S8: the sender has its ack and moves over its own message by it. */
static bool is_own(const tf_subscription *subscription, const tf_pending *pending)
{
    return subscription->port == pending->first.port && pending->first.promise != TF_LOCAL_NONE && !pending->stated &&
           !subscription->echo;
}

/* May it get one more message of about that size at once? */
static bool takes_now(const tf_hub *hub, const tf_subscription *subscription, size_t size)
{
    const tf_port *port = subscription->port;
    return hub->fan_out_left > 0 && subscription->sent < subscription->limit && tf_hub_has_room(port) &&
           (port->conn == NULL || tf_source_may_bypass(&subscription->source, port->conn, size));
}

static void delivered_live(tf_hub *hub, tf_subscription *subscription, size_t work, tf_err err)
{
    hub->fan_out_left -= work < hub->fan_out_left ? work : hub->fan_out_left;
    if (err == TF_ERR_AGAIN) {
        tf_hub_set_lagging(subscription);
    } else if (err != TF_OK) {
        tf_port_fail(subscription->port, err);
    }
}

static void fan_out_one(tf_hub *hub, const tf_pending *pending)
{
    tf_channel *channel = pending->channel;
    tf_stored stored = tf_hub_pending_message(pending);
    tf_port_delivery room;
    tf_port_delivery *delivery = NULL;
    tf_list_node *node = channel->live.head.next;
    while (node != &channel->live.head) {
        tf_subscription *subscription = TF_CONTAINER(node, tf_subscription, in_channel);
        node = node->next;
        if (subscription->next > pending->seq) {
            continue; /* begins later, or got it in a run */
        }
        if (is_own(subscription, pending)) {
            subscription->next = pending->seq + 1;
        } else if (is_expired(subscription, pending->expires_ms) ||
                   !takes_now(hub, subscription, pending->body_len + pending->meta_len)) {
            tf_hub_set_lagging(subscription);
        } else {
            delivery = delivery == NULL ? prepare(&room, channel, &stored) : delivery;
            delivered_live(hub, subscription, 1, deliver_activity(subscription, pending->seq, delivery));
        }
    }
}

static bool is_message(const tf_pending *change)
{
    return change != NULL && change->kind == TF_STORE_APPEND && change->skip == TF_SKIP_NONE && !change->is_behind;
}

/* False: the run is empty. */
static bool gather_run(run *r, const tf_subscription *subscription, tf_pending *const *changes, size_t count)
{
    for (size_t i = 0; i < count && is_message(changes[i]) && changes[i]->channel == subscription->channel; i++) {
        tf_stored stored = tf_hub_pending_message(changes[i]);
        if (!run_add(r, subscription, &stored)) {
            break;
        }
    }
    return r->batch.count > 0;
}

/* Delivers a run from the start of the changes, which all come from one port, to the subscribers that take this size.
 * Returns its length, or 0 if nobody got one. Sets *has_others if a live subscriber may still need its messages. */
static size_t offer_run(tf_hub *hub, tf_pending *const *changes, size_t count, size_t size, bool *has_others)
{
    const tf_pending *first = changes[0];
    const tf_list_node *end = &first->channel->live.head;
    run r;
    tf_batch_init(&r.batch, size);
    *has_others = count == 1;
    for (tf_list_node *node = end->next; count > 1 && node != end;) {
        tf_subscription *subscription = TF_CONTAINER(node, tf_subscription, in_channel);
        node = node->next;
        if (subscription->next != first->seq || run_size(subscription->port) != size ||
            (subscription->port == first->first.port && !subscription->echo) || !takes_now(hub, subscription, size)) {
            *has_others = true;
            continue;
        }
        if (r.batch.count == 0 && !gather_run(&r, subscription, changes, count)) {
            *has_others = true;
            break;
        }
        size_t segments = 1 + tf_batch_args(&r.batch).len / TF_SEGMENT_DATA_MAX;
        delivered_live(hub, subscription, segments, deliver_run(subscription, &r));
    }
    return r.batch.count;
}

/* Delivers a small run, and its messages singly to those who do not take it. Returns their number, at least 1. */
static size_t fan_out_small(tf_hub *hub, tf_pending *const *changes, size_t count)
{
    bool has_others = false;
    size_t len = offer_run(hub, changes, count, TF_BATCH_SMALL, &has_others);
    len = len > 0 ? len : 1;
    for (size_t i = 0; has_others && i < len; i++) {
        fan_out_one(hub, changes[i]);
    }
    return len;
}

/* The same with a large run, which the others get in small ones. */
static size_t fan_out_large(tf_hub *hub, tf_pending *const *changes, size_t count)
{
    bool has_others = false;
    size_t len = offer_run(hub, changes, count, TF_BATCH_LARGE, &has_others);
    for (size_t i = 0; has_others && i < len;) {
        i += fan_out_small(hub, changes + i, len - i);
    }
    return len > 0 ? len : fan_out_small(hub, changes, count);
}

void tf_hub_fan_out(tf_hub *hub, tf_pending *const *changes, size_t count)
{
    for (size_t i = 0; i < count;) {
        bool is_wanted = is_message(changes[i]) && !tf_list_is_empty(&changes[i]->channel->live);
        i += is_wanted ? fan_out_large(hub, changes + i, count - i) : 1;
    }
}

/* -- from the store ------------------------------------------------------------------------------------------------ */

typedef enum fed {
    FED_ONE,
    FED_OUT, /* it lags no more, or may not get more: it left the list; or it is gone */
    FED_LATER,
    FED_STOP
} fed;

static fed fed_of(tf_subscription *subscription, tf_err err)
{
    if (err == TF_OK) {
        return FED_ONE;
    }
    if (err != TF_ERR_AGAIN) {
        tf_port_fail(subscription->port, err);
    }
    return FED_STOP;
}

/* What comes before anything else. */
static fed feed_notice(tf_hub *hub, tf_subscription *subscription)
{
    if (subscription->over.len == 0) {
        tf_err err = deliver_gap(subscription, subscription->next, tf_slice_str("epoch"));
        subscription->renumbered = err != TF_OK;
        return fed_of(subscription, err);
    }
    fed result = fed_of(subscription, deliver_ended(subscription));
    if (result != FED_ONE) {
        return result;
    }
    tf_hub_subscription_end(hub, subscription);
    return FED_OUT;
}

/* What has been skipped is announced before what follows. */
static fed feed_expired(tf_subscription *subscription)
{
    return fed_of(subscription, deliver_gap(subscription, subscription->ahead, tf_slice_str("expired")));
}

/* Delivers a message from the store, in a run with those that follow it and can be read at once. */
static tf_err feed_messages(tf_hub *hub, tf_subscription *subscription, tf_stored *stored, size_t size)
{
    const tf_channel *channel = subscription->channel;
    run r;
    size = tf_source_offered(&subscription->source).len > 0 ? 0 : size; /* a single message is on its way in parts */
    /* A run in parts is not gathered again, so none of its messages may expire meanwhile. */
    bool in_parts = stored->expires_ms == 0 && tf_source_may_batch_in_parts(&subscription->source, size);
    tf_batch_init(&r.batch, in_parts ? TF_BATCH_LARGE : size);
    if (hub->sharing != NULL) { /* the sizes of other hubs' messages are seen only here */
        tf_channel_sample(subscription->channel, stored->client_id.len + stored->body.len + stored->meta.len);
    }
    bool goes_on = size > 0;
    while (goes_on && run_add(&r, subscription, stored)) {
        goes_on = stored->seq < channel->head && tf_batch_cost(&r.batch) < subscription->limit - subscription->sent &&
                  hub->store.table->read(hub->store.ctx, channel->number, stored->seq + 1, stored) == TF_STORE_HERE &&
                  !(in_parts && stored->expires_ms != 0);
    }
    tf_port_delivery room;
    tf_err err = r.batch.count > 0 ? deliver_run(subscription, &r)
                                   : deliver_activity(subscription, stored->seq, prepare(&room, channel, stored));
    if (err == TF_OK) {
        hub->stats.from_store += r.batch.count > 0 ? r.batch.count : 1;
    }
    return err;
}

static fed feed_stored(tf_hub *hub, tf_subscription *subscription, size_t size)
{
    const tf_channel *channel = subscription->channel;
    bool has_skipped = subscription->ahead > subscription->next;
    tf_stored stored;
    tf_err err = TF_OK;
    switch (hub->store.table->read(hub->store.ctx, channel->number, subscription->ahead, &stored)) {
    case TF_STORE_LATER:
        return FED_LATER;
    case TF_STORE_GONE:
        if (has_skipped) {
            return feed_expired(subscription);
        }
        err = deliver_gap(subscription, stored.seq, tf_hub_gone_reason(hub, channel, subscription->ahead));
        return fed_of(subscription, err);
    case TF_STORE_DAMAGED:
        return has_skipped ? feed_expired(subscription)
                           : fed_of(subscription, deliver_gap(subscription, stored.seq, tf_slice_str("damaged")));
    case TF_STORE_HERE:
        if (is_expired(subscription, stored.expires_ms)) {
            subscription->ahead++;
            subscription->ahead_ms = stored.timestamp_ms;
            return FED_ONE;
        }
        if (has_skipped) {
            return feed_expired(subscription);
        }
        return fed_of(subscription, feed_messages(hub, subscription, &stored, size));
    }
    TF_UNREACHABLE();
}

/* True if it has left the list: it has caught up, or has no credit. */
static bool stops_lagging(tf_subscription *subscription)
{
    if (subscription->next > subscription->channel->head) {
        tf_hub_set_live(subscription);
        return true;
    }
    if (subscription->sent >= subscription->limit) {
        tf_hub_set_lagging(subscription);
        return true;
    }
    return false;
}

/* Completes the run that is on its way in parts. False: there is none. */
static bool finish_run(tf_hub *hub, tf_subscription *subscription, fed *result)
{
    run r;
    if (!tf_batch_load(&r.batch, tf_source_offered(&subscription->source))) {
        return false;
    }
    *result = fed_of(subscription, deliver_run(subscription, &r));
    hub->stats.from_store += *result == FED_ONE ? r.batch.count : 0;
    return true;
}

static fed feed_one(tf_hub *hub, tf_subscription *subscription, size_t size)
{
    const tf_channel *channel = subscription->channel;
    if (subscription->over.len > 0 || subscription->renumbered) {
        return feed_notice(hub, subscription);
    }
    if (stops_lagging(subscription)) {
        return FED_OUT;
    }
    fed result = FED_ONE;
    if (finish_run(hub, subscription, &result)) {
        return result;
    }
    if (subscription->ahead < subscription->next) {
        subscription->ahead = subscription->next;
    }
    return subscription->ahead > channel->head ? feed_expired(subscription) : feed_stored(hub, subscription, size);
}

tf_err tf_hub_feed_next(tf_subscription *subscription, size_t size)
{
    tf_port *port = subscription->port;
    uint64_t sent = subscription->sent;
    fed result = tf_port_has_failed(port) ? FED_STOP : FED_ONE;
    for (size_t i = 0; i < SKIPS_MAX && result == FED_ONE && subscription->sent == sent; i++) {
        result = feed_one(port->hub, subscription, size);
    }
    if (result == FED_LATER) {
        tf_port_await_store(port);
    } else if (result == FED_ONE) {
        (void)stops_lagging(subscription);
    }
    return result == FED_LATER || result == FED_STOP ? TF_ERR_AGAIN : TF_OK;
}

/* One subscription's turn; *fed_count messages were fed. */
static fed feed_turn(tf_hub *hub, tf_subscription *subscription, size_t *fed_count)
{
    const tf_port *port = subscription->port;
    fed result = FED_ONE;
    for (size_t i = 0; i < FEED_TURN && result == FED_ONE && tf_hub_has_room(port); i++) {
        uint64_t before = hub->stats.from_store;
        result = feed_one(hub, subscription, run_size(port));
        size_t messages = (size_t)(hub->stats.from_store - before);
        *fed_count += messages == 0 && result == FED_ONE ? 1u : messages;
    }
    return result;
}

bool tf_hub_feed(tf_hub *hub, tf_port *port, size_t budget)
{
    size_t count = 0;
    const tf_subscription *first_waiting = NULL; /* of those in a row that wait for the store */
    tf_list_node *node = NULL;
    while ((node = tf_list_first(&port->lagging)) != NULL && tf_hub_has_room(port)) {
        tf_subscription *subscription = TF_CONTAINER(node, tf_subscription, in_lagging);
        if (count >= budget) {
            return false;
        }
        if (subscription == first_waiting) {
            tf_port_await_store(port);
            return true;
        }
        fed result = feed_turn(hub, subscription, &count);
        if (result == FED_STOP) {
            return true;
        }
        if (result == FED_OUT) {
            continue;
        }
        tf_list_remove(&subscription->in_lagging);
        tf_list_append(&port->lagging, &subscription->in_lagging);
        if (result != FED_LATER || first_waiting == NULL) {
            first_waiting = result == FED_LATER ? subscription : NULL;
        }
    }
    return true;
}
