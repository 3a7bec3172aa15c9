#include "node/mqtt/bridge/resend.h"

#include <stdlib.h>

#include "node/hub/readers.h"
#include "node/mqtt/bridge/receipts.h"
#include "node/mqtt/bridge/values.h"

#define TOPICS_MAX 100000u                  /* as many as the ledger holds */
#define RETRY_PAUSE_LEAST (30 * TF_SECOND)  /* a retry can cost a connection */
#define RETRY_PAUSE_MOST (3600 * TF_SECOND) /* so a topic that stays denied costs 24 messages a day */
#define DECLINED UINT64_MAX

/* A pass reads the channel from its cursor, and retries the messages one at a time. It leaves a message that the broker
 * refuses again where it is, and skips the rest of that topic. */
typedef struct retry_pass {
    uint64_t end;  /* 0: none is running */
    tf_map topics; /* DECLINED, or a size that exceeds all that the broker has taken of the topic */
    uint64_t seq;  /* of the message in the queue; 0: none */
    uint64_t topic;
    tf_time at; /* of the next one; 0: none is planned */
    tf_time pause;
    bool may_repeat; /* the last message has QoS 1 */
} retry_pass;

struct tf_mqtt_resend {
    const tf_mqtt_bridge_context *context;
    tf_follower *progress; /* it stops at the first message that still waits */
    tf_mqtt_queue *queue;
    uint64_t position;  /* of the subscription, which reads on to the head */
    uint64_t scanned;   /* the furthest position */
    uint64_t requested; /* after the last request */
    uint64_t serving;   /* a request is being served up to here */
    uint64_t lost;
    retry_pass pass;
    tf_mqtt_receipts receipts;
    tf_map resent; /* the hashes of the retained messages that the broker has accepted, by topic */
    bool needs_values;
    tf_mqtt_meta_room room;
    uint8_t parts[TF_MQTT_BRIDGE_PARTS_MAX];
};

tf_mqtt_resend *tf_mqtt_resend_new(const tf_mqtt_bridge_context *context)
{
    tf_mqtt_resend *r = calloc(1, sizeof(*r));
    if (r != NULL) {
        r->context = context;
        tf_map_init(&r->resent, context->view.mem, context->view.instance);
        tf_map_init(&r->pass.topics, context->view.mem, context->view.instance);
        tf_mqtt_receipts_init(&r->receipts, &context->view);
    }
    return r;
}

void tf_mqtt_resend_free(tf_mqtt_resend *r)
{
    tf_map_clear(&r->resent);
    tf_map_clear(&r->pass.topics);
    tf_mqtt_receipts_free(&r->receipts);
    free(r);
}

void tf_mqtt_resend_attach(tf_mqtt_resend *r, tf_follower *progress, tf_mqtt_queue *queue)
{
    r->progress = progress;
    r->queue = queue;
}

static const char *channel_of(const tf_mqtt_resend *r)
{
    return r->context->settings->refused_channel;
}

static bool find_channel(const tf_mqtt_resend *r, tf_store_channel *out)
{
    const tf_store *store = r->context->view.store;
    return store->table->channel_find(store->ctx, tf_slice_str(channel_of(r)), out) == TF_OK;
}

static uint64_t hash_of(tf_slice bytes)
{
    return XXH3_64bits(bytes.data, bytes.len);
}

static uint64_t known_of(const retry_pass *pass, tf_slice topic)
{
    uint64_t known = 0;
    (void)tf_map_get(&pass->topics, hash_of(topic), &known);
    return known;
}

static bool is_waiting(const tf_mqtt_resend *r, uint64_t seq)
{
    return seq >= r->progress->read && tf_mqtt_receipts_count_open(&r->receipts, seq, seq + 1) > 0;
}

static void count_lost(tf_mqtt_resend *r, uint64_t count, const char *cause)
{
    r->lost += count;
    TF_MQTT_BRIDGE_LOG(r->context, TF_LOG_WARN, "bridge_lost", tf_log_str("source", channel_of(r)),
                       tf_log_uint("messages", count), tf_log_str("reason", cause));
}

/* -- reading ------------------------------------------------------------------------------------------------------- */

void tf_mqtt_resend_open(tf_mqtt_resend *r, uint64_t next)
{
    r->position = next;
}

void tf_mqtt_resend_reset(tf_mqtt_resend *r, uint64_t next)
{
    r->position = next;
    r->scanned = r->requested = r->serving = r->pass.end = r->pass.seq = 0;
    tf_mqtt_receipts_reset(&r->receipts);
}

void tf_mqtt_resend_close(tf_mqtt_resend *r, const tf_local_channel *local)
{
    tf_mqtt_receipts_recall(&r->receipts, local);
}

static tf_err enqueue(tf_mqtt_resend *r, const tf_mqtt_bridge_rule *rule, const tf_mqtt_message *message)
{
    tf_mqtt_outgoing outgoing = tf_mqtt_bridge_outgoing(r->context, rule, message, r->parts);
    if (outgoing.retain && outgoing.payload.len > 0) {
        outgoing.then_clears = tf_mqtt_values_is_cleared(r->context, message->topic);
    }
    if (outgoing.retain && !outgoing.then_clears) {
        outgoing.is_outdated = tf_mqtt_receipts_is_outdated(&r->receipts, message->topic, outgoing.seq);
        outgoing.retain = !outgoing.is_outdated;
    }
    if (r->pass.end != 0) {
        const bool is_likely = outgoing.payload.len < known_of(&r->pass, message->topic);
        outgoing.retry = is_likely ? TF_MQTT_RETRY_LIKELY : TF_MQTT_RETRY_DOUBTFUL;
    }
    return tf_mqtt_queue_put(r->queue->outflow, r->queue, &outgoing);
}

/* Only a request gives up a message that has no rule, because the rule may be missing by mistake. */
static tf_err send_again(tf_mqtt_resend *r, const tf_node_event *event)
{
    tf_mqtt_meta meta;
    if (!is_waiting(r, event->seq) || tf_mqtt_meta_read(event->meta, &r->room, &meta) != NULL) {
        return TF_OK;
    }
    const tf_mqtt_bridge_rule *rule = tf_mqtt_bridge_rule_for(r->context->settings, TF_BRIDGE_PUSH, meta.topic);
    retry_pass *pass = &r->pass;
    if (pass->end != 0 && (rule == NULL || known_of(pass, meta.topic) == DECLINED)) {
        return TF_OK;
    }
    if (rule == NULL) {
        count_lost(r, 1, "no push rule matches it any more");
        return TF_OK;
    }
    tf_err err = enqueue(r, rule,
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

/* Whoever may write to the channel must not reach the broker through it. */
static bool is_set_aside(const tf_node_event *event)
{
    return tf_node_id_eq(&event->sender, &tf_broker_push_owner);
}

/* Takes each message once, before it is sent. */
static void scan(tf_mqtt_resend *r, const tf_node_event *event)
{
    r->scanned = event->seq + 1;
    if (is_set_aside(event)) {
        tf_mqtt_receipts_scan(&r->receipts, event, &r->room);
        return;
    }
    tf_mqtt_receipts_settle(&r->receipts, event->seq, false);
    if (tf_slice_eq(event->body, tf_slice_str(TF_MQTT_RESEND_REQUEST))) {
        r->requested = event->seq + 1;
    } else {
        TF_MQTT_BRIDGE_LOG(r->context, TF_LOG_WARN, "bridge_undeliverable", tf_log_str("source", channel_of(r)),
                           tf_log_uint("seq", event->seq),
                           tf_log_str("reason", "the only request in this channel is " TF_MQTT_RESEND_REQUEST));
    }
}

tf_err tf_mqtt_resend_take(tf_mqtt_resend *r, const tf_node_event *event)
{
    const bool is_requested = event->seq < r->serving;
    if (is_requested && !tf_mqtt_queue_has_room(r->queue)) {
        return TF_ERR_AGAIN;
    }
    if (event->seq >= r->scanned) {
        scan(r, event);
    }
    const bool is_due = is_set_aside(event) && (is_requested || event->seq < r->pass.end);
    const tf_err err = is_due ? send_again(r, event) : TF_OK;
    if (err != TF_OK) {
        return err;
    }
    if (is_requested) {
        tf_follower_took(r->progress, event->seq);
    }
    r->position = event->seq + 1;
    return TF_OK;
}

/* These two take messages that will not arrive, and return how many of them are news. */
static uint64_t skip_in_turn(tf_mqtt_resend *r, uint64_t first, uint64_t end)
{
    const uint64_t count = tf_follower_skip(r->progress, first, end);
    return tf_mqtt_receipts_count_open(&r->receipts, end - count, end);
}

static uint64_t skip_in_pass(tf_mqtt_resend *r, uint64_t first, uint64_t end)
{
    uint64_t count = 0;
    for (uint64_t seq = first; seq < end; seq++) {
        if (is_waiting(r, seq)) {
            tf_mqtt_receipts_settle(&r->receipts, seq, first > r->progress->read);
            count++;
        }
    }
    return count;
}

uint64_t tf_mqtt_resend_skip(tf_mqtt_resend *r, uint64_t first, uint64_t end)
{
    const bool is_in_pass = r->position < r->pass.end;
    r->position = end;
    if (r->progress->read < r->serving) {
        return skip_in_turn(r, first, end);
    }
    return is_in_pass ? skip_in_pass(r, first, end) : 0;
}

/* -- passes and requests ------------------------------------------------------------------------------------------- */

void tf_mqtt_resend_note_accepted(tf_mqtt_resend *r, tf_slice topic, const tf_mqtt_outgoing *message)
{
    r->pass.pause = 0;
    if (message->retry == TF_MQTT_RETRY_DOUBTFUL && message->payload.len >= known_of(&r->pass, topic)) {
        tf_err err = tf_map_put(&r->pass.topics, hash_of(topic), message->payload.len + 1);
        (void)err; /* the next one then goes alone too */
    }
    const bool may_need_value = (message->retain || message->is_outdated) && r->resent.count < TOPICS_MAX;
    if (may_need_value && tf_map_put(&r->resent, hash_of(topic), hash_of(message->payload)) == TF_OK) {
        r->needs_values = true;
    }
}

bool tf_mqtt_resend_is_retrying(const tf_mqtt_resend *r)
{
    return r->pass.seq != 0;
}

void tf_mqtt_resend_finish_retry(tf_mqtt_resend *r)
{
    retry_pass *pass = &r->pass;
    bool has_room = pass->topics.count < TOPICS_MAX;
    if (r->queue->declined == 0) {
        tf_mqtt_receipts_settle(&r->receipts, pass->seq, pass->seq > r->progress->read);
    } else if (tf_map_put(&pass->topics, pass->topic, DECLINED) != TF_OK) {
        has_room = false;
    }
    pass->end = has_room ? pass->end : 0;
    pass->seq = r->queue->declined = 0;
}

/* True: it has started to serve a request, or a pass that was due. */
static bool start_sending(tf_mqtt_resend *r, tf_time now, tf_time *deadline)
{
    retry_pass *pass = &r->pass;
    if (r->requested > r->serving) {
        tf_mqtt_outflow_forgive(r->queue->outflow);
        r->serving = r->requested;
        return true;
    }
    if (r->progress->read >= r->position) {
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
    pass->end = r->position;
    tf_map_clear(&pass->topics);
    return true;
}

/* Runs while nothing is being sent. No gap then reports the messages that retention removes. */
static tf_mqtt_resend_result watch(tf_mqtt_resend *r, uint64_t number, bool is_draining, tf_time now, tf_time *deadline)
{
    tf_mqtt_resend_result result = {0};
    tf_store_channel stored;
    if (!find_channel(r, &stored) || stored.number != number) {
        return result;
    }
    if (r->position < r->progress->known && r->position <= stored.head) { /* it has not read all receipts yet */
        return result;
    }
    r->pass.end = 0;
    result.needs_values = r->needs_values;
    r->needs_values = false;
    const uint64_t removed =
        skip_in_turn(r, r->progress->read, stored.first < r->position ? stored.first : r->position);
    if (removed > 0) {
        count_lost(r, removed, "removed");
    }
    result.needs_restart = !is_draining && start_sending(r, now, deadline);
    if (result.needs_restart) {
        TF_MQTT_BRIDGE_LOG(r->context, TF_LOG_INFO, "bridge_resending", tf_log_str("source", channel_of(r)),
                           tf_log_uint("before", r->pass.end != 0 ? r->pass.end : r->requested - 1));
    }
    return result;
}

tf_mqtt_resend_result tf_mqtt_resend_run(tf_mqtt_resend *r, tf_local_channel *local, uint64_t number, bool is_draining,
                                         tf_time now, tf_time *deadline)
{
    while (r->progress->read < r->position && !is_waiting(r, r->progress->read)) {
        tf_follower_took(r->progress, r->progress->read);
    }
    uint64_t oldest = 0;
    const bool is_sending =
        tf_mqtt_queue_oldest(r->queue, &oldest) || r->position < r->pass.end || r->position < r->serving;
    tf_mqtt_resend_result result =
        is_sending ? (tf_mqtt_resend_result){0} : watch(r, number, is_draining, now, deadline);
    tf_mqtt_receipts_pass(&r->receipts, r->progress->done);
    /* A receipt covers many messages, and QoS 1 allows that a crash repeats some. */
    const bool may_wait = r->pass.end != 0 && r->pass.may_repeat && !is_draining;
    result.has_worked = tf_mqtt_receipts_save(&r->receipts, local, may_wait ? r->position : 0);
    return result;
}

/* -- the retained messages of the sources -------------------------------------------------------------------------- */

void tf_mqtt_resend_note_read(tf_mqtt_resend *r, tf_slice topic, uint64_t seq)
{
    tf_mqtt_receipts_note_read(&r->receipts, topic, seq);
}

void tf_mqtt_resend_note_taken(tf_mqtt_resend *r, tf_slice topic, uint64_t seq)
{
    tf_mqtt_receipts_note_taken(&r->receipts, topic, seq);
}

bool tf_mqtt_resend_has_displaced(const tf_mqtt_resend *r, const tf_mqtt_message *value)
{
    uint64_t resent = 0;
    return tf_map_get(&r->resent, hash_of(value->topic), &resent) && resent != hash_of(value->body);
}

bool tf_mqtt_resend_forget_displaced(tf_mqtt_resend *r)
{
    if (!r->needs_values) {
        tf_map_clear(&r->resent);
    }
    return !r->needs_values;
}

/* -- status -------------------------------------------------------------------------------------------------------- */

bool tf_mqtt_resend_has_request(const tf_mqtt_resend *r)
{
    return r->progress->done < r->serving;
}

uint64_t tf_mqtt_resend_backlog(const tf_mqtt_resend *r)
{
    tf_store_channel stored;
    if (r->progress == NULL || r->progress->known == 0 || !find_channel(r, &stored)) {
        return 0;
    }
    const uint64_t end = stored.head + 1;
    return tf_mqtt_receipts_count_open(&r->receipts, end - tf_follower_backlog(r->progress, stored.first, end), end);
}

uint64_t tf_mqtt_resend_lost(const tf_mqtt_resend *r)
{
    return r->lost;
}
