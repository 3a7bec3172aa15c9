#include "node/mesh/pipe_internal.h"

#define SHARED_BYTES (8u << 20)     /* divided among the pipes of a connection, for each direction */
#define SWEEP_SPACING (100 * TF_MS) /* bounds the cost of many flows that expire one after another */

static_assert(TF_FLOW_DATAGRAM_MAX == TF_FLOW_SIZE_MAX, "the API's limit is the wire's");

static void enqueue(tf_pipe *pipe, tf_flow_queue *queue, tf_flow_datagram *datagram)
{
    pipe->flow.used_at = pipe->pipes->rpc->now;
    pipe->pipes->dropped +=
        tf_flow_queue_push(queue, datagram, tf_pipe_min(TF_FLOW_QUEUE_BYTES, SHARED_BYTES / pipe->group->count));
}

tf_err tf_flow_send_at(tf_pipe *pipe, tf_time now, tf_slice bytes)
{
    if (pipe == NULL || !pipe->info.datagrams || !tf_slice_is_valid(bytes)) {
        return TF_ERR_USAGE;
    }
    if (bytes.len > TF_FLOW_DATAGRAM_MAX) {
        return TF_ERR_LIMIT_BYTES;
    }
    if (pipe->info.state == TF_PIPE_DONE || pipe->info.state == TF_PIPE_FAILED || pipe->output_ended) {
        return TF_ERR_CLOSED;
    }
    tf_flow_datagram *datagram = tf_flow_datagram_new(pipe->pipes->rpc->mem, now, bytes);
    if (datagram == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_hub_clock(pipe->pipes->rpc, now);
    enqueue(pipe, &pipe->flow.output, datagram);
    tf_pipe_schedule(pipe);
    return TF_OK;
}

bool tf_flow_receive_at(tf_pipe *pipe, tf_time now, tf_slice *out)
{
    if (pipe == NULL || out == NULL) {
        return false;
    }
    tf_flow *flow = &pipe->flow;
    tf_flow_datagram_unref(flow->lent);
    pipe->pipes->dropped += tf_flow_queue_expire(&flow->input, now, TF_FLOW_STALE);
    flow->lent = tf_flow_queue_pop(&flow->input);
    if (flow->lent != NULL) {
        *out = tf_slice_of(flow->lent->data, flow->lent->len);
    }
    return flow->lent != NULL;
}

const tf_conn *tf_flow_conn(const tf_pipe *pipe)
{
    return pipe->group != NULL ? pipe->group->conn : NULL;
}

static uint64_t own_parity(const tf_conn *conn)
{
    return conn->config.session.side == TF_SIDE_DIALLER ? 0 : 1;
}

bool tf_flow_id_is_valid(const tf_conn *conn, uint64_t id)
{
    return conn->config.link.flows && id <= TF_FLOW_ID_MAX && id % 2 != own_parity(conn) &&
           (conn->pipes == NULL || !tf_map_get(&conn->pipes->flows, id, NULL));
}

tf_err tf_flow_bind(tf_pipe *pipe, uint64_t id)
{
    tf_pipe_group *group = pipe->group;
    if (!pipe->info.datagrams || pipe->flow.id != 0) {
        return TF_OK;
    }
    if (group->flows.mem == NULL) {
        tf_map_init(&group->flows, pipe->pipes->rpc->mem, group->conn->config.session.hash_key);
    }
    pipe->flow.id = id != 0 ? id : 2 * ++group->flows_opened + own_parity(group->conn);
    pipe->flow.used_at = pipe->pipes->rpc->now;
    return tf_map_put(&group->flows, pipe->flow.id, (uintptr_t)pipe);
}

void tf_flow_unbind(tf_pipe *pipe)
{
    if (pipe->flow.id == 0) {
        return;
    }
    tf_map *flows = &pipe->group->flows;
    (void)tf_map_remove(flows, pipe->flow.id);
    pipe->flow.id = 0;
    if (flows->count == 0) {
        tf_map_clear(flows);
    }
}

void tf_flow_clear(tf_flow *flow)
{
    tf_flow_queue_expire(&flow->input, TF_NEVER, 0);
    tf_flow_queue_expire(&flow->output, TF_NEVER, 0);
    tf_flow_datagram_unref(flow->lent);
}

static tf_time idle_at(const tf_pipe *pipe)
{
    bool timed = pipe->flow.idle != 0 && pipe->info.state == TF_PIPE_OPEN;
    return timed ? tf_time_add(pipe->flow.used_at, pipe->flow.idle) : TF_NEVER;
}

void tf_flow_flush(tf_pipe *pipe)
{
    if (!pipe->info.datagrams) {
        return;
    }
    tf_link *link = pipe->group->conn->link;
    tf_time now = pipe->pipes->rpc->now;
    pipe->pipes->sweep_at = tf_time_min(pipe->pipes->sweep_at, idle_at(pipe));
    /* the first datagrams have waited a round trip for the flow to open */
    pipe->pipes->dropped += tf_flow_queue_expire(&pipe->flow.output, now, TF_FLOW_STALE + tf_link_slots_srtt(link));
    for (tf_flow_datagram *datagram; (datagram = tf_flow_queue_pop(&pipe->flow.output)) != NULL;) {
        tf_link_flow_send(link, now, pipe->flow.id, datagram);
    }
}

void tf_flows_deliver(tf_conn *conn)
{
    for (tf_flow_datagram *datagram; (datagram = tf_link_flow_next(conn->link)) != NULL;) {
        uint64_t found = 0;
        if (conn->pipes == NULL || !tf_map_get(&conn->pipes->flows, datagram->flow, &found)) {
            tf_flow_datagram_unref(datagram);
            continue;
        }
        tf_pipe *pipe = (tf_pipe *)(uintptr_t)found;
        enqueue(pipe, &pipe->flow.input, datagram);
        tf_pipe_notify(pipe);
    }
}

void tf_flows_tick(tf_pipes *pipes)
{
    tf_time now = pipes->rpc->now;
    tf_time next = TF_NEVER;
    if (pipes->sweep_at > now) {
        return;
    }
    for (tf_list_node *node = pipes->all.head.next; node != &pipes->all.head; node = node->next) {
        tf_pipe *pipe = TF_CONTAINER(node, tf_pipe, in_all);
        if (idle_at(pipe) <= now) {
            tf_pipe_fail(pipe, tf_slice_str("idle"), tf_slice_str("the flow's idle timeout has expired"));
        }
        next = tf_time_min(next, idle_at(pipe));
    }
    pipes->sweep_at = tf_time_max(next, now + SWEEP_SPACING);
}
