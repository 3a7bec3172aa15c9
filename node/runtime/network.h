/* What commands can learn from the runtime about this machine's network, and can tell it. */
#ifndef TF_NODE_RUNTIME_NETWORK_H
#define TF_NODE_RUNTIME_NETWORK_H

#include "node/sys/resolve.h"
#include "node/sys/target.h"
#include "node/twofold.h"
#include "paths/egress.h"

/* The uplinks of the URI on which strict reverse-path filtering drops the replies from `to`. */
tf_egress_set tf_network_filtered_uplinks(const tf_target *uri, const tf_address *to, size_t count);

/* Gives a peer that has not dialled yet the results of earlier lookups of its hosts. It still looks them up itself. */
void tf_network_suggest_addresses(tf_peer *peer, const tf_resolved *stream, const tf_resolved *datagram);

/* The program will leave after the ack of one short message. Testing the datagram route would take as long as that ack,
 * and a third of all bytes, so the first session opens that route only if the ack is late. */
void tf_network_expect_brief_session(tf_peer *peer);
/* Starts MTU discovery with the next message, however small. */
void tf_network_discover_mtu(tf_peer *peer);

#endif
