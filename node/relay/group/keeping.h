/* What keepers add to a member: further pulls, and the answer to whether its own messages are safe elsewhere. */
#ifndef TF_NODE_RELAY_GROUP_KEEPING_H
#define TF_NODE_RELAY_GROUP_KEEPING_H

#include "node/bridge/bridge.h"
#include "node/front/front.h"

#define TF_KEEPING_RULES_PER_PULL 4u

/* Completes the bridge to one of the `members`. `rules` are its expanded pulls, with room for that many times more. */
void tf_keeping_plan(tf_bridge_config *bridge, tf_bridge_rule *rules, const tf_config *config,
                     const tf_group_list *members, const tf_group_member *member);

/* This node's messages that a keeper has not fetched. Those that their addressee has fetched do not count. */
typedef struct tf_unkept {
    uint64_t pending;
    uint64_t withheld;   /* it may not read them */
    bool passes_nothing; /* it has fetched some for all members, but offers no copies */
} tf_unkept;

tf_unkept tf_keeping_count(const tf_front_host *host, const tf_group_member *keeper);

#endif
