/* Reads the kernel's byte counters of the interfaces that any peer's metered= matches. */
#ifndef TF_NODE_RELAY_METER_COUNTERS_H
#define TF_NODE_RELAY_METER_COUNTERS_H

#include <net/if.h>

#include "node/config/config.h"
#include "node/relay/meter/usage.h"

typedef struct tf_meter_counters {
    tf_meter_reading reading;
    char names[TF_METER_INTERFACES_MAX][IFNAMSIZ]; /* of its interfaces */
} tf_meter_counters;

/* False: /proc cannot be read. */
bool tf_meter_read_counters(tf_meter_counters *out, const tf_config *config);

#endif
