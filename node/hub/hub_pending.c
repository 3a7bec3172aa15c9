/* Changes that wait for their commit, and who waits for them. */
#include "node/hub/hub_pending.h"

#include "node/base/bridge_id.h"
#include "node/hub/hub_cursor.h"
#include "node/hub/hub_defer.h"
#include "node/hub/hub_feed.h"
#include "node/hub/hub_internal.h"
#include "node/hub/hub_push.h"

struct tf_hub_changes {
    tf_map sends;     /* hash -> tf_pending, chained */
    tf_list gathered; /* those that wait for the next group */
    size_t count;     /* this and the next: gathered, or with the store */
    uint64_t bytes;
    uint64_t finished_bytes;
};

bool tf_hub_pending_init(tf_hub *hub)
{
    hub->changes = tf_alloc(hub->config.mem, sizeof(*hub->changes));
    if (hub->changes != NULL) {
        tf_map_init(&hub->changes->sends, hub->config.mem, hub->hash_key);
        tf_list_init(&hub->changes->gathered);
    }
    return hub->changes != NULL;
}

tf_list *tf_hub_gathered(const tf_hub *hub)
{
    return &hub->changes->gathered;
}

size_t tf_hub_committing(const tf_hub *hub)
{
    return hub->changes->count;
}

uint64_t tf_hub_committing_bytes(const tf_hub *hub)
{
    return hub->changes->bytes;
}

uint64_t tf_hub_finished_bytes(const tf_hub *hub)
{
    return hub->changes->finished_bytes;
}

tf_slice tf_hub_pending_client_id(const tf_pending *pending)
{
    return tf_slice_of(pending->bytes, pending->client_id_len);
}

tf_slice tf_hub_pending_body(const tf_pending *pending)
{
    return tf_slice_of(pending->bytes + pending->client_id_len, pending->body_len);
}

tf_slice tf_hub_pending_meta(const tf_pending *pending)
{
    return tf_slice_of(pending->bytes + pending->client_id_len + pending->body_len, pending->meta_len);
}

tf_stored tf_hub_pending_message(const tf_pending *pending)
{
    return (tf_stored){.seq = pending->seq,
                       .timestamp_ms = pending->timestamp_ms,
                       .epoch = pending->epoch,
                       .expires_ms = pending->expires_ms,
                       .origin = pending->origin,
                       .instance = pending->clock_note != 0 ? pending->clock_note : pending->instance,
                       .client_id = tf_hub_pending_client_id(pending),
                       .meta = tf_hub_pending_meta(pending),
                       .body = tf_hub_pending_body(pending)};
}

void tf_hub_pending_fill(tf_pending *pending, const tf_args_send *args)
{
    uint8_t *at = pending->bytes;
    memcpy(at, args->client_id.data, args->client_id.len);
    at += args->client_id.len;
    if (args->body.len > 0) {
        memcpy(at, args->body.data, args->body.len);
    }
    at += args->body.len;
    if (args->meta.len > 0) {
        memcpy(at, args->meta.data, args->meta.len);
    }
    pending->client_id_len = args->client_id.len;
    pending->body_len = args->body.len;
    pending->meta_len = args->meta.len;
    pending->expires_ms = (int64_t)args->expires_ms;
}

tf_pending *tf_hub_pending_new(tf_hub *hub, tf_port *port, tf_store_op_kind kind, tf_channel *channel, size_t bytes)
{
    tf_pending *pending = tf_alloc(hub->config.mem, sizeof(*pending) + bytes);
    if (pending == NULL) {
        return NULL;
    }
    pending->kind = kind; /* the block is zeroed already */
    pending->channel = channel;
    pending->size = sizeof(*pending) + bytes;
    pending->first.port = port;
    pending->first.pending = pending;
    if (port != NULL) {
        tf_list_append(&port->waiting, &pending->first.in_port);
    }
    channel->uses++;
    return pending;
}

static size_t weight(const tf_pending *pending)
{
    return pending->body_len + pending->meta_len;
}

/* Where a key of S2 is looked for: of the client id a keyed hash, of the origin, a public key, 64 bits, both of which nobody
 * chooses at will. What is found is compared part by part. */
static uint64_t hash_of(const tf_channel *channel, const tf_node_id *origin, tf_guard_key client_id)
{
    uint64_t node = 0;
    memcpy(&node, origin->bytes, sizeof(node));
    return client_id.low ^ node ^ channel->number;
}

tf_pending *tf_hub_pending_find(const tf_hub *hub, const tf_send_key *key)
{
    uint64_t hash = hash_of(key->channel, key->origin, key->hash);
    for (tf_chain *at = tf_chain_first(&hub->changes->sends, hash); at != NULL; at = at->next) {
        tf_pending *pending = TF_CONTAINER(at, tf_pending, same_hash);
        if (pending->channel == key->channel && tf_node_id_eq(&pending->origin, key->origin) &&
            tf_slice_eq(tf_hub_pending_client_id(pending), key->client_id)) {
            return pending;
        }
    }
    return NULL;
}

tf_err tf_hub_pending_index(tf_hub *hub, tf_pending *pending)
{
    pending->hash = hash_of(pending->channel, &pending->origin, pending->key);
    tf_err err = tf_chain_add(&hub->changes->sends, pending->hash, &pending->same_hash);
    pending->indexed = err == TF_OK;
    return err;
}

void tf_hub_gather(tf_hub *hub, tf_pending *pending)
{
    tf_list_append(&hub->changes->gathered, &pending->in_queue);
    pending->counted = true;
    hub->changes->count++;
    hub->changes->bytes += weight(pending);
    pending->channel->committing_bytes += weight(pending);
    tf_hub_defer_gathered(hub, pending);
    tf_hub_pace_gathered(hub, pending);
    if (pending->first.port != NULL) {
        pending->first.port->committing_bytes += weight(pending);
    }
}

tf_err tf_hub_wait(tf_port *port, tf_pending *pending, tf_local promise, tf_origin *origin)
{
    tf_waiter *waiter = tf_alloc(port->hub->config.mem, sizeof(*waiter));
    if (waiter == NULL) {
        return TF_ERR_NOMEM;
    }
    *waiter = (tf_waiter){
        .next = pending->resends, .pending = pending, .port = port, .promise = promise, .origin = origin};
    pending->resends = waiter;
    tf_list_append(&port->waiting, &waiter->in_port);
    if (origin != NULL) {
        origin->holds++;
    } else {
        port->waiting_opens++;
    }
    return TF_OK;
}

/* The port no longer waits here. */
static void leave(tf_waiter *waiter)
{
    tf_port *port = waiter->port;
    bool is_first = waiter == &waiter->pending->first;
    if (port == NULL) {
        return;
    }
    tf_list_remove(&waiter->in_port);
    waiter->port = NULL;
    if (waiter->subscription != NULL) { /* which ends with its connection */
        tf_hub_subscription_unwait(waiter->subscription);
    }
    if (is_first && waiter->pending->counted) {
        port->committing_bytes -= weight(waiter->pending);
    }
    if (waiter->origin == NULL) {
        port->waiting_opens -= waiter->pending->kind == TF_STORE_APPEND ? 0u : 1u;
        return;
    }
    if (is_first) {
        waiter->origin->in_flight--;
        port->in_flight--;
    } else {
        waiter->origin->holds--;
    }
    tf_hub_origin_release(port, waiter->origin);
}

void tf_hub_waiters_clear(tf_port *port)
{
    tf_list_node *node = NULL;
    while ((node = tf_list_first(&port->waiting)) != NULL) {
        tf_waiter *waiter = TF_CONTAINER(node, tf_waiter, in_port);
        tf_pending *pending = waiter->pending;
        tf_hub *hub = port->hub;
        leave(waiter);
        port->binding->abandoned(port, waiter->promise); /* others may wait for that answer, too */
        if (waiter == &pending->first) {
            continue; /* what was accepted is committed all the same */
        }
        tf_waiter **at = &pending->resends;
        while (*at != waiter) {
            at = &(*at)->next;
        }
        *at = waiter->next;
        tf_free(hub->config.mem, waiter, sizeof(*waiter));
    }
}

static void leave_channel(const tf_pending *pending)
{
    tf_channel *channel = pending->channel;
    if (channel->change == pending) {
        channel->change = NULL;
    }
    if (channel->trim == pending) {
        channel->trim = NULL;
    }
    if (pending->kind == TF_STORE_TRIM && channel->trim == NULL) {
        channel->trim_to = 0;
    }
    if (pending->kind == TF_STORE_FORGET) {
        channel->forgetting = false;
    }
    channel->renewing = channel->renewing && !pending->renews;
    channel->copy_bytes -= pending->copy_cost;
}

void tf_hub_pending_free(tf_hub *hub, tf_pending *pending)
{
    const tf_mem *mem = hub->config.mem;
    leave(&pending->first);
    while (pending->resends != NULL) {
        tf_waiter *waiter = pending->resends;
        pending->resends = waiter->next;
        leave(waiter);
        tf_free(mem, waiter, sizeof(*waiter));
    }
    if (pending->indexed) {
        tf_chain_remove(&hub->changes->sends, pending->hash, &pending->same_hash);
    }
    if (pending->counted) {
        hub->changes->count--;
        hub->changes->bytes -= weight(pending);
        hub->changes->finished_bytes += weight(pending);
        pending->channel->committing_bytes -= weight(pending);
    }
    if (pending->is_deferred) {
        tf_hub_defer_left(hub);
    }
    tf_list_remove(&pending->in_queue);
    leave_channel(pending);
    tf_hub_cursor_left(hub, pending);
    if (pending->intake != NULL) {
        tf_intake_left(pending);
    }
    if (pending->counted && pending->channel->upstream != NULL) {
        hub->mirror_handlers->changed(pending->channel);
    }
    tf_hub_channel_release(hub, pending->channel);
    tf_free(mem, pending, pending->size);
}

void tf_hub_pending_free_all(tf_hub *hub)
{
    if (hub->changes == NULL) {
        return;
    }
    for (tf_list_node *node; (node = tf_list_first(&hub->changes->gathered)) != NULL;) {
        tf_hub_pending_free(hub, TF_CONTAINER(node, tf_pending, in_queue));
    }
    tf_map_clear(&hub->changes->sends);
    tf_free(hub->config.mem, hub->changes, sizeof(*hub->changes));
}

/* -- refusals (S6, S7) --------------------------------------------------------------------------------------------- */

bool tf_hub_is_bridged(const tf_port *port, tf_slice client_id)
{
    return port->conn != NULL && port->conn->has_bridges && tf_bridge_id_read(client_id).seq != 0;
}

/* Raises the guard of one who waits for a refused send. */
static void guard_waiter(const tf_waiter *waiter, tf_refusal refusal)
{
    const tf_pending *pending = waiter->pending;
    tf_port *port = waiter->port;
    if (port == NULL || tf_port_has_failed(port)) {
        return;
    }
    tf_guard *guard = tf_hub_guard_get(port, waiter->origin, pending->channel->object.local);
    if (guard == NULL) {
        tf_port_fail(port, TF_ERR_NOMEM);
        return;
    }
    tf_guard_refused_first(guard, pending->key, refusal);
}

void tf_hub_guard_pending(tf_pending *pending, tf_refusal refusal)
{
    guard_waiter(&pending->first, refusal);
    for (const tf_waiter *waiter = pending->resends; waiter != NULL; waiter = waiter->next) {
        guard_waiter(waiter, refusal);
    }
}

void tf_hub_guard_answered(const tf_waiter *waiter, bool is_retryable)
{
    tf_port *port = waiter->port;
    tf_local channel = waiter->pending->channel->object.local;
    tf_guard *guard = tf_hub_guard_find(port, waiter->origin, channel);
    if (guard != NULL && (is_retryable || (waiter->pending->if_new != TF_REFUSAL_NONE &&
                                           tf_hub_is_bridged(port, tf_hub_pending_client_id(waiter->pending))))) {
        tf_guard_told(guard, port->binding->sent(port));
    } else if (guard != NULL) {
        tf_guard_forget(guard, waiter->pending->key);
        tf_hub_guard_release(port, waiter->origin, channel);
    }
}

/* One that was to begin with what is refused does not. */
static void end_subscription(tf_waiter *waiter)
{
    if (waiter->subscription != NULL) {
        waiter->promise = TF_LOCAL_NONE; /* answered */
        tf_hub_unsubscribe(waiter->subscription);
    }
}

/* The usual text of store_full advises a trim, which is no help to a refused trim. */
static tf_err refuse(const tf_waiter *waiter, tf_slice client_id, tf_refusal refusal)
{
    tf_port *port = waiter->port;
    bool has_moved = waiter->pending->intake != NULL && refusal == TF_REFUSAL_CLIENT_ID_CONFLICT;
    tf_result_refusal result = has_moved ? tf_intake_moved(client_id) : tf_port_refusal(port, client_id, refusal, 0);
    if (refusal == TF_REFUSAL_STORE_FULL && tf_store_op_deletes(waiter->pending->kind)) {
        result.message = tf_slice_str("the store is too full to record a deletion; free space on its disk");
    }
    return port->binding->refused(port, waiter->promise, &result);
}

/* Later copies are refused only because they follow this one. */
static bool is_next_of_mirror(const tf_pending *pending)
{
    const tf_channel *channel = pending->channel;
    bool is_next_copy = pending->refused && pending->copy_from == channel->given + 1 && !channel->renewing;
    return channel->upstream != NULL && channel->is_mirror && (pending->renews || is_next_copy);
}

static void tell(const tf_hub *hub, tf_waiter *waiter, tf_refusal refusal)
{
    const tf_pending *pending = waiter->pending;
    tf_port *port = waiter->port;
    bool is_send = pending->kind == TF_STORE_APPEND;
    if ((pending->copy_from != 0 || pending->is_mirror) && pending->channel->copy_refusal == TF_REFUSAL_NONE) {
        pending->channel->copy_refusal = refusal;
    }
    if (is_next_of_mirror(pending)) {
        hub->mirror_handlers->refused(pending);
    }
    if (port == NULL || tf_port_has_failed(port)) {
        return;
    }
    if (pending->is_takeover && refusal == TF_REFUSAL_STORE_FULL && waiter->subscription != NULL) {
        const tf_err err = tf_hub_subscription_begin(waiter); /* a full store must still be read */
        if (err != TF_OK) {
            tf_port_fail(port, err);
        }
        return;
    }
    tf_slice client_id = is_send ? tf_hub_pending_client_id(pending) : (tf_slice){NULL, 0};
    tf_port_call call = {.hub = port->hub, .port = port, .channel = pending->channel, .promise = waiter->promise};
    tf_err err = refusal == TF_REFUSAL_FORBIDDEN && pending->if_new == refusal
                     ? tf_hub_forbid_name(&call, tf_channel_name(pending->channel), TF_RIGHT_WRITE, client_id)
                     : refuse(waiter, client_id, refusal);
    end_subscription(waiter);
    if (err != TF_OK) {
        tf_port_fail(port, err);
        return; /* it ends at its next visit, and its guards with it */
    }
    if (is_send) {
        tf_hub_guard_answered(waiter, tf_refusal_is_retryable(refusal));
    }
}

void tf_hub_refuse_waiters(tf_hub *hub, tf_pending *pending, tf_refusal refusal)
{
    bool takes_room =
        pending->kind == TF_STORE_APPEND || pending->kind == TF_STORE_CREATE || pending->kind == TF_STORE_POSITION;
    bool is_unwritable = refusal == TF_REFUSAL_UNAVAILABLE && hub->sharing == NULL; /* a shared store says so itself */
    if (takes_room && pending->refused && (refusal == TF_REFUSAL_STORE_FULL || is_unwritable)) {
        tf_hub_room_refused(&hub->room, refusal, weight(pending));
    }
    if (pending->intake != NULL) {
        tf_intake_refused(pending, refusal);
    }
    tell(hub, &pending->first, refusal);
    for (tf_waiter *waiter = pending->resends; waiter != NULL; waiter = waiter->next) {
        tell(hub, waiter, refusal);
    }
}

void tf_hub_refuse_pending(tf_hub *hub, tf_pending *pending, tf_refusal refusal)
{
    tf_hub_refuse_waiters(hub, pending, refusal);
    tf_hub_pending_free(hub, pending);
}
