/* The addresses at which this node can take a direct route, and the sockets behind them. Applies uplinks=, metered= and
 * datagram-bind= of the connections to the relays. It keeps no state. */
#ifndef TF_NODE_RUNTIME_DIRECT_ADDRESSES_H
#define TF_NODE_RUNTIME_DIRECT_ADDRESSES_H

#include "node/runtime/node_internal.h"
#include "paths/datagram.h"
#include "paths/egress.h"

#define TF_OWN_ADDRESSES_MAX 16u

/* The addresses of one end, as in an ADDRESSES frame. */
typedef struct tf_address_offer {
    tf_address items[TF_ADDRESSES_MAX];
    size_t count;
} tf_address_offer;

typedef struct tf_own_address {
    tf_address address;
    tf_datagram *socket;      /* NULL: it is the public address, which only answers probes */
    tf_local_address network; /* not set: the kernel chooses the source */
    bool is_global;           /* the internet may reach it */
    bool is_by_loopback;      /* its socket reaches a relay on loopback */
} tf_own_address;

/* The best come first. It is valid during one callback of the loop, since sockets come and go. */
typedef struct tf_own_addresses {
    tf_own_address items[TF_OWN_ADDRESSES_MAX];
    size_t count;
} tf_own_addresses;

/* Finds the addresses for a direct route of this leg, and opens the sockets that are missing. */
void tf_own_addresses_gather(tf_own_addresses *out, const tf_leg *leg);
/* True if a relay has observed one of them. Much cheaper than gathering. */
bool tf_own_addresses_are_observed(const tf_leg *leg);
/* Chooses the global addresses, and those that share a network with the peer. The others take turns in the remaining
 * places: the choice starts at *turn, and advances it. Returns true if some have yet to get their first turn. */
bool tf_own_addresses_choose(const tf_own_addresses *own, const tf_address_offer *peer, size_t *turn,
                             tf_address_offer *out);
/* The address from which to probe `to`. NULL: none. */
const tf_own_address *tf_own_addresses_facing(const tf_own_addresses *own, const tf_address *to);

/* The interface by which a socket sends on this path; "": unknown. */
void tf_direct_find_interface(const tf_datagram *socket, const tf_datagram_path *path, char out[IFNAMSIZ]);
/* True if a connection to one of the session's relays uses the interface. */
bool tf_direct_is_relay_interface(const tf_connection *c, const char *interface);
/* True if the options allow a direct route of the leg on this path. */
bool tf_direct_is_allowed(const tf_leg *leg, const tf_datagram *socket, const tf_datagram_path *path);
/* True if the path leaves by a metered uplink. That of a listener's socket can change with the routing table. */
bool tf_direct_is_metered(const tf_connection *c, const tf_datagram *socket, const tf_datagram_path *path);

#endif
