/* The known addresses of a peer's host. They stay in use while a lookup is under way, and after it has failed. A stale
 * or forged address is harmless, because the peer's key is pinned. */
#include "node/runtime/peer_internal.h"

static void add(tf_peer_host *host, const tf_address *addresses, size_t count)
{
    for (size_t i = 0; i < count && host->count < TF_RESOLVE_ADDRESSES_MAX; i++) {
        if (tf_address_is_set(&addresses[i]) && !tf_address_is_among(&addresses[i], host->addresses, host->count)) {
            host->addresses[host->count++] = addresses[i];
        }
    }
}

static void on_resolved(void *ctx, const tf_resolved *result)
{
    tf_peer_host *host = ctx;
    const tf_peer_host before = *host;
    const char *error = result->count == 0 ? result->error : NULL;
    bool news = false;
    host->count = 0;
    add(host, &host->good, 1);
    add(host, result->addresses, result->count);
    if (!result->complete || error != NULL) {
        add(host, before.addresses, before.count);
    }
    for (size_t i = 0; i < host->count; i++) {
        news = news || !tf_address_is_among(&host->addresses[i], before.addresses, before.count);
    }
    if (result->complete) {
        tf_peer_host_stop(host);
    }
    if (host->changed != NULL && (news || error != NULL)) {
        host->changed(host->peer, error);
    }
}

bool tf_peer_host_refresh(tf_peer_host *host, const tf_endpoint *endpoint)
{
    const tf_peer *peer = host->peer;
    tf_address literal;
    if (tf_endpoint_literal(endpoint, &literal) == TF_OK) {
        host->addresses[0] = literal;
        host->count = 1;
        return true;
    }
    tf_resolve_config config = {.base = peer->node->base, .mem = peer->node->mem};
    if (!tf_peer_has_list(peer)) {
        memcpy(config.uplinks, peer->diallers[0].binds, sizeof(peer->diallers[0].binds));
    }
    for (size_t i = 0; i < peer->found.count; i++) {
        memcpy(config.uplinks[i].interface, peer->found.items[i].name, IFNAMSIZ);
    }
    if (host->lookup != NULL) {
        return true;
    }
    return tf_resolve_start(&host->lookup, &config, endpoint, on_resolved, host) == TF_OK || host->count > 0;
}

void tf_peer_host_stop(tf_peer_host *host)
{
    tf_resolve_free(host->lookup);
    host->lookup = NULL;
}
