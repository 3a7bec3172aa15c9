/* It stores no state of its own. A cursor that a new key has not moved itself, or a trim that is still due, shows that
 * a channel has work. The client id of a copy depends only on the message and on that key, so neither a restart nor
 * another relay of the store copies it again.
 *
 * A round reads the channel to its head, copies the values before its goal, and reads on to its last copy. A newer
 * value that was stored just before the copy of an older one is copied too, so that the topic ends on it. */
#include "node/mqtt/successors.h"

#include <stdlib.h>
#include <xxhash.h>

#include "node/base/copy_id.h"
#include "node/base/pattern.h"
#include "node/fleet/registry_node.h"
#include "node/hub/hub_expiry.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_time.h"
#include "node/hub/pull_cursor.h"
#include "node/mqtt/codec/topic.h"
#include "node/mqtt/eras_front.h"
#include "node/mqtt/message.h"
#include "node/mqtt/peers.h"
#include "node/runtime/inspect.h"
#include "node/runtime/local_hub.h"
#include "node/runtime/local_inbox.h"
#include "proto/map.h"

#define PEER_MARK "{peer}"
#define TOPICS_MAX 200000u   /* of one channel, in about 16 MiB; twice a listener's default, since clearings count */
#define READS_PER_TURN 1024u /* of one channel, before the others; about a millisecond */

static const tf_node_id origin = {"twofold MQTT retained commands"};

/* The last retained message of a topic. */
typedef struct value {
    tf_list_node in_job;
    uint64_t topic; /* its hash */
    uint64_t seq;
    uint32_t copy_bytes; /* 0: it does not count as a copy */
    bool is_overtaken;   /* the copy of an older message follows it */
} value;

/* One channel. A job for retention stays between its rounds, so that it reads each message once. */
typedef struct job {
    tf_list_node in_list;
    uint64_t number; /* of the channel */
    uint64_t epoch;
    uint64_t wish;    /* the values before this seq are to be copied */
    uint64_t cleared; /* those before this one have been */
    uint64_t read;
    tf_map by_topic;
    tf_list values; /* by seq, until they move to one of the next two */
    tf_list due;
    tf_list sent; /* their copies have not been read yet */
    uint64_t copies;
    uint64_t copy_bytes;
    /* Of the round. */
    uint64_t goal; /* 0: it has not begun */
    uint64_t end;  /* of its reading; 0: the goal, since no value before that is known */
    uint64_t acked;
    const char *problem;     /* why a value was left out, or NULL */
    tf_local_channel *local; /* NULL: it has sent nothing */
    tf_node_id sender;
    tf_inbox inbox;
    /* For a successor. */
    tf_node_id key;
    int64_t enrolled_ms; /* of the key; INT64_MAX: just now, whatever the clock says */
    bool is_for_successor;
    char peer[TF_PEER_NAME_MAX + 1];
    char channel[TF_CHANNEL_NAME_MAX + 1];
} job;

typedef struct successors {
    tf_local_task task;
    tf_registry_listener listener;
    const tf_front_host *host;
    tf_node_view view;
    tf_mqtt_routes *routes;
    tf_list added;          /* jobs whose cursors have not been looked at */
    tf_list for_successors; /* they wait while the store is full, which must not hold up a trim */
    tf_list for_trims;
    tf_list idle;
    tf_map by_channel; /* the jobs of the last two lists, by the hash of the name */
    tf_list ready;     /* unused, because each run looks at the inboxes */
    tf_mqtt_message_room room;
} successors;

static uint64_t hash_of(tf_slice text)
{
    return XXH3_64bits(text.data, text.len);
}

static void *find_in(const tf_map *map, uint64_t key)
{
    uint64_t found = 0;
    return tf_map_get(map, key, &found) ? (void *)(uintptr_t)found : NULL;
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

static void count_copy(job *j, value *v, size_t bytes)
{
    j->copies = j->copies - (v->copy_bytes != 0) + (bytes != 0);
    j->copy_bytes = j->copy_bytes - v->copy_bytes + bytes;
    v->copy_bytes = (uint32_t)bytes;
}

static void free_value(job *j, value *v)
{
    count_copy(j, v, 0);
    (void)tf_map_remove(&j->by_topic, v->topic);
    tf_list_remove(&v->in_job);
    free(v);
}

static job *new_job(const successors *s)
{
    job *j = calloc(1, sizeof(*j));
    if (j != NULL) {
        tf_map_init(&j->by_topic, s->view.mem, s->view.instance);
        tf_list_init(&j->values);
        tf_list_init(&j->due);
        tf_list_init(&j->sent);
    }
    return j;
}

static void close_local(job *j)
{
    tf_local_free(j->local);
    tf_list_remove(&j->inbox.in_ready);
    j->local = NULL;
    j->inbox.retried = TF_REFUSAL_NONE;
}

static void free_job(successors *s, job *j)
{
    size_t position = 0;
    for (uint64_t topic = 0, found = 0; tf_map_next(&j->by_topic, &position, &topic, &found);) {
        free((value *)(uintptr_t)found);
    }
    if (!j->is_for_successor) {
        (void)tf_map_remove(&s->by_channel, hash_of(tf_slice_str(j->channel)));
    }
    close_local(j);
    tf_map_clear(&j->by_topic);
    tf_list_remove(&j->in_list);
    free(j);
}

static bool is_of(const job *j, const tf_store_channel *channel)
{
    return j->number == channel->number && j->epoch == channel->epoch;
}

/* -- the channels of a successor ----------------------------------------------------------------------------------- */

static void on_peer_added(void *ctx, const tf_registry_peer *peer)
{
    successors *s = ctx;
    const tf_config_mqtt *mqtt = &s->host->config->mqtt;
    for (size_t i = 0; i < mqtt->topic_count; i++) {
        const char *pattern = mqtt->topics[i].channels.items[0];
        const char *mark = mqtt->topics[i].kind == TF_TOPIC_PEER ? strstr(pattern, PEER_MARK) : NULL;
        bool is_repeat = false;
        for (size_t earlier = 0; mark != NULL && earlier < i; earlier++) {
            is_repeat = is_repeat || strcmp(mqtt->topics[earlier].channels.items[0], pattern) == 0;
        }
        job *j = mark != NULL && !is_repeat ? new_job(s) : NULL;
        if (j == NULL) {
            continue;
        }
        j->is_for_successor = true;
        j->key = peer->key;
        j->enrolled_ms = tf_registry_node_is_loaded(s->host->registry) ? INT64_MAX : peer->enrolled_ms;
        memcpy(j->peer, peer->name, sizeof(j->peer));
        tf_list_append(&s->added, &j->in_list);
        if (snprintf(j->channel, sizeof(j->channel), "%.*s%s%s", (int)(mark - pattern), pattern, peer->name,
                     mark + strlen(PEER_MARK)) >= (int)sizeof(j->channel)) {
            free_job(s, j);
        }
    }
}

/* The cursors of a key that was replaced are handed over before its successor is admitted, and those of a removed key when
 * its successor first pulls. */
static bool is_inherited(const successors *s, const job *j, const tf_store_cursor *cursor)
{
    tf_registry_peer former;
    if (tf_node_id_eq(&cursor->owner, &j->key)) {
        return cursor->moved_ms < j->enrolled_ms;
    }
    return tf_registry_find_former(tf_registry_node_rows(s->host->registry), &cursor->owner, &former) &&
           strcmp(former.name, j->peer) == 0;
}

/* 0: no former key of the peer has pulled the channel. */
static uint64_t fetched_by_former(const successors *s, const job *j, uint64_t channel)
{
    const tf_store *store = s->view.store;
    tf_store_cursor cursor;
    uint64_t fetched = 0;
    for (size_t at = 0; store->table->cursor_next(store->ctx, channel, &at, &cursor);) {
        if (cursor.next > fetched && tf_cursor_is_of_pull(cursor.name) && is_inherited(s, j, &cursor)) {
            fetched = cursor.next;
        }
    }
    return fetched;
}

/* The rows are complete now, and the successor has not fetched anything yet. */
static void on_settled(void *ctx)
{
    successors *s = ctx;
    for (tf_list_node *at = s->added.head.next, *next = NULL; at != &s->added.head; at = next) {
        job *j = TF_CONTAINER(at, job, in_list);
        next = at->next;
        tf_store_channel channel;
        if (tf_hub_find_stored(s->view.hub, tf_slice_str(j->channel), &channel) == TF_OK) {
            j->number = channel.number;
            j->epoch = channel.epoch;
            j->wish = fetched_by_former(s, j, channel.number);
        }
        if (j->wish <= 1) {
            free_job(s, j);
            continue;
        }
        tf_list_remove(&j->in_list);
        tf_list_append(&s->for_successors, &j->in_list);
        (void)tf_local_hub_enter(s->host->node);
    }
}

/* -- the channels that retention trims ----------------------------------------------------------------------------- */

/* Empty unless a {peer} section names the channel. */
static tf_slice addressee_of(const successors *s, tf_slice channel)
{
    const tf_config_mqtt *mqtt = &s->host->config->mqtt;
    for (size_t i = 0; i < mqtt->topic_count; i++) {
        tf_slice peer;
        if (mqtt->topics[i].kind == TF_TOPIC_PEER &&
            tf_rule_pattern_matches(tf_slice_str(mqtt->topics[i].channels.items[0]), channel, &peer)) {
            return peer;
        }
    }
    return tf_slice_str("");
}

static job *add_job(successors *s, tf_slice name, const tf_store_channel *channel, uint64_t passed)
{
    job *j = new_job(s);
    if (j == NULL || tf_map_put(&s->by_channel, hash_of(name), (uintptr_t)j) != TF_OK) {
        free(j);
        return NULL;
    }
    memcpy(j->channel, name.data, name.len);
    j->number = channel->number;
    j->epoch = channel->epoch;
    j->read = j->cleared = j->wish = passed;
    tf_list_append(&s->idle, &j->in_list);
    return j;
}

/* A peer that has never pulled its own channel has no cursor there, and is owed all of it. */
static uint64_t limit_retention(void *ctx, tf_slice name, uint64_t before)
{
    successors *s = ctx;
    size_t route = 0;
    tf_store_channel channel;
    const bool is_routed = tf_mqtt_routes_find_channel(s->routes, name, &route);
    if ((!is_routed && addressee_of(s, name).len == 0) || tf_hub_find_stored(s->view.hub, name, &channel) != TF_OK ||
        tf_store_is_mirror(&channel)) {
        return UINT64_MAX;
    }
    const uint64_t passed = tf_hub_passed_by_bridges(s->view.hub, channel.number);
    job *j = find_in(&s->by_channel, hash_of(name));
    const bool is_idle = j != NULL && j->wish == j->cleared;
    if (is_idle && (!is_of(j, &channel) || passed >= j->read)) {
        free_job(s, j);
        j = NULL;
    }
    if (passed >= before || (passed == 0 && is_routed)) {
        return UINT64_MAX;
    }
    if (j == NULL && (j = add_job(s, name, &channel, passed)) == NULL) {
        return UINT64_MAX;
    }
    if (before > j->wish) {
        if (j->wish == j->cleared) {
            move_to(&s->for_trims, &j->in_list);
        }
        j->wish = before;
    }
    return is_of(j, &channel) ? j->cleared : 1;
}

/* -- reading ------------------------------------------------------------------------------------------------------- */

static uint64_t instance_of(const job *j)
{
    return XXH3_64bits(j->key.bytes, sizeof(j->key.bytes));
}

static size_t size_of(tf_slice client_id, const tf_stored *stored)
{
    return client_id.len + stored->meta.len + stored->body.len;
}

/* False: it is not a retained message. The topic has the levels of a {sender} section, which tell the senders apart. */
static bool read_retained(successors *s, const job *j, const tf_stored *stored, tf_mqtt_message *out)
{
    size_t route = 0;
    tf_mqtt_meta meta;
    if (tf_mqtt_meta_read(stored->meta, &s->room.meta, &meta) != NULL || !meta.retain) {
        return false;
    }
    if (!tf_mqtt_routes_find_channel(s->routes, tf_slice_str(j->channel), &route)) {
        *out = (tf_mqtt_message){.topic = meta.topic};
        return true;
    }
    const tf_activity activity = {.seq = stored->seq,
                                  .sender = stored->origin,
                                  .client_id = stored->client_id,
                                  .timestamp_ms = (uint64_t)stored->timestamp_ms,
                                  .meta = stored->meta};
    return tf_mqtt_message_read(s->routes, route, &activity, &s->room, out) == NULL;
}

static void take_message(successors *s, job *j, const tf_stored *stored)
{
    tf_mqtt_message message;
    if (!read_retained(s, j, stored, &message)) {
        return;
    }
    uint64_t instance = 0;
    uint64_t copied = 0; /* the seq of the message that it is a copy of */
    const bool was_for_successor =
        tf_node_id_eq(&stored->origin, &origin) && tf_client_id_split(stored->client_id, &instance, &copied);
    if (!was_for_successor) {
        copied = tf_copy_id_read(stored->client_id).seq;
    }
    const uint64_t topic = hash_of(message.topic);
    value *v = find_in(&j->by_topic, topic);
    if (v != NULL && copied != 0 && copied < v->seq) {
        v->is_overtaken = true;
        move_to(&j->due, &v->in_job);
        return;
    }
    if (v != NULL) {
        free_value(j, v);
    }
    if (j->is_for_successor && was_for_successor && instance == instance_of(j)) {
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

static value *first_before_goal(const job *j)
{
    value *v = first_value(&j->values);
    return v != NULL && v->seq < j->goal ? v : NULL;
}

/* A subscription would hide expired messages, which replace older values too. TF_ERR_AGAIN: the store is reading.
 * TF_ERR_LIMIT_ITEMS: its turn is over. */
static tf_err read_on(successors *s, job *j, const tf_store_channel *channel)
{
    const tf_store *store = s->view.store;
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
            take_message(s, j, &stored);
        }
        j->read = presence == TF_STORE_HERE ? j->read + 1 : stored.seq;
        if (j->read % READS_PER_TURN == 0) {
            j->end = j->end != 0 ? channel->head + 1 : 0;
            return TF_ERR_LIMIT_ITEMS;
        }
    }
}

/* -- copying ------------------------------------------------------------------------------------------------------- */

/* A broker bridge knows its pulled messages by their ids (tf_mqtt_bridge_mark), so it would push a copy back. */
static bool would_return(const tf_config *config, tf_slice client_id, tf_slice topic)
{
    uint64_t mark = 0;
    uint64_t counter = 0;
    if (!tf_client_id_split(client_id, &mark, &counter)) {
        return false;
    }
    bool found = false;
    for (const tf_config_bridge *b = config->bridges; b != config->bridges + config->bridge_count; b++) {
        for (size_t i = 0; !found && i < b->broker.push.count; i++) {
            found = mark == hash_of(tf_slice_str(b->name)) &&
                    tf_mqtt_filter_matches(tf_slice_str(b->broker.push.list[i].filter), topic);
        }
    }
    return found;
}

/* It may call the store, which ends the validity of the message. */
static bool is_owed(successors *s, const job *j, const value *v, const tf_stored *stored)
{
    const tf_slice channel = tf_slice_str(j->channel);
    tf_mqtt_message message;
    if (tf_hub_has_expired(s->view.hub, tf_hub_expiry(s->view.hub, channel, stored))) {
        return false;
    }
    if (v->is_overtaken || j->is_for_successor) {
        return v->is_overtaken || stored->body.len > 0;
    }
    if (!read_retained(s, j, stored, &message)) {
        return false;
    }
    if (message.channel.len == 0) {
        return tf_mqtt_peers_of(s->host).has_name(s->host, addressee_of(s, channel));
    }
    return !would_return(s->host->config, stored->client_id, message.topic) &&
           !tf_mqtt_routes_is_removed(s->routes, tf_slice_of(message.topic.data, message.prefix_len)) &&
           tf_mqtt_routes_is_bridged(s->routes, channel, message.topic);
}

/* Each copy makes retention delete another message. With more than half, the copies would chase each other for ever. */
static bool has_room_for(const successors *s, const job *j, const value *v, size_t bytes)
{
    const tf_retention *keeps = tf_hub_retention_of(s->view.hub, tf_slice_str(j->channel));
    if (keeps == NULL || j->is_for_successor || v->is_overtaken) {
        return true;
    }
    return (keeps->max_count == 0 || j->copies + (v->copy_bytes == 0) <= keeps->max_count / 2) &&
           (keeps->max_bytes == 0 || j->copy_bytes - v->copy_bytes + bytes <= keeps->max_bytes / 2);
}

static tf_slice make_id(const job *j, const tf_stored *stored, uint8_t id[TF_CLIENT_ID_MAX])
{
    if (j->is_for_successor) {
        return tf_slice_of(id, tf_client_id_make(instance_of(j), stored->seq, id));
    }
    uint64_t time_ms = tf_bridge_id_read(stored->client_id).time_ms;
    if (time_ms == 0 || time_ms > INT64_MAX) {
        time_ms = tf_copy_id_time(stored->client_id, (uint64_t)tf_stored_clock(stored));
    }
    return tf_slice_of(id, tf_copy_id_make((tf_bridge_source){.seq = stored->seq, .time_ms = time_ms}, id));
}

/* A handle has one sender. TF_ERR_AGAIN: answers have to come first. */
static tf_err send_copy(successors *s, job *j, const tf_stored *stored, tf_slice id)
{
    const tf_slice channel = tf_slice_str(j->channel);
    const tf_node_id *sender = j->is_for_successor ? &origin : &stored->origin;
    if (j->local == NULL || !tf_node_id_eq(sender, &j->sender)) {
        if (tf_local_unacked(j->local) > 0) {
            return TF_ERR_AGAIN;
        }
        close_local(j);
        j->sender = *sender;
        tf_err err = tf_local_open_as(s->host->node, channel, sender, true, &j->local);
        if (err != TF_OK) {
            return err;
        }
        tf_inbox_init(&j->inbox, &s->ready, j);
        tf_local_set_inbox(j->local, &j->inbox);
    }
    const int64_t expires_ms =
        tf_expiry_shift(tf_hub_expiry(s->view.hub, channel, stored), -tf_hub_stepped(s->view.hub));
    return tf_local_send(
        j->local,
        &(tf_remote_send_args){.client_id = id, .body = stored->body, .meta = stored->meta, .expires_ms = expires_ms});
}

/* Sends a due value or drops it. TF_ERR_AGAIN: it has to wait. */
static tf_err settle_value(successors *s, job *j, value *v)
{
    const tf_store *store = s->view.store;
    uint8_t room[TF_CLIENT_ID_MAX];
    tf_stored stored;
    tf_store_presence presence = store->table->read(store->ctx, j->number, v->seq, &stored);
    if (presence == TF_STORE_HERE) {
        presence =
            is_owed(s, j, v, &stored) ? store->table->read(store->ctx, j->number, v->seq, &stored) : TF_STORE_GONE;
    }
    if (presence == TF_STORE_LATER) {
        return TF_ERR_AGAIN;
    }
    if (presence != TF_STORE_HERE) {
        free_value(j, v);
        return TF_OK;
    }
    const tf_slice id = make_id(j, &stored, room);
    if (!has_room_for(s, j, v, size_of(id, &stored))) {
        j->problem = "copies may take only half of max_count and max_bytes; raise that limit";
        free_value(j, v);
        return TF_OK;
    }
    tf_err err = send_copy(s, j, &stored, id);
    if (err == TF_OK) {
        count_copy(j, v, size_of(id, &stored));
        move_to(&j->sent, &v->in_job);
    }
    return err;
}

static tf_err send_due(successors *s, job *j)
{
    value *v = first_before_goal(j);
    const uint64_t passed = v == NULL || j->is_for_successor ? 0 : tf_hub_passed_by_bridges(s->view.hub, j->number);
    for (; v != NULL; v = first_before_goal(j)) {
        if (v->seq < passed) {
            free_value(j, v);
        } else {
            move_to(&j->due, &v->in_job);
        }
    }
    tf_err err = TF_OK;
    while (err == TF_OK && (v = first_value(&j->due)) != NULL) {
        err = settle_value(s, j, v);
    }
    return err;
}

/* -- rounds -------------------------------------------------------------------------------------------------------- */

/* Returns NULL, or why the round has failed. A full store may need the trim to make room. */
static const char *take_answers(job *j, const tf_store_channel *channel)
{
    for (const tf_node_event *event; j->local != NULL && (event = tf_local_peek(j->local)) != NULL;) {
        if (event->type != TF_EVENT_ACK) {
            return "the channel has refused a copy";
        }
        j->acked += !event->duplicate;
        j->end = channel->head + 1;
        tf_local_pop(j->local);
    }
    return j->inbox.retried == TF_REFUSAL_STORE_FULL && !j->is_for_successor ? "the store is full" : NULL;
}

/* After a failure, the next round tries the values again that are still stored. */
static void end_round(successors *s, job *j)
{
    if (j->problem != NULL) {
        TF_LOG(s->host->log, TF_LOG_WARN, "mqtt_retained_not_passed_on", NULL, tf_log_str("channel", j->channel),
               tf_log_str("reason", j->problem));
    }
    if (j->acked > 0) {
        TF_LOG(s->host->log, TF_LOG_INFO, "mqtt_retained_passed_on", NULL, tf_log_str("channel", j->channel),
               tf_log_uint("messages", j->acked));
    }
    if (j->is_for_successor) {
        free_job(s, j);
        return;
    }
    close_local(j);
    for (value *v; (v = first_value(&j->sent)) != NULL;) {
        move_to(&j->due, &v->in_job);
    }
    j->cleared = j->goal;
    j->goal = j->end = j->acked = 0;
    j->problem = NULL;
    move_to(j->wish > j->cleared ? &s->for_trims : &s->idle, &j->in_list);
    tf_hub_resume_trim(tf_local_hub_enter(s->host->node), tf_slice_str(j->channel), j->cleared);
}

/* True: run the hub again. It needs no timer, because the store's answers cause a run. */
static bool run_first(successors *s, tf_list *jobs)
{
    tf_store_channel channel;
    if (tf_list_is_empty(jobs) || !tf_mqtt_routes_are_ready(s->routes)) {
        return false;
    }
    job *j = TF_CONTAINER(jobs->head.next, job, in_list);
    if (tf_hub_find_stored(s->view.hub, tf_slice_str(j->channel), &channel) != TF_OK || !is_of(j, &channel)) {
        free_job(s, j);
        return true;
    }
    if (j->goal == 0) {
        j->goal = j->wish;
    }
    const char *failure = take_answers(j, &channel);
    const size_t unacked = tf_local_unacked(j->local);
    tf_err err = failure == NULL ? read_on(s, j, &channel) : TF_OK;
    if (err == TF_ERR_LIMIT_ITEMS) {
        move_to(jobs, &j->in_list);
        return true;
    }
    if (err == TF_OK && failure == NULL) {
        err = send_due(s, j);
    }
    if (err != TF_OK && err != TF_ERR_AGAIN) {
        failure = tf_err_text(err);
    }
    if (failure != NULL) {
        j->problem = failure;
    } else if (err == TF_ERR_AGAIN || tf_local_unacked(j->local) > 0) {
        return tf_local_unacked(j->local) > unacked;
    }
    end_round(s, j);
    return true;
}

static bool run(tf_local_task *task)
{
    successors *s = TF_CONTAINER(task, successors, task);
    const bool has_worked = run_first(s, &s->for_successors);
    return run_first(s, &s->for_trims) || has_worked;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static void stop_task(tf_local_task *task)
{
    tf_list_remove(&task->in_node);
}

static tf_err reload(void *front, bool is_accepted)
{
    successors *s = front;
    tf_mqtt_routes *routes = NULL;
    tf_err err = is_accepted ? tf_mqtt_routes_of(&routes, s->host, s->host->config) : TF_OK;
    if (is_accepted && err == TF_OK) {
        tf_mqtt_routes_free(s->routes);
        s->routes = routes;
    }
    return err;
}

static tf_err start(void **front, const tf_front_host *host, char why[TF_WHY_MAX])
{
    successors *s = *front = calloc(1, sizeof(*s));
    if (s == NULL) {
        return tf_why_failed(TF_ERR_NOMEM, "mqtt", why);
    }
    s->task = (tf_local_task){.run = run, .free = stop_task};
    s->listener = (tf_registry_listener){.peer_added = on_peer_added, .settled = on_settled, .ctx = s};
    s->host = host;
    s->view = tf_node_inspect(host->node);
    tf_list_init(&s->added);
    tf_list_init(&s->for_successors);
    tf_list_init(&s->for_trims);
    tf_list_init(&s->idle);
    tf_list_init(&s->ready);
    tf_map_init(&s->by_channel, s->view.mem, s->view.instance);
    if (reload(s, true) != TF_OK) {
        return tf_why_failed(TF_ERR_NOMEM, "mqtt", why);
    }
    tf_registry_node_listen(host->registry, &s->listener);
    tf_local_task_start(host->node, &s->task);
    tf_hub_keep_from_retention(s->view.hub, limit_retention, s);
    return TF_OK;
}

static void free_jobs(successors *s, tf_list *list)
{
    for (tf_list_node *at = list->head.next, *next = NULL; at != &list->head; at = next) {
        next = at->next;
        free_job(s, TF_CONTAINER(at, job, in_list));
    }
}

static void free_front(void *front)
{
    successors *s = front;
    tf_hub_keep_from_retention(s->view.hub, NULL, NULL);
    free_jobs(s, &s->added);
    free_jobs(s, &s->for_successors);
    free_jobs(s, &s->for_trims);
    free_jobs(s, &s->idle);
    tf_map_clear(&s->by_channel);
    tf_mqtt_routes_free(s->routes);
    tf_list_remove(&s->listener.in_list);
    stop_task(&s->task);
    free(s);
}

const tf_front_kind tf_mqtt_successors_front = {
    .name = "mqtt_successors", .needs = &tf_mqtt_eras_front, .start = start, .reload = reload, .free = free_front};
