/* A node that another process has run since a fork. */
#ifndef TF_NODE_RUNTIME_FORKED_H
#define TF_NODE_RUNTIME_FORKED_H

#include "node/twofold.h"

/* This copy's sessions are out of date, and sending on them would reuse nonces. Ends them silently, so that queues and
 * subscriptions continue as after an outage. False and errno: the node must not run; try again. */
bool tf_node_abandon_sessions(tf_node *node);

#endif
