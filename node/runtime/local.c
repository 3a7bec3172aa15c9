/* The API of the node's own channels. */
#include "node/base/name.h"
#include "node/hub/hub_time.h"
#include "node/runtime/arguments.h"
#include "node/runtime/local_hub.h"
#include "node/runtime/local_internal.h"
#include "node/runtime/own_keys.h"
#include "node/runtime/remote.h"
#include "node/sys/clocks.h"
#include "proto/twofold_async.h"

tf_hub *tf_local_hub_enter(tf_node *node)
{
    const tf_clocks clocks = tf_clocks_read();
    tf_port_set_clock(node->hub, clocks.now);
    tf_hub_set_wall(node->hub, clocks.now, clocks.wall_ms);
    node->awake = true;
    return node->hub;
}

static void on_retry(void *ctx)
{
    tf_local_channel *local = ctx;
    tf_local_wake(local);
    local->node->awake = true;
}

static tf_err start(tf_local_channel *local, tf_slice name, const tf_local_options *options, bool all_rights)
{
    tf_node *node = local->node;
    tf_port_config config = {.id = options->origin != NULL ? *options->origin : *tf_node_first_id(node),
                             .instance = local->instance,
                             .all_rights = all_rights,
                             .counts_requests = true,
                             .max_message = TF_MESSAGE_MAX,
                             .error = &local->error,
                             .owner = local};
    local->origin = config.id;
    local->sends.requests.retry_limit = local->controls.requests.retry_limit = options->retry_limit;
    tf_timer_init(&local->retry, node, on_retry, local);
    tf_local_item *item = tf_local_item_new(local, TF_LOCAL_OPEN, name.len);
    if (item == NULL) {
        return TF_ERR_NOMEM;
    }
    item->args.open = (tf_args_open){.channel = tf_keep(&item->spare, name), .existing_only = options->existing_only};
    tf_local_enqueue(&local->controls, item);
    return tf_port_new(&local->port, node->hub, tf_edge_now(), &tf_local_binding, &config);
}

static tf_err open_handle(tf_node *node, tf_slice name, const tf_local_options *options, bool all_rights,
                          tf_local_channel **out)
{
    if (node == NULL || out == NULL || !tf_slice_is_valid(name) || !tf_channel_name_is_valid(name)) {
        return TF_ERR_USAGE;
    }
    tf_local_channel *local = tf_alloc(node->mem, sizeof(*local));
    if (local == NULL) {
        return TF_ERR_NOMEM;
    }
    *local = (tf_local_channel){.node = node, .instance = tf_rand_u64(node->rand), .event_limit = TF_LOCAL_EVENT_BYTES};
    tf_send_queue_init(&local->sends.requests, &tf_local_handlers);
    tf_send_queue_init(&local->controls.requests, &tf_local_handlers);
    tf_list_append(&node->locals->all, &local->in_node);
    tf_err err = start(local, name, options, all_rights);
    if (err != TF_OK) {
        tf_local_free(local);
        return err;
    }
    *out = local;
    return TF_OK;
}

tf_err tf_local_open(tf_node *node, tf_slice name, const tf_local_options *options, tf_local_channel **out)
{
    tf_local_options chosen = options != NULL ? *options : (tf_local_options){0};
    return open_handle(node, name, &chosen, chosen.origin == NULL, out);
}

/* Frees the events of one handle, or of all if `local` is NULL. */
static void discard(tf_node *node, const tf_local_channel *local)
{
    tf_list *list = local != NULL && local->inbox != NULL ? &local->inbox->events : &node->locals->events;
    for (tf_list_node *at = list->head.next, *next = NULL; at != &list->head; at = next) {
        tf_local_item *item = TF_CONTAINER(at, tf_local_item, in_list);
        next = at->next;
        if (local == NULL || item->event.local_channel == local) {
            tf_list_remove(at);
            tf_local_item_free(node, item);
        }
    }
}

void tf_local_free(tf_local_channel *local)
{
    if (local == NULL) {
        return;
    }
    tf_node *node = local->node;
    tf_port_free(local->port);
    tf_local_refuse_all(local);
    discard(node, local);
    if (node->locals->room == local) {
        node->locals->room = NULL;
    }
    tf_local_item_free(node, local->open);
    tf_timer_stop(&local->retry);
    tf_list_remove(&local->in_ready);
    tf_list_remove(&local->in_node);
    tf_free(node->mem, local, sizeof(*local));
}

tf_err tf_locals_init(tf_node *node)
{
    node->locals = tf_alloc(node->mem, sizeof(*node->locals));
    if (node->locals == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_list_init(&node->locals->all);
    tf_list_init(&node->locals->ready);
    tf_list_init(&node->locals->events);
    tf_list_init(&node->locals->tasks);
    return TF_OK;
}

bool tf_locals_have_work(const tf_node *node)
{
    return !tf_list_is_empty(&node->locals->ready);
}

void tf_locals_free(tf_node *node)
{
    if (node->locals == NULL) {
        return;
    }
    for (tf_local_task *task; (task = tf_local_task_next(node, NULL)) != NULL;) {
        task->free(task);
    }
    discard(node, NULL);
    while (!tf_list_is_empty(&node->locals->all)) {
        tf_local_free(TF_CONTAINER(node->locals->all.head.next, tf_local_channel, in_node));
    }
    tf_local_item_free(node, node->locals->current);
    tf_free(node->mem, node->locals, sizeof(*node->locals));
}

tf_err tf_local_send(tf_local_channel *local, const tf_remote_send_args *send)
{
    uint8_t made[TF_CLIENT_ID_MAX];
    if (local == NULL || !tf_send_is_valid(send) || send->expires_ms < 0 ||
        (send->client_id.len > 0 && !tf_client_id_is_valid(send->client_id))) {
        return TF_ERR_USAGE;
    }
    if (!TF_SEND_FITS(send->body.len, send->meta.len, TF_BODY_MAX)) {
        return TF_ERR_LIMIT_BYTES;
    }
    if (local->error != TF_OK) {
        return TF_ERR_CLOSED;
    }
    size_t bytes_max = local->inbox != NULL ? TF_LOCAL_INBOX_SEND_BYTES : TF_LOCAL_SEND_BYTES;
    if (local->sends.count >= TF_LOCAL_SENDS || local->sends.bytes >= bytes_max) {
        local->wants_room = local->inbox == NULL;
        return TF_ERR_AGAIN;
    }
    tf_slice id = send->client_id;
    if (id.len == 0) {
        id = tf_slice_of(made, tf_client_id_make(local->instance, ++local->ids_made, made));
    }
    tf_local_item *item =
        tf_local_item_new(local, TF_LOCAL_SEND, id.len + send->body.len + send->meta.len + TF_ACTIVITY_ID_MAX);
    if (item == NULL) {
        return TF_ERR_NOMEM;
    }
    item->queued = (tf_queued){.was_sent = send->was_sent, .sent_before = send->sent_ago};
    item->event.cookie = send->cookie;
    item->event.client_id = tf_keep(&item->spare, id);
    item->args.send = (tf_args_send){.client_id = item->event.client_id, .expires_ms = (uint64_t)send->expires_ms};
    item->args.send.body = tf_keep(&item->spare, send->body);
    item->args.send.meta = tf_keep(&item->spare, send->meta);
    tf_local_enqueue(&local->sends, item);
    return TF_OK;
}

size_t tf_local_unacked(const tf_local_channel *local)
{
    return local == NULL ? 0 : local->sends.count;
}

/* Queues a request other than a send, for the caller to fill in. */
static tf_err control(tf_local_channel *local, tf_local_kind kind, size_t bytes, tf_local_item **out)
{
    if (local->error != TF_OK) {
        return TF_ERR_CLOSED;
    }
    *out = tf_local_item_new(local, kind, bytes);
    if (*out == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_local_enqueue(&local->controls, *out);
    return TF_OK;
}

tf_err tf_local_subscribe_durable(tf_local_channel *local, tf_start start, uint64_t value, tf_slice name)
{
    tf_subscribe subscribe;
    tf_local_item *item = NULL;
    if (local == NULL || local->subscribed || !tf_subscribe_convert(start, value, name, &subscribe) ||
        (name.len > 0 && !tf_cursor_name_is_valid(name))) {
        return TF_ERR_USAGE;
    }
    tf_err err = control(local, TF_LOCAL_SUBSCRIBE, name.len, &item);
    if (err == TF_OK) {
        item->args.subscribe = (tf_args_subscribe){
            .from = subscribe.from, .echo = true, .limit = UINT64_MAX, .durable = tf_keep(&item->spare, name)};
        item->is_last = subscribe.is_last;
        local->floor = 0;
        local->subscribed = true;
        local->durable = name.len > 0;
        local->pulled = 0;
        local->confirmed = 0;
    }
    return err;
}

tf_err tf_local_subscribe(tf_local_channel *local, tf_start start, uint64_t value)
{
    return tf_local_subscribe_durable(local, start, value, (tf_slice){NULL, 0});
}

void tf_local_unsubscribe(tf_local_channel *local)
{
    if (local == NULL || !local->subscribed) {
        return;
    }
    const tf_send_queue *controls = &local->controls.requests;
    for (tf_queued *at = tf_send_queue_next(controls, NULL), *next = NULL; at != NULL; at = next) {
        tf_local_item *item = TF_CONTAINER(at, tf_local_item, queued);
        next = tf_send_queue_next(controls, at);
        item->is_cancelled = tf_local_is_of_subscription(item);
        if (item->kind == TF_LOCAL_SUBSCRIBE && !at->is_in_flight) {
            tf_local_drop(item);
        }
    }
    const tf_list *events = &local->node->locals->events;
    for (tf_list_node *at = events->head.next; at != &events->head;) {
        tf_local_item *item = TF_CONTAINER(at, tf_local_item, in_list);
        at = at->next;
        if (item->event.local_channel == local && tf_local_is_of_subscription(item)) {
            tf_local_drop(item);
        }
    }
    local->subscribed = false;
    local->is_ending = true;
    tf_local_wake(local);
}

void tf_local_set_echo(tf_local_channel *local, bool echo)
{
    if (local != NULL) {
        local->no_echo = !echo;
    }
}

tf_err tf_local_confirm(tf_local_channel *local, uint64_t seq)
{
    if (local == NULL || !local->subscribed || !local->durable || seq >= local->pulled) {
        return TF_ERR_USAGE;
    }
    if (seq < local->confirmed || local->rewinds > 0) {
        return TF_OK;
    }
    /* Consecutive confirms merge, which bounds their number. */
    const tf_send_queue *queue = &local->controls.requests;
    tf_local_item *item = tf_send_queue_waiting(queue) == NULL
                              ? NULL
                              : TF_CONTAINER(queue->sends.head.prev, tf_local_item, queued.in_queue);
    tf_err err = item != NULL && item->kind == TF_LOCAL_CONFIRM ? TF_OK : control(local, TF_LOCAL_CONFIRM, 0, &item);
    if (err == TF_OK) {
        local->confirmed = seq + 1;
        item->args.confirm = (tf_args_confirm){.epoch = local->channel->epoch, .next = seq + 1};
    }
    return err;
}

static void pull(tf_local_channel *local, tf_local_item *item)
{
    const tf_node_event *event = &item->event;
    if (local->event_bytes >= local->event_limit) {
        tf_local_wake(local);
    }
    tf_local_detach(item);
    if (event->type == TF_EVENT_ACTIVITY) {
        local->pulled = event->seq + 1;
    } else if (event->type == TF_EVENT_GAP || event->type == TF_EVENT_SUBSCRIBED) {
        local->pulled = event->seq;
        local->rewinds -= tf_slice_eq(event->code, tf_slice_str("epoch")) ? 1u : 0u;
    } else if (event->type == TF_EVENT_ENDED || item->kind == TF_LOCAL_SUBSCRIBE) {
        local->subscribed = false;
    } else if (event->type == TF_EVENT_CHANNEL_REFUSED && item->kind == TF_LOCAL_CONFIRM) {
        local->confirmed = 0; /* so that the same seq can be confirmed again */
    }
    if (local->wants_room && local->sends.count <= TF_LOCAL_SENDS / 2 &&
        local->sends.bytes <= TF_LOCAL_SEND_BYTES / 2) {
        local->wants_room = false;
        local->node->locals->room = local;
    }
}

bool tf_locals_next_event(tf_node *node, tf_node_event *out)
{
    tf_local_item_free(node, node->locals->current);
    node->locals->current = NULL;
    if (node->locals->room != NULL) {
        *out = (tf_node_event){.type = TF_EVENT_ROOM, .local_channel = node->locals->room};
        node->locals->room = NULL;
        return true;
    }
    if (tf_list_is_empty(&node->locals->events)) {
        return false;
    }
    node->locals->current = TF_CONTAINER(node->locals->events.head.next, tf_local_item, in_list);
    *out = node->locals->current->event;
    pull(out->local_channel, node->locals->current);
    if (tf_deadline_has_passed(out->deadline)) {
        *out = tf_expired_gap(out);
    }
    return true;
}

/* -- for parts of the node ----------------------------------------------------------------------------------------- */

void tf_local_task_start(tf_node *node, tf_local_task *task)
{
    tf_list_append(&node->locals->tasks, &task->in_node);
    node->awake = true;
}

tf_local_task *tf_local_task_next(const tf_node *node, const tf_local_task *task)
{
    tf_list_node *at = task == NULL ? node->locals->tasks.head.next : task->in_node.next;
    return at == &node->locals->tasks.head ? NULL : TF_CONTAINER(at, tf_local_task, in_node);
}

tf_err tf_local_open_as(tf_node *node, tf_slice name, const tf_node_id *origin, bool existing_only,
                        tf_local_channel **out)
{
    return open_handle(node, name, &(tf_local_options){.origin = origin, .existing_only = existing_only}, true, out);
}

void tf_local_set_inbox(tf_local_channel *local, tf_inbox *inbox)
{
    local->inbox = inbox;
    local->event_limit = TF_LOCAL_INBOX_EVENT_BYTES;
}

void tf_local_set_carrier(tf_local_channel *local, struct tf_carrier *carrier)
{
    local->carrier = carrier;
}

const tf_node_event *tf_local_peek(const tf_local_channel *local)
{
    tf_list_node *first = tf_list_first(&local->inbox->events);
    return first == NULL ? NULL : &TF_CONTAINER(first, tf_local_item, in_list)->event;
}

void tf_local_pop(tf_local_channel *local)
{
    tf_local_item *item = TF_CONTAINER(local->inbox->events.head.next, tf_local_item, in_list);
    pull(local, item);
    tf_local_item_free(local->node, item);
}

void tf_local_halt(tf_local_channel *local)
{
    local->is_halted = true;
}

void tf_local_resume(tf_local_channel *local)
{
    local->is_halted = false;
    tf_local_wake(local);
}

bool tf_local_oldest(const tf_local_channel *local, uint64_t *cookie)
{
    tf_queued *oldest = tf_send_queue_next(&local->sends.requests, NULL);
    if (oldest != NULL) {
        *cookie = TF_CONTAINER(oldest, tf_local_item, queued)->event.cookie;
    }
    return oldest != NULL;
}

bool tf_local_is_busy(const tf_local_channel *local)
{
    const tf_send_queue *controls = &local->controls.requests;
    bool is_asking = tf_send_queue_next(controls, NULL) != NULL && controls->resend_at == TF_NEVER;
    return local->sends.requests.in_flight > 0 || is_asking;
}
