/* The uplinks of a dialled peer: the binding of each route, its fallback, and the interface that it really uses. */
#include "node/runtime/peer_internal.h"
#include "node/sys/uri_dial.h"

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
        if (tf_bind_parse(&peer->diallers[0].binds[i], tf_slice_str(texts[i])) != TF_OK) {
            return TF_ERR_USAGE;
        }
        if (tf_bind_is_missing(&peer->diallers[0].binds[i])) {
            TF_LOG(peer->node->config.log, TF_LOG_WARN, "interface_missing", &who,
                   tf_log_str("route", tf_route_name((tf_route)i)), tf_log_str("interface", texts[i]));
        }
    }
    char name[IFNAMSIZ];
    for (const char *list = peer->uri.uplinks; tf_egress_next_missing(&list, name);) {
        TF_LOG(peer->node->config.log, TF_LOG_WARN, "interface_missing", &who, tf_log_str("interface", name));
    }
    const char *warning = tf_uri_link_warning(&peer->uri);
    if (warning != NULL) {
        TF_LOG(peer->node->config.log, TF_LOG_WARN, "option_ignored", &who, tf_log_str("reason", warning));
    }
    peer->diallers[0].listed.together = peer->options.routes != TF_ROUTES_BOTH;
    return TF_OK;
}

void tf_peer_rate_uplink(const tf_peer *peer, const char *interface, tf_leg_offer *out)
{
    out->metered = tf_egress_matches(peer->uri.metered, interface);
    for (size_t i = 0; i < peer->found.count; i++) {
        out->rank = strcmp(peer->found.items[i].name, interface) == 0 ? peer->found.items[i].rank : out->rank;
    }
}

bool tf_dialler_is_costly(const tf_dialler *d)
{
    return d->listed.count > 0 && tf_egress_matches(d->peer->uri.metered, d->listed.list[0].name) &&
           tf_peer_is_online(d->peer);
}

/* Closes the sockets of a leg that has lost its uplink, and tells the peer if the uplink's rank has changed. */
static void follow_uplink(tf_dialler *d)
{
    tf_leg_offer offer = d->leg->offer;
    tf_peer_rate_uplink(d->peer, d->binds[TF_ROUTE_STREAM].interface, &offer);
    if (d->listed.count == 0) {
        tf_dialler_close_socket(d);
        tf_link_datagram_down(d->leg->link, tf_edge_now());
        tf_leg_close_stream(d->leg);
    } else if (offer.rank != d->leg->offer.rank) {
        tf_dialler_new_generation(d, "network_changed");
    }
    if (d->leg->stream == NULL && tf_uplinks_of(&d->listed, TF_ROUTE_STREAM) == d->listed.count) {
        (void)tf_dial_renew(&d->policy, tf_edge_now()); /* its next uplink needs keys, even if it passes no TCP */
    }
}

static unsigned share_uplinks(tf_peer *peer, const char *const *names)
{
    tf_uplinks *lists[TF_LEGS_MAX];
    for (size_t i = 0; i < TF_LEGS_MAX; i++) {
        lists[i] = &peer->diallers[i].listed;
    }
    unsigned gained = tf_uplinks_share(lists, tf_edge_now(), names, peer->found.count);
    for (size_t i = 0; i < TF_LEGS_MAX; i++) {
        if (peer->diallers[i].leg != NULL) {
            follow_uplink(&peer->diallers[i]);
        }
        if ((gained >> i & 1u) != 0) {
            tf_dialler_hurry(&peer->diallers[i], NULL);
        }
    }
    return gained;
}

unsigned tf_peer_scan_uplinks(tf_peer *peer)
{
    tf_egress_set *found = &peer->found;
    const char *names[TF_EGRESS_MAX] = {0};
    size_t count = 0;
    if (!tf_peer_has_list(peer) || !tf_egress_scan(found, peer->uri.uplinks, peer->host.addresses, peer->host.count)) {
        return 0;
    }
    for (int metered = 0; metered <= 1; metered++) {
        for (size_t i = 0; i < found->count; i++) {
            if (tf_egress_matches(peer->uri.metered, found->items[i].name) == metered) {
                names[count++] = found->items[i].name;
            }
        }
    }
    if (peer->shares) {
        return share_uplinks(peer, names);
    }
    tf_uplinks *listed = &peer->diallers[0].listed;
    listed->paired = peer->uri.metered[0] != '\0'; /* a peer without legs sends by both routes */
    return tf_uplinks_update(listed, tf_edge_now(), names, count) ? 1 : 0;
}

static tf_routes live_routes(const tf_dialler *d)
{
    return d->leg != NULL && !d->leg->connection->failed ? tf_link_live_routes(d->leg->link) : 0;
}

size_t tf_dialler_plan_dial(tf_dialler *d)
{
    size_t order[TF_UPLINKS_MAX];
    if (!tf_peer_has_list(d->peer)) {
        d->dial_binds[0] = d->binds[TF_ROUTE_STREAM];
        d->dial_binds[1] = d->binds[TF_ROUTE_DATAGRAM];
        return d->policy.returning || tf_dialler_fallback(d, TF_ROUTE_STREAM) == NULL ? 1 : 2;
    }
    size_t count = tf_uplinks_dial_order(&d->listed, tf_edge_now(), live_routes(d), d->policy.returning, order);
    for (size_t i = 0; i < count; i++) {
        memcpy(d->dial_binds[i].interface, d->listed.list[order[i]].name, IFNAMSIZ);
    }
    return count;
}

/* The preferred leg among those whose stream is up; NULL: there is none. */
static const tf_dialler *find_lender(const tf_peer *peer)
{
    const tf_dialler *best = NULL;
    for (const tf_dialler *d = peer->diallers; d < peer->diallers + peer->dialler_count; d++) {
        if (live_routes(d) == 0 || tf_link_verdict(d->leg->link, TF_ROUTE_STREAM) != TF_VERDICT_UP) {
            continue;
        }
        const tf_leg_offer *offer = &d->leg->offer;
        if (best == NULL ||
            (offer->metered != best->leg->offer.metered ? !offer->metered : offer->rank < best->leg->offer.rank)) {
            best = d;
        }
    }
    return best;
}

void tf_peer_lend_uplink(tf_peer *peer)
{
    const tf_dialler *lender = peer->shares ? find_lender(peer) : NULL;
    if (lender == NULL || (peer->connection->agreed.routes & TF_ROUTES_DATAGRAM) == 0) {
        return;
    }
    for (tf_dialler *d = peer->diallers; d < peer->diallers + peer->dialler_count; d++) {
        bool needs_keys = d->leg == NULL || (d->policy.renewing && (live_routes(d) & TF_ROUTES_STREAM) == 0);
        if (needs_keys && d->dial != NULL && d->listed.count > 0) {
            tf_stream_add_last_resort(d->dial, &lender->binds[TF_ROUTE_STREAM]);
        }
    }
}

void tf_dialler_place_stream(tf_dialler *d, const tf_stream *stream)
{
    size_t index = tf_stream_bind_index(stream);
    if (tf_peer_has_list(d->peer)) {
        d->binds[TF_ROUTE_STREAM] = d->dial_binds[index];
        tf_uplinks_joined(&d->listed, tf_edge_now(), d->dial_binds[index].interface, d->policy.returning);
    } else {
        d->uplinks[TF_ROUTE_STREAM].fallback = index > 0;
    }
    tf_dialler_note_uplink(d, TF_ROUTE_STREAM, tf_stream_remote(stream));
}

tf_time tf_dialler_improve_at(const tf_dialler *d, tf_route route)
{
    return tf_uplinks_improve_at(&d->listed, live_routes(d), route);
}

bool tf_dialler_is_on_fallback(const tf_dialler *d, tf_route route)
{
    bool several = !tf_dialler_is_via(d) && (d->listed.count > 1 || strchr(d->peer->uri.uplinks, ',') != NULL);
    if (several && !d->listed.together && !d->listed.paired && route == TF_ROUTE_STREAM) {
        return strcmp(d->binds[TF_ROUTE_STREAM].interface, d->binds[TF_ROUTE_DATAGRAM].interface) == 0;
    }
    return d->uplinks[route].fallback;
}

const tf_bind *tf_dialler_fallback(const tf_dialler *d, tf_route route)
{
    return has_two_binds(&d->peer->uri) && !d->peer->uri.strict_bind ? &d->binds[other_of(route)] : NULL;
}

const tf_bind *tf_dialler_bind(const tf_dialler *d, tf_route route)
{
    return &d->binds[d->uplinks[route].fallback ? other_of(route) : route];
}

bool tf_dialler_binds_coincide(const tf_dialler *d)
{
    const tf_peer_uplink *uplinks = d->uplinks;
    return has_two_binds(&d->peer->uri) && uplinks[0].fallback == uplinks[1].fallback &&
           uplinks[0].interface[0] != '\0' && strcmp(uplinks[0].interface, "lo") != 0 &&
           strcmp(uplinks[0].interface, uplinks[1].interface) == 0;
}

void tf_dialler_note_uplink(tf_dialler *d, tf_route route, const tf_address *to)
{
    tf_peer_uplink *uplink = &d->uplinks[route];
    char interface[IFNAMSIZ] = "";
    tf_egress_find(tf_dialler_bind(d, route), to, interface);
    if (strcmp(interface, uplink->interface) == 0) {
        return;
    }
    memcpy(uplink->interface, interface, IFNAMSIZ);
    tf_log *log = d->peer->node->config.log;
    tf_log_peer who = tf_node_log_peer(d->peer->node, &d->peer->uri.node);
    bool fallback = tf_dialler_is_on_fallback(d, route);
    TF_LOG(log, fallback ? TF_LOG_WARN : TF_LOG_INFO, "uplink", &who, tf_log_str("route", tf_route_name(route)),
           tf_log_str("interface", interface), tf_log_bool("fallback", fallback));
    if (tf_dialler_binds_coincide(d)) {
        TF_LOG(log, TF_LOG_WARN, "binds_share_interface", &who, tf_log_str("interface", interface));
    }
}
