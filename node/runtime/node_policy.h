/* The parts of a [channel] section that the public tf_node_policy cannot hold. */
#ifndef TF_NODE_RUNTIME_NODE_POLICY_H
#define TF_NODE_RUNTIME_NODE_POLICY_H

#include "node/hub/hub_rights.h"
#include "node/twofold.h"

/* Like tf_node_set_policies, but patterns may have {peer}, and the caller has validated everything. The arrays have an
 * item for each policy, or are NULL. */
TF_MUST_CHECK tf_err tf_node_set_rules(tf_node *node, const tf_node_policies *policies, const tf_hub_rule_extra *extras,
                                       const uint32_t *max_channels);
/* Replaces only the retention and max_channels that tf_node_set_rules has set. */
TF_MUST_CHECK tf_err tf_node_set_retention(tf_node *node, const tf_node_policies *policies,
                                           const uint32_t *max_channels);

#endif
