/* The uplinks of a dialled peer: the binding of each route, its fallback, and the interface that it really uses. */
#include "node/runtime/peer_internal.h"
#include "paths/egress.h"

_Static_assert(sizeof(((tf_peer_route *)NULL)->interface) == IFNAMSIZ, "holds an interface name");
_Static_assert(TF_UPLINK_NAME_MAX == IFNAMSIZ, "holds an interface name");
_Static_assert(TF_EGRESS_MAX == TF_UPLINKS_MAX, "a scan fits the policy");
_Static_assert(TF_STREAM_BINDS_MAX == TF_UPLINKS_MAX, "a dial can use every uplink");
_Static_assert(TF_RESOLVE_UPLINKS_MAX == TF_UPLINKS_MAX, "a lookup can use every uplink");

static tf_route other_of(tf_route route)
{
    return route == TF_ROUTE_STREAM ? TF_ROUTE_DATAGRAM : TF_ROUTE_STREAM;
}

static bool has_two_binds(const tf_uri *uri)
{
    return uri->stream_bind[0] != '\0' && uri->datagram_bind[0] != '\0' &&
           strcmp(uri->stream_bind, uri->datagram_bind) != 0;
}

tf_err tf_peer_parse_binds(tf_peer *peer)
{
    const char *const texts[] = {
        [TF_ROUTE_STREAM] = peer->uri.stream_bind, [TF_ROUTE_DATAGRAM] = peer->uri.datagram_bind};
    tf_log_peer who = tf_node_log_peer(peer->node, &peer->uri.node);
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        if (tf_bind_parse(&peer->binds[i], tf_slice_str(texts[i])) != TF_OK) {
            return TF_ERR_USAGE;
        }
        if (tf_bind_is_missing(&peer->binds[i])) {
            TF_LOG(peer->node->config.log, TF_LOG_WARN, "interface_missing", &who,
                   tf_log_str("route", tf_route_name((tf_route)i)), tf_log_str("interface", texts[i]));
        }
    }
    char name[IFNAMSIZ];
    for (const char *list = peer->uri.uplinks; tf_egress_next_missing(&list, name);) {
        TF_LOG(peer->node->config.log, TF_LOG_WARN, "interface_missing", &who, tf_log_str("interface", name));
    }
    peer->listed.together = peer->options.routes != TF_ROUTES_BOTH;
    return TF_OK;
}

bool tf_peer_scan_uplinks(tf_peer *peer)
{
    tf_egress_set found;
    const char *names[TF_EGRESS_MAX] = {0};
    if (!tf_peer_has_list(peer) || !tf_egress_scan(&found, peer->uri.uplinks, peer->host.addresses, peer->host.count)) {
        return false;
    }
    for (size_t i = 0; i < found.count; i++) {
        names[i] = found.items[i].name;
    }
    return tf_uplinks_update(&peer->listed, tf_edge_now(), names, found.count);
}

static tf_routes live_routes(const tf_peer *peer)
{
    const tf_connection *c = peer->connection;
    return c != NULL && !c->failed && c->agreed.dialler ? tf_link_live_routes(c->link) : 0;
}

size_t tf_peer_plan_dial(tf_peer *peer)
{
    size_t order[TF_UPLINKS_MAX];
    if (!tf_peer_has_list(peer)) {
        peer->dial_binds[0] = peer->binds[TF_ROUTE_STREAM];
        peer->dial_binds[1] = peer->binds[TF_ROUTE_DATAGRAM];
        return peer->policy.returning || tf_peer_fallback(peer, TF_ROUTE_STREAM) == NULL ? 1 : 2;
    }
    size_t count =
        tf_uplinks_dial_order(&peer->listed, tf_edge_now(), live_routes(peer), peer->policy.returning, order);
    for (size_t i = 0; i < count; i++) {
        memcpy(peer->dial_binds[i].interface, peer->listed.list[order[i]].name, IFNAMSIZ);
    }
    return count;
}

void tf_peer_place_stream(tf_peer *peer, const tf_stream *stream)
{
    size_t index = tf_stream_bind_index(stream);
    if (tf_peer_has_list(peer)) {
        peer->binds[TF_ROUTE_STREAM] = peer->dial_binds[index];
        tf_uplinks_joined(&peer->listed, tf_edge_now(), peer->dial_binds[index].interface, peer->policy.returning);
    } else {
        peer->uplinks[TF_ROUTE_STREAM].fallback = index > 0;
    }
    tf_peer_note_uplink(peer, TF_ROUTE_STREAM, tf_stream_remote(stream));
}

tf_time tf_peer_improve_at(const tf_peer *peer, tf_route route)
{
    return tf_uplinks_improve_at(&peer->listed, live_routes(peer), route);
}

bool tf_peer_is_on_fallback(const tf_peer *peer, tf_route route)
{
    bool several = peer->listed.count > 1 || strchr(peer->uri.uplinks, ',') != NULL;
    if (several && !peer->listed.together && route == TF_ROUTE_STREAM) {
        return strcmp(peer->binds[TF_ROUTE_STREAM].interface, peer->binds[TF_ROUTE_DATAGRAM].interface) == 0;
    }
    return peer->uplinks[route].fallback;
}

const tf_bind *tf_peer_fallback(const tf_peer *peer, tf_route route)
{
    return has_two_binds(&peer->uri) && !peer->uri.strict_bind ? &peer->binds[other_of(route)] : NULL;
}

const tf_bind *tf_peer_bind(const tf_peer *peer, tf_route route)
{
    return &peer->binds[peer->uplinks[route].fallback ? other_of(route) : route];
}

bool tf_peer_binds_coincide(const tf_peer *peer)
{
    const tf_peer_uplink *uplinks = peer->uplinks;
    return has_two_binds(&peer->uri) && uplinks[0].fallback == uplinks[1].fallback && uplinks[0].interface[0] != '\0' &&
           strcmp(uplinks[0].interface, "lo") != 0 && strcmp(uplinks[0].interface, uplinks[1].interface) == 0;
}

void tf_peer_note_uplink(tf_peer *peer, tf_route route, const tf_address *to)
{
    tf_peer_uplink *uplink = &peer->uplinks[route];
    char interface[IFNAMSIZ] = "";
    tf_egress_find(tf_peer_bind(peer, route), to, interface);
    if (strcmp(interface, uplink->interface) == 0) {
        return;
    }
    memcpy(uplink->interface, interface, IFNAMSIZ);
    tf_log *log = peer->node->config.log;
    tf_log_peer who = tf_node_log_peer(peer->node, &peer->uri.node);
    bool fallback = tf_peer_is_on_fallback(peer, route);
    TF_LOG(log, fallback ? TF_LOG_WARN : TF_LOG_INFO, "uplink", &who, tf_log_str("route", tf_route_name(route)),
           tf_log_str("interface", interface), tf_log_bool("fallback", fallback));
    if (tf_peer_binds_coincide(peer)) {
        TF_LOG(log, TF_LOG_WARN, "binds_share_interface", &who, tf_log_str("interface", interface));
    }
}
