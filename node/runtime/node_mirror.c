/* The API of homes and pattern subscriptions. */
#include "node/mesh/mirror.h"
#include "node/runtime/arguments.h"
#include "node/runtime/peer_internal.h"

static bool serves(const tf_conn *conn)
{
    const tf_connection *connection = tf_conn_owner(conn);
    return connection->agreed.peer_exclusive;
}

tf_err tf_node_set_homes(tf_node *node, const tf_home_rule *rules, size_t count)
{
    if (node == NULL) {
        return TF_ERR_USAGE;
    }
    node->awake = true;
    tf_err err = tf_mirrors_set(node->hub, tf_edge_now(), rules, count, serves);
    tf_mirrors_set_session_timeout(node->hub, node->limits.session_timeout);
    return err;
}
