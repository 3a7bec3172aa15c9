/* Flows: pipes that carry datagrams (N13). The pipe supplies admission and lifetime, and the link carries the
 * datagrams. Pure. Not thread-safe. */
#ifndef TF_NODE_MESH_FLOW_H
#define TF_NODE_MESH_FLOW_H

#include "node/mesh/pipe.h"
#include "paths/link_flow_queue.h"

/* Part of each pipe. */
typedef struct tf_flow {
    uint64_t id;  /* on its connection; 0: none yet */
    tf_time idle; /* 0: no timeout on this side */
    tf_time used_at;
    tf_flow_queue input;
    tf_flow_queue output;
    tf_flow_datagram *lent;
} tf_flow;

/* tf_flow_send and tf_flow_receive of twofold.h, with the time. Run the hub after a send. */
TF_MUST_CHECK tf_err tf_flow_send_at(tf_pipe *pipe, tf_time now, tf_slice bytes);
bool tf_flow_receive_at(tf_pipe *pipe, tf_time now, tf_slice *out);
/* NULL: the flow waits for a connection, or has lost it. */
const tf_conn *tf_flow_conn(const tf_pipe *pipe);

/* -- for the pipe core -- */

/* True if the peer may open a flow with this id. */
bool tf_flow_id_is_valid(const tf_conn *conn, uint64_t id);
/* Registers a flow on its connection, under the peer's id or with 0 under a new one. Does nothing for other pipes. */
TF_MUST_CHECK tf_err tf_flow_bind(tf_pipe *pipe, uint64_t id);
void tf_flow_unbind(tf_pipe *pipe);
void tf_flow_clear(tf_flow *flow);
/* Passes the output of an established pipe to the link. */
void tf_flow_flush(tf_pipe *pipe);
/* Passes the link's datagrams to their flows. */
void tf_flows_deliver(tf_conn *conn);
/* Fails idle flows. */
void tf_flows_tick(tf_pipes *pipes);

#endif
