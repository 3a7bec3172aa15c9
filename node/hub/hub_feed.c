/* Subscriptions (S8, S10). Each is one position, `next`: all below is queued. While `next` is above the head it is live
 * and gets what is committed at once; else it lags and is fed from the store at its own pace, as far as the subscriber
 * said that it takes more. Nothing else is kept. */
#include "node/hub/hub_feed.h"

#include "node/base/copy_id.h"
#include "node/hub/hub_access.h"
#include "node/hub/hub_cursor.h"
#include "node/hub/hub_defer.h"
#include "node/hub/hub_expiry.h"
#include "node/hub/hub_internal.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_table.h"
#include "node/hub/hub_time.h"
#include "node/hub/metered_limit.h"
#include "node/hub/pattern_cursor.h"
#include "node/hub/pull_cursor.h"
#include "node/hub/reader_scope.h"
#include "node/hub/readers.h"
#include "node/hub/takeover.h"

#define FEED_TURN 16u         /* messages or runs for one subscription before the next one's turn */
#define SKIPS_MAX 64u         /* expired messages that one call of feed_next passes over */
#define HOLD_REVIEW TF_SECOND /* nothing announces a message's expiry, or that a time service has confirmed the clock */

struct tf_subscription {
    tf_outlet outlet; /* first */
    uint64_t next; /* all below are queued */
    uint64_t ahead; /* from `next` up to it all have expired: announced as one gap. Below `next`: not looked yet */
    int64_t ahead_ms; /* the timestamp of the message before `ahead` */
    tf_durable *durable;
    tf_waiter *begins; /* its cursor is not durable yet: it is in neither list, and not answered. NULL: it has begun */
    tf_result_subscribe start; /* what the answer is to tell then */
    uint64_t asked_next;       /* the seq that it asked to start at; UINT64_MAX: none, or its cursor decided */
    bool asked_other_epoch;
    bool renumbered; /* first of all a gap "epoch" is due */
    tf_slice over;   /* why it is over: `ended` is due, and nothing else; static. Empty: it is not */
    bool skips_only_copies; /* from `next` up to `ahead` */
    bool echo;
    bool with_expired;
    bool is_pull; /* of a bridge whose session has a clock (C40) */
    bool may_restart;
    uint64_t sent;  /* bytes of activities */
    uint64_t limit; /* that it may be sent; at the limit it is in neither list */
    tf_list_node in_port;    /* the port's `all` */
    tf_list_node in_channel; /* channel->live, while next is above the head */
    tf_list_node in_lagging; /* the port's `lagging`, else */
    tf_list_node in_held;    /* the hub's `held`, instead of those two: its next message may have expired */
    tf_list_node in_subscribers;
};

struct tf_port_feeds {
    tf_list all;
    tf_list lagging; /* those that are fed from the store */
    size_t count;
};

void tf_hub_activity(const tf_channel *channel, const tf_stored *stored, uint8_t id[TF_ACTIVITY_ID_MAX], tf_activity *out)
{
    *out = (tf_activity){.epoch = channel->epoch,
                         .seq = stored->seq,
                         .id = tf_slice_of(id, id == NULL ? 0 : tf_stored_id(stored->epoch, stored->seq, id)),
                         .sender = stored->origin,
                         .client_id = stored->client_id,
                         .timestamp_ms = (uint64_t)stored->timestamp_ms,
                         .body = stored->body,
                         .meta = tf_copy_unwrap(stored->client_id, stored->meta),
                         .expires_ms = (uint64_t)stored->expires_ms};
}

static bool is_push(const tf_subscription *subscription)
{
    return subscription->outlet.carrier != NULL && subscription->outlet.carrier->is_push;
}

static bool is_in_doubt(const tf_subscription *subscription, const tf_stored *stored)
{
    const tf_outlet *outlet = &subscription->outlet;
    return stored->expires_ms != 0 && !subscription->with_expired && !is_push(subscription) &&
           tf_hub_may_have_expired(outlet->port->hub, tf_channel_name(outlet->channel), stored->timestamp_ms,
                                   stored->expires_ms);
}

/* A peer that pulls tells the time for its own subscriptions only, since anybody may claim any time. */
static bool tells_time(const tf_subscription *subscription, int64_t *ahead_ms)
{
    const tf_conn *conn = subscription->outlet.port->conn;
    return subscription->is_pull && !conn->clock.is_caller_doubted && tf_conn_clock_ahead(conn, ahead_ms) &&
           *ahead_ms > -TF_CLOCK_LAG_LEAST_MS;
}

static bool must_wait_for_time(const tf_subscription *subscription, const tf_stored *stored)
{
    return is_in_doubt(subscription, stored) && !tells_time(subscription, &(int64_t){0});
}

static int64_t expiry_of(const tf_subscription *subscription, const tf_stored *stored)
{
    if (stored->expires_ms == 0) {
        return 0;
    }
    const tf_hub *hub = subscription->outlet.port->hub;
    const tf_slice channel = tf_channel_name(subscription->outlet.channel);
    if (is_push(subscription)) {
        return tf_hub_push_expiry(hub, channel, stored);
    }
    int64_t ahead_ms = 0;
    const bool is_behind = is_in_doubt(subscription, stored) && tells_time(subscription, &ahead_ms) && ahead_ms > 0;
    return tf_expiry_shift(tf_hub_expiry(hub, channel, stored), is_behind ? -ahead_ms : 0);
}

static bool is_pull(const tf_port *port, tf_slice cursor)
{
    return port->conn != NULL && port->conn->clock.is_known && tf_readers_kind_at(port, cursor) == TF_READER_PULL;
}

static int64_t session_ahead(const tf_subscription *subscription)
{
    const tf_port *port = subscription->outlet.port;
    if (subscription->is_pull) {
        return tf_peer_clock_session_ahead(&port->conn->clock, port->hub->rpc.clock);
    }
    const bool gets_dates = port->conn == NULL || subscription->with_expired;
    return gets_dates ? 0 : tf_session_clock_ahead(&port->conn->session_clock, port->hub->rpc.dating);
}

static bool is_held_up(const tf_stored *stored)
{
    return tf_stored_clock(stored) != stored->timestamp_ms;
}

/* True if this subscriber may get the message with other times or metadata than the rest do. */
static bool needs_own_form(const tf_subscription *subscription, const tf_stored *stored)
{
    if (tf_copy_id_matches(stored->client_id)) {
        return true;
    }
    return (subscription->is_pull && is_held_up(stored)) ||
           (stored->expires_ms != 0 && session_ahead(subscription) != 0);
}

static tf_port_delivery *prepare(tf_port_delivery *delivery, const tf_subscription *subscription,
                                 const tf_stored *stored)
{
    tf_hub_activity(subscription->outlet.channel, stored, delivery->id, &delivery->activity);
    /* A mirror stores the same bytes as its home. `cat`, which also asks for expired messages, unwraps them itself. */
    if (subscription->with_expired && tf_copy_id_matches(stored->client_id)) {
        delivery->activity.meta = stored->meta;
    }
    delivery->activity.expires_ms =
        (uint64_t)tf_expiry_shift(expiry_of(subscription, stored), session_ahead(subscription));
    delivery->clock_ms = tf_stored_clock(stored);
    delivery->states_clock = subscription->is_pull && is_held_up(stored);
    delivery->encoded = (tf_slice){NULL, 0};
    return delivery;
}

/* Deliveries whose bytes have gone ahead are cancelled, unless the sink serves another subscription too. */
static void recall_deliveries(const tf_subscription *subscription)
{
    const tf_conn *conn = subscription->outlet.port->conn;
    const tf_watch *sink = &subscription->outlet.sink;
    if (conn != NULL && sink->same_local.next == NULL &&
        tf_chain_first(&conn->rpc->watches, sink->local) == &sink->same_local) {
        tf_router_recall_notices(conn->session, sink->local);
    }
}

static void wake_source(tf_subscription *subscription)
{
    tf_source *source = &subscription->outlet.source;
    if (subscription->outlet.port->conn == NULL) {
        return;
    }
    if (subscription->over.len > 0) { /* its unfinished message is cancelled, and `ended` is never held */
        tf_source_sleep(source);
        tf_source_set_traffic(source, (tf_traffic){.priority = TF_PRIORITY_HIGH});
    }
    tf_source_wake(source, subscription->outlet.port->conn);
    if (!tf_list_has(&subscription->in_lagging)) {
        tf_source_pause(source);
    }
}

/* The statistics leave out tables. */
static bool is_counted(const tf_subscription *subscription)
{
    return !subscription->outlet.channel->is_table;
}

/* It gets what is committed at once. */
static void set_live(tf_subscription *subscription)
{
    tf_list_remove(&subscription->in_lagging);
    tf_source_sleep(&subscription->outlet.source);
    if (!tf_list_has(&subscription->in_channel)) {
        tf_list_append(&subscription->outlet.channel->live, &subscription->in_channel);
        subscription->outlet.port->hub->live_count += is_counted(subscription);
    }
}

static void leave_live(tf_subscription *subscription)
{
    if (tf_list_has(&subscription->in_channel)) {
        tf_list_remove(&subscription->in_channel);
        subscription->outlet.port->hub->live_count -= is_counted(subscription);
    }
}

static void set_off(tf_subscription *subscription)
{
    leave_live(subscription);
    tf_list_remove(&subscription->in_held);
    tf_list_remove(&subscription->in_lagging);
    tf_source_sleep(&subscription->outlet.source);
}

/* It is fed from the store, or waits until the subscriber takes more. */
static void set_lagging(tf_subscription *subscription)
{
    leave_live(subscription);
    tf_list_remove(&subscription->in_held);
    if (subscription->sent >= subscription->limit && subscription->over.len == 0) {
        tf_list_remove(&subscription->in_lagging);
    } else if (!tf_list_has(&subscription->in_lagging)) {
        tf_list_append(&subscription->outlet.port->feeds->lagging, &subscription->in_lagging);
    }
    wake_source(subscription);
    tf_port_wake(subscription->outlet.port);
}

static void set_held(tf_subscription *subscription)
{
    set_off(subscription);
    tf_list_append(&subscription->outlet.port->hub->held.subscriptions, &subscription->in_held);
}

tf_time tf_hub_feed_deadline(const tf_hub *hub)
{
    if (tf_hub_awaits_time(hub)) {
        return hub->held.review_at;
    }
    return tf_list_is_empty(&hub->held.subscriptions) ? TF_NEVER : 0;
}

void tf_hub_feed_tick(tf_hub *hub)
{
    if (hub->rpc.now < tf_hub_feed_deadline(hub)) {
        return;
    }
    hub->held.review_at = hub->rpc.now + HOLD_REVIEW;
    for (tf_list_node *node; (node = tf_list_first(&hub->held.subscriptions)) != NULL;) {
        set_lagging(TF_CONTAINER(node, tf_subscription, in_held));
    }
}

void tf_hub_set_all_lagging(tf_channel *channel)
{
    while (!tf_list_is_empty(&channel->live)) {
        set_lagging(TF_CONTAINER(channel->live.head.next, tf_subscription, in_channel));
    }
}

static bool is_waiting(const tf_outlet *outlet)
{
    if (outlet->carrier != NULL) {
        return tf_hub_defer_is_needed_by(outlet->port->hub, outlet->channel, outlet->carrier);
    }
    return !outlet->port->config.is_patient;
}

bool tf_hub_has_waiting_reader(const tf_channel *channel)
{
    const tf_list_node *at = channel->live.head.next;
    while (at != &channel->live.head && !is_waiting(&TF_CONST_CONTAINER(at, tf_subscription, in_channel)->outlet)) {
        at = at->next;
    }
    return at != &channel->live.head;
}

bool tf_hub_has_follower(const tf_channel *channel)
{
    for (const tf_list_node *at = channel->subscribers.head.next; at != &channel->subscribers.head; at = at->next) {
        const tf_subscription *subscription = TF_CONST_CONTAINER(at, tf_subscription, in_subscribers);
        if (subscription->durable == NULL && !subscription->outlet.port->config.is_patient) {
            return true;
        }
    }
    return false;
}

static void note_missed(const tf_subscription *subscription, uint64_t first, uint64_t next, tf_gap_reason reason)
{
    const tf_port *port = subscription->outlet.port;
    if (tf_readers_kind_at(port, tf_subscription_durable(subscription)) != TF_READER_PULL) {
        return;
    }
    if (reason != TF_GAP_TRIMMED || !tf_hub_is_latest(port->hub, tf_channel_name(subscription->outlet.channel))) {
        tf_hub_durable_note_gap(port->hub, subscription->durable, first, next);
    }
}

static tf_err deliver_gap(tf_subscription *subscription, uint64_t next, tf_gap_reason reason)
{
    tf_port *port = subscription->outlet.port;
    size_t cost = 0;
    tf_port_gap gap = {
        .reason = reason, .epoch = subscription->outlet.channel->epoch, .first = subscription->next, .next = next};
    gap.only_copies = reason == TF_GAP_EXPIRED && subscription->skips_only_copies;
    if (next - 1 == subscription->outlet.channel->head) {
        gap.timestamp_ms = (uint64_t)subscription->outlet.channel->timestamp_ms;
    } else if (next == subscription->ahead && next > subscription->next) {
        gap.timestamp_ms = (uint64_t)subscription->ahead_ms;
    }
    tf_err err = port->binding->gap(port, subscription, &gap, &cost);
    if (err == TF_OK && reason != TF_GAP_TOO_LARGE) { /* a pull stalls at such a message */
        note_missed(subscription, gap.first, next, reason);
    }
    if (err == TF_OK && reason == TF_GAP_EXPIRED && subscription->durable != NULL) {
        tf_hub_durable_note_skip(port->hub, subscription->durable, gap.first, next);
    }
    if (err == TF_OK) {
        subscription->next = next;
        subscription->sent += cost;
    }
    return err;
}

static tf_err deliver_ended(tf_subscription *subscription)
{
    return subscription->outlet.port->binding->ended(subscription->outlet.port, subscription, &(tf_ended){subscription->over});
}

/* One activity. A body that the subscriber does not take is announced as a gap, never left out silently. */
static tf_err deliver_activity(tf_subscription *subscription, uint64_t seq, tf_port_delivery *delivery)
{
    size_t cost = 0;
    tf_err err = subscription->outlet.port->binding->activity(subscription->outlet.port, subscription, delivery, &cost);
    if (err == TF_ERR_LIMIT_BYTES) {
        return deliver_gap(subscription, seq + 1, TF_GAP_TOO_LARGE);
    }
    if (err == TF_OK) {
        subscription->next = seq + 1;
        subscription->sent += cost;
        subscription->outlet.port->hub->stats.delivered += is_counted(subscription);
    }
    return err;
}

/* A program would take the copy of a retained value for a new message. */
static bool is_unwanted_copy(const tf_subscription *subscription, const tf_stored *stored)
{
    return !subscription->outlet.takes_copies && tf_copy_id_matches(stored->client_id);
}

static bool is_expired(const tf_subscription *subscription, const tf_stored *stored)
{
    if (subscription->with_expired) {
        return false;
    }
    if (is_unwanted_copy(subscription, stored)) {
        return true;
    }
    return tf_hub_has_expired(subscription->outlet.port->hub, expiry_of(subscription, stored));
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
    int64_t expires_ms = expiry_of(subscription, stored);
    if (!suits || stored->meta.len > TF_META_SMALL || tf_hub_has_expired(subscription->outlet.port->hub, expires_ms) ||
        needs_own_form(subscription, stored) || must_wait_for_time(subscription, stored)) {
        return false;
    }
    r->id_epoch = stored->epoch;
    tf_hub_activity(subscription->outlet.channel, stored, is_first ? id : NULL, &activity);
    activity.expires_ms = (uint64_t)expires_ms;
    return tf_batch_add_activity(&r->batch, &activity);
}

/* The run starts at the subscription's position. */
static tf_err deliver_run(tf_subscription *subscription, const run *r)
{
    tf_port *port = subscription->outlet.port;
    tf_err err = port->binding->activities(port, subscription, &r->batch);
    if (err == TF_OK) {
        subscription->next += r->batch.count;
        subscription->sent += tf_batch_cost(&r->batch);
        port->hub->stats.delivered += r->batch.count;
    }
    return err;
}

/* -- live ---------------------------------------------------------------------------------------------------------- */

/* S8: the sender has its ack and moves over its own message by it, unless the ack has overtaken earlier deliveries. */
static bool is_own(const tf_subscription *subscription, const tf_pending *pending)
{
    return subscription->outlet.port == pending->first.port && pending->first.promise != TF_LOCAL_NONE &&
           !pending->stated && !subscription->echo &&
           !tf_router_has_deferred(subscription->outlet.port->hub->rpc.router, subscription->outlet.sink.local);
}

static void skip_own(tf_hub *hub, tf_subscription *subscription, uint64_t seq)
{
    subscription->next = seq + 1;
    if (subscription->durable != NULL) {
        tf_hub_durable_note_skip(hub, subscription->durable, seq, seq + 1);
    }
}

/* May it get one more message of about that size at once? */
static bool takes_now(const tf_hub *hub, const tf_subscription *subscription, size_t size)
{
    const tf_port *port = subscription->outlet.port;
    return hub->fan_out_left > 0 && subscription->sent < subscription->limit && tf_hub_has_room(port) &&
           (port->conn == NULL || tf_source_may_bypass(&subscription->outlet.source, port->conn, size));
}

static void delivered_live(tf_hub *hub, tf_subscription *subscription, size_t work, tf_err err)
{
    hub->fan_out_left -= work < hub->fan_out_left ? work : hub->fan_out_left;
    if (err == TF_ERR_AGAIN) {
        set_lagging(subscription);
    } else if (err != TF_OK) {
        tf_port_fail(subscription->outlet.port, err);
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
            skip_own(hub, subscription, pending->seq);
        } else if (is_expired(subscription, &stored) || needs_own_form(subscription, &stored) ||
                   !takes_now(hub, subscription, pending->body_len + pending->meta_len)) {
            set_lagging(subscription);
        } else {
            delivery = delivery == NULL ? prepare(&room, subscription, &stored) : delivery;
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
    for (size_t i = 0; i < count && is_message(changes[i]) && changes[i]->channel == subscription->outlet.channel; i++) {
        tf_stored stored = tf_hub_pending_message(changes[i]);
        if (!run_add(r, subscription, &stored)) {
            break;
        }
    }
    return r->batch.count > 0;
}

static bool may_share_run(const tf_subscription *subscription, tf_pending *const *changes, size_t count)
{
    const bool may_differ = subscription->is_pull || session_ahead(subscription) != 0;
    for (size_t i = 0; may_differ && i < count; i++) {
        tf_stored stored = tf_hub_pending_message(changes[i]);
        if (needs_own_form(subscription, &stored)) {
            return false;
        }
    }
    return true;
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
        if (subscription->next != first->seq || run_size(subscription->outlet.port) != size ||
            !may_share_run(subscription, changes, r.batch.count) ||
            (subscription->outlet.port == first->first.port && !subscription->echo) ||
            !takes_now(hub, subscription, size)) {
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
        tf_port_fail(subscription->outlet.port, err);
    }
    return FED_STOP;
}

/* What comes before anything else. */
static fed feed_notice(tf_subscription *subscription)
{
    if (subscription->over.len == 0) {
        tf_err err = deliver_gap(subscription, subscription->next, TF_GAP_EPOCH);
        subscription->renumbered = err != TF_OK;
        return fed_of(subscription, err);
    }
    fed result = fed_of(subscription, deliver_ended(subscription));
    if (result != FED_ONE) {
        return result;
    }
    tf_hub_unsubscribe(subscription);
    return FED_OUT;
}

/* What has been skipped is announced before what follows. */
static fed feed_expired(tf_subscription *subscription)
{
    return fed_of(subscription, deliver_gap(subscription, subscription->ahead, TF_GAP_EXPIRED));
}

/* Delivers a message from the store, in a run with those that follow it and can be read at once. */
static tf_err feed_messages(tf_hub *hub, tf_subscription *subscription, tf_stored *stored, size_t size)
{
    const tf_channel *channel = subscription->outlet.channel;
    run r;
    size = tf_source_offered(&subscription->outlet.source).len > 0 ? 0 : size; /* a single message is on its way in parts */
    /* A run in parts is not gathered again, so none of its messages may expire meanwhile. */
    bool in_parts = stored->expires_ms == 0 && tf_source_may_batch_in_parts(&subscription->outlet.source, size);
    tf_batch_init(&r.batch, in_parts ? TF_BATCH_LARGE : size);
    if (hub->sharing != NULL) { /* the sizes of other hubs' messages are seen only here */
        tf_channel_sample(subscription->outlet.channel, stored->client_id.len + stored->body.len + stored->meta.len);
    }
    bool goes_on = size > 0;
    while (goes_on && run_add(&r, subscription, stored)) {
        goes_on = stored->seq < channel->head && tf_batch_cost(&r.batch) < subscription->limit - subscription->sent &&
                  hub->store.table->read(hub->store.ctx, channel->number, stored->seq + 1, stored) == TF_STORE_HERE &&
                  !(in_parts && stored->expires_ms != 0) && !tf_hub_awaits_sender(hub, &stored->origin);
    }
    tf_port_delivery room;
    tf_err err = r.batch.count > 0 ? deliver_run(subscription, &r)
                                   : deliver_activity(subscription, stored->seq, prepare(&room, subscription, stored));
    if (err == TF_OK && is_counted(subscription)) {
        hub->stats.from_store += r.batch.count > 0 ? r.batch.count : 1;
    }
    return err;
}

static fed feed_stored(tf_hub *hub, tf_subscription *subscription, size_t size)
{
    const tf_channel *channel = subscription->outlet.channel;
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
                           : fed_of(subscription, deliver_gap(subscription, stored.seq, TF_GAP_DAMAGED));
    case TF_STORE_HERE:
        if (is_expired(subscription, &stored)) {
            const bool has_missed = has_skipped && !subscription->skips_only_copies;
            subscription->skips_only_copies = !has_missed && is_unwanted_copy(subscription, &stored);
            subscription->ahead++;
            subscription->ahead_ms = stored.timestamp_ms;
            return FED_ONE;
        }
        if (has_skipped) {
            return feed_expired(subscription);
        }
        if (must_wait_for_time(subscription, &stored)) {
            set_held(subscription);
            return FED_OUT;
        }
        if (!channel->is_table && tf_hub_awaits_sender(hub, &stored.origin)) {
            return FED_LATER;
        }
        return fed_of(subscription, feed_messages(hub, subscription, &stored, size));
    }
    TF_UNREACHABLE();
}

/* True if it has left the list: it has caught up, or has no credit. */
static bool stops_lagging(tf_subscription *subscription)
{
    if (subscription->next > subscription->outlet.channel->head) {
        set_live(subscription);
        return true;
    }
    if (subscription->sent >= subscription->limit) {
        set_lagging(subscription);
        return true;
    }
    return false;
}

/* Completes the run that is on its way in parts. False: there is none. */
static bool finish_run(tf_hub *hub, tf_subscription *subscription, fed *result)
{
    run r;
    if (!tf_batch_load(&r.batch, tf_source_offered(&subscription->outlet.source))) {
        return false;
    }
    *result = fed_of(subscription, deliver_run(subscription, &r));
    hub->stats.from_store += *result == FED_ONE ? r.batch.count : 0;
    return true;
}

static fed feed_one(tf_hub *hub, tf_subscription *subscription, size_t size)
{
    const tf_channel *channel = subscription->outlet.channel;
    if (subscription->over.len > 0 || subscription->renumbered) {
        return feed_notice(subscription);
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

/* Feeds it one message, notice, or run of that size. TF_ERR_AGAIN: it has to wait. */
static tf_err feed_next(tf_subscription *subscription, size_t size)
{
    tf_port *port = subscription->outlet.port;
    uint64_t sent = subscription->sent;
    fed result = tf_port_has_failed(port) ? FED_STOP : FED_ONE;
    for (size_t i = 0; i < SKIPS_MAX && result == FED_ONE && subscription->sent == sent; i++) {
        result = feed_one(port->hub, subscription, size);
    }
    if (result == FED_LATER) {
        subscription->outlet.source.lacks_shared_room = true; /* a store serves only so many reads at a time */
        tf_port_await_store(port);
    } else if (result == FED_ONE) {
        (void)stops_lagging(subscription);
    }
    return result == FED_LATER || result == FED_STOP ? TF_ERR_AGAIN : TF_OK;
}

/* One subscription's turn; *fed_count messages were fed. */
static fed feed_turn(tf_hub *hub, tf_subscription *subscription, size_t *fed_count)
{
    const tf_port *port = subscription->outlet.port;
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
    while ((node = tf_list_first(&port->feeds->lagging)) != NULL && tf_hub_has_room(port)) {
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
        tf_list_append(&port->feeds->lagging, &subscription->in_lagging);
        if (result != FED_LATER || first_waiting == NULL) {
            first_waiting = result == FED_LATER ? subscription : NULL;
        }
    }
    return true;
}

static tf_err subscription_turn(tf_source *source, size_t size)
{
    (void)size;
    return feed_next(TF_CONTAINER(source, tf_subscription, outlet.source), tf_source_batch_size(source));
}

static uint64_t subscription_waiting(const tf_source *source)
{
    const tf_subscription *subscription = TF_CONST_CONTAINER(source, tf_subscription, outlet.source);
    return subscription->over.len > 0 ? 0 : tf_channel_estimate(subscription->outlet.channel, subscription->next, UINT64_MAX);
}

static uint64_t subscription_allowance(const tf_source *source)
{
    const tf_subscription *subscription = TF_CONST_CONTAINER(source, tf_subscription, outlet.source);
    return subscription->limit > subscription->sent ? subscription->limit - subscription->sent : 0;
}

static const tf_source_kind subscription_kind = {
    .turn = subscription_turn, .waiting = subscription_waiting, .allowance = subscription_allowance};

static void init_source(tf_subscription *subscription)
{
    const tf_port *port = subscription->outlet.port;
    if (port->conn != NULL) {
        const tf_slice name = tf_channel_name(subscription->outlet.channel);
        subscription->outlet.source.kind = &subscription_kind;
        tf_source_set_traffic(&subscription->outlet.source, tf_hub_traffic_on(port->hub, port->conn, name));
    }
}

/* -- beginning and end --------------------------------------------------------------------------------------------- */

/* Whoever asked for it need not wait any more. */
static void give_up_waiting(tf_subscription *subscription)
{
    tf_waiter *waiter = subscription->begins;
    if (waiter != NULL) {
        subscription->outlet.port->binding->abandoned(subscription->outlet.port, waiter->promise);
        waiter->promise = TF_LOCAL_NONE;
        waiter->subscription = NULL;
        subscription->begins = NULL;
    }
}

static void release_durable(tf_subscription *subscription)
{
    if (subscription->durable != NULL) {
        (void)tf_hub_durable_assign(subscription->durable, NULL);
        tf_hub_durable_release(subscription->outlet.port->hub, subscription->durable);
        subscription->durable = NULL;
    }
}

void tf_hub_unsubscribe(tf_subscription *subscription)
{
    tf_port *port = subscription->outlet.port;
    tf_hub *hub = port->hub;
    if (subscription->over.len == 0) {
        recall_deliveries(subscription);
    }
    give_up_waiting(subscription);
    tf_list_remove(&subscription->in_port);
    tf_list_remove(&subscription->in_subscribers);
    set_off(subscription);
    release_durable(subscription);
    subscription->outlet.channel->subscriptions--;
    port->feeds->count--;
    hub->subscription_count -= is_counted(subscription);
    port->binding->unbind(port, subscription);
    tf_hub_channel_release(hub, subscription->outlet.channel);
    tf_free(hub->config.mem, subscription, sizeof(*subscription));
}

/* One that is not answered yet is told after its answer. */
static void make_over(tf_subscription *subscription, tf_slice reason)
{
    subscription->over = reason;
    recall_deliveries(subscription);
    if (subscription->begins == NULL) {
        set_lagging(subscription);
    }
}

void tf_hub_subscription_over(tf_subscription *subscription, tf_slice reason)
{
    release_durable(subscription);
    if (subscription->over.len == 0) {
        make_over(subscription, reason);
    }
}

bool tf_hub_feeds_init(tf_port *port)
{
    port->feeds = tf_alloc(port->hub->config.mem, sizeof(*port->feeds));
    if (port->feeds != NULL) {
        tf_list_init(&port->feeds->all);
        tf_list_init(&port->feeds->lagging);
    }
    return port->feeds != NULL;
}

void tf_hub_feeds_free(tf_port *port)
{
    for (tf_subscription *first; port->feeds != NULL && (first = tf_hub_next_subscription(port, NULL)) != NULL;) {
        tf_hub_unsubscribe(first);
    }
    tf_free(port->hub->config.mem, port->feeds, sizeof(*port->feeds));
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
static void resume(const tf_port_call *call, const tf_args_subscribe *args, uint64_t cursor, tf_result_subscribe *start)
{
    const tf_channel *channel = call->channel;
    bool is_own = args->from.kind == TF_FROM_SEQ && args->has_epoch && args->epoch == channel->epoch;
    if (cursor == 0 || (is_own && args->from.value > cursor)) {
        return;
    }
    start->next = cursor;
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
    *subscription = (tf_subscription){.outlet = {.port = port, .channel = call->channel},
                                      .next = start->next,
                                      .start = *start,
                                      .echo = args->echo,
                                      .with_expired = args->expired,
                                      .is_pull = is_pull(port, args->durable),
                                      .may_restart = args->restart,
                                      .limit = args->limit};
    subscription->outlet.takes_copies = tf_readers_kind_at(call->port, args->durable) != TF_READER_PROGRAM;
    bool has_position = args->from.kind == TF_FROM_SEQ && !start->resumed;
    subscription->asked_next = has_position ? args->from.value : UINT64_MAX;
    subscription->asked_other_epoch = has_position && args->has_epoch && args->epoch != start->epoch;
    if (port->binding->bind(port, subscription, call->sink) != TF_OK) {
        tf_free(hub->config.mem, subscription, sizeof(*subscription));
        return NULL;
    }
    init_source(subscription);
    call->channel->uses++;
    call->channel->subscriptions++;
    port->feeds->count++;
    hub->subscription_count += is_counted(subscription);
    tf_list_append(&port->feeds->all, &subscription->in_port);
    tf_list_append(&call->channel->subscribers, &subscription->in_subscribers);
    return subscription;
}

static tf_err report_first_gap(tf_subscription *subscription)
{
    tf_port *port = subscription->outlet.port;
    const tf_result_subscribe *start = &subscription->start;
    tf_port_gap gap = {
        .reason = TF_GAP_TRIMMED, .epoch = start->epoch, .first = subscription->asked_next, .next = start->next};
    size_t cost = 0;
    if (subscription->asked_other_epoch) {
        gap.reason = TF_GAP_EPOCH;
        gap.first = gap.next;
    } else if (gap.first >= gap.next) {
        return TF_OK;
    }
    return port->binding->gap(port, subscription, &gap, &cost);
}

static tf_err answer(tf_subscription *subscription, tf_local promise)
{
    tf_port *port = subscription->outlet.port;
    tf_err err = port->binding->subscribed(port, subscription, promise, &subscription->start);
    if (err == TF_OK && port->conn == NULL && !tf_port_has_failed(port)) {
        err = report_first_gap(subscription);
    }
    if (err != TF_OK) {
        tf_hub_unsubscribe(subscription);
        return err == TF_ERR_NOMEM ? err : tf_port_refuse(port, promise, (tf_slice){NULL, 0}, TF_REFUSAL_OVERLOADED);
    }
    bool is_at_end = subscription->start.next > subscription->outlet.channel->head;
    if (is_at_end && !subscription->renumbered && subscription->over.len == 0) {
        set_live(subscription);
    } else {
        set_lagging(subscription);
    }
    return TF_OK;
}

/* The answer waits for the commit of that change. NULL: there was no memory for it. */
static tf_err begin_after(const tf_port_call *call, tf_subscription *subscription, tf_pending *pending)
{
    tf_err err = pending == NULL ? TF_ERR_NOMEM : tf_hub_wait(call->port, pending, call->promise, NULL);
    if (err != TF_OK) {
        tf_hub_unsubscribe(subscription);
        return err;
    }
    subscription->begins = pending->resends;
    subscription->begins->subscription = subscription;
    return TF_OK;
}

void tf_hub_subscription_unwait(tf_subscription *subscription)
{
    subscription->begins->subscription = NULL;
    subscription->begins = NULL;
}

tf_err tf_hub_subscription_begin(const tf_waiter *waiter)
{
    tf_subscription *subscription = waiter->subscription;
    tf_hub_subscription_unwait(subscription);
    return answer(subscription, waiter->promise);
}

static tf_err begin_durable(const tf_port_call *call, const tf_args_subscribe *args, uint64_t carried,
                            tf_result_subscribe *start)
{
    bool renumbered = false;
    tf_refusal refusal = TF_REFUSAL_NONE;
    tf_durable *durable = tf_hub_durable_get(call, args->durable, &renumbered, &refusal);
    if (refusal == TF_REFUSAL_STORE_FULL) {
        return tf_hub_refuse_cursor(call);
    }
    if (refusal == TF_REFUSAL_FORBIDDEN) {
        return tf_hub_refuse_limit(call, tf_channel_name(call->channel), refusal, TF_CURSORS_PER_ENROLLED,
                                   tf_slice_str("cursors per enrolled key; remove one with `channel forget-cursor`"));
    }
    if (durable == NULL) {
        return tf_hub_refuse_call(call, refusal);
    }
    if (renumbered) {
        start->resumed = carried > start->first;
        start->next = start->resumed ? carried : start->first;
    }
    tf_durable_state cursor = tf_hub_durable_state(durable);
    if (cursor.next == 0 && (renumbered || (args->from.kind != TF_FROM_NEW && args->from.kind != TF_FROM_TIME))) {
        tf_pull_cursor_include_losses(call, args->durable, start);
    }
    resume(call, args, cursor.next, start);
    bool is_new = cursor.committed == 0;
    bool is_full = is_new && !tf_port_may_wait(call->port);
    tf_subscription *subscription = is_full ? NULL : make(call, args, start);
    if (subscription == NULL) {
        tf_hub_durable_release(call->hub, durable);
        return is_full ? tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED) : TF_ERR_NOMEM;
    }
    tf_subscription *before = tf_hub_durable_assign(durable, subscription);
    if (before != NULL) { /* it gets nothing more but `ended` */
        before->durable = NULL;
        make_over(before, tf_slice_str("taken_over"));
    }
    subscription->durable = durable;
    subscription->renumbered = renumbered;
    tf_reader_scope_note_subscribe(call, args);
    if (!subscription->asked_other_epoch) { /* the answer implies this gap */
        note_missed(subscription, subscription->asked_next, start->next, TF_GAP_TRIMMED);
    }
    tf_pending *takeover = tf_hub_durable_take_over(call, durable);
    if (is_new) { /* a position that the next start of this node would not know is none (P2) */
        return begin_after(call, subscription, tf_hub_durable_begin(call->hub, durable, start->next));
    }
    const bool waits = takeover != NULL && tf_port_may_wait(call->port);
    return waits ? begin_after(call, subscription, takeover) : answer(subscription, call->promise);
}

static tf_err begin_taken_over(const tf_port_call *call, const tf_args_subscribe *args,
                               const tf_result_subscribe *start)
{
    tf_subscription *subscription = make(call, args, start);
    if (subscription == NULL) {
        return TF_ERR_NOMEM;
    }
    subscription->over = tf_slice_str("taken_over");
    return answer(subscription, call->promise);
}

/* The subscriber's position cannot be checked until the mirror has reached it. */
static bool is_ahead_of_mirror(const tf_channel *channel, const tf_args_subscribe *args)
{
    return channel->upstream != NULL && args->epoch == channel->epoch && args->seen.seq > channel->head &&
           args->seen.seq <= channel->upstream->head;
}

/* It grows with the open channels, so that a peer that may read only a few cannot take much memory. */
static size_t subscription_limit(const tf_port *port)
{
    const tf_hub_config *config = &port->hub->config;
    if (!port->has_watched) {
        return config->subscriptions_per_peer;
    }
    size_t limit = (size_t)config->subscriptions_per_peer * TF_WATCH_LIMIT_FACTOR;
    if (limit < TF_SINKS_PER_MATCH * port->channels.count) {
        limit = TF_SINKS_PER_MATCH * port->channels.count;
    }
    return limit < config->max_matches ? limit : config->max_matches;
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
    size_t limit = subscription_limit(call->port);
    if (call->port->feeds->count >= limit) {
        return tf_hub_refuse_limit(call, tf_channel_name(call->channel), TF_REFUSAL_OVERLOADED, limit,
                                   call->port->has_watched && limit == call->hub->config.max_matches
                                       ? tf_slice_str("subscriptions per connection; raise [limits] matches")
                                       : tf_slice_str("subscriptions per connection"));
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
    err = err != TF_OK ? err : tf_pull_cursor_adopt(call, &args, &request->commits);
    err = err != TF_OK ? err : tf_hub_cursor_make_room(call, args.durable);
    err = err != TF_OK ? err : tf_pattern_cursors_resume(call, &args, &start);
    if (err != TF_OK) {
        request->is_waiting = err == TF_ERR_AGAIN;
        return request->is_waiting ? TF_OK : tf_hub_refuse_call(call, TF_REFUSAL_UNAVAILABLE);
    }
    start.rewound = history == TF_HISTORY_CHANGED;
    if (start.rewound) {
        tf_hub_notify(call, "history_changed", tf_slice_str("a subscriber saw messages that this store does not have"));
    }
    if (args.durable.len > 0) {
        return tf_takeover_rejects(call, &args) ? begin_taken_over(call, &args, &start)
                                                : begin_durable(call, &args, carried, &start);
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
            set_lagging(subscription);
        }
    }
}

tf_err tf_hub_confirm(const tf_port_call *call, tf_subscription *subscription, const tf_args_confirm *args)
{
    const tf_channel *channel = subscription->outlet.channel;
    if (subscription->over.len > 0) { /* which its subscriber is about to be told, and cannot know yet */
        return tf_hub_refuse_call(call, TF_REFUSAL_UNAVAILABLE);
    }
    if (subscription->renumbered && args->next > subscription->next) { /* a position in the archive */
        return tf_hub_refuse_call(call, TF_REFUSAL_UNAVAILABLE);
    }
    if (subscription->durable == NULL || args->epoch != channel->epoch || args->next - 1 > channel->head) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    return tf_hub_durable_confirm(call, subscription->durable, args->next);
}

/* -- for the rest of the hub --------------------------------------------------------------------------------------- */

/* A peer's subscription cannot change its epoch (C8), so the peer must subscribe again. */
static void restart(tf_subscription *subscription, bool had_epoch)
{
    if (subscription->may_restart) {
        tf_hub_subscription_over(subscription, tf_slice_str("epoch"));
    } else if (subscription->outlet.object.kind != NULL) {
        set_off(subscription);
        tf_port_fail(subscription->outlet.port, TF_ERR_CLOSED);
    } else if (had_epoch) {
        subscription->next = 1;
        subscription->ahead = 0;
        subscription->renumbered = true;
        if (subscription->durable != NULL) {
            tf_hub_durable_rewind(subscription->durable);
        }
        set_lagging(subscription);
    }
}

void tf_hub_restart_subscriptions(const tf_channel *channel, bool had_epoch)
{
    for (tf_list_node *at = channel->subscribers.head.next; at != &channel->subscribers.head; at = at->next) {
        restart(TF_CONTAINER(at, tf_subscription, in_subscribers), had_epoch);
    }
}

void tf_hub_end_subscriptions(const tf_channel *channel, tf_slice reason)
{
    for (tf_list_node *at = channel->subscribers.head.next; at != &channel->subscribers.head; at = at->next) {
        tf_subscription *subscription = TF_CONTAINER(at, tf_subscription, in_subscribers);
        if (!tf_port_has_failed(subscription->outlet.port)) {
            tf_hub_subscription_over(subscription, reason);
        }
    }
}

void tf_hub_feeds_update_traffic(tf_port *port)
{
    for (tf_subscription *at = NULL; (at = tf_hub_next_subscription(port, at)) != NULL;) {
        if (at->over.len == 0) {
            init_source(at);
        }
    }
}

tf_subscription *tf_hub_next_subscription(const tf_port *port, const tf_subscription *after)
{
    tf_list_node *next = after == NULL ? port->feeds->all.head.next : after->in_port.next;
    return next == &port->feeds->all.head ? NULL : TF_CONTAINER(next, tf_subscription, in_port);
}

bool tf_hub_subscription_seek(tf_subscription *subscription, uint64_t next)
{
    if (subscription->begins != NULL || subscription->over.len > 0) {
        return false;
    }
    subscription->next = next;
    subscription->ahead = 0;
    set_lagging(subscription);
    return true;
}

tf_slice tf_subscription_durable(const tf_subscription *subscription)
{
    return subscription->durable == NULL ? (tf_slice){NULL, 0} : tf_hub_durable_state(subscription->durable).name;
}

static uint64_t lag_of(const tf_channel *channel)
{
    uint64_t slowest = channel->head + 1;
    for (tf_list_node *at = channel->subscribers.head.next; at != &channel->subscribers.head; at = at->next) {
        const tf_subscription *subscription = TF_CONTAINER(at, tf_subscription, in_subscribers);
        /* A message counts as sent from its first part on. */
        uint64_t next = subscription->next + (tf_source_offered(&subscription->outlet.source).len > 0);
        if (subscription->over.len == 0 && next < slowest) {
            slowest = next;
        }
    }
    return channel->head + 1 - slowest;
}

tf_hub_readers tf_hub_get_readers(const tf_hub *hub, tf_slice name)
{
    const tf_channel *channel = tf_channels_find(&hub->channels, name);
    return channel == NULL ? (tf_hub_readers){0}
                           : (tf_hub_readers){channel->subscriptions, lag_of(channel), channel->upstream != NULL};
}

uint64_t tf_hub_highest_lag(const tf_hub *hub)
{
    uint64_t highest = 0;
    tf_channels_walk walk = {0};
    for (const tf_channel *channel; (channel = tf_channels_next(&hub->channels, &walk)) != NULL;) {
        uint64_t lag = lag_of(channel);
        highest = lag > highest ? lag : highest;
    }
    return highest;
}
