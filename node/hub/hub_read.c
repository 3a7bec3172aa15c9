/* `read`: a bounded part of a channel as an answer. Reads wait in a short queue while the connection's queue is full. */
#include "node/hub/hub_read.h"

#include "node/hub/hub_access.h"
#include "node/hub/hub_feed.h"
#include "node/hub/hub_internal.h"
#include "node/hub/metered_limit.h"

#define HEAD_MAX 96u /* of the answer, before its items */
#define GAPS_MAX 8u  /* in one answer */
#define READS_IN_ALL_MAX ((size_t)4 * TF_HUB_READS_MAX) /* reloads move reads between the two limits */
#define GAP_BYTES ((size_t)48) /* of one, and of what is before the first */

/* A `read` that waits for room, or for the store. */
typedef struct tf_read_request {
    tf_list_node in_port;
    tf_channel *channel;
    tf_local promise;
    tf_args_read range;
    tf_port *port;
    tf_source source; /* awake if its port has a connection, and no earlier read of the channel waits */
} tf_read_request;

/* Wakes the port's oldest read of the channel. */
static void wake_source(const tf_port *port, const tf_channel *channel)
{
    const tf_list_node *end = &port->reads.head;
    for (tf_list_node *node = end->next; port->conn != NULL && node != end; node = node->next) {
        tf_read_request *request = TF_CONTAINER(node, tf_read_request, in_port);
        if (request->channel == channel) {
            tf_source_wake(&request->source, port->conn);
            return;
        }
    }
}

static void end_request(tf_port *port, tf_read_request *request)
{
    tf_list_remove(&request->in_port);
    port->hub->read_count--;
    tf_source_sleep(&request->source);
    wake_source(port, request->channel);
    tf_hub_channel_release(port->hub, request->channel);
    tf_free(port->hub->config.mem, request, sizeof(*request));
}

void tf_hub_reads_clear(tf_port *port)
{
    tf_list_node *node = NULL;
    while ((node = tf_list_first(&port->reads)) != NULL) {
        tf_read_request *request = TF_CONTAINER(node, tf_read_request, in_port);
        port->binding->abandoned(port, request->promise);
        end_request(port, request);
    }
}

static bool may_read(const tf_port_call *call)
{
    return !call->channel->deleted && tf_hub_may(call->port, call->channel, TF_RIGHT_READ);
}

static tf_err refuse_read(const tf_port_call *call)
{
    return call->channel->deleted ? tf_hub_refuse_call(call, TF_REFUSAL_CHANNEL_NOT_FOUND)
                                  : tf_hub_forbid(call, TF_RIGHT_READ);
}

tf_err tf_hub_reads_forbid(tf_port *port)
{
    tf_list_node *next = NULL;
    for (tf_list_node *node = port->reads.head.next; node != &port->reads.head; node = next) {
        tf_read_request *request = TF_CONTAINER(node, tf_read_request, in_port);
        tf_port_call call = {.hub = port->hub, .port = port, .channel = request->channel, .promise = request->promise};
        next = node->next;
        if (may_read(&call)) {
            continue;
        }
        tf_err err = refuse_read(&call);
        if (err != TF_OK) {
            return err;
        }
        end_request(port, request);
    }
    return TF_OK;
}

/* An answer in the making. */
typedef struct items {
    tf_writer w;
    size_t count;
    size_t bytes_max; /* that the peer takes in one message */
    uint64_t next;    /* all that was asked for below it is in items or gaps */
    tf_hole gaps[GAPS_MAX];
    size_t gap_count;
    tf_refusal refusal; /* why there is not even one */
    bool later;
} items;

static size_t used(const items *found)
{
    return tf_wr_len(&found->w) + (found->gap_count == 0 ? 0 : (found->gap_count + 1) * GAP_BYTES);
}

/* Adds one message; false when the answer ends before it. */
static bool add(const tf_channel *channel, const tf_stored *stored, items *out)
{
    uint8_t id[TF_ACTIVITY_ID_MAX];
    tf_activity activity;
    size_t size = used(out) + stored->body.len + stored->meta.len + TF_ACTIVITY_OVERHEAD;
    if (size > out->bytes_max || (out->count > 0 && size > TF_HUB_READ_BYTES)) {
        out->refusal = TF_REFUSAL_MESSAGE_TOO_LARGE;
        return false;
    }
    tf_hub_activity(channel, stored, id, &activity);
    tf_activity_write(&out->w, &activity);
    TF_ASSERT(tf_wr_ok(&out->w));
    out->count++;
    out->next = stored->seq + 1;
    return true;
}

/* Notes that there is nothing up to next; false when the answer ends before it. */
static bool skip(items *out, uint64_t next, uint64_t last, tf_slice reason)
{
    if (out->gap_count == GAPS_MAX || used(out) + 2 * GAP_BYTES > out->bytes_max) {
        return false;
    }
    uint64_t end = next - 1 < last ? next - 1 : last;
    out->gaps[out->gap_count++] = (tf_hole){out->next, end, reason};
    out->next = end + 1;
    return true;
}

static void collect(const tf_hub *hub, const tf_port *port, const tf_read_request *request, items *out)
{
    const tf_channel *channel = request->channel;
    uint64_t last = request->range.to < channel->head ? request->range.to : channel->head;
    tf_stored stored;
    bool goes_on = true;
    out->next = request->range.from;
    while (goes_on && out->next <= last) {
        switch (hub->store.table->read(hub->store.ctx, channel->number, out->next, &stored)) {
        case TF_STORE_LATER:
            out->later = true;
            return;
        case TF_STORE_GONE:
            goes_on = skip(out, stored.seq, last, tf_gap_reason_name(tf_hub_gone_reason(hub, channel, out->next)));
            break;
        case TF_STORE_DAMAGED:
            goes_on = skip(out, stored.seq, last, tf_slice_str("damaged"));
            break;
        case TF_STORE_HERE:
            stored.meta = tf_port_meta(port, stored.meta);
            goes_on = add(channel, &stored, out);
            break;
        }
    }
}

/* Puts the head of the answer right before its items, and the gaps behind them. */
static tf_slice compose(tf_hub *hub, const tf_read_request *request, items *found)
{
    uint8_t head[HEAD_MAX];
    tf_writer w;
    tf_store_channel stored = {.first = 1};
    tf_err err = hub->store.table->channel_find(hub->store.ctx, tf_channel_name(request->channel), &stored);
    tf_result_read state = {.epoch = request->channel->epoch,
                            .head = request->channel->head,
                            .first = err == TF_OK ? stored.first : 1,
                            .next = found->next};
    tf_wr_init(&w, head, sizeof(head));
    tf_result_read_write_head(&w, &state, found->count, found->gap_count);
    TF_ASSERT(tf_wr_ok(&w));
    size_t len = tf_wr_len(&w);
    memcpy(hub->rpc.scratch + HEAD_MAX - len, head, len);
    if (found->gap_count > 0) {
        tf_result_read_write_gaps(&found->w, found->gap_count);
    }
    for (size_t i = 0; i < found->gap_count; i++) {
        tf_hole_write(&found->w, &found->gaps[i]);
    }
    TF_ASSERT(tf_wr_ok(&found->w));
    return tf_slice_of(hub->rpc.scratch + HEAD_MAX - len, len + tf_wr_len(&found->w));
}

/* TF_ERR_AGAIN: the store has to fetch something first, or the items go ahead in parts. */
static tf_err answer(tf_hub *hub, tf_port *port, tf_read_request *request)
{
    uint32_t announced = port->config.max_message;
    size_t peer_max = announced < TF_MESSAGE_MAX ? announced : TF_MESSAGE_MAX;
    items found = {.bytes_max = peer_max - 256u - HEAD_MAX};
    tf_wr_init(&found.w, hub->rpc.scratch + HEAD_MAX, hub->rpc.scratch_size - HEAD_MAX);
    collect(hub, port, request, &found);
    if (found.later) {
        tf_port_await_store(port);
        return TF_ERR_AGAIN;
    }
    if (found.count == 0 && found.gap_count == 0 && found.refusal != TF_REFUSAL_NONE) {
        return tf_port_refuse(port, request->promise, (tf_slice){NULL, 0}, found.refusal);
    }
    if (!tf_source_offer(&request->source, tf_slice_of(found.w.start, tf_wr_len(&found.w)))) {
        request->range.to = found.next - 1; /* so that newer messages do not change the answer */
        return TF_ERR_AGAIN;
    }
    tf_err err = port->binding->answered(port, request->promise, compose(hub, request, &found));
    if (err == TF_ERR_LIMIT_BYTES) { /* for somebody else who waits for it, too */
        return tf_port_refuse(port, request->promise, (tf_slice){NULL, 0}, TF_REFUSAL_MESSAGE_TOO_LARGE);
    }
    return err;
}

/* Answers and frees it. TF_ERR_AGAIN: it has to wait. */
static tf_err serve_read(tf_read_request *request)
{
    tf_port *port = request->port;
    tf_err err = answer(port->hub, port, request);
    if (err == TF_OK) {
        tf_hub_track_output(port, request->channel, port->binding->sent(port));
        end_request(port, request);
    }
    return err;
}

tf_err tf_hub_serve_reads(tf_port *port)
{
    tf_list_node *node = NULL;
    tf_err err = TF_OK;
    while (err == TF_OK && (node = tf_list_first(&port->reads)) != NULL && tf_hub_has_room(port)) {
        err = serve_read(TF_CONTAINER(node, tf_read_request, in_port));
    }
    return err == TF_ERR_AGAIN ? TF_OK : err;
}

static tf_err read_turn(tf_source *source, size_t size)
{
    (void)size;
    return serve_read(TF_CONTAINER(source, tf_read_request, source));
}

static uint64_t read_waiting(const tf_source *source)
{
    const tf_read_request *request = TF_CONST_CONTAINER(source, tf_read_request, source);
    uint64_t all = tf_channel_estimate(request->channel, request->range.from, request->range.to);
    return all < TF_HUB_READ_BYTES ? all : TF_HUB_READ_BYTES;
}

static const tf_source_kind read_kind = {.turn = read_turn, .waiting = read_waiting};

static void init_source(tf_read_request *request)
{
    if (request->port->conn != NULL) {
        const tf_slice name = tf_channel_name(request->channel);
        request->source.kind = &read_kind;
        tf_source_set_traffic(&request->source, tf_hub_traffic_on(request->port->hub, request->port->conn, name));
    }
}

void tf_hub_reads_update_traffic(tf_port *port)
{
    for (tf_list_node *node = port->reads.head.next; node != &port->reads.head; node = node->next) {
        init_source(TF_CONTAINER(node, tf_read_request, in_port));
    }
}

/* Reads that may be held have a queue limit of their own, so that they cannot keep others out. */
static bool has_place(const tf_port *port, const tf_read_request *request)
{
    size_t count = 0;
    size_t all = 0;
    for (tf_list_node *node = port->reads.head.next; node != &port->reads.head; node = node->next, all++) {
        const tf_source *other = &TF_CONTAINER(node, tf_read_request, in_port)->source;
        count += other->traffic.unmetered_only == request->source.traffic.unmetered_only ? 1u : 0u;
    }
    return count < TF_HUB_READS_MAX && all < READS_IN_ALL_MAX;
}

static tf_err attempt(const tf_port_call *call, tf_hub_request *asked)
{
    tf_port *port = call->port;
    if (call->promise == TF_LOCAL_NONE) {
        return TF_OK;
    }
    if (!may_read(call)) {
        return refuse_read(call);
    }
    tf_read_request made = {.channel = call->channel, .promise = call->promise, .range = asked->range, .port = port};
    init_source(&made);
    if (!has_place(port, &made)) {
        return tf_port_refuse(port, call->promise, (tf_slice){NULL, 0}, TF_REFUSAL_OVERLOADED);
    }
    tf_read_request *request = tf_alloc(call->hub->config.mem, sizeof(*request));
    if (request == NULL) {
        return TF_ERR_NOMEM;
    }
    *request = made;
    if (port->conn != NULL) {
        tf_router_order_answer(call->hub->rpc.router, call->promise, call->channel->object.local);
    }
    call->channel->uses++;
    tf_list_append(&port->reads, &request->in_port);
    port->hub->read_count++;
    wake_source(port, call->channel);
    tf_port_wake(port);
    return TF_OK;
}

tf_err tf_hub_read(const tf_port_call *call, const tf_args_read *range)
{
    return tf_hub_request_query(call, &(tf_hub_request){.attempt = attempt, .range = *range});
}
