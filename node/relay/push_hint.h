/* The part of a refusal that names the channels that a relay pushes. */
#ifndef TF_NODE_RELAY_PUSH_HINT_H
#define TF_NODE_RELAY_PUSH_HINT_H

#include "node/config/config.h"
#include "node/hub/hub_rights.h"

/* Names as many sources of pushes as fit, and counts the others. The result lies in `out`. It is empty if none fits. */
tf_slice tf_push_hint_write(const tf_config *config, char out[TF_PUSH_HINT_MAX + 1]);

#endif
