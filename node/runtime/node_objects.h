/* What node/api and the commands need of a node's objects besides the public functions. */
#ifndef TF_NODE_RUNTIME_NODE_OBJECTS_H
#define TF_NODE_RUNTIME_NODE_OBJECTS_H

#include "node/twofold.h"

typedef struct tf_peer_message {
    tf_slice name;
    tf_node_message call; /* without a target */
    tf_time timeout;      /* TF_NEVER: none */
    bool outlasts_server; /* also wait for a name that this session has had */
} tf_peer_message;

/* tf_peer_call, without a record of the failure. */
TF_MUST_CHECK tf_err tf_peer_start_call(tf_peer *peer, const tf_peer_message *message, tf_local *result);
/* For the data of a rejection; see tf_client_call_may_have_run. */
bool tf_call_may_have_run(tf_slice rejection);
/* True for the node's own objects, and for what it knows of other nodes. */
bool tf_node_can_pass(const tf_node *node, tf_local local);
/* Like tf_node_revoke, but it also covers calls that wait to be pulled and references that are passed later. */
TF_MUST_CHECK tf_err tf_node_revoke_for_good(tf_node *node, tf_local object, bool hard, tf_slice code,
                                             tf_slice message);

#endif
