#include "node/runtime/binding.h"

#include <stdio.h>

#include "node/runtime/network.h"
#include "node/runtime/peer_internal.h"
#include "node/runtime/vias.h"
#include "node/sys/target.h"

static_assert(sizeof(((tf_peer_route *)NULL)->interface) == IFNAMSIZ, "holds an interface name");
static_assert(TF_UPLINK_NAME_MAX == IFNAMSIZ, "holds an interface name");
static_assert(TF_EGRESS_MAX == TF_UPLINKS_MAX, "a scan fits the policy");
static_assert(TF_STREAM_BINDS_MAX == TF_UPLINKS_MAX, "a dial can use every uplink");
static_assert(TF_RESOLVE_UPLINKS_MAX == TF_UPLINKS_MAX, "a lookup can use every uplink");

static tf_route other_of(tf_route route)
{
    return route == TF_ROUTE_STREAM ? TF_ROUTE_DATAGRAM : TF_ROUTE_STREAM;
}

static bool has_two_binds(const tf_target *uri)
{
    return uri->stream_bind[0] != '\0' && uri->datagram_bind[0] != '\0' &&
           strcmp(uri->stream_bind, uri->datagram_bind) != 0;
}

tf_err tf_binding_init(tf_binding *b, const tf_peer *peer, unsigned leg)
{
    *b = (tf_binding){.peer = peer, .is_via = tf_vias_is_leg(peer->vias, leg)};
    if (leg > 0) {
        return TF_OK;
    }
    const char *const texts[] = {[TF_ROUTE_STREAM] = peer->uri.stream_bind,
                                 [TF_ROUTE_DATAGRAM] = peer->uri.datagram_bind};
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        if (tf_bind_parse(&b->binds[i], tf_slice_str(texts[i])) != TF_OK) {
            return TF_ERR_USAGE;
        }
        if (tf_bind_is_missing(&b->binds[i])) {
            TF_LOG_PEER(peer, TF_LOG_WARN, "interface_missing", tf_log_str("route", tf_route_name((tf_route)i)),
                        tf_log_str("interface", texts[i]));
        }
    }
    char name[IFNAMSIZ];
    for (const char *list = peer->uri.uplinks; tf_egress_next_missing(&list, name);) {
        TF_LOG_PEER(peer, TF_LOG_WARN, "interface_missing", tf_log_str("interface", name));
    }
    const char *warning = tf_target_link_warning(&peer->uri);
    if (warning != NULL) {
        TF_LOG_PEER(peer, TF_LOG_WARN, "option_ignored", tf_log_str("reason", warning));
    }
    b->listed.together = peer->options.routes != TF_ROUTES_BOTH;
    return TF_OK;
}

bool tf_binding_is_costly(const tf_binding *b)
{
    return b->listed.count > 0 && tf_egress_matches(b->peer->uri.metered, b->listed.list[0].name) &&
           tf_peer_is_online(b->peer);
}

bool tf_binding_scan(const tf_host *host, tf_egress_set *found, const char *names[TF_EGRESS_MAX])
{
    const tf_target *uri = &host->peer->uri;
    bool scanned = tf_egress_scan(found, uri->uplinks, host->addresses, host->count);
    for (int metered = 0; metered <= 1; metered++) {
        for (size_t i = 0; i < found->count; i++) {
            if (tf_egress_matches(uri->metered, found->items[i].name) == metered) {
                *names++ = found->items[i].name;
            }
        }
    }
    return scanned;
}

size_t tf_binding_plan_other(const tf_binding *b, const tf_host *host, tf_bind out[TF_UPLINKS_MAX])
{
    tf_egress_set found = {0};
    const char *names[TF_EGRESS_MAX] = {0};
    if (!tf_peer_has_list(b->peer)) {
        out[0] = b->binds[TF_ROUTE_STREAM];
        out[1] = b->binds[TF_ROUTE_DATAGRAM];
        return tf_binding_has_fallback(b) ? 2 : 1;
    }
    (void)tf_binding_scan(host, &found, names);
    for (size_t i = 0; i < found.count; i++) {
        memcpy(out[i].interface, names[i], IFNAMSIZ);
    }
    return found.count;
}

size_t tf_binding_plan(tf_binding *b, tf_routes live, bool returning)
{
    size_t order[TF_UPLINKS_MAX];
    if (!tf_peer_has_list(b->peer)) {
        size_t count = tf_binding_plan_other(b, NULL, b->planned);
        return returning ? 1 : count;
    }
    size_t count = tf_uplinks_dial_order(&b->listed, tf_edge_now(), live, returning, order);
    for (size_t i = 0; i < count; i++) {
        memcpy(b->planned[i].interface, b->listed.list[order[i]].name, IFNAMSIZ);
    }
    return count;
}

void tf_binding_adopt_plan(tf_binding *b, const tf_bind planned[TF_UPLINKS_MAX])
{
    memcpy(b->planned, planned, sizeof(b->planned));
}

/* Without another uplink, the socket must still not be unbound. */
void tf_binding_move_datagram(tf_binding *b, bool fresh)
{
    tf_uplinks_move_datagram(&b->listed, tf_edge_now(), fresh);
    size_t at = tf_uplinks_of(&b->listed, TF_ROUTE_DATAGRAM);
    const char *name = at < b->listed.count ? b->listed.list[at].name : b->binds[TF_ROUTE_STREAM].interface;
    memcpy(b->binds[TF_ROUTE_DATAGRAM].interface, name, IFNAMSIZ);
}

void tf_binding_set_datagram_fallback(tf_binding *b, bool fallback)
{
    b->fallback[TF_ROUTE_DATAGRAM] = fallback;
}

void tf_binding_place_stream(tf_binding *b, const tf_stream *stream, bool returning)
{
    size_t index = tf_stream_bind_index(stream);
    if (tf_peer_has_list(b->peer)) {
        b->binds[TF_ROUTE_STREAM] = b->planned[index];
        tf_uplinks_joined(&b->listed, tf_edge_now(), b->planned[index].interface, returning);
    } else {
        b->fallback[TF_ROUTE_STREAM] = index > 0 && !tf_stream_is_udp(stream);
    }
    tf_binding_note(b, TF_ROUTE_STREAM, tf_stream_remote(stream));
}

bool tf_binding_is_on_fallback(const tf_binding *b, tf_route route)
{
    bool several = !b->is_via && (b->listed.count > 1 || strchr(b->peer->uri.uplinks, ',') != NULL);
    if (several && !b->listed.together && !b->listed.paired && route == TF_ROUTE_STREAM) {
        return strcmp(b->binds[TF_ROUTE_STREAM].interface, b->binds[TF_ROUTE_DATAGRAM].interface) == 0;
    }
    return b->fallback[route];
}

bool tf_binding_has_fallback(const tf_binding *b)
{
    return has_two_binds(&b->peer->uri) && !b->peer->uri.strict_bind;
}

const tf_bind *tf_binding_get(const tf_binding *b, tf_route route)
{
    return &b->binds[b->fallback[route] ? other_of(route) : route];
}

bool tf_binding_coincides(const tf_binding *b)
{
    return has_two_binds(&b->peer->uri) && b->fallback[0] == b->fallback[1] && b->interfaces[0][0] != '\0' &&
           strcmp(b->interfaces[0], "lo") != 0 && strcmp(b->interfaces[0], b->interfaces[1]) == 0;
}

/* A host name for datagrams is not resolved yet. It is assumed to have the stream's route. */
bool tf_binding_is_shared(const tf_binding *b, const tf_stream *stream)
{
    const tf_target *uri = &b->peer->uri;
    if (b->is_via || strcmp(uri->stream_bind, uri->datagram_bind) != 0) {
        return false;
    }
    const tf_bind *bind = &b->planned[tf_stream_bind_index(stream)];
    char of_stream[IFNAMSIZ] = "";
    char of_datagrams[IFNAMSIZ] = "";
    tf_address literal;
    bool has_literal = uri->has_datagram && tf_endpoint_literal(&uri->datagram, &literal) == TF_OK;
    tf_egress_find(bind, tf_stream_remote(stream), of_stream);
    tf_egress_find(bind, has_literal ? &literal : tf_stream_remote(stream), of_datagrams);
    bool is_uplink = of_stream[0] != '\0' && strcmp(of_stream, "lo") != 0; /* a local tunnel may lead anywhere */
    return is_uplink && strcmp(of_stream, of_datagrams) == 0;
}

void tf_binding_note(tf_binding *b, tf_route route, const tf_address *to)
{
    char interface[IFNAMSIZ] = "";
    tf_egress_find(tf_binding_get(b, route), to, interface);
    if (strcmp(interface, b->interfaces[route]) == 0) {
        return;
    }
    memcpy(b->interfaces[route], interface, IFNAMSIZ);
    bool fallback = tf_binding_is_on_fallback(b, route);
    TF_LOG_PEER(b->peer, fallback ? TF_LOG_WARN : TF_LOG_INFO, "uplink", tf_log_str("route", tf_route_name(route)),
                tf_log_str("interface", interface), tf_log_bool("fallback", fallback));
    if (tf_binding_coincides(b)) {
        TF_LOG_PEER(b->peer, TF_LOG_WARN, "binds_share_interface", tf_log_str("interface", interface));
    }
}

tf_egress_set tf_network_faulty_uplinks(const tf_target *uri, tf_uplink_fault *fault, const tf_address *to,
                                        size_t count)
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
        if (fault(set.items[i].name, to, count)) {
            set.items[kept++] = set.items[i];
        }
    }
    set.count = kept;
    return set;
}
