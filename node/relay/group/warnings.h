/* Mistakes and losses that leave a member's group looking healthy. They change no state. */
#ifndef TF_NODE_RELAY_GROUP_WARNINGS_H
#define TF_NODE_RELAY_GROUP_WARNINGS_H

#include "node/relay/group/follower.h"
#include "node/runtime/lan.h"

/* An array with a text for each. NULL: out of memory. */
json_t *tf_group_warnings(const tf_front_host *host, const tf_group_follower *follower, const tf_lan *lan);

#endif
