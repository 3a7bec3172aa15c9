#include "paths/nat64.h"

#define IPV4_BYTES 4u
#define RESERVED_BYTE 8u /* of the IPv6 address; the IPv4 address skips it */

static tf_address embed(tf_address address, size_t prefix_bytes, const uint8_t ipv4[IPV4_BYTES])
{
    size_t at = prefix_bytes;
    for (size_t i = 0; i < IPV4_BYTES; i++) {
        at += at == RESERVED_BYTE ? 1 : 0;
        address.u.v6.sin6_addr.s6_addr[at++] = ipv4[i];
    }
    return address;
}

static bool has_prefix(const tf_address *answer, size_t prefix_bytes)
{
    const tf_address known[] = {embed(*answer, prefix_bytes, (const uint8_t[]){192, 0, 0, 170}),
                                embed(*answer, prefix_bytes, (const uint8_t[]){192, 0, 0, 171})};
    return tf_address_is_among(answer, known, sizeof(known) / sizeof(known[0]));
}

/* The longest prefix is tried first, because a prefix may itself contain the well-known bytes. */
tf_address tf_nat64_translate(const tf_address *answer, const tf_address *to)
{
    static const uint8_t prefix_bytes[] = {12, 8, 7, 6, 5, 4};
    for (size_t i = 0; i < sizeof(prefix_bytes) && answer->u.any.sa_family == AF_INET6; i++) {
        if (has_prefix(answer, prefix_bytes[i])) {
            tf_address translated = embed(*answer, prefix_bytes[i], (const uint8_t *)&to->u.v4.sin_addr);
            tf_address_set_port(&translated, tf_address_port(to));
            return translated;
        }
    }
    return (tf_address){.len = 0};
}
