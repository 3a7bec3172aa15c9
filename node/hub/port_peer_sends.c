/* The peer binding: batches of sends, and the answers to sends (C4, C27, C28).
 *
 * Each send of a batch takes the ordinary send path, under a cookie made of the batch's first promise and its index.
 * No answer is held back for the rest of its batch, because the order guard (S7) and the echo rule (S8) depend on
 * its place in the session. An answer that leaves sends open names a new promise for them. */
#include "node/hub/port_peer.h"

#define IN_BATCH ((tf_local)1 << 63) /* local ids are counted from 1 and stay far below */
#define LOW_BITS 7u                  /* of a cookie: the index; of a value of port->batches: the open sends */
#define LOW_MASK ((1u << LOW_BITS) - 1u)
#define ANSWERS 16u

static_assert(TF_BATCH_ITEMS <= LOW_MASK, "a count fits the low bits");

/* Resolutions that go into one message. */
typedef struct answers {
    tf_port *port;
    size_t count;
    size_t used;
    tf_answer items[ANSWERS];
    uint8_t bytes[1536u + TF_OUTCOME_MAX];
} answers;

static bool is_in_batch(tf_local cookie)
{
    return (cookie & IN_BATCH) != 0;
}

static uint64_t batch_of(tf_local cookie)
{
    return (cookie & ~IN_BATCH) >> LOW_BITS;
}

tf_err tf_port_peer_serve_sends(const tf_port_call *call, const tf_router_event *event)
{
    const tf_conn *conn = tf_port_owner(call->port);
    tf_sends sends;
    if (!conn->config.batches || call->promise == TF_LOCAL_NONE || event->ref_count != 0 ||
        tf_sends_read(event->args, &sends) != TF_OK) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    tf_err err = tf_map_put(&call->port->batches, call->promise, call->promise << LOW_BITS | sends.count);
    tf_port_call one = *call;
    for (size_t i = 0; i < sends.count && err == TF_OK; i++) {
        one.promise = IN_BATCH | call->promise << LOW_BITS | i;
        err = tf_hub_send(&one, &sends.items[i]);
    }
    return err;
}

static void begin(answers *out, tf_port *port)
{
    out->port = port;
    out->count = 0;
    out->used = 0;
}

static tf_err flush(answers *out)
{
    const tf_rpc *rpc = &out->port->hub->rpc;
    tf_err err = out->count == 0 ? TF_OK : tf_router_resolve(rpc->router, rpc->now, out->items, out->count);
    begin(out, out->port);
    return err;
}

/* Directs the last answer to the current promise of its batch. */
static tf_err advance_batch(answers *out, uint64_t batch, size_t answered)
{
    const tf_rpc *rpc = &out->port->hub->rpc;
    tf_answer *answer = &out->items[out->count - 1];
    uint64_t state = 0;
    if (!tf_map_get(&out->port->batches, batch, &state)) {
        out->count--; /* abandoned */
        return TF_OK;
    }
    uint64_t open = (state & LOW_MASK) - answered;
    answer->promise = state >> LOW_BITS;
    if (open == 0) {
        (void)tf_map_remove(&out->port->batches, batch);
        return TF_OK;
    }
    tf_mention rest = {tf_router_new_promise(rpc->router), TF_REF_PROMISE};
    if (rest.local == TF_LOCAL_NONE) {
        return TF_ERR_NOMEM;
    }
    answer->refs = &rest;
    answer->ref_count = 1;
    tf_err err = flush(out);
    answer->refs = NULL;
    tf_router_release(rpc->router, rpc->now, rest.local);
    return err == TF_OK ? tf_map_put(&out->port->batches, batch, rest.local << LOW_BITS | open) : err;
}

static tf_err add(answers *out, tf_local cookie, tf_outcome *outcome)
{
    tf_writer w;
    tf_wr_init(&w, out->bytes + out->used, TF_OUTCOME_MAX);
    if (is_in_batch(cookie)) {
        outcome->index = (size_t)(cookie & LOW_MASK);
        tf_outcome_write(&w, outcome);
    } else {
        tf_result_ack_write(&w, &outcome->ack);
    }
    TF_ASSERT(tf_wr_ok(&w));
    out->items[out->count++] =
        (tf_answer){.promise = cookie, .kind = TF_RESOLUTION_DATA, .data = tf_slice_of(w.start, tf_wr_len(&w))};
    out->used += tf_wr_len(&w);
    tf_err err = is_in_batch(cookie) ? advance_batch(out, batch_of(cookie), outcome->count) : TF_OK;
    bool is_full = out->count == ANSWERS || out->used + TF_OUTCOME_MAX > sizeof(out->bytes);
    return err == TF_OK && is_full ? flush(out) : err;
}

/* Acks that are handed over together come from one commit, so those of one batch have ids of the same form. */
static bool continues(const tf_port_ack *before, const tf_port_ack *ack)
{
    return is_in_batch(ack->promise) && ack->promise == before->promise + 1 &&
           ack->result.seq == before->result.seq + 1 && ack->result.timestamp_ms == before->result.timestamp_ms &&
           ack->result.duplicate == before->result.duplicate;
}

tf_err tf_port_peer_acked(tf_port *port, const tf_port_ack *acks, size_t count)
{
    answers out;
    tf_err err = TF_OK;
    begin(&out, port);
    for (size_t first = 0, end = 1; first < count && err == TF_OK; first = end++) {
        while (end < count && continues(&acks[end - 1], &acks[end])) {
            end++;
        }
        err = add(&out, acks[first].promise, &(tf_outcome){.count = end - first, .ack = acks[first].result});
    }
    return err == TF_OK ? flush(&out) : err;
}

tf_err tf_port_peer_refused(tf_port *port, tf_local cookie, const tf_result_refusal *refusal)
{
    if (!is_in_batch(cookie)) {
        return tf_rpc_send_refusal(&port->hub->rpc, cookie, refusal);
    }
    answers out;
    begin(&out, port);
    tf_err err = add(&out, cookie, &(tf_outcome){.count = 1, .is_refusal = true, .refusal = *refusal});
    return err == TF_OK ? flush(&out) : err;
}

void tf_port_peer_abandoned(tf_port *port, tf_local cookie)
{
    uint64_t state = 0;
    if (!is_in_batch(cookie)) {
        tf_hub_abandon(&port->hub->rpc, cookie, TF_CODE_DISCONNECTED);
    } else if (tf_map_get(&port->batches, batch_of(cookie), &state)) {
        (void)tf_map_remove(&port->batches, batch_of(cookie));
        tf_hub_abandon(&port->hub->rpc, state >> LOW_BITS, TF_CODE_DISCONNECTED);
    }
}
