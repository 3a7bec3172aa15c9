/* Lets a program read the state of a peer while a thread of the library runs its node. */
#ifndef TF_NODE_RUNTIME_GUARD_H
#define TF_NODE_RUNTIME_GUARD_H

#include <pthread.h>

#include "node/twofold.h"

/* That thread holds the recursive mutex while it uses the node. NULL: there is no such thread. */
void tf_node_set_guard(tf_node *node, pthread_mutex_t *guard);
/* Every public function that takes a `const tf_peer *` reads between these two. They do nothing without a guard. */
void tf_peer_lock(const tf_peer *peer);
void tf_peer_unlock(const tf_peer *peer);

#endif
