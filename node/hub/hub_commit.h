/* The group of changes that is with the store (S5, S6). */
#ifndef TF_NODE_HUB_COMMIT_H
#define TF_NODE_HUB_COMMIT_H

#include "node/hub/port.h"

#define TF_HUB_GROUP_OPS 512u        /* of one group for the store */
#define TF_HUB_GROUP_OPS_LARGE 4096u /* fewer syncs on a slow disk, for a mirror, and for deferred sends */

bool tf_hub_commit_init(tf_hub *hub);
void tf_hub_commit_free(tf_hub *hub);
/* Hands the next group to the store if it has none. True: it did, or refused something. */
bool tf_hub_hand_over(tf_hub *hub);
/* Takes what the store has to tell. True: there was something. */
bool tf_hub_poll_store(tf_hub *hub);
/* Wakes the ports whose requests wait for the store. */
void tf_hub_wake_waiting(tf_hub *hub);
/* For a request that finds its change undone: TF_REFUSAL_STORE_FULL if that was the store's last refusal, and otherwise
 * TF_REFUSAL_UNAVAILABLE. */
tf_refusal tf_hub_commit_failure(const tf_hub *hub);

#endif
