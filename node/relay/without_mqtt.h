/* The rules of a relay that was built with -DTF_MQTT=OFF. In a full build they allow everything.
 *
 * Such a relay cannot tell which messages MQTT's sessions and retained values still need, so it refuses a store with
 * MQTT's tables. A relay that was killed before its first checkpoint has left no table, and has its retained values only
 * in the default channel. That channel is exempt from retention. It is no reason to refuse the store, because any
 * writer can create it. */
#ifndef TF_NODE_RELAY_WITHOUT_MQTT_H
#define TF_NODE_RELAY_WITHOUT_MQTT_H

#include "node/front/front.h"

/* Reports to `twofold check`, and holds retention back. */
extern const tf_front_kind tf_without_mqtt_front;

/* TF_ERR_USAGE: the configuration needs MQTT. `why` names the first section of each kind. */
TF_MUST_CHECK tf_err tf_without_mqtt_check_config(const tf_config *config, char why[TF_WHY_MAX]);
/* TF_ERR_USAGE: MQTT has used the store. On a shared store that can begin at any time. `why` may be NULL. */
TF_MUST_CHECK tf_err tf_without_mqtt_check_store(const tf_node *node, char why[TF_WHY_MAX]);

#endif
