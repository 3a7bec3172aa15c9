/* What a node does about this machine's network. The kernel announces many changes that concern no route of ours, such
 * as refreshed lifetimes and a container's routes. A route is probed or redialled only if its way out changes. */
#ifndef TF_NODE_RUNTIME_NETWORK_H
#define TF_NODE_RUNTIME_NETWORK_H

#include "node/sys/resolve.h"
#include "node/twofold.h"
#include "paths/egress.h"

struct tf_dialler;
struct tf_leg;

/* The callback of the node's tf_netwatch. */
void tf_network_changed(void *ctx);
/* Records the way out of a route. True: it differs from the one recorded before. */
bool tf_network_note_route(struct tf_leg *leg, tf_route route);
/* The same for every way that a dialler may use. Also true while it knows no address. */
bool tf_network_note_dialler(struct tf_dialler *d);

/* The uplinks of the URI on which strict reverse-path filtering drops the replies from `to`. */
tf_egress_set tf_network_filtered_uplinks(const tf_uri *uri, const tf_address *to, size_t count);
/* Logs a warning for each such uplink of the peer, unless it was logged already. */
void tf_network_warn_of_filters(tf_peer *peer);

/* Gives a peer that has not dialled yet the results of earlier lookups of its hosts. It still looks them up itself. */
void tf_network_suggest_addresses(tf_peer *peer, const tf_resolved *stream, const tf_resolved *datagram);

#endif
