/* The front end for [mesh] group, lan, call and forward. It has the relay apply each change of the group's members. */
#ifndef TF_NODE_RELAY_GROUP_MEMBER_H
#define TF_NODE_RELAY_GROUP_MEMBER_H

#include "node/front/front.h"
#include "node/room/members.h"

extern const tf_front_kind tf_group_front;

/* The other members that are peers of this node under `config`. There are none before the front end has started. */
tf_group_list tf_group_peers(const tf_front_host *host, const tf_config *config);
void tf_group_find_audience(const tf_front_host *host, tf_slice channel, tf_audience *out);

#endif
