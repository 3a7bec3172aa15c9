/* The front end for `[limits] metered_bytes`. Without that key it sets no timer and touches no file. */
#ifndef TF_NODE_RELAY_METER_METER_H
#define TF_NODE_RELAY_METER_METER_H

#include "node/front/front.h"

extern const tf_front_kind tf_meter_front;

#endif
