#include "node/mqtt/publish_queue.h"

#include "node/base/keep.h"
#include "node/hub/hub_defer.h"
#include "node/hub/hub_room.h"
#include "node/hub/hub_time.h"
#include "node/mqtt/codec/meta.h"
#include "node/mqtt/feed.h"
#include "node/mqtt/publish_early.h"

#define PUBLISH_BYTES_MIN 64u /* that a publish counts as */
#define LANE_BYTES 2048u      /* that each lane beyond LANES_KEPT counts as */
#define LANES_KEPT 8u
#define CROWDED ((size_t)2 << 20) /* memory of all queues, beyond which an empty one keeps no lanes */
#define IDLE TF_SECOND            /* for which an empty queue keeps its lanes */
#define SLOW (5 * TF_SECOND)      /* a publish that waits longer counts as stalled, also without a refusal */
#define RECEIPT_RETRY (100 * TF_MS)
#define UNSAVED_MAX ((size_t)32 << 20) /* half of the memory beyond which all publishers are slowed */
#define UNSAVED_STEP ((size_t)1 << 20) /* after so much growth, the replaced ones are removed without delay */

static tf_mqtt_publish *publish_of(tf_mqtt_send *send)
{
    return TF_CONTAINER(send, tf_mqtt_publish, send);
}

static tf_mqtt_lane *lane_at(tf_list_node *node)
{
    return TF_CONTAINER(node, tf_mqtt_lane, in_owner);
}

static void wake(tf_mqtt_publish_queue *queue)
{
    tf_mqtt_task_wake(queue->tasks, queue->task);
}

void tf_mqtt_report_refusal(const tf_mqtt_author *author, tf_slice topic, const char *why)
{
    const tf_mqtt_identity *identity = tf_mqtt_author_identity(author);
    author->broker->counters.publishes_refused++;
    TF_MQTT_LOG(author->broker, TF_MQTT_LOG_WARN, "mqtt_publish_refused",
                tf_mqtt_log_bytes("client", identity->client_id), tf_mqtt_log_bytes("user", identity->user),
                tf_mqtt_log_text("why", why), tf_mqtt_log_bytes("topic", topic));
}

/* -- publishes ----------------------------------------------------------------------------------------------------- */

static size_t charge_of(const tf_mqtt_publish *publish)
{
    size_t bytes = publish->send.body.len + publish->send.meta.len;
    return bytes > PUBLISH_BYTES_MIN ? bytes : PUBLISH_BYTES_MIN;
}

static tf_mqtt_publish *append(tf_mqtt_publish_queue *queue, tf_slice channel, tf_slice topic, tf_slice meta,
                               tf_slice body)
{
    tf_mqtt_broker *broker = queue->tasks->broker;
    size_t size = sizeof(tf_mqtt_publish) + channel.len + topic.len + meta.len + body.len;
    tf_mqtt_publish *publish = tf_alloc(broker->mem, size);
    if (publish == NULL) {
        return NULL;
    }
    *publish = (tf_mqtt_publish){.queue = queue, .arrived = broker->now, .reloads = broker->reloads, .size = size};
    publish->routed = broker->reloads;
    broker->publishes++;
    uint8_t *at = publish->bytes;
    publish->channel = tf_keep(&at, channel);
    publish->topic = tf_keep(&at, topic);
    publish->send.meta = tf_keep(&at, meta);
    publish->send.body = tf_keep(&at, body);
    tf_list_append(&queue->publishes, &publish->in_queue);
    queue->bytes += charge_of(publish);
    queue->shared->memory += size;
    return publish;
}

void tf_mqtt_publish_free(tf_mqtt_publish *publish)
{
    tf_mqtt_publish_queue *queue = publish->queue;
    tf_mqtt_broker *broker = queue->tasks->broker;
    broker->publishes--;
    broker->storing -= publish->send.is_qos0 && !publish->is_will;
    broker->misrouted -= publish->routed != broker->reloads;
    queue->bytes -= charge_of(publish);
    queue->shared->memory -= publish->size;
    queue->shared->unsaved_memory -= tf_mqtt_publish_queue_is_unsaved(queue) ? publish->size : 0;
    queue->idle_at = broker->now + IDLE;
    tf_list_remove(&publish->in_queue);
    tf_list_remove(&publish->in_waiting);
    tf_mqtt_early_end_turn(publish, 0);
    tf_mqtt_waiter_cancel(&publish->waiter);
    tf_mqtt_author_release(publish->author);
    tf_free(broker->mem, publish, publish->size);
}

tf_mqtt_publish *tf_mqtt_publish_queue_next(const tf_mqtt_publish_queue *queue, const tf_mqtt_publish *after)
{
    tf_list_node *next = after == NULL ? queue->publishes.head.next : after->in_queue.next;
    return next == &queue->publishes.head ? NULL : TF_CONTAINER(next, tf_mqtt_publish, in_queue);
}

static bool is_finished(const tf_mqtt_publish *publish)
{
    return publish->lane == NULL && !tf_list_has(&publish->in_waiting);
}

static tf_slice channel_of(const tf_mqtt_publish *publish)
{
    return publish->lane != NULL ? tf_mqtt_lane_name(publish->lane) : publish->channel;
}

/* Its channel is large and short of room, which can last for days. */
static bool waits_for_room(const tf_mqtt_publish *publish)
{
    const bool is_deliverable = tf_list_has(&publish->in_waiting) && publish->turn.earlier == NULL && !publish->is_will;
    if (is_finished(publish) || is_deliverable) {
        return false;
    }
    return tf_hub_sheds(publish->queue->tasks->broker->hub, channel_of(publish), charge_of(publish));
}

static bool is_refused(const tf_mqtt_publish *publish)
{
    return publish->lane != NULL && tf_mqtt_lane_has_failed(publish->lane) && !tf_list_has(&publish->in_waiting);
}

tf_mqtt_publish *tf_mqtt_publish_queue_due(const tf_mqtt_publish_queue *queue, const tf_mqtt_publish *after)
{
    tf_mqtt_publish *next = tf_mqtt_publish_queue_next(queue, after);
    while (next != NULL && !next->is_awaited && (waits_for_room(next) || is_refused(next))) {
        next = tf_mqtt_publish_queue_next(queue, next);
    }
    return next;
}

tf_mqtt_publish *tf_mqtt_publish_queue_finished(const tf_mqtt_publish_queue *queue, const tf_mqtt_publish *after)
{
    tf_mqtt_publish *next = tf_mqtt_publish_queue_due(queue, after);
    return next != NULL && is_finished(next) ? next : NULL;
}

static bool waits_elsewhere(const tf_mqtt_publish *publish, tf_slice channel)
{
    return !tf_slice_eq(channel_of(publish), channel) && waits_for_room(publish);
}

bool tf_mqtt_publish_follows_others(const tf_mqtt_publish *will)
{
    const tf_mqtt_publish *at = tf_mqtt_publish_queue_next(will->queue, NULL);
    while (at != will && (is_finished(at) || waits_elsewhere(at, channel_of(will)))) {
        at = tf_mqtt_publish_queue_next(will->queue, at);
    }
    return at != will;
}

/* -- receipts ------------------------------------------------------------------------------------------------------ */

static void on_receipt_committed(tf_mqtt_waiter *waiter, bool is_committed)
{
    (void)is_committed;
    wake(TF_CONTAINER(waiter, tf_mqtt_publish, waiter)->queue);
}

static bool put_receipt(tf_mqtt_publish *publish)
{
    tf_mqtt_broker *broker = publish->author->broker;
    const tf_mqtt_identity *identity = tf_mqtt_author_identity(publish->author);
    tf_mqtt_receipt receipt = {.id = publish->send.id,
                               .packet_id = publish->packet_id,
                               .digest = publish->digest,
                               .user = identity->user,
                               .client_id = identity->client_id,
                               .channel = tf_mqtt_lane_name(publish->lane),
                               .epoch = publish->lane->channel->epoch,
                               .head = publish->lane->channel->head};
    if (tf_mqtt_receipt_put(broker, &receipt) != TF_OK) {
        return false;
    }
    publish->needs_receipt = false;
    publish->has_receipt = true;
    tf_mqtt_records_wait(broker->records, &publish->waiter, TF_MQTT_UNTIL_COMMITTED, on_receipt_committed);
    return true;
}

/* Puts the receipts of all waiting publishes, so that they share a commit. False: the records take no more now. */
static bool put_receipts(tf_mqtt_lane *lane)
{
    for (tf_queued *at = tf_send_queue_waiting(&lane->sends); at != NULL; at = tf_send_queue_next(&lane->sends, at)) {
        tf_mqtt_publish *publish = publish_of(TF_CONTAINER(at, tf_mqtt_send, queued));
        if (publish->needs_receipt && !put_receipt(publish)) {
            return false;
        }
    }
    return true;
}

/* -- lanes --------------------------------------------------------------------------------------------------------- */

static void on_wake(tf_mqtt_lane *lane)
{
    wake(lane->owner);
}

static tf_err admit(tf_mqtt_lane *lane, tf_mqtt_send *send)
{
    tf_mqtt_publish *publish = publish_of(send);
    tf_mqtt_publish_queue *queue = lane->owner;
    uint64_t reloads = queue->tasks->broker->reloads;
    if (publish->reloads != reloads &&
        !tf_mqtt_author_may_publish(publish->author, tf_mqtt_lane_name(lane), publish->topic)) {
        return TF_ERR_USAGE;
    }
    publish->reloads = reloads;
    if (publish->needs_receipt || tf_mqtt_waiter_is_waiting(&publish->waiter)) {
        queue->lacks_receipts = !put_receipts(lane) || queue->lacks_receipts;
        return TF_ERR_AGAIN;
    }
    bool follows_others = publish->is_will && tf_mqtt_publish_follows_others(publish);
    return follows_others || tf_mqtt_early_holds(publish) ? TF_ERR_AGAIN : TF_OK;
}

static void on_finished(tf_mqtt_lane *lane, tf_mqtt_send *send, tf_refusal refusal)
{
    tf_mqtt_publish *publish = publish_of(send);
    tf_mqtt_counters *counters = &publish->author->broker->counters;
    publish->lane = NULL;
    wake(lane->owner);
    if (send->is_dry && refusal == TF_REFUSAL_NONE) {
        return;
    }
    bool was_delivered = tf_mqtt_early_finish(publish, lane, refusal == TF_REFUSAL_NONE);
    if (refusal != TF_REFUSAL_NONE) {
        publish->reason = refusal == TF_REFUSAL_FORBIDDEN ? TF_MQTT_NOT_AUTHORIZED : TF_MQTT_IMPLEMENTATION_ERROR;
        tf_mqtt_report_refusal(publish->author, publish->topic, tf_refusal_text(refusal));
    } else if (publish->is_will) {
        counters->wills_sent++;
    } else {
        counters->received++;
    }
    if (!publish->is_will && publish->packet_id == 0 && (was_delivered || refusal == TF_REFUSAL_NONE)) {
        tf_mqtt_publish_free(publish);
    }
}

static void report_delay(tf_mqtt_lane *lane)
{
    tf_mqtt_broker *broker = lane->author->broker;
    const tf_mqtt_identity *identity = tf_mqtt_author_identity(lane->author);
    broker->counters.publishes_delayed++;
    TF_MQTT_LOG(broker, TF_MQTT_LOG_WARN, "mqtt_publish_delayed", tf_mqtt_log_bytes("client", identity->client_id),
                tf_mqtt_log_bytes("user", identity->user), tf_mqtt_log_bytes("channel", tf_mqtt_lane_name(lane)),
                tf_mqtt_log_bytes("code", tf_refusal_code(lane->delay)),
                tf_mqtt_log_bytes("why", tf_refusal_message(lane->delay)));
}

/* Only the queue of unsaved publishes has several senders. */
static bool sends_as(const tf_mqtt_lane *lane, const tf_mqtt_author *author)
{
    return !tf_mqtt_publish_queue_is_unsaved(lane->owner) ||
           memcmp(&tf_mqtt_author_identity(lane->author)->id, &tf_mqtt_author_identity(author)->id,
                  sizeof(tf_node_id)) == 0;
}

static tf_mqtt_lane *lane_for(tf_mqtt_publish_queue *queue, tf_mqtt_author *author, tf_slice channel)
{
    static const tf_mqtt_lane_handlers handlers = {on_wake, admit, on_finished};
    for (tf_list_node *at = queue->lanes.head.next; at != &queue->lanes.head; at = at->next) {
        if (tf_slice_eq(tf_mqtt_lane_name(lane_at(at)), channel) && sends_as(lane_at(at), author)) {
            return lane_at(at);
        }
    }
    tf_mqtt_lane *lane = tf_mqtt_lane_new(author, channel, &handlers, queue);
    if (lane != NULL) {
        tf_list_append(&queue->lanes, &lane->in_owner);
        queue->bytes += ++queue->lane_count > LANES_KEPT ? LANE_BYTES : 0;
        queue->shared->memory += LANE_BYTES;
    }
    return lane;
}

static void free_lane(tf_mqtt_publish_queue *queue, tf_mqtt_lane *lane)
{
    queue->bytes -= queue->lane_count-- > LANES_KEPT ? LANE_BYTES : 0;
    queue->shared->memory -= LANE_BYTES;
    tf_mqtt_lane_free(lane);
}

/* A lane that has stored something goes to the back, so lanes take turns under a shared rate limit. */
static tf_time run_lane(tf_mqtt_publish_queue *queue, tf_mqtt_lane *lane)
{
    size_t in_flight = lane->sends.in_flight;
    tf_time deadline = tf_mqtt_lane_run(lane);
    if (lane->sends.in_flight > in_flight) {
        tf_list_remove(&lane->in_owner);
        tf_list_append(&queue->lanes, &lane->in_owner);
    }
    return deadline;
}

static tf_time tidy_lane(tf_mqtt_publish_queue *queue, tf_mqtt_lane *lane)
{
    tf_time deadline = tf_mqtt_early_give_up(queue, lane);
    if (lane->has_new_delay && lane->delay != TF_REFUSAL_NONE) {
        report_delay(lane);
    }
    lane->has_new_delay = false;
    bool is_idle = tf_list_is_empty(&queue->publishes) &&
                   (queue->tasks->broker->now >= queue->idle_at || queue->shared->memory > CROWDED);
    if (tf_mqtt_lane_is_empty(lane) && (is_idle || queue->lane_count > LANES_KEPT)) {
        free_lane(queue, lane);
    }
    return deadline;
}

/* -- the queue ----------------------------------------------------------------------------------------------------- */

static void set_stall(tf_mqtt_publish_queue *queue, tf_refusal stall)
{
    tf_mqtt_counters *counters = &queue->tasks->broker->counters;
    counters->stalled_clients -= queue->stall != TF_REFUSAL_NONE;
    counters->stalled_clients += stall != TF_REFUSAL_NONE;
    queue->stall = stall;
}

static tf_time slow_at(const tf_list *publishes, tf_time patience)
{
    tf_list_node *oldest = tf_list_first(publishes);
    return oldest == NULL ? TF_NEVER : TF_CONTAINER(oldest, tf_mqtt_publish, in_queue)->arrived + patience;
}

/* Returns the time at which to look again. */
static tf_time update_stall(tf_mqtt_publish_queue *queue)
{
    const tf_mqtt_broker *broker = queue->tasks->broker;
    tf_time due = tf_time_min(slow_at(&queue->publishes, SLOW), slow_at(&queue->delivered, TF_HUB_DEFER_MAX + SLOW));
    bool is_slow = broker->now >= due;
    tf_refusal stall = TF_REFUSAL_NONE;
    if (is_slow) {
        stall = tf_mqtt_records_are_full(broker->records) ? TF_REFUSAL_STORE_FULL : TF_REFUSAL_UNAVAILABLE;
    }
    for (tf_list_node *at = queue->lanes.head.next; at != &queue->lanes.head; at = at->next) {
        stall = lane_at(at)->delay != TF_REFUSAL_NONE ? lane_at(at)->delay : stall;
    }
    set_stall(queue, tf_mqtt_publish_queue_is_unsaved(queue) ? TF_REFUSAL_NONE : stall);
    if (due == TF_NEVER) {
        return queue->lane_count > 0 ? queue->idle_at : TF_NEVER;
    }
    return is_slow ? TF_NEVER : due;
}

tf_time tf_mqtt_publish_queue_run(tf_mqtt_publish_queue *queue)
{
    tf_time deadline = tf_mqtt_publish_queue_is_unsaved(queue) ? tf_mqtt_early_prune(queue) : TF_NEVER;
    tf_list_node *next = queue->lanes.head.next;
    queue->lacks_receipts = false;
    for (size_t left = queue->lane_count; left > 0; left--) {
        tf_mqtt_lane *lane = lane_at(next);
        next = next->next;
        deadline = tf_time_min(deadline, run_lane(queue, lane));
    }
    deadline = tf_time_min(deadline, tf_mqtt_early_deliver(queue));
    for (next = queue->lanes.head.next; next != &queue->lanes.head;) {
        tf_mqtt_lane *lane = lane_at(next);
        next = next->next;
        deadline = tf_time_min(deadline, tidy_lane(queue, lane));
    }
    if (tf_mqtt_publish_queue_finished(queue, NULL) != NULL) { /* it was behind one that is delivered now */
        wake(queue);
    }
    if (queue->lacks_receipts) {
        deadline = tf_time_min(deadline, queue->tasks->broker->now + RECEIPT_RETRY);
    }
    return tf_time_min(deadline, update_stall(queue));
}

tf_mqtt_publish *tf_mqtt_publish_queue_add(tf_mqtt_publish_queue *queue, const tf_mqtt_publication *publication,
                                           const tf_mqtt_placement *placement)
{
    tf_mqtt_broker *broker = queue->tasks->broker;
    const tf_mqtt_target *target = &placement->target;
    const tf_mqtt_feed *feed = publication->qos == 0 ? tf_mqtt_early_feed(broker, publication, target) : NULL;
    bool is_dry = feed != NULL && (!tf_mqtt_is_stored(publication, target) ||
                                   tf_mqtt_early_gives_way(broker, publication, tf_mqtt_feed_name(feed)));
    bool needs_lane = !is_dry || (tf_mqtt_early_is_paced(broker) && !publication->is_will);
    tf_mqtt_lane *lane = needs_lane ? lane_for(queue, publication->author, tf_mqtt_target_channel(target)) : NULL;
    if (needs_lane && lane == NULL) {
        return NULL;
    }
    tf_mqtt_publish *publish =
        append(queue, feed == NULL ? tf_slice_of(NULL, 0) : tf_mqtt_feed_name(feed), publication->topic,
               tf_slice_of(placement->meta, placement->meta_len), publication->body);
    if (publish == NULL) {
        return NULL;
    }
    if (!tf_mqtt_early_take_turn(publish)) {
        tf_mqtt_publish_free(publish);
        return NULL;
    }
    publish->lane = lane;
    publish->author = tf_mqtt_author_hold(publication->author);
    publish->is_will = publication->is_will;
    publish->send.expires_ms =
        (uint64_t)tf_mqtt_expires_ms(publication->properties, broker->wall_ms - tf_hub_stepped(broker->hub));
    publish->send.is_qos0 = publication->qos == 0 && !is_dry;
    publish->send.is_dry = is_dry;
    publish->stores_qos0 = target->stores_qos0;
    publish->send.may_defer = feed != NULL && !publish->is_will;
    broker->storing += publish->send.is_qos0 && !publish->is_will;
    if (feed != NULL) {
        publish->follows = tf_mqtt_feed_end(feed);
        tf_list_append(&queue->waiting, &publish->in_waiting);
    }
    if (lane != NULL) {
        tf_mqtt_lane_add(lane, &publish->send);
    }
    wake(queue);
    return publish;
}

bool tf_mqtt_publish_queue_add_unsaved(const tf_mqtt_publish *from, const tf_mqtt_lane *lane)
{
    tf_mqtt_publish_queues *shared = from->queue->shared;
    tf_mqtt_publish_queue *queue = shared->unsaved;
    const size_t before = shared->unsaved_memory;
    tf_mqtt_lane *own = before < UNSAVED_MAX ? lane_for(queue, lane->author, tf_mqtt_lane_name(lane)) : NULL;
    tf_mqtt_publish *publish =
        own == NULL ? NULL : append(queue, from->channel, from->topic, from->send.meta, from->send.body);
    if (publish == NULL) {
        return false;
    }
    publish->lane = own;
    publish->author = tf_mqtt_author_hold(from->author);
    publish->reloads = from->reloads;
    publish->is_delivered = true;
    publish->send.id = from->send.id;
    publish->send.expires_ms = from->send.expires_ms;
    publish->send.is_qos0 = true;
    publish->send.is_doubtful = from->send.is_doubtful || from->send.queued.is_in_flight;
    queue->tasks->broker->storing++;
    tf_list_remove(&publish->in_queue);
    tf_list_append(&queue->delivered, &publish->in_queue);
    tf_mqtt_lane_add(own, &publish->send);
    shared->unsaved_memory += publish->size;
    if (before == 0 || before / UNSAVED_STEP != shared->unsaved_memory / UNSAVED_STEP) {
        wake(queue);
    }
    return true;
}

tf_mqtt_publish *tf_mqtt_publish_queue_add_answer(tf_mqtt_publish_queue *queue, uint8_t reason)
{
    const tf_slice none = {NULL, 0};
    tf_mqtt_publish *publish = append(queue, none, none, none, none);
    if (publish != NULL) {
        publish->reason = reason;
        wake(queue);
    }
    return publish;
}

void tf_mqtt_publish_queue_init(tf_mqtt_publish_queue *queue, tf_mqtt_tasks *tasks, tf_mqtt_task *task,
                                tf_mqtt_publish_queues *shared)
{
    *queue = (tf_mqtt_publish_queue){.tasks = tasks, .task = task, .shared = shared};
    tf_list_init(&queue->waiting);
    tf_list_init(&queue->delivered);
    tf_list_init(&queue->publishes);
    tf_list_init(&queue->lanes);
}

void tf_mqtt_publish_queue_clear(tf_mqtt_publish_queue *queue)
{
    tf_mqtt_early_abandon(queue);
    while (queue->lane_count > 0) {
        free_lane(queue, lane_at(queue->lanes.head.next));
    }
    for (tf_mqtt_publish *publish; (publish = tf_mqtt_publish_queue_next(queue, NULL)) != NULL;) {
        tf_mqtt_publish_free(publish);
    }
    for (tf_list_node *node; (node = tf_list_first(&queue->delivered)) != NULL;) {
        tf_mqtt_publish_free(TF_CONTAINER(node, tf_mqtt_publish, in_queue));
    }
    set_stall(queue, TF_REFUSAL_NONE);
}
