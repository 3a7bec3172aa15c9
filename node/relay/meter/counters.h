/* Reads the kernel's byte counters of the interfaces that any peer's metered= matches. */
#ifndef TF_NODE_RELAY_METER_COUNTERS_H
#define TF_NODE_RELAY_METER_COUNTERS_H

#include "node/config/config.h"
#include "node/relay/meter/usage.h"

/* False: /proc cannot be read. */
bool tf_meter_read_counters(tf_meter_reading *out, const tf_config *config);

#endif
