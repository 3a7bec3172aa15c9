#include "node/runtime/network.h"

#include <stdio.h>
#include <xxhash.h>

#include "node/runtime/peer_internal.h"

/* -- changes ------------------------------------------------------------------------------------------------------- */

static bool replace(uint64_t *recorded, uint64_t current)
{
    bool changed = *recorded != current;
    *recorded = current;
    return changed;
}

/* 0: the route has no socket of its own. */
static uint64_t way_of(const tf_leg *leg, tf_route route)
{
    const tf_connection *c = leg->connection;
    tf_bind bind = {.interface = ""};
    if (route == TF_ROUTE_DATAGRAM) {
        return leg->socket != NULL && leg->has_to
                   ? tf_egress_fingerprint(tf_datagram_bind(leg->socket), &leg->from, &leg->to)
                   : 0;
    }
    if (leg->stream == NULL || leg->via != NULL) {
        return 0;
    }
    if (c->peer != NULL && c->agreed.dialler) {
        bind = *tf_dialler_bind(&c->peer->diallers[leg->offer.id], route);
    }
    return tf_egress_fingerprint(&bind, tf_stream_local(leg->stream), tf_stream_remote(leg->stream));
}

bool tf_network_note_route(tf_leg *leg, tf_route route)
{
    return replace(&leg->ways[route], way_of(leg, route));
}

static uint64_t add_ways(uint64_t hash, const tf_dialler *d, const tf_bind *bind)
{
    const tf_peer_host *const hosts[] = {&d->peer->host, &d->peer->datagram_host};
    for (size_t i = 0; i < sizeof(hosts) / sizeof(hosts[0]); i++) {
        for (size_t at = 0; at < hosts[i]->count; at++) {
            uint64_t way = tf_egress_fingerprint(bind, &(tf_address){.len = 0}, &hosts[i]->addresses[at]);
            hash = XXH3_64bits_withSeed(&way, sizeof(way), hash);
        }
    }
    return hash;
}

bool tf_network_note_dialler(tf_dialler *d)
{
    uint64_t hash = d->leg != NULL ? XXH3_64bits(d->leg->ways, sizeof(d->leg->ways)) : 0;
    for (size_t i = 0; i < d->listed.count; i++) {
        tf_bind bind = {.interface = ""};
        memcpy(bind.interface, d->listed.list[i].name, IFNAMSIZ);
        hash = add_ways(hash, d, &bind);
    }
    for (size_t i = 0; i < TF_ROUTE_COUNT && !tf_peer_has_list(d->peer); i++) {
        hash = add_ways(hash, d, &d->binds[i]);
    }
    return replace(&d->ways, hash) || d->peer->host.count == 0;
}

void tf_network_changed(void *ctx)
{
    tf_node *node = ctx;
    tf_log_event(node->config.log, TF_LOG_INFO, "network_changed", NULL);
    for (tf_leg *leg = NULL; (leg = tf_leg_next(node, leg)) != NULL;) {
        for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
            if (tf_network_note_route(leg, (tf_route)i)) {
                tf_link_probe_route(leg->link, tf_edge_now(), (tf_route)i);
                tf_hub_touch(node->rpc, leg->connection->conn);
            }
        }
    }
    tf_peer_network_changed_all(node);
}

/* -- reverse-path filters ------------------------------------------------------------------------------------------ */

tf_egress_set tf_network_filtered_uplinks(const tf_uri *uri, const tf_address *to, size_t count)
{
    char binds[sizeof(uri->stream_bind) + sizeof(uri->datagram_bind)];
    tf_egress_set set = {.count = 0};
    size_t kept = 0;
    bool both = uri->stream_bind[0] != '\0' && uri->datagram_bind[0] != '\0';
    (void)snprintf(binds, sizeof(binds), "%s%s%s", uri->stream_bind, both ? "," : "", uri->datagram_bind);
    const char *list = uri->uplinks[0] != '\0' ? uri->uplinks : binds;
    if (list[0] != '\0') {
        (void)tf_egress_scan(&set, list, to, count);
    }
    for (size_t i = 0; i < set.count; i++) {
        if (tf_egress_is_filtered(set.items[i].name, to, count)) {
            set.items[kept++] = set.items[i];
        }
    }
    set.count = kept;
    return set;
}

void tf_network_warn_of_filters(tf_peer *peer)
{
    if (peer->host.count == 0) {
        return;
    }
    const tf_egress_set set = tf_network_filtered_uplinks(&peer->uri, peer->host.addresses, peer->host.count);
    tf_log_peer who = tf_node_log_peer(peer->node, &peer->uri.node);
    bool is_new = replace(&peer->filtered, XXH3_64bits(set.items, set.count * sizeof(set.items[0])));
    for (size_t i = 0; is_new && i < set.count; i++) {
        TF_LOG(peer->node->config.log, TF_LOG_WARN, "uplink_filtered", &who, tf_log_str("interface", set.items[i].name),
               tf_log_str("reason", TF_EGRESS_FILTERED), tf_log_str("remedy", TF_EGRESS_FILTER_REMEDY));
    }
}

/* -- addresses ----------------------------------------------------------------------------------------------------- */

static void suggest(tf_peer_host *host, const tf_resolved *known)
{
    memcpy(host->addresses, known->addresses, known->count * sizeof(known->addresses[0]));
    host->count = known->count;
}

void tf_network_suggest_addresses(tf_peer *peer, const tf_resolved *stream, const tf_resolved *datagram)
{
    suggest(&peer->host, stream);
    suggest(&peer->datagram_host, datagram);
}
