/* The serving side of forwarding (N12): connects accepted pipes to TCP servers, and flows to UDP servers. */
#ifndef TF_NODE_TUNNEL_TCP_SERVICE_H
#define TF_NODE_TUNNEL_TCP_SERVICE_H

#include "node/front/front.h"

/* Serves the [service] sections, and offers them together with the services of other front ends. */
extern const tf_front_kind tf_services_front;
/* Call it when the services of a front end have changed without a reload. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_services_offer(const tf_front_host *host);
/* True while a connection or flow is being forwarded to a service. */
bool tf_services_are_in_use(const tf_front_host *host);

#endif
