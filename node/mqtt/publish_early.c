#include "node/mqtt/publish_early.h"

#include "node/hub/hub_defer.h"
#include "node/hub/hub_mirror.h"
#include "node/hub/hub_room.h"
#include "node/hub/hub_time.h"
#include "node/mqtt/feed.h"
#include "node/mqtt/retained/retained.h"

#define FEED_POLL TF_MS        /* a feed catches up within a few turns */
#define RECORDS_POLL TF_SECOND /* as often as a lane retries */
#define ORDER_WAIT TF_SECOND   /* for earlier publishes of the same client; a working disk commits sooner */
#define UNSAVED_POLL (500 * TF_MS)
#define UNSAVED_WAIT (2 * TF_SECOND) /* after an outage, for the publishes that wait at other relays */

static tf_mqtt_broker *broker_of(const tf_mqtt_publish *publish)
{
    return publish->queue->tasks->broker;
}

static void wake(const tf_mqtt_publish_queue *queue)
{
    tf_mqtt_task_wake(queue->tasks, queue->task);
}

/* A closed channel refuses the message, and the home of a mirror may. In a shared store, only the commit of a will's receipt
 * shows that no other relay has a newer connection. */
tf_mqtt_feed *tf_mqtt_early_feed(const tf_mqtt_broker *broker, const tf_mqtt_publication *publication,
                                 const tf_mqtt_target *target)
{
    if (publication->is_will && broker->roaming != NULL && tf_mqtt_is_stored(publication, target)) {
        return NULL;
    }
    tf_mqtt_feed *feed = tf_mqtt_feeds_find_named(broker->feeds, tf_mqtt_target_channel(target));
    const tf_channel *channel = feed == NULL ? NULL : feed->tap.channel;
    return channel != NULL && (channel->closed || (channel->upstream != NULL && tf_mqtt_is_stored(publication, target)))
               ? NULL
               : feed;
}

bool tf_mqtt_early_gives_way(const tf_mqtt_broker *broker, const tf_mqtt_publication *publication, tf_slice channel)
{
    if (publication->retain || publication->is_will) {
        return false;
    }
    if (tf_hub_sheds(broker->hub, channel, publication->body.len)) {
        return true;
    }
    return tf_hub_push_lags(broker->hub, channel) &&
           !tf_mqtt_routes_is_bridged(broker->routes, channel, publication->topic);
}

bool tf_mqtt_early_is_paced(const tf_mqtt_broker *broker)
{
    const tf_hub_config *config = tf_hub_get_config(broker->hub);
    return config->rate != 0 || config->rate_bytes != 0;
}

static const tf_mqtt_publish *earlier_of(const tf_mqtt_publish *publish)
{
    return publish->turn.earlier == NULL ? NULL : TF_CONTAINER(publish->turn.earlier, tf_mqtt_publish, turn);
}

/* Only for one that is not delivered. */
static const tf_mqtt_publish *previous_of(const tf_mqtt_publish *publish)
{
    const tf_list_node *node = publish->in_queue.prev;
    return node == &publish->queue->publishes.head ? NULL : TF_CONST_CONTAINER(node, tf_mqtt_publish, in_queue);
}

static bool belongs_to(const tf_mqtt_publish *publish, const tf_mqtt_lane *lane)
{
    return publish->lane == lane || tf_slice_eq(publish->channel, tf_mqtt_lane_name(lane));
}

bool tf_mqtt_early_take_turn(tf_mqtt_publish *publish)
{
    if (!tf_mqtt_turn_take(&publish->queue->shared->order, &publish->turn, publish->topic)) {
        return false;
    }
    const tf_mqtt_publish *earlier = earlier_of(publish);
    publish->follows_dry = earlier != NULL && (earlier->send.is_dry || earlier->follows_dry);
    const tf_mqtt_publish *previous = previous_of(publish);
    publish->follows_commit = previous != NULL && (previous->follows_commit || !tf_list_has(&previous->in_waiting));
    return true;
}

/* Its client's previous publish in the channel is not stored, and waits for a commit that this one must not share. */
static bool would_overtake(const tf_mqtt_publish *publish)
{
    if (publish->is_delivered || publish->send.is_dry || tf_list_is_empty(&publish->queue->waiting)) {
        return false;
    }
    const tf_time now = broker_of(publish)->now;
    for (const tf_mqtt_publish *at = publish; (at = previous_of(at)) != NULL && now < at->arrived + ORDER_WAIT;) {
        if (belongs_to(at, publish->lane)) {
            return at->send.is_dry && at->follows_commit && tf_list_has(&at->in_waiting);
        }
    }
    return false;
}

/* A newer value than this unsaved one may be on its way to the store, or from there to the feed. */
static bool may_be_outdated(const tf_mqtt_publish *publish)
{
    const tf_mqtt_broker *broker = broker_of(publish);
    const tf_mqtt_publish_queues *shared = publish->queue->shared;
    const tf_mqtt_feed *feed = tf_mqtt_feeds_find_named(broker->feeds, publish->channel);
    return (broker->now < shared->save_at && !broker->is_draining) || feed == NULL || !tf_mqtt_feed_is_current(feed) ||
           tf_mqtt_topic_has_turns(&shared->order, publish->topic);
}

bool tf_mqtt_early_holds(const tf_mqtt_publish *publish)
{
    if (tf_mqtt_publish_queue_is_unsaved(publish->queue)) {
        return may_be_outdated(publish);
    }
    if (would_overtake(publish)) {
        return true;
    }
    const tf_mqtt_publish *earlier = publish->follows_dry && !publish->send.is_dry ? earlier_of(publish) : NULL;
    return earlier != NULL && (earlier->send.is_dry || (earlier->follows_dry && !earlier->send.queued.is_in_flight));
}

void tf_mqtt_early_end_turn(tf_mqtt_publish *publish, uint64_t end)
{
    tf_mqtt_turn *turn = tf_mqtt_turn_leave(&publish->queue->shared->order, &publish->turn);
    if (turn == NULL) {
        return;
    }
    tf_mqtt_publish *later = TF_CONTAINER(turn, tf_mqtt_publish, turn);
    if (end > later->follows) {
        later->follows = end;
    }
    if (later->follows_dry || (turn->earlier == NULL && tf_list_has(&later->in_waiting))) {
        wake(later->queue);
    }
}

static void settle(const tf_mqtt_publish *publish, const tf_mqtt_lane *lane, tf_mqtt_outcome outcome)
{
    tf_mqtt_feed *feed = tf_mqtt_feeds_find_named(broker_of(publish)->feeds, tf_mqtt_lane_name(lane));
    if (feed != NULL) {
        tf_mqtt_feed_settle(feed, &tf_mqtt_author_identity(publish->author)->id, publish->send.id, outcome);
    }
}

/* Its publisher no longer stores it. A retained value must still reach the store, because this relay serves it. */
static void hand_over(const tf_mqtt_publish *publish, tf_mqtt_outcome outcome)
{
    const tf_mqtt_broker *broker = broker_of(publish);
    tf_mqtt_feed *feed = tf_mqtt_feeds_find_named(broker->feeds, publish->channel);
    const bool is_last_attempt = broker->is_draining || tf_mqtt_publish_queue_is_unsaved(publish->queue);
    if (is_last_attempt || feed == NULL ||
        !tf_mqtt_feed_postpone(feed, &tf_mqtt_author_identity(publish->author)->id, publish->send.id) ||
        !tf_mqtt_publish_queue_add_unsaved(publish, publish->lane)) {
        settle(publish, publish->lane, outcome);
    }
}

void tf_mqtt_early_abandon(const tf_mqtt_publish_queue *queue)
{
    for (const tf_list_node *at = queue->delivered.head.next; at != &queue->delivered.head; at = at->next) {
        const tf_mqtt_publish *publish = TF_CONST_CONTAINER(at, tf_mqtt_publish, in_queue);
        if (publish->lane != NULL) {
            hand_over(publish, TF_MQTT_MAYBE_STORED);
        }
    }
}

/* The client's next publish in the channel waits until the feed has read this one. */
static void note_stored(const tf_mqtt_publish *publish, const tf_mqtt_lane *lane)
{
    tf_mqtt_publish_queue *queue = publish->queue;
    queue->stored_at = broker_of(publish)->now;
    tf_mqtt_publish *next = tf_list_is_empty(&queue->waiting) ? NULL : tf_mqtt_publish_queue_next(queue, publish);
    while (next != NULL && !belongs_to(next, lane)) {
        next = tf_mqtt_publish_queue_next(queue, next);
    }
    if (next != NULL) {
        next->follows = lane->channel->head + 1;
    }
}

bool tf_mqtt_early_finish(tf_mqtt_publish *publish, const tf_mqtt_lane *lane, bool is_stored)
{
    if (publish->is_delivered) {
        settle(publish, lane, is_stored ? TF_MQTT_STORED : TF_MQTT_NOT_STORED);
        return true;
    }
    tf_list_remove(&publish->in_waiting); /* the feed delivers it */
    tf_mqtt_early_end_turn(publish, is_stored ? lane->channel->head + 1 : 0);
    if (is_stored) {
        note_stored(publish, lane);
    }
    return false;
}

/* -- delivery ------------------------------------------------------------------------------------------------------ */

/* The lane waits for a receipt that the store does not take. */
static bool is_stuck(const tf_mqtt_lane *lane)
{
    tf_queued *first = tf_send_queue_waiting(&lane->sends);
    const tf_mqtt_publish *publish = first == NULL ? NULL : TF_CONTAINER(first, tf_mqtt_publish, send.queued);
    return publish != NULL && (publish->needs_receipt || tf_mqtt_waiter_is_waiting(&publish->waiter)) &&
           tf_mqtt_records_are_stalled(lane->author->broker->records);
}

static bool has_its_turn(const tf_mqtt_publish *publish)
{
    if (publish->turn.earlier != NULL) {
        return false;
    }
    if (publish->is_will) {
        return !tf_mqtt_publish_follows_others(publish);
    }
    const tf_mqtt_lane *lane = publish->lane;
    return lane == NULL || publish->send.queued.is_in_flight || !tf_mqtt_early_is_paced(broker_of(publish)) ||
           tf_mqtt_lane_has_failed(lane) || is_stuck(lane);
}

/* The time until which it waits for an earlier publish of its client. A store that refuses or hangs ends the wait. */
static tf_time held_until(const tf_mqtt_publish *publish)
{
    const tf_mqtt_publish *first = tf_mqtt_publish_queue_next(publish->queue, NULL);
    while (!first->turn.is_taken) {
        first = tf_mqtt_publish_queue_next(publish->queue, first);
    }
    const tf_mqtt_lane *lane = first->lane;
    const bool is_delayed = lane != NULL && lane->delay != TF_REFUSAL_NONE && !first->send.queued.is_in_flight;
    if (first == publish || is_delayed) {
        return 0;
    }
    return tf_time_max(first->arrived, publish->queue->stored_at) + ORDER_WAIT;
}

/* It has left its lane, or had none. A will stays for its owner. */
static void end_unstored(tf_mqtt_publish *publish)
{
    publish->lane = NULL;
    if (!publish->is_will) {
        tf_mqtt_publish_free(publish);
    }
}

static bool hand_to_feed(const tf_mqtt_publish *publish, tf_mqtt_feed *feed)
{
    const tf_mqtt_broker *broker = broker_of(publish);
    const tf_mqtt_send *send = &publish->send;
    if (feed == NULL || (publish->reloads != broker->reloads &&
                         !tf_mqtt_author_may_publish(publish->author, tf_mqtt_feed_name(feed), publish->topic))) {
        return false;
    }
    tf_activity activity = {.sender = tf_mqtt_author_identity(publish->author)->id,
                            .body = send->body,
                            .meta = send->meta,
                            .expires_ms =
                                (uint64_t)tf_expiry_shift((int64_t)send->expires_ms, tf_hub_stepped(broker->hub))};
    return tf_mqtt_feed_deliver_early(feed, &activity, send->is_dry ? NULL : &send->id, publish->stores_qos0);
}

static void count_not_stored(const tf_mqtt_publish *publish, tf_slice channel, tf_refusal cause)
{
    tf_mqtt_broker *broker = broker_of(publish);
    broker->counters.not_stored++;
    broker->silent_drops += tf_mqtt_routes_is_bridged(broker->routes, channel, publish->topic);
    TF_MQTT_LOG(broker, TF_MQTT_LOG_WARN, "mqtt_not_stored",
                tf_mqtt_log_bytes("client", tf_mqtt_author_identity(publish->author)->client_id),
                tf_mqtt_log_bytes("channel", channel), tf_mqtt_log_bytes("code", tf_refusal_code(cause)));
}

static void deliver_unstored(tf_mqtt_publish *publish, tf_mqtt_feed *feed)
{
    if (!hand_to_feed(publish, feed)) {
        tf_mqtt_report_refusal(publish->author, publish->topic, "a reload has changed its rights or its channel");
    } else if (publish->stores_qos0) {
        count_not_stored(publish, publish->channel, TF_REFUSAL_STORE_FULL);
    } else {
        broker_of(publish)->counters.live_only++;
    }
    if (publish->lane != NULL) {
        tf_mqtt_lane_withdraw(publish->lane, &publish->send);
    }
    if (publish->follows_commit) { /* it may have held up a lane */
        wake(publish->queue);
    }
    tf_mqtt_early_end_turn(publish, 0);
    end_unstored(publish);
}

/* If that fails, the message takes the way of all others, and keeps its turn until then. */
static void deliver_stored(tf_mqtt_publish *publish, tf_mqtt_feed *feed)
{
    if (!hand_to_feed(publish, feed)) {
        publish->send.may_defer = false;
        tf_hub_hurry(broker_of(publish)->hub);
        return;
    }
    publish->is_delivered = true;
    tf_mqtt_early_end_turn(publish, 0);
    if (!publish->is_will) {
        tf_list_remove(&publish->in_queue);
        tf_list_append(&publish->queue->delivered, &publish->in_queue);
    }
}

tf_time tf_mqtt_early_deliver(tf_mqtt_publish_queue *queue)
{
    const tf_mqtt_broker *broker = queue->tasks->broker;
    tf_time deadline = TF_NEVER;
    for (tf_list_node *node = queue->waiting.head.next, *next = NULL; node != &queue->waiting.head; node = next) {
        tf_mqtt_publish *publish = TF_CONTAINER(node, tf_mqtt_publish, in_waiting);
        next = node->next;
        const tf_time until = held_until(publish);
        if (broker->now < until) {
            return tf_time_min(deadline, until);
        }
        if (!has_its_turn(publish)) {
            deadline = tf_time_min(deadline, broker->now + ORDER_WAIT); /* by then it holds up no lane */
            continue;
        }
        tf_mqtt_feed *feed = tf_mqtt_feeds_find_named(broker->feeds, publish->channel);
        if (feed != NULL && !tf_mqtt_feed_is_ready(feed, publish->follows)) {
            deadline = broker->now + FEED_POLL;
            continue;
        }
        tf_list_remove(node);
        (publish->send.is_dry ? deliver_unstored : deliver_stored)(publish, feed);
    }
    return deadline;
}

/* -- a store that fails -------------------------------------------------------------------------------------------- */

static bool is_bridged(tf_mqtt_publish *publish)
{
    const tf_mqtt_broker *broker = broker_of(publish);
    if (publish->bridged_in != broker->reloads + 1 &&
        tf_mqtt_routes_is_bridged(broker->routes, tf_mqtt_lane_name(publish->lane), publish->topic)) {
        publish->bridged_in = broker->reloads + 1;
    }
    return publish->bridged_in == broker->reloads + 1;
}

static void drop(tf_mqtt_publish *publish, tf_refusal cause)
{
    tf_mqtt_lane *lane = publish->lane;
    count_not_stored(publish, tf_mqtt_lane_name(lane), cause);
    hand_over(publish, publish->send.is_doubtful ? TF_MQTT_MAYBE_STORED : TF_MQTT_NOT_STORED);
    if (publish->is_will) { /* its record is about to go, so only a checkpoint can keep its retained value */
        tf_mqtt_retained_save_now(broker_of(publish)->retained);
    }
    tf_mqtt_lane_withdraw(lane, &publish->send);
    end_unstored(publish);
}

/* Between two attempts the messages wait, because the store may be back by the next one. */
static tf_refusal failure_of(const tf_mqtt_publish_queue *queue, const tf_mqtt_lane *lane)
{
    const tf_mqtt_broker *broker = queue->tasks->broker;
    const bool is_pressed = queue->bytes >= TF_MQTT_QUEUE_BYTES / 2;
    if ((tf_mqtt_lane_has_failed(lane) && (lane->must_retry || is_pressed || broker->is_draining)) ||
        (lane->delay == TF_REFUSAL_RATE_LIMITED && broker->is_draining)) {
        return lane->delay;
    }
    if (is_stuck(lane) && tf_mqtt_records_are_full(broker->records)) {
        return TF_REFUSAL_STORE_FULL;
    }
    if (is_stuck(lane) && (is_pressed || broker->is_draining || tf_mqtt_records_stay_stalled(broker->records))) {
        return TF_REFUSAL_UNAVAILABLE;
    }
    return is_pressed && lane->port == NULL && tf_hub_is_cut_off(broker->hub) ? TF_REFUSAL_UNAVAILABLE
                                                                              : TF_REFUSAL_NONE;
}

tf_time tf_mqtt_early_give_up(tf_mqtt_publish_queue *queue, tf_mqtt_lane *lane)
{
    const tf_mqtt_broker *broker = queue->tasks->broker;
    const bool keeps_trying = tf_mqtt_publish_queue_is_unsaved(queue) && !broker->is_draining;
    const tf_refusal cause = keeps_trying ? TF_REFUSAL_NONE : failure_of(queue, lane);
    lane->must_retry = false;
    const bool sheds = cause != TF_REFUSAL_NONE && tf_hub_sheds(broker->hub, tf_mqtt_lane_name(lane), 0);
    tf_queued *at = cause == TF_REFUSAL_NONE ? NULL : tf_send_queue_next(&lane->sends, NULL);
    while (at != NULL) {
        tf_mqtt_publish *publish = TF_CONTAINER(at, tf_mqtt_publish, send.queued);
        at = tf_send_queue_next(&lane->sends, at);
        if (!publish->send.queued.is_in_flight &&
            (broker->is_draining ? publish->send.is_qos0 && !publish->is_will
                                 : publish->is_delivered && (sheds || !is_bridged(publish)))) {
            drop(publish, cause);
        }
    }
    bool may_get_stuck = lane->qos0_count > 0 && tf_send_queue_waiting(&lane->sends) != NULL;
    return may_get_stuck ? broker->now + RECORDS_POLL : TF_NEVER;
}

static bool is_owed(const tf_mqtt_publish *publish)
{
    const tf_mqtt_broker *broker = broker_of(publish);
    const tf_mqtt_feed *feed = tf_mqtt_feeds_find_named(broker->feeds, publish->channel);
    const bool delays_shutdown =
        broker->is_draining && tf_mqtt_topic_has_turns(&publish->queue->shared->order, publish->topic);
    if (feed == NULL || delays_shutdown) {
        return false;
    }
    const tf_mqtt_copy *copy =
        tf_mqtt_copies_find(&feed->copies, &tf_mqtt_author_identity(publish->author)->id, publish->send.id);
    return copy != NULL && copy->is_newest;
}

tf_time tf_mqtt_early_prune(tf_mqtt_publish_queue *queue)
{
    const tf_mqtt_broker *broker = queue->tasks->broker;
    if (tf_hub_is_cut_off(broker->hub)) {
        queue->shared->save_at = broker->now + UNSAVED_WAIT;
    }
    for (tf_list_node *node = queue->delivered.head.next; node != &queue->delivered.head;) {
        tf_mqtt_publish *publish = TF_CONTAINER(node, tf_mqtt_publish, in_queue);
        node = node->next;
        if (!publish->send.queued.is_in_flight && !is_owed(publish)) {
            settle(publish, publish->lane, publish->send.is_doubtful ? TF_MQTT_MAYBE_STORED : TF_MQTT_NOT_STORED);
            tf_mqtt_lane_withdraw(publish->lane, &publish->send);
            end_unstored(publish);
        }
    }
    return tf_list_is_empty(&queue->delivered) ? TF_NEVER : broker->now + UNSAVED_POLL;
}
