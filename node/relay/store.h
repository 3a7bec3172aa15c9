/* Creates the relay's node on the store that its configuration names. */
#ifndef TF_NODE_RELAY_STORE_H
#define TF_NODE_RELAY_STORE_H

#include "node/config/config.h"
#include "node/front/front.h"
#include "node/relay/key_history.h"
#include "node/runtime/node_env.h"
#include "node/store/postgres/postgres.h"
#include "node/sys/keyfile.h"

typedef struct tf_relay_store {
    const char *data;       /* the data directory */
    const char *directory;  /* of the embedded store, whether or not it is used */
    const tf_node_env *env; /* optional; its store replaces the configured one */
    tf_store shared;        /* zero unless it is open */
    tf_data_path clock_file;
    tf_used_keys keys;
} tf_relay_store;

/* Applies --store to the configuration and checks the result. TF_ERR_USAGE. */
TF_MUST_CHECK tf_err tf_relay_store_configure(const char url[TF_CONFIG_URL_MAX], tf_config *config,
                                              char why[TF_WHY_MAX]);
/* Opens the store that the configuration names, and creates the node on it. Close store->shared after the node. */
TF_MUST_CHECK tf_err tf_relay_store_make_node(tf_relay_store *store, const tf_config *config,
                                              const tf_node_config *settings, tf_node **out, char why[TF_WHY_MAX]);
/* Sets the realm of WebSocket users, unless it is configured: the same for all relays on one store. */
void tf_relay_default_realm(tf_config *config, tf_node *node);

/* Reports in the status and the metrics that another relay of a shared store holds this relay's key. */
extern const tf_front_kind tf_key_in_use_front;

#endif
