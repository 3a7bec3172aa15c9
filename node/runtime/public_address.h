/* The addresses that [node] public_address stands for. A name is looked up only when a direct route may need it. */
#ifndef TF_NODE_RUNTIME_PUBLIC_ADDRESS_H
#define TF_NODE_RUNTIME_PUBLIC_ADDRESS_H

#include "node/sys/endpoint.h"
#include "node/twofold.h"

/* An endpoint with port 0 removes it. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_public_address_set(tf_node *node, const tf_endpoint *endpoint);
/* Starts a lookup, unless the last one is recent. A new result restarts the attempts at direct routes. */
void tf_public_address_refresh(tf_node *node);
/* NULL: none of this family is known. */
const tf_address *tf_public_address_get(const tf_node *node, int family);
void tf_public_address_free(tf_node *node);

#endif
