/* The [bridge] sections. */
#ifndef TF_NODE_CONFIG_CONFIG_BRIDGE_H
#define TF_NODE_CONFIG_CONFIG_BRIDGE_H

#include "node/base/name.h"
#include "node/config/config_gateway.h"

#define TF_CONFIG_BRIDGES_MAX 64u
#define TF_CONFIG_BRIDGE_RULES_MAX 64u /* of push, and of pull, in one section */

/* Both names may have {self}, and may end in *. A target without * merges the channels of its source. */
typedef struct tf_config_bridge_rule {
    char source[TF_CHANNEL_NAME_MAX + 1];
    char target[TF_CHANNEL_NAME_MAX + 1];
    unsigned line;
} tf_config_bridge_rule;

typedef struct tf_config_bridge_rules {
    tf_config_bridge_rule *list;
    size_t count;
} tf_config_bridge_rules;

typedef struct tf_config_bridge {
    char name[TF_PEER_NAME_MAX + 1];
    char peer[TF_REALM_MAX + 1];
    tf_config_bridge_rules push;
    tf_config_bridge_rules pull;
} tf_config_bridge;

#endif
