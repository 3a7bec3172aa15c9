/* It stores no state of its own. The client id of a copy depends only on the message and on the job's key, so neither a
 * restart nor another relay of the store copies it again.
 *
 * A round reads the channel to its head, copies the values before its goal, and reads on to its last copy. A newer
 * value that was stored just before the copy of an older one is copied too, so that the topic ends on it. */
#include "node/mqtt/retained/reappend.h"

#include <stdlib.h>
#include <xxhash.h>

#include "node/base/copy_id.h"
#include "node/hub/hub_expiry.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_time.h"
#include "node/runtime/local_inbox.h"

#define TOPICS_MAX 200000u   /* of one channel, in about 16 MiB; twice a listener's default, since clearings count */
#define READS_PER_TURN 1024u /* of one channel, before the others; about a millisecond */

static const tf_node_id origin = {"twofold MQTT retained commands"}; /* of the copies for a key */

/* The last retained message of a topic. */
typedef struct value {
    tf_list_node in_job;
    uint64_t topic; /* its hash */
    uint64_t seq;
    uint32_t copy_bytes; /* 0: it does not count as a copy */
    bool is_overtaken;   /* the copy of an older message follows it */
} value;

static uint64_t hash_of(tf_slice text)
{
    return XXH3_64bits(text.data, text.len);
}

static void move_to(tf_list *list, tf_list_node *node)
{
    tf_list_remove(node);
    tf_list_append(list, node);
}

static value *first_value(const tf_list *list)
{
    return tf_list_is_empty(list) ? NULL : TF_CONTAINER(list->head.next, value, in_job);
}

static void count_copy(tf_mqtt_reappend *j, value *v, size_t bytes)
{
    j->copies = j->copies - (v->copy_bytes != 0) + (bytes != 0);
    j->copy_bytes = j->copy_bytes - v->copy_bytes + bytes;
    v->copy_bytes = (uint32_t)bytes;
}

static void free_value(tf_mqtt_reappend *j, value *v)
{
    count_copy(j, v, 0);
    (void)tf_map_remove(&j->by_topic, v->topic);
    tf_list_remove(&v->in_job);
    free(v);
}

tf_mqtt_reappend *tf_mqtt_reappend_new(tf_mqtt_reappend_cause *cause, tf_slice name, const tf_store_channel *channel,
                                       uint64_t first, const tf_node_id *key)
{
    tf_mqtt_reappend *j = calloc(1, sizeof(*j));
    if (j == NULL) {
        return NULL;
    }
    j->cause = cause;
    memcpy(j->channel, name.data, name.len);
    j->number = channel->number;
    j->epoch = channel->epoch;
    j->read = j->cleared = j->wish = first;
    j->is_for_key = key != NULL;
    j->key_hash = key != NULL ? XXH3_64bits(key->bytes, sizeof(key->bytes)) : 0;
    tf_map_init(&j->by_topic, cause->context->view.mem, cause->context->view.instance);
    tf_list_init(&j->values);
    tf_list_init(&j->due);
    tf_list_init(&j->sent);
    return j;
}

static void close_local(tf_mqtt_reappend *j)
{
    tf_local_free(j->local);
    tf_list_remove(&j->inbox.in_ready);
    j->local = NULL;
    j->inbox.retried = TF_REFUSAL_NONE;
}

void tf_mqtt_reappend_free(tf_mqtt_reappend *j)
{
    size_t position = 0;
    for (uint64_t topic = 0, found = 0; tf_map_next(&j->by_topic, &position, &topic, &found);) {
        free((value *)(uintptr_t)found);
    }
    close_local(j);
    tf_map_clear(&j->by_topic);
    tf_list_remove(&j->in_list);
    free(j);
}

bool tf_mqtt_reappend_is_of(const tf_mqtt_reappend *j, const tf_store_channel *channel)
{
    return j->number == channel->number && j->epoch == channel->epoch;
}

/* -- reading ------------------------------------------------------------------------------------------------------- */

static size_t size_of(tf_slice client_id, const tf_stored *stored)
{
    return client_id.len + stored->meta.len + stored->body.len;
}

bool tf_mqtt_reappend_read(const tf_mqtt_reappend *j, const tf_stored *stored, tf_mqtt_message *out)
{
    tf_mqtt_reappend_context *context = j->cause->context;
    size_t route = 0;
    tf_mqtt_meta meta;
    const tf_slice text = tf_copy_unwrap(stored->client_id, stored->meta);
    if (tf_mqtt_meta_read(text, &context->room.meta, &meta) != NULL || !meta.retain) {
        return false;
    }
    if (!tf_mqtt_routes_find_channel(context->routes, tf_slice_str(j->channel), &route)) {
        *out = (tf_mqtt_message){.topic = meta.topic};
        return true;
    }
    const tf_activity activity = {.seq = stored->seq,
                                  .sender = stored->origin,
                                  .client_id = stored->client_id,
                                  .timestamp_ms = (uint64_t)stored->timestamp_ms,
                                  .meta = text};
    return tf_mqtt_message_read(context->routes, route, &activity, &context->room, out) == NULL;
}

static void take_message(tf_mqtt_reappend *j, const tf_stored *stored)
{
    tf_mqtt_message message;
    if (!tf_mqtt_reappend_read(j, stored, &message)) {
        return;
    }
    uint64_t instance = 0;
    uint64_t copied = 0; /* the seq of the message that it is a copy of */
    const bool was_for_key =
        tf_node_id_eq(&stored->origin, &origin) && tf_client_id_split(stored->client_id, &instance, &copied);
    if (!was_for_key) {
        copied = tf_copy_id_read(stored->client_id).seq;
    }
    const uint64_t topic = hash_of(message.topic);
    uint64_t found = 0;
    value *v = tf_map_get(&j->by_topic, topic, &found) ? (value *)(uintptr_t)found : NULL;
    if (v != NULL && copied != 0 && copied < v->seq) {
        v->is_overtaken = true;
        move_to(&j->due, &v->in_job);
        return;
    }
    if (v != NULL) {
        free_value(j, v);
    }
    if (j->is_for_key && was_for_key && instance == j->key_hash) {
        return;
    }
    v = j->by_topic.count < TOPICS_MAX ? malloc(sizeof(*v)) : NULL;
    if (v == NULL || tf_map_put(&j->by_topic, topic, (uintptr_t)v) != TF_OK) {
        free(v);
        j->problem = "the channel has too many retained topics";
        return;
    }
    *v = (value){.topic = topic, .seq = stored->seq};
    count_copy(j, v, copied != 0 ? size_of(stored->client_id, stored) : 0);
    tf_list_append(&j->values, &v->in_job);
}

static value *first_before_goal(const tf_mqtt_reappend *j)
{
    value *v = first_value(&j->values);
    return v != NULL && v->seq < j->goal ? v : NULL;
}

/* A subscription would hide expired messages, which replace older values too. TF_ERR_AGAIN: the store is reading.
 * TF_ERR_LIMIT_ITEMS: its turn is over. */
static tf_err read_on(tf_mqtt_reappend *j, const tf_store_channel *channel)
{
    const tf_store *store = j->cause->context->view.store;
    if (j->read < channel->first) {
        j->read = channel->first;
    }
    for (;;) {
        if (j->end == 0 && (first_before_goal(j) != NULL || !tf_list_is_empty(&j->due))) {
            j->end = channel->head + 1;
        }
        if (j->read > channel->head || j->read >= (j->end != 0 ? j->end : j->goal)) {
            return TF_OK;
        }
        tf_stored stored;
        const tf_store_presence presence = store->table->read(store->ctx, j->number, j->read, &stored);
        if (presence == TF_STORE_LATER) {
            return TF_ERR_AGAIN;
        }
        if (presence == TF_STORE_HERE) {
            take_message(j, &stored);
        }
        j->read = presence == TF_STORE_HERE ? j->read + 1 : stored.seq;
        if (j->read % READS_PER_TURN == 0) {
            j->end = j->end != 0 ? channel->head + 1 : 0;
            return TF_ERR_LIMIT_ITEMS;
        }
    }
}

/* -- copying ------------------------------------------------------------------------------------------------------- */

/* It may call the store, which ends the validity of the message. */
static bool is_owed(const tf_mqtt_reappend *j, const value *v, const tf_stored *stored)
{
    const tf_hub *hub = j->cause->context->view.hub;
    if (tf_hub_has_expired(hub, tf_hub_expiry(hub, tf_slice_str(j->channel), stored))) {
        return false;
    }
    return v->is_overtaken || j->cause->is_owed(j, stored);
}

/* Returns NULL, or why the value cannot be copied. */
static const char *check_room(const tf_mqtt_reappend *j, const value *v, size_t bytes)
{
    if (j->cause->check_room == NULL || v->is_overtaken) {
        return NULL;
    }
    return j->cause->check_room(j, j->copies + (v->copy_bytes == 0), j->copy_bytes - v->copy_bytes + bytes);
}

static tf_slice make_id(const tf_mqtt_reappend *j, const value *v, const tf_stored *stored,
                        uint8_t id[TF_CLIENT_ID_MAX])
{
    if (j->is_for_key) {
        return tf_slice_of(id, tf_client_id_make(j->key_hash, stored->seq, id));
    }
    uint64_t time_ms = tf_bridge_id_read(stored->client_id).time_ms;
    if (time_ms == 0 || time_ms > INT64_MAX) {
        time_ms = tf_copy_id_time(stored->client_id, (uint64_t)tf_stored_clock(stored));
    }
    return tf_slice_of(
        id, tf_copy_id_make((tf_bridge_source){.seq = stored->seq, .time_ms = time_ms}, v->is_overtaken, id));
}

/* A handle has one sender. TF_ERR_AGAIN: answers have to come first. */
static tf_err send_copy(tf_mqtt_reappend *j, const tf_stored *stored, tf_slice id)
{
    tf_mqtt_reappend_context *context = j->cause->context;
    const tf_slice channel = tf_slice_str(j->channel);
    const tf_node_id *sender = j->is_for_key ? &origin : &stored->origin;
    if (j->local == NULL || !tf_node_id_eq(sender, &j->sender)) {
        if (tf_local_unacked(j->local) > 0) {
            return TF_ERR_AGAIN;
        }
        close_local(j);
        j->sender = *sender;
        tf_err err = tf_local_open_as(context->host->node, channel, sender, true, &j->local);
        if (err != TF_OK) {
            return err;
        }
        tf_inbox_init(&j->inbox, &context->ready, j);
        tf_local_set_inbox(j->local, &j->inbox);
    }
    const int64_t expires_ms =
        tf_expiry_shift(tf_hub_expiry(context->view.hub, channel, stored), -tf_hub_stepped(context->view.hub));
    return tf_local_send(
        j->local,
        &(tf_remote_send_args){.client_id = id, .body = stored->body, .meta = stored->meta, .expires_ms = expires_ms});
}

/* Sends a due value or drops it. TF_ERR_AGAIN: it has to wait. */
static tf_err settle_value(tf_mqtt_reappend *j, value *v)
{
    const tf_store *store = j->cause->context->view.store;
    uint8_t room[TF_CLIENT_ID_MAX];
    tf_stored stored;
    tf_store_presence presence = store->table->read(store->ctx, j->number, v->seq, &stored);
    if (presence == TF_STORE_HERE) {
        presence = is_owed(j, v, &stored) ? store->table->read(store->ctx, j->number, v->seq, &stored) : TF_STORE_GONE;
    }
    if (presence == TF_STORE_LATER) {
        return TF_ERR_AGAIN;
    }
    if (presence != TF_STORE_HERE) {
        free_value(j, v);
        return TF_OK;
    }
    const tf_slice id = make_id(j, v, &stored, room);
    uint8_t wrapped[TF_META_MAX];
    stored.meta = tf_copy_wrap(id, tf_copy_unwrap(stored.client_id, stored.meta), stored.body.len, wrapped);
    const char *problem = check_room(j, v, size_of(id, &stored));
    if (problem != NULL) {
        j->problem = problem;
        free_value(j, v);
        return TF_OK;
    }
    tf_err err = send_copy(j, &stored, id);
    if (err == TF_OK) {
        count_copy(j, v, size_of(id, &stored));
        move_to(&j->sent, &v->in_job);
    }
    return err;
}

static tf_err send_due(tf_mqtt_reappend *j)
{
    value *v = first_before_goal(j);
    const uint64_t passed = v == NULL || j->cause->passed == NULL ? 0 : j->cause->passed(j);
    for (; v != NULL; v = first_before_goal(j)) {
        if (v->seq < passed) {
            free_value(j, v);
        } else {
            move_to(&j->due, &v->in_job);
        }
    }
    tf_err err = TF_OK;
    while (err == TF_OK && (v = first_value(&j->due)) != NULL) {
        err = settle_value(j, v);
    }
    return err;
}

/* -- rounds -------------------------------------------------------------------------------------------------------- */

void tf_mqtt_reappend_request(tf_mqtt_reappend *j, uint64_t before)
{
    if (before <= j->wish) {
        return;
    }
    j->wish = before;
    if (!tf_list_has(&j->in_list)) {
        tf_list_append(&j->cause->jobs, &j->in_list);
    }
}

/* Returns NULL, or why the round has failed. */
static const char *take_answers(tf_mqtt_reappend *j, const tf_store_channel *channel)
{
    for (const tf_node_event *event; j->local != NULL && (event = tf_local_peek(j->local)) != NULL;) {
        if (event->type != TF_EVENT_ACK) {
            return "the channel has refused a copy";
        }
        j->acked += !event->duplicate;
        j->end = channel->head + 1;
        tf_local_pop(j->local);
    }
    return j->inbox.retried == TF_REFUSAL_STORE_FULL && !j->cause->waits_for_room ? "the store is full" : NULL;
}

/* After a failure, the next round tries the values again that are still stored. */
static void end_round(tf_mqtt_reappend *j)
{
    tf_log *log = j->cause->context->host->log;
    if (j->problem != NULL) {
        TF_LOG(log, TF_LOG_WARN, "mqtt_retained_not_passed_on", NULL, tf_log_str("channel", j->channel),
               tf_log_str("reason", j->problem));
    }
    if (j->acked > 0) {
        TF_LOG(log, TF_LOG_INFO, "mqtt_retained_passed_on", NULL, tf_log_str("channel", j->channel),
               tf_log_uint("messages", j->acked));
    }
    close_local(j);
    for (value *v; (v = first_value(&j->sent)) != NULL;) {
        move_to(&j->due, &v->in_job);
    }
    j->cleared = j->goal;
    j->goal = j->end = j->acked = 0;
    j->problem = NULL;
    tf_list_remove(&j->in_list);
    if (j->wish > j->cleared) {
        tf_list_append(&j->cause->jobs, &j->in_list);
    }
    j->cause->ended(j);
}

bool tf_mqtt_reappend_run(tf_mqtt_reappend_cause *cause)
{
    const tf_mqtt_reappend_context *context = cause->context;
    tf_store_channel channel;
    if (tf_list_is_empty(&cause->jobs) || !tf_mqtt_routes_are_ready(context->routes)) {
        return false;
    }
    tf_mqtt_reappend *j = TF_CONTAINER(cause->jobs.head.next, tf_mqtt_reappend, in_list);
    if (tf_hub_find_stored(context->view.hub, tf_slice_str(j->channel), &channel) != TF_OK ||
        !tf_mqtt_reappend_is_of(j, &channel)) {
        cause->discard(j);
        return true;
    }
    if (j->goal == 0) {
        j->goal = j->wish;
    }
    const char *failure = take_answers(j, &channel);
    const size_t unacked = tf_local_unacked(j->local);
    tf_err err = failure == NULL ? read_on(j, &channel) : TF_OK;
    if (err == TF_ERR_LIMIT_ITEMS) {
        move_to(&cause->jobs, &j->in_list);
        return true;
    }
    if (err == TF_OK && failure == NULL) {
        err = send_due(j);
    }
    if (err != TF_OK && err != TF_ERR_AGAIN) {
        failure = tf_err_text(err);
    }
    if (failure != NULL) {
        j->problem = failure;
    } else if (err == TF_ERR_AGAIN || tf_local_unacked(j->local) > 0) {
        return tf_local_unacked(j->local) > unacked;
    }
    end_round(j);
    return true;
}
