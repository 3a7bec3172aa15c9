/* Walks over all channels until one whole walk finds no cursor of the old key. */
#include "node/hub/handover.h"

#include "node/hub/hub_cursor.h"
#include "node/hub/hub_internal.h"
#include "node/hub/pattern_cursor.h"
#include "node/hub/reader_scope.h"

#define PAGE 256u /* channels of one step */
#define POLL (2 * TF_MS)
#define RETRY (500 * TF_MS)
#define PROMISE 1u

/* A cursor with its own copy of the name. */
typedef struct kept_cursor {
    tf_store_cursor cursor;
    uint8_t name[TF_CURSOR_NAME_MAX];
} kept_cursor;

struct tf_handover {
    tf_hub *hub;
    tf_port *port; /* waits for the changes */
    tf_err error;
    tf_node_id from;
    tf_node_id to;
    uint64_t position; /* of the walk */
    bool has_found;    /* in this walk */
    bool was_refused;
    unsigned shard_creations;
    /* A channel at its limit has no room for the copy until the original is deleted. `channel` 0: there is none. */
    kept_cursor carried;
};

static tf_err refused(tf_port *port, tf_local promise, const tf_result_refusal *refusal)
{
    (void)promise, (void)refusal;
    tf_handover *handover = tf_port_owner(port);
    handover->was_refused = true;
    return TF_OK;
}

static const tf_port_binding binding = {.refused = refused};

tf_err tf_handover_new(tf_handover **out, tf_hub *hub, tf_time now, const tf_node_id *from, const tf_node_id *to)
{
    tf_handover *handover = tf_alloc(hub->config.mem, sizeof(*handover));
    if (handover == NULL) {
        return TF_ERR_NOMEM;
    }
    *handover = (tf_handover){.hub = hub, .from = *from, .to = *to};
    tf_port_config config = {
        .id = hub->config.node_id, .all_rights = true, .error = &handover->error, .owner = handover};
    tf_err err = tf_port_new(&handover->port, hub, now, &binding, &config);
    if (err != TF_OK) {
        tf_handover_free(handover);
        return err;
    }
    *out = handover;
    return TF_OK;
}

void tf_handover_free(tf_handover *handover)
{
    if (handover != NULL) {
        tf_port_free(handover->port);
        tf_free(handover->hub->config.mem, handover, sizeof(*handover));
    }
}

/* Queues the change of a cursor of that owner. `next` 0 deletes it. */
static void queue(tf_handover *handover, const tf_store_channel *stored, const tf_store_cursor *cursor,
                  const tf_node_id *owner, uint64_t next)
{
    const tf_port_call call = {.hub = handover->hub, .port = handover->port, .promise = PROMISE};
    tf_store_cursor changed = *cursor;
    changed.owner = *owner;
    changed.next = next;
    handover->has_found = true;
    if (tf_hub_cursor_put(handover->hub, &call, stored, &changed) == NULL) {
        handover->was_refused = true;
    }
}

static bool is_copied(const tf_handover *handover, const tf_store_cursor *cursor)
{
    const tf_store *store = &handover->hub->store;
    tf_store_cursor copy;
    return store->table->cursor_find(store->ctx, cursor->channel, &handover->to, cursor->name, &copy) == TF_OK;
}

static void keep(kept_cursor *kept, const tf_store_cursor *cursor)
{
    kept->cursor = *cursor;
    kept->cursor.name.data = memcpy(kept->name, cursor->name.data, cursor->name.len);
}

static void move_cursor(tf_handover *handover, const tf_store_channel *stored, const tf_store_cursor *cursor,
                        bool is_full)
{
    if (is_copied(handover, cursor)) {
        if (!is_full) {
            tf_reader_scope_hand_over(handover->hub, stored, cursor, &handover->to);
        }
        queue(handover, stored, cursor, &handover->from, 0);
    } else if (!is_full) {
        queue(handover, stored, cursor, &handover->to, cursor->next);
    } else if (handover->carried.cursor.channel == 0) {
        keep(&handover->carried, cursor);
        queue(handover, stored, cursor, &handover->from, 0);
    }
}

/* Returns the number of cursors that it looked at. */
static size_t visit(tf_handover *handover, const tf_store_channel *stored)
{
    const tf_store *store = &handover->hub->store;
    tf_store_cursor cursor;
    kept_cursor kept;
    bool is_full = tf_hub_cursors_fill_store(handover->hub, stored->number);
    tf_store_cursor *carried = &handover->carried.cursor;
    if (carried->channel == stored->number && !is_full && !is_copied(handover, carried)) {
        queue(handover, stored, carried, &handover->to, carried->next);
        return 1;
    }
    if (carried->channel == stored->number) {
        carried->channel = 0;
        handover->has_found = true; /* other channels may have waited for its place */
    }
    size_t count = 0;
    for (size_t at = tf_store_seek_cursors(store, stored->number, &handover->from);
         tf_store_next_cursor_of(store, stored->number, &handover->from, &at, &cursor); count++) {
        keep(&kept, &cursor);
        move_cursor(handover, stored, &kept.cursor, is_full);
    }
    return count;
}

tf_time tf_handover_run(tf_handover *handover, tf_time now)
{
    const tf_store *store = &handover->hub->store;
    tf_store_channel stored;
    if (handover->port->waiting_opens > 0) {
        return now + POLL;
    }
    if (handover->was_refused) {
        handover->was_refused = false;
        return now + RETRY;
    }
    /* These go first, because deleting the last cursor of a pattern's channels would delete the pattern's too. */
    const tf_port_call call = {.hub = handover->hub, .port = handover->port, .promise = PROMISE};
    if (!tf_pattern_cursors_move(&call, &handover->from, &handover->to, &handover->shard_creations)) {
        return now + POLL;
    }
    for (size_t work = 0; work < PAGE && handover->port->waiting_opens < TF_HUB_OPENS_MAX;) {
        if (!store->table->channel_next(store->ctx, &handover->position, &stored)) {
            if (!handover->has_found && handover->carried.cursor.channel == 0) {
                return TF_NEVER;
            }
            if (!handover->has_found) {
                handover->carried.cursor.channel = 0; /* its channel was deleted */
            }
            handover->position = 0;
            handover->has_found = false;
            break;
        }
        work += 1 + visit(handover, &stored);
    }
    return now;
}
