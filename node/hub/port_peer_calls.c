/* The peer binding, inbound: decodes calls of the root, of channels and of subscriptions. */
#include "node/hub/hub_access.h"
#include "node/hub/hub_cursor.h"
#include "node/hub/hub_feed.h"
#include "node/hub/hub_names.h"
#include "node/hub/hub_push.h"
#include "node/hub/hub_ready.h"
#include "node/hub/hub_watch.h"
#include "node/hub/pattern_cursor.h"
#include "node/hub/port_peer.h"
#include "node/hub/trims.h"
#include "node/rpc/bridge_report.h"

#define METHOD(text) {(const uint8_t *)(text), sizeof(text) - 1}

static tf_port_call port_call(const tf_call *call, tf_channel *channel)
{
    return (tf_port_call){.hub = tf_hub_of(call->rpc),
                          .port = tf_conn_port(call->conn),
                          .channel = channel,
                          .promise = call->event->result};
}

static tf_err serve_open(const tf_port_call *call, const tf_router_event *event)
{
    tf_args_open args;
    if (tf_args_open_read(event->args, &args) != TF_OK || event->ref_count != 0) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    return tf_hub_open(call, &args);
}

static tf_err serve_bridges(const tf_port_call *call, const tf_router_event *event)
{
    return tf_bridge_report_serve(tf_port_owner(call->port), event);
}

static tf_err tf_hub_serve_root(const tf_port_call *call, const tf_router_event *event)
{
    static const struct {
        tf_slice name;
        tf_err (*serve)(const tf_port_call *call, const tf_router_event *event);
    } methods[] = {{METHOD("open"), serve_open},
                   {METHOD("publish"), tf_hub_serve_publish},
                   {METHOD("lookup"), tf_hub_serve_lookup},
                   {METHOD("watch"), tf_hub_serve_watch},
                   {METHOD("forget_pattern"), tf_pattern_cursor_serve_forget},
                   {METHOD("channels"), tf_hub_serve_channels},
                   {METHOD("bridges"), serve_bridges},
                   {METHOD("position"), tf_hub_serve_position},
                   {METHOD("refill"), tf_hub_serve_refill},
                   {METHOD("ready"), tf_hub_serve_ready},
                   {METHOD("refs"), tf_hub_serve_refs}};
    for (size_t i = 0; i < sizeof(methods) / sizeof(methods[0]); i++) {
        if (tf_slice_eq(event->method, methods[i].name)) {
            return methods[i].serve(call, event);
        }
    }
    return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
}

tf_err tf_hub_serve_send(const tf_port_call *call, const tf_router_event *event)
{
    tf_args_send args;
    if (tf_args_send_read(event->args, &args) != TF_OK || event->ref_count != 0) {
        call->hub->stats.sends++;
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    return tf_hub_send(call, &args);
}

static tf_err serve_plain(const tf_port_call *call, const tf_router_event *event, tf_hub_request *request)
{
    if (tf_args_none_read(event->args) != TF_OK || event->ref_count != 0) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    return tf_hub_request_synced(call, request);
}

static tf_err serve_info(const tf_port_call *call, const tf_router_event *event)
{
    return serve_plain(call, event, &(tf_hub_request){.attempt = tf_hub_info});
}

static tf_err serve_close(const tf_port_call *call, const tf_router_event *event)
{
    return serve_plain(call, event, &(tf_hub_request){.attempt = tf_hub_close});
}

static tf_err serve_delete(const tf_port_call *call, const tf_router_event *event)
{
    return serve_plain(call, event, &(tf_hub_request){.attempt = tf_hub_delete});
}

/* A sink is an object of the subscriber: not one of ours or of somebody else, and no promise. */
static bool is_sink(const tf_port_call *call, const tf_mention *sink)
{
    const tf_conn *conn = tf_port_owner(call->port);
    tf_session *owner = NULL;
    size_t exports = 0;
    bool revoked = false;
    return sink->kind == TF_REF_OBJECT &&
           tf_router_describe(call->hub->rpc.router, sink->local, &owner, &exports, &revoked) && !revoked &&
           owner == conn->session;
}

static tf_err serve_subscribe(const tf_port_call *call, const tf_router_event *event)
{
    tf_args_subscribe args;
    if (tf_args_subscribe_read(event->args, &args) != TF_OK || event->ref_count != 1 ||
        !is_sink(call, &event->refs[0])) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    tf_port_call with_sink = *call;
    with_sink.sink = event->refs[0].local;
    return tf_hub_subscribe(&with_sink, &args);
}

static tf_err serve_read(const tf_port_call *call, const tf_router_event *event)
{
    tf_args_read args;
    if (tf_args_read_read(event->args, &args) != TF_OK || event->ref_count != 0) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    return tf_hub_read(call, &args);
}

static tf_err tf_hub_serve_channel(const tf_port_call *call, const tf_router_event *event)
{
    static const struct {
        tf_slice name;
        unsigned right; /* 0: it asks by itself */
        tf_err (*serve)(const tf_port_call *call, const tf_router_event *event);
    } methods[] = {{METHOD("send"), 0, tf_hub_serve_send},
                   {METHOD("sends"), 0, tf_port_peer_serve_sends},
                   {METHOD("subscribe"), TF_RIGHT_READ, serve_subscribe},
                   {METHOD("read"), TF_RIGHT_READ, serve_read},
                   {METHOD("info"), TF_RIGHT_READ, serve_info},
                   {METHOD("gaps"), TF_RIGHT_READ, tf_hub_serve_gaps},
                   {METHOD("trim"), TF_RIGHT_MANAGE, tf_hub_serve_trim},
                   {METHOD("forget_cursor"), 0, tf_hub_serve_forget_cursor},
                   {METHOD("forget_keys"), TF_RIGHT_MANAGE, tf_hub_serve_forget_keys},
                   {METHOD("delete"), TF_RIGHT_MANAGE, serve_delete},
                   {METHOD("close"), TF_RIGHT_MANAGE, serve_close}};
    for (size_t i = 0; i < sizeof(methods) / sizeof(methods[0]); i++) {
        if (!tf_slice_eq(event->method, methods[i].name)) {
            continue;
        }
        if (methods[i].right != 0 && call->channel->deleted) {
            return tf_hub_refuse_call(call, TF_REFUSAL_CHANNEL_NOT_FOUND);
        }
        return methods[i].right == 0 || tf_hub_may(call->port, call->channel, methods[i].right)
                   ? methods[i].serve(call, event)
                   : tf_hub_forbid(call, methods[i].right);
    }
    return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
}

tf_err tf_hub_manage(const tf_port_call *call, tf_slice method, tf_slice args)
{
    const tf_router_event event = {.method = method, .args = args, .result = call->promise};
    return call->channel != NULL ? tf_hub_serve_channel(call, &event) : tf_hub_serve_root(call, &event);
}

static tf_err root_called(const tf_call *inbound, tf_object *root)
{
    (void)root;
    tf_port_call call = port_call(inbound, NULL);
    return tf_hub_serve_root(&call, inbound->event);
}

static tf_err channel_called(const tf_call *inbound, tf_object *channel)
{
    tf_port_call call = port_call(inbound, (tf_channel *)channel);
    return tf_hub_serve_channel(&call, inbound->event);
}

static void channel_dropped(tf_conn *conn, tf_object *channel)
{
    tf_hub_port_dropped(tf_conn_port(conn), channel->local);
}

static void channel_gone(tf_rpc *rpc, tf_object *channel)
{
    tf_hub_channel_gone(tf_hub_of(rpc), (tf_channel *)channel);
}

static tf_err subscription_called(const tf_call *inbound, tf_object *object)
{
    const tf_router_event *event = inbound->event;
    tf_subscription *subscription = (tf_subscription *)object;
    tf_port_call call = port_call(inbound, tf_subscription_outlet(subscription)->channel);
    tf_args_more more;
    tf_args_confirm confirm;
    if (tf_subscription_outlet(subscription)->port != call.port) {
        return tf_hub_refuse_call(&call, TF_REFUSAL_BAD_REQUEST);
    }
    if (tf_slice_eq(event->method, tf_slice_str("more")) && event->result == TF_LOCAL_NONE &&
        tf_args_more_read(event->args, &more) == TF_OK) {
        tf_hub_credit(subscription, more.limit);
        return TF_OK;
    }
    if (tf_slice_eq(event->method, tf_slice_str("confirm")) && event->ref_count == 0 &&
        tf_args_confirm_read(event->args, &confirm) == TF_OK) {
        return tf_hub_confirm(&call, subscription, &confirm);
    }
    return tf_hub_refuse_call(&call, TF_REFUSAL_BAD_REQUEST);
}

static void subscription_gone(tf_rpc *rpc, tf_object *subscription)
{
    (void)rpc;
    tf_hub_unsubscribe((tf_subscription *)subscription);
}

const tf_object_kind tf_hub_root_kind = {.deliver = root_called};
const tf_object_kind tf_hub_channel_kind = {
    .deliver = channel_called, .dropped = channel_dropped, .gone = channel_gone};
const tf_object_kind tf_hub_subscription_kind = {.deliver = subscription_called, .gone = subscription_gone};
