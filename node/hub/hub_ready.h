/* `ready` (C32): holds a peer's call for as long as its request would be refused again. The hub repeats the check
 * itself, so waiting causes no traffic. The answer is only a hint; the repeated request is checked as usual. */
#ifndef TF_NODE_HUB_READY_H
#define TF_NODE_HUB_READY_H

#include "node/hub/port.h"
#include "node/rpc/ready.h"

bool tf_hub_ready_init(tf_hub *hub);
void tf_hub_ready_free(tf_hub *hub);
TF_MUST_CHECK tf_err tf_hub_serve_ready(const tf_port_call *call, const tf_router_event *event);
/* Abandons the port's calls. */
void tf_hub_ready_clear(tf_port *port);
void tf_hub_ready_tick(tf_hub *hub);
tf_time tf_hub_ready_deadline(const tf_hub *hub);

/* The refusal that the request would get now, as far as that is known without its content. It ignores `seq`.
 * `port` is NULL for the node itself. */
tf_refusal tf_hub_predict_refusal(tf_hub *hub, const tf_port *port, const tf_args_ready *request);

#endif
