/* The port binding of a join. A request's cookie is its send, or the join itself for open and subscribe. */
#include "node/gateway/internal.h"

static tf_gw_join *join_of(const tf_port *port)
{
    return tf_port_owner(port);
}

static void on_wake(tf_port *port)
{
    tf_gw_conn_wake(join_of(port)->conn);
}

static bool takes_output(const tf_port *port)
{
    const tf_gw_join *join = join_of(port);
    return join->state != TF_GW_JOIN_ENDED && join->conn->state == TF_GW_OPEN &&
           evbuffer_get_length(join->conn->socket.out) < TF_GW_OUTPUT_ROOM;
}

static bool window_is_full(const tf_port *port)
{
    const tf_gw_conn *conn = join_of(port)->conn;
    size_t in_flight = 0;
    for (const tf_gw_join *join = NULL; (join = tf_gw_join_next(conn, join)) != NULL;) {
        in_flight += join->port == NULL ? 0 : tf_port_in_flight(join->port);
    }
    return !tf_gw_sends_fit_window(join_of(port), in_flight, tf_port_in_flight(port));
}

/* G7: clients do not report which refusals they have seen, so only their resends lift the order guard. */
static uint64_t all_sent(const tf_port *port)
{
    (void)port;
    return UINT64_MAX;
}

static uint64_t none_processed(const tf_port *port)
{
    (void)port;
    return 0;
}

static tf_err on_opened(tf_port *port, tf_local promise, tf_channel *channel, const tf_result_open *result, bool *kept)
{
    (void)promise;
    tf_gw_join *join = join_of(port);
    join->channel = channel;
    join->max_body = result->max_body;
    join->max_in_flight = result->max_in_flight;
    join->state = join->state == TF_GW_JOIN_ASKING ? TF_GW_JOIN_OPENED : join->state;
    *kept = true;
    on_wake(port);
    return TF_OK;
}

static tf_err on_acked(tf_port *port, const tf_port_ack *acks, size_t count)
{
    tf_gw_join *join = join_of(port);
    for (size_t i = 0; i < count; i++) {
        tf_gw_sends_acked(&acks[i]);
    }
    tf_gw_conn_wake(join->conn);
    return TF_OK;
}

static tf_err on_refused(tf_port *port, tf_local promise, const tf_result_refusal *refusal)
{
    tf_gw_join *join = join_of(port);
    tf_refusal code = tf_refusal_find(refusal->code);
    if (promise == (uintptr_t)join) {
        tf_hub_uncount_refusal(join->conn->gateway->hub, code);
    }
    if (promise != (uintptr_t)join) {
        tf_gw_sends_refused(promise, refusal);
    } else if (code == TF_REFUSAL_FORBIDDEN && join->channel != NULL && !join->welcomed &&
               !tf_token_is_read_only(join->conn->claims)) {
        tf_gw_join_welcome(join, 0, false); /* it could open but not subscribe, so it has only the write right */
    } else {
        tf_gw_join_end(join, code, refusal->message);
    }
    on_wake(port);
    return TF_OK;
}

static void on_abandoned(tf_port *port, tf_local promise)
{
    (void)promise;
    tf_gw_join_note(join_of(port), TF_ERR_CLOSED);
}

static tf_err on_bind(tf_port *port, tf_subscription *subscription, tf_local sink)
{
    (void)sink;
    join_of(port)->subscription = subscription;
    return TF_OK;
}

static void on_unbind(tf_port *port, tf_subscription *subscription)
{
    (void)subscription;
    join_of(port)->subscription = NULL;
}

static void send_gap(tf_gw_join *join, uint64_t first, const tf_gap *gap)
{
    bool renumbered = tf_slice_eq(gap->reason, tf_slice_str("epoch"));
    tf_gw_activity_flush(join);
    tf_gw_frame(join->conn, join,
                json_pack("{ss s{sI sI so so*}}", "type", "gap", "data", "first", (json_int_t)(renumbered ? 1 : first),
                          "last", (json_int_t)(gap->next - 1), "reason", tf_json_string(gap->reason), "epoch",
                          renumbered ? tf_gw_hex(gap->epoch) : NULL));
    join->replay_end = renumbered ? join->channel->head : join->replay_end;
}

static tf_err on_subscribed(tf_port *port, tf_subscription *subscription, tf_local promise,
                            const tf_result_subscribe *start)
{
    (void)subscription, (void)promise;
    tf_gw_join *join = join_of(port);
    join->replay_end = start->head;
    tf_gw_join_welcome(join, start->head, true);
    if (join->asked_epoch != TF_EPOCH_UNKNOWN && join->asked_epoch != start->epoch) { /* while the request waited */
        tf_gap gap = {.epoch = start->epoch, .next = start->next, .reason = tf_slice_str("epoch")};
        send_gap(join, start->next, &gap);
    } else if (start->next > join->next) {
        send_gap(join, join->next, &(tf_gap){.next = start->next, .reason = tf_slice_str("trimmed")});
    }
    return TF_OK;
}

static tf_err on_activity(tf_port *port, tf_subscription *subscription, tf_port_delivery *delivery, size_t *cost)
{
    (void)subscription;
    *cost = 0;
    return tf_gw_activity_deliver(join_of(port), &delivery->activity);
}

static tf_err on_gap(tf_port *port, tf_subscription *subscription, const tf_gap *gap, size_t *cost)
{
    *cost = 0;
    send_gap(join_of(port), tf_subscription_next(subscription), gap);
    return TF_OK;
}

static tf_err on_ended(tf_port *port, tf_subscription *subscription, const tf_ended *ended)
{
    (void)subscription;
    bool deleted = tf_slice_eq(ended->reason, tf_slice_str("deleted"));
    tf_gw_join_end(join_of(port), deleted ? TF_REFUSAL_CHANNEL_NOT_FOUND : TF_REFUSAL_FORBIDDEN,
                   tf_slice_str(deleted ? "the conversation was deleted" : "the read right was withdrawn"));
    return TF_OK;
}

/* A join makes no request that is answered through `answered`. */
const tf_port_binding tf_gw_binding = {.wake = on_wake,
                                       .has_room = takes_output,
                                       .window_is_full = window_is_full,
                                       .sent = all_sent,
                                       .processed = none_processed,
                                       .opened = on_opened,
                                       .acked = on_acked,
                                       .refused = on_refused,
                                       .abandoned = on_abandoned,
                                       .bind = on_bind,
                                       .unbind = on_unbind,
                                       .subscribed = on_subscribed,
                                       .activity = on_activity,
                                       .gap = on_gap,
                                       .ended = on_ended};
