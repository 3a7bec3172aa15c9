/* The serving side of forwarding (N12): connects accepted pipes to TCP servers, and flows to UDP servers. */
#ifndef TF_NODE_TUNNEL_TCP_SERVICE_H
#define TF_NODE_TUNNEL_TCP_SERVICE_H

#include "node/front/front.h"

/* Serves the [service] sections. */
extern const tf_front_kind tf_services_front;
/* True while a connection or flow is being forwarded to a service. */
bool tf_services_are_in_use(const tf_front_host *host);

#endif
