/* The rules of a node's channels. The relay fills them in from its [channel] sections. The public tf_node_policies
 * cannot grow, so tf_node_set_policies converts it. */
#ifndef TF_NODE_RUNTIME_NODE_POLICY_H
#define TF_NODE_RUNTIME_NODE_POLICY_H

#include "node/hub/hub.h"
#include "node/hub/hub_rights.h"
#include "node/twofold.h"

/* Patterns may have {peer}, and in each list the first match applies. The lists are separate because MQTT adds rules of
 * retention that must not affect access. */
typedef struct tf_node_rules {
    bool restricted; /* false: `access` is ignored, and everything is allowed */
    const tf_hub_rule *access;
    const tf_hub_rule_extra *access_extras; /* one for each rule, or NULL */
    size_t access_count;
    const tf_retention *retention;
    size_t retention_count;
    uint32_t rate; /* both as in tf_node_policies */
    uint32_t rate_bytes;
    tf_hub_copies copies;
    tf_slice push_hint; /* see tf_hub_rights_set_push_hint */
} tf_node_rules;

/* Copies the rules, which the caller has validated. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_node_set_rules(tf_node *node, const tf_node_rules *rules);
/* Holds or releases channels as node/hub/metered_limit.h describes, and has the dialled peers do the same. */
void tf_node_set_at_metered_limit(tf_node *node, bool is_at_limit);

#endif
