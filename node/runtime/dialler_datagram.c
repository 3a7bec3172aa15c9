/* The datagram route to a peer that we dial: which of its addresses, by which socket of ours. A route that stays down gets
 * another socket (a NAT may have forgotten the old one) and the next address, and now and then a new generation (the peer
 * may have forgotten its keys, or be elsewhere), again and again with back-off while the session lives. */
#include <stdio.h>

#include "node/runtime/peer_internal.h"

static void datagram_packet(void *ctx, const tf_datagram_path *from, tf_slice packet)
{
    tf_peer *peer = ctx;
    tf_connection_packet(peer->node, peer->socket, from, packet);
}

static void datagram_writable(void *ctx)
{
    tf_peer *peer = ctx;
    if (peer->connection != NULL) {
        tf_hub_touch(peer->node->rpc, peer->connection->conn);
    }
}

static void datagram_batch(void *ctx)
{
    (void)ctx; /* the turn of the loop ends in tf_node_settle */
}

static void datagram_unsent(void *ctx, const tf_address *to, int system_error, size_t len)
{
    tf_peer *peer = ctx;
    tf_connection_unsent(peer->node, peer->socket, to, system_error, len);
}

static const tf_datagram_ops peer_datagram_ops = {.packet = datagram_packet,
                                                  .batch = datagram_batch,
                                                  .writable = datagram_writable,
                                                  .soft_error = datagram_unsent};

/* -- the socket ---------------------------------------------------------------------------------------------------- */

/* False: it cannot be had now, and the old one, if any, stays. */
static bool open_socket(tf_peer *peer, int family)
{
    tf_datagram_config config = {
        .base = peer->node->base, .mem = peer->node->mem, .ops = &peer_datagram_ops, .ctx = peer};
    tf_datagram *socket = NULL;
    unsigned interface = if_nametoindex(tf_peer_bind(peer, TF_ROUTE_DATAGRAM)->interface);
    int fd = tf_datagram_socket(family, tf_peer_bind(peer, TF_ROUTE_DATAGRAM));
    if (fd < 0 || tf_datagram_open(&socket, fd, &config) != TF_OK) {
        return false;
    }
    if (peer->socket != NULL) {
        tf_connection_forget_socket(peer->node, peer->socket);
        tf_datagram_free(peer->socket);
    }
    peer->socket = socket;
    peer->socket_family = family;
    peer->socket_interface = interface;
    return true;
}

/* The first address, from the one at datagram_at on, for which there is a socket. */
static void use_address(tf_peer *peer)
{
    tf_log_peer who = tf_node_log_peer(peer->node, &peer->uri.node);
    peer->reopened_at = tf_edge_now();
    for (size_t tried = 0; tried < peer->datagram_count; tried++) {
        const tf_address *to = &peer->datagram_addresses[peer->datagram_at];
        if (open_socket(peer, to->u.any.sa_family)) {
            TF_LOG(peer->node->config.log, TF_LOG_INFO, "datagram_socket", &who, tf_log_address("to", to),
                   tf_log_address("from", tf_datagram_local(peer->socket)), tf_log_uint("reopened", peer->reopens));
            tf_peer_note_uplink(peer, TF_ROUTE_DATAGRAM, to);
            tf_connection_set_datagram(peer->connection, peer->socket, to, NULL);
            tf_link_probe(peer->connection->link, tf_edge_now());
            tf_hub_touch(peer->node->rpc, peer->connection->conn);
            return;
        }
        TF_LOG(peer->node->config.log, TF_LOG_WARN, "datagram_socket_failed", &who, tf_log_address("to", to));
        peer->datagram_at = (peer->datagram_at + 1) % peer->datagram_count;
    }
}

/* -- the addresses ------------------------------------------------------------------------------------------------- */

/* 0: the host to which the stream goes; 1: its family, which has a way there; 2: any other. */
static int rank_of(const tf_peer *peer, const tf_address *address)
{
    const tf_stream *stream = peer->connection->stream;
    if (stream != NULL && tf_address_same_host(address, tf_stream_remote(stream))) {
        return 0;
    }
    return stream != NULL && address->u.any.sa_family == tf_stream_remote(stream)->u.any.sa_family ? 1 : 2;
}

static bool are_known(const tf_peer *peer, const tf_address *addresses, size_t count)
{
    bool same = count == peer->datagram_count;
    for (size_t i = 0; same && i < count; i++) {
        same = tf_address_eq(&addresses[i], &peer->datagram_addresses[i]);
    }
    return same;
}

/* The best one, or the one after that which was tried last. */
static void take_addresses(tf_peer *peer, const tf_address *found, size_t count)
{
    tf_address sorted[TF_RESOLVE_ADDRESSES_MAX];
    size_t n = 0;
    for (int rank = 0; rank <= 2; rank++) {
        for (size_t i = 0; i < count; i++) {
            if (rank_of(peer, &found[i]) == rank) {
                sorted[n++] = found[i];
            }
        }
    }
    bool known = peer->connection->has_to && are_known(peer, sorted, count);
    memcpy(peer->datagram_addresses, sorted, count * sizeof(sorted[0]));
    peer->datagram_count = count;
    peer->datagram_at = known ? (peer->datagram_at + 1) % count : 0;
    use_address(peer);
}

void tf_peer_datagram_host_changed(tf_peer *peer, const char *error)
{
    tf_log_peer who = tf_node_log_peer(peer->node, &peer->uri.node);
    if (error != NULL) {
        TF_LOG(peer->node->config.log, TF_LOG_WARN, "datagram_name_failed", &who, tf_log_str("reason", error));
    } else if (peer->connection != NULL && (tf_link_live_routes(peer->connection->link) & TF_ROUTES_DATAGRAM) == 0) {
        take_addresses(peer, peer->datagram_host.addresses, peer->datagram_host.count);
    }
}

static void look_up(tf_peer *peer, const tf_endpoint *endpoint)
{
    if (tf_peer_host_refresh(&peer->datagram_host, endpoint) && peer->datagram_host.count > 0) {
        take_addresses(peer, peer->datagram_host.addresses, peer->datagram_host.count);
    }
}

/* Selects another uplink of the list, and its first address. Without one, the socket must still not be unbound. */
static void change_uplink(tf_peer *peer, bool fresh)
{
    tf_uplinks *listed = &peer->listed;
    tf_uplinks_move_datagram(listed, tf_edge_now(), fresh);
    size_t at = tf_uplinks_of(listed, TF_ROUTE_DATAGRAM);
    const char *name = at < listed->count ? listed->list[at].name : peer->binds[TF_ROUTE_STREAM].interface;
    memcpy(peer->binds[TF_ROUTE_DATAGRAM].interface, name, IFNAMSIZ);
    peer->datagram_at = peer->datagram_count > 0 ? peer->datagram_count - 1 : 0;
}

/* The host that the URI names, or the peer in its WELCOME, or the addresses that were found for the stream. */
static void find_address(tf_peer *peer)
{
    const tf_agreed *agreed = &peer->connection->agreed;
    tf_address addresses[TF_RESOLVE_ADDRESSES_MAX];
    tf_endpoint endpoint = peer->uri.datagram;
    if (tf_peer_has_list(peer) && tf_uplinks_of(&peer->listed, TF_ROUTE_DATAGRAM) == peer->listed.count) {
        change_uplink(peer, true);
    }
    if (peer->uri.has_datagram) {
        look_up(peer, &endpoint);
        return;
    }
    if (agreed->remote_host[0] != '\0') {
        (void)snprintf(endpoint.host, sizeof(endpoint.host), "%s", agreed->remote_host);
        endpoint.port = agreed->remote_port != 0 ? agreed->remote_port : peer->uri.stream.port;
        look_up(peer, &endpoint);
        return;
    }
    memcpy(addresses, peer->host.addresses, peer->host.count * sizeof(addresses[0]));
    for (size_t i = 0; i < peer->host.count && agreed->remote_port != 0; i++) {
        tf_address_set_port(&addresses[i], agreed->remote_port);
    }
    take_addresses(peer, addresses, peer->host.count);
}

/* -- when ---------------------------------------------------------------------------------------------------------- */

/* It is ours to open it: we have dialled, and both have agreed to have one. */
static bool is_ours(const tf_peer *peer)
{
    const tf_connection *c = peer->connection;
    return c != NULL && !c->failed && c->agreed.dialler && c->keyring != NULL;
}

static bool is_live(const tf_peer *peer)
{
    tf_verdict verdict = tf_link_verdict(peer->connection->link, TF_ROUTE_DATAGRAM);
    return verdict == TF_VERDICT_UP || verdict == TF_VERDICT_STALLED;
}

/* Beside a stream that carries messages, the route stays on its own uplink and waits for it to return. */
static bool may_fall_back(const tf_peer *peer)
{
    const tf_connection *c = peer->connection;
    return tf_peer_fallback(peer, TF_ROUTE_DATAGRAM) != NULL &&
           (tf_connection_live_routes(c) & c->agreed.send_routes & TF_ROUTES_STREAM) == 0;
}

/* The time that a new socket needs to get an answer. */
static tf_time round_trips(const tf_peer *peer)
{
    const tf_link *link = peer->connection->link;
    return 2 * tf_time_max(tf_link_srtt(link, TF_ROUTE_STREAM), tf_link_srtt(link, TF_ROUTE_DATAGRAM));
}

/* Every address by every uplink. */
static size_t path_count(const tf_peer *peer)
{
    return peer->datagram_count * (peer->listed.count > 0 ? peer->listed.count : 1);
}

/* How long a socket that gets no answer is kept at first. */
static tf_time first_wait(const tf_peer *peer)
{
    return peer->listed.count > 1 ? TF_REOPEN_MIN + tf_time_max(round_trips(peer), 2 * peer->hello_rtt)
                                  : TF_REOPEN_FIRST;
}

/* All paths once, then with back-off. */
static tf_time next_wait(const tf_peer *peer)
{
    tf_time wait = TF_REOPEN_MIN;
    for (uint32_t i = (uint32_t)path_count(peer); i < peer->reopens && wait < TF_REOPEN_MAX; i++) {
        wait *= 2;
    }
    wait = tf_time_min(wait, TF_REOPEN_MAX);
    return round_trips(peer) + wait - tf_rand_u64(peer->node->rand) % (wait / 2 + 1);
}

/* Every so often, and ever more seldom, what is new is a whole generation. */
static bool is_generations_turn(const tf_peer *peer)
{
    uint32_t n = peer->reopens;
    return n > path_count(peer) && (n & (n - 1)) == 0 && peer->connection->stream != NULL;
}

static void reopen(tf_peer *peer)
{
    peer->reopens++;
    size_t addresses = peer->datagram_count > 0 ? peer->datagram_count : 1;
    size_t round = peer->reopens / addresses;
    if (tf_peer_has_list(peer) && peer->reopens % addresses == 0) {
        tf_uplinks_failed(&peer->listed, tf_edge_now(), TF_ROUTE_DATAGRAM);
        change_uplink(peer, round == 1);
    }
    peer->uplinks[TF_ROUTE_DATAGRAM].fallback = may_fall_back(peer) && round % 2 == 1;
    tf_node_arm(peer->reopen, tf_time_add(tf_edge_now(), next_wait(peer)));
    if (is_generations_turn(peer)) {
        tf_peer_new_generation(peer, "datagram_down");
    }
    if (!is_generations_turn(peer) || may_fall_back(peer) || tf_peer_has_list(peer)) {
        find_address(peer);
    }
}

void tf_peer_on_reopen(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    tf_peer *peer = ctx;
    if (is_ours(peer) && !is_live(peer)) {
        reopen(peer);
    }
}

void tf_peer_find_datagram(tf_peer *peer)
{
    if (!is_ours(peer) || (is_live(peer) && peer->connection->socket != NULL)) {
        return;
    }
    if (event_pending(peer->reopen, EV_TIMEOUT, NULL) == 0) {
        tf_node_arm(peer->reopen, tf_time_add(tf_edge_now(), first_wait(peer)));
    }
    find_address(peer);
}

void tf_peer_reopen_datagram(tf_peer *peer)
{
    if (is_ours(peer) && event_pending(peer->reopen, EV_TIMEOUT, NULL) == 0) {
        reopen(peer);
    }
}

void tf_peer_improve_datagram(tf_peer *peer)
{
    if (tf_peer_improve_at(peer, TF_ROUTE_DATAGRAM) > tf_edge_now()) {
        return;
    }
    change_uplink(peer, true);
    find_address(peer);
}

/* An uplink has begun to work, so a route that is down skips its backoff. */
static void restart_search(tf_peer *peer)
{
    if (peer->listed.count > 1 && peer->reopens > 0 && !is_live(peer)) {
        peer->reopens = 0;
        tf_node_arm(peer->reopen, tf_edge_now() + first_wait(peer));
    }
}

void tf_peer_datagram_verdict(tf_peer *peer, const tf_link_event *event)
{
    if (!is_ours(peer)) {
        return;
    }
    if (event->route == TF_ROUTE_STREAM) {
        if (peer->uplinks[TF_ROUTE_DATAGRAM].fallback && !may_fall_back(peer)) {
            peer->uplinks[TF_ROUTE_DATAGRAM].fallback = false;
            find_address(peer);
        } else if (event->verdict == TF_VERDICT_DOWN && may_fall_back(peer) && !is_live(peer)) {
            tf_node_arm(peer->reopen, tf_edge_now() + TF_REOPEN_MIN);
        } else if (event->verdict == TF_VERDICT_UP && event->before != TF_VERDICT_STALLED) {
            restart_search(peer);
        }
    } else if (event->verdict == TF_VERDICT_UP) {
        peer->reopens = 0;
        peer->datagram_host.good = peer->connection->to;
        (void)event_del(peer->reopen);
    } else if (event->verdict == TF_VERDICT_DOWN) {
        bool others = peer->reopens + 1 < peer->datagram_count;
        tf_time wait = may_fall_back(peer) ? TF_REOPEN_MIN : first_wait(peer);
        tf_node_arm(peer->reopen, tf_edge_now() + (others ? 0 : wait));
    }
}

/* What it is bound to has gone, or is there again under another index: it would send nothing any more. */
static bool is_stranded(const tf_peer *peer)
{
    const char *name = tf_peer_bind(peer, TF_ROUTE_DATAGRAM)->interface;
    return peer->socket == NULL || (name[0] != '\0' && if_nametoindex(name) != peer->socket_interface) ||
           !tf_address_is_here(tf_datagram_local(peer->socket));
}

void tf_peer_datagram_network_changed(tf_peer *peer, bool gained)
{
    tf_time now = tf_edge_now();
    if (!is_ours(peer)) {
        return;
    }
    if (gained) {
        restart_search(peer);
    }
    if (is_live(peer) && !is_stranded(peer)) {
        tf_peer_note_uplink(peer, TF_ROUTE_DATAGRAM, &peer->connection->to);
        return;
    }
    if (now - peer->reopened_at >= TF_REOPEN_MIN) {
        find_address(peer);
    } else {
        tf_node_arm(peer->reopen, tf_time_add(peer->reopened_at, TF_REOPEN_MIN));
    }
}

void tf_peer_datagram_over(tf_peer *peer)
{
    peer->reopens = 0;
    (void)event_del(peer->reopen);
    peer->uplinks[TF_ROUTE_DATAGRAM].fallback = false;
    tf_peer_host_stop(&peer->datagram_host);
}
