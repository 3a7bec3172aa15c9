/* Asks the kernel's routing table by which interface packets leave. Any thread. */
#ifndef TF_PATHS_EGRESS_H
#define TF_PATHS_EGRESS_H

#include "paths/address.h"

#define TF_EGRESS_MAX 8u

/* The interface of a socket with this binding that sends to `to`; "": unknown. */
void tf_egress_find(const tf_bind *bind, const tf_address *to, char out[IFNAMSIZ]);

/* The source address that the kernel chooses for such a socket; not set if there is none. Sends nothing. */
tf_address tf_egress_source(const tf_bind *bind, const tf_address *to);
/* A hash of the interface, its carrier, the source address and the next hop. from: the source, if it is fixed. */
uint64_t tf_egress_fingerprint(const tf_bind *bind, const tf_address *from, const tf_address *to);

#define TF_EGRESS_FILTERED "strict reverse-path filtering (rp_filter=1) drops the IPv4 replies"
#define TF_EGRESS_FILTER_REMEDY "sysctl -w net.ipv4.conf.all.rp_filter=2"

/* True if that filter leaves the interface no way to any of `to` (to hosts behind a default route if count is 0). */
bool tf_egress_is_filtered(const char *name, const tf_address *to, size_t count);

#define TF_EGRESS_MISROUTED "binding to the uplink is not permitted, and the route leaves by another interface"
#define TF_EGRESS_MISROUTED_REMEDY "grant CAP_NET_RAW or use source routing"

/* Before Linux 5.7, only a process with CAP_NET_RAW can bind a socket to an interface. Any other binds to the
 * interface's address, which does not select the route. True if such a socket would send to `to` by another interface.
 * It must not be used then, because that interface may be metered. The firewall's rules cannot be read, so an interface
 * that a routing rule selects for some mark is assumed to get that mark. */
bool tf_egress_is_misrouted(const tf_bind *bind, const tf_address *to);
/* True if, without marks, that makes all of the interface's routes to `to` unusable (its default routes if count is 0). */
bool tf_egress_needs_capability(const char *name, const tf_address *to, size_t count);

/* A list is "auto", or 1 to TF_EGRESS_MAX interface names and globs separated by commas. */
bool tf_egress_is_list(const char *list);
/* True if a name or glob of the list matches the name. */
bool tf_egress_matches(const char *list, const char *name);
/* False if `part` has a plain name that `list` cannot match. */
bool tf_egress_covers(const char *list, const char *part);
/* Advances *list past its next plain name for which no interface exists. False: there is none. */
bool tf_egress_next_missing(const char **list, char out[IFNAMSIZ]);

typedef struct tf_egress_set {
    struct tf_egress {
        char name[IFNAMSIZ]; /* padded with zeros */
        uint64_t rank;
    } items[TF_EGRESS_MAX]; /* by rank, then by name */
    size_t count;
} tf_egress_set;

/* Finds the interfaces that match the list, are running and have an address. "auto" matches those with a route to one
 * of `to` (a default route if count is 0), in the routing table's order. False: the system gave no answer. */
bool tf_egress_scan(tf_egress_set *out, const char *list, const tf_address *to, size_t count);
#define TF_EGRESS_NAMES_MAX ((size_t)TF_EGRESS_MAX * IFNAMSIZ)
#define TF_EGRESS_UNMATCHED "metered=%s matches no uplink that is up, so these count as free: %s"

/* True if the set has interfaces, and the list is not empty but matches none of them. `names` then lists them. */
bool tf_egress_is_unmatched(const tf_egress_set *set, const char *list, char names[TF_EGRESS_NAMES_MAX]);
/* True if a running interface has an IPv6 address and no IPv4 address, apart from link-local ones. */
bool tf_egress_has_ipv6_only(void);

#define TF_LOCAL_ADDRESSES_MAX 64u

typedef struct tf_local_address {
    tf_address address;
    tf_address netmask; /* not set: unknown */
    char interface[IFNAMSIZ];
    bool is_point_to_point;
} tf_local_address;

/* Lists the addresses of the running interfaces, except loopback and link-local ones. Returns their number. */
size_t tf_egress_list_addresses(tf_local_address out[TF_LOCAL_ADDRESSES_MAX]);
/* A hash of that list. */
uint64_t tf_egress_digest_addresses(void);
/* True if `other` is another host in the network of `local`. */
bool tf_egress_is_neighbor(const tf_local_address *local, const tf_address *other);
/* True if a socket with this binding has a default route, and sends on it from this address. */
bool tf_egress_is_default_source(const tf_bind *bind, const tf_address *address);

#endif
