/* Chooses the ports of a run's relays, and keeps other labs off them, also while a relay is stopped. */
#ifndef TF_NODE_LAB_LAB_PORTS_H
#define TF_NODE_LAB_LAB_PORTS_H

#include "node/lab/lab.h"

/* Zero bytes are an empty one. */
typedef struct tf_lab_claims {
    int sockets[TF_SCENARIO_NODES_MAX * (1 + TF_LAB_GATEWAYS + TF_LAB_FIXED_PORTS_MAX)];
    size_t count;
} tf_lab_claims;

/* Fills in the lab's `ports`, `gateways` and `taken_ports`, with a note on stderr for each of the last.
 * False: too few ports are free. */
bool tf_lab_ports_claim(tf_lab_claims *claims, tf_lab *lab);
void tf_lab_ports_release(tf_lab_claims *claims);

#endif
