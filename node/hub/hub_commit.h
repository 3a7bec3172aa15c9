/* The group of changes that is with the store (S5, S6). */
#ifndef TF_NODE_HUB_COMMIT_H
#define TF_NODE_HUB_COMMIT_H

#include "node/hub/port.h"

#define TF_HUB_GROUP_OPS 512u /* of one group for the store */

bool tf_hub_commit_init(tf_hub *hub);
void tf_hub_commit_free(tf_hub *hub);
/* Hands the next group to the store if it has none. True: it did, or refused something. */
bool tf_hub_hand_over(tf_hub *hub);
/* Takes what the store has to tell. True: there was something. */
bool tf_hub_poll_store(tf_hub *hub);

#endif
