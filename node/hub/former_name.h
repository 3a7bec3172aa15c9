/* Finds the position that a push had before its sender was renamed (PROTOCOL.md C41). Pure. */
#ifndef TF_NODE_HUB_FORMER_NAME_H
#define TF_NODE_HUB_FORMER_NAME_H

#include "node/store/positions.h"

/* For a push that has no position with this origin, which stands for the sender's key. `source` is from the claim.
 * The result has that origin and source, and a former name of the key as its sender, in its target, or both. Of
 * several, it is the one that moved last. Its generation is 0 if there is none. */
tf_position tf_former_name_find(const tf_positions *positions, const tf_sender *sender, uint64_t origin,
                                tf_slice target, uint64_t source);

#endif
