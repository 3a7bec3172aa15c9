#include "node/mqtt/bridge/push.h"

#include <inttypes.h>
#include <stdlib.h>

#include "node/base/follower.h"
#include "node/mqtt/bridge/problem.h"
#include "node/mqtt/codec/topic.h"
#include "node/mqtt/message.h"
#include "node/runtime/local_inbox.h"
#include "node/sys/edge_mem.h"

#define RELOAD_AFTER (2 * TF_SECOND)    /* when there was no memory for a lane */
#define CONFIRM_SKIPPED_AFTER TF_SECOND /* messages that do not match are not worth a commit each */
#define STALL_CHECK_EVERY TF_SECOND

/* Nobody's key, so that the cursors survive a new key and a copy of the store. */
const tf_node_id tf_mqtt_push_cursor_owner = {"twofold MQTT broker bridges"};

typedef enum lane_state {
    LANE_CLOSED, /* it is opened when the channel exists, from `retry_at` on */
    LANE_OPEN,
    LANE_CLOSING /* it reads no more, and closes when its queue is empty */
} lane_state;

/* One source channel. */
typedef struct lane {
    tf_list_node in_push;
    lane_state state;
    bool is_wanted;     /* by the routes; then `route` is its index */
    bool skips_history; /* until it has subscribed, or found the channel missing */
    size_t route;
    uint64_t number; /* of the channel in the store */
    tf_local_channel *local;
    tf_inbox inbox;
    tf_mqtt_queue queue;
    tf_time retry_at;
    tf_time confirm_at; /* TF_NEVER: the cursor is up to date */
    tf_follower progress;
    tf_mqtt_problem at_broker;
    tf_mqtt_problem at_store;
    char name[TF_CHANNEL_NAME_MAX + 1];
} lane;

struct tf_mqtt_push {
    const tf_mqtt_bridge_context *context;
    tf_mqtt_outflow *outflow;
    tf_list lanes;
    tf_list ready; /* unused, because each run looks at every lane */
    uint64_t scanned;
    uint64_t mark;
    bool needs_lanes;
    bool is_draining;
    tf_bridge_counts counts;
    tf_mqtt_message_room room;
    uint8_t parts[TF_MQTT_BRIDGE_FILTER_MAX + TF_MQTT_SHOWN_TOPIC_MAX + TF_META_MAX + 64];
};

static lane *next_lane(const tf_mqtt_push *push, const lane *after)
{
    tf_list_node *at = after == NULL ? push->lanes.head.next : after->in_push.next;
    return at == &push->lanes.head ? NULL : TF_CONTAINER(at, lane, in_push);
}

static bool is_code(tf_slice code, const char *name)
{
    return tf_slice_eq(code, tf_slice_str(name));
}

static bool is_empty(const lane *l)
{
    uint64_t seq = 0;
    return !tf_mqtt_queue_oldest(&l->queue, &seq);
}

static tf_err find_source(const tf_mqtt_push *push, const lane *l, tf_store_channel *out)
{
    const tf_store *store = push->context->view.store;
    return store->table->channel_find(store->ctx, tf_slice_str(l->name), out);
}

/* -- lanes --------------------------------------------------------------------------------------------------------- */

static void close_lane(tf_mqtt_push *push, lane *l)
{
    tf_local_free(l->local);
    tf_list_remove(&l->inbox.in_ready);
    tf_inbox_init(&l->inbox, &push->ready, l);
    l->local = NULL;
    l->state = LANE_CLOSED;
    tf_follower_closed(&l->progress);
    l->confirm_at = TF_NEVER;
}

static void free_lane(tf_mqtt_push *push, lane *l)
{
    close_lane(push, l);
    tf_mqtt_queue_remove(push->outflow, &l->queue);
    tf_list_remove(&l->in_push);
    free(l);
}

static void fail(const tf_mqtt_push *push, lane *l, tf_time now, tf_slice code, tf_slice text)
{
    char reason[TF_WHY_MAX];
    (void)tf_why(reason, "%.*s", (int)text.len, (const char *)text.data);
    tf_mqtt_problem_set(&l->at_store, push->context, l->name, code, reason);
    l->state = LANE_CLOSING;
    l->retry_at = now + tf_follower_pause(&l->progress, push->context->view.instance ^ now);
}

static void fail_here(const tf_mqtt_push *push, lane *l, tf_time now, tf_err err)
{
    fail(push, l, now, tf_slice_str("unavailable"), tf_slice_str(tf_err_text(err)));
}

/* With start = new it creates a missing channel, so that a cursor marks the start for the next run too. */
static void open_lane(tf_mqtt_push *push, lane *l, tf_time now)
{
    const tf_mqtt_bridge_context *context = push->context;
    tf_store_channel stored;
    tf_err err = find_source(push, l, &stored);
    l->retry_at = TF_NEVER;
    const bool creates = err == TF_ERR_CLOSED && l->skips_history;
    if (creates) {
        l->skips_history = false;
        stored.number = 0;
        err = TF_OK;
    } else if (err == TF_ERR_CLOSED) {
        tf_mqtt_problem_clear(&l->at_store, context, l->name);
        return;
    }
    char cursor[TF_CURSOR_NAME_MAX + 1];
    (void)snprintf(cursor, sizeof(cursor), "bridge:%s", context->settings->name);
    l->state = LANE_OPEN;
    if (err == TF_OK) {
        if (l->number != stored.number) {
            l->progress = (tf_follower){0};
        }
        l->number = stored.number;
        err = tf_local_open_as(context->host->node, tf_slice_str(l->name), &tf_mqtt_push_cursor_owner, !creates,
                               &l->local);
    }
    if (err == TF_OK) {
        tf_local_set_inbox(l->local, &l->inbox);
        err = tf_local_subscribe_durable(l->local, l->skips_history ? TF_START_NEW : TF_START_FIRST, 0,
                                         tf_slice_str(cursor));
    }
    if (err != TF_OK) {
        fail_here(push, l, now, err);
    }
}

static bool can_match(const tf_mqtt_bridge_context *context, size_t route)
{
    const tf_mqtt_bridge_settings *settings = context->settings;
    bool can = false;
    for (size_t i = 0; !can && i < settings->rule_counts[TF_BRIDGE_PUSH]; i++) {
        can = tf_mqtt_routes_can_match(context->routes, route, tf_slice_str(settings->rules[TF_BRIDGE_PUSH][i].filter));
    }
    return can;
}

static lane *lane_for(tf_mqtt_push *push, tf_slice name)
{
    lane *l = NULL;
    while ((l = next_lane(push, l)) != NULL && !tf_slice_eq(name, tf_slice_str(l->name))) {
    }
    if (l == NULL && (l = calloc(1, sizeof(*l))) != NULL) {
        memcpy(l->name, name.data, name.len);
        l->skips_history = push->context->settings->starts_new;
        l->confirm_at = TF_NEVER;
        tf_inbox_init(&l->inbox, &push->ready, l);
        tf_mqtt_queue_add(push->outflow, &l->queue);
        tf_list_append(&push->lanes, &l->in_push);
    }
    return l;
}

void tf_mqtt_push_reload(tf_mqtt_push *push)
{
    const tf_mqtt_bridge_context *context = push->context;
    for (lane *l = NULL; (l = next_lane(push, l)) != NULL;) {
        l->is_wanted = false;
    }
    push->needs_lanes = false;
    for (size_t route = 0; route < tf_mqtt_routes_channel_count(context->routes); route++) {
        if (!can_match(context, route)) {
            continue;
        }
        tf_slice name = tf_mqtt_routes_channel(context->routes, route);
        lane *l = lane_for(push, name);
        push->needs_lanes = push->needs_lanes || l == NULL;
        if (l != NULL) {
            l->is_wanted = true;
            l->route = route;
            l->queue.priority = tf_hub_traffic_of(context->view.hub, name).priority;
        }
    }
}

tf_mqtt_push *tf_mqtt_push_new(const tf_mqtt_bridge_context *context, tf_mqtt_outflow *outflow)
{
    tf_mqtt_push *push = calloc(1, sizeof(*push));
    if (push != NULL) {
        push->context = context;
        push->outflow = outflow;
        push->mark = tf_mqtt_bridge_mark(context);
        tf_list_init(&push->lanes);
        tf_list_init(&push->ready);
        tf_mqtt_push_reload(push);
    }
    return push;
}

void tf_mqtt_push_free(tf_mqtt_push *push)
{
    if (push == NULL) {
        return;
    }
    for (lane *l = next_lane(push, NULL), *next = NULL; l != NULL; l = next) {
        next = next_lane(push, l);
        free_lane(push, l);
    }
    free(push);
}

/* -- reading ------------------------------------------------------------------------------------------------------- */

static void count_lost(tf_mqtt_push *push, const lane *l, uint64_t count, tf_slice cause)
{
    push->counts.lost += count;
    TF_MQTT_BRIDGE_LOG(push->context, TF_LOG_WARN, "bridge_lost", tf_log_str("source", l->name),
                       tf_log_uint("messages", count), tf_log_bytes("reason", cause));
}

static const tf_mqtt_bridge_rule *rule_for(const tf_mqtt_bridge_settings *settings, tf_slice topic)
{
    if (tf_mqtt_filter_matches(tf_slice_str("$SYS/#"), topic)) {
        return NULL;
    }
    for (size_t i = 0; i < settings->rule_counts[TF_BRIDGE_PUSH]; i++) {
        if (tf_mqtt_filter_matches(tf_slice_str(settings->rules[TF_BRIDGE_PUSH][i].filter), topic)) {
            return &settings->rules[TF_BRIDGE_PUSH][i];
        }
    }
    return NULL;
}

static bool was_pulled(const tf_mqtt_push *push, const tf_node_event *message)
{
    uint64_t instance = 0;
    uint64_t counter = 0;
    return tf_client_id_split(message->client_id, &instance, &counter) && instance == push->mark;
}

static tf_err take_message(tf_mqtt_push *push, lane *l, const tf_node_event *event)
{
    const tf_mqtt_bridge_context *context = push->context;
    const tf_activity activity = {.seq = event->seq,
                                  .sender = event->sender,
                                  .client_id = event->client_id,
                                  .timestamp_ms = (uint64_t)event->timestamp_ms,
                                  .body = event->body,
                                  .meta = event->meta,
                                  .expires_ms = (uint64_t)event->expires_ms};
    tf_mqtt_message message;
    const char *problem = tf_mqtt_message_read(context->routes, l->route, &activity, &push->room, &message);
    if (problem != NULL) {
        push->counts.lost += !was_pulled(push, event);
        TF_MQTT_BRIDGE_LOG(context, TF_LOG_WARN, "bridge_undeliverable", tf_log_str("source", l->name),
                           tf_log_uint("seq", event->seq), tf_log_str("reason", problem));
        return TF_OK;
    }
    const tf_mqtt_bridge_rule *rule = rule_for(context->settings, message.topic);
    if (rule == NULL || was_pulled(push, event)) {
        return TF_OK;
    }
    tf_writer w;
    tf_wr_init(&w, push->parts, sizeof(push->parts));
    tf_wr_bytes(&w, tf_slice_str(rule->prefix));
    tf_wr_bytes(&w, message.topic);
    size_t topic_len = tf_wr_len(&w);
    tf_wr_bytes(&w, message.properties);
    tf_mqtt_message_write_time(&message, &w);
    TF_ASSERT(tf_wr_ok(&w));
    tf_mqtt_outgoing outgoing = {.seq = message.seq,
                                 .expires_ms = message.expires_ms,
                                 .qos = message.qos,
                                 .retain = message.retain,
                                 .topic = tf_slice_of(push->parts, topic_len),
                                 .properties = tf_slice_of(push->parts + topic_len, tf_wr_len(&w) - topic_len),
                                 .payload = message.body};
    return tf_mqtt_queue_put(push->outflow, &l->queue, &outgoing);
}

/* False: the event has to wait. */
static bool take_gap(tf_mqtt_push *push, lane *l, const tf_node_event *gap)
{
    if (is_code(gap->code, "epoch")) {
        if (!is_empty(l)) {
            return false;
        }
        tf_follower_rewind(&l->progress, gap->seq);
        l->confirm_at = TF_NEVER;
        return true;
    }
    uint64_t skipped = tf_follower_skip(&l->progress, gap->first, gap->seq);
    if (is_code(gap->code, "expired")) {
        push->counts.expired += skipped;
    } else if (skipped > 0) {
        count_lost(push, l, skipped, gap->code);
    }
    return true;
}

/* False: the event has to wait. */
static bool take_event(tf_mqtt_push *push, lane *l, tf_time now, const tf_node_event *event)
{
    if (event->type == TF_EVENT_GAP) {
        return take_gap(push, l, event);
    }
    if (event->type == TF_EVENT_ACTIVITY) {
        tf_err err = tf_mqtt_queue_has_room(&l->queue) ? take_message(push, l, event) : TF_ERR_AGAIN;
        if (err == TF_ERR_NOMEM) {
            fail_here(push, l, now, err);
        } else if (err == TF_OK) {
            tf_follower_took(&l->progress, event->seq);
        }
        return err == TF_OK;
    }
    if (event->type == TF_EVENT_SUBSCRIBED) {
        tf_store_channel stored;
        if (l->number == 0 && find_source(push, l, &stored) == TF_OK) {
            l->number = stored.number;
        }
        l->skips_history = false;
        tf_follower_subscribed(&l->progress, event->seq, event->head);
        tf_mqtt_problem_clear(&l->at_store, push->context, l->name);
    } else if (event->type == TF_EVENT_ENDED || event->type == TF_EVENT_CHANNEL_REFUSED) {
        l->state = LANE_CLOSING;
        l->retry_at = now;
        if (!is_code(event->code, "deleted")) {
            fail(push, l, now, event->code, event->text);
        }
    }
    return true;
}

/* -- progress ------------------------------------------------------------------------------------------------------ */

static void describe_stall(const tf_mqtt_push *push, lane *l)
{
    static const char *const texts[][2] = {
        [TF_MQTT_STALL_REFUSED] = {"refused", "the broker refuses it"},
        [TF_MQTT_STALL_TOO_LARGE] = {"message_too_large", "it exceeds the broker's Maximum Packet Size"},
        [TF_MQTT_STALL_CLOSES] = {"disconnects", "the connection ends each time it is sent"}};
    const tf_mqtt_queue *queue = &l->queue;
    if (queue->stall == TF_MQTT_STALL_NONE) {
        tf_mqtt_problem_clear(&l->at_broker, push->context, l->name);
        return;
    }
    char reason[TF_WHY_MAX];
    (void)tf_why(reason, "seq %" PRIu64 ", topic %s: %s", queue->stalled_on->seq,
                 tf_quote(queue->stalled_on->topic).text, texts[queue->stall][1]);
    tf_mqtt_cause_append(&queue->cause, reason);
    tf_mqtt_problem_set(&l->at_broker, push->context, l->name, tf_slice_str(texts[queue->stall][0]), reason);
}

/* Trimming or deleting the channel is how an operator gets past a message. */
static void discard_removed(tf_mqtt_push *push, lane *l)
{
    tf_store_channel stored;
    tf_err err = find_source(push, l, &stored);
    if (err == TF_ERR_CLOSED || (err == TF_OK && stored.number != l->number)) {
        tf_mqtt_queue_discard(push->outflow, &l->queue, UINT64_MAX);
        l->state = LANE_CLOSING;
        l->retry_at = 0;
    } else if (err == TF_OK) {
        tf_mqtt_queue_discard(push->outflow, &l->queue, stored.first);
    }
}

/* True: it has asked the hub. */
static bool confirm(tf_mqtt_push *push, lane *l, tf_time now)
{
    tf_mqtt_queue *queue = &l->queue;
    bool is_urgent = queue->delivered > 0 || push->is_draining;
    if (queue->discarded > 0) {
        count_lost(push, l, queue->discarded, tf_slice_str("removed"));
    }
    push->counts.sent += queue->delivered;
    push->counts.expired += queue->expired;
    queue->delivered = queue->expired = queue->discarded = 0;
    uint64_t oldest = TF_FOLLOWER_NONE;
    (void)tf_mqtt_queue_oldest(queue, &oldest);
    if (tf_follower_advance(&l->progress, oldest)) {
        tf_follower_recovered(&l->progress);
        l->confirm_at = tf_time_min(l->confirm_at, now + CONFIRM_SKIPPED_AFTER);
    }
    if (l->confirm_at == TF_NEVER || (!is_urgent && now < l->confirm_at)) {
        return false;
    }
    l->confirm_at = TF_NEVER;
    return tf_local_confirm(l->local, l->progress.done - 1) == TF_OK; /* a failure only causes resends */
}

static bool run_lane(tf_mqtt_push *push, lane *l, tf_time now)
{
    bool has_worked = false;
    if (!l->is_wanted) {
        l->state = LANE_CLOSING;
        l->retry_at = 0;
    } else if (l->state == LANE_CLOSED && now >= l->retry_at) {
        open_lane(push, l, now);
        has_worked = true;
    }
    if (l->queue.stall != TF_MQTT_STALL_NONE) {
        discard_removed(push, l);
    }
    for (const tf_node_event *event;
         l->state == LANE_OPEN && (event = tf_local_peek(l->local)) != NULL && take_event(push, l, now, event);) {
        tf_local_pop(l->local);
        has_worked = true;
    }
    has_worked = confirm(push, l, now) || has_worked;
    describe_stall(push, l);
    if (l->state == LANE_CLOSING && is_empty(l) && (l->local == NULL || !tf_local_is_busy(l->local))) {
        close_lane(push, l);
        has_worked = true;
    }
    return has_worked;
}

/* The store numbers its channels in the order of their creation. */
static bool has_new_channels(tf_mqtt_push *push)
{
    const tf_store *store = push->context->view.store;
    uint64_t before = push->scanned;
    for (tf_store_channel stored; store->table->channel_next(store->ctx, &push->scanned, &stored);) {
    }
    return push->scanned != before;
}

bool tf_mqtt_push_run(tf_mqtt_push *push, tf_time now, tf_time *deadline)
{
    bool has_worked = false;
    bool has_news = has_new_channels(push);
    if (push->needs_lanes) {
        tf_mqtt_push_reload(push);
        *deadline = tf_time_min(*deadline, now + RELOAD_AFTER);
    }
    for (lane *l = next_lane(push, NULL), *next = NULL; l != NULL; l = next) {
        next = next_lane(push, l);
        l->retry_at = has_news && l->retry_at == TF_NEVER ? now : l->retry_at;
        has_worked = run_lane(push, l, now) || has_worked;
        *deadline = tf_time_min(*deadline, l->state == LANE_CLOSED ? l->retry_at : l->confirm_at);
        *deadline = tf_time_min(*deadline, l->queue.stall != TF_MQTT_STALL_NONE ? now + STALL_CHECK_EVERY : TF_NEVER);
        if (!l->is_wanted && l->state == LANE_CLOSED) {
            free_lane(push, l);
        }
    }
    return has_worked;
}

void tf_mqtt_push_drain(tf_mqtt_push *push)
{
    push->is_draining = true;
}

bool tf_mqtt_push_is_busy(const tf_mqtt_push *push)
{
    const lane *l = NULL;
    while ((l = next_lane(push, l)) != NULL && (l->local == NULL || !tf_local_is_busy(l->local))) {
    }
    return l != NULL;
}

/* -- status -------------------------------------------------------------------------------------------------------- */

static const tf_mqtt_problem *problem_of(const lane *l)
{
    return tf_mqtt_problem_is_set(&l->at_broker) ? &l->at_broker : &l->at_store;
}

bool tf_mqtt_push_next_channel(const tf_mqtt_push *push, const void **position, tf_bridge_channel *out)
{
    tf_store_channel stored;
    const lane *l = *position;
    while ((l = next_lane(push, l)) != NULL && find_source(push, l, &stored) != TF_OK) {
    }
    if (l == NULL) {
        return false;
    }
    *out = (tf_bridge_channel){.direction = TF_BRIDGE_PUSH,
                               .state = tf_mqtt_problem_is_set(problem_of(l)) ? TF_BRIDGE_STALLED : TF_BRIDGE_RUNNING,
                               .source = l->name,
                               .target = push->context->settings->uri,
                               .code = problem_of(l)->code,
                               .reason = problem_of(l)->reason,
                               .backlog = tf_follower_backlog(&l->progress, stored.first, stored.head + 1)};
    *position = l;
    return true;
}

void tf_mqtt_push_report(const tf_mqtt_push *push, tf_bridge_status *status)
{
    status->counts[TF_BRIDGE_PUSH] = push->counts;
    tf_bridge_channel channel;
    for (const void *position = NULL; tf_mqtt_push_next_channel(push, &position, &channel); status->channels++) {
        status->counts[TF_BRIDGE_PUSH].backlog += channel.backlog;
        tf_mqtt_problem_report(problem_of(position), channel.source, status);
    }
}
