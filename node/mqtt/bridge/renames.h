/* Carries a bridge's positions to the new name of its section. Cursors stay stored by name, which is how release 0.4
 * finds them. A section continues the one of the previous configuration that alone had its `identity`. */
#ifndef TF_NODE_MQTT_BRIDGE_RENAMES_H
#define TF_NODE_MQTT_BRIDGE_RENAMES_H

#include "node/hub/lazy_cursor.h"
#include "node/mqtt/bridge/context.h"

/* The file `mqtt-bridges` is an array of these. The name is padded with zeros. */
typedef struct tf_mqtt_section {
    XXH64_canonical_t identity;
    char name[TF_PEER_NAME_MAX + 1];
} tf_mqtt_section;

typedef struct tf_mqtt_sections {
    size_t count;
    tf_mqtt_section list[TF_CONFIG_BRIDGES_MAX];
} tf_mqtt_sections;

/* A value to embed; it starts zeroed. */
typedef struct tf_mqtt_renames {
    tf_mqtt_sections known; /* the cursors belong to these */
    bool has_run;           /* so `known` is from this process */
    tf_time waits_until;    /* for the commit of `last`; 0: it does not wait */
    tf_lazy_cursor last;
    char cursor_name[TF_CURSOR_NAME_MAX + 1];
    char channel[TF_CHANNEL_NAME_MAX + 1];
} tf_mqtt_renames;

/* No bridge of `wanted` may start until it returns true. The routes must be ready. `are_stopped`: the bridges of earlier
 * configurations have ended. */
bool tf_mqtt_renames_run(tf_mqtt_renames *renames, const tf_mqtt_bridge_context *context,
                         const tf_mqtt_sections *wanted, bool are_stopped, tf_time now);

#endif
