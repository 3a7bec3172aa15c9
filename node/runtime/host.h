/* The known addresses of a peer: of every entry of the URI that has its node id, or of the proxy. They stay in use
 * while a lookup is under way, and after it has failed. A stale or forged address is harmless, because the peer's key
 * is pinned.
 *
 * A plain struct to embed; it must not move. Other modules read `addresses` and `count`. */
#ifndef TF_NODE_RUNTIME_HOST_H
#define TF_NODE_RUNTIME_HOST_H

#include "node/sys/resolve.h"
#include "node/twofold.h"
#include "paths/stream.h"

#define TF_HOST_ENDPOINTS_MAX (1u + TF_URI_OR_MAX)

/* There is a new address, or with `error` the lookup has failed. */
typedef void tf_host_changed(const tf_peer *peer, const char *error);

typedef struct tf_host {
    const tf_peer *peer;
    tf_host_changed *changed; /* optional */
    bool by_proxy;            /* the addresses are the proxy's */
    struct tf_host_lookup {
        struct tf_host *host;
        tf_resolve *resolve;
        tf_address literal; /* of the endpoint, if it has no name. A lookup is then for the prefix of NAT64. */
    } lookups[TF_HOST_ENDPOINTS_MAX];
    size_t source_count; /* of endpoints */
    tf_address good;     /* worked last; kept whatever a lookup says */
    tf_address addresses[TF_RESOLVE_ADDRESSES_MAX];
    uint8_t sources[TF_RESOLVE_ADDRESSES_MAX]; /* the endpoint of each address */
    size_t count;
} tf_host;

void tf_host_init(tf_host *host, const tf_peer *peer, tf_host_changed *changed);
/* Ends its lookups. Call it before the struct is freed. */
void tf_host_stop(tf_host *host);
void tf_host_take_literals(tf_host *host);
/* Starts with the result of an earlier lookup. */
void tf_host_suggest(tf_host *host, const tf_resolved *known);
/* Ends the lookups of `to`, and replaces its addresses. */
void tf_host_copy(tf_host *to, const tf_host *from);
void tf_host_confirm(tf_host *host, const tf_address *good);
/* For each endpoint of the relay, or for the proxy: takes a literal, or starts a lookup unless one is running.
 * False: there is neither an address nor a lookup. */
bool tf_host_refresh(tf_host *host, const tf_node_id *relay);
/* The same for a datagram route, with `first` in place of the relay's first endpoint. */
bool tf_host_refresh_datagram(tf_host *host, const tf_node_id *relay, const tf_endpoint *first);
/* Looks for a NAT64 prefix if a literal now needs one. */
void tf_host_network_changed(tf_host *host);
bool tf_host_is_resolving(const tf_host *host);
/* Replaces *stream with a dial of the addresses. target: the pin, the limit, max_segment, and in `bind` an array of
 * 1 + fallback_count bindings. */
TF_MUST_CHECK tf_err tf_host_dial(const tf_host *host, tf_stream_target target, tf_stream **stream,
                                  const tf_stream_ops *ops, void *ctx);

#endif
