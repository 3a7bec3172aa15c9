/* Lets a renamed section continue. A bridge's cursors, ledger, lease, channel of refused messages and default client id
 * go by its stored name, which is usually the section's first name. A table records which section has each stored name
 * (../FORMAT.md). */
#ifndef TF_NODE_MQTT_BRIDGE_NAMES_H
#define TF_NODE_MQTT_BRIDGE_NAMES_H

#include "node/mqtt/bridge/context.h"

typedef struct tf_mqtt_names tf_mqtt_names;

/* Starts to read the table, and runs the hub when it has. The context must outlive the result. NULL: out of memory. */
tf_mqtt_names *tf_mqtt_names_new(const tf_mqtt_bridge_context *context);
/* Before the node is closed. NULL is fine. */
void tf_mqtt_names_free(tf_mqtt_names *names);
/* Binds the settings of all sections of a configuration, or of none while the table is being read. */
void tf_mqtt_names_bind(tf_mqtt_names *names, tf_mqtt_bridge_settings *const *sections, size_t count);
/* Writes the last binding to the table. Call it again by *deadline, which it lowers, and after each run of the hub. */
void tf_mqtt_names_save(tf_mqtt_names *names, tf_time now, tf_time *deadline);

#endif
