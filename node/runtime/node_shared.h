/* Creates a node on a store that its caller has opened. For the program: libtwofold does not export it. */
#ifndef TF_NODE_RUNTIME_NODE_SHARED_H
#define TF_NODE_RUNTIME_NODE_SHARED_H

#include "node/runtime/node_env.h"
#include "node/twofold.h"

/* Like tf_node_new. Unless `shared` is NULL, it replaces config->store, has tf_store_sharing and outlives the node. */
static inline tf_err tf_node_new_shared(tf_node **out, const tf_node_config *config, const tf_store *shared,
                                        char why[TF_WHY_MAX])
{
    return tf_node_new_on(out, config, &(tf_node_env){.store = shared}, why);
}

#endif
