/* The uplinks of a dialled peer: the binding of each route, its fallback, and the interface that it really uses. */
#include "node/runtime/peer_internal.h"
#include "paths/egress.h"

_Static_assert(sizeof(((tf_peer_route *)NULL)->interface) == IFNAMSIZ, "holds an interface name");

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
    return TF_OK;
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
    TF_LOG(log, uplink->fallback ? TF_LOG_WARN : TF_LOG_INFO, "uplink", &who, tf_log_str("route", tf_route_name(route)),
           tf_log_str("interface", interface), tf_log_bool("fallback", uplink->fallback));
    if (tf_peer_binds_coincide(peer)) {
        TF_LOG(log, TF_LOG_WARN, "binds_share_interface", &who, tf_log_str("interface", interface));
    }
}
