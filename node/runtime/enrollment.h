/* The dialling side of enrollment. A node keeps one enrollment for each store that it has a ticket for, or is enrolled
 * in. Each dial of one of that store's relays presents the ticket if necessary, and learns the node's name and the
 * current list of relays. */
#ifndef TF_NODE_RUNTIME_ENROLLMENT_H
#define TF_NODE_RUNTIME_ENROLLMENT_H

#include "node/sys/ticket.h"
#include "node/twofold.h"

/* The name that `{self}` stands for towards a relay: the one that it has enrolled this node under, else the ticket's,
 * else the one that was given with the ticket, else the host name. False: the host name is not a valid name. */
bool tf_node_own_name(const tf_node *node, const tf_node_id *relay, char out[TF_PEER_NAME_MAX + 1]);

#endif
