/* The relay command's WebSocket gateway. */
#ifndef TF_NODE_CLI_RELAY_GATEWAY_H
#define TF_NODE_CLI_RELAY_GATEWAY_H

#include "node/gateway/gateway.h"

typedef struct tf_relay_gateway {
    tf_config_list addresses; /* from --websocket */
    tf_gateway *gateway;      /* NULL: no address is set */
} tf_relay_gateway;

/* Returns an exit code. */
int tf_relay_gateway_start(tf_relay_gateway *r, tf_node *node, tf_log *log, const tf_config *config, const char *data);
/* Gives `config` the realm in use, and applies it. An error changes nothing. */
TF_MUST_CHECK tf_err tf_relay_gateway_reload(tf_relay_gateway *r, const tf_config *old, tf_config *config,
                                             char why[TF_WHY_MAX]);

#endif
