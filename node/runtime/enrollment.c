#include "node/runtime/enrollment.h"

bool tf_node_own_name(const tf_node *node, const tf_node_id *relay, char out[TF_PEER_NAME_MAX + 1])
{
    (void)node;
    (void)relay;
    return tf_host_peer_name(out);
}
