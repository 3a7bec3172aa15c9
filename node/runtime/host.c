#include "node/runtime/host.h"

#include <stdio.h>

#include "node/runtime/enrollment_dial.h"
#include "node/runtime/peer_internal.h"
#include "node/sys/target.h"
#include "paths/egress.h"
#include "paths/nat64.h"

static_assert(TF_HOST_ENDPOINTS_MAX == TF_PROXY_TARGETS_MAX, "a proxy can be asked for every endpoint");
static_assert(TF_ENDPOINT_TEXT_MAX == TF_PROXY_TARGET_MAX, "holds an endpoint");

typedef struct endpoints {
    tf_endpoint items[TF_HOST_ENDPOINTS_MAX];
    size_t count;
} endpoints;

/* -- endpoints ----------------------------------------------------------------------------------------------------- */

static endpoints endpoints_of(const tf_peer *peer, const tf_node_id *relay)
{
    const tf_target *uri = &peer->uri;
    endpoints found = {.count = 0};
    for (size_t i = 0; i <= uri->alternative_count; i++) {
        const tf_uri_via *entry = i == 0 ? &peer->first : &uri->alternatives[i - 1];
        if (tf_node_id_eq(&entry->node, relay)) {
            found.items[found.count++] = entry->address;
        }
    }
    return found;
}

/* Where the TCP connections for a relay go. */
static endpoints first_hops(const tf_peer *peer, const tf_node_id *relay)
{
    tf_target_proxy proxy;
    return tf_target_get_proxy(&peer->uri, &proxy) ? (endpoints){{proxy.address}, 1} : endpoints_of(peer, relay);
}

tf_err tf_host_dial(const tf_host *host, tf_stream_target target, tf_stream **stream, const tf_stream_ops *ops,
                    void *ctx)
{
    const endpoints all = endpoints_of(host->peer, target.pin);
    tf_target_proxy given;
    tf_proxy proxy;
    target.addresses = host->addresses;
    target.count = host->count;
    target.fallbacks = target.bind + 1;
    target.head_start = tf_uplinks_head_start(target.limit, 1 + target.fallback_count);
    target.several_hosts = all.count > 1;
    if (tf_target_get_proxy(&host->peer->uri, &given)) {
        memcpy(proxy.credentials, given.credentials, sizeof(proxy.credentials));
        proxy.target_count = all.count;
        for (size_t i = 0; i < all.count; i++) {
            (void)tf_endpoint_format(&all.items[i], proxy.targets[i]);
        }
        target.proxy = &proxy;
    }
    tf_stream_free(*stream);
    *stream = NULL;
    return tf_stream_dial(stream, tf_enrollment_client(host->peer->node, target.pin), &target, ops, ctx);
}

/* -- addresses ----------------------------------------------------------------------------------------------------- */

static void add(tf_host *host, size_t source, const tf_address *address, size_t most)
{
    if (host->count < most && tf_address_is_set(address) &&
        !tf_address_is_among(address, host->addresses, host->count)) {
        host->sources[host->count] = (uint8_t)source;
        host->addresses[host->count++] = *address;
    }
}

static size_t source_of(const tf_host *host, const tf_address *address)
{
    for (size_t i = 0; i < host->count; i++) {
        if (tf_address_eq(&host->addresses[i], address)) {
            return host->sources[i];
        }
    }
    return 0;
}

/* Replaces the addresses of one endpoint. The list follows the order of the URI, and each endpoint has an equal share
 * of it. good: stays first among those of its endpoint. */
static void update(tf_host *host, size_t source, const tf_resolved *result, const tf_address *good)
{
    const tf_host before = *host;
    host->count = 0;
    for (size_t s = 0; s < host->source_count; s++) {
        size_t most = host->count + TF_RESOLVE_ADDRESSES_MAX / host->source_count;
        bool keeps = s != source || !result->complete || result->count == 0;
        if (s == source && source_of(&before, good) == s) {
            add(host, s, good, most);
        }
        for (size_t i = 0; s == source && i < result->count; i++) {
            add(host, s, &result->addresses[i], most);
        }
        for (size_t i = 0; keeps && i < before.count; i++) {
            add(host, s, &before.addresses[i], before.sources[i] == s ? most : 0);
        }
    }
}

static bool needs_nat64(const tf_address *literal)
{
    return literal->u.any.sa_family == AF_INET && !tf_address_is_loopback(literal) && tf_egress_has_ipv6_only();
}

static bool take_literal(tf_host *host, size_t source, const tf_endpoint *endpoint)
{
    tf_resolved result = {.count = 1};
    if (tf_endpoint_literal(endpoint, &result.addresses[0]) != TF_OK) {
        host->lookups[source].literal = (tf_address){0};
        return false;
    }
    host->lookups[source].literal = result.addresses[0];
    result.complete = !needs_nat64(&result.addresses[0]); /* otherwise its translations stay */
    update(host, source, &result, &(tf_address){0});
    return true;
}

void tf_host_take_literals(tf_host *host)
{
    const endpoints hops = first_hops(host->peer, &host->peer->uri.node);
    host->source_count = hops.count;
    for (size_t i = 0; i < hops.count; i++) {
        (void)take_literal(host, i, &hops.items[i]);
    }
}

void tf_host_init(tf_host *host, const tf_peer *peer, tf_host_changed *changed)
{
    *host = (tf_host){.peer = peer, .changed = changed};
}

void tf_host_suggest(tf_host *host, const tf_resolved *known)
{
    memcpy(host->addresses, known->addresses, known->count * sizeof(known->addresses[0]));
    host->count = known->count;
}

void tf_host_confirm(tf_host *host, const tf_address *good)
{
    host->good = *good;
}

void tf_host_copy(tf_host *to, const tf_host *from)
{
    tf_host_stop(to);
    to->good = from->good;
    to->count = from->count;
    memcpy(to->addresses, from->addresses, sizeof(to->addresses));
    memcpy(to->sources, from->sources, sizeof(to->sources));
    for (size_t i = 0; i < TF_HOST_ENDPOINTS_MAX; i++) {
        to->lookups[i].literal = from->lookups[i].literal;
    }
}

/* -- lookups ------------------------------------------------------------------------------------------------------- */

bool tf_host_is_resolving(const tf_host *host)
{
    bool any = false;
    for (size_t i = 0; i < TF_HOST_ENDPOINTS_MAX; i++) {
        any = any || host->lookups[i].resolve != NULL;
    }
    return any;
}

static void stop_lookup(struct tf_host_lookup *lookup)
{
    tf_resolve_free(lookup->resolve);
    lookup->resolve = NULL;
}

static void on_resolved(void *ctx, const tf_resolved *result)
{
    struct tf_host_lookup *lookup = ctx;
    tf_host *host = lookup->host;
    const tf_host before = *host;
    const char *error = result->count == 0 ? result->error : NULL;
    char text[TF_STREAM_TEXT_MAX];
    bool news = false;
    update(host, (size_t)(lookup - host->lookups), result, &before.good);
    for (size_t i = 0; i < host->count; i++) {
        news = news || !tf_address_is_among(&host->addresses[i], before.addresses, before.count);
    }
    if (result->complete) {
        stop_lookup(lookup);
    }
    if (error != NULL && host->by_proxy) {
        (void)snprintf(text, sizeof(text), "proxy %.100s: %s", tf_target_proxy_text(&host->peer->uri, false), error);
        error = text;
    }
    if (host->changed != NULL && (error != NULL ? !tf_host_is_resolving(host) : news)) {
        host->changed(host->peer, error);
    }
}

/* The literal stays usable, so a network without NAT64 is no error. */
static void on_nat64_resolved(void *ctx, const tf_resolved *answers)
{
    const struct tf_host_lookup *lookup = ctx;
    tf_resolved result = {.addresses = {lookup->literal}, .count = 1, .complete = answers->complete};
    for (size_t i = 0; i < answers->count && result.count < TF_RESOLVE_ADDRESSES_MAX; i++) {
        result.addresses[result.count++] = tf_nat64_translate(&answers->addresses[i], &lookup->literal);
    }
    on_resolved(ctx, &result);
}

/* False: there is no memory for it. */
static bool start_lookup(tf_host *host, size_t source, const tf_endpoint *endpoint, tf_resolve_callback *callback)
{
    const tf_peer *peer = host->peer;
    struct tf_host_lookup *lookup = &host->lookups[source];
    tf_resolve_config config = {.base = peer->node->base, .mem = peer->node->mem};
    tf_diallers_get_lookup_binds(peer->diallers, config.uplinks);
    lookup->host = host;
    return lookup->resolve != NULL || tf_resolve_start(&lookup->resolve, &config, endpoint, callback, lookup) == TF_OK;
}

static void look_for_nat64(tf_host *host, size_t source)
{
    if (needs_nat64(&host->lookups[source].literal)) {
        (void)start_lookup(host, source, &(tf_endpoint){.host = TF_NAT64_NAME}, on_nat64_resolved);
    }
}

static bool has_ipv6(const tf_host *host)
{
    bool any = false;
    for (size_t i = 0; i < host->count; i++) {
        any = any || host->addresses[i].u.any.sa_family == AF_INET6;
    }
    return any;
}

void tf_host_network_changed(tf_host *host)
{
    for (size_t i = 0; i < host->source_count && !has_ipv6(host); i++) {
        look_for_nat64(host, i);
    }
}

static bool refresh(tf_host *host, const endpoints *all)
{
    host->source_count = all->count;
    for (size_t i = 0; i < all->count; i++) {
        if (take_literal(host, i, &all->items[i])) {
            look_for_nat64(host, i);
        } else if (!start_lookup(host, i, &all->items[i], on_resolved)) {
            break;
        }
    }
    return host->count > 0 || tf_host_is_resolving(host);
}

bool tf_host_refresh(tf_host *host, const tf_node_id *relay)
{
    const endpoints hops = first_hops(host->peer, relay);
    host->by_proxy = tf_target_has_proxy(&host->peer->uri);
    return refresh(host, &hops);
}

bool tf_host_refresh_datagram(tf_host *host, const tf_node_id *relay, const tf_endpoint *first)
{
    const tf_peer *peer = host->peer;
    endpoints all = endpoints_of(peer, relay);
    all.items[0] = *first;
    all.count = tf_target_has_proxy(&peer->uri) ? 1 : all.count;
    return refresh(host, &all);
}

void tf_host_stop(tf_host *host)
{
    for (size_t i = 0; i < TF_HOST_ENDPOINTS_MAX; i++) {
        stop_lookup(&host->lookups[i]);
    }
}
