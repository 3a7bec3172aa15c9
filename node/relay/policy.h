/* The [peer] and [channel] sections of a relay's configuration, as the node takes them. */
#ifndef TF_NODE_RELAY_POLICY_H
#define TF_NODE_RELAY_POLICY_H

#include "node/front/front.h"
#include "node/room/room.h"
#include "node/twofold.h"

/* The [peer] sections, and `accept`. NOMEM. */
TF_MUST_CHECK tf_err tf_relay_set_grants(tf_node *node, const tf_front_host *host, const tf_config *config);
/* What the [channel] sections say, and the rates of [limits], from now on. NOMEM. */
TF_MUST_CHECK tf_err tf_relay_set_policies(tf_node *node, const tf_config *config);

tf_room_defaults tf_relay_mqtt_defaults(const tf_config *config, const char *channel);

#endif
