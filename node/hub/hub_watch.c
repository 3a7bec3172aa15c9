/* `watch` (C22): lists the readable channels that match a pattern, and waits for new ones. */
#include "node/base/keep.h"
#include "node/base/pattern.h"
#include "node/hub/hub_internal.h"

#define WATCHES_MAX 1024u /* per port */
#define LOOKS_MAX 4096u   /* channels examined for one answer */

typedef struct tf_hub_watcher {
    struct tf_hub_watcher *next; /* of the same port, oldest first */
    tf_list_node in_hub;         /* while nothing has happened that concerns it */
    tf_port_call call;
    tf_args_watch args;
    uint8_t bytes[TF_CHANNEL_NAME_MAX + TF_CURSOR_NAME_MAX];
} watcher;

static bool is_listed(const watcher *w, tf_slice name)
{
    return tf_pattern_matches(w->args.pattern, name) && !tf_name_is_archive(name) &&
           tf_hub_may_by_name(w->call.port, name, TF_RIGHT_READ);
}

static bool has_cursor(const watcher *w, uint64_t channel)
{
    const tf_store *store = &w->call.hub->store;
    tf_store_cursor cursor;
    return w->args.durable.len > 0 &&
           store->table->cursor_find(store->ctx, channel, &w->call.port->config.id, w->args.durable, &cursor) == TF_OK;
}

/* TF_ERR_AGAIN: there is nothing to report yet. */
static tf_err answer(watcher *w)
{
    const tf_hub *hub = w->call.hub;
    tf_result_watch result = {.place.rights = hub->rights_changes};
    tf_watch_place *place = &result.place;
    tf_hub_list items = tf_hub_list_begin(&w->call);
    place->after = w->args.place.rights == place->rights ? w->args.place.after : 0;
    for (size_t looks = 0; looks < LOOKS_MAX && !place->wait && tf_hub_list_has_room(&items); looks++) {
        tf_store_channel stored;
        place->wait = !hub->has_store || !hub->store.table->channel_next(hub->store.ctx, &place->after, &stored);
        if (!place->wait && is_listed(w, stored.name)) {
            tf_channel_state state = tf_hub_state_of(&stored);
            tf_channel_state_write(&items.w, &state);
            items.count++;
            result.resumed = result.resumed || has_cursor(w, stored.number);
        }
    }
    if (items.count == 0 && place->wait && w->args.place.wait) {
        w->args.place = *place;
        return TF_ERR_AGAIN;
    }
    uint8_t bytes[TF_HUB_LIST_HEAD];
    tf_writer head;
    tf_wr_init(&head, bytes, sizeof(bytes));
    tf_result_watch_write_head(&head, &result, items.count);
    return tf_hub_list_finish(&w->call, &head, &items);
}

static void remove_at(watcher **at)
{
    watcher *w = *at;
    *at = w->next;
    tf_list_remove(&w->in_hub);
    tf_free(w->call.hub->config.mem, w, sizeof(*w));
}

static void make_due(watcher *w)
{
    tf_list_remove(&w->in_hub);
    w->call.port->has_due_watchers = true;
    tf_port_wake(w->call.port);
}

tf_err tf_hub_serve_watch(const tf_port_call *call, const tf_router_event *event)
{
    tf_args_watch args;
    if (tf_args_watch_read(event->args, &args) != TF_OK || event->ref_count != 0) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    watcher *w = tf_alloc(call->hub->config.mem, sizeof(*w));
    if (w == NULL) {
        return TF_ERR_NOMEM;
    }
    *w = (watcher){.call = *call, .args = args};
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
    make_due(w);
    if (count < WATCHES_MAX) {
        return TF_OK;
    }
    tf_port_call oldest = call->port->watchers->call; /* the one most likely to have been abandoned */
    remove_at(&call->port->watchers);
    return tf_hub_refuse_call(&oldest, TF_REFUSAL_OVERLOADED);
}

tf_err tf_hub_watchers_serve(tf_port *port)
{
    watcher **at = &port->watchers;
    while (port->has_due_watchers && *at != NULL && tf_hub_has_room(port)) {
        tf_err err = tf_list_has(&(*at)->in_hub) ? TF_ERR_AGAIN : answer(*at);
        if (err == TF_OK) {
            remove_at(at);
        } else if (err == TF_ERR_AGAIN) {
            tf_list_remove(&(*at)->in_hub);
            tf_list_append(&port->hub->watchers, &(*at)->in_hub);
            at = &(*at)->next;
        } else {
            return err;
        }
    }
    port->has_due_watchers = port->has_due_watchers && *at != NULL;
    return TF_OK;
}

void tf_hub_watchers_wake(tf_hub *hub, tf_slice created)
{
    for (tf_list_node *node = hub->watchers.head.next; node != &hub->watchers.head;) {
        watcher *w = TF_CONTAINER(node, watcher, in_hub);
        node = node->next;
        if (created.len == 0 || is_listed(w, created)) {
            make_due(w);
        }
    }
}

void tf_hub_watchers_clear(tf_port *port)
{
    while (port->watchers != NULL) {
        port->binding->abandoned(port, port->watchers->call.promise);
        remove_at(&port->watchers);
    }
}
