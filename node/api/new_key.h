/* The key file that tf_node_open has created. */
#ifndef TF_NODE_API_NEW_KEY_H
#define TF_NODE_API_NEW_KEY_H

#include "node/twofold.h"

/* Its path, or "" if the key existed. */
const char *tf_node_new_key(const tf_node *node);

#endif
