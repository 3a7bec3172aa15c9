/* The front end that runs the [bridge] sections. */
#ifndef TF_NODE_RELAY_BRIDGING_H
#define TF_NODE_RELAY_BRIDGING_H

#include "node/front/front.h"

extern const tf_front_kind tf_bridging_front;

#endif
