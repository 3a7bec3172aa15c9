/* What commands can learn from the runtime about this machine's network, and can tell it. */
#ifndef TF_NODE_RUNTIME_NETWORK_H
#define TF_NODE_RUNTIME_NETWORK_H

#include "node/sys/resolve.h"
#include "node/sys/target.h"
#include "node/twofold.h"
#include "paths/egress.h"

/* The uplinks of the URI that have a fault: tf_egress_is_filtered or tf_egress_needs_capability. */
typedef bool tf_uplink_fault(const char *name, const tf_address *to, size_t count);
tf_egress_set tf_network_faulty_uplinks(const tf_target *uri, tf_uplink_fault *fault, const tf_address *to,
                                        size_t count);
/* Names an uplink of the peer that needs CAP_NET_RAW, with the remedy. "": there is none, or the peer is NULL. */
const char *tf_network_uplink_problem(const tf_peer *peer);

/* The first listener whose address the machine has, or else the first. NULL: the node does not listen. */
const tf_address *tf_network_usable_listener(const tf_node *node);

typedef struct tf_uplink_costs {
    const tf_egress_set *uplinks; /* that are up */
    const char *metered;          /* the list of metered= */
    char warning[TF_WHY_MAX];     /* empty unless that matches none of them */
} tf_uplink_costs;

/* False: the peer is NULL, has no uplinks=, or is reached only through relays. */
bool tf_network_uplink_costs(const tf_peer *peer, tf_uplink_costs *out);

/* Gives a peer that has not dialled yet the results of earlier lookups of its hosts. It still looks them up itself. */
void tf_network_suggest_addresses(tf_peer *peer, const tf_resolved *stream, const tf_resolved *datagram);

/* The program will leave after the ack of one short message. Testing the datagram route would take as long as that ack,
 * and a third of all bytes, so the first session opens that route only if the ack is late. */
void tf_network_expect_brief_session(tf_peer *peer);
/* Starts MTU discovery with the next message, however small. */
void tf_network_discover_mtu(tf_peer *peer);

#endif
