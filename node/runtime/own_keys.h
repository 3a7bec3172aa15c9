/* The earlier keys of a node whose key was replaced. Each is the node's id if there is none. node.c implements it. */
#ifndef TF_NODE_RUNTIME_OWN_KEYS_H
#define TF_NODE_RUNTIME_OWN_KEYS_H

#include "node/twofold.h"

/* The node still answers under this key. */
const tf_node_id *tf_node_previous_id(const tf_node *node);
/* Whatever the node stores under its own id, or derives from it, keeps using this one. */
const tf_node_id *tf_node_first_id(const tf_node *node);
/* True while another relay of a shared store holds that key. */
bool tf_node_key_is_elsewhere(const tf_node *node);
/* Lets pulls recognize the messages that they have stored under these keys, which are borrowed. */
void tf_node_set_former_keys(tf_node *node, const tf_node_id *ids, size_t count);

#endif
