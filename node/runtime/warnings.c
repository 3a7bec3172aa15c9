#include "node/runtime/warnings.h"

#include <stdio.h>

#include "node/client/client_lease.h"
#include "node/rpc/service.h"
#include "node/runtime/peer_internal.h"

void tf_node_set_warning(tf_node *node, tf_warning warning, bool is_set)
{
    if (tf_warnings_have(node->rpc->warnings, warning) == is_set) {
        return;
    }
    node->rpc->warnings ^= 1u << warning;
    for (const tf_peer *peer = tf_peers_first(node); peer != NULL; peer = peer->next) {
        tf_conn *conn = tf_peer_conn(peer);
        if (conn != NULL) {
            tf_hub_wake(conn);
        }
    }
    node->awake = true;
}

void tf_node_explain_warning(tf_node *node, tf_warning warning, const char *text)
{
    char *explanation = node->rpc->explanations[warning];
    if (strncmp(explanation, text, TF_EXPLANATION_MAX - 1) == 0) {
        return;
    }
    (void)snprintf(explanation, TF_EXPLANATION_MAX, "%s", text);
    for (const tf_peer *peer = tf_peers_first(node); peer != NULL; peer = peer->next) {
        tf_client_renew_report(tf_peer_client(peer), node->rpc->now, 0);
    }
    node->awake = true;
}
