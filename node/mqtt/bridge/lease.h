/* Chooses one of the relays of a shared store to run a bridge. Leases are rows of the table $bridges, and expire in
 * elapsed time. A holder stops using its lease some seconds before another relay can get it. */
#ifndef TF_NODE_MQTT_BRIDGE_LEASE_H
#define TF_NODE_MQTT_BRIDGE_LEASE_H

#include "node/base/name.h"
#include "node/twofold.h"

typedef struct tf_mqtt_leases tf_mqtt_leases;

typedef enum tf_mqtt_lease_state {
    TF_MQTT_LEASE_UNKNOWN, /* the store has not answered */
    TF_MQTT_LEASE_HELD,
    TF_MQTT_LEASE_ELSEWHERE
} tf_mqtt_lease_state;

/* NULL: out of memory. */
tf_mqtt_leases *tf_mqtt_leases_new(tf_node *node);
/* Before the node is closed. NULL is fine. */
void tf_mqtt_leases_free(tf_mqtt_leases *leases);
/* Acquires or renews the lease of a bridge when that is due. Call it again by *deadline, which it lowers, and after each
 * run of the hub. A lease that is no longer asked for expires. */
tf_mqtt_lease_state tf_mqtt_leases_keep(tf_mqtt_leases *leases, const char *name, tf_time now, tf_time *deadline);

#endif
