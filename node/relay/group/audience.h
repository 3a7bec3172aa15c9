/* Tells which members pull a channel of this node. All members have the same pulls, so this node's stand for theirs. */
#ifndef TF_NODE_RELAY_GROUP_AUDIENCE_H
#define TF_NODE_RELAY_GROUP_AUDIENCE_H

#include "node/front/front.h"
#include "node/room/members.h"

/* `others` are the listed members, or NULL if no list applies. */
void tf_audience_find(const tf_front_host *host, const tf_group_list *others, tf_slice channel, tf_audience *out);

#endif
