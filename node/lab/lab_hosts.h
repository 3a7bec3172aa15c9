/* Keeps the holder of a ticket behind its own forwarder.
 *
 * A relay tells all enrolled peers one address, which they then dial. So that address is a host name, which each node
 * resolves with a hosts file of its own. Each forwarder listens on the relay's port, at another address of loopback. */
#ifndef TF_NODE_LAB_LAB_HOSTS_H
#define TF_NODE_LAB_LAB_HOSTS_H

#include <netinet/in.h>

#include "node/lab/lab.h"

#define TF_LAB_RELAY_NAME "twofold-lab.invalid" /* without the hosts file, it leads nowhere */

/* True if the run works this way. Otherwise all forwarders are on 127.0.0.1, with ports of their own. */
bool tf_lab_names_relay(const tf_lab *lab);
/* The address at which a node finds the relay in the mode forwarders. */
struct in_addr tf_lab_relay_host(const tf_lab *lab, uint32_t node);
/* Writes the hosts files, if the run needs them. False: see errno, as for the next. */
bool tf_lab_hosts_write(const tf_lab *lab);
/* In a child: makes twofold's programs and libraries read the node's file. */
bool tf_lab_hosts_use(const tf_lab *lab, uint32_t node);

#endif
