#include "node/mqtt/bridge/push.h"

#include <stdlib.h>

#include "node/base/copy_id.h"
#include "node/base/follower.h"
#include "node/hub/hub_defer.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_room.h"
#include "node/hub/hub_table.h"
#include "node/hub/lazy_cursor.h"
#include "node/hub/readers.h"
#include "node/mqtt/bridge/problem.h"
#include "node/mqtt/bridge/values.h"
#include "node/mqtt/codec/topic.h"
#include "node/mqtt/topics/eras.h"
#include "node/runtime/local_inbox.h"
#include "node/sys/edge_mem.h"
#include "proto/amounts.h"

#define RELOAD_AFTER (2 * TF_SECOND)         /* when there was no memory for a lane */
#define CONFIRM_AFTER (3 * TF_HUB_DEFER_MAX) /* under steady traffic, another commit has taken the cursor along */
#define CONFIRM_BUSY_AFTER (10 * TF_MS)      /* a commit for each ack would slow down a backlog */
#define CONFIRM_SHARED_EVERY (TF_MQTT_UNSAVED_MAX / 3) /* so sending continues during the commit */
#define STALL_CHECK_EVERY TF_SECOND
#define SAVE_AGAIN_AFTER TF_SECOND
#define VALUES_POLL (100 * TF_MS)        /* nothing announces that the listener has caught up */
#define QUOTA_IS_A_STALL (2 * TF_SECOND) /* a quota by the second has been renewed by then */
#define VALUES_QUEUED ((size_t)16 << 10) /* half of a queue's room, so that new messages still get in */
#define TOPICS_CHANGED "topics_changed"

typedef enum lane_state {
    LANE_CLOSED, /* it is opened when the channel exists, from `retry_at` on */
    LANE_OPEN,
    LANE_CLOSING /* it reads no more, and closes when its queue is empty */
} lane_state;

/* One source channel. */
typedef struct lane {
    tf_mqtt_push *push;
    tf_list_node in_push;
    lane_state state;
    bool is_wanted; /* by the routes; then `route` is its index */
    bool has_rule;  /* a current one can match its topics, */
    bool had_rule;  /* or a removed one */
    bool keeps_unread;
    bool lacks_section; /* the rules can match only under earlier [topic] sections */
    bool skips_history; /* until it has subscribed, or found the channel missing */
    bool needs_values;  /* a search for its retained messages has to start */
    size_t route;
    uint64_t gap_end;       /* of a gap that the cursor has yet to pass; 0: none */
    uint64_t trimmed_to;    /* by an operator, to get past a refused message */
    uint64_t values_seq;    /* under which the last retained message was queued again; 0: none */
    tf_mqtt_values *values; /* NULL: no search is running */
    uint64_t number;        /* of the channel in the store */
    uint64_t epoch;         /* of `progress` */
    tf_local_channel *local;
    tf_carrier carrier;
    tf_lazy_cursor cursor;
    tf_inbox inbox;
    tf_mqtt_queue queue;
    tf_time retry_at;
    tf_time confirm_at; /* TF_NEVER: the cursor is up to date */
    tf_time save_at;
    uint64_t unconfirmed; /* messages that were delivered since the last confirmation */
    tf_follower progress;
    tf_mqtt_problem at_broker;
    tf_mqtt_problem at_store;
    char name[TF_CHANNEL_NAME_MAX + 1];
} lane;

struct tf_mqtt_push {
    const tf_mqtt_bridge_context *context;
    tf_mqtt_outflow *outflow;
    tf_mqtt_ledger *ledger;
    tf_list lanes;
    tf_list ready; /* unused, because each run looks at every lane */
    uint64_t scanned;
    uint64_t value_rules; /* whose retained messages are being sent again */
    tf_time values_at;
    bool has_gap;
    bool needs_lanes;
    bool is_online;
    bool is_draining;
    char cursor_name[TF_CURSOR_NAME_MAX + 1];
    tf_bridge_counts counts;
    tf_mqtt_message_room room;
    uint8_t parts[TF_MQTT_BRIDGE_PARTS_MAX];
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

static bool is_missing(const lane *l)
{
    return l->state == LANE_CLOSED && l->retry_at == TF_NEVER;
}

/* Messages from `seq` on may have been published under a rule that has since been removed. */
static bool predates_removal(const lane *l, uint64_t seq)
{
    return l->had_rule && !is_missing(l) && (!l->progress.is_subscribed || seq < l->progress.known);
}

/* Without a rule, its cursor stays for the rule's return. It only protects its backlog during an outage, and reads it
 * if it would otherwise be deleted unreported. */
static bool is_obsolete(const tf_mqtt_push *push, const lane *l)
{
    if (l->has_rule) {
        return false;
    }
    const bool has_room = tf_hub_shortage_reason(push->context->view.hub)[0] == '\0';
    return !predates_removal(l, l->progress.read) || (push->is_online && has_room);
}

static tf_err find_source(const tf_mqtt_push *push, const lane *l, tf_store_channel *out)
{
    const tf_store *store = push->context->view.store;
    return store->table->channel_find(store->ctx, tf_slice_str(l->name), out);
}

/* -- lanes --------------------------------------------------------------------------------------------------------- */

static bool can_send(const tf_carrier *carrier)
{
    const lane *l = TF_CONST_CONTAINER(carrier, lane, carrier);
    return l->push->is_online && l->is_wanted && l->queue.stall == TF_MQTT_STALL_NONE;
}

static bool carries(const tf_carrier *carrier, const tf_activity *activity)
{
    const lane *l = TF_CONST_CONTAINER(carrier, lane, carrier);
    const tf_mqtt_bridge_context *context = l->push->context;
    tf_mqtt_message message;
    return !tf_mqtt_bridge_has_pulled(context, &(tf_node_event){.client_id = activity->client_id}) &&
           tf_mqtt_message_read(context->routes, l->route, activity, &l->push->room, &message) == NULL &&
           tf_mqtt_bridge_rule_for(context->settings, TF_BRIDGE_PUSH, message.topic) != NULL;
}

static void restart_values(lane *l)
{
    l->needs_values = l->needs_values || l->values != NULL;
    tf_mqtt_values_free(l->values);
    l->values = NULL;
    l->values_seq = 0;
}

static void close_lane(tf_mqtt_push *push, lane *l)
{
    restart_values(l);
    tf_local_free(l->local);
    tf_list_remove(&l->cursor.in_hub);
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
        l->needs_values = false;
        tf_mqtt_problem_clear(&l->at_store, context, l->name);
        return;
    }
    l->state = LANE_OPEN;
    if (err == TF_OK) {
        if (l->number != stored.number) {
            l->progress = (tf_follower){0};
            l->gap_end = l->trimmed_to = 0;
        }
        l->number = stored.number;
        err = tf_local_open_as(context->host->node, tf_slice_str(l->name), &tf_broker_push_owner, !creates, &l->local);
    }
    if (err == TF_OK) {
        tf_local_set_inbox(l->local, &l->inbox);
        tf_local_set_carrier(l->local, &l->carrier);
        err = tf_local_subscribe_durable(l->local, l->skips_history ? TF_START_NEW : TF_START_FIRST, 0,
                                         tf_slice_str(push->cursor_name));
    }
    if (err != TF_OK) {
        fail_here(push, l, now, err);
    }
}

tf_mqtt_reach tf_mqtt_push_reach(const tf_mqtt_bridge_settings *settings, const tf_mqtt_routes *routes, size_t route)
{
    const tf_mqtt_bridge_rule *rules = settings->rules[TF_BRIDGE_PUSH];
    tf_mqtt_reach best = TF_MQTT_REACH_NEVER;
    for (size_t i = 0; i < settings->rule_counts[TF_BRIDGE_PUSH]; i++) {
        const tf_mqtt_reach reach = tf_mqtt_routes_reach(routes, route, tf_slice_str(rules[i].filter));
        best = reach > best ? reach : best;
    }
    return best;
}

static bool could_match(const tf_mqtt_push *push, size_t route)
{
    const tf_mqtt_bridge_rule *rule = NULL;
    bool could = false;
    for (size_t i = 0; !could && (rule = tf_mqtt_ledger_removed_rule(push->ledger, i)) != NULL; i++) {
        could = tf_mqtt_routes_can_match(push->context->routes, route, tf_slice_str(rule->filter));
    }
    return could;
}

static lane *lane_for(tf_mqtt_push *push, tf_slice name)
{
    lane *l = NULL;
    while ((l = next_lane(push, l)) != NULL && !tf_slice_eq(name, tf_slice_str(l->name))) {
    }
    if (l == NULL && (l = calloc(1, sizeof(*l))) != NULL) {
        memcpy(l->name, name.data, name.len);
        l->push = push;
        l->carrier = (tf_carrier){.can_send = can_send, .carries = carries};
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
        if (strcmp(l->at_store.code, TOPICS_CHANGED) == 0) {
            tf_mqtt_problem_clear(&l->at_store, context, l->name);
        }
    }
    push->needs_lanes = false;
    for (size_t route = 0; route < tf_mqtt_routes_channel_count(context->routes); route++) {
        const tf_mqtt_reach reach = tf_mqtt_push_reach(context->settings, context->routes, route);
        const bool has_rule = reach != TF_MQTT_REACH_NEVER;
        const bool had_rule = could_match(push, route);
        if (!has_rule && !had_rule) {
            continue;
        }
        tf_slice name = tf_mqtt_routes_channel(context->routes, route);
        lane *l = lane_for(push, name);
        push->needs_lanes = push->needs_lanes || l == NULL;
        if (l != NULL) {
            l->is_wanted = true;
            l->has_rule = has_rule;
            l->had_rule = had_rule;
            l->keeps_unread = tf_mqtt_keeps_unread(context->view.hub, name);
            l->lacks_section = reach != TF_MQTT_REACH_NOW;
            l->route = route;
            l->queue.priority = tf_hub_traffic_of(context->view.hub, name).priority;
        }
    }
}

tf_mqtt_push *tf_mqtt_push_new(const tf_mqtt_bridge_context *context, tf_mqtt_outflow *outflow, tf_mqtt_ledger *ledger)
{
    tf_mqtt_push *push = calloc(1, sizeof(*push));
    if (push == NULL) {
        return NULL;
    }
    push->context = context;
    push->outflow = outflow;
    push->ledger = ledger;
    tf_cursor_name_bridge(tf_slice_str(context->settings->stored_name), tf_slice_str(""), push->cursor_name);
    tf_list_init(&push->lanes);
    tf_list_init(&push->ready);
    tf_mqtt_push_reload(push);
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

/* `event` is NULL for a retained value that is sent again. */
static tf_err enqueue(tf_mqtt_push *push, lane *l, const tf_mqtt_bridge_rule *rule, const tf_mqtt_message *message,
                      const tf_node_event *event)
{
    tf_mqtt_outgoing outgoing = tf_mqtt_bridge_outgoing(push->context, rule, message, push->parts);
    outgoing.source = l->name;
    if (event != NULL) {
        outgoing.channel = l->number;
        outgoing.epoch = event->epoch;
        outgoing.stored_ms = event->timestamp_ms;
    }
    return tf_mqtt_queue_put(push->outflow, &l->queue, &outgoing);
}

/* The backlog of a removed rule waits during an outage, when it delays nothing, because the removal may be a typo.
 * Its clearings are sent even so, since the rule's return would send only values. They must not stall the bridge. */
static tf_err give_up(tf_mqtt_push *push, lane *l, const tf_mqtt_message *message, const tf_node_event *event)
{
    const tf_mqtt_bridge_settings *settings = push->context->settings;
    const bool is_clearing = message->retain && message->body.len == 0 && settings->retain;
    const tf_mqtt_bridge_rule *rule = NULL;
    for (size_t i = 0; (rule = tf_mqtt_ledger_removed_rule(push->ledger, i)) != NULL; i++) {
        if (!tf_mqtt_filter_matches(tf_slice_str(rule->filter), message->topic)) {
            continue;
        }
        if (!push->is_online) {
            return TF_ERR_AGAIN;
        }
        if (is_clearing && !settings->stalls) {
            return enqueue(push, l, rule, message, event);
        }
        l->queue.discarded++;
        break;
    }
    return TF_OK;
}

static bool matches_under(tf_mqtt_push *push, const tf_mqtt_routes *routes, size_t route, const tf_node_event *event,
                          tf_mqtt_message *out)
{
    return tf_mqtt_bridge_read(routes, route, event, &push->room, out) == NULL &&
           tf_mqtt_bridge_rule_for(push->context->settings, TF_BRIDGE_PUSH, out->topic) != NULL;
}

/* Only a change of the [topic] sections keeps the message from being pushed, and that may be a typo. */
static bool awaits_section(tf_mqtt_push *push, const lane *l, const tf_node_event *event)
{
    const tf_mqtt_routes *routes = push->context->routes;
    tf_mqtt_message message;
    if (!l->keeps_unread || !tf_mqtt_routes_have_past(routes) ||
        matches_under(push, routes, l->route, event, &message)) {
        return false;
    }
    for (size_t era = 0; era < TF_MQTT_ERAS_MAX; era++) {
        size_t route = 0;
        const tf_mqtt_routes *former = tf_mqtt_routes_of_era(routes, era, tf_slice_str(l->name), &route);
        const bool has_matched = former != NULL && matches_under(push, former, route, event, &message);
        if (has_matched && (l->lacks_section || tf_mqtt_message_lacks_topic(&message, routes, l->route))) {
            return true;
        }
    }
    return false;
}

static tf_err take_message(tf_mqtt_push *push, lane *l, const tf_node_event *event)
{
    const tf_mqtt_bridge_context *context = push->context;
    tf_mqtt_message message;
    if (tf_follower_has_taken(&l->progress, tf_copy_id_original(event->client_id))) {
        return TF_OK;
    }
    if (awaits_section(push, l, event)) {
        const char *why =
            l->lacks_section ? "no push matches this channel's topics any more; correct the [topic] section or the push"
                             : TF_MQTT_LACKS_TOPIC;
        tf_mqtt_problem_set(&l->at_store, context, l->name, tf_slice_str(TOPICS_CHANGED), why);
        return TF_ERR_AGAIN;
    }
    const char *problem = tf_mqtt_bridge_read(context->routes, l->route, event, &push->room, &message);
    if (problem != NULL) {
        push->counts.lost += !tf_mqtt_bridge_has_pulled(context, event);
        TF_MQTT_BRIDGE_LOG(context, TF_LOG_WARN, "bridge_undeliverable", tf_log_str("source", l->name),
                           tf_log_uint("seq", event->seq), tf_log_str("reason", problem));
        return TF_OK;
    }
    const tf_mqtt_bridge_rule *rule = tf_mqtt_bridge_rule_for(context->settings, TF_BRIDGE_PUSH, message.topic);
    if (rule == NULL) {
        const bool may_be_owed = predates_removal(l, event->seq) && !tf_mqtt_bridge_has_pulled(context, event);
        return may_be_owed ? give_up(push, l, &message, event) : TF_OK;
    }
    if (message.retain && l->values != NULL) {
        tf_mqtt_values_replace(l->values, message.topic);
    }
    if (!tf_mqtt_bridge_has_pulled(context, event)) {
        return enqueue(push, l, rule, &message, event);
    }
    if (message.retain) {
        tf_mqtt_waiting_note_newer_value(tf_mqtt_outflow_waiting(push->outflow), message.topic);
    }
    return TF_OK;
}

static void count_expired(tf_mqtt_push *push, const lane *l, uint64_t count)
{
    if (count > 0) {
        push->counts.expired += count;
        TF_MQTT_BRIDGE_LOG(push->context, TF_LOG_INFO, "bridge_expired", tf_log_str("source", l->name),
                           tf_log_uint("messages", count));
    }
}

/* False: the event has to wait. */
static bool take_gap(tf_mqtt_push *push, lane *l, const tf_node_event *gap)
{
    if (is_code(gap->code, "epoch")) {
        if (!is_empty(l)) {
            return false;
        }
        tf_follower_rewind(&l->progress, gap->seq);
        tf_list_remove(&l->cursor.in_hub);
        l->epoch = gap->epoch;
        l->confirm_at = TF_NEVER;
        l->gap_end = l->trimmed_to = 0;
        restart_values(l);
        return true;
    }
    const uint64_t skipped = tf_follower_skip(&l->progress, gap->first, gap->seq);
    if (is_code(gap->code, "expired")) {
        count_expired(push, l, skipped);
    } else if (skipped > 0) {
        if (!is_code(gap->code, "trimmed") || !tf_hub_is_latest(push->context->view.hub, tf_slice_str(l->name))) {
            count_lost(push, l, skipped, gap->code);
        }
        l->gap_end = gap->seq <= l->trimmed_to ? l->gap_end : gap->seq;
    }
    return true;
}

/* False: the event has to wait. */
static bool take_activity(tf_mqtt_push *push, lane *l, tf_time now, const tf_node_event *event)
{
    const tf_err err = tf_mqtt_queue_has_room(&l->queue) ? take_message(push, l, event) : TF_ERR_AGAIN;
    if (err == TF_OK) {
        tf_follower_took(&l->progress, event->seq);
        l->epoch = event->epoch; /* a new mirror learns it without a gap */
    } else if (err != TF_ERR_AGAIN) {
        fail_here(push, l, now, err);
    }
    return err == TF_OK;
}

/* False: the event has to wait. */
static bool take_event(tf_mqtt_push *push, lane *l, tf_time now, const tf_node_event *event)
{
    if (is_obsolete(push, l)) {
        return false;
    }
    if (event->type == TF_EVENT_GAP) {
        return take_gap(push, l, event);
    }
    if (event->type == TF_EVENT_ACTIVITY) {
        return take_activity(push, l, now, event);
    }
    if (event->type == TF_EVENT_SUBSCRIBED) {
        tf_store_channel stored;
        if (l->number == 0 && find_source(push, l, &stored) == TF_OK) {
            l->number = stored.number;
        }
        l->skips_history = false;
        l->epoch = event->epoch;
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

/* -- retained messages that are sent again ------------------------------------------------------------------------- */

void tf_mqtt_push_send_values(tf_mqtt_push *push, uint64_t rules)
{
    push->value_rules |= rules;
    for (lane *l = NULL; (l = next_lane(push, l)) != NULL;) {
        restart_values(l);
        l->needs_values = !is_missing(l);
    }
}

bool tf_mqtt_push_take_gap(tf_mqtt_push *push)
{
    const bool has_gap = push->has_gap;
    push->has_gap = false;
    return has_gap;
}

void tf_mqtt_push_hold_values(tf_mqtt_push *push, tf_time until)
{
    push->values_at = until;
}

bool tf_mqtt_push_owes_values(const tf_mqtt_push *push)
{
    for (const lane *l = NULL; (l = next_lane(push, l)) != NULL;) {
        uint64_t oldest = 0;
        if (l->needs_values || l->values != NULL ||
            (l->values_seq != 0 && tf_mqtt_queue_oldest(&l->queue, &oldest) && oldest <= l->values_seq)) {
            return true;
        }
    }
    return false;
}

static tf_err take_value(tf_mqtt_push *push, lane *l, tf_mqtt_message *message)
{
    const tf_mqtt_bridge_settings *settings = push->context->settings;
    const tf_mqtt_bridge_rule *rule = tf_mqtt_bridge_rule_for(settings, TF_BRIDGE_PUSH, message->topic);
    bool is_owed = message->body.len > 0 && (push->value_rules >> (rule - settings->rules[TF_BRIDGE_PUSH]) & 1) != 0;
    if (!is_owed) {
        return TF_OK;
    }
    l->values_seq = message->seq = l->progress.read; /* which keeps the queue in order, and the cursor where it is */
    return enqueue(push, l, rule, message, NULL);
}

/* The search starts before anything is sent, so it leaves out what the lane sends anyway. New messages go first. */
static bool send_values(tf_mqtt_push *push, lane *l, tf_time now, tf_time *deadline)
{
    if (l->needs_values) {
        l->values = tf_mqtt_values_new(push->context, l->name, l->progress.done, l->progress.read);
        l->needs_values = l->values == NULL;
    }
    if (l->values != NULL && now < push->values_at) {
        *deadline = tf_time_min(*deadline, push->values_at);
        return false;
    }
    tf_mqtt_values_result result = TF_MQTT_VALUES_FOUND;
    bool has_worked = false;
    while (l->values != NULL && result == TF_MQTT_VALUES_FOUND && l->queue.waiting_bytes < VALUES_QUEUED) {
        tf_mqtt_message message;
        result = tf_mqtt_values_next(l->values, l->route, l->progress.read, &push->room, &message);
        has_worked = has_worked || result != TF_MQTT_VALUES_WAITING;
        if (result == TF_MQTT_VALUES_FOUND && take_value(push, l, &message) != TF_OK) {
            fail_here(push, l, now, TF_ERR_NOMEM);
            break;
        }
    }
    if (result == TF_MQTT_VALUES_WAITING) {
        *deadline = tf_time_min(*deadline, now + VALUES_POLL);
    } else if (result == TF_MQTT_VALUES_END) {
        tf_mqtt_values_free(l->values);
        l->values = NULL;
    }
    return has_worked;
}

/* -- progress ------------------------------------------------------------------------------------------------------ */

static void describe_stall(const tf_mqtt_push *push, lane *l)
{
    const tf_mqtt_queue *queue = &l->queue;
    if (queue->stall == TF_MQTT_STALL_NONE ||
        (queue->stall == TF_MQTT_STALL_THROTTLED && queue->failed_at < queue->stalled_at + QUOTA_IS_A_STALL)) {
        tf_mqtt_problem_clear(&l->at_broker, push->context, l->name);
        return;
    }
    char reason[TF_WHY_MAX];
    tf_mqtt_refusal_describe(queue->stalled_on, queue->stall, &queue->cause, reason);
    tf_mqtt_problem_set(&l->at_broker, push->context, l->name, tf_mqtt_stall_code(queue->stall), reason);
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
        l->trimmed_to = push->context->settings->stalls ? stored.first : 0;
    }
}

/* The cursor joins the next commit, and gets its own at `confirm_at`. */
static void move_cursor(const tf_mqtt_push *push, lane *l, tf_time now)
{
    if (!tf_list_has(&l->cursor.in_hub)) {
        l->confirm_at = now + CONFIRM_AFTER;
    }
    l->cursor.channel = tf_slice_str(l->name);
    l->cursor.value = (tf_store_cursor){.channel = l->number,
                                        .owner = tf_broker_push_owner,
                                        .name = tf_slice_str(push->cursor_name),
                                        .epoch = l->epoch,
                                        .next = l->progress.done};
    tf_lazy_cursor_moved(push->context->view.hub, &l->cursor, false);
}

/* The longest that the lane's latest progress may wait for its commit. */
static tf_time patience_of(const tf_mqtt_push *push, const lane *l)
{
    const tf_mqtt_queue *queue = &l->queue;
    const bool limits_sending = tf_hub_is_shared(push->context->view.hub) && queue->launched > 0;
    const bool has_news = queue->delivered + queue->set_aside > 0 && queue->priority != TF_PRIORITY_LOW;
    if (l->state != LANE_OPEN || push->is_draining) {
        return 0;
    }
    if (!limits_sending && !has_news) {
        return CONFIRM_AFTER;
    }
    const bool needs_window = limits_sending && (queue->sent_count == 0 || l->unconfirmed >= CONFIRM_SHARED_EVERY);
    return is_empty(l) || needs_window ? 0 : CONFIRM_BUSY_AFTER;
}

/* True: it has asked the hub. */
static bool confirm(tf_mqtt_push *push, lane *l, tf_time now)
{
    tf_mqtt_queue *queue = &l->queue;
    l->unconfirmed += queue->delivered;
    const tf_time patience = patience_of(push, l);
    if (queue->discarded > 0) {
        count_lost(push, l, queue->discarded, tf_slice_str("removed"));
    }
    push->counts.sent += queue->delivered;
    count_expired(push, l, queue->expired);
    queue->delivered = queue->set_aside = queue->expired = queue->discarded = 0;
    uint64_t oldest = TF_FOLLOWER_NONE;
    (void)tf_mqtt_queue_oldest(queue, &oldest);
    if (tf_follower_advance(&l->progress, oldest < l->progress.read ? oldest : l->progress.read)) {
        tf_follower_recovered(&l->progress);
        move_cursor(push, l, now);
    }
    if (l->gap_end != 0 && l->progress.done >= l->gap_end) { /* a search for values finds only those before `done` */
        l->gap_end = 0;
        push->has_gap = true;
    }
    if (l->confirm_at != TF_NEVER) {
        l->confirm_at = tf_time_min(l->confirm_at, now + patience);
    }
    if (now < l->confirm_at) {
        return false;
    }
    l->confirm_at = TF_NEVER;
    l->unconfirmed = 0;
    tf_list_remove(&l->cursor.in_hub);
    return !tf_lazy_cursor_is_stored(push->context->view.hub, &l->cursor) &&
           tf_local_confirm(l->local, l->progress.done - 1) == TF_OK; /* a failure only causes resends */
}

/* The bridge stops when too many messages are unsaved, so a cursor that the store has not taken is offered again. True: it
 * has asked the hub. */
static bool count_unsaved(const tf_mqtt_push *push, lane *l, tf_time now, tf_time *deadline)
{
    const tf_store *store = push->context->view.store;
    const tf_slice name = tf_slice_str(push->cursor_name);
    tf_store_cursor saved;
    if (l->queue.launched == 0 || !l->progress.is_subscribed || !tf_hub_is_shared(push->context->view.hub) ||
        store->table->cursor_find(store->ctx, l->number, &tf_broker_push_owner, name, &saved) != TF_OK) {
        l->queue.launched = 0;
        return false;
    }
    uint64_t unsent = l->progress.read;
    (void)tf_mqtt_queue_first_unsent(&l->queue, &unsent);
    l->queue.launched = tf_min(l->queue.launched, tf_excess(unsent, saved.next));
    if (saved.next >= l->progress.done) {
        l->save_at = now + SAVE_AGAIN_AFTER;
        return false;
    }
    const bool is_due = now >= l->save_at;
    if (is_due) {
        move_cursor(push, l, now);
        tf_lazy_cursor_moved(push->context->view.hub, &l->cursor, true);
        l->save_at = now + SAVE_AGAIN_AFTER;
    }
    *deadline = tf_time_min(*deadline, l->save_at);
    return is_due;
}

static bool run_lane(tf_mqtt_push *push, lane *l, tf_time now, tf_time *deadline)
{
    bool has_worked = false;
    if (!l->is_wanted || is_obsolete(push, l)) {
        l->is_wanted = false;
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
    if (l->state == LANE_OPEN && l->progress.is_subscribed) {
        has_worked = send_values(push, l, now, deadline) || has_worked;
    }
    has_worked = confirm(push, l, now) || has_worked;
    has_worked = count_unsaved(push, l, now, deadline) || has_worked;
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

bool tf_mqtt_push_run(tf_mqtt_push *push, tf_time now, bool is_online, tf_time *deadline)
{
    push->is_online = is_online;
    bool has_worked = false;
    bool needs_removed_rules = push->needs_lanes;
    bool has_news = has_new_channels(push);
    if (push->needs_lanes) {
        tf_mqtt_push_reload(push);
        *deadline = tf_time_min(*deadline, now + RELOAD_AFTER);
    }
    for (lane *l = next_lane(push, NULL), *next = NULL; l != NULL; l = next) {
        next = next_lane(push, l);
        l->retry_at = has_news && l->retry_at == TF_NEVER ? now : l->retry_at;
        has_worked = run_lane(push, l, now, deadline) || has_worked;
        *deadline = tf_time_min(*deadline, l->state == LANE_CLOSED ? l->retry_at : l->confirm_at);
        *deadline = tf_time_min(*deadline, l->queue.stall != TF_MQTT_STALL_NONE ? now + STALL_CHECK_EVERY : TF_NEVER);
        if (!l->is_wanted && l->state == LANE_CLOSED) {
            free_lane(push, l);
        } else if (predates_removal(l, l->progress.done)) {
            needs_removed_rules = true;
        }
    }
    if (!needs_removed_rules) {
        tf_mqtt_ledger_forget_removed(push->ledger);
    }
    if (!tf_mqtt_push_owes_values(push)) {
        push->value_rules = 0;
    }
    return has_worked;
}

void tf_mqtt_push_drain(tf_mqtt_push *push)
{
    push->is_draining = true;
}

bool tf_mqtt_push_is_busy(const tf_mqtt_push *push)
{
    for (const lane *l = NULL; (l = next_lane(push, l)) != NULL;) {
        if (l->local != NULL && tf_local_is_busy(l->local)) {
            return true;
        }
    }
    return false;
}

uint64_t tf_mqtt_push_unsaved(const tf_mqtt_push *push)
{
    uint64_t count = 0;
    for (const lane *l = NULL; (l = next_lane(push, l)) != NULL;) {
        count += l->queue.launched;
    }
    return count;
}

/* -- status -------------------------------------------------------------------------------------------------------- */

static const tf_mqtt_problem *problem_of(const lane *l)
{
    return tf_mqtt_problem_is_set(&l->at_broker) ? &l->at_broker : &l->at_store;
}

bool tf_mqtt_push_has_all_lanes(const tf_mqtt_push *push)
{
    return !push->needs_lanes;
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
