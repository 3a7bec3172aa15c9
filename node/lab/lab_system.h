/* The system table (paths/system.h) of a vehicle with `interfaces` in the default mode. It needs no privileges.
 *
 * The table lists the interfaces of lab_interfaces.h in place of the machine's, and answers netlink's requests. It
 * sends a socket's traffic for the depot to the forwarder of the socket's interface. Other traffic is unchanged. */
#ifndef TF_NODE_LAB_LAB_SYSTEM_H
#define TF_NODE_LAB_LAB_SYSTEM_H

#include "node/lab/lab.h"

/* Replaces tf_os. Call it in the vehicle's process, before that has threads. */
void tf_lab_system_enter(const tf_lab *lab, uint32_t node);

#endif
