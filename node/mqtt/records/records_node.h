/* Records (records.h) in a table of a node's store. */
#ifndef TF_NODE_MQTT_RECORDS_RECORDS_NODE_H
#define TF_NODE_MQTT_RECORDS_RECORDS_NODE_H

#include "node/fleet/table_node.h"
#include "node/mqtt/records/records.h"

#define TF_MQTT_SESSIONS_TABLE "$mqtt"
#define TF_MQTT_RETAINED_TABLE "$retained" /* apart, so that a large checkpoint delays no CONNACK */

typedef struct tf_mqtt_records_node tf_mqtt_records_node;

/* `name` is static. `wake` asks for tf_mqtt_records_run. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_records_node_open(tf_mqtt_records_node **out, tf_node *node, const char *name,
                                               void (*wake)(void *ctx), void *ctx);
/* Frees its records too. Before the node is closed. NULL is fine. */
void tf_mqtt_records_node_close(tf_mqtt_records_node *records);

tf_mqtt_records *tf_mqtt_records_of(const tf_mqtt_records_node *records);
/* While another relay has the key, they count as not loaded. Turn it on only before the event loop runs again. */
void tf_mqtt_records_node_hold_back(tf_mqtt_records_node *records, bool is_held_back);
/* Why they are not loaded or cannot be written; NULL if all is well. Static. */
const char *tf_mqtt_records_node_problem(const tf_mqtt_records_node *records);

#endif
