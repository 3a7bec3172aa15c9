/* Access to a node's hub for port bindings that run as callbacks of its event loop. Not part of the library's API. */
#ifndef TF_NODE_RUNTIME_LOCAL_HUB_H
#define TF_NODE_RUNTIME_LOCAL_HUB_H

#include "node/hub/port.h"
#include "node/twofold.h"

struct event;

/* Call it once in each callback, before using ports. It updates the hub's clock and schedules a run of the hub. */
tf_hub *tf_local_hub_enter(tf_node *node);
/* Sets a timer to a time on the clock of tf_edge_now. TF_NEVER stops it. */
void tf_node_arm(struct event *timer, tf_time deadline);

#endif
