/* Reaching an IPv4 address from an uplink that has only IPv6. Its name server answers TF_NAT64_NAME with a well-known IPv4
 * address inside the translator's prefix (RFC 7050). Any other address goes in the same place (RFC 6052). Any thread. */
#ifndef TF_PATHS_NAT64_H
#define TF_PATHS_NAT64_H

#include "paths/address.h"

#define TF_NAT64_NAME "ipv4only.arpa"

/* Puts the IPv4 address `to` and its port into an address of TF_NAT64_NAME. Not set: `answer` shows no prefix. */
tf_address tf_nat64_translate(const tf_address *answer, const tf_address *to);

#endif
