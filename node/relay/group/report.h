/* A member's group in its status, its metrics and the answer of ~members. */
#ifndef TF_NODE_RELAY_GROUP_REPORT_H
#define TF_NODE_RELAY_GROUP_REPORT_H

#include "node/relay/group/follower.h"

/* Takes the warnings. NULL: out of memory. */
json_t *tf_group_status(const tf_front_host *host, const tf_group_follower *follower, json_t *warnings);
/* The answer of ~members: that status, which it takes, with a first row for this node. The caller frees the text. */
char *tf_group_members_text(const tf_front_host *host, json_t *status);
/* With NULL for the first two, it appends only the descriptions. False: out of memory. */
bool tf_group_metrics(const tf_front_host *host, const tf_group_follower *follower, struct evbuffer *out);

#endif
