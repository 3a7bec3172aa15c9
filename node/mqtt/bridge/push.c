#include "node/mqtt/bridge/push.h"

#include <inttypes.h>
#include <stdlib.h>

#include "node/base/follower.h"
#include "node/hub/hub_defer.h"
#include "node/hub/lazy_cursor.h"
#include "node/mqtt/bridge/problem.h"
#include "node/mqtt/bridge/receipts.h"
#include "node/mqtt/bridge/values.h"
#include "node/runtime/local_inbox.h"
#include "node/sys/edge_mem.h"
#include "proto/map.h"

#define RELOAD_AFTER (2 * TF_SECOND)         /* when there was no memory for a lane */
#define CONFIRM_AFTER (3 * TF_HUB_DEFER_MAX) /* under steady traffic, another commit has taken the cursor along */
#define STALL_CHECK_EVERY TF_SECOND
#define VALUES_POLL (100 * TF_MS)        /* nothing announces that the listener has caught up */
#define QUOTA_IS_A_STALL (2 * TF_SECOND) /* a quota by the second has been renewed by then */
#define VALUES_QUEUED ((size_t)16 << 10) /* half of a queue's room, so that new messages still get in */
#define RESENT_MAX 100000u               /* topics; as many as the ledger holds */

#define RETRY_PAUSE_LEAST (30 * TF_SECOND)  /* a retry can cost a connection */
#define RETRY_PAUSE_MOST (3600 * TF_SECOND) /* so a topic that stays denied costs 24 messages a day */
#define DECLINED UINT64_MAX

/* Nobody's key, so that the cursors survive a new key and a copy of the store. */
const tf_node_id tf_mqtt_push_cursor_owner = {"twofold MQTT broker bridges"};

typedef enum lane_state {
    LANE_CLOSED, /* it is opened when the channel exists, from `retry_at` on */
    LANE_OPEN,
    LANE_CLOSING /* it reads no more, and closes when its queue is empty */
} lane_state;

/* A pass reads the channel of refused messages from its cursor, and retries them one at a time. It leaves a message that
 * the broker refuses again where it is, and skips the rest of that topic. */
typedef struct retry_pass {
    uint64_t end;  /* 0: none is running */
    tf_map topics; /* DECLINED, or a size that exceeds all that the broker has taken of the topic */
    uint64_t seq;  /* of the message in the queue; 0: none */
    uint64_t topic;
    tf_time at; /* of the next one; 0: none is planned */
    tf_time pause;
    bool may_repeat; /* the last message has QoS 1 */
} retry_pass;

/* One source channel. */
typedef struct lane {
    tf_mqtt_push *push;
    tf_list_node in_push;
    lane_state state;
    bool is_wanted;     /* by the routes; then `route` is its index */
    bool skips_history; /* until it has subscribed, or found the channel missing */
    bool is_aside;      /* it is the channel of refused messages, and has no route */
    bool needs_values;  /* a search for its retained messages has to start */
    size_t route;
    uint64_t resend_before; /* this and the next three are for is_aside. A request is being served up to here */
    uint64_t requested;     /* after the last request */
    uint64_t position;      /* of the subscription, which reads on to the head */
    uint64_t scanned;       /* the furthest position */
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
    uint64_t value_rules; /* whose retained messages are being sent again */
    tf_time values_at;
    tf_map resent; /* the hashes of the retained messages that were set aside and later accepted, by topic */
    tf_mqtt_receipts receipts;
    retry_pass pass;
    bool has_resent;
    bool has_gap;
    bool needs_lanes;
    bool is_online;
    bool is_draining;
    char cursor_name[TF_CURSOR_NAME_MAX + 1];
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

static bool can_send(const tf_carrier *carrier)
{
    const lane *l = TF_CONST_CONTAINER(carrier, lane, carrier);
    return l->push->is_online && l->is_wanted && !l->is_aside && l->queue.stall == TF_MQTT_STALL_NONE;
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
    tf_mqtt_receipts_recall(&push->receipts, l->local);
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

/* The channel was replaced, or has begun another epoch. */
static void forget_seqs(tf_mqtt_push *push, lane *l)
{
    l->resend_before = l->requested = l->position = l->scanned = l->gap_end = l->trimmed_to = 0;
    if (l->is_aside) {
        tf_mqtt_receipts_reset(&push->receipts);
        push->pass.end = push->pass.seq = 0;
    }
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
            forget_seqs(push, l);
        }
        l->number = stored.number;
        err = tf_local_open_as(context->host->node, tf_slice_str(l->name), &tf_mqtt_push_cursor_owner, !creates,
                               &l->local);
    }
    if (err == TF_OK) {
        l->inbox.outlasts_drain = true; /* for the last receipts */
        tf_local_set_inbox(l->local, &l->inbox);
        tf_local_set_carrier(l->local, &l->carrier);
        err = tf_local_subscribe_durable(l->local, l->skips_history ? TF_START_NEW : TF_START_FIRST, 0,
                                         tf_slice_str(push->cursor_name));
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
    const tf_slice refused = tf_slice_str(context->settings->refused_channel);
    lane *aside = refused.len > 0 ? lane_for(push, refused) : NULL;
    push->needs_lanes = push->needs_lanes || (refused.len > 0 && aside == NULL);
    if (aside != NULL) {
        aside->is_wanted = aside->is_aside = true;
        aside->skips_history = false;
    }
}

tf_mqtt_push *tf_mqtt_push_new(const tf_mqtt_bridge_context *context, tf_mqtt_outflow *outflow)
{
    tf_mqtt_push *push = calloc(1, sizeof(*push));
    if (push != NULL) {
        push->context = context;
        push->outflow = outflow;
        (void)snprintf(push->cursor_name, sizeof(push->cursor_name), "bridge:%s", context->settings->name);
        tf_map_init(&push->resent, context->view.mem, context->view.instance);
        tf_map_init(&push->pass.topics, context->view.mem, context->view.instance);
        tf_mqtt_receipts_init(&push->receipts, &context->view);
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
    tf_map_clear(&push->resent);
    tf_map_clear(&push->pass.topics);
    tf_mqtt_receipts_free(&push->receipts);
    free(push);
}

/* -- reading ------------------------------------------------------------------------------------------------------- */

static void count_lost(tf_mqtt_push *push, const lane *l, uint64_t count, tf_slice cause)
{
    push->counts.lost += count;
    TF_MQTT_BRIDGE_LOG(push->context, TF_LOG_WARN, "bridge_lost", tf_log_str("source", l->name),
                       tf_log_uint("messages", count), tf_log_bytes("reason", cause));
}

static uint64_t hash_of(tf_slice bytes)
{
    return XXH3_64bits(bytes.data, bytes.len);
}

static uint64_t known_of(const retry_pass *pass, uint64_t topic)
{
    uint64_t known = 0;
    (void)tf_map_get(&pass->topics, topic, &known);
    return known;
}

/* For a message that was set aside. */
static void prepare_again(const tf_mqtt_push *push, tf_slice topic, tf_mqtt_outgoing *outgoing)
{
    if (outgoing->retain && outgoing->payload.len > 0) {
        outgoing->then_clears = tf_mqtt_values_is_cleared(push->context, topic);
    }
    if (outgoing->retain && !outgoing->then_clears) {
        outgoing->is_outdated = tf_mqtt_receipts_is_outdated(&push->receipts, topic, outgoing->seq);
        outgoing->retain = !outgoing->is_outdated;
    }
    if (push->pass.end != 0) {
        const bool is_likely = outgoing->payload.len < known_of(&push->pass, hash_of(topic));
        outgoing->retry = is_likely ? TF_MQTT_RETRY_LIKELY : TF_MQTT_RETRY_DOUBTFUL;
    }
}

static tf_err enqueue(tf_mqtt_push *push, lane *l, const tf_mqtt_bridge_rule *rule, const tf_mqtt_message *message)
{
    tf_writer w;
    tf_wr_init(&w, push->parts, sizeof(push->parts));
    tf_wr_bytes(&w, tf_slice_str(rule->prefix));
    tf_wr_bytes(&w, message->topic);
    size_t topic_len = tf_wr_len(&w);
    tf_wr_bytes(&w, message->properties);
    tf_mqtt_message_write_time(message, &w);
    TF_ASSERT(tf_wr_ok(&w));
    tf_mqtt_outgoing outgoing = {.seq = message->seq,
                                 .prefix_len = topic_len - message->topic.len,
                                 .expires_ms = message->expires_ms,
                                 .qos = message->qos,
                                 .retain = message->retain && push->context->settings->retain,
                                 .topic = tf_slice_of(push->parts, topic_len),
                                 .properties = tf_slice_of(push->parts + topic_len, tf_wr_len(&w) - topic_len),
                                 .payload = message->body};
    if (l->is_aside) {
        prepare_again(push, message->topic, &outgoing);
    }
    return tf_mqtt_queue_put(push->outflow, &l->queue, &outgoing);
}

static tf_err take_message(tf_mqtt_push *push, lane *l, const tf_node_event *event)
{
    const tf_mqtt_bridge_context *context = push->context;
    tf_mqtt_message message;
    const char *problem = tf_mqtt_bridge_read(context, l->route, event, &push->room, &message);
    if (problem != NULL) {
        push->counts.lost += !tf_mqtt_bridge_has_pulled(context, event);
        TF_MQTT_BRIDGE_LOG(context, TF_LOG_WARN, "bridge_undeliverable", tf_log_str("source", l->name),
                           tf_log_uint("seq", event->seq), tf_log_str("reason", problem));
        return TF_OK;
    }
    const tf_mqtt_bridge_rule *rule = tf_mqtt_bridge_rule_for(context->settings, TF_BRIDGE_PUSH, message.topic);
    if (rule == NULL) {
        return TF_OK;
    }
    if (message.retain && l->values != NULL) {
        tf_mqtt_values_replace(l->values, message.topic);
    }
    if (message.retain) {
        tf_mqtt_receipts_note_read(&push->receipts, message.topic, message.seq);
    }
    if (!tf_mqtt_bridge_has_pulled(context, event)) {
        return enqueue(push, l, rule, &message);
    }
    if (message.retain) {
        tf_mqtt_receipts_note_taken(&push->receipts, message.topic, message.seq);
    }
    return TF_OK;
}

/* Whoever may write to the channel of refused messages must not reach the broker through it. */
static bool is_set_aside(const tf_node_event *event)
{
    return tf_node_id_eq(&event->sender, &tf_mqtt_push_cursor_owner);
}

static bool is_open(const tf_mqtt_push *push, const lane *l, uint64_t seq)
{
    return seq >= l->progress.read && tf_mqtt_receipts_count_open(&push->receipts, seq, seq + 1) > 0;
}

/* Only a request gives up a message that has no rule, because the rule may be missing by mistake. */
static tf_err take_refused(tf_mqtt_push *push, lane *l, const tf_node_event *event)
{
    const tf_mqtt_bridge_settings *settings = push->context->settings;
    tf_mqtt_meta meta;
    if (!is_open(push, l, event->seq) || tf_mqtt_meta_read(event->meta, &push->room.meta, &meta) != NULL) {
        return TF_OK;
    }
    const tf_mqtt_bridge_rule *rule = tf_mqtt_bridge_rule_for(settings, TF_BRIDGE_PUSH, meta.topic);
    retry_pass *pass = &push->pass;
    if (pass->end != 0 && (rule == NULL || known_of(pass, hash_of(meta.topic)) == DECLINED)) {
        return TF_OK;
    }
    if (rule == NULL) {
        count_lost(push, l, 1, tf_slice_str("no push rule matches it any more"));
        return TF_OK;
    }
    tf_err err = enqueue(push, l, rule,
                         &(tf_mqtt_message){.seq = event->seq,
                                            .topic = meta.topic,
                                            .body = event->body,
                                            .properties = meta.properties,
                                            .qos = meta.qos,
                                            .retain = meta.retain,
                                            .expires_ms = event->expires_ms});
    if (err == TF_OK && pass->end != 0) {
        pass->seq = event->seq;
        pass->topic = hash_of(meta.topic);
        pass->may_repeat = meta.qos == 1;
    }
    return err;
}

/* Takes each message of the channel of refused messages once, before it is sent. */
static void scan(tf_mqtt_push *push, lane *l, const tf_node_event *event)
{
    l->scanned = event->seq + 1;
    if (is_set_aside(event)) {
        tf_mqtt_receipts_scan(&push->receipts, event, &push->room.meta);
        return;
    }
    tf_mqtt_receipts_settle(&push->receipts, event->seq, false);
    if (is_code(event->body, TF_MQTT_RESEND_REQUEST)) {
        l->requested = event->seq + 1;
    } else {
        TF_MQTT_BRIDGE_LOG(push->context, TF_LOG_WARN, "bridge_undeliverable", tf_log_str("source", l->name),
                           tf_log_uint("seq", event->seq),
                           tf_log_str("reason", "the only request in this channel is " TF_MQTT_RESEND_REQUEST));
    }
}

static void count_expired(tf_mqtt_push *push, const lane *l, uint64_t count)
{
    if (count > 0) {
        push->counts.expired += count;
        TF_MQTT_BRIDGE_LOG(push->context, TF_LOG_INFO, "bridge_expired", tf_log_str("source", l->name),
                           tf_log_uint("messages", count));
    }
}

/* These two take messages that will not arrive, and return how many of them are news. */
static uint64_t skip(const tf_mqtt_push *push, lane *l, uint64_t first, uint64_t end)
{
    const uint64_t count = tf_follower_skip(&l->progress, first, end);
    return l->is_aside ? tf_mqtt_receipts_count_open(&push->receipts, end - count, end) : count;
}

static uint64_t skip_in_pass(tf_mqtt_push *push, const lane *l, uint64_t first, uint64_t end)
{
    uint64_t count = 0;
    for (uint64_t seq = first; seq < end; seq++) {
        if (is_open(push, l, seq)) {
            tf_mqtt_receipts_settle(&push->receipts, seq, first > l->progress.read);
            count++;
        }
    }
    return count;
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
        forget_seqs(push, l);
        l->position = gap->seq;
        restart_values(l);
        return true;
    }
    uint64_t skipped = 0;
    if (!l->is_aside || l->progress.read < l->resend_before) {
        skipped = skip(push, l, gap->first, gap->seq);
    } else if (l->position < push->pass.end) {
        skipped = skip_in_pass(push, l, gap->first, gap->seq);
    }
    l->position = gap->seq;
    if (is_code(gap->code, "expired")) {
        count_expired(push, l, skipped);
    } else if (skipped > 0) {
        count_lost(push, l, skipped, gap->code);
        l->gap_end = l->is_aside || gap->seq <= l->trimmed_to ? l->gap_end : gap->seq;
    }
    return true;
}

/* False: the event has to wait. */
static bool take_activity(tf_mqtt_push *push, lane *l, tf_time now, const tf_node_event *event)
{
    const bool is_in_turn = !l->is_aside || event->seq < l->resend_before;
    if (is_in_turn && !tf_mqtt_queue_has_room(&l->queue)) {
        return false;
    }
    if (l->is_aside && event->seq >= l->scanned) {
        scan(push, l, event);
    }
    tf_err err = TF_OK;
    if (!l->is_aside) {
        err = take_message(push, l, event);
    } else if (is_set_aside(event) && (is_in_turn || event->seq < push->pass.end)) {
        err = take_refused(push, l, event);
    }
    if (err != TF_OK) {
        fail_here(push, l, now, err);
        return false;
    }
    if (is_in_turn) {
        tf_follower_took(&l->progress, event->seq);
    }
    l->epoch = event->epoch; /* a new mirror learns it without a gap */
    l->position = event->seq + 1;
    return true;
}

/* False: the event has to wait. */
static bool take_event(tf_mqtt_push *push, lane *l, tf_time now, const tf_node_event *event)
{
    if (l->is_aside && push->pass.seq != 0) {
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
        l->position = event->seq;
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
        bool is_missing = l->state == LANE_CLOSED && l->retry_at == TF_NEVER;
        l->needs_values = !l->is_aside && !is_missing;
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

void tf_mqtt_push_note_accepted(tf_mqtt_push *push, const tf_mqtt_queue *queue, const tf_mqtt_outgoing *message)
{
    const tf_slice topic =
        tf_slice_of(message->topic.data + message->prefix_len, message->topic.len - message->prefix_len);
    if (!TF_CONST_CONTAINER(queue, lane, queue)->is_aside) {
        if (message->retain) {
            tf_mqtt_receipts_note_taken(&push->receipts, topic, message->seq);
        }
        return;
    }
    push->pass.pause = 0;
    if (message->retry == TF_MQTT_RETRY_DOUBTFUL && message->payload.len >= known_of(&push->pass, hash_of(topic))) {
        tf_err err = tf_map_put(&push->pass.topics, hash_of(topic), message->payload.len + 1);
        (void)err; /* the next one then goes alone too */
    }
    const bool may_need_value = (message->retain || message->is_outdated) && push->resent.count < RESENT_MAX;
    if (may_need_value && tf_map_put(&push->resent, hash_of(topic), hash_of(message->payload)) == TF_OK) {
        push->has_resent = true;
    }
}

/* A refused message that was sent again may have replaced a newer value at the broker, or revived a cleared topic. */
static tf_err take_value(tf_mqtt_push *push, lane *l, tf_mqtt_message *message)
{
    const tf_mqtt_bridge_settings *settings = push->context->settings;
    const tf_mqtt_bridge_rule *rule = tf_mqtt_bridge_rule_for(settings, TF_BRIDGE_PUSH, message->topic);
    uint64_t resent = 0;
    bool is_outdated = tf_map_get(&push->resent, hash_of(message->topic), &resent) && resent != hash_of(message->body);
    bool is_owed = message->body.len > 0 && (push->value_rules >> (rule - settings->rules[TF_BRIDGE_PUSH]) & 1) != 0;
    if (!is_outdated && !is_owed) {
        return TF_OK;
    }
    l->values_seq = message->seq = l->progress.read; /* which keeps the queue in order, and the cursor where it is */
    return enqueue(push, l, rule, message);
}

/* The search starts before anything is sent, so it leaves out what the lane sends anyway. New messages go first. */
static bool send_values(tf_mqtt_push *push, lane *l, tf_time now, tf_time *deadline)
{
    if (l->state != LANE_OPEN || !l->progress.is_subscribed) {
        return false;
    }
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
    (void)tf_why(reason, "seq %" PRIu64 ", topic %s: %s", queue->stalled_on->seq,
                 tf_quote(queue->stalled_on->topic).text, tf_mqtt_stall_text(queue->stall));
    tf_mqtt_cause_append(&queue->cause, reason);
    tf_mqtt_problem_set(&l->at_broker, push->context, l->name, tf_slice_str(tf_mqtt_stall_code(queue->stall)), reason);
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

/* Takes the outcome of the retry that has left the queue. */
static void finish_retry(tf_mqtt_push *push, lane *l)
{
    retry_pass *pass = &push->pass;
    bool has_room = pass->topics.count < RESENT_MAX;
    if (l->queue.declined == 0) {
        tf_mqtt_receipts_settle(&push->receipts, pass->seq, pass->seq > l->progress.read);
    } else if (tf_map_put(&pass->topics, pass->topic, DECLINED) != TF_OK) {
        has_room = false;
    }
    pass->end = has_room ? pass->end : 0;
    pass->seq = l->queue.declined = 0;
}

/* Starts to serve a request, or a pass that is due. True: the lane starts again at its cursor for that. */
static bool plan_sending(tf_mqtt_push *push, lane *l, tf_time now, tf_time *deadline)
{
    retry_pass *pass = &push->pass;
    if (l->requested > l->resend_before) {
        tf_mqtt_outflow_forgive(push->outflow);
        l->resend_before = l->requested;
        return true;
    }
    if (l->progress.read >= l->position) {
        pass->at = pass->pause = 0;
        return false;
    }
    if (pass->at == 0) {
        pass->pause = tf_time_min(tf_time_max(2 * pass->pause, RETRY_PAUSE_LEAST), RETRY_PAUSE_MOST);
        pass->at = now + pass->pause;
    }
    if (now < pass->at) {
        *deadline = tf_time_min(*deadline, pass->at);
        return false;
    }
    pass->at = 0;
    pass->end = l->position;
    tf_map_clear(&pass->topics);
    return true;
}

/* Runs while nothing is being sent from the channel. No gap then reports the messages that retention removes. */
static void watch_refused(tf_mqtt_push *push, lane *l, tf_time now, tf_time *deadline)
{
    tf_store_channel stored;
    if (find_source(push, l, &stored) != TF_OK || stored.number != l->number) {
        return;
    }
    if (l->position < l->progress.known && l->position <= stored.head) { /* it has not read all receipts yet */
        return;
    }
    push->pass.end = 0;
    if (push->has_resent) {
        push->has_resent = false;
        tf_mqtt_push_send_values(push, 0);
    }
    const uint64_t removed = skip(push, l, l->progress.read, stored.first < l->position ? stored.first : l->position);
    if (removed > 0) {
        count_lost(push, l, removed, tf_slice_str("removed"));
    }
    if (!push->is_draining && plan_sending(push, l, now, deadline)) {
        TF_MQTT_BRIDGE_LOG(push->context, TF_LOG_INFO, "bridge_resending", tf_log_str("source", l->name),
                           tf_log_uint("before", push->pass.end != 0 ? push->pass.end : l->requested - 1));
        l->state = LANE_CLOSING;
        l->retry_at = now;
    }
}

/* True: it has used the hub. */
static bool run_refused(tf_mqtt_push *push, lane *l, tf_time now, tf_time *deadline)
{
    const retry_pass *pass = &push->pass;
    if (l->state != LANE_OPEN || !l->progress.is_subscribed) {
        return false;
    }
    while (l->progress.read < l->position && !is_open(push, l, l->progress.read)) {
        tf_follower_took(&l->progress, l->progress.read);
    }
    const bool is_sending = !is_empty(l) || l->position < pass->end || l->position < l->resend_before;
    if (!is_sending) {
        watch_refused(push, l, now, deadline);
    }
    tf_mqtt_receipts_pass(&push->receipts, l->progress.done);
    /* A receipt covers many messages, and QoS 1 allows that a crash repeats some. */
    const bool may_wait = pass->end != 0 && pass->may_repeat && !push->is_draining;
    return tf_mqtt_receipts_save(&push->receipts, l->local, may_wait ? l->position : 0);
}

/* The cursor joins the next commit, and gets its own at `confirm_at`. */
static void move_cursor(const tf_mqtt_push *push, lane *l, tf_time now)
{
    if (!tf_list_has(&l->cursor.in_hub)) {
        l->confirm_at = now + CONFIRM_AFTER;
    }
    l->cursor.channel = tf_slice_str(l->name);
    l->cursor.value = (tf_store_cursor){.channel = l->number,
                                        .owner = tf_mqtt_push_cursor_owner,
                                        .name = tf_slice_str(push->cursor_name),
                                        .epoch = l->epoch,
                                        .next = l->progress.done};
    tf_lazy_cursor_moved(push->context->view.hub, &l->cursor, false);
}

/* True: it has asked the hub. */
static bool confirm(tf_mqtt_push *push, lane *l, tf_time now)
{
    tf_mqtt_queue *queue = &l->queue;
    const bool is_ending = l->state != LANE_OPEN || push->is_draining;
    const bool is_urgent = is_ending || (queue->delivered > 0 && queue->priority != TF_PRIORITY_LOW);
    if (queue->discarded > 0) {
        count_lost(push, l, queue->discarded, tf_slice_str("removed"));
    }
    push->counts.sent += queue->delivered;
    count_expired(push, l, queue->expired);
    queue->delivered = queue->expired = queue->discarded = 0;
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
    if (l->confirm_at == TF_NEVER || (!is_urgent && now < l->confirm_at)) {
        return false;
    }
    l->confirm_at = TF_NEVER;
    tf_list_remove(&l->cursor.in_hub);
    return !tf_lazy_cursor_is_stored(push->context->view.hub, &l->cursor) &&
           tf_local_confirm(l->local, l->progress.done - 1) == TF_OK; /* a failure only causes resends */
}

static bool run_lane(tf_mqtt_push *push, lane *l, tf_time now, tf_time *deadline)
{
    bool has_worked = false;
    if (!l->is_wanted) {
        l->state = LANE_CLOSING;
        l->retry_at = 0;
    } else if (l->state == LANE_CLOSED && now >= l->retry_at) {
        open_lane(push, l, now);
        has_worked = true;
    }
    const bool is_retrying = l->is_aside && push->pass.seq != 0;
    if (l->queue.stall != TF_MQTT_STALL_NONE || is_retrying) {
        discard_removed(push, l);
    }
    if (is_retrying && is_empty(l)) {
        finish_retry(push, l);
    }
    for (const tf_node_event *event;
         l->state == LANE_OPEN && (event = tf_local_peek(l->local)) != NULL && take_event(push, l, now, event);) {
        tf_local_pop(l->local);
        has_worked = true;
    }
    if (l->is_aside) {
        has_worked = run_refused(push, l, now, deadline) || has_worked;
    } else {
        has_worked = send_values(push, l, now, deadline) || has_worked;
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

bool tf_mqtt_push_run(tf_mqtt_push *push, tf_time now, bool is_online, tf_time *deadline)
{
    push->is_online = is_online;
    bool has_worked = false;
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
        }
    }
    if (!push->has_resent && (push->value_rules != 0 || push->resent.count > 0) && !tf_mqtt_push_owes_values(push)) {
        push->value_rules = 0;
        tf_map_clear(&push->resent);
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
        uint64_t receipt = 0;
        if (l->local != NULL && (tf_local_is_busy(l->local) || tf_local_oldest(l->local, &receipt))) {
            return true;
        }
    }
    return false;
}

/* -- status -------------------------------------------------------------------------------------------------------- */

static const tf_mqtt_problem *problem_of(const lane *l)
{
    return tf_mqtt_problem_is_set(&l->at_broker) ? &l->at_broker : &l->at_store;
}

const char *tf_mqtt_push_source(const tf_mqtt_queue *queue)
{
    return TF_CONST_CONTAINER(queue, lane, queue)->name;
}

uint64_t tf_mqtt_push_refused_backlog(const tf_mqtt_push *push)
{
    tf_store_channel stored;
    for (const lane *l = NULL; (l = next_lane(push, l)) != NULL;) {
        if (l->is_aside && l->progress.known > 0 && find_source(push, l, &stored) == TF_OK) {
            const uint64_t end = stored.head + 1;
            const uint64_t first = end - tf_follower_backlog(&l->progress, stored.first, end);
            return tf_mqtt_receipts_count_open(&push->receipts, first, end);
        }
    }
    return 0;
}

/* Refused messages are a backlog only while they are being sent again. */
static bool is_listed(const lane *l)
{
    return !l->is_aside || l->progress.done < l->resend_before || tf_mqtt_problem_is_set(problem_of(l));
}

bool tf_mqtt_push_next_channel(const tf_mqtt_push *push, const void **position, tf_bridge_channel *out)
{
    tf_store_channel stored;
    const lane *l = *position;
    while ((l = next_lane(push, l)) != NULL && (!is_listed(l) || find_source(push, l, &stored) != TF_OK)) {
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
