/* `watch` (C22): lists the readable channels that match a pattern, and waits for new ones. */
#include "node/hub/hub_watch.h"

#include <xxhash.h>

#include "node/base/keep.h"
#include "node/base/pattern.h"
#include "node/hub/hub_access.h"
#include "node/hub/hub_internal.h"
#include "node/hub/pattern_cursor.h"
#include "node/hub/worker_shares.h"

#define WATCHES_MAX 1024u /* per port */
#define LOOKS_MAX 4096u   /* channels examined for one answer */

typedef struct tf_hub_watcher {
    tf_object promise;           /* first; tells when the caller drops its call */
    struct tf_hub_watcher *next; /* of the same port, oldest first */
    tf_list_node in_hub;
    tf_source source; /* awake while it may have something to report */
    tf_port_call call;
    tf_args_watch args;
    uint8_t bytes[TF_CHANNEL_NAME_MAX + TF_CURSOR_NAME_MAX];
} watcher;

/* A watcher is filed under the stem of its pattern. */
static tf_list *list_of(tf_hub *hub, tf_slice text, size_t len)
{
    return &hub->watchers[XXH3_64bits_withSeed(text.data, len, hub->hash_key) % TF_HUB_WATCH_LISTS];
}

static bool is_listed(const watcher *w, tf_slice name)
{
    return tf_pattern_matches(w->args.pattern, name) && !tf_name_is_archive(name) &&
           tf_hub_may_by_name(w->call.port, name, TF_RIGHT_READ);
}

/* A publisher that waits for room watches its channel by name, and needs no read right. */
static void report_if_unreadable(const tf_port *port, tf_slice pattern)
{
    const bool is_one_name = tf_pattern_stem_len(pattern) == pattern.len;
    if (!is_one_name || !tf_hub_may_by_name(port, pattern, TF_RIGHT_WRITE)) {
        tf_hub_report_unreadable(port, pattern);
    }
}

static bool has_cursor(const watcher *w, uint64_t channel)
{
    const tf_store *store = &w->call.hub->store;
    tf_store_cursor cursor;
    return w->args.durable.len > 0 &&
           store->table->cursor_find(store->ctx, channel, &w->call.port->config.id, w->args.durable, &cursor) == TF_OK;
}

/* Empty: there is nothing to report yet. */
static tf_slice compose(watcher *w)
{
    const tf_hub *hub = w->call.hub;
    tf_result_watch result = {.place.rights = hub->rights_changes + w->call.port->rights_changes};
    tf_watch_place *place = &result.place;
    tf_hub_list items = tf_hub_list_begin(&w->call);
    place->after = w->args.place.rights == place->rights ? w->args.place.after : 0;
    for (size_t looks = 0; looks < LOOKS_MAX && !place->wait && tf_hub_list_has_room(&items); looks++) {
        tf_store_channel stored;
        place->wait = !hub->has_store || !tf_store_next_candidate(&hub->store, w->args.pattern, &place->after, &stored);
        if (!place->wait && is_listed(w, stored.name)) {
            tf_channel_state state = tf_hub_state_of(&stored);
            tf_channel_state_write(&items.w, &state);
            items.count++;
            result.resumed = result.resumed || has_cursor(w, stored.number);
        }
    }
    /* A member of the group must learn that a keeper no longer offers its messages. */
    const bool tells_of_rights = place->rights != w->args.place.rights &&
                                 tf_roster_is_member(tf_hub_rights_roster(hub->rights), &w->call.port->config.id);
    if (items.count == 0 && place->wait && w->args.place.wait && !tells_of_rights) {
        w->args.place = *place;
        return (tf_slice){NULL, 0};
    }
    result.matches = items.count > 0 || w->args.place.after == 0 ? hub->config.max_matches : 0;
    result.takes_share = w->args.durable.len > 0 && !w->args.place.wait;
    uint8_t bytes[TF_HUB_LIST_HEAD];
    tf_writer head;
    tf_wr_init(&head, bytes, sizeof(bytes));
    tf_result_watch_write_head(&head, &result, items.count);
    return tf_hub_list_join(&w->call, &head, &items);
}

static void remove_at(watcher **at)
{
    watcher *w = *at;
    *at = w->next;
    tf_list_remove(&w->in_hub);
    tf_source_sleep(&w->source);
    (void)tf_map_remove(&w->call.hub->rpc.objects, w->promise.local);
    tf_free(w->call.hub->config.mem, w, sizeof(*w));
}

static void remove_watcher(const watcher *w)
{
    watcher **at = &w->call.port->watchers;
    while (*at != w) {
        at = &(*at)->next;
    }
    remove_at(at);
}

static void promise_gone(tf_rpc *rpc, tf_object *promise)
{
    (void)rpc;
    remove_watcher((watcher *)promise);
}

static const tf_object_kind promise_kind = {.gone = promise_gone};

/* The states of the channels change all the time, so a listing that travels in parts is not composed again. */
static tf_err take_turn(tf_source *source, size_t size)
{
    (void)size;
    watcher *w = TF_CONTAINER(source, watcher, source);
    tf_slice data = tf_source_offered(source);
    data = data.len > 0 ? data : compose(w);
    if (data.len == 0) {
        tf_source_sleep(source);
        return TF_OK;
    }
    if (!tf_source_offer(source, data)) {
        return TF_OK;
    }
    tf_err err = tf_hub_list_send(&w->call, data);
    remove_watcher(w);
    return err;
}

static uint64_t waiting(const tf_source *source)
{
    return tf_source_offered(source).len;
}

static const tf_source_kind source_kind = {.turn = take_turn, .waiting = waiting};

static tf_err add_watcher(const tf_port_call *call, tf_args_watch args)
{
    watcher *w = tf_alloc(call->hub->config.mem, sizeof(*w));
    if (w == NULL) {
        return TF_ERR_NOMEM;
    }
    *w = (watcher){.promise = {&promise_kind, call->promise}, .call = *call, .args = args, .source.kind = &source_kind};
    if (call->promise != TF_LOCAL_NONE && tf_map_put(&call->hub->rpc.objects, call->promise, (uintptr_t)w) != TF_OK) {
        tf_free(call->hub->config.mem, w, sizeof(*w));
        return TF_ERR_NOMEM;
    }
    /* A listing must not wait for the backlogs of the channels that earlier listings have named. */
    tf_source_set_traffic(&w->source, (tf_traffic){.priority = TF_PRIORITY_HIGH});
    uint8_t *room = w->bytes;
    w->args.pattern = tf_keep(&room, args.pattern);
    w->args.durable = tf_keep(&room, args.durable);
    size_t count = 0;
    watcher **at = &call->port->watchers;
    for (; *at != NULL; at = &(*at)->next) {
        count++;
    }
    *at = w;
    call->port->has_watched = true;
    tf_list_append(list_of(call->hub, args.pattern, tf_pattern_stem_len(args.pattern)), &w->in_hub);
    tf_source_wake(&w->source, call->port->conn);
    if (count < WATCHES_MAX) {
        return TF_OK;
    }
    tf_port_call oldest = call->port->watchers->call; /* the one most likely to have been abandoned */
    remove_at(&call->port->watchers);
    return tf_hub_refuse_call(&oldest, TF_REFUSAL_OVERLOADED);
}

static tf_err watch_once_saved(const tf_port_call *call, tf_hub_request *request)
{
    tf_err err = tf_pattern_cursor_save(call, &request->watch, &request->commits);
    request->is_waiting = err == TF_ERR_AGAIN;
    if (err != TF_OK) {
        return request->is_waiting ? TF_OK : tf_hub_refuse_call(call, TF_REFUSAL_UNAVAILABLE);
    }
    return add_watcher(call, request->watch);
}

void tf_hub_watch_allow_objects(const tf_port *port)
{
    if (port->is_large) { /* max_matches keeps this within range */
        const uint32_t sinks = TF_SINKS_PER_MATCH * (uint32_t)port->channels.count;
        tf_session_raise_refs(port->conn->session, TF_REFS_MAX + sinks, UINT32_MAX);
    }
}

/* A watch that is not noted only makes a release more cautious with its channels. */
static void note_durable_watch(tf_port *port, const tf_args_watch *args)
{
    uint8_t name[TF_CURSOR_NAME_MAX];
    if (port->durable_watches.count == 0) {
        tf_map_init(&port->durable_watches, port->hub->config.mem, port->hub->hash_key);
    }
    if (port->durable_watches.count < WATCHES_MAX) {
        const tf_err err = tf_map_put(&port->durable_watches, tf_store_digest(tf_pattern_cursor_name(args, name)), 1);
        (void)err;
    }
}

bool tf_hub_port_has_watched(const tf_port *port, const tf_store_cursor *pattern)
{
    return port->durable_watches.count > 0 && tf_map_value(&port->durable_watches, tf_store_digest(pattern->name)) != 0;
}

static bool is_watching(const tf_port *port, const tf_store_cursor *pattern)
{
    uint8_t name[TF_CURSOR_NAME_MAX];
    for (const watcher *w = port->watchers; w != NULL; w = w->next) {
        if (tf_slice_eq(tf_pattern_cursor_name(&w->args, name), pattern->name)) {
            return true;
        }
    }
    return false;
}

bool tf_hub_is_watched(const tf_hub *hub, const tf_store_cursor *pattern)
{
    for (const tf_list_node *at = hub->ports.head.next; at != &hub->ports.head; at = at->next) {
        const tf_port *port = TF_CONST_CONTAINER(at, tf_port, in_ports);
        const bool is_owner = tf_node_id_eq(&port->config.id, &pattern->owner);
        if (is_owner && is_watching(port, pattern) && tf_port_is_connected(port)) {
            return true;
        }
    }
    return false;
}

tf_err tf_hub_serve_watch(const tf_port_call *call, const tf_router_event *event)
{
    tf_args_watch args;
    if (tf_args_watch_read(event->args, &args) != TF_OK || event->ref_count != 0) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    call->port->is_large |= args.is_large;
    tf_hub_watch_allow_objects(call->port);
    bool begins_listing = args.place.after == 0 && !args.place.wait;
    if (begins_listing) {
        report_if_unreadable(call->port, args.pattern);
    }
    if (begins_listing && args.durable.len > 0 && call->hub->has_store) {
        call->port->successor = 0; /* a new pattern subscription takes over in turn */
        note_durable_watch(call->port, &args);
        return tf_hub_request_synced(call, &(tf_hub_request){.attempt = watch_once_saved, .watch = args});
    }
    if (args.place.wait && args.durable.len > 0 && call->hub->has_store) {
        tf_worker_shares_note_watch(call, &args);
    }
    return add_watcher(call, args);
}

void tf_hub_watchers_init(tf_hub *hub)
{
    for (size_t i = 0; i < TF_HUB_WATCH_LISTS; i++) {
        tf_list_init(&hub->watchers[i]);
    }
}

static void wake_list(const tf_list *list, tf_slice created)
{
    for (tf_list_node *node = list->head.next; node != &list->head; node = node->next) {
        watcher *w = TF_CONTAINER(node, watcher, in_hub);
        if (created.len == 0) {
            tf_source_cancel(&w->source); /* its listing may name channels that it may no longer read */
            report_if_unreadable(w->call.port, w->args.pattern);
        }
        if (created.len == 0 || is_listed(w, created)) {
            tf_source_wake(&w->source, w->call.port->conn);
        }
    }
}

void tf_hub_watchers_wake(tf_hub *hub, tf_slice created)
{
    if (created.len == 0) {
        for (size_t i = 0; i < TF_HUB_WATCH_LISTS; i++) {
            wake_list(&hub->watchers[i], created);
        }
        return;
    }
    for (size_t len = 0; len <= created.len; len++) {
        if (len == 0 || len == created.len || created.data[len - 1] == '/') {
            wake_list(list_of(hub, created, len), created);
        }
    }
}

void tf_hub_watchers_restart(tf_port *port)
{
    port->rights_changes++;
    for (watcher *w = port->watchers; w != NULL; w = w->next) {
        tf_source_cancel(&w->source);
        tf_source_wake(&w->source, port->conn);
    }
}

void tf_hub_watchers_clear(tf_port *port)
{
    if (port->durable_watches.count > 0) {
        tf_map_clear(&port->durable_watches);
    }
    while (port->watchers != NULL) {
        port->binding->abandoned(port, port->watchers->call.promise);
        remove_at(&port->watchers);
    }
}
