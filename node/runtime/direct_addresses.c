#include "node/runtime/direct_addresses.h"

#include "node/runtime/acceptor.h"
#include "node/runtime/connection.h"
#include "node/runtime/peer_internal.h"
#include "node/runtime/public_address.h"
#include "node/runtime/sockets.h"

#define PUBLIC_MAX 2u /* one address of each family */

/* -- which interfaces may be used ---------------------------------------------------------------------------------- */

void tf_direct_find_interface(const tf_datagram *socket, const tf_datagram_path *path, char out[IFNAMSIZ])
{
    tf_bind bind = *tf_datagram_bind(socket);
    if (tf_address_is_set(&path->local)) {
        bind.address = path->local;
    }
    tf_egress_find(&bind, &path->peer, out);
}

/* The first leg of the connection under a circuit. NULL: there is none. */
static const tf_leg *relay_legs(const tf_leg *leg)
{
    return leg->via != NULL && leg->via->connection != NULL ? leg->via->connection->legs : NULL;
}

bool tf_direct_is_relay_interface(const tf_connection *c, const char *interface)
{
    bool found = false;
    for (const tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        for (const tf_leg *below = relay_legs(leg); below != NULL; below = below->next) {
            found = found || strcmp(tf_dialler_interface(below, TF_ROUTE_STREAM), interface) == 0;
        }
    }
    return found;
}

/* The name "" stands for a socket that may leave by any interface. */
static bool is_listed(const tf_target *uri, const char *interface)
{
    if (uri->uplinks[0] == '\0') {
        return uri->datagram_bind[0] == '\0' || strcmp(uri->datagram_bind, interface) == 0;
    }
    return interface[0] != '\0' && (strcmp(uri->uplinks, "auto") == 0 || tf_egress_matches(uri->uplinks, interface));
}

static bool may_be_metered(const tf_target *uri, const char *interface)
{
    return interface[0] == '\0' ? uri->metered[0] != '\0' : tf_egress_matches(uri->metered, interface);
}

static bool is_metered(const tf_connection *c, const char *interface)
{
    bool metered = c->peer != NULL && may_be_metered(&c->peer->uri, interface);
    for (const tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        metered = metered || (leg->via != NULL && may_be_metered(&leg->via->uri, interface));
    }
    return metered;
}

/* One relay's URI must allow datagrams on the interface, and so must the member's. None may call it metered. */
static bool is_permitted(const tf_connection *c, const char *interface)
{
    bool listed = false;
    for (const tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        bool has_datagrams = relay_legs(leg) != NULL && relay_legs(leg)->keyring != NULL;
        listed = listed || (has_datagrams && is_listed(&leg->via->uri, interface));
    }
    return listed && (c->peer == NULL || is_listed(&c->peer->uri, interface)) && !is_metered(c, interface);
}

/* At an end with two uplinks, a second direct route must not share the uplink of the first. */
static bool is_taken(const tf_leg *leg, const char *interface)
{
    if (relay_legs(leg) == NULL || !leg->via->connection->carrier.spans) {
        return false;
    }
    for (const tf_leg *other = leg->connection->legs; other != NULL; other = other->next) {
        char used[IFNAMSIZ];
        const tf_datagram_path path = tf_leg_path(other);
        if (other == leg || other->socket == NULL || !tf_leg_has_live_datagrams(other)) {
            continue;
        }
        tf_direct_find_interface(other->socket, &path, used);
        if (strcmp(used, interface) == 0) {
            return true;
        }
    }
    return false;
}

/* Such a socket was bound as its relay's URI demands. */
static bool is_unmetered_relay_socket(const tf_connection *c, const tf_datagram *socket)
{
    bool found = false;
    for (const tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        for (const tf_leg *below = relay_legs(leg); below != NULL; below = below->next) {
            found = found || (below->socket == socket && !below->offer.metered);
        }
    }
    return found;
}

bool tf_direct_is_allowed(const tf_leg *leg, const tf_datagram *socket, const tf_datagram_path *path)
{
    char interface[IFNAMSIZ];
    tf_direct_find_interface(socket, path, interface);
    bool permitted = is_unmetered_relay_socket(leg->connection, socket) || is_permitted(leg->connection, interface);
    return permitted && !is_taken(leg, interface);
}

bool tf_direct_is_metered(const tf_connection *c, const tf_datagram *socket, const tf_datagram_path *path)
{
    char interface[IFNAMSIZ];
    if (!is_metered(c, "") || is_unmetered_relay_socket(c, socket)) {
        return false;
    }
    tf_direct_find_interface(socket, path, interface);
    return is_metered(c, interface);
}

/* -- gathering ----------------------------------------------------------------------------------------------------- */

static bool can_be_base(const tf_leg *leg, const tf_leg *base)
{
    const tf_connection *c = leg->connection;
    if (base->socket == NULL || base->offer.metered || tf_link_live_routes(base->link) != TF_ROUTES_BOTH) {
        return false;
    }
    if (!is_unmetered_relay_socket(c, base->socket) && !is_permitted(c, tf_datagram_bind(base->socket)->interface)) {
        return false;
    }
    return !is_taken(leg, tf_dialler_interface(base, TF_ROUTE_DATAGRAM));
}

/* The best leg to a relay that has observed its socket. NULL: there is none of this family. */
static const tf_leg *base_of(const tf_leg *leg, int family)
{
    const tf_leg *best = NULL;
    for (const tf_peer *peer = tf_peers_first(leg->connection->node); peer != NULL; peer = peer->next) {
        for (unsigned i = 0; peer->connection != NULL && peer->connection->agreed.dialler && i < TF_LEGS_MAX; i++) {
            const tf_leg *base = tf_leg_find(peer->connection, i);
            bool fits = base != NULL && base->direct.observed.u.any.sa_family == family && can_be_base(leg, base);
            if (fits && (best == NULL || base->offer.rank <= best->offer.rank)) {
                best = base;
            }
        }
    }
    return best;
}

bool tf_own_addresses_are_observed(const tf_leg *leg)
{
    return base_of(leg, AF_INET) != NULL || base_of(leg, AF_INET6) != NULL;
}

/* An address that is known already only gains its network. */
static void add(tf_own_addresses *own, const tf_own_address *item)
{
    for (size_t i = 0; i < own->count; i++) {
        if (tf_address_eq(&own->items[i].address, &item->address)) {
            own->items[i].network = item->network;
            return;
        }
    }
    if (own->count < TF_OWN_ADDRESSES_MAX) {
        own->items[own->count++] = *item;
    }
}

static void add_base(tf_own_addresses *own, const tf_leg *base)
{
    if (base == NULL) {
        return;
    }
    tf_own_address item = {.address = base->direct.observed,
                           .socket = base->socket,
                           .is_global = true,
                           .is_by_loopback = tf_address_is_loopback(&base->to)};
    add(own, &item);
    item.address = *tf_stream_local(base->stream);
    item.is_global = false;
    tf_address_set_port(&item.address, tf_address_port(tf_datagram_local(base->socket)));
    add(own, &item);
}

/* Only one counts as global, so that an offer always has a place for a local address. */
static void add_public(tf_own_addresses *own, const tf_node *node)
{
    const tf_address *v4 = tf_public_address_get(node, AF_INET);
    const tf_address *v6 = tf_public_address_get(node, AF_INET6);
    if (v4 != NULL) {
        add(own, &(tf_own_address){.address = *v4, .is_global = true});
    }
    if (v6 != NULL) {
        add(own, &(tf_own_address){.address = *v6, .is_global = v4 == NULL});
    }
}

static tf_bind bind_for(const tf_connection *c, const tf_local_address *local)
{
    tf_bind bind = {.interface = ""};
    if (!is_permitted(c, "")) {
        memcpy(bind.interface, local->interface, IFNAMSIZ);
    }
    return bind;
}

/* Prefers a socket that the list has already. NULL: none can be opened. */
static tf_datagram *socket_for(const tf_own_addresses *own, tf_node *node, int family, const tf_bind *bind)
{
    for (size_t i = 0; i < own->count; i++) {
        tf_datagram *socket = own->items[i].socket;
        if (socket == NULL || tf_datagram_local(socket)->u.any.sa_family != family) {
            continue;
        }
        const tf_bind *bound = tf_datagram_bind(socket);
        if (!tf_address_is_set(&bound->address) && strcmp(bound->interface, bind->interface) == 0) {
            return socket;
        }
    }
    return tf_sockets_share(node, family, bind);
}

static const tf_own_address *find_sender(const tf_own_addresses *own, int family, bool is_global)
{
    for (size_t i = 0; i < own->count; i++) {
        const tf_own_address *item = &own->items[i];
        if (item->socket != NULL && item->address.u.any.sa_family == family && item->is_global == is_global) {
            return item;
        }
    }
    return NULL;
}

static void add_local(tf_own_addresses *own, const tf_leg *leg, const tf_local_address *local)
{
    const tf_connection *c = leg->connection;
    const int family = local->address.u.any.sa_family;
    /* A VPN may run over a metered uplink, or over this very session. */
    bool may_be_vpn = local->is_point_to_point && !tf_direct_is_relay_interface(c, local->interface);
    if (may_be_vpn || !is_permitted(c, local->interface) || is_taken(leg, local->interface)) {
        return;
    }
    const tf_bind bind = bind_for(c, local);
    tf_own_address item = {.address = local->address, .network = *local};
    item.socket = socket_for(own, c->node, family, &bind);
    if (item.socket == NULL) {
        return;
    }
    tf_address_set_port(&item.address, tf_address_port(tf_datagram_local(item.socket)));
    /* IPv6 needs no NAT. An IPv4 address that nobody has observed can still probe a public one. */
    item.is_global = find_sender(own, family, true) == NULL && tf_egress_is_default_source(&bind, &local->address);
    add(own, &item);
}

/* A relay on loopback may be the near end of a tunnel, which the session is not meant to bypass. */
static bool has_remote_relay(const tf_connection *c)
{
    bool found = false;
    for (const tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        for (const tf_leg *below = relay_legs(leg); below != NULL; below = below->next) {
            found = found || (below->has_to && !tf_address_is_loopback(&below->to));
        }
    }
    return found;
}

/* The networks of containers must not crowd out the address by which each family reaches the internet. */
static void move_default_sources_first(const tf_connection *c, tf_local_address *locals, size_t count)
{
    for (size_t i = 0, moved = 0; i < count; i++) {
        const tf_local_address local = locals[i];
        const tf_bind bind = bind_for(c, &local);
        if (tf_egress_is_default_source(&bind, &local.address)) {
            memmove(&locals[moved + 1], &locals[moved], (i - moved) * sizeof(local));
            locals[moved++] = local;
        }
    }
}

void tf_own_addresses_gather(tf_own_addresses *out, const tf_leg *leg)
{
    const tf_connection *c = leg->connection;
    tf_local_address locals[TF_LOCAL_ADDRESSES_MAX];
    out->count = 0;
    add_base(out, base_of(leg, AF_INET));
    add_base(out, base_of(leg, AF_INET6));
    size_t count = has_remote_relay(c) ? tf_egress_list_addresses(locals) : 0;
    if (out->count + count > TF_OWN_ADDRESSES_MAX - PUBLIC_MAX) {
        move_default_sources_first(c, locals, count);
    }
    for (size_t i = 0; i < count && out->count < TF_OWN_ADDRESSES_MAX - PUBLIC_MAX; i++) {
        add_local(out, leg, &locals[i]);
    }
    /* Without another address, no interface is allowed to answer at the public one. */
    if (out->count > 0 && tf_acceptor_address(c->node) != NULL) {
        add_public(out, c->node);
    }
}

/* -- choosing ------------------------------------------------------------------------------------------------------ */

static const tf_own_address *find_neighbor(const tf_own_addresses *own, const tf_address *peer)
{
    for (size_t i = 0; i < own->count; i++) {
        if (tf_egress_is_neighbor(&own->items[i].network, peer)) {
            return &own->items[i];
        }
    }
    return NULL;
}

/* False: the offer has no room for it. */
static bool include(tf_address_offer *offer, const tf_address *address)
{
    if (tf_address_is_among(address, offer->items, offer->count)) {
        return true;
    }
    if (offer->count == TF_ADDRESSES_MAX) {
        return false;
    }
    offer->items[offer->count++] = *address;
    return true;
}

bool tf_own_addresses_choose(const tf_own_addresses *own, const tf_address_offer *peer, size_t *turn,
                             tf_address_offer *out)
{
    tf_address_offer chosen = {.count = 0};
    for (size_t i = 0; i < own->count; i++) {
        if (own->items[i].is_global) {
            (void)include(&chosen, &own->items[i].address);
        }
    }
    for (size_t i = 0; i < peer->count; i++) {
        const tf_own_address *neighbor = find_neighbor(own, &peer->items[i]);
        if (neighbor != NULL) {
            (void)include(&chosen, &neighbor->address);
        }
    }
    for (size_t i = 0; i < own->count && include(&chosen, &own->items[*turn % own->count].address); i++) {
        ++*turn;
    }
    /* The peer probes in order and takes the first answer, so the local addresses go first. */
    for (out->count = 0; chosen.count > 0;) {
        out->items[out->count++] = chosen.items[--chosen.count];
    }
    return *turn < own->count;
}

const tf_own_address *tf_own_addresses_facing(const tf_own_addresses *own, const tf_address *to)
{
    const tf_own_address *from = find_neighbor(own, to);
    from = from != NULL ? from : find_sender(own, to->u.any.sa_family, true);
    from = from != NULL ? from : find_sender(own, to->u.any.sa_family, false);
    return from != NULL && (from->is_by_loopback || !tf_address_is_loopback(to)) ? from : NULL;
}
