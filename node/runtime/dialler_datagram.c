#include "node/runtime/dialler_datagram.h"

#include <stdio.h>

#include "node/runtime/connection.h"
#include "node/runtime/peer_internal.h"
#include "node/runtime/sockets.h"
#include "paths/egress.h"

#define REOPEN_METERED (900 * TF_SECOND)
#define PROMPT_REOPENS 5u /* until the backoff has reached TF_REOPEN_MAX */
#define REOPEN_KEEPALIVES (TF_REOPEN_MAX / TF_KEEPALIVE)
#define COMMIT_TIME (100 * TF_MS) /* a disk creates a channel and stores a message */

struct tf_udp_route {
    const tf_peer *peer;
    tf_binding *binding;
    const tf_host *stream_host;
    tf_host *host; /* used if the URI or the WELCOME names one */
    tf_leg *leg;
    tf_time hello_rtt;
    tf_datagram *socket;
    unsigned socket_interface; /* the index of the interface it was bound to; 0: none */
    tf_address addresses[TF_RESOLVE_ADDRESSES_MAX];
    size_t count;
    size_t at; /* the address in use */
    tf_timer postponed;
    tf_timer reopen;
    uint32_t reopens; /* since the route was up */
    tf_time reopened_at;
    uint64_t received; /* packets, when the route last went down */
};

/* -- the socket ---------------------------------------------------------------------------------------------------- */

/* It is ours to open it: we have dialled, both have agreed to have one, and the leg still has an uplink. */
static bool is_ours(const tf_udp_route *r)
{
    return r->leg != NULL && r->leg->via == NULL && !r->leg->connection->failed && r->leg->keyring != NULL &&
           (!tf_diallers_share(r->peer->diallers) || r->binding->listed.count > 0);
}

void tf_udp_route_close_socket(tf_udp_route *r)
{
    tf_sockets_release(r->peer->node, r->socket);
    r->socket = NULL;
}

/* False: it cannot be had now, and the old one, if any, stays. */
static bool open_socket(tf_udp_route *r, const tf_address *to)
{
    tf_datagram *socket = NULL;
    const tf_bind *bind = tf_binding_get(r->binding, TF_ROUTE_DATAGRAM);
    unsigned interface = tf_os->if_nametoindex(bind->interface);
    int fd = tf_egress_is_misrouted(bind, to) ? -1 : tf_datagram_socket(to->u.any.sa_family, bind);
    if (fd < 0 || tf_sockets_open(r->peer->node, fd, &socket) != TF_OK) {
        return false;
    }
    tf_udp_route_close_socket(r);
    r->socket = socket;
    r->socket_interface = interface;
    return true;
}

/* The first address, from the one at at on, for which there is a socket. */
static void use_address(tf_udp_route *r)
{
    r->reopened_at = tf_edge_now();
    for (size_t tried = 0; tried < r->count; tried++) {
        const tf_address *to = &r->addresses[r->at];
        if (open_socket(r, to)) {
            TF_LOG_PEER(r->peer, TF_LOG_INFO, "datagram_socket", tf_log_address("to", to),
                        tf_log_address("from", tf_datagram_local(r->socket)), tf_log_uint("reopened", r->reopens));
            tf_binding_note(r->binding, TF_ROUTE_DATAGRAM, to);
            tf_leg_set_datagram(r->leg, r->socket, to, NULL);
            tf_link_probe_leg(r->leg->link, tf_edge_now());
            tf_connection_touch(r->peer->connection);
            return;
        }
        TF_LOG_PEER(r->peer, TF_LOG_WARN, "datagram_socket_failed", tf_log_address("to", to));
        r->at = (r->at + 1) % r->count;
    }
}

/* -- the addresses ------------------------------------------------------------------------------------------------- */

/* 0: the address to which the stream goes; 1: its host; 2: its family, which has a way there; 3: any other. */
static int rank_of(const tf_udp_route *r, const tf_address *address)
{
    const tf_stream *stream = r->leg->stream;
    if (tf_address_eq(address, &r->leg->udp_remote)) { /* in place of a stream */
        return 0;
    }
    if (stream != NULL && tf_address_same_host(address, tf_stream_remote(stream))) {
        return tf_address_eq(address, tf_stream_remote(stream)) ? 0 : 1;
    }
    return stream != NULL && address->u.any.sa_family == tf_stream_remote(stream)->u.any.sa_family ? 2 : 3;
}

static bool are_known(const tf_udp_route *r, const tf_address *addresses, size_t count)
{
    bool same = count == r->count;
    for (size_t i = 0; same && i < count; i++) {
        same = tf_address_eq(&addresses[i], &r->addresses[i]);
    }
    return same;
}

/* The best one, or the one after that which was tried last. */
static void take_addresses(tf_udp_route *r, const tf_address *found, size_t count)
{
    tf_address sorted[TF_RESOLVE_ADDRESSES_MAX];
    size_t n = 0;
    for (int rank = 0; rank <= 3; rank++) {
        for (size_t i = 0; i < count; i++) {
            if (rank_of(r, &found[i]) == rank) {
                sorted[n++] = found[i];
            }
        }
    }
    bool known = r->leg->has_to && are_known(r, sorted, count);
    memcpy(r->addresses, sorted, count * sizeof(sorted[0]));
    r->count = count;
    r->at = known ? (r->at + 1) % count : 0;
    use_address(r);
}

void tf_udp_route_host_changed(tf_udp_route *r)
{
    if (is_ours(r) && (tf_link_live_routes(r->leg->link) & TF_ROUTES_DATAGRAM) == 0) {
        take_addresses(r, r->host->addresses, r->host->count);
    }
}

static void look_up(tf_udp_route *r, const tf_endpoint *endpoint)
{
    if (tf_host_refresh_datagram(r->host, &r->peer->uri.node, endpoint) && r->host->count > 0) {
        take_addresses(r, r->host->addresses, r->host->count);
    }
}

/* Selects another uplink of the list, and its first address. */
static void change_uplink(tf_udp_route *r, bool fresh)
{
    tf_binding_move_datagram(r->binding, fresh);
    r->at = r->count > 0 ? r->count - 1 : 0;
}

/* The stream has moved to another uplink, and the route must follow it. */
static bool is_astray(const tf_udp_route *r)
{
    return r->binding->listed.paired &&
           strcmp(r->binding->binds[TF_ROUTE_STREAM].interface, r->binding->binds[TF_ROUTE_DATAGRAM].interface) != 0;
}

/* The host that the URI names, or the peer in its WELCOME, or the addresses that were found for the stream. */
static void find_address(tf_udp_route *r)
{
    const tf_agreed *agreed = &r->peer->connection->agreed;
    tf_address addresses[TF_RESOLVE_ADDRESSES_MAX];
    tf_endpoint endpoint = r->peer->uri.datagram;
    if (tf_peer_has_list(r->peer) &&
        (is_astray(r) || tf_uplinks_of(&r->binding->listed, TF_ROUTE_DATAGRAM) == r->binding->listed.count)) {
        change_uplink(r, true);
    }
    if (r->peer->uri.has_datagram) {
        look_up(r, &endpoint);
        return;
    }
    if (agreed->remote_host[0] != '\0') {
        (void)snprintf(endpoint.host, sizeof(endpoint.host), "%s", agreed->remote_host);
        endpoint.port = agreed->remote_port != 0 ? agreed->remote_port : r->peer->uri.stream.port;
        look_up(r, &endpoint);
        return;
    }
    memcpy(addresses, r->stream_host->addresses, r->stream_host->count * sizeof(addresses[0]));
    for (size_t i = 0; i < r->stream_host->count && agreed->remote_port != 0; i++) {
        tf_address_set_port(&addresses[i], agreed->remote_port);
    }
    take_addresses(r, addresses, r->stream_host->count);
}

/* -- when ---------------------------------------------------------------------------------------------------------- */

static bool is_live(const tf_udp_route *r)
{
    tf_verdict verdict = tf_link_verdict(r->leg->link, TF_ROUTE_DATAGRAM);
    return verdict == TF_VERDICT_UP || verdict == TF_VERDICT_STALLED;
}

/* Beside a stream that carries messages, the route stays on its own uplink and waits for it to return. */
static bool may_fall_back(const tf_udp_route *r)
{
    const tf_connection *c = r->peer->connection;
    return tf_binding_has_fallback(r->binding) &&
           (tf_connection_live_routes(c) & c->agreed.send_routes & TF_ROUTES_STREAM) == 0;
}

/* On a very slow path, the time for a probe and for the peer's test of the new address. Otherwise 0. */
static tf_time move_time(const tf_udp_route *r)
{
    return 4 * tf_link_spacing(r->leg->link, TF_ROUTE_DATAGRAM);
}

/* The time that a new socket needs to get an answer. */
static tf_time round_trips(const tf_udp_route *r)
{
    const tf_link *link = r->leg->link;
    tf_time rtt = tf_time_max(tf_link_srtt(link, TF_ROUTE_STREAM), tf_link_srtt(link, TF_ROUTE_DATAGRAM));
    return tf_time_max(2 * rtt, move_time(r));
}

/* Every address by every uplink. */
static size_t path_count(const tf_udp_route *r)
{
    return r->count * (r->binding->listed.count > 0 ? r->binding->listed.count : 1);
}

/* How long a socket that gets no answer is kept at first. */
static tf_time first_wait(const tf_udp_route *r)
{
    return r->binding->listed.count > 1 ? TF_REOPEN_MIN + tf_time_max(round_trips(r), 2 * r->hello_rtt)
                                        : tf_time_max(TF_REOPEN_FIRST, move_time(r));
}

/* All paths once, then with back-off. */
static tf_time next_wait(const tf_udp_route *r)
{
    tf_time wait = TF_REOPEN_MIN;
    if (r->reopens >= path_count(r) && tf_binding_is_costly(r->binding)) {
        return REOPEN_METERED;
    }
    for (uint32_t i = (uint32_t)path_count(r); i < r->reopens && wait < TF_REOPEN_MAX; i++) {
        wait *= 2;
    }
    wait = tf_time_min(wait, TF_REOPEN_MAX);
    return round_trips(r) + wait - tf_rand_u64(r->peer->node->rand) % (wait / 2 + 1);
}

/* The peer may have lost its keys. One handshake in each outage rules that out, after every path has been tried. */
static bool is_generations_turn(const tf_udp_route *r)
{
    bool blocked = tf_diallers_share(r->peer->diallers) && tf_link_srtt(r->leg->link, TF_ROUTE_DATAGRAM) == 0;
    bool costly = r->peer->uri.metered[0] != '\0'; /* the metered uplink would carry while the stream is replaced */
    return !blocked && !costly && r->reopens == path_count(r) + 1 && r->leg->stream != NULL;
}

static void reopen(tf_udp_route *r)
{
    r->reopens++;
    size_t addresses = r->count > 0 ? r->count : 1;
    size_t round = r->reopens / addresses;
    if (tf_peer_has_list(r->peer) && r->reopens % addresses == 0) {
        tf_uplinks_failed(&r->binding->listed, tf_edge_now(), TF_ROUTE_DATAGRAM);
        change_uplink(r, round == 1);
    }
    tf_binding_set_datagram_fallback(r->binding, may_fall_back(r) && round % 2 == 1);
    tf_timer_set(&r->reopen, tf_time_add(tf_edge_now(), next_wait(r)));
    if (is_generations_turn(r)) {
        tf_dialler_new_generation(tf_dialler_of(r->leg), "datagram_down");
    }
    if (!is_generations_turn(r) || may_fall_back(r) || tf_peer_has_list(r->peer)) {
        find_address(r);
    }
}

/* Each new socket probes both routes. Beside a working stream, that must not undo the savings of a long keepalive. */
static bool is_too_soon(const tf_udp_route *r)
{
    const tf_time keepalive = tf_node_keepalive(r->peer->node, &r->peer->uri);
    const bool is_blocked = r->reopens > path_count(r) + PROMPT_REOPENS && tf_link_live_routes(r->leg->link) != 0;
    return is_blocked && keepalive > TF_KEEPALIVE && tf_edge_now() - r->reopened_at < REOPEN_KEEPALIVES * keepalive;
}

static void on_reopen(void *ctx)
{
    tf_udp_route *r = ctx;
    if (!is_ours(r) || is_live(r)) {
        return;
    }
    if (is_too_soon(r)) {
        tf_timer_set(&r->reopen, tf_edge_now() + TF_REOPEN_MAX);
    } else {
        reopen(r);
    }
}

void tf_udp_route_find(tf_udp_route *r)
{
    if (!is_ours(r) || (is_live(r) && r->leg->socket != NULL && !is_astray(r))) {
        return;
    }
    if (!tf_timer_is_set(&r->reopen)) {
        tf_timer_set(&r->reopen, tf_time_add(tf_edge_now(), first_wait(r)));
    }
    find_address(r);
}

void tf_udp_route_follow_handshake(tf_udp_route *r, size_t bind_index)
{
    if (!is_live(r)) {
        r->count = 0;
        r->reopens = 0;
        tf_timer_stop(&r->reopen);
        tf_binding_set_datagram_fallback(r->binding, !tf_peer_has_list(r->peer) && bind_index > 0);
    }
}

void tf_udp_route_find_later(tf_udp_route *r)
{
    tf_timer_set(&r->postponed, tf_edge_now() + r->hello_rtt + r->hello_rtt / 4 + COMMIT_TIME);
}

static void on_postponed(void *ctx)
{
    tf_udp_route *r = ctx;
    if (r->socket == NULL) {
        tf_udp_route_find(r);
    }
}

void tf_udp_route_reopen(tf_udp_route *r)
{
    if (is_ours(r) && !tf_timer_is_set(&r->reopen)) {
        reopen(r);
    }
}

void tf_udp_route_improve(tf_udp_route *r)
{
    change_uplink(r, true);
    find_address(r);
}

/* An uplink has begun to work, so a route that is down skips its backoff. */
static void restart_search(tf_udp_route *r)
{
    if (r->binding->listed.count > 1 && r->reopens > 0 && !is_live(r)) {
        r->reopens = 0;
        tf_timer_set(&r->reopen, tf_edge_now() + first_wait(r));
    }
}

/* If only incoming datagrams are lost, acks on the stream revive the route each time before the timer is due. */
static void on_down(tf_udp_route *r, tf_verdict before)
{
    tf_keys_stats keys;
    tf_keyring_get_stats(r->leg->keyring, &keys);
    const bool was_live = before == TF_VERDICT_UP || before == TF_VERDICT_STALLED;
    const bool is_one_way = was_live && keys.opened == r->received;
    r->received = keys.opened;
    if (is_one_way) {
        reopen(r);
        return;
    }
    bool others = r->reopens + 1 < r->count;
    tf_time wait = may_fall_back(r) ? TF_REOPEN_MIN : first_wait(r);
    tf_timer_set(&r->reopen, tf_edge_now() + (others ? 0 : wait));
}

void tf_udp_route_verdict(tf_udp_route *r, const tf_link_event *event)
{
    if (!is_ours(r)) {
        return;
    }
    if (event->route == TF_ROUTE_STREAM) {
        if (r->binding->fallback[TF_ROUTE_DATAGRAM] && !may_fall_back(r)) {
            tf_binding_set_datagram_fallback(r->binding, false);
            find_address(r);
        } else if (event->verdict == TF_VERDICT_DOWN && may_fall_back(r) && !is_live(r)) {
            tf_timer_set(&r->reopen, tf_edge_now() + TF_REOPEN_MIN);
        } else if (event->verdict == TF_VERDICT_UP && event->before != TF_VERDICT_STALLED) {
            restart_search(r);
        }
    } else if (event->verdict == TF_VERDICT_UP) {
        r->reopens = 0;
        tf_host_confirm(r->host, &r->leg->to);
        tf_timer_stop(&r->reopen);
    } else if (event->verdict == TF_VERDICT_DOWN) {
        on_down(r, event->before);
    }
}

/* What it is bound to has gone, or is there again under another index: it would send nothing any more. */
static bool is_stranded(const tf_udp_route *r)
{
    const char *name = tf_binding_get(r->binding, TF_ROUTE_DATAGRAM)->interface;
    return r->socket == NULL || (name[0] != '\0' && tf_os->if_nametoindex(name) != r->socket_interface) ||
           !tf_address_is_here(tf_datagram_local(r->socket));
}

void tf_udp_route_network_changed(tf_udp_route *r, bool gained)
{
    tf_time now = tf_edge_now();
    if (!is_ours(r)) {
        return;
    }
    if (gained) {
        restart_search(r);
    }
    if (is_live(r) && !is_stranded(r)) {
        tf_binding_note(r->binding, TF_ROUTE_DATAGRAM, &r->leg->to);
        return;
    }
    if (now - r->reopened_at >= TF_REOPEN_MIN) {
        find_address(r);
    } else {
        tf_timer_set(&r->reopen, tf_time_add(r->reopened_at, TF_REOPEN_MIN));
    }
}

void tf_udp_route_set_leg(tf_udp_route *r, tf_leg *leg, tf_time hello_rtt)
{
    r->leg = leg;
    r->hello_rtt = hello_rtt;
    if (leg == NULL) {
        r->reopens = 0;
        tf_timer_stop(&r->reopen);
        tf_binding_set_datagram_fallback(r->binding, false);
    }
}

tf_udp_route *tf_udp_route_new(tf_binding *binding, tf_host hosts[TF_ROUTE_COUNT])
{
    tf_udp_route *r = tf_alloc(binding->peer->node->mem, sizeof(*r));
    if (r != NULL) {
        *r = (tf_udp_route){.peer = binding->peer,
                            .binding = binding,
                            .stream_host = &hosts[TF_ROUTE_STREAM],
                            .host = &hosts[TF_ROUTE_DATAGRAM]};
        tf_timer_init(&r->reopen, r->peer->node, on_reopen, r);
        tf_timer_init(&r->postponed, r->peer->node, on_postponed, r);
    }
    return r;
}

void tf_udp_route_free(tf_udp_route *r)
{
    if (r != NULL) {
        tf_udp_route_close_socket(r);
        tf_timer_stop(&r->reopen);
        tf_timer_stop(&r->postponed);
        tf_free(r->peer->node->mem, r, sizeof(*r));
    }
}
