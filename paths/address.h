/* Addresses of sockets: IPv4 and IPv6 literals as text and as sockaddr, and what a socket is bound to.
 *
 * No names are looked up here (node/sys/resolve does). IPv4-mapped IPv6 addresses are turned into IPv4 where an address comes
 * in, so that one peer has one address. A link-local scope is written as in fe80::1%eth0. Any thread. */
#ifndef TF_PATHS_ADDRESS_H
#define TF_PATHS_ADDRESS_H

#include <net/if.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include "paths/public_address.h"
#include "paths/system.h"
#include "proto/types.h"

/* What a route leaves by: a local address, or an interface, or (both empty) whatever the system's routes say. */
typedef struct tf_bind {
    tf_address address;       /* its port is 0 */
    char interface[IFNAMSIZ]; /* "" when an address was given */
} tf_bind;

/* Whether a socket of this machine can have it now, so that what was bound to it still can send. True when that cannot be
 * found out, and of addresses that are not set or 0.0.0.0 or ::. */
bool tf_address_is_here(const tf_address *address);

/* The size of the IP header in packets to this address. */
static inline unsigned tf_address_ip_header(const tf_address *address)
{
    return address->u.any.sa_family == AF_INET6 ? 40 : 20;
}

bool tf_address_is_among(const tf_address *address, const tf_address *list, size_t count);

/* Copies count addresses so that families take turns, beginning with that of the first; else the order stays. */
void tf_address_interleave(tf_address *out, const tf_address *in, size_t count);

/* A literal (with or without brackets) or the name of an interface, which may appear later. "" is no binding.
 * TF_ERR_USAGE: neither. */
TF_MUST_CHECK tf_err tf_bind_parse(tf_bind *out, tf_slice text);

static inline bool tf_bind_is_set(const tf_bind *bind)
{
    return bind->interface[0] != '\0' || tf_address_is_set(&bind->address);
}

/* True if it names an interface that does not exist now. */
static inline bool tf_bind_is_missing(const tf_bind *bind)
{
    return bind->interface[0] != '\0' && tf_os->if_nametoindex(bind->interface) == 0;
}

/* Binds a socket before it is connected: to the address, or to the interface (SO_BINDTODEVICE; where that is not
 * permitted, an address of `family` that the interface has: see tf_egress_is_misrouted). 0, or an errno:
 * EADDRNOTAVAIL when the address is not of `family` or the interface has none. */
TF_MUST_CHECK int tf_bind_apply(const tf_bind *bind, int fd, int family);

#endif
