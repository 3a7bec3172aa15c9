/* Keeps one live holder of each enrolled key across the relays of a shared store.
 *
 * The presence table says where a key is held. If another process wants it, a note in the registry asks that relay to
 * probe its holder. A process that only moves between relays is never asked about. Two that were admitted at the same
 * time, or during an outage of the database, are found afterwards, and the later one is closed. */
#ifndef TF_NODE_FLEET_HOLDERS_H
#define TF_NODE_FLEET_HOLDERS_H

#include "node/fleet/presence_node.h"
#include "node/fleet/registry_node.h"

typedef struct tf_holders tf_holders;

/* The arguments must outlive it. NULL: no memory. */
tf_holders *tf_holders_new(tf_node *node, tf_registry_node *registry, tf_presence_node *presence);
void tf_holders_free(tf_holders *holders); /* NULL is fine */

#endif
