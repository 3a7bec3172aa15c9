/* A member's group in its status and metrics. */
#ifndef TF_NODE_RELAY_GROUP_REPORT_H
#define TF_NODE_RELAY_GROUP_REPORT_H

#include "node/relay/group/follower.h"

json_t *tf_group_status(const tf_front_host *host, const tf_group_follower *follower);
/* With NULL for the first two, it appends only the descriptions. False: out of memory. */
bool tf_group_metrics(const tf_front_host *host, const tf_group_follower *follower, struct evbuffer *out);

#endif
