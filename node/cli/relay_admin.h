/* The relay command's admin socket and listeners. */
#ifndef TF_NODE_CLI_RELAY_ADMIN_H
#define TF_NODE_CLI_RELAY_ADMIN_H

#include "node/admin/admin.h"
#include "node/gateway/token.h"

typedef struct tf_relay_admin {
    tf_admin_view view;
    const tf_config_list *addresses;
    tf_token_secret token;
    tf_admin *socket; /* NULL: none */
    tf_admin *listeners[TF_GATEWAY_LIST_MAX];
    bool is_exposed; /* a listener is not on loopback */
} tf_relay_admin;

/* addresses, view.events, view.node and view.data must be set. Returns an exit code. */
int tf_relay_admin_start(tf_relay_admin *r, tf_log *log, const tf_config *config, json_t *(*reload)(void *), void *ctx);
void tf_relay_admin_stop(tf_relay_admin *r);

/* The two halves of a reload. The configuration is borrowed, and the node must already have its grants. */
TF_MUST_CHECK tf_err tf_relay_admin_read_token(const tf_relay_admin *r, const tf_config *config, tf_token_secret *out,
                                               char why[TF_WHY_MAX]);
TF_MUST_CHECK tf_err tf_relay_admin_apply(tf_relay_admin *r, const tf_config *config, const tf_token_secret *token);
void tf_relay_admin_count_reload(tf_relay_admin *r, bool ok, bool needs_restart);

#endif
