/* The warnings of a node about itself. It reports them to the peers that it dials, with or without a bridge. */
#ifndef TF_NODE_RUNTIME_WARNINGS_H
#define TF_NODE_RUNTIME_WARNINGS_H

#include "node/rpc/bridge_report.h"
#include "node/twofold.h"

/* A warning lasts until it is cleared, and also reaches later peers and sessions. Repeating a call sends nothing. */
void tf_node_set_warning(tf_node *node, tf_warning warning, bool is_set);
/* Sets the text that peers get with a warning, or "" for none. It must not quote the configuration. */
void tf_node_explain_warning(tf_node *node, tf_warning warning, const char *text);

#endif
