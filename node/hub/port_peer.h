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

#endif
