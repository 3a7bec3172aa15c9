/* Keeps a member's copy of its group's list: reads it from the relay, and saves it in the data directory. The last
 * complete list applies. It has no version and no expiry, so neither a restore nor a wrong clock can block it. */
#ifndef TF_NODE_RELAY_GROUP_FOLLOWER_H
#define TF_NODE_RELAY_GROUP_FOLLOWER_H

#include "node/front/front.h"
#include "node/mesh/group_list.h"

typedef struct tf_group_follower tf_group_follower;

/* `changed` may only queue work. NULL: no memory. */
tf_group_follower *tf_group_follower_new(const tf_front_host *host, void (*changed)(void *ctx), void *ctx);
void tf_group_follower_free(tf_group_follower *f); /* NULL is fine */
/* Asks the relay of the configuration in force, if that has a group. */
void tf_group_follower_restart(tf_group_follower *f);
void tf_group_follower_stop(tf_group_follower *f);

/* False if there is no list, or it is of another group or relay than `config`, or it lacks this node. */
bool tf_group_follower_applies(const tf_group_follower *f, const tf_config *config);
/* The other members. There are none unless the list applies. */
tf_group_list tf_group_follower_others(const tf_group_follower *f, const tf_config *config);

typedef enum tf_group_state {
    TF_GROUP_CURRENT,
    TF_GROUP_SAVED,
    TF_GROUP_WAITING,
    TF_GROUP_STALLED,
    TF_GROUP_STATES
} tf_group_state;

/* Why the relay refuses this node's connection, or NULL. This and the next are only for a node with a group. */
const char *tf_group_follower_refusal(const tf_group_follower *f);
/* `reason` is empty unless it is stalled or refused. */
tf_group_state tf_group_follower_state(const tf_group_follower *f, char reason[TF_WHY_MAX]);

#endif
