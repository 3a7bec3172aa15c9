/* What the store did not take: refusals of sends that had been accepted (S6, S7). They are older than everything in the
 * order guards, and what the same origin sent to the same channel behind them must not pass them. */
#include "node/hub/hub_mirror.h"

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
    if (guard != NULL && is_retryable) {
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
        tf_hub_subscription_end(waiter->port->hub, waiter->subscription);
    }
}

/* The usual text of store_full advises a trim, which is no help to a refused trim. */
static tf_err refuse(const tf_waiter *waiter, tf_slice client_id, tf_refusal refusal)
{
    tf_port *port = waiter->port;
    tf_result_refusal result = tf_rpc_refusal(&port->hub->rpc, client_id, refusal, 0);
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

void tf_hub_refuse_pending(tf_hub *hub, tf_pending *pending, tf_refusal refusal)
{
    tell(hub, &pending->first, refusal);
    for (tf_waiter *waiter = pending->resends; waiter != NULL; waiter = waiter->next) {
        tell(hub, waiter, refusal);
    }
    tf_hub_pending_free(hub, pending);
}

/* Is a place in one order with it, of the process that sent it or of one that has sent it again (S3)? */
static bool is_same_order(const tf_pending *refused, const tf_pending *pending)
{
    if (refused->channel != pending->channel || !tf_node_id_eq(&refused->origin, &pending->origin)) {
        return false;
    }
    bool same = refused->instance == pending->instance;
    for (const tf_waiter *waiter = refused->resends; waiter != NULL && !same; waiter = waiter->next) {
        same = waiter->origin != NULL && waiter->origin->instance == pending->instance;
    }
    return same;
}

/* S6: the guard is asked again. Is there a refused one in the group whose place in the order is before this one's? */
static tf_refusal judge_again(const tf_hub *hub, const tf_pending *pending)
{
    if (pending->kind != TF_STORE_APPEND || !pending->channel->refused || pending->copy_from != 0) {
        return TF_REFUSAL_NONE;
    }
    for (size_t i = 0; i < hub->group.count; i++) {
        const tf_store_op *op = &hub->group.ops[i];
        bool blocks = hub->sharing != NULL ? tf_refusal_is_retryable(op->outcome) : op->outcome != TF_REFUSAL_NONE;
        if (blocks && op->kind == TF_STORE_APPEND && is_same_order(hub->group_pending[i], pending)) {
            return op->outcome;
        }
    }
    return TF_REFUSAL_NONE;
}

/* Marks what is refused; true if there is any. The numbers given to it are taken back. */
static bool mark(tf_hub *hub)
{
    bool any = false;
    for (size_t i = 0; i < hub->group.count; i++) {
        tf_pending *pending = hub->group_pending[i];
        if (hub->group.ops[i].outcome == TF_REFUSAL_NONE) {
            continue;
        }
        any = true;
        pending->refused = true;
        pending->channel->closing = false;
        pending->channel->deleting = false;
        if (hub->group.ops[i].timeline.len > 0) {
            pending->channel->has_mark = false;
        }
        if (pending->kind == TF_STORE_APPEND) {
            tf_channel *channel = pending->channel;
            uint64_t first = pending->copy_from != 0 ? pending->copy_from : pending->seq;
            channel->given = channel->refused ? channel->given : first - 1;
            channel->given_ms = pending->copy_from != 0 ? 0 : channel->given_ms; /* they come again, unchanged */
            channel->refused = true;
        }
    }
    return any;
}

/* Newest first, since each goes to the front of its guard. */
static void raise_guards(tf_hub *hub)
{
    for (tf_list_node *node = hub->gathered.head.prev; node != &hub->gathered.head; node = node->prev) {
        tf_pending *pending = TF_CONTAINER(node, tf_pending, in_queue);
        tf_refusal refusal = judge_again(hub, pending);
        pending->refused = refusal != TF_REFUSAL_NONE;
        if (pending->refused && tf_refusal_is_retryable(refusal)) {
            tf_hub_guard_pending(pending, refusal);
        }
    }
    for (size_t i = hub->group.count; i > 0; i--) {
        tf_pending *pending = hub->group_pending[i - 1];
        if (pending->refused && pending->kind == TF_STORE_APPEND &&
            tf_refusal_is_retryable(hub->group.ops[i - 1].outcome)) {
            tf_hub_guard_pending(pending, hub->group.ops[i - 1].outcome);
        }
    }
}

static void refuse_gathered(tf_hub *hub)
{
    tf_list_node *node = hub->gathered.head.next;
    while (node != &hub->gathered.head) {
        tf_pending *pending = TF_CONTAINER(node, tf_pending, in_queue);
        node = node->next;
        if (pending->refused) {
            tf_hub_refuse_pending(hub, pending, judge_again(hub, pending));
        }
    }
}

void tf_hub_refuse_group(tf_hub *hub)
{
    if (!mark(hub)) {
        return;
    }
    raise_guards(hub);
    /* The gathered ones first in memory, last in time: what they are compared with is still there. */
    for (size_t i = 0; i < hub->group.count; i++) {
        tf_pending *pending = hub->group_pending[i];
        if (pending->refused) {
            tell(hub, &pending->first, hub->group.ops[i].outcome);
            for (tf_waiter *waiter = pending->resends; waiter != NULL; waiter = waiter->next) {
                tell(hub, waiter, hub->group.ops[i].outcome);
            }
        }
    }
    refuse_gathered(hub);
    for (size_t i = 0; i < hub->group.count; i++) {
        tf_pending *pending = hub->group_pending[i];
        pending->channel->refused = false;
        if (pending->refused) {
            tf_hub_pending_free(hub, pending);
            hub->group_pending[i] = NULL;
        }
    }
}
