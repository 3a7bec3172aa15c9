#include "node/mqtt/feed.h"

#include <xxhash.h>

#include "node/base/copy_id.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_table.h"
#include "node/hub/hub_time.h"
#include "node/mqtt/records/records.h"
#include "node/mqtt/topics/eras.h"
#include "proto/amounts.h"

#define RETRY TF_SECOND
#define READ_POLL (5 * TF_MS)
#define NO_EPOCH UINT64_MAX              /* of a channel that does not exist */
#define WORK_MAX 32768u                  /* matches of one feed between two runs; beyond it the feed falls behind */
#define SERVES_MAX 16u                   /* of one feed in a run */
#define UNSTORED_MAX ((size_t)16 << 20)  /* in the logs of all feeds: 15 of the largest messages */
#define QOS0_CHECKPOINT (60 * TF_SECOND) /* no session is owed QoS 0 after a crash; this only bounds the replay */

struct tf_mqtt_feeds {
    tf_mqtt_broker *broker;
    tf_mqtt_feeds_handlers handlers;
    tf_list all;
    bool is_complete; /* every channel of the routes has a feed */
    uint64_t traffic_version;
    uint64_t wanted; /* marks: asked for, given goals, and reached */
    uint64_t started;
    uint64_t passed;
    tf_mqtt_message_room room;
};

tf_mqtt_feed *tf_mqtt_feeds_next(const tf_mqtt_feeds *feeds, const tf_mqtt_feed *after)
{
    tf_list_node *node = after == NULL ? feeds->all.head.next : after->in_feeds.next;
    return node == &feeds->all.head ? NULL : TF_CONTAINER(node, tf_mqtt_feed, in_feeds);
}

uint64_t tf_mqtt_feed_end_of(const tf_mqtt_feed *feed, uint64_t id)
{
    for (size_t i = 0; id != feed->id && i < TF_MQTT_FORKS_MAX; i++) {
        if (feed->forks[i].id == id) {
            return feed->forks[i].end;
        }
    }
    return id == feed->id ? UINT64_MAX : 0;
}

tf_mqtt_feed *tf_mqtt_feeds_find(const tf_mqtt_feeds *feeds, uint64_t id)
{
    tf_mqtt_feed *feed = tf_mqtt_feeds_next(feeds, NULL);
    while (feed != NULL && tf_mqtt_feed_end_of(feed, id) == 0) {
        feed = tf_mqtt_feeds_next(feeds, feed);
    }
    return id == 0 ? NULL : feed;
}

tf_mqtt_feed *tf_mqtt_feeds_find_named(const tf_mqtt_feeds *feeds, tf_slice channel)
{
    tf_mqtt_feed *feed = feeds == NULL ? NULL : tf_mqtt_feeds_next(feeds, NULL);
    while (feed != NULL && !tf_slice_eq(tf_mqtt_feed_name(feed), channel)) {
        feed = tf_mqtt_feeds_next(feeds, feed);
    }
    return feed;
}

/* -- messages ------------------------------------------------------------------------------------------------------ */

/* The record of the eras lacks min_qos. Assuming it keeps the readings at QoS 0 that a session may be owed. */
static void assume_min_qos(const tf_mqtt_feed *feed, const tf_activity *activity, tf_mqtt_message *message)
{
    if (feed->keeps_unread && message->prefix_len > 0) {
        tf_mqtt_message_raise_qos(message, activity);
    }
}

/* Returns NULL, or why the message is not delivered. */
static const char *decode(tf_mqtt_feed *feed, const tf_activity *activity, tf_mqtt_message *out)
{
    const tf_mqtt_broker *broker = feed->feeds->broker;
    const char *problem = tf_mqtt_message_read(broker->routes, feed->index, activity, &feed->feeds->room, out);
    if (problem == NULL && out->has_moved) {
        assume_min_qos(feed, activity, out);
    }
    out->feed = feed;
    out->awaits_time = tf_hub_may_have_expired(broker->hub, tf_mqtt_feed_name(feed), (int64_t)activity->timestamp_ms,
                                               (int64_t)activity->expires_ms);
    out->wall_ms = tf_hub_wall(broker->hub); /* fresher than the broker's clock between turns */
    return problem;
}

static void report_undeliverable(const tf_mqtt_feed *feed, uint64_t seq, const char *problem)
{
    tf_mqtt_broker *broker = feed->feeds->broker;
    broker->counters.undeliverable++;
    TF_MQTT_LOG(broker, TF_MQTT_LOG_WARN, "mqtt_undeliverable", tf_mqtt_log_bytes("channel", tf_mqtt_feed_name(feed)),
                tf_mqtt_log_uint("seq", seq), tf_mqtt_log_text("reason", problem));
}

/* The listener has had the original of a retained message that was appended again. */
static bool is_for_bridges(const tf_activity *activity)
{
    return tf_copy_id_matches(activity->client_id);
}

static bool is_for_sessions(const tf_mqtt_feed *feed, const tf_activity *activity)
{
    return !is_for_bridges(activity) && !tf_hub_has_expired(feed->feeds->broker->hub, (int64_t)activity->expires_ms);
}

bool tf_mqtt_feed_decode(tf_mqtt_feed *feed, const tf_activity *activity, tf_mqtt_message *out)
{
    if (!is_for_sessions(feed, activity)) {
        return false;
    }
    const char *problem = decode(feed, activity, out);
    const bool may_wait = feed->former_eras != 0; /* and then be decoded many times */
    if (problem != NULL && activity->seq < feed->counted_from && !may_wait) {
        report_undeliverable(feed, activity->seq, problem);
    }
    return problem == NULL;
}

bool tf_mqtt_feed_next_former(tf_mqtt_feed *feed, const tf_activity *activity, size_t *era, tf_mqtt_message *out)
{
    while (feed->former_eras >> *era != 0 && is_for_sessions(feed, activity)) {
        const size_t number = (*era)++;
        if ((feed->former_eras & (1u << number)) == 0) {
            continue;
        }
        size_t index = 0;
        const tf_mqtt_routes *former =
            tf_mqtt_routes_of_era(feed->feeds->broker->routes, number, tf_mqtt_feed_name(feed), &index);
        if (former != NULL && tf_mqtt_message_read(former, index, activity, &feed->feeds->room, out) == NULL) {
            assume_min_qos(feed, activity, out);
            out->feed = feed;
            out->is_former = true;
            out->lacks_topic = tf_mqtt_message_lacks_topic(out, feed->feeds->broker->routes, feed->index);
            return true;
        }
    }
    return false;
}

bool tf_mqtt_feeds_decode_retained(tf_mqtt_feeds *feeds, const tf_mqtt_retained_message *kept, tf_mqtt_message *out)
{
    tf_mqtt_meta meta;
    if (tf_mqtt_meta_read(kept->meta, &feeds->room.meta, &meta) != NULL) {
        return false;
    }
    *out = (tf_mqtt_message){.channel = kept->channel.len > 0 ? kept->channel : tf_slice_str(TF_MQTT_DEFAULT_CHANNEL),
                             .topic = kept->topic,
                             .body = kept->body,
                             .properties = meta.properties,
                             .qos = kept->qos,
                             .retain = true,
                             .awaits_time = kept->is_resumed && tf_hub_awaits_time(feeds->broker->hub),
                             .sender = kept->sender,
                             .client = meta.client,
                             .time_ms = kept->prefix_len > 0 ? kept->timestamp_ms : 0,
                             .expires_ms = tf_mqtt_retained_expiry(kept, feeds->broker),
                             .wall_ms = feeds->broker->wall_ms};
    return true;
}

static tf_mqtt_retained_message to_retain(const tf_mqtt_feed *feed, const tf_activity *activity,
                                          const tf_mqtt_message *message)
{
    const tf_hub *hub = feed->feeds->broker->hub;
    const int64_t shift_ms = message->awaits_time
                                 ? tf_hub_resumed_expiry(hub, message->expires_ms) - message->expires_ms
                                 : tf_hub_stepped(hub);
    const int64_t expires_ms = tf_expiry_shift(message->expires_ms, -shift_ms);
    return (tf_mqtt_retained_message){.topic = message->topic,
                                      .meta = activity->meta,
                                      .body = activity->body,
                                      .sender = activity->sender,
                                      .seq = activity->seq,
                                      .timestamp_ms =
                                          message->prefix_len > 0 ? message->time_ms : (uint64_t)feed->tap.clock_ms,
                                      .expires_ms = (uint64_t)expires_ms,
                                      .prefix_len = message->prefix_len,
                                      .qos = message->qos,
                                      .is_resumed = message->awaits_time};
}

static bool retain(tf_mqtt_feed *feed, const tf_activity *activity, const tf_mqtt_message *message,
                   const tf_mqtt_copy *copy)
{
    const tf_mqtt_retained_message kept = to_retain(feed, activity, message);
    if (copy == NULL) {
        tf_mqtt_copies_overwrite(&feed->copies, message->topic);
    } else if (copy->standing == TF_MQTT_SUPERSEDED) {
        return true;
    } else if (copy->standing == TF_MQTT_CURRENT && copy->is_retained) {
        return tf_mqtt_retained_confirm(feed->source, &kept) == TF_OK;
    }
    return tf_mqtt_retained_take(feed->source, &kept) == TF_OK;
}

/* The first move after a cut needs a run, which plans the next checkpoint. */
static void advance(tf_mqtt_feed *feed, uint64_t next, bool is_qos0)
{
    tf_mqtt_broker *broker = feed->feeds->broker;
    if (next <= feed->next) {
        return;
    }
    if (feed->next == feed->cut || (!is_qos0 && feed->checkpoint_at != 0)) {
        feed->checkpoint_at = is_qos0 ? broker->now + QOS0_CHECKPOINT : 0;
        tf_mqtt_wake(broker);
    }
    feed->next = next;
}

/* `copy` is NULL unless it was delivered early. False: out of memory. */
static bool take_message(tf_mqtt_feed *feed, const tf_activity *activity, const tf_mqtt_copy *copy)
{
    tf_mqtt_broker *broker = feed->feeds->broker;
    const tf_mqtt_feeds_handlers *handlers = &feed->feeds->handlers;
    bool is_new = activity->seq >= feed->next; /* after a start, one of the two may be ahead */
    bool is_retainable = activity->seq >= feed->retained_from;
    tf_mqtt_message message;
    const char *problem = decode(feed, activity, &message);
    if (problem != NULL && is_new) {
        report_undeliverable(feed, activity->seq, problem);
    }
    if (problem == NULL && is_retainable && message.retain && !retain(feed, activity, &message, copy)) {
        return false;
    }
    if (problem != NULL || !is_new || tf_hub_has_expired(broker->hub, message.expires_ms)) {
        return true;
    }
    if (copy != NULL) {
        message.is_copy = true;
        message.number = copy->number;
    }
    return handlers->message(handlers->ctx, &message, &feed->work);
}

/* False: out of memory. */
static bool take_former_topics(tf_mqtt_feed *feed, const tf_activity *activity)
{
    const tf_mqtt_feeds_handlers *handlers = &feed->feeds->handlers;
    tf_mqtt_message message;
    bool is_taken = true;
    for (size_t era = 0; is_taken && tf_mqtt_feed_next_former(feed, activity, &era, &message);) {
        is_taken = handlers->message(handlers->ctx, &message, &feed->work);
    }
    return is_taken;
}

static bool on_message(tf_mqtt_tap *tap, const tf_activity *activity)
{
    tf_mqtt_feed *feed = TF_CONTAINER(tap, tf_mqtt_feed, tap);
    tf_mqtt_copy *copy = tf_mqtt_copies_recognize(&feed->copies, activity);
    /* Most copies concern nobody, and need no decoding. */
    bool is_needed = copy == NULL || copy->is_retained || copy->standing != TF_MQTT_CURRENT ||
                     copy->number >= feed->log.first || feed->feeds->broker->counters.lagging_sessions > 0;
    if (is_needed && !is_for_bridges(activity) && !take_message(feed, activity, copy)) {
        return false;
    }
    if (copy == NULL && activity->seq >= feed->next && !take_former_topics(feed, activity)) {
        return false;
    }
    if (activity->seq >= feed->retained_from) {
        tf_mqtt_retained_pass(feed->source, activity->seq, activity->body.len + activity->meta.len);
    }
    if (activity->seq >= feed->next) {
        feed->read_ms = (int64_t)activity->timestamp_ms;
    }
    advance(feed, activity->seq + 1, copy != NULL);
    if (copy != NULL) {
        tf_mqtt_early_log_settle(&feed->log, copy->number, true, feed->next);
        tf_mqtt_copies_remove(&feed->copies, copy);
    }
    return true;
}

bool tf_mqtt_feed_is_loss(const tf_mqtt_feed *feed, tf_gap_reason reason)
{
    return reason != TF_GAP_EXPIRED && !(reason == TF_GAP_TRIMMED && feed->is_latest);
}

static void on_gap(tf_mqtt_tap *tap, uint64_t next, tf_gap_reason reason)
{
    tf_mqtt_feed *feed = TF_CONTAINER(tap, tf_mqtt_feed, tap);
    tf_mqtt_broker *broker = feed->feeds->broker;
    uint64_t first = tap->next > feed->next ? tap->next : feed->next;
    if (next > first && broker->counters.subscriptions > 0 && tf_mqtt_feed_is_loss(feed, reason)) {
        broker->counters.missed += next - first;
        TF_MQTT_LOG(broker, TF_MQTT_LOG_WARN, "mqtt_gap", tf_mqtt_log_bytes("channel", tf_mqtt_feed_name(feed)),
                    tf_mqtt_log_uint("from", first), tf_mqtt_log_uint("to", next - 1),
                    tf_mqtt_log_bytes("reason", tf_gap_reason_name(reason)));
    }
    if (next > feed->retained_from) {
        tf_mqtt_retained_skip(feed->source, next);
    }
    if (next > feed->next) {
        feed->read_ms = 0;
    }
    advance(feed, next, false);
}

static void on_wake(tf_mqtt_tap *tap)
{
    tf_mqtt_feed *feed = TF_CONTAINER(tap, tf_mqtt_feed, tap);
    feed->is_woken = true;
    tf_mqtt_wake(feed->feeds->broker);
}

static bool has_room(const tf_mqtt_tap *tap)
{
    return TF_CONST_CONTAINER(tap, tf_mqtt_feed, tap)->work < WORK_MAX;
}

static const tf_mqtt_tap_kind tap_kind = {.wake = on_wake, .has_room = has_room, .message = on_message, .gap = on_gap};

/* -- early delivery ------------------------------------------------------------------------------------------------ */

uint64_t tf_mqtt_feed_end(const tf_mqtt_feed *feed)
{
    return feed->tap.channel == NULL ? UINT64_MAX : feed->tap.channel->head + 1;
}

bool tf_mqtt_feed_is_current(const tf_mqtt_feed *feed)
{
    bool is_at_end = feed->source == NULL ? feed->retry_at != 0 : feed->next >= tf_mqtt_feed_end(feed);
    return is_at_end || tf_hub_is_cut_off(feed->feeds->broker->hub);
}

bool tf_mqtt_feed_is_ready(const tf_mqtt_feed *feed, uint64_t end)
{
    return feed->early_work < WORK_MAX &&
           ((feed->source != NULL && feed->next >= end) || tf_mqtt_feed_is_current(feed));
}

/* The largest log gives way. */
static void limit_logs(const tf_mqtt_feeds *feeds)
{
    for (;;) {
        tf_mqtt_early_log *largest = NULL;
        size_t bytes = 0;
        for (tf_mqtt_feed *feed = NULL; (feed = tf_mqtt_feeds_next(feeds, feed)) != NULL;) {
            tf_mqtt_early_log *log =
                feed->log.unstored_bytes > feed->unstored_log.unstored_bytes ? &feed->log : &feed->unstored_log;
            bytes += feed->log.unstored_bytes + feed->unstored_log.unstored_bytes;
            if (largest == NULL || log->unstored_bytes > largest->unstored_bytes) {
                largest = log;
            }
        }
        if (bytes <= UNSTORED_MAX) {
            return;
        }
        tf_mqtt_early_log_evict(largest);
    }
}

/* Without a source, its copy is retained once the feed reads again. */
static bool retain_early(tf_mqtt_feed *feed, const tf_activity *activity, const tf_mqtt_message *message,
                         tf_mqtt_copy *copy)
{
    const tf_hub *hub = feed->feeds->broker->hub;
    if (feed->source == NULL) {
        tf_mqtt_copies_retain(&feed->copies, copy, message->topic);
        copy->standing = TF_MQTT_OVERWRITTEN;
        return true;
    }
    tf_mqtt_retained_message kept = to_retain(feed, activity, message);
    kept.seq = feed->next - 1;
    kept.timestamp_ms = (uint64_t)tf_hub_store_time(hub, tf_hub_wall(hub));
    if (tf_mqtt_retained_take_early(feed->source, &kept) != TF_OK) {
        return false;
    }
    tf_mqtt_copies_retain(&feed->copies, copy, message->topic);
    return true;
}

bool tf_mqtt_feed_deliver_early(tf_mqtt_feed *feed, const tf_activity *activity, const tf_mqtt_id *id, bool stores_qos0)
{
    const tf_mqtt_feeds_handlers *handlers = &feed->feeds->handlers;
    tf_activity next = *activity;
    next.seq = feed->next;
    tf_mqtt_message message;
    tf_mqtt_copy *copy = NULL;
    if (decode(feed, &next, &message) != NULL ||
        (id != NULL && (copy = tf_mqtt_copies_add(&feed->copies, &activity->sender, *id)) == NULL)) {
        return false;
    }
    if (copy != NULL && message.retain && !retain_early(feed, activity, &message, copy)) {
        tf_mqtt_copies_remove(&feed->copies, copy);
        return false;
    }
    message.early = stores_qos0 ? &feed->log : &feed->unstored_log;
    if (!tf_hub_has_expired(feed->feeds->broker->hub, message.expires_ms)) {
        (void)handlers->message(handlers->ctx, &message, &feed->early_work); /* it cannot fail for an early one */
    }
    const uint64_t number = tf_mqtt_early_log_add(&message, stores_qos0);
    if (copy != NULL && stores_qos0) {
        copy->number = number;
    } else if (number != 0) {
        if (stores_qos0) { /* it has given way, and keeps its place among the others of its topic */
            tf_mqtt_early_log_settle(&feed->log, number, false, feed->next);
        }
        limit_logs(feed->feeds);
    }
    return true;
}

static void expect_no_copy(tf_mqtt_feed *feed, const tf_mqtt_copy *copy)
{
    if (copy->number != 0) {
        tf_mqtt_early_log_settle(&feed->log, copy->number, false, feed->next);
        limit_logs(feed->feeds);
    }
}

void tf_mqtt_feed_settle(tf_mqtt_feed *feed, const tf_node_id *sender, tf_mqtt_id id, tf_mqtt_outcome outcome)
{
    tf_mqtt_copy *copy = tf_mqtt_copies_find(&feed->copies, sender, id);
    if (copy == NULL) {
        return;
    }
    if (outcome == TF_MQTT_STORED) {
        tf_mqtt_copies_set_stored(&feed->copies, copy);
        return;
    }
    expect_no_copy(feed, copy);
    if (outcome == TF_MQTT_MAYBE_STORED) {
        tf_mqtt_copies_set_doubtful(&feed->copies, copy);
    } else {
        tf_mqtt_copies_remove(&feed->copies, copy);
    }
}

bool tf_mqtt_feed_postpone(tf_mqtt_feed *feed, const tf_node_id *sender, tf_mqtt_id id)
{
    tf_mqtt_copy *copy = tf_mqtt_copies_find(&feed->copies, sender, id);
    if (copy == NULL || !copy->is_newest) {
        return false;
    }
    expect_no_copy(feed, copy); /* slow subscribers must not wait for it */
    copy->number = 0;
    return true;
}

/* A copy that a feed at the end of its channel has not met was trimmed or deleted. */
static void forget_lost_copies(tf_mqtt_feed *feed)
{
    const tf_channel *channel = feed->tap.channel;
    if (feed->source == NULL || channel == NULL || channel->deleted || feed->next < tf_mqtt_feed_end(feed)) {
        return;
    }
    for (tf_list_node *node; (node = tf_list_first(&feed->copies.stored)) != NULL;) {
        tf_mqtt_copy *copy = TF_CONTAINER(node, tf_mqtt_copy, in_copies);
        expect_no_copy(feed, copy);
        tf_mqtt_copies_remove(&feed->copies, copy);
    }
}

/* -- opening and closing ------------------------------------------------------------------------------------------- */

static size_t rank_of(const tf_mqtt_feed *feed)
{
    tf_priority priority = tf_hub_traffic_of(feed->feeds->broker->hub, tf_mqtt_feed_name(feed)).priority;
    size_t rank = 0;
    while (tf_priority_at(rank) != priority) {
        rank++;
    }
    return rank;
}

static void stop(tf_mqtt_feed *feed)
{
    if (feed->source != NULL) {
        tf_mqtt_retained_detach(feed->source, feed->tap.channel != NULL && feed->tap.channel->deleted);
        feed->source = NULL;
    }
    tf_mqtt_tap_close(&feed->tap);
    feed->history.low = feed->history.high = 0;
}

static void drop(tf_mqtt_feed *feed)
{
    stop(feed);
    tf_mqtt_early_log_clear(&feed->log);
    tf_mqtt_early_log_clear(&feed->unstored_log);
    tf_mqtt_copies_clear(&feed->copies);
    tf_list_remove(&feed->in_feeds);
    tf_free(feed->feeds->broker->mem, feed, sizeof(*feed));
}

static uint64_t id_of(const tf_mqtt_feed *feed, uint64_t epoch)
{
    return XXH3_64bits_withSeed(feed->name, feed->name_len, epoch) | 1u;
}

/* Sessions get none of the past of a channel that is newly routed. If the store cannot tell now, the open will. */
static void start_at_end(tf_mqtt_feed *feed)
{
    tf_store_channel stored;
    tf_err err = tf_hub_find_stored(feed->feeds->broker->hub, tf_mqtt_feed_name(feed), &stored);
    if (err == TF_OK || err == TF_ERR_CLOSED) {
        feed->history.epoch = err == TF_OK ? stored.epoch : NO_EPOCH;
        feed->history.since_ms = err == TF_OK ? stored.timestamp_ms : 0;
        feed->id = id_of(feed, feed->history.epoch);
        feed->next = feed->cut = feed->safe = err == TF_OK ? stored.head + 1 : 1;
    }
}

static void move_back(tf_mqtt_feed *feed, uint64_t end)
{
    feed->read_ms = 0;
    feed->next = feed->next < end ? feed->next : end;
    feed->cut = feed->cut < end ? feed->cut : end;
    feed->safe = feed->safe < end ? feed->safe : end;
    feed->saved = feed->saved == 0 ? 0 : UINT64_MAX;
    tf_mqtt_early_log_rewind(&feed->log, end);
}

/* After a failover, a relay that knows of no lost commit appends in the old epoch, until one that does renews it. Such
 * messages can take the seqs of those that the feed has read, and only their later timestamps show that. */
static uint64_t find_fork(tf_mqtt_feed *feed)
{
    const tf_mqtt_tap *tap = &feed->tap;
    if (feed->read_ms != 0) {
        tf_history_search by_time = {NO_EPOCH, feed->read_ms, feed->history.low, feed->history.high};
        const uint64_t end = tf_hub_find_fork(tap->hub, tap->channel, &by_time);
        if (end == TF_STORE_SEQ_LATER || end < feed->next) {
            feed->history.low = by_time.low;
            feed->history.high = by_time.high;
            return end;
        }
        feed->read_ms = 0;
        feed->history.low = feed->history.high = 0;
    }
    return tf_hub_find_fork(tap->hub, tap->channel, &feed->history);
}

/* Positions hold in a new epoch as far as the history is the same. So sessions get all of a channel that was missing, or
 * that replaces another one. False: the store is reading. */
static bool follow_epoch(tf_mqtt_feed *feed)
{
    const tf_mqtt_feeds_handlers *handlers = &feed->feeds->handlers;
    const tf_mqtt_tap *tap = &feed->tap;
    uint64_t id = id_of(feed, tap->epoch);
    if (id == feed->id) {
        return true;
    }
    uint64_t end = feed->id == 0 ? tap->head + 1 : find_fork(feed);
    if (end == TF_STORE_SEQ_LATER) {
        return false;
    }
    handlers->restart(handlers->ctx, feed, end == 1 ? 0 : end);
    if (feed->id == 0) {
        feed->next = feed->cut = feed->safe = end;
    } else if (end > 1) {
        tf_mqtt_retained_carry(feed->feeds->broker->retained, tap->channel, feed->history.epoch, end);
    }
    move_back(feed, end);
    for (size_t i = TF_MQTT_FORKS_MAX - 1; i > 0; i--) {
        feed->forks[i] = feed->forks[i - 1];
        feed->forks[i].end = feed->forks[i].end < end ? feed->forks[i].end : end;
    }
    feed->forks[0] = (tf_mqtt_fork){feed->id, end};
    feed->id = id;
    feed->history = (tf_history_search){.epoch = tap->epoch, .since_ms = tap->channel->timestamp_ms};
    return true;
}

/* A store that was put back from a snapshot keeps its epochs. */
static void take_position(tf_mqtt_feed *feed)
{
    const tf_mqtt_feeds_handlers *handlers = &feed->feeds->handlers;
    uint64_t end = feed->tap.channel->head + 1;
    if (feed->next > end) {
        move_back(feed, end);
    }
    handlers->restart(handlers->ctx, feed, end);
}

static bool start(tf_mqtt_feed *feed)
{
    uint64_t next = 0;
    if (tf_mqtt_retained_attach(feed->feeds->broker->retained, tf_mqtt_feed_name(feed), &feed->source, &next) !=
        TF_OK) {
        return false;
    }
    take_position(feed);
    feed->counted_from = feed->next;
    feed->retry_at = 0;
    feed->goal = feed->tap.head;
    feed->retained_from = next;
    tf_mqtt_retained_skip(feed->source, next);
    tf_mqtt_tap_read(&feed->tap, next < feed->next ? next : feed->next);
    return true;
}

/* A channel that was deleted or renewed is opened again at once. */
static void fail(tf_mqtt_feed *feed)
{
    tf_mqtt_broker *broker = feed->feeds->broker;
    tf_refusal refusal = feed->tap.refusal;
    bool has_ended = feed->tap.error == TF_ERR_CLOSED && refusal == TF_REFUSAL_NONE;
    if (refusal != TF_REFUSAL_NONE && feed->retry_at == 0 && !broker->is_draining) {
        TF_MQTT_LOG(broker, TF_MQTT_LOG_WARN, "mqtt_channel_unavailable",
                    tf_mqtt_log_bytes("channel", tf_mqtt_feed_name(feed)),
                    tf_mqtt_log_bytes("reason", tf_refusal_code(refusal)));
    }
    feed->retry_at = has_ended ? 0 : broker->now + RETRY;
    stop(feed);
}

static tf_time run_feed(tf_mqtt_feed *feed)
{
    tf_mqtt_broker *broker = feed->feeds->broker;
    tf_mqtt_tap *tap = &feed->tap;
    feed->work = 0;
    feed->early_work = 0;
    if (broker->now >= feed->checkpoint_at) {
        feed->checkpoint_at = 0;
    }
    if (tap->port == NULL) {
        if (broker->now < feed->retry_at) {
            return feed->retry_at;
        }
        tf_mqtt_tap_open(tap, &tap_kind, broker, tf_mqtt_feed_name(feed));
    }
    bool is_broken = false;
    for (size_t i = 0; i < SERVES_MAX && feed->is_woken && has_room(tap) && tap->error == TF_OK && !is_broken; i++) {
        const bool is_starting = tap->channel != NULL && feed->source == NULL; /* serving can complete the open */
        if (is_starting && !follow_epoch(feed)) {
            return broker->now + READ_POLL;
        }
        feed->is_woken = false;
        is_broken = is_starting && !start(feed);
        bool has_more = tf_mqtt_tap_serve(tap) || !has_room(tap);
        feed->is_woken |= has_more;
    }
    if (is_broken || tap->error != TF_OK) {
        fail(feed);
        return tf_time_max(feed->retry_at, broker->now);
    }
    forget_lost_copies(feed);
    if (feed->is_woken) {
        return broker->now;
    }
    return feed->checkpoint_at != 0 && feed->next != feed->cut ? feed->checkpoint_at : TF_NEVER;
}

static void find_former_eras(tf_mqtt_feed *feed)
{
    static_assert(TF_MQTT_ERAS_MAX < 32, "each era has a bit");
    const tf_mqtt_broker *broker = feed->feeds->broker;
    feed->is_latest = tf_hub_is_latest(broker->hub, tf_mqtt_feed_name(feed));
    feed->keeps_unread = tf_mqtt_keeps_unread(broker->hub, tf_mqtt_feed_name(feed));
    feed->former_eras = 0;
    for (size_t era = 0; feed->keeps_unread && era < TF_MQTT_ERAS_MAX; era++) {
        size_t index = 0;
        const tf_mqtt_routes *former = tf_mqtt_routes_of_era(broker->routes, era, tf_mqtt_feed_name(feed), &index);
        if (former != NULL && tf_mqtt_routes_fingerprint(former, index) != feed->fingerprint) {
            feed->former_eras |= 1u << era;
        }
    }
}

static bool add_missing(tf_mqtt_feeds *feeds)
{
    const tf_mqtt_broker *broker = feeds->broker;
    for (size_t i = 0; !feeds->is_complete && i < tf_mqtt_routes_channel_count(broker->routes); i++) {
        tf_slice name = tf_mqtt_routes_channel(broker->routes, i);
        if (tf_mqtt_feeds_find_named(feeds, name) != NULL) {
            continue;
        }
        tf_mqtt_feed *feed = tf_alloc(broker->mem, sizeof(*feed));
        if (feed == NULL) {
            return false;
        }
        *feed = (tf_mqtt_feed){.feeds = feeds,
                               .index = i,
                               .fingerprint = tf_mqtt_routes_fingerprint(broker->routes, i),
                               .first_done = UINT64_MAX,
                               .first_done_in_cut = UINT64_MAX,
                               .name_len = name.len};
        memcpy(feed->name, name.data, name.len);
        tf_mqtt_early_log_init(&feed->log, feeds->broker);
        tf_mqtt_early_log_init(&feed->unstored_log, feeds->broker);
        tf_mqtt_copies_init(&feed->copies, broker);
        feed->rank = rank_of(feed);
        find_former_eras(feed);
        start_at_end(feed);
        tf_list_append(&feeds->all, &feed->in_feeds);
    }
    feeds->is_complete = true;
    return true;
}

void tf_mqtt_feeds_reload(tf_mqtt_feeds *feeds)
{
    const tf_mqtt_routes *routes = feeds->broker->routes;
    for (tf_mqtt_feed *feed = tf_mqtt_feeds_next(feeds, NULL), *next = NULL; feed != NULL; feed = next) {
        next = tf_mqtt_feeds_next(feeds, feed);
        if (!tf_mqtt_routes_find_channel(routes, tf_mqtt_feed_name(feed), &feed->index)) {
            feeds->handlers.restart(feeds->handlers.ctx, feed, 0);
            if (feed->saved != 0) { /* if this fails, the next start removes it */
                tf_err err =
                    tf_mqtt_records_remove(feeds->broker->records, TF_MQTT_RECORD_POSITION, tf_mqtt_feed_name(feed));
                (void)err;
            }
            drop(feed);
            continue;
        }
        if (feed->fingerprint != tf_mqtt_routes_fingerprint(routes, feed->index)) {
            feed->fingerprint = tf_mqtt_routes_fingerprint(routes, feed->index);
            stop(feed); /* its retained messages are derived again */
        }
        find_former_eras(feed);
    }
    feeds->is_complete = false;
    (void)add_missing(feeds); /* the next run tries again */
    tf_mqtt_wake(feeds->broker);
}

/* -- marks --------------------------------------------------------------------------------------------------------- */

/* A feed that has failed keeps nobody waiting. */
static bool has_read(const tf_mqtt_feed *feed, uint64_t seq)
{
    return feed->source == NULL ? feed->retry_at != 0 : feed->tap.next > seq;
}

static uint64_t head_of(const tf_mqtt_feed *feed)
{
    return feed->source == NULL ? 0 : feed->tap.channel->head;
}

uint64_t tf_mqtt_feeds_mark(tf_mqtt_feeds *feeds)
{
    const tf_mqtt_feed *feed = tf_mqtt_feeds_next(feeds, NULL);
    while (feed != NULL && has_read(feed, head_of(feed))) {
        feed = tf_mqtt_feeds_next(feeds, feed);
    }
    if (feed == NULL && feeds->is_complete) {
        return feeds->passed;
    }
    feeds->wanted = feeds->started + 1;
    tf_mqtt_wake(feeds->broker);
    return feeds->wanted;
}

bool tf_mqtt_feeds_have_passed(const tf_mqtt_feeds *feeds, uint64_t mark)
{
    return feeds->passed >= mark;
}

static void pass_marks(tf_mqtt_feeds *feeds)
{
    while (feeds->passed < feeds->wanted) {
        bool is_new = feeds->started == feeds->passed;
        bool is_reached = true;
        feeds->started += is_new;
        for (tf_mqtt_feed *feed = NULL; (feed = tf_mqtt_feeds_next(feeds, feed)) != NULL;) {
            feed->goal = is_new ? head_of(feed) : feed->goal;
            is_reached = is_reached && has_read(feed, feed->goal);
        }
        if (!is_reached) {
            return;
        }
        feeds->passed = feeds->started;
    }
}

tf_time tf_mqtt_feeds_run(tf_mqtt_feeds *feeds)
{
    tf_time deadline = add_missing(feeds) ? TF_NEVER : feeds->broker->now + RETRY;
    uint64_t version = tf_hub_traffic_version(feeds->broker->hub);
    uint64_t failed = 0;
    for (tf_mqtt_feed *feed = NULL; (feed = tf_mqtt_feeds_next(feeds, feed)) != NULL;) {
        feed->rank = version == feeds->traffic_version ? feed->rank : rank_of(feed);
        deadline = tf_time_min(deadline, run_feed(feed));
        failed += feed->retry_at != 0;
    }
    feeds->broker->counters.channels_unavailable = failed;
    feeds->traffic_version = version;
    pass_marks(feeds);
    return deadline;
}

/* -- stored positions: the key is the channel's name, and the value is the feed's id and position ------------------- */
/* Its epoch, the timestamp of that, and its forks follow. */

static tf_err load_position(void *ctx, tf_slice key, tf_slice value)
{
    tf_mqtt_feeds *feeds = ctx;
    tf_mqtt_feed *feed = tf_mqtt_feeds_find_named(feeds, key);
    tf_reader r;
    tf_rd_init(&r, value);
    uint64_t id = tf_rd_u64(&r);
    uint64_t next = tf_rd_var(&r);
    tf_history_search history = {.epoch = tf_rd_u64(&r)};
    history.since_ms = (int64_t)tf_rd_u64(&r);
    tf_mqtt_fork forks[TF_MQTT_FORKS_MAX];
    for (size_t i = 0; i < TF_MQTT_FORKS_MAX; i++) {
        forks[i].id = tf_rd_u64(&r);
        forks[i].end = tf_rd_var(&r);
    }
    if (feed == NULL || !tf_rd_ok(&r) || next == 0) {
        return tf_mqtt_records_remove(feeds->broker->records, TF_MQTT_RECORD_POSITION, key);
    }
    feed->id = id;
    feed->history = history;
    memcpy(feed->forks, forks, sizeof(forks));
    feed->next = feed->cut = feed->safe = feed->saved = next;
    return TF_OK;
}

tf_err tf_mqtt_feeds_load(tf_mqtt_feeds *feeds)
{
    return add_missing(feeds)
               ? tf_mqtt_records_each(feeds->broker->records, TF_MQTT_RECORD_POSITION, load_position, feeds)
               : TF_ERR_NOMEM;
}

bool tf_mqtt_feeds_have_moved(const tf_mqtt_feeds *feeds)
{
    const tf_mqtt_feed *feed = tf_mqtt_feeds_next(feeds, NULL);
    while (feed != NULL && (feed->next == feed->cut || (feed->checkpoint_at != 0 && !feeds->broker->is_draining))) {
        feed = tf_mqtt_feeds_next(feeds, feed);
    }
    return feed != NULL;
}

void tf_mqtt_feeds_cut(tf_mqtt_feeds *feeds)
{
    for (tf_mqtt_feed *feed = NULL; (feed = tf_mqtt_feeds_next(feeds, feed)) != NULL;) {
        feed->cut = feed->next;
        feed->first_done_in_cut = feed->first_done;
        feed->first_done = UINT64_MAX;
    }
}

void tf_mqtt_feeds_end_cut(tf_mqtt_feeds *feeds)
{
    for (tf_mqtt_feed *feed = NULL; (feed = tf_mqtt_feeds_next(feeds, feed)) != NULL;) {
        feed->safe = feed->cut;
        feed->first_done_in_cut = UINT64_MAX;
    }
}

void tf_mqtt_feed_note_done(tf_mqtt_feed *feed, uint64_t seq)
{
    feed->first_done = tf_min(feed->first_done, seq);
}

uint64_t tf_mqtt_feed_replay_start(const tf_mqtt_feed *feed)
{
    return tf_min(tf_min(feed->saved, feed->next), tf_min(feed->first_done, feed->first_done_in_cut));
}

void tf_mqtt_feeds_rewrite(tf_mqtt_feeds *feeds)
{
    for (tf_mqtt_feed *feed = NULL; (feed = tf_mqtt_feeds_next(feeds, feed)) != NULL;) {
        if (feed->saved != 0) {
            feed->saved = UINT64_MAX;
        }
    }
}

tf_err tf_mqtt_feeds_save(tf_mqtt_feeds *feeds, bool are_needed)
{
    tf_mqtt_records *records = feeds->broker->records;
    for (tf_mqtt_feed *feed = NULL; (feed = tf_mqtt_feeds_next(feeds, feed)) != NULL;) {
        uint64_t position = are_needed ? feed->safe : 0;
        if (feed->saved == position) {
            continue;
        }
        uint8_t value[16 * (2 + TF_MQTT_FORKS_MAX)];
        tf_writer w;
        tf_wr_init(&w, value, sizeof(value));
        tf_wr_u64(&w, feed->id);
        tf_wr_var(&w, position);
        tf_wr_u64(&w, feed->history.epoch);
        tf_wr_u64(&w, (uint64_t)feed->history.since_ms);
        for (size_t i = 0; i < TF_MQTT_FORKS_MAX; i++) {
            tf_wr_u64(&w, feed->forks[i].id);
            tf_wr_var(&w, feed->forks[i].end);
        }
        tf_slice key = tf_mqtt_feed_name(feed);
        tf_err err = are_needed
                         ? tf_mqtt_records_put(records, TF_MQTT_RECORD_POSITION, key, tf_slice_of(value, tf_wr_len(&w)))
                         : tf_mqtt_records_remove(records, TF_MQTT_RECORD_POSITION, key);
        if (err != TF_OK) {
            return err;
        }
        feed->saved = position;
    }
    return TF_OK;
}

tf_mqtt_feeds *tf_mqtt_feeds_new(tf_mqtt_broker *broker, const tf_mqtt_feeds_handlers *handlers)
{
    tf_mqtt_feeds *feeds = tf_alloc(broker->mem, sizeof(*feeds));
    if (feeds != NULL) {
        feeds->broker = broker;
        feeds->handlers = *handlers;
        tf_list_init(&feeds->all);
        broker->feeds = feeds;
    }
    return feeds;
}

void tf_mqtt_feeds_free(tf_mqtt_feeds *feeds)
{
    if (feeds == NULL) {
        return;
    }
    for (tf_mqtt_feed *feed = tf_mqtt_feeds_next(feeds, NULL), *next = NULL; feed != NULL; feed = next) {
        next = tf_mqtt_feeds_next(feeds, feed);
        drop(feed);
    }
    feeds->broker->feeds = NULL;
    tf_free(feeds->broker->mem, feeds, sizeof(*feeds));
}
