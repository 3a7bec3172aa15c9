/* The keys of [mesh] that make a node the relay or a member of a group, and the group's bridge. */
#ifndef TF_NODE_CONFIG_CONFIG_GROUP_H
#define TF_NODE_CONFIG_CONFIG_GROUP_H

#include "node/config/config.h"

/* The two parts of group = GROUP@PEER. Without a group, they are empty and NULL. */
tf_slice tf_config_group_name(const tf_config *config);
const tf_config_peer *tf_config_group_relay(const tf_config *config);

#endif
