#include "node/hub/lazy_cursor.h"

#include "node/hub/hub_cursor.h"
#include "node/hub/hub_internal.h"
#include "node/hub/hub_retention.h"

/* False: the channel is gone. A missing cursor is all zero. */
static bool find(const tf_hub *hub, const tf_lazy_cursor *cursor, tf_store_channel *channel, tf_store_cursor *out)
{
    const tf_store_cursor *value = &cursor->value;
    if (tf_hub_find_stored(hub, cursor->channel, channel) != TF_OK || channel->number != value->channel) {
        return false;
    }
    if (hub->store.table->cursor_find(hub->store.ctx, value->channel, &value->owner, value->name, out) != TF_OK) {
        *out = (tf_store_cursor){0};
    }
    return true;
}

void tf_lazy_cursor_moved(tf_hub *hub, tf_lazy_cursor *cursor, bool is_urgent)
{
    if (!tf_list_has(&cursor->in_hub)) {
        tf_list_append(&hub->lazy.cursors, &cursor->in_hub);
    }
    hub->lazy.is_urgent = hub->lazy.is_urgent || is_urgent;
}

void tf_lazy_cursor_flush(tf_hub *hub, tf_lazy_cursor *cursor)
{
    tf_store_channel channel;
    tf_store_cursor stored;
    tf_store_cursor value = cursor->value;
    if (!tf_list_has(&cursor->in_hub)) {
        return;
    }
    tf_list_remove(&cursor->in_hub);
    if (!find(hub, cursor, &channel, &stored)) {
        return;
    }
    if (hub->sharing != NULL && stored.next > value.next) { /* a shared store never moves a cursor back */
        (void)tf_hub_cursor_put(hub, NULL, &channel, &(tf_store_cursor){.owner = value.owner, .name = value.name});
    }
    value.moved_ms = hub->wall_ms;
    (void)tf_hub_cursor_put(hub, NULL, &channel, &value);
}

bool tf_lazy_cursor_is_stored(const tf_hub *hub, const tf_lazy_cursor *cursor)
{
    tf_store_channel channel;
    tf_store_cursor stored;
    return !find(hub, cursor, &channel, &stored) ||
           (stored.next == cursor->value.next && (stored.next == 0 || stored.epoch == cursor->value.epoch));
}

void tf_lazy_cursors_gather(tf_hub *hub)
{
    if (!hub->lazy.is_urgent && tf_list_is_empty(tf_hub_gathered(hub))) {
        return;
    }
    hub->lazy.is_urgent = false;
    for (tf_list_node *node; (node = tf_list_first(&hub->lazy.cursors)) != NULL;) {
        tf_lazy_cursor_flush(hub, TF_CONTAINER(node, tf_lazy_cursor, in_hub));
    }
}
