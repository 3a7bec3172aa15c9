#include "node/mqtt/bridge/resend.h"

#include <stdlib.h>

#include "node/base/backoff.h"
#include "node/hub/lazy_cursor.h"
#include "node/hub/readers.h"
#include "node/hub/trims.h"
#include "node/mqtt/bridge/origin.h"
#include "node/mqtt/bridge/problem.h"
#include "node/mqtt/bridge/receipts.h"
#include "node/runtime/local_inbox.h"
#include "proto/amounts.h"

#define JUMP_AFTER ((size_t)256 << 10) /* bytes that no retry wanted; reading them costs about as much as a jump */
#define EVENT_BYTES 256u               /* what reading a message costs besides its body */
#define SAVE_AGAIN_AFTER TF_SECOND

struct tf_mqtt_resend {
    const tf_mqtt_bridge_context *context;
    tf_mqtt_waiting *waiting; /* its position is that of the subscription */
    tf_mqtt_queue queue;
    tf_mqtt_receipts receipts;
    tf_lazy_cursor cursor; /* its channel is 0 while that does not exist */
    tf_time save_at;
    tf_local_channel *local; /* NULL: it is opened at the position, from `retry_at` on */
    tf_inbox inbox;
    tf_list ready; /* unused, because each run looks at the inbox */
    tf_time retry_at;
    unsigned failures;
    uint64_t scanned; /* the furthest position */
    uint64_t request; /* the seq of one that has yet to be served; 0: none */
    uint64_t growing; /* the last message that was settled, if its QoS allows a repeat; otherwise 0 */
    size_t unwanted;  /* bytes since the last retry was queued */
    bool is_draining;
    tf_bridge_counts counts;
    uint64_t past_limits; /* messages that the log has yet to report */
    tf_mqtt_problem problem;
    char cursor_name[TF_CURSOR_NAME_MAX + 1];
    tf_mqtt_meta_room room;
    uint8_t parts[TF_MQTT_BRIDGE_PARTS_MAX];
};

static const char *channel_of(const tf_mqtt_resend *r)
{
    return r->context->settings->refused_channel;
}

/* TF_ERR_CLOSED: it does not exist. */
static tf_err find_channel(const tf_mqtt_resend *r, tf_store_channel *out)
{
    const tf_store *store = r->context->view.store;
    return channel_of(r)[0] == '\0' ? TF_ERR_CLOSED
                                    : store->table->channel_find(store->ctx, tf_slice_str(channel_of(r)), out);
}

/* 0: there is no cursor. */
static uint64_t saved_position(const tf_mqtt_resend *r)
{
    const tf_store *store = r->context->view.store;
    const tf_store_cursor *own = &r->cursor.value;
    tf_store_cursor saved;
    return store->table->cursor_find(store->ctx, own->channel, &own->owner, own->name, &saved) == TF_OK ? saved.next
                                                                                                        : 0;
}

static bool is_open(const tf_mqtt_resend *r, uint64_t seq)
{
    return tf_mqtt_receipts_count_open(&r->receipts, seq, seq + 1) > 0;
}

static bool is_idle(const tf_mqtt_resend *r)
{
    uint64_t seq = 0;
    return !tf_mqtt_queue_oldest(&r->queue, &seq);
}

static void count_lost(tf_mqtt_resend *r, uint64_t count, tf_slice cause)
{
    if (count > 0) {
        r->counts.lost += count;
        TF_MQTT_BRIDGE_LOG(r->context, TF_LOG_WARN, "bridge_lost", tf_log_str("source", channel_of(r)),
                           tf_log_uint("messages", count), tf_log_bytes("reason", cause));
    }
}

static void count_expired(tf_mqtt_resend *r, uint64_t count)
{
    if (count > 0) {
        r->counts.expired += count;
        TF_MQTT_BRIDGE_LOG(r->context, TF_LOG_INFO, "bridge_expired", tf_log_str("source", channel_of(r)),
                           tf_log_uint("messages", count));
    }
}

/* -- the subscription ---------------------------------------------------------------------------------------------- */

static void move_to(tf_mqtt_resend *r, uint64_t seq)
{
    tf_local_free(r->local);
    tf_list_remove(&r->inbox.in_ready);
    r->local = NULL;
    r->waiting->position = seq;
    r->unwanted = 0;
}

static void fail(tf_mqtt_resend *r, tf_time now, tf_slice code, tf_slice text)
{
    char reason[TF_WHY_MAX];
    (void)tf_why(reason, "%.*s", (int)text.len, (const char *)text.data);
    tf_mqtt_problem_set(&r->problem, r->context, channel_of(r), code, reason);
    move_to(r, r->waiting->position);
    r->retry_at = now + tf_backoff_restart(r->failures++, now);
}

static void fail_here(tf_mqtt_resend *r, tf_time now, tf_err err)
{
    fail(r, now, tf_slice_str("unavailable"), tf_slice_str(tf_err_text(err)));
}

static void subscribe(tf_mqtt_resend *r, tf_time now)
{
    tf_err err =
        tf_local_open_as(r->context->host->node, tf_slice_str(channel_of(r)), &tf_broker_push_owner, true, &r->local);
    if (err == TF_OK) {
        tf_inbox_init(&r->inbox, &r->ready, r);
        tf_local_set_inbox(r->local, &r->inbox);
        err = tf_local_subscribe(r->local, TF_START_SEQ, r->waiting->position);
    }
    if (err != TF_OK) {
        fail_here(r, now, err);
    }
}

/* `stored` is NULL if the channel does not exist. */
static void start_over(tf_mqtt_resend *r, const tf_store_channel *stored)
{
    tf_store_cursor *value = &r->cursor.value;
    tf_list_remove(&r->cursor.in_hub);
    value->channel = stored != NULL ? stored->number : 0;
    value->epoch = stored != NULL ? stored->epoch : 0;
    value->next = 1;
    if (stored != NULL) {
        const uint64_t saved = saved_position(r);
        value->next = saved != 0 ? tf_min(saved, stored->head + 1) : stored->first;
    }
    tf_mqtt_receipts_clear(&r->receipts);
    tf_mqtt_receipts_advance(&r->receipts, value->next);
    tf_mqtt_waiting_forget_stored(r->waiting);
    tf_mqtt_problem_clear(&r->problem, r->context, channel_of(r));
    r->waiting->is_loading = stored != NULL;
    r->scanned = value->next;
    r->request = 0;
    move_to(r, value->next);
}

/* False: the retries from its predecessor have to end first. */
static bool follow_channel(tf_mqtt_resend *r, const tf_store_channel *stored)
{
    const tf_store_cursor *value = &r->cursor.value;
    const bool is_same = stored == NULL ? value->channel == 0 && !r->waiting->is_loading
                                        : stored->number == value->channel && stored->epoch == value->epoch &&
                                              stored->head + 1 >= r->scanned;
    if (is_same) {
        return true;
    }
    r->waiting->is_loading = true;
    tf_mqtt_queue_discard(r->queue.outflow, &r->queue, UINT64_MAX);
    if (is_idle(r)) {
        start_over(r, stored);
    }
    return is_idle(r);
}

tf_mqtt_resend *tf_mqtt_resend_new(const tf_mqtt_bridge_context *context, tf_mqtt_outflow *outflow)
{
    tf_mqtt_resend *r = calloc(1, sizeof(*r));
    if (r == NULL) {
        return NULL;
    }
    r->context = context;
    r->waiting = tf_mqtt_outflow_waiting(outflow);
    r->waiting->is_loading = true;
    tf_cursor_name_bridge(tf_slice_str(context->settings->stored_name), tf_slice_str(""), r->cursor_name);
    r->cursor.channel = tf_slice_str(channel_of(r));
    r->cursor.value = (tf_store_cursor){.owner = tf_broker_push_owner, .name = tf_slice_str(r->cursor_name)};
    tf_list_init(&r->ready);
    tf_mqtt_queue_add(outflow, &r->queue);
    tf_mqtt_receipts_init(&r->receipts, context, r->waiting);
    return r;
}

void tf_mqtt_resend_free(tf_mqtt_resend *r)
{
    if (r != NULL) {
        move_to(r, 0);
        tf_list_remove(&r->cursor.in_hub);
        tf_mqtt_receipts_clear(&r->receipts);
        tf_mqtt_queue_remove(r->queue.outflow, &r->queue);
        free(r);
    }
}

/* -- reading ------------------------------------------------------------------------------------------------------- */

/* Whoever may write to the channel must not reach the broker through it. */
static bool is_from_bridge(const tf_node_event *event)
{
    return tf_node_id_eq(&event->sender, &tf_broker_push_owner);
}

static void take_request(tf_mqtt_resend *r, const tf_node_event *event)
{
    if (tf_slice_eq(event->body, tf_slice_str(TF_MQTT_RESEND_REQUEST))) {
        tf_mqtt_receipts_settle(&r->receipts, r->request, false);
        r->request = event->seq;
        return;
    }
    tf_mqtt_receipts_settle(&r->receipts, event->seq, false);
    TF_MQTT_BRIDGE_LOG(r->context, TF_LOG_WARN, "bridge_undeliverable", tf_log_str("source", channel_of(r)),
                       tf_log_uint("seq", event->seq),
                       tf_log_str("reason", "the only request in this channel is " TF_MQTT_RESEND_REQUEST));
}

/* Takes each message once. `meta` is NULL unless it was set aside. TF_ERR_NOMEM. */
static tf_err scan(tf_mqtt_resend *r, const tf_node_event *event, const tf_mqtt_meta *meta)
{
    if (meta != NULL) {
        return tf_mqtt_waiting_add(r->waiting, meta->topic, event->seq);
    }
    if (is_from_bridge(event)) {
        tf_mqtt_receipts_read(&r->receipts, event->body);
        tf_mqtt_receipts_settle(&r->receipts, event->seq, false);
    } else {
        take_request(r, event);
    }
    return TF_OK;
}

/* A message without a rule waits, because the rule may be missing by mistake. */
static void send_again(tf_mqtt_resend *r, const tf_node_event *event, const tf_mqtt_meta *meta, tf_time now)
{
    const tf_mqtt_bridge_rule *rule = tf_mqtt_bridge_rule_for(r->context->settings, TF_BRIDGE_PUSH, meta->topic);
    if (rule == NULL) {
        tf_mqtt_waiting_postpone(r->waiting, meta->topic, now);
        return;
    }
    const tf_mqtt_message message = {.seq = event->seq,
                                     .topic = meta->topic,
                                     .body = event->body,
                                     .properties = meta->properties,
                                     .qos = meta->qos,
                                     .retain = meta->retain,
                                     .expires_ms = event->expires_ms};
    tf_mqtt_outgoing outgoing = tf_mqtt_bridge_outgoing(r->context, rule, &message, r->parts);
    outgoing.source = channel_of(r);
    outgoing.channel = r->cursor.value.channel;
    outgoing.epoch = r->cursor.value.epoch;
    if (!tf_mqtt_waiting_begin_retry(r->waiting, &outgoing)) {
        return;
    }
    r->unwanted = 0;
    if (tf_mqtt_queue_put(r->queue.outflow, &r->queue, &outgoing) != TF_OK) {
        (void)tf_mqtt_waiting_note_aside(r->waiting, &outgoing, &(tf_mqtt_refusal){.at = now});
    }
}

/* False: the message has to wait. */
static bool take_message(tf_mqtt_resend *r, const tf_node_event *event, tf_time now, bool is_online)
{
    tf_mqtt_meta meta;
    const bool is_set_aside = is_from_bridge(event) && tf_mqtt_meta_read(event->meta, &r->room, &meta) == NULL;
    if (event->seq >= r->scanned && scan(r, event, is_set_aside ? &meta : NULL) != TF_OK) {
        fail_here(r, now, TF_ERR_NOMEM);
        return false;
    }
    r->scanned = tf_max(r->scanned, event->seq + 1);
    const bool may_be_wanted = is_set_aside && !r->waiting->is_loading && is_open(r, event->seq);
    const tf_mqtt_turn turn =
        may_be_wanted ? tf_mqtt_waiting_offer(r->waiting, meta.topic, event->seq) : TF_MQTT_TURN_ASIDE;
    if (turn == TF_MQTT_TURN_ASIDE) {
        r->unwanted += EVENT_BYTES + event->body.len;
    } else if (turn == TF_MQTT_TURN_SEND && tf_mqtt_origin_is_past_limits(&r->context->view, event)) {
        tf_mqtt_receipts_settle(&r->receipts, event->seq, true);
        r->past_limits++;
    } else if (turn == TF_MQTT_TURN_SEND && is_online && tf_mqtt_queue_has_room(&r->queue)) {
        send_again(r, event, &meta, now);
    } else {
        return false;
    }
    r->waiting->position = event->seq + 1;
    return true;
}

/* While it loads, the receipts that tell what to count are still ahead. What was trimmed is counted afterwards. */
static void take_gap(tf_mqtt_resend *r, const tf_store_channel *stored, const tf_node_event *gap)
{
    uint64_t count = 0;
    for (uint64_t seq = tf_max(gap->first, stored->first); seq < gap->seq; seq++) {
        if (is_open(r, seq)) {
            tf_mqtt_receipts_settle(&r->receipts, seq, false);
            count += !r->waiting->is_loading;
        }
    }
    if (tf_slice_eq(gap->code, tf_slice_str("expired"))) {
        count_expired(r, count);
    } else {
        count_lost(r, count, gap->code);
    }
    r->waiting->position = gap->seq;
    r->scanned = tf_max(r->scanned, gap->seq);
}

/* False: the event has to wait, or the subscription has ended. */
static bool take_event(tf_mqtt_resend *r, const tf_store_channel *stored, const tf_node_event *event, tf_time now,
                       bool is_online)
{
    if (event->type == TF_EVENT_ACTIVITY) {
        return take_message(r, event, now, is_online);
    }
    if (event->type == TF_EVENT_GAP) {
        take_gap(r, stored, event);
    } else if (event->type == TF_EVENT_SUBSCRIBED) {
        r->failures = 0;
        tf_mqtt_problem_clear(&r->problem, r->context, channel_of(r));
    } else if (event->type == TF_EVENT_ENDED || event->type == TF_EVENT_CHANNEL_REFUSED) {
        fail(r, now, event->code, event->text);
        return false;
    }
    return true;
}

/* True: it has used the hub. */
static bool read_on(tf_mqtt_resend *r, const tf_store_channel *stored, tf_time now, bool is_online)
{
    bool has_worked = false;
    for (const tf_node_event *event; r->local != NULL && (event = tf_local_peek(r->local)) != NULL &&
                                     take_event(r, stored, event, now, is_online);) {
        tf_local_pop(r->local);
        has_worked = true;
    }
    if (r->unwanted >= JUMP_AFTER) {
        const uint64_t wanted = tf_min(tf_mqtt_waiting_next_wanted(r->waiting), r->scanned);
        r->unwanted = 0;
        if (wanted > r->waiting->position) {
            move_to(r, wanted);
        }
    }
    return has_worked;
}

/* -- retries ------------------------------------------------------------------------------------------------------- */

/* Trimming the channel is how an operator gives up a message, so the messages behind it are tried at once. */
static void pass_trimmed(tf_mqtt_resend *r, const tf_store_channel *stored)
{
    const uint64_t removed = tf_mqtt_receipts_count_open(&r->receipts, 0, stored->first);
    count_lost(r, removed, tf_slice_str("removed"));
    tf_mqtt_receipts_advance(&r->receipts, stored->first);
    if (removed > 0) {
        tf_mqtt_waiting_hurry(r->waiting, false);
    }
}

static void plan_retries(tf_mqtt_resend *r, tf_time now, bool is_online, tf_time *deadline)
{
    if (is_idle(r)) {
        tf_mqtt_waiting_end_retries(r->waiting, now);
    }
    if (!is_online || r->is_draining) {
        return;
    }
    if (r->request != 0 && is_open(r, r->request)) {
        tf_mqtt_receipts_settle(&r->receipts, r->request, true);
        tf_mqtt_waiting_hurry(r->waiting, true);
    }
    const uint64_t lowest = tf_mqtt_waiting_wake(r->waiting, now, deadline);
    if (lowest != TF_MQTT_WAITING_NONE) {
        TF_MQTT_BRIDGE_LOG(r->context, TF_LOG_INFO, "bridge_resending", tf_log_str("source", channel_of(r)),
                           tf_log_uint("seq", lowest));
    }
    if (lowest < r->waiting->position) {
        move_to(r, lowest);
    }
}

void tf_mqtt_resend_settle(tf_mqtt_resend *r, const tf_mqtt_outgoing *message)
{
    tf_mqtt_receipts_settle(&r->receipts, message->seq, true);
    r->growing = message->qos == 1 ? message->seq : 0;
}

/* -- progress ------------------------------------------------------------------------------------------------------ */

/* What the store has not taken is offered again. True: it has used the hub. */
static bool save_cursor(tf_mqtt_resend *r, const tf_store_channel *stored, tf_time now, tf_time *deadline)
{
    tf_hub *hub = r->context->view.hub;
    const uint64_t saved = saved_position(r);
    const bool is_overdue = now >= r->save_at;
    const bool moves = saved != r->receipts.first && (r->cursor.value.next != r->receipts.first || is_overdue);
    const bool trims = saved > stored->first && is_overdue;
    r->cursor.value.next = r->receipts.first;
    if (moves) {
        tf_lazy_cursor_moved(hub, &r->cursor, true);
    }
    if (trims) {
        tf_hub_resume_trim(hub, r->cursor.channel, saved);
    }
    if (saved != r->receipts.first || saved > stored->first) {
        r->save_at = is_overdue ? now + SAVE_AGAIN_AFTER : r->save_at;
        *deadline = tf_time_min(*deadline, r->save_at);
    }
    return moves || trims;
}

/* A receipt covers many messages, and QoS 1 allows that a crash repeats some. True: it has used the hub. */
static bool save_progress(tf_mqtt_resend *r, const tf_store_channel *stored, tf_time now, tf_time *deadline)
{
    const bool may_wait = !r->is_draining && !is_idle(r) && r->queue.launched < TF_MQTT_UNSAVED_MAX / 2;
    const bool has_sent = tf_mqtt_receipts_save(&r->receipts, may_wait ? r->growing : 0, now, deadline);
    return save_cursor(r, stored, now, deadline) || has_sent;
}

static void take_counts(tf_mqtt_resend *r)
{
    r->counts.sent += r->queue.delivered;
    count_expired(r, r->queue.expired);
    count_lost(r, r->past_limits, tf_slice_str("a limit of the channel that they came from"));
    r->queue.delivered = r->queue.expired = r->past_limits = 0;
    if (!tf_mqtt_resend_is_busy(r)) {
        r->queue.launched = r->queue.sent_count;
    }
}

bool tf_mqtt_resend_run(tf_mqtt_resend *r, tf_time now, bool is_online, tf_time *deadline)
{
    tf_store_channel stored;
    const tf_err err = find_channel(r, &stored);
    if (err != TF_OK && err != TF_ERR_CLOSED && now >= r->retry_at) {
        fail_here(r, now, err);
    }
    if (now < r->retry_at) {
        *deadline = tf_time_min(*deadline, r->retry_at);
    }
    if ((err != TF_OK && err != TF_ERR_CLOSED) || !follow_channel(r, err == TF_OK ? &stored : NULL)) {
        return false;
    }
    bool has_worked = err == TF_OK && read_on(r, &stored, now, is_online);
    if (err == TF_OK && r->scanned > stored.head) {
        r->waiting->is_loading = false;
        pass_trimmed(r, &stored);
    }
    if (!r->waiting->is_loading) {
        plan_retries(r, now, is_online, deadline);
    }
    if (err == TF_OK && r->local == NULL && now >= r->retry_at) {
        subscribe(r, now);
        has_worked = true;
    }
    has_worked = (err == TF_OK && save_progress(r, &stored, now, deadline)) || has_worked;
    take_counts(r);
    return has_worked;
}

void tf_mqtt_resend_drain(tf_mqtt_resend *r)
{
    r->is_draining = true;
}

bool tf_mqtt_resend_is_busy(const tf_mqtt_resend *r)
{
    return !tf_mqtt_receipts_are_saved(&r->receipts) ||
           (r->cursor.value.channel != 0 && saved_position(r) != r->receipts.first);
}

uint64_t tf_mqtt_resend_unsaved(const tf_mqtt_resend *r)
{
    return r->queue.launched;
}

/* -- status -------------------------------------------------------------------------------------------------------- */

uint64_t tf_mqtt_resend_backlog(const tf_mqtt_resend *r)
{
    tf_store_channel stored;
    if (find_channel(r, &stored) != TF_OK || stored.number != r->cursor.value.channel) {
        return 0;
    }
    return tf_mqtt_receipts_count_open(&r->receipts, stored.first, stored.head + 1);
}

void tf_mqtt_resend_report(const tf_mqtt_resend *r, tf_bridge_status *status)
{
    tf_bridge_counts *counts = &status->counts[TF_BRIDGE_PUSH];
    counts->sent += r->counts.sent;
    counts->expired += r->counts.expired;
    counts->lost += r->counts.lost;
    tf_mqtt_problem_report(&r->problem, channel_of(r), status);
}
