/* The messages that the pulls of a group with keepers have missed. Those bridges are replaced whenever the list of
 * members changes, so the counts are kept outside them. */
#ifndef TF_NODE_BRIDGE_LOSSES_H
#define TF_NODE_BRIDGE_LOSSES_H

#include "node/base/list.h"
#include "node/bridge/bridge.h"

typedef struct tf_loss {
    tf_list_node in_losses;
    uint64_t count;
    char member[TF_PEER_NAME_MAX + 1];
    char target[TF_CHANNEL_NAME_MAX + 1];
} tf_loss;

typedef struct tf_losses {
    const tf_mem *mem;
    tf_list list;
    size_t length;
} tf_losses;

void tf_losses_init(tf_losses *losses, const tf_mem *mem);
void tf_losses_clear(tf_losses *losses);
/* False: there is no room for another target. */
bool tf_losses_add(tf_losses *losses, const char *member, const char *target, uint64_t count);
/* Iterates over the losses of the bridge to a member, starting with NULL. */
tf_loss *tf_losses_next(const tf_losses *losses, const char *member, const tf_loss *loss);

#endif
