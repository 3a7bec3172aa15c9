/* It stores no state of its own. A cursor that a new key has not moved itself shows that a channel has work. */
#include "node/mqtt/retained/successors.h"

#include <stdlib.h>

#include "node/fleet/registry_node.h"
#include "node/hub/hub_retention.h"
#include "node/hub/readers.h"
#include "node/mqtt/retained/trim_keeper.h"
#include "node/mqtt/topics/eras_front.h"
#include "node/mqtt/topics/peers.h"
#include "node/runtime/local_hub.h"
#include "node/runtime/local_inbox.h"

#define PEER_MARK "{peer}"

/* A channel of a new key, whose cursors have not been looked at. */
typedef struct candidate {
    tf_list_node in_added;
    tf_node_id key;
    int64_t enrolled_ms; /* of the key; INT64_MAX: just now, whatever the clock says */
    char peer[TF_PEER_NAME_MAX + 1];
    char channel[TF_CHANNEL_NAME_MAX + 1];
} candidate;

typedef struct successors {
    tf_local_task task;
    tf_registry_listener listener;
    tf_list added;
    tf_mqtt_reappend_cause cause;
    tf_mqtt_trim_keeper keeper;
    tf_mqtt_reappend_context context;
} successors;

static void on_peer_added(void *ctx, const tf_registry_peer *peer)
{
    successors *s = ctx;
    const tf_config_mqtt *mqtt = &s->context.host->config->mqtt;
    for (size_t i = 0; i < mqtt->topic_count; i++) {
        const char *pattern = mqtt->topics[i].channels.items[0];
        const char *mark = mqtt->topics[i].kind == TF_TOPIC_PEER ? strstr(pattern, PEER_MARK) : NULL;
        bool is_repeat = false;
        for (size_t earlier = 0; mark != NULL && earlier < i; earlier++) {
            is_repeat = is_repeat || strcmp(mqtt->topics[earlier].channels.items[0], pattern) == 0;
        }
        candidate *c = mark != NULL && !is_repeat ? calloc(1, sizeof(*c)) : NULL;
        if (c == NULL) {
            continue;
        }
        c->key = peer->key;
        c->enrolled_ms = tf_registry_node_is_loaded(s->context.host->registry) ? INT64_MAX : peer->enrolled_ms;
        memcpy(c->peer, peer->name, sizeof(c->peer));
        if (snprintf(c->channel, sizeof(c->channel), "%.*s%s%s", (int)(mark - pattern), pattern, peer->name,
                     mark + strlen(PEER_MARK)) >= (int)sizeof(c->channel)) {
            free(c);
            continue;
        }
        tf_list_append(&s->added, &c->in_added);
    }
}

/* The cursors of a key that was replaced are handed over before its successor is admitted, and those of a removed key when
 * its successor first pulls. */
static bool is_inherited(const successors *s, const candidate *c, const tf_store_cursor *cursor)
{
    tf_registry_peer former;
    if (tf_node_id_eq(&cursor->owner, &c->key)) {
        return cursor->moved_ms < c->enrolled_ms;
    }
    return tf_registry_find_former(tf_registry_node_rows(s->context.host->registry), &cursor->owner, &former) &&
           strcmp(former.name, c->peer) == 0;
}

/* 0: no former key of the peer has pulled the channel. */
static uint64_t fetched_by_former(const successors *s, const candidate *c, uint64_t channel)
{
    tf_channel_reader reader;
    uint64_t fetched = 0;
    for (size_t at = 0; tf_readers_next(s->context.view.hub, channel, &at, &reader);) {
        if (reader.kind == TF_READER_PULL && reader.cursor.next > fetched && is_inherited(s, c, &reader.cursor)) {
            fetched = reader.cursor.next;
        }
    }
    return fetched;
}

static void add_job(successors *s, const candidate *c)
{
    const tf_slice name = tf_slice_str(c->channel);
    tf_store_channel channel;
    if (tf_hub_find_stored(s->context.view.hub, name, &channel) != TF_OK) {
        return;
    }
    const uint64_t fetched = fetched_by_former(s, c, channel.number);
    tf_mqtt_reappend *job = fetched > 1 ? tf_mqtt_reappend_new(&s->cause, name, &channel, 0, &c->key) : NULL;
    if (job != NULL) {
        tf_mqtt_reappend_request(job, fetched);
        (void)tf_local_hub_enter(s->context.host->node);
    }
}

/* The rows are complete now, and the successor has not fetched anything yet. */
static void on_settled(void *ctx)
{
    successors *s = ctx;
    for (tf_list_node *at = s->added.head.next, *next = NULL; at != &s->added.head; at = next) {
        next = at->next;
        add_job(s, TF_CONTAINER(at, candidate, in_added));
        free(TF_CONTAINER(at, candidate, in_added));
    }
    tf_list_init(&s->added);
}

/* A new key needs no clearing. */
static bool is_owed(const tf_mqtt_reappend *job, const tf_stored *value)
{
    (void)job;
    return value->body.len > 0;
}

/* -- the front end ------------------------------------------------------------------------------------------------- */

static bool run(tf_local_task *task)
{
    successors *s = TF_CONTAINER(task, successors, task);
    const bool has_worked = tf_mqtt_reappend_run(&s->cause);
    return tf_mqtt_reappend_run(&s->keeper.cause) || has_worked;
}

static void stop_task(tf_local_task *task)
{
    tf_list_remove(&task->in_node);
}

static tf_err reload(void *front, bool is_accepted)
{
    successors *s = front;
    tf_mqtt_routes *routes = NULL;
    tf_err err = is_accepted ? tf_mqtt_routes_of(&routes, s->context.host, s->context.host->config) : TF_OK;
    if (is_accepted && err == TF_OK) {
        tf_mqtt_routes_free(s->context.routes);
        s->context.routes = routes;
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
    s->context.host = host;
    s->context.view = tf_node_inspect(host->node);
    tf_list_init(&s->added);
    tf_list_init(&s->context.ready);
    s->cause = (tf_mqtt_reappend_cause){.context = &s->context,
                                        .is_owed = is_owed,
                                        .ended = tf_mqtt_reappend_free,
                                        .discard = tf_mqtt_reappend_free,
                                        .waits_for_room = true};
    tf_list_init(&s->cause.jobs);
    if (reload(s, true) != TF_OK) {
        return tf_why_failed(TF_ERR_NOMEM, "mqtt", why);
    }
    tf_registry_node_listen(host->registry, &s->listener);
    tf_local_task_start(host->node, &s->task);
    tf_mqtt_trim_keeper_start(&s->keeper, &s->context);
    return TF_OK;
}

static void free_front(void *front)
{
    successors *s = front;
    tf_mqtt_trim_keeper_stop(&s->keeper);
    for (tf_list_node *at = s->added.head.next, *next = NULL; at != &s->added.head; at = next) {
        next = at->next;
        free(TF_CONTAINER(at, candidate, in_added));
    }
    while (!tf_list_is_empty(&s->cause.jobs)) {
        tf_mqtt_reappend_free(TF_CONTAINER(s->cause.jobs.head.next, tf_mqtt_reappend, in_list));
    }
    tf_mqtt_routes_free(s->context.routes);
    tf_list_remove(&s->listener.in_list);
    stop_task(&s->task);
    free(s);
}

const tf_front_kind tf_mqtt_successors_front = {
    .name = "mqtt_successors", .needs = &tf_mqtt_eras_front, .start = start, .reload = reload, .free = free_front};
