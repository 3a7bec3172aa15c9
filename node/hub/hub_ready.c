#include "node/hub/hub_ready.h"

#include "node/base/keep.h"
#include "node/hub/hub_access.h"
#include "node/hub/hub_expiry.h"
#include "node/hub/hub_internal.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_share.h"
#include "node/hub/hub_time.h"

#define CHECK_EVERY (500 * TF_MS) /* as often as `unavailable` tells a client to retry */
#define CHECKS_MAX 16384u         /* at a time: some milliseconds of work, and half a million calls in 15 s */

struct tf_hub_ready {
    tf_list calls; /* the least recently checked first */
    size_t count;
    tf_time check_at;
};

typedef struct held_call {
    tf_object promise; /* first; tells when the caller drops its call */
    tf_list_node in_hub;
    tf_list_node in_port;
    tf_port *port;
    tf_args_ready args;
    bool has_read; /* the message at args.seq, which gave the next two */
    uint64_t epoch;
    int64_t expires_ms; /* by the unstepped clock */
    uint8_t name[TF_CHANNEL_NAME_MAX];
} held_call;

/* -- predictions, in the order of the checks in hub_serve.c and hub_send.c ----------------------------------------- */

static bool may(const tf_port *port, tf_slice name, unsigned right)
{
    return port == NULL || tf_hub_may_by_name(port, name, right);
}

static tf_refusal predict_creation(tf_hub *hub, const tf_port *port, tf_slice name)
{
    if (hub->config.known_channels_only || tf_name_is_archive(name) || !may(port, name, TF_RIGHT_WRITE)) {
        return TF_REFUSAL_CHANNEL_NOT_FOUND;
    }
    if (tf_hub_rights_is_escape(hub->rights, name)) {
        return TF_REFUSAL_FORBIDDEN;
    }
    tf_store_stats stats;
    hub->store.table->get_stats(hub->store.ctx, &stats);
    if (stats.channels >= hub->config.max_channels) {
        return TF_REFUSAL_STORE_FULL;
    }
    return tf_hub_exceeds_max_channels(hub, name) ? TF_REFUSAL_FORBIDDEN : tf_hub_room_ask(&hub->room, 0);
}

static tf_refusal predict_send(tf_hub *hub, const tf_port *port, const tf_args_ready *request, bool is_closed)
{
    if (!may(port, request->channel, TF_RIGHT_WRITE)) {
        return TF_REFUSAL_FORBIDDEN;
    }
    if (request->code == TF_REFUSAL_MESSAGE_TOO_LARGE && request->size > hub->max_body) { /* a small meta is exempt */
        return TF_REFUSAL_MESSAGE_TOO_LARGE;
    }
    tf_channel *channel = tf_hub_channel_find(hub, request->channel);
    if (channel != NULL && channel->upstream != NULL) {
        tf_slice reason;
        return hub->mirror_handlers->judge(channel, &(tf_args_send){.body.len = (size_t)request->size}, &reason);
    }
    if (is_closed) {
        return TF_REFUSAL_CHANNEL_CLOSED;
    }
    if (port != NULL && channel != NULL && tf_hub_share_is_full(port, channel)) {
        return TF_REFUSAL_STORE_FULL;
    }
    const bool is_pulled = port == NULL; /* only a bridge asks its own hub */
    if (tf_hub_holds_back(hub, request->channel, request->size, is_pulled)) {
        return TF_REFUSAL_STORE_FULL;
    }
    if (port != NULL && tf_hub_is_overloaded(port, request->size)) {
        return TF_REFUSAL_OVERLOADED;
    }
    return tf_hub_room_ask(&hub->room, request->size);
}

tf_refusal tf_hub_predict_refusal(tf_hub *hub, const tf_port *port, const tf_args_ready *request)
{
    if (hub->sharing != NULL && !hub->sharing->is_reachable(hub->store.ctx)) {
        return TF_REFUSAL_UNAVAILABLE;
    }
    if (!may(port, request->channel, TF_RIGHT_READ | TF_RIGHT_WRITE)) {
        return TF_REFUSAL_FORBIDDEN;
    }
    tf_store_channel stored;
    tf_err err = hub->has_store ? tf_hub_find_stored(hub, request->channel, &stored) : TF_ERR_CLOSED;
    if (err == TF_ERR_CLOSED) {
        bool creates = hub->has_store && request->method != TF_READY_SUBSCRIBE;
        return creates ? predict_creation(hub, port, request->channel) : TF_REFUSAL_CHANNEL_NOT_FOUND;
    }
    if (err != TF_OK) {
        return TF_REFUSAL_UNAVAILABLE;
    }
    switch (request->method) {
    case TF_READY_OPEN:
        return TF_REFUSAL_NONE;
    case TF_READY_SEND:
        return predict_send(hub, port, request, stored.closed);
    case TF_READY_SUBSCRIBE:
        return may(port, request->channel, TF_RIGHT_READ) ? TF_REFUSAL_NONE : TF_REFUSAL_FORBIDDEN;
    }
    TF_UNREACHABLE();
}

static bool is_message_kept(const tf_hub *hub, held_call *call)
{
    tf_store_channel stored;
    uint64_t seq = call->args.seq;
    if (tf_hub_find_stored(hub, call->args.channel, &stored) != TF_OK || seq < stored.first || seq > stored.head) {
        return false;
    }
    if (!call->has_read) {
        tf_stored message;
        tf_store_presence presence = hub->store.table->read(hub->store.ctx, stored.number, seq, &message);
        if (presence != TF_STORE_HERE) {
            return presence == TF_STORE_LATER;
        }
        call->has_read = true;
        call->epoch = stored.epoch;
        call->expires_ms = tf_expiry_shift(tf_hub_expiry(hub, call->args.channel, &message), -tf_hub_stepped(hub));
    }
    return stored.epoch == call->epoch &&
           !tf_hub_has_expired(hub, tf_expiry_shift(call->expires_ms, tf_hub_stepped(hub)));
}

static bool must_wait(tf_hub *hub, held_call *call)
{
    tf_refusal refusal = tf_hub_predict_refusal(hub, call->port, &call->args);
    if (refusal == TF_REFUSAL_NONE) {
        return call->args.seq != 0 && is_message_kept(hub, call);
    }
    return refusal == call->args.code;
}

/* -- calls --------------------------------------------------------------------------------------------------------- */

static void remove_call(held_call *call)
{
    tf_hub *hub = call->port->hub;
    tf_list_remove(&call->in_hub);
    tf_list_remove(&call->in_port);
    hub->ready->count--;
    call->port->ready_count--;
    (void)tf_map_remove(&hub->rpc.objects, call->promise.local);
    tf_free(hub->config.mem, call, sizeof(*call));
}

static void promise_gone(tf_rpc *rpc, tf_object *promise)
{
    (void)rpc;
    remove_call((held_call *)promise);
}

static tf_err answer(held_call *call, bool has_waited)
{
    uint8_t bytes[TF_RESULT_SMALL_MAX];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_result_ready_write(&w, has_waited);
    tf_err err = call->port->binding->answered(call->port, call->promise.local, tf_slice_of(bytes, tf_wr_len(&w)));
    remove_call(call);
    return err;
}

tf_err tf_hub_serve_ready(const tf_port_call *call, const tf_router_event *event)
{
    static const tf_object_kind promise_kind = {.gone = promise_gone};
    tf_hub *hub = call->hub;
    tf_args_ready args;
    if (tf_args_ready_read(event->args, &args) != TF_OK || event->ref_count != 0 || call->promise == TF_LOCAL_NONE) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    if (call->port->ready_count >= TF_READY_CALLS_MAX) {
        return tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
    }
    held_call *held = tf_alloc(hub->config.mem, sizeof(*held));
    if (held == NULL || tf_map_put(&hub->rpc.objects, call->promise, (uintptr_t)held) != TF_OK) {
        tf_free(hub->config.mem, held, sizeof(*held));
        return TF_ERR_NOMEM;
    }
    *held = (held_call){.promise = {&promise_kind, call->promise}, .port = call->port, .args = args};
    uint8_t *name = held->name;
    held->args.channel = tf_keep(&name, args.channel);
    tf_list_append(&hub->ready->calls, &held->in_hub);
    tf_list_append(&call->port->ready_calls, &held->in_port);
    hub->ready->count++;
    call->port->ready_count++;
    return must_wait(hub, held) ? TF_OK : answer(held, false);
}

void tf_hub_ready_tick(tf_hub *hub)
{
    struct tf_hub_ready *ready = hub->ready;
    if (hub->rpc.now < tf_hub_ready_deadline(hub)) {
        return;
    }
    ready->check_at = hub->rpc.now + CHECK_EVERY;
    tf_hub_room_test(&hub->room, &hub->store);
    for (size_t left = ready->count < CHECKS_MAX ? ready->count : CHECKS_MAX; left > 0; left--) {
        held_call *call = TF_CONTAINER(ready->calls.head.next, held_call, in_hub);
        tf_port *port = call->port;
        tf_list_remove(&call->in_hub);
        tf_list_append(&ready->calls, &call->in_hub);
        tf_err err = tf_port_has_failed(port) || must_wait(hub, call) ? TF_OK : answer(call, true);
        if (err != TF_OK) {
            tf_port_fail(port, err);
        }
    }
}

tf_time tf_hub_ready_deadline(const tf_hub *hub)
{
    return hub->ready->count > 0 ? hub->ready->check_at : TF_NEVER;
}

void tf_hub_ready_clear(tf_port *port)
{
    for (tf_list_node *node; (node = tf_list_first(&port->ready_calls)) != NULL;) {
        held_call *call = TF_CONTAINER(node, held_call, in_port);
        port->binding->abandoned(port, call->promise.local);
        remove_call(call);
    }
}

bool tf_hub_ready_init(tf_hub *hub)
{
    hub->ready = tf_alloc(hub->config.mem, sizeof(*hub->ready));
    if (hub->ready != NULL) {
        tf_list_init(&hub->ready->calls);
    }
    return hub->ready != NULL;
}

void tf_hub_ready_free(tf_hub *hub)
{
    tf_free(hub->config.mem, hub->ready, sizeof(*hub->ready));
}
