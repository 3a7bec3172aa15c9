/* relay: tells programs on the same machine the relay's URI (node/sys/local_relay.h). */
#ifndef TF_NODE_CLI_RELAY_LOCAL_H
#define TF_NODE_CLI_RELAY_LOCAL_H

#include "node/twofold.h"

typedef struct tf_relay_local tf_relay_local;

/* NULL: the node has no listener, or the socket is not available, which is logged. */
tf_relay_local *tf_relay_local_new(tf_node *node, tf_log *log);
void tf_relay_local_free(tf_relay_local *local);

#endif
