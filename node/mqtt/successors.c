/* It keeps no state of its own. A cursor that a new key has not moved itself shows that a channel has work. The client ids
 * of the copies depend on that key, so neither a restart nor another relay of the store copies them again. */
#include "node/mqtt/successors.h"

#include <stdlib.h>
#include <xxhash.h>

#include "node/base/keep.h"
#include "node/fleet/registry_node.h"
#include "node/hub/pull_cursor.h"
#include "node/mqtt/codec/meta.h"
#include "node/runtime/inspect.h"
#include "node/runtime/local_hub.h"
#include "node/runtime/local_inbox.h"
#include "proto/map.h"

#define PEER_MARK "{peer}"
#define VALUES_BYTES ((size_t)16 << 20) /* of one channel; far more than a vehicle's configuration */

static const tf_node_id origin = {"twofold MQTT retained commands"};

/* One channel of one peer. */
typedef struct job {
    tf_list_node in_list;
    tf_node_id key;
    int64_t enrolled_ms; /* of the key; INT64_MAX: just now, whatever the clock says */
    uint64_t fetched;    /* the former key had the messages before this seq */
    char peer[TF_PEER_NAME_MAX + 1];
    char channel[TF_CHANNEL_NAME_MAX + 1];
} job;

/* The last retained message of a topic. */
typedef struct value {
    tf_list_node in_values; /* by seq */
    size_t size;
    uint64_t seq;
    int64_t expires_ms;
    tf_slice meta;
    tf_slice body;
    bool is_due;
    bool is_copied; /* a copy of this topic was sent, and has not been read yet */
    uint8_t bytes[];
} value;

typedef struct successors {
    tf_local_task task;
    tf_registry_listener listener;
    const tf_front_host *host;
    tf_node_view view;
    tf_list added; /* jobs whose cursors have not been looked at */
    tf_list jobs;
    /* Of the first job. */
    tf_local_channel *local; /* NULL: it has not started */
    tf_inbox inbox;
    tf_list ready; /* unused, because each run looks at the inbox */
    tf_list values;
    tf_map by_topic;
    size_t bytes;
    uint64_t read;
    uint64_t end; /* it reads up to its last copy */
    uint64_t copies;
    tf_mqtt_meta_room room;
} successors;

static job *first_job(const tf_list *list)
{
    return tf_list_is_empty(list) ? NULL : TF_CONTAINER(list->head.next, job, in_list);
}

static void free_job(job *j)
{
    tf_list_remove(&j->in_list);
    free(j);
}

static value *next_value(const successors *s, const value *after)
{
    tf_list_node *at = after == NULL ? s->values.head.next : after->in_values.next;
    return at == &s->values.head ? NULL : TF_CONTAINER(at, value, in_values);
}

static void free_value(successors *s, value *v)
{
    s->bytes -= v->size;
    tf_list_remove(&v->in_values);
    free(v);
}

/* -- finding the channels ------------------------------------------------------------------------------------------ */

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
        job *j = mark != NULL && !is_repeat ? calloc(1, sizeof(*j)) : NULL;
        if (j == NULL) {
            continue;
        }
        j->key = peer->key;
        j->enrolled_ms = tf_registry_node_is_loaded(s->host->registry) ? INT64_MAX : peer->enrolled_ms;
        memcpy(j->peer, peer->name, sizeof(j->peer));
        tf_list_append(&s->added, &j->in_list);
        if (snprintf(j->channel, sizeof(j->channel), "%.*s%s%s", (int)(mark - pattern), pattern, peer->name,
                     mark + strlen(PEER_MARK)) >= (int)sizeof(j->channel)) {
            free_job(j);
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
static uint64_t fetched_by_former(const successors *s, const job *j)
{
    const tf_store *store = s->view.store;
    tf_store_channel stored;
    tf_store_cursor cursor;
    uint64_t fetched = 0;
    if (store->table->channel_find(store->ctx, tf_slice_str(j->channel), &stored) != TF_OK) {
        return 0;
    }
    for (size_t at = 0; store->table->cursor_next(store->ctx, stored.number, &at, &cursor);) {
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
        j->fetched = fetched_by_former(s, j);
        if (j->fetched <= 1) {
            free_job(j);
            continue;
        }
        tf_list_remove(&j->in_list);
        tf_list_append(&s->jobs, &j->in_list);
        (void)tf_local_hub_enter(s->host->node);
    }
}

/* -- copying ------------------------------------------------------------------------------------------------------- */

static uint64_t instance_of(const job *j)
{
    return XXH3_64bits(j->key.bytes, sizeof(j->key.bytes));
}

static bool is_copy(const job *j, const tf_node_event *event)
{
    uint64_t instance = 0;
    uint64_t counter = 0;
    return tf_node_id_eq(&event->sender, &origin) && tf_client_id_split(event->client_id, &instance, &counter) &&
           instance == instance_of(j);
}

/* A message that comes just before the copy of an older one is copied too, so that the topic ends on it. */
static tf_err take_message(successors *s, const job *j, const tf_node_event *event)
{
    tf_mqtt_meta meta;
    if (tf_mqtt_meta_read(event->meta, &s->room, &meta) != NULL || !meta.retain) {
        return TF_OK;
    }
    const uint64_t topic = XXH3_64bits(meta.topic.data, meta.topic.len);
    uint64_t found = 0;
    value *old = tf_map_get(&s->by_topic, topic, &found) ? (value *)(uintptr_t)found : NULL;
    const bool is_copied = old != NULL && old->is_copied;
    if (is_copied && is_copy(j, event)) {
        old->is_copied = false;
        return TF_OK;
    }
    if (old != NULL) {
        (void)tf_map_remove(&s->by_topic, topic);
        free_value(s, old);
    }
    if (!is_copied && (event->seq >= j->fetched || event->body.len == 0 || is_copy(j, event))) {
        return TF_OK;
    }
    const size_t size = sizeof(value) + event->meta.len + event->body.len;
    if (s->bytes + size > VALUES_BYTES) {
        return TF_ERR_LIMIT_BYTES;
    }
    value *v = malloc(size);
    if (v == NULL || tf_map_put(&s->by_topic, topic, (uintptr_t)v) != TF_OK) {
        free(v);
        return TF_ERR_NOMEM;
    }
    *v = (value){
        .size = size, .seq = event->seq, .expires_ms = event->expires_ms, .is_due = true, .is_copied = is_copied};
    uint8_t *at = v->bytes;
    v->meta = tf_keep(&at, event->meta);
    v->body = tf_keep(&at, event->body);
    s->bytes += size;
    tf_list_append(&s->values, &v->in_values);
    return TF_OK;
}

/* Returns NULL, or why the job has failed. */
static const char *take_event(successors *s, const job *j, const tf_node_event *event)
{
    if (event->type == TF_EVENT_ACK) {
        s->copies += !event->duplicate;
        if (event->seq >= s->end) {
            s->end = event->seq + 1;
        }
        return NULL;
    }
    if (event->type == TF_EVENT_SUBSCRIBED) {
        s->end = event->head + 1;
    } else if (event->type != TF_EVENT_GAP && event->type != TF_EVENT_ACTIVITY) {
        return "the channel has refused a request";
    }
    s->read = event->seq + (event->type == TF_EVENT_ACTIVITY);
    tf_err err = event->type == TF_EVENT_ACTIVITY ? take_message(s, j, event) : TF_OK;
    return err == TF_OK ? NULL : tf_err_text(err);
}

/* TF_ERR_AGAIN: answers have to come first. */
static tf_err send_due(successors *s, const job *j)
{
    for (value *v = NULL; (v = next_value(s, v)) != NULL;) {
        uint8_t id[TF_CLIENT_ID_MAX];
        if (!v->is_due) {
            continue;
        }
        tf_err err = tf_local_send(
            s->local, &(tf_remote_send_args){.client_id = {id, tf_client_id_make(instance_of(j), v->seq, id)},
                                             .body = v->body,
                                             .meta = v->meta,
                                             .expires_ms = v->expires_ms});
        if (err != TF_OK) {
            return err;
        }
        v->is_due = false;
        v->is_copied = true;
    }
    return TF_OK;
}

static void stop_job(successors *s)
{
    tf_local_free(s->local);
    tf_list_remove(&s->inbox.in_ready);
    s->local = NULL;
    for (value *v = next_value(s, NULL), *next = NULL; v != NULL; v = next) {
        next = next_value(s, v);
        free_value(s, v);
    }
    tf_map_clear(&s->by_topic);
}

static void end_job(successors *s, job *j, const char *problem)
{
    if (problem != NULL) {
        TF_LOG(s->host->log, TF_LOG_WARN, "mqtt_retained_not_passed_on", NULL, tf_log_str("channel", j->channel),
               tf_log_str("reason", problem));
    } else if (s->copies > 0) {
        TF_LOG(s->host->log, TF_LOG_INFO, "mqtt_retained_passed_on", NULL, tf_log_str("channel", j->channel),
               tf_log_uint("messages", s->copies));
    }
    stop_job(s);
    free_job(j);
}

static tf_err start_job(successors *s, const job *j)
{
    s->read = s->copies = 0;
    s->end = UINT64_MAX;
    tf_err err = tf_local_open_as(s->host->node, tf_slice_str(j->channel), &origin, true, &s->local);
    if (err != TF_OK) {
        return err;
    }
    tf_inbox_init(&s->inbox, &s->ready, s);
    tf_local_set_inbox(s->local, &s->inbox);
    return tf_local_subscribe(s->local, TF_START_FIRST, 0);
}

static bool run(tf_local_task *task)
{
    successors *s = TF_CONTAINER(task, successors, task);
    job *j = first_job(&s->jobs);
    if (j == NULL) {
        return false;
    }
    bool has_worked = s->local == NULL;
    tf_err err = s->local == NULL ? start_job(s, j) : TF_OK;
    const char *problem = NULL;
    for (const tf_node_event *event; err == TF_OK && problem == NULL && (event = tf_local_peek(s->local)) != NULL;) {
        problem = take_event(s, j, event);
        tf_local_pop(s->local);
        has_worked = true;
    }
    const bool has_read_all = err == TF_OK && problem == NULL && s->read >= s->end;
    if (has_read_all && has_worked) {
        err = send_due(s, j);
    }
    if (err != TF_OK && err != TF_ERR_AGAIN) {
        problem = tf_err_text(err);
    }
    if (problem != NULL || (has_read_all && tf_local_unacked(s->local) == 0)) {
        end_job(s, j, problem);
        return true;
    }
    return has_worked;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static void stop_task(tf_local_task *task)
{
    tf_list_remove(&task->in_node);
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
    tf_list_init(&s->jobs);
    tf_list_init(&s->ready);
    tf_list_init(&s->values);
    tf_map_init(&s->by_topic, s->view.mem, s->view.instance);
    tf_registry_node_listen(host->registry, &s->listener);
    tf_local_task_start(host->node, &s->task);
    return TF_OK;
}

static void free_jobs(tf_list *list)
{
    for (tf_list_node *at = list->head.next, *next = NULL; at != &list->head; at = next) {
        next = at->next;
        free_job(TF_CONTAINER(at, job, in_list));
    }
}

static void free_front(void *front)
{
    successors *s = front;
    stop_job(s);
    free_jobs(&s->added);
    free_jobs(&s->jobs);
    tf_list_remove(&s->listener.in_list);
    stop_task(&s->task);
    free(s);
}

const tf_front_kind tf_mqtt_successors_front = {.name = "mqtt_successors", .start = start, .free = free_front};
