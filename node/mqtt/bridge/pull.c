#include "node/mqtt/bridge/pull.h"

#include <stdlib.h>

#include "node/base/backoff.h"
#include "node/hub/hub_ready.h"
#include "node/hub/hub_time.h"
#include "node/mqtt/bridge/problem.h"
#include "node/mqtt/codec/meta.h"
#include "node/mqtt/codec/topic.h"
#include "node/mqtt/front.h"
#include "node/runtime/local_inbox.h"
#include "node/sys/edge_mem.h"

#define RETRIES_ARE_A_STALL (2 * TF_SECOND)
#define CHECK_CLOSED_EVERY TF_SECOND

/* A channel with sends that are not answered, or a closed channel whose messages wait at the broker. Any other target is
 * freed, so it cannot outlast a deletion. */
typedef struct target {
    tf_list_node in_pull;
    tf_local_channel *local;
    tf_inbox inbox;
    size_t unanswered;
    uint64_t retained_end; /* the ticket after that of its last retained message */
    bool is_closed;        /* its messages are declined until the broker sends them again, from the first */
    bool is_due;           /* they should be tried again */
    tf_time retry_at;      /* not earlier, unless the hub can tell whether the channel is still closed */
    char name[TF_CHANNEL_NAME_MAX + 1];
} target;

struct tf_mqtt_pull {
    const tf_mqtt_bridge_context *context;
    tf_mqtt_ledger *ledger;
    tf_list targets;
    tf_list ready; /* unused, because each run looks at every target */
    uint64_t mark;
    uint64_t last_id;
    bool has_failed;
    uintptr_t routes;    /* the address of those of the last run, to notice a reload */
    tf_time check_at;    /* of closed targets */
    tf_time retry_pause; /* for a closed channel that only a send reveals, as in a mirror */
    tf_bridge_counts counts;
    tf_mqtt_problem problem;
    char stalled_channel[TF_CHANNEL_NAME_MAX + 1];
    uint8_t meta[TF_META_MAX];
};

static target *next_target(const tf_mqtt_pull *pull, const target *after)
{
    tf_list_node *at = after == NULL ? pull->targets.head.next : after->in_pull.next;
    return at == &pull->targets.head ? NULL : TF_CONTAINER(at, target, in_pull);
}

static void close_target(target *t)
{
    tf_local_free(t->local);
    tf_list_remove(&t->inbox.in_ready);
    tf_list_remove(&t->in_pull);
    tf_free(tf_edge_mem(), t, sizeof(*t));
}

static void close_targets(tf_mqtt_pull *pull)
{
    for (target *t = next_target(pull, NULL), *next = NULL; t != NULL; t = next) {
        next = next_target(pull, t);
        close_target(t);
    }
}

static tf_refusal predict(const tf_mqtt_pull *pull, const target *t)
{
    const tf_args_ready request = {.method = TF_READY_SEND, .channel = tf_slice_str(t->name)};
    return tf_hub_predict_refusal(pull->context->view.hub, NULL, &request);
}

/* NULL: out of memory. */
static target *target_for(tf_mqtt_pull *pull, tf_slice name)
{
    target *t = NULL;
    while ((t = next_target(pull, t)) != NULL && !tf_slice_eq(name, tf_slice_str(t->name))) {
    }
    if (t != NULL || (t = tf_alloc(tf_edge_mem(), sizeof(*t))) == NULL) {
        return t;
    }
    if (tf_local_open_as(pull->context->host->node, name, &pull->context->owner, false, &t->local) != TF_OK) {
        tf_free(tf_edge_mem(), t, sizeof(*t));
        return NULL;
    }
    memcpy(t->name, name.data, name.len);
    tf_inbox_init(&t->inbox, &pull->ready, t);
    t->inbox.is_pull = true;
    t->is_closed = predict(pull, t) == TF_REFUSAL_CHANNEL_CLOSED;
    tf_local_set_inbox(t->local, &t->inbox);
    tf_list_append(&pull->targets, &t->in_pull);
    return t;
}

tf_mqtt_pull *tf_mqtt_pull_new(const tf_mqtt_bridge_context *context, tf_mqtt_ledger *ledger)
{
    tf_mqtt_pull *pull = calloc(1, sizeof(*pull));
    if (pull != NULL) {
        pull->context = context;
        pull->ledger = ledger;
        pull->mark = tf_mqtt_bridge_mark(context);
        pull->last_id = tf_rand_u64(tf_edge_rand()) >> 5; /* the counter of a client id has at most 18 digits */
        tf_list_init(&pull->targets);
        tf_list_init(&pull->ready);
    }
    return pull;
}

void tf_mqtt_pull_free(tf_mqtt_pull *pull)
{
    if (pull != NULL) {
        close_targets(pull);
        free(pull);
    }
}

static void stall(tf_mqtt_pull *pull, tf_slice channel, tf_slice code, tf_slice text)
{
    char reason[TF_WHY_MAX];
    (void)snprintf(pull->stalled_channel, sizeof(pull->stalled_channel), "%.*s", (int)channel.len,
                   (const char *)channel.data);
    (void)tf_why(reason, "%.*s", (int)text.len, (const char *)text.data);
    tf_mqtt_problem_set(&pull->problem, pull->context, pull->stalled_channel, code, reason);
}

static void stall_on_closed(tf_mqtt_pull *pull, const target *t)
{
    if (!tf_mqtt_problem_is_set(&pull->problem)) {
        stall(pull, tf_slice_str(t->name), tf_refusal_code(TF_REFUSAL_CHANNEL_CLOSED),
              tf_slice_str("its messages wait at the broker; delete the channel, or give their topics another one"));
    }
}

static void end_stall(tf_mqtt_pull *pull, const target *t)
{
    if (!pull->has_failed && strcmp(pull->stalled_channel, t->name) == 0) {
        tf_mqtt_problem_clear(&pull->problem, pull->context, t->name);
    }
}

/* One message that can never be stored must not hold up all others. */
static tf_mqtt_verdict discard(tf_mqtt_pull *pull, const char *key, tf_slice name, tf_slice why)
{
    pull->counts.lost++;
    TF_MQTT_BRIDGE_LOG(pull->context, TF_LOG_WARN, "bridge_lost", tf_log_bytes(key, name), tf_log_uint("messages", 1),
                       tf_log_bytes("reason", why));
    return TF_MQTT_VERDICT_DISCARDED;
}

/* For store_qos0 = no. STORING: it must be stored all the same. */
static tf_mqtt_verdict pass_on(tf_mqtt_pull *pull, tf_slice channel, const tf_remote_send_args *send)
{
    const tf_mqtt_bridge_context *context = pull->context;
    for (const target *t = NULL; (t = next_target(pull, t)) != NULL;) {
        if (t->unanswered > 0 && tf_slice_eq(channel, tf_slice_str(t->name))) { /* one may have the same topic */
            return TF_MQTT_VERDICT_LATER;
        }
    }
    tf_activity activity = {.sender = context->owner,
                            .body = send->body,
                            .meta = send->meta,
                            .expires_ms =
                                (uint64_t)tf_expiry_shift(send->expires_ms, tf_hub_stepped(context->view.hub))};
    if (!tf_mqtt_front_deliver(context->host, channel, &activity)) {
        return TF_MQTT_VERDICT_STORING;
    }
    pull->counts.sent++;
    return TF_MQTT_VERDICT_DISCARDED;
}

static tf_mqtt_verdict store(tf_mqtt_pull *pull, const tf_mqtt_packet *publish, const tf_mqtt_target *route,
                             uint64_t ticket)
{
    uint8_t id[TF_CLIENT_ID_MAX];
    tf_mqtt_meta meta = {
        .topic = route->topic, .qos = publish->qos, .retain = publish->retain, .properties = publish->properties};
    tf_remote_send_args send = {.client_id = tf_slice_of(id, tf_client_id_make(pull->mark, ++pull->last_id, id)),
                                .body = publish->payload,
                                .meta = tf_slice_of(pull->meta, tf_mqtt_meta_write(&meta, pull->meta)),
                                .expires_ms = tf_mqtt_expires_ms(
                                    publish->properties, tf_edge_wall_ms() - tf_hub_stepped(pull->context->view.hub)),
                                .cookie = ticket};
    if (send.meta.len == 0 || !TF_SEND_FITS(send.body.len, send.meta.len, TF_BODY_MAX)) {
        return discard(pull, "topic", publish->topic, tf_slice_str("the message or its properties are too large"));
    }
    if (publish->qos == 0 && !publish->retain && !route->stores_qos0) {
        tf_mqtt_verdict verdict = pass_on(pull, tf_mqtt_target_channel(route), &send);
        if (verdict != TF_MQTT_VERDICT_STORING) {
            return verdict;
        }
    }
    target *t = target_for(pull, tf_mqtt_target_channel(route));
    if (t != NULL && t->is_closed) {
        if (publish->qos == 0 && !publish->retain) {
            (void)discard(pull, "target", tf_slice_str(t->name), tf_refusal_code(TF_REFUSAL_CHANNEL_CLOSED));
        }
        stall_on_closed(pull, t);
        return TF_MQTT_VERDICT_DECLINED;
    }
    tf_err err = t != NULL ? tf_local_send(t->local, &send) : TF_ERR_NOMEM;
    if (err == TF_OK) {
        t->unanswered++;
        if (publish->retain) {
            t->retained_end = ticket + 1;
            tf_mqtt_ledger_note_retained(pull->ledger, publish, tf_mqtt_target_channel(route));
        } else {
            tf_mqtt_ledger_note_live(pull->ledger, publish);
        }
        return TF_MQTT_VERDICT_STORING;
    }
    if (err != TF_ERR_AGAIN) {
        pull->has_failed = true;
        stall(pull, tf_mqtt_target_channel(route), tf_slice_str("unavailable"), tf_slice_str(tf_err_text(err)));
    }
    return TF_MQTT_VERDICT_LATER;
}

tf_mqtt_verdict tf_mqtt_pull_take(tf_mqtt_pull *pull, const tf_mqtt_packet *publish, const char *fault, uint64_t ticket)
{
    const tf_mqtt_bridge_context *context = pull->context;
    if (fault != NULL) {
        return discard(pull, "topic", publish->topic, tf_slice_str(fault));
    }
    tf_slice topic = tf_mqtt_bridge_pulled_topic(context->settings, publish->topic);
    if (topic.len == 0) {
        return discard(pull, "topic", publish->topic, tf_slice_str("no pull rule gives it a local topic"));
    }
    tf_mqtt_target route;
    const char *why = topic.len > TF_MQTT_TOPIC_MAX ? "the topic is too long"
                                                    : tf_mqtt_routes_publish(context->routes, topic, &route);
    if (why != NULL) {
        return discard(pull, "topic", publish->topic, tf_slice_str(why));
    }
    if (publish->retain &&
        tf_mqtt_ledger_take_replay(pull->ledger, tf_edge_now(), publish, tf_mqtt_target_channel(&route))) {
        return TF_MQTT_VERDICT_DISCARDED;
    }
    return store(pull, publish, &route, ticket);
}

static bool is_final(tf_slice code)
{
    tf_refusal refusal = tf_refusal_find(code);
    return refusal == TF_REFUSAL_MESSAGE_TOO_LARGE || refusal == TF_REFUSAL_INVALID_MESSAGE;
}

static void take_ack(tf_mqtt_pull *pull, target *t, const tf_node_event *ack)
{
    pull->counts.sent++;
    if (ack->cookie < t->retained_end) {
        tf_mqtt_ledger_note_commit(pull->ledger, tf_slice_str(t->name), ack->seq, ack->timestamp_ms);
    }
}

static void decline(tf_mqtt_pull *pull, target *t, tf_mqtt_protocol *protocol, const tf_node_event *refusal)
{
    if (!t->is_closed) {
        pull->retry_pause = tf_time_min(2 * pull->retry_pause + CHECK_CLOSED_EVERY, TF_COSTLY_PAUSE_MAX);
        t->retry_at = tf_edge_now() + pull->retry_pause;
        t->is_closed = true;
    }
    if (refusal->cookie < t->retained_end) { /* or it would be taken for a replay */
        tf_mqtt_ledger_forget_retained(pull->ledger);
    }
    if (!tf_mqtt_protocol_decline(protocol, refusal->cookie)) {
        (void)discard(pull, "target", tf_slice_str(t->name), refusal->code);
    }
    t->unanswered--;
    tf_local_resume(t->local);
}

static void take_answers(tf_mqtt_pull *pull, target *t, tf_mqtt_protocol *protocol)
{
    for (const tf_node_event *event; (event = tf_local_peek(t->local)) != NULL; tf_local_pop(t->local)) {
        if (event->type == TF_EVENT_ACK) {
            take_ack(pull, t, event);
        } else if (event->type == TF_EVENT_REFUSED && is_final(event->code)) {
            (void)discard(pull, "target", tf_slice_str(t->name), event->code);
            tf_local_resume(t->local);
        } else if (event->type == TF_EVENT_REFUSED && tf_refusal_find(event->code) == TF_REFUSAL_CHANNEL_CLOSED) {
            decline(pull, t, protocol, event);
            continue;
        } else {
            pull->has_failed = true;
            stall(pull, tf_slice_str(t->name), event->code, event->text);
            continue;
        }
        end_stall(pull, t);
        t->unanswered--;
        tf_mqtt_protocol_settle(protocol, event->cookie);
    }
}

static void check_closed(const tf_mqtt_pull *pull, target *t, tf_time now)
{
    const tf_refusal refusal = predict(pull, t);
    if (refusal == TF_REFUSAL_CHANNEL_CLOSED) {
        t->retry_at = 0;
    } else if (refusal != TF_REFUSAL_UNAVAILABLE && now >= t->retry_at) {
        t->is_due = true;
    }
}

/* A reload may have given the waiting topics another channel, so it also makes a closed target due. */
static void watch_closed(tf_mqtt_pull *pull, tf_mqtt_protocol *protocol, tf_time now, tf_time *deadline)
{
    const bool has_reloaded = pull->routes != (uintptr_t)pull->context->routes;
    const bool checks = now >= pull->check_at;
    pull->routes = (uintptr_t)pull->context->routes;
    pull->check_at = checks ? now + CHECK_CLOSED_EVERY : pull->check_at;
    for (target *t = NULL; (t = next_target(pull, t)) != NULL;) {
        if (!t->is_closed) {
            continue;
        }
        if (checks) {
            check_closed(pull, t, now);
        }
        t->is_due = t->is_due || has_reloaded;
        if (t->is_due && tf_mqtt_protocol_recall(protocol) && t->unanswered == 0) {
            t->is_closed = false;
            end_stall(pull, t);
        } else {
            stall_on_closed(pull, t);
            *deadline = tf_time_min(*deadline, pull->check_at);
        }
    }
}

bool tf_mqtt_pull_run(tf_mqtt_pull *pull, tf_mqtt_protocol *protocol, tf_time now, tf_time *deadline)
{
    for (target *t = NULL; (t = next_target(pull, t)) != NULL;) {
        take_answers(pull, t, protocol);
    }
    watch_closed(pull, protocol, now, deadline);
    for (target *t = next_target(pull, NULL), *next = NULL; t != NULL; t = next) {
        next = next_target(pull, t);
        const tf_inbox *inbox = &t->inbox;
        if (t->unanswered == 0 && !t->is_closed) {
            close_target(t);
        } else if (inbox->retried != TF_REFUSAL_NONE && !tf_mqtt_problem_is_set(&pull->problem)) {
            *deadline = tf_time_min(*deadline, inbox->retried_since + RETRIES_ARE_A_STALL);
            if (now >= inbox->retried_since + RETRIES_ARE_A_STALL) {
                stall(pull, tf_slice_str(t->name), tf_refusal_code(inbox->retried), tf_slice_str(inbox->retried_text));
            }
        }
    }
    if (!pull->has_failed) {
        return true;
    }
    pull->has_failed = false;
    close_targets(pull);
    tf_mqtt_ledger_forget_retained(pull->ledger);
    return false;
}

void tf_mqtt_pull_report(const tf_mqtt_pull *pull, tf_bridge_status *status)
{
    status->counts[TF_BRIDGE_PULL] = pull->counts;
    for (const target *t = NULL; (t = next_target(pull, t)) != NULL;) {
        status->counts[TF_BRIDGE_PULL].backlog += t->unanswered;
    }
    tf_mqtt_problem_report(&pull->problem, pull->stalled_channel, status);
}
