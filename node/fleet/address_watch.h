/* Looks after other keys that a shared store has at this relay's address.
 *
 * A key of a running relay is logged as a mistake and stays registered, because peers may reach only that relay. Any other
 * key belongs to a relay that this one has replaced. Its registration is withdrawn, so that peers stop trusting it. */
#ifndef TF_NODE_FLEET_ADDRESS_WATCH_H
#define TF_NODE_FLEET_ADDRESS_WATCH_H

#include "node/fleet/presence_node.h"
#include "node/fleet/registry_node.h"

typedef struct tf_address_watch tf_address_watch;

/* The arguments must outlive it. NULL: no memory. */
tf_address_watch *tf_address_watch_new(tf_node *node, tf_registry_node *registry, const tf_presence_node *presence);
void tf_address_watch_free(tf_address_watch *watch); /* NULL is fine */

#endif
