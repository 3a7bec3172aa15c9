/* The front end that runs the [bridge] sections. */
#ifndef TF_NODE_RELAY_BRIDGING_H
#define TF_NODE_RELAY_BRIDGING_H

#include "node/bridge/view.h"
#include "node/front/front.h"

extern const tf_front_kind tf_bridging_front;

/* Each bridge, to a peer or to a broker, by an index from 0. False: there are no more. */
bool tf_bridging_view(const tf_front_host *host, size_t at, tf_bridge_view *out);
/* Starts and stops bridges after the group's members have changed. */
TF_MUST_CHECK tf_err tf_bridging_renew(const tf_front_host *host, char why[TF_WHY_MAX]);
/* Holds the bridges whose peers are dialled at a kept URI, which may use a metered uplink, and releases the others. */
void tf_bridging_update_holds(const tf_front_host *host);

#endif
