/* The peer protocol as a binding of ports (port.h). Every attached connection has one port. */
#ifndef TF_NODE_HUB_PORT_PEER_H
#define TF_NODE_HUB_PORT_PEER_H

#include "node/hub/hub_internal.h"

extern const tf_object_kind tf_hub_root_kind;
extern const tf_object_kind tf_hub_channel_kind;
extern const tf_object_kind tf_hub_subscription_kind;

/* NULL once the connection has failed or is detached. */
static inline tf_port *tf_conn_port(const tf_conn *conn)
{
    return conn->served;
}

/* Handlers of the hub's tf_service. */
TF_MUST_CHECK tf_err tf_port_peer_visit(tf_service *service, tf_conn *conn, bool *more);
void tf_port_peer_detached(tf_service *service, tf_conn *conn);

TF_MUST_CHECK tf_err tf_hub_serve_send(const tf_port_call *call, const tf_router_event *event);

/* port_peer_sends.c: the method `sends`, and the handlers of the binding that may concern a send of a batch. */
TF_MUST_CHECK tf_err tf_port_peer_serve_sends(const tf_port_call *call, const tf_router_event *event);
TF_MUST_CHECK tf_err tf_port_peer_acked(tf_port *port, const tf_port_ack *acks, size_t count);
TF_MUST_CHECK tf_err tf_port_peer_refused(tf_port *port, tf_local cookie, const tf_result_refusal *refusal);
void tf_port_peer_abandoned(tf_port *port, tf_local cookie);

#endif
