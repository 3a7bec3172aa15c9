/* The peer binding, outbound: encodes a port's output and hands it to the router. */
#include "node/hub/port_peer.h"

#include "node/hub/hub_access.h"
#include "node/hub/hub_feed.h"
#include "node/hub/hub_read.h"
#include "node/hub/hub_ready.h"
#include "node/hub/hub_watch.h"
#include "node/hub/metered_limit.h"

static tf_slice written(const tf_writer *w)
{
    TF_ASSERT(tf_wr_ok(w));
    return tf_slice_of(w->start, tf_wr_len(w));
}

static void wake(tf_port *port)
{
    tf_hub_wake(port->conn);
}

static bool has_room(const tf_port *port)
{
    const tf_hub_config *config = &port->hub->config;
    const tf_session *session = port->conn->session;
    return tf_session_out_items(session) < config->out_queue_items &&
           tf_session_out_bytes(session) < config->out_queue_bytes;
}

static uint64_t sent(const tf_port *port)
{
    return tf_session_sent(port->conn->session);
}

static uint64_t processed(const tf_port *port)
{
    return tf_session_peer_processed(port->conn->session);
}

/* It was mentioned: as long as somebody refers to it, whoever that is by then, it stays. */
static void mentioned(tf_hub *hub, tf_channel *channel)
{
    if (!channel->mentioned && tf_router_is_known(hub->rpc.router, channel->object.local)) {
        channel->mentioned = true;
        channel->uses++;
    }
}

static tf_err opened(tf_port *port, tf_local promise, tf_channel *channel, const tf_result_open *result, bool *kept)
{
    uint8_t bytes[TF_RESULT_SMALL_MAX];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_result_open_write(&w, result);
    tf_mention ref = {channel->object.local, TF_REF_OBJECT};
    const tf_rpc *rpc = &port->hub->rpc;
    const tf_answer answer = {promise, TF_RESOLUTION_DATA, .data = written(&w), .refs = &ref, .ref_count = 1};
    /* a mirror has its own window, which the client learns from this answer */
    tf_err err = port->conn->config.pipelines && !result->is_mirror
                     ? tf_router_resolve_callable(rpc->router, rpc->now, &answer)
                     : tf_router_resolve(rpc->router, rpc->now, &answer, 1);
    mentioned(port->hub, channel);
    const tf_record *record = tf_refs_find(tf_hub_refs(port->hub), ref.local);
    *kept = record != NULL && tf_session_knows(port->conn->session, record);
    return err;
}

static tf_err answered(tf_port *port, tf_local promise, tf_slice data)
{
    return tf_hub_answer(port->conn, promise, data, NULL, 0);
}

static void sink_revoked(tf_rpc *rpc, tf_watch *sink)
{
    (void)rpc;
    tf_hub_unsubscribe((tf_subscription *)TF_CONTAINER(sink, tf_outlet, sink));
}

static tf_err bind_sink(tf_port *port, tf_subscription *subscription, tf_local sink)
{
    tf_outlet *outlet = tf_subscription_outlet(subscription);
    tf_rpc *rpc = &port->hub->rpc;
    outlet->object = (tf_object){&tf_hub_subscription_kind, tf_router_new_object(rpc->router)};
    tf_err err = tf_map_put(&rpc->objects, outlet->object.local, (uintptr_t)subscription);
    if (err == TF_OK) {
        err = tf_hub_watch(rpc, &outlet->sink, sink_revoked, sink);
    }
    if (err != TF_OK) {
        (void)tf_map_remove(&rpc->objects, outlet->object.local);
    }
    return err;
}

static void unbind_sink(tf_port *port, tf_subscription *subscription)
{
    tf_outlet *outlet = tf_subscription_outlet(subscription);
    tf_hub_track_output(port, outlet->channel, outlet->output_until);
    (void)tf_map_remove(&port->hub->rpc.objects, outlet->object.local);
    tf_hub_unwatch(&port->hub->rpc, &outlet->sink);
}

static tf_err subscribed(tf_port *port, tf_subscription *subscription, tf_local promise,
                         const tf_result_subscribe *start)
{
    uint8_t bytes[TF_RESULT_SMALL_MAX];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_result_subscribe_write(&w, start);
    tf_mention ref = {tf_subscription_outlet(subscription)->object.local, TF_REF_OBJECT};
    return tf_hub_answer(port->conn, promise, written(&w), &ref, 1);
}

/* Hands one message for the sink to the session of its host. */
static tf_err deliver(const tf_port *port, tf_subscription *subscription, tf_slice method, tf_slice args)
{
    tf_router_send send = {.target = tf_subscription_outlet(subscription)->sink.local, .method = method, .args = args};
    return tf_router_deliver(port->hub->rpc.router, port->hub->rpc.now, &send, NULL);
}

static tf_err deliver_messages(const tf_port *port, tf_subscription *subscription, tf_slice method, tf_slice args)
{
    uint64_t before = sent(port);
    tf_err err = deliver(port, subscription, method, args);
    if (err == TF_OK) {
        tf_subscription_outlet(subscription)->output_until = sent(port);
    }
    if (sent(port) > before) {
        tf_source_claim_output(&tf_subscription_outlet(subscription)->source, port->conn, args.len);
    }
    return err;
}

static tf_err deliver_activity(tf_port *port, tf_subscription *subscription, tf_port_delivery *delivery, size_t *cost)
{
    tf_port_delivery reduced;
    if (tf_port_meta(port, delivery->activity.meta).len < delivery->activity.meta.len) {
        reduced = *delivery;
        reduced.encoded.len = 0;
        reduced.activity.meta.len = 0;
        delivery->encoded.len = 0; /* the scratch buffer is overwritten */
        delivery = &reduced;
    }
    if (delivery->encoded.len == 0) {
        tf_writer w;
        tf_wr_init(&w, port->hub->rpc.scratch, port->hub->rpc.scratch_size);
        tf_activity_write_with_clock(&w, &delivery->activity, delivery->states_clock ? delivery->clock_ms : 0);
        delivery->encoded = written(&w);
    }
    if (!tf_source_offer(&tf_subscription_outlet(subscription)->source, delivery->encoded)) {
        return TF_ERR_AGAIN;
    }
    *cost = delivery->encoded.len;
    return deliver_messages(port, subscription, tf_slice_str("activity"), delivery->encoded);
}

static size_t run_size(const tf_port *port)
{
    return tf_conn_batch_size(port->conn);
}

static tf_err deliver_run(tf_port *port, tf_subscription *subscription, const tf_batch *run)
{
    tf_slice method = run->count == 1 ? tf_slice_str("activity") : tf_slice_str("activities");
    if (!tf_source_offer(&tf_subscription_outlet(subscription)->source, tf_batch_args(run))) {
        return TF_ERR_AGAIN;
    }
    return deliver_messages(port, subscription, method, tf_batch_args(run));
}

static tf_err deliver_gap(tf_port *port, tf_subscription *subscription, const tf_port_gap *gap, size_t *cost)
{
    uint8_t bytes[TF_RESULT_SMALL_MAX];
    uint8_t text[TF_HUB_UNREAD_MAX];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_gap told = {gap->epoch, gap->next, tf_gap_reason_name(gap->reason), gap->timestamp_ms};
    tf_gap_details details = {tf_hub_report_unread(subscription, gap, text), gap->only_copies};
    tf_gap_write_with_details(&w, &told, details);
    *cost = tf_wr_len(&w);
    return deliver(port, subscription, tf_slice_str("gap"), written(&w));
}

static tf_err deliver_ended(tf_port *port, tf_subscription *subscription, const tf_ended *ended)
{
    uint8_t bytes[TF_RESULT_SMALL_MAX];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_ended_write(&w, ended);
    return deliver(port, subscription, tf_slice_str("ended"), written(&w));
}

static const tf_port_binding peer_binding = {.wake = wake,
                                             .has_room = has_room,
                                             .sent = sent,
                                             .processed = processed,
                                             .opened = opened,
                                             .acked = tf_port_peer_acked,
                                             .answered = answered,
                                             .refused = tf_port_peer_refused,
                                             .abandoned = tf_port_peer_abandoned,
                                             .bind = bind_sink,
                                             .unbind = unbind_sink,
                                             .subscribed = subscribed,
                                             .activity = deliver_activity,
                                             .run_size = run_size,
                                             .activities = deliver_run,
                                             .gap = deliver_gap,
                                             .ended = deliver_ended};

tf_err tf_hub_attach(tf_hub *hub, tf_time now, tf_conn *conn)
{
    tf_port *port = NULL;
    tf_port_config config = {.id = conn->config.link.peer,
                             .instance = conn->config.link.peer_instance,
                             .standing = conn->config.standing,
                             .relay = conn->config.relay,
                             .small_meta = conn->config.small_meta,
                             .counts_requests = true,
                             .tracks_output = true,
                             .max_message = conn->config.session.remote.max_message,
                             .error = &conn->error,
                             .owner = conn};
    tf_err err = tf_port_new(&port, hub, now, &peer_binding, &config);
    if (err == TF_OK) {
        port->conn = conn;
        err = tf_rpc_attach(&hub->rpc, conn, port);
    }
    if (err != TF_OK) {
        tf_port_free(port);
    }
    return err;
}

bool tf_hub_is_relay(const tf_conn *conn)
{
    return conn->config.relay;
}

tf_err tf_port_peer_visit(tf_service *service, tf_conn *conn, bool *more)
{
    (void)service;
    tf_port *port = tf_conn_port(conn);
    tf_err err = port->hub->mirrors != NULL ? port->hub->mirror_handlers->visit(port->hub->mirrors, port) : TF_OK;
    const uint64_t traffic_version = tf_hub_traffic_version_on(port->hub, conn);
    if (port->traffic_version != traffic_version) {
        port->traffic_version = traffic_version;
        tf_hub_feeds_update_traffic(port);
        tf_hub_reads_update_traffic(port);
    }
    return err == TF_OK ? tf_port_serve(port, more) : err;
}

void tf_port_peer_detached(tf_service *service, tf_conn *conn)
{
    (void)service;
    tf_port *port = tf_conn_port(conn);
    if (port->home.home != NULL) {
        port->hub->mirror_handlers->detached(port);
    }
    tf_hub_watchers_clear(port);
    tf_hub_ready_clear(port);
    tf_port_free(port);
}
