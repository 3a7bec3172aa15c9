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
    tf_mirrors_set_session_timeout(node->hub, node->config.limits.session_timeout);
    return err;
}

tf_err tf_peer_subscribe(tf_peer *peer, tf_slice pattern, tf_start start, uint64_t value, tf_slice durable)
{
    tf_subscribe subscribe = {.durable = durable};
    if (peer == NULL || !tf_slice_is_valid(pattern) || !tf_slice_is_valid(durable) ||
        !tf_start_convert(start, value, &subscribe.from)) {
        return TF_ERR_USAGE;
    }
    return tf_client_subscribe_pattern(peer->client, tf_edge_now(), pattern, &subscribe);
}
