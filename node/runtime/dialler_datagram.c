/* The datagram route to a peer that we dial: which of its addresses, by which socket of ours. A route that stays down gets
 * another socket (a NAT may have forgotten the old one) and the next address, and now and then a new generation (the peer
 * may have forgotten its keys, or be elsewhere), again and again with back-off while the session lives. */
#include <stdio.h>

#include "node/runtime/peer_internal.h"

#define REOPEN_METERED (900 * TF_SECOND)

/* -- the socket ---------------------------------------------------------------------------------------------------- */

/* It is ours to open it: we have dialled, both have agreed to have one, and the leg still has an uplink. */
static bool is_ours(const tf_dialler *d)
{
    return d->leg != NULL && d->leg->via == NULL && !d->leg->connection->failed && d->leg->keyring != NULL &&
           (!d->peer->shares || d->listed.count > 0);
}

void tf_dialler_close_socket(tf_dialler *d)
{
    tf_sockets_release(d->peer->node, d->socket);
    d->socket = NULL;
}

/* False: it cannot be had now, and the old one, if any, stays. */
static bool open_socket(tf_dialler *d, int family)
{
    tf_datagram *socket = NULL;
    unsigned interface = tf_os->if_nametoindex(tf_dialler_bind(d, TF_ROUTE_DATAGRAM)->interface);
    int fd = tf_datagram_socket(family, tf_dialler_bind(d, TF_ROUTE_DATAGRAM));
    if (fd < 0 || tf_sockets_open(d->peer->node, fd, &socket) != TF_OK) {
        return false;
    }
    tf_dialler_close_socket(d);
    d->socket = socket;
    d->socket_family = family;
    d->socket_interface = interface;
    return true;
}

/* The first address, from the one at datagram_at on, for which there is a socket. */
static void use_address(tf_dialler *d)
{
    tf_log_peer who = tf_node_log_peer(d->peer->node, &d->peer->uri.node);
    d->reopened_at = tf_edge_now();
    for (size_t tried = 0; tried < d->datagram_count; tried++) {
        const tf_address *to = &d->datagram_addresses[d->datagram_at];
        if (open_socket(d, to->u.any.sa_family)) {
            TF_LOG(d->peer->node->config.log, TF_LOG_INFO, "datagram_socket", &who, tf_log_address("to", to),
                   tf_log_address("from", tf_datagram_local(d->socket)), tf_log_uint("reopened", d->reopens));
            tf_dialler_note_uplink(d, TF_ROUTE_DATAGRAM, to);
            tf_leg_set_datagram(d->leg, d->socket, to, NULL);
            tf_link_probe_leg(d->leg->link, tf_edge_now());
            tf_hub_touch(d->peer->node->rpc, d->peer->connection->conn);
            return;
        }
        TF_LOG(d->peer->node->config.log, TF_LOG_WARN, "datagram_socket_failed", &who, tf_log_address("to", to));
        d->datagram_at = (d->datagram_at + 1) % d->datagram_count;
    }
}

/* -- the addresses ------------------------------------------------------------------------------------------------- */

/* 0: the address to which the stream goes; 1: its host; 2: its family, which has a way there; 3: any other. */
static int rank_of(const tf_dialler *d, const tf_address *address)
{
    const tf_stream *stream = d->leg->stream;
    if (stream != NULL && tf_address_same_host(address, tf_stream_remote(stream))) {
        return tf_address_eq(address, tf_stream_remote(stream)) ? 0 : 1;
    }
    return stream != NULL && address->u.any.sa_family == tf_stream_remote(stream)->u.any.sa_family ? 2 : 3;
}

static bool are_known(const tf_dialler *d, const tf_address *addresses, size_t count)
{
    bool same = count == d->datagram_count;
    for (size_t i = 0; same && i < count; i++) {
        same = tf_address_eq(&addresses[i], &d->datagram_addresses[i]);
    }
    return same;
}

/* The best one, or the one after that which was tried last. */
static void take_addresses(tf_dialler *d, const tf_address *found, size_t count)
{
    tf_address sorted[TF_RESOLVE_ADDRESSES_MAX];
    size_t n = 0;
    for (int rank = 0; rank <= 3; rank++) {
        for (size_t i = 0; i < count; i++) {
            if (rank_of(d, &found[i]) == rank) {
                sorted[n++] = found[i];
            }
        }
    }
    bool known = d->leg->has_to && are_known(d, sorted, count);
    memcpy(d->datagram_addresses, sorted, count * sizeof(sorted[0]));
    d->datagram_count = count;
    d->datagram_at = known ? (d->datagram_at + 1) % count : 0;
    use_address(d);
}

void tf_peer_datagram_host_changed(tf_peer *peer, const char *error)
{
    tf_log_peer who = tf_node_log_peer(peer->node, &peer->uri.node);
    if (error != NULL) {
        TF_LOG(peer->node->config.log, TF_LOG_WARN, "datagram_name_failed", &who, tf_log_str("reason", error));
        return;
    }
    for (tf_dialler *d = peer->diallers; d < peer->diallers + peer->dialler_count; d++) {
        if (is_ours(d) && (tf_link_live_routes(d->leg->link) & TF_ROUTES_DATAGRAM) == 0) {
            take_addresses(d, peer->datagram_host.addresses, peer->datagram_host.count);
        }
    }
}

static void look_up(tf_dialler *d, const tf_endpoint *endpoint)
{
    if (tf_peer_host_refresh_datagram(d->peer, endpoint) && d->peer->datagram_host.count > 0) {
        take_addresses(d, d->peer->datagram_host.addresses, d->peer->datagram_host.count);
    }
}

/* Selects another uplink of the list, and its first address. Without one, the socket must still not be unbound. */
static void change_uplink(tf_dialler *d, bool fresh)
{
    tf_uplinks *listed = &d->listed;
    tf_uplinks_move_datagram(listed, tf_edge_now(), fresh);
    size_t at = tf_uplinks_of(listed, TF_ROUTE_DATAGRAM);
    const char *name = at < listed->count ? listed->list[at].name : d->binds[TF_ROUTE_STREAM].interface;
    memcpy(d->binds[TF_ROUTE_DATAGRAM].interface, name, IFNAMSIZ);
    d->datagram_at = d->datagram_count > 0 ? d->datagram_count - 1 : 0;
}

/* The stream has moved to another uplink, and the route must follow it. */
static bool is_astray(const tf_dialler *d)
{
    return d->listed.paired && strcmp(d->binds[TF_ROUTE_STREAM].interface, d->binds[TF_ROUTE_DATAGRAM].interface) != 0;
}

/* The host that the URI names, or the peer in its WELCOME, or the addresses that were found for the stream. */
static void find_address(tf_dialler *d)
{
    const tf_agreed *agreed = &d->peer->connection->agreed;
    tf_address addresses[TF_RESOLVE_ADDRESSES_MAX];
    tf_endpoint endpoint = d->peer->uri.datagram;
    if (tf_peer_has_list(d->peer) &&
        (is_astray(d) || tf_uplinks_of(&d->listed, TF_ROUTE_DATAGRAM) == d->listed.count)) {
        change_uplink(d, true);
    }
    if (d->peer->uri.has_datagram) {
        look_up(d, &endpoint);
        return;
    }
    if (agreed->remote_host[0] != '\0') {
        (void)snprintf(endpoint.host, sizeof(endpoint.host), "%s", agreed->remote_host);
        endpoint.port = agreed->remote_port != 0 ? agreed->remote_port : d->peer->uri.stream.port;
        look_up(d, &endpoint);
        return;
    }
    memcpy(addresses, d->peer->host.addresses, d->peer->host.count * sizeof(addresses[0]));
    for (size_t i = 0; i < d->peer->host.count && agreed->remote_port != 0; i++) {
        tf_address_set_port(&addresses[i], agreed->remote_port);
    }
    take_addresses(d, addresses, d->peer->host.count);
}

/* -- when ---------------------------------------------------------------------------------------------------------- */

static bool is_live(const tf_dialler *d)
{
    tf_verdict verdict = tf_link_verdict(d->leg->link, TF_ROUTE_DATAGRAM);
    return verdict == TF_VERDICT_UP || verdict == TF_VERDICT_STALLED;
}

/* Beside a stream that carries messages, the route stays on its own uplink and waits for it to return. */
static bool may_fall_back(const tf_dialler *d)
{
    const tf_connection *c = d->peer->connection;
    return tf_dialler_fallback(d, TF_ROUTE_DATAGRAM) != NULL &&
           (tf_connection_live_routes(c) & c->agreed.send_routes & TF_ROUTES_STREAM) == 0;
}

/* The time that a new socket needs to get an answer. */
static tf_time round_trips(const tf_dialler *d)
{
    const tf_link *link = d->leg->link;
    return 2 * tf_time_max(tf_link_srtt(link, TF_ROUTE_STREAM), tf_link_srtt(link, TF_ROUTE_DATAGRAM));
}

/* Every address by every uplink. */
static size_t path_count(const tf_dialler *d)
{
    return d->datagram_count * (d->listed.count > 0 ? d->listed.count : 1);
}

/* How long a socket that gets no answer is kept at first. */
static tf_time first_wait(const tf_dialler *d)
{
    return d->listed.count > 1 ? TF_REOPEN_MIN + tf_time_max(round_trips(d), 2 * d->hello_rtt)
                                  : TF_REOPEN_FIRST;
}

/* All paths once, then with back-off. */
static tf_time next_wait(const tf_dialler *d)
{
    tf_time wait = TF_REOPEN_MIN;
    if (d->reopens >= path_count(d) && tf_dialler_is_costly(d)) {
        return REOPEN_METERED;
    }
    for (uint32_t i = (uint32_t)path_count(d); i < d->reopens && wait < TF_REOPEN_MAX; i++) {
        wait *= 2;
    }
    wait = tf_time_min(wait, TF_REOPEN_MAX);
    return round_trips(d) + wait - tf_rand_u64(d->peer->node->rand) % (wait / 2 + 1);
}

/* Every so often, and ever more seldom, what is new is a whole generation. */
static bool is_generations_turn(const tf_dialler *d)
{
    uint32_t n = d->reopens;
    bool blocked = d->peer->shares && tf_link_srtt(d->leg->link, TF_ROUTE_DATAGRAM) == 0;
    bool costly = d->peer->uri.metered[0] != '\0'; /* the metered uplink would carry while the stream is replaced */
    return !blocked && !costly && n > path_count(d) && (n & (n - 1)) == 0 && d->leg->stream != NULL;
}

static void reopen(tf_dialler *d)
{
    d->reopens++;
    size_t addresses = d->datagram_count > 0 ? d->datagram_count : 1;
    size_t round = d->reopens / addresses;
    if (tf_peer_has_list(d->peer) && d->reopens % addresses == 0) {
        tf_uplinks_failed(&d->listed, tf_edge_now(), TF_ROUTE_DATAGRAM);
        change_uplink(d, round == 1);
    }
    d->uplinks[TF_ROUTE_DATAGRAM].fallback = may_fall_back(d) && round % 2 == 1;
    tf_node_arm(d->reopen, tf_time_add(tf_edge_now(), next_wait(d)));
    if (is_generations_turn(d)) {
        tf_dialler_new_generation(d, "datagram_down");
    }
    if (!is_generations_turn(d) || may_fall_back(d) || tf_peer_has_list(d->peer)) {
        find_address(d);
    }
}

void tf_dialler_on_reopen(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    tf_dialler *d = ctx;
    if (is_ours(d) && !is_live(d)) {
        reopen(d);
    }
}

void tf_dialler_find_datagram(tf_dialler *d)
{
    if (!is_ours(d) || (is_live(d) && d->leg->socket != NULL && !is_astray(d))) {
        return;
    }
    if (!tf_os->event_pending(d->reopen)) {
        tf_node_arm(d->reopen, tf_time_add(tf_edge_now(), first_wait(d)));
    }
    find_address(d);
}

void tf_dialler_reopen_datagram(tf_dialler *d)
{
    if (is_ours(d) && !tf_os->event_pending(d->reopen)) {
        reopen(d);
    }
}

void tf_dialler_improve_datagram(tf_dialler *d)
{
    if (tf_dialler_improve_at(d, TF_ROUTE_DATAGRAM) > tf_edge_now()) {
        return;
    }
    change_uplink(d, true);
    find_address(d);
}

/* An uplink has begun to work, so a route that is down skips its backoff. */
static void restart_search(tf_dialler *d)
{
    if (d->listed.count > 1 && d->reopens > 0 && !is_live(d)) {
        d->reopens = 0;
        tf_node_arm(d->reopen, tf_edge_now() + first_wait(d));
    }
}

void tf_dialler_datagram_verdict(tf_dialler *d, const tf_link_event *event)
{
    if (!is_ours(d)) {
        return;
    }
    if (event->route == TF_ROUTE_STREAM) {
        if (d->uplinks[TF_ROUTE_DATAGRAM].fallback && !may_fall_back(d)) {
            d->uplinks[TF_ROUTE_DATAGRAM].fallback = false;
            find_address(d);
        } else if (event->verdict == TF_VERDICT_DOWN && may_fall_back(d) && !is_live(d)) {
            tf_node_arm(d->reopen, tf_edge_now() + TF_REOPEN_MIN);
        } else if (event->verdict == TF_VERDICT_UP && event->before != TF_VERDICT_STALLED) {
            restart_search(d);
        }
    } else if (event->verdict == TF_VERDICT_UP) {
        d->reopens = 0;
        d->peer->datagram_host.good = d->leg->to;
        tf_os->event_del(d->reopen);
    } else if (event->verdict == TF_VERDICT_DOWN) {
        bool others = d->reopens + 1 < d->datagram_count;
        tf_time wait = may_fall_back(d) ? TF_REOPEN_MIN : first_wait(d);
        tf_node_arm(d->reopen, tf_edge_now() + (others ? 0 : wait));
    }
}

/* What it is bound to has gone, or is there again under another index: it would send nothing any more. */
static bool is_stranded(const tf_dialler *d)
{
    const char *name = tf_dialler_bind(d, TF_ROUTE_DATAGRAM)->interface;
    return d->socket == NULL || (name[0] != '\0' && tf_os->if_nametoindex(name) != d->socket_interface) ||
           !tf_address_is_here(tf_datagram_local(d->socket));
}

void tf_dialler_datagram_network_changed(tf_dialler *d, bool gained)
{
    tf_time now = tf_edge_now();
    if (!is_ours(d)) {
        return;
    }
    if (gained) {
        restart_search(d);
    }
    if (is_live(d) && !is_stranded(d)) {
        tf_dialler_note_uplink(d, TF_ROUTE_DATAGRAM, &d->leg->to);
        return;
    }
    if (now - d->reopened_at >= TF_REOPEN_MIN) {
        find_address(d);
    } else {
        tf_node_arm(d->reopen, tf_time_add(d->reopened_at, TF_REOPEN_MIN));
    }
}

void tf_dialler_datagram_over(tf_dialler *d)
{
    d->reopens = 0;
    tf_os->event_del(d->reopen);
    d->uplinks[TF_ROUTE_DATAGRAM].fallback = false;
}
