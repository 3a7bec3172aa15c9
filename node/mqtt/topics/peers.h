/* The names of a relay's peers, as the routes ask for them. */
#ifndef TF_NODE_MQTT_TOPICS_PEERS_H
#define TF_NODE_MQTT_TOPICS_PEERS_H

#include "node/front/front.h"
#include "node/mqtt/topics/routes.h"

tf_mqtt_peers tf_mqtt_peers_of(const tf_front_host *host);
/* Routes that know the peers of the host's node, and the earlier sections. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_routes_of(tf_mqtt_routes **out, const tf_front_host *host, const tf_config *config);

#endif
