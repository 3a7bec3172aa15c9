/* Stores the messages that a bridge receives from its broker, routed like a client's publish. */
#ifndef TF_NODE_MQTT_BRIDGE_PULL_H
#define TF_NODE_MQTT_BRIDGE_PULL_H

#include "node/mqtt/bridge/ledger.h"

typedef struct tf_mqtt_pull tf_mqtt_pull;

/* NULL: out of memory. */
tf_mqtt_pull *tf_mqtt_pull_new(const tf_mqtt_bridge_context *context, tf_mqtt_ledger *ledger);
/* NULL is fine. */
void tf_mqtt_pull_free(tf_mqtt_pull *pull);

/* The `message` callback of the protocol. */
tf_mqtt_verdict tf_mqtt_pull_take(tf_mqtt_pull *pull, const tf_mqtt_packet *publish, const char *fault,
                                  uint64_t ticket);
/* Settles the messages that the store has answered, and lowers *deadline to its next one. False: it has given up its
 * open tickets, so the connection must be closed for the broker to send them again. */
bool tf_mqtt_pull_run(tf_mqtt_pull *pull, tf_mqtt_protocol *protocol, tf_time now, tf_time *deadline);

void tf_mqtt_pull_report(const tf_mqtt_pull *pull, tf_bridge_status *status);

#endif
