/* The relay command's WebSocket gateway. */
#ifndef TF_NODE_CLI_RELAY_GATEWAY_H
#define TF_NODE_CLI_RELAY_GATEWAY_H

#include "node/gateway/gateway.h"

typedef struct tf_relay_gateway {
    const char *addresses[TF_GATEWAY_LIST_MAX]; /* from --websocket */
    size_t address_count;
    tf_gateway *gateway; /* NULL: no address is set */
    bool needs_restart;  /* the last reload changed the addresses or the realm */
} tf_relay_gateway;

/* False: the user was told. */
bool tf_relay_gateway_option(tf_relay_gateway *r, const char *address);
/* Fills in the default realm. Rights for users depend on it, even without a listener. */
void tf_relay_default_realm(tf_config *config, const tf_identity *identity);
/* Returns an exit code. */
int tf_relay_gateway_start(tf_relay_gateway *r, tf_node *node, tf_log *log, const tf_config *config, const char *data);
/* Gives `config` the realm in use, and applies it. False: nothing changed, and the failure was logged. */
bool tf_relay_gateway_reload(tf_relay_gateway *r, tf_log *log, const tf_config *old, tf_config *config);

#endif
