/* The WebSocket gateway of a relay (proto/WEBSOCKET.md). */
#ifndef TF_NODE_GATEWAY_GATEWAY_H
#define TF_NODE_GATEWAY_GATEWAY_H

#include "node/front/front.h"

extern const tf_front_kind tf_gateway_front;

#endif
