/* Creates a node from parts that its caller supplies: a shared store for the relay, and anything else for a simulation.
 * libtwofold does not export it. */
#ifndef TF_NODE_RUNTIME_NODE_ENV_H
#define TF_NODE_RUNTIME_NODE_ENV_H

#include "dedup/dedup.h"
#include "node/base/node_limits.h"
#include "node/client/client.h"
#include "node/hub/hub.h"
#include "node/mesh/pipe.h"
#include "node/twofold.h"

/* Every field is optional. What the pointers refer to must outlive the node. */
typedef struct tf_node_env {
    const tf_limits *limits;        /* copied; replaces config->limits. Each is in its range */
    const tf_store *store;          /* replaces config->store */
    const char *clock_file;         /* with `store`: where the hub's clock is saved */
    void (*close_store)(void *ctx); /* called after the sessions have ended, before the hub is freed */
    void *ctx;
    const tf_hub_config *hub;       /* the limits that tf_node_config does not set */
    const tf_client_config *client; /* likewise, for every peer */
    tf_dedup *dedup;
    const tf_pipe_owner *incoming; /* takes the circuits that end at this node */
    bool no_async_commit;          /* for a disk store */
    bool continues_on_damage;      /* a disk store that cannot be opened only makes channels unavailable */
} tf_node_env;

/* Like tf_node_new. */
TF_MUST_CHECK tf_err tf_node_new_on(tf_node **out, const tf_node_config *config, const tf_node_env *env,
                                    char why[TF_WHY_MAX]);

#endif
