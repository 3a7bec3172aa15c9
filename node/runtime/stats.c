/* Reports on sessions and peers: their routes, their references, and pings. It has no state. */
#include <stdio.h>

#include "node/runtime/connection.h"
#include "node/runtime/guard.h"
#include "node/runtime/peer_internal.h"
#include "node/runtime/vias.h"
#include "paths/link_quality.h"

/* -- one session --------------------------------------------------------------------------------------------------- */

static void add_counters(tf_route_stats *sum, const tf_route_stats *more)
{
    sum->sent_segments += more->sent_segments;
    sum->sent_bytes += more->sent_bytes;
    sum->sent_packets += more->sent_packets;
    sum->received_segments += more->received_segments;
    sum->received_bytes += more->received_bytes;
    sum->first += more->first;
    sum->repeats += more->repeats;
    sum->only += more->only;
    sum->lost += more->lost;
    sum->shed += more->shed;
    sum->retired += more->retired;
    sum->repaired += more->repaired;
    sum->probes += more->probes;
    sum->downs += more->downs;
    sum->told_first += more->told_first;
    sum->told_repeats += more->told_repeats;
    sum->rtt_samples += more->rtt_samples;
    sum->mtu_falls += more->mtu_falls;
    for (size_t i = 0; i < TF_LATE_BUCKETS; i++) {
        sum->late[i] += more->late[i];
    }
}

static void describe_addresses(const tf_leg *leg, tf_peer_route *routes)
{
    const tf_address none = {0};
    const tf_stream *stream = leg->stream;
    (void)tf_address_format(stream != NULL ? tf_stream_local(stream) : &none, routes[TF_ROUTE_STREAM].local);
    (void)tf_address_format(stream != NULL ? tf_stream_remote(stream) : &none, routes[TF_ROUTE_STREAM].remote);
    const tf_address *local = &none;
    if (leg->socket != NULL) { /* the address that the peer uses; of a dialled peer's own socket it is not known */
        local = tf_address_is_set(&leg->from) ? &leg->from : tf_datagram_local(leg->socket);
    }
    (void)tf_address_format(local, routes[TF_ROUTE_DATAGRAM].local);
    (void)tf_address_format(leg->has_to ? &leg->to : &none, routes[TF_ROUTE_DATAGRAM].remote);
}

/* The keys in use: the newest under which a packet of ours was acked, or, before that, the newest. */
static const tf_keys *keys_in_use(const tf_leg *leg)
{
    const struct tf_keyring_entry *found = NULL;
    bool found_acked = false;
    for (size_t i = 0; i < TF_KEYRING_MAX; i++) {
        const struct tf_keyring_entry *entry = &leg->keyring->entries[i];
        uint64_t number = 0;
        if (entry->keys == NULL) {
            continue;
        }
        bool acked = tf_link_packet_acked(leg->link, entry->generation, &number);
        bool newer = found == NULL || entry->generation > found->generation;
        if ((acked && !found_acked) || (acked == found_acked && newer)) {
            found = entry;
            found_acked = acked;
        }
    }
    return found == NULL ? NULL : found->keys;
}

static void describe_keys(const tf_leg *leg, tf_peer_stats *out)
{
    tf_keys_stats stats;
    tf_keyring_get_stats(leg->keyring, &stats);
    out->packets_sealed += stats.sealed;
    out->packets_opened += stats.opened;
    out->packets_forged += stats.forged;
    out->packets_replayed += stats.replayed;
    out->packets_malformed += stats.malformed + stats.misphased;
    const tf_keys *keys = keys_in_use(leg);
    out->has_keys = out->has_keys || keys != NULL;
    if (keys != NULL) {
        tf_keys_stats_get(keys, &stats);
        out->keys_since = stats.created;
        out->phase = stats.send_phase;
        out->phase_since = stats.phase_started;
    }
}

/* Adds a leg to the counters in *out. */
static void add_leg(const tf_leg *leg, bool detailed, tf_peer_stats *out)
{
    tf_link_stats link;
    tf_peer_route *routes = &out->all_routes[(size_t)leg->offer.id * TF_ROUTE_COUNT];
    tf_link_get_stats(leg->link, &link);
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        add_counters(&link.routes[i], &routes[i].stats);
        routes[i].stats = link.routes[i];
        routes[i].slot = tf_link_has_slot(leg->link, (tf_route)i);
        routes[i].metered = leg->offer.metered;
        (void)snprintf(routes[i].interface, sizeof(routes[i].interface), "%s", tf_dialler_interface(leg, (tf_route)i));
    }
    out->moves += leg->moves;
    if (!detailed) {
        return;
    }
    describe_addresses(leg, routes);
    if (leg->keyring != NULL) {
        describe_keys(leg, out);
    }
}

/* An uplink that has not joined the session is listed as down. */
static void describe_route(const tf_connection *c, size_t id, tf_peer_stats *out)
{
    tf_peer_route *route = &out->all_routes[id];
    tf_route kind = tf_route_kind(id);
    unsigned leg = (unsigned)(id / TF_ROUTE_COUNT);
    const tf_dialler_view d =
        c->peer != NULL && c->agreed.dialler ? tf_peer_dialler(c->peer, leg) : (tf_dialler_view){0};
    const tf_leg *joined = tf_leg_find(c, leg);
    const tf_peer *via = joined != NULL ? joined->via : NULL;
    if (joined == NULL && d.binding != NULL && d.binding->is_via) {
        via = tf_vias_relay(c->peer->vias, leg - tf_vias_leg_of(c->peer->vias, 0));
    }
    route->circuit = via != NULL && kind == TF_ROUTE_STREAM;
    route->direct = via != NULL && kind == TF_ROUTE_DATAGRAM;
    if (route->direct && route->stats.rtt_samples == 0) {
        return; /* a direct route is listed once it has worked */
    }
    if (route->direct && joined != NULL) {
        memcpy(route->interface, joined->direct.interface, sizeof(route->interface));
    }
    if (via != NULL && route->circuit) {
        char where[TF_ENDPOINT_TEXT_MAX];
        (void)snprintf(route->remote, sizeof(route->remote), "%.79s", tf_endpoint_format(&via->uri.stream, where));
    }
    if (joined == NULL) {
        if (d.binding == NULL || (d.binding->listed.count == 0 && c->peer->vias == NULL)) {
            return;
        }
        memcpy(route->interface, d.binding->listed.list[0].name, sizeof(route->interface));
        route->metered = tf_egress_matches(c->peer->uri.metered, route->interface);
        route->stats.verdict = TF_VERDICT_DOWN;
        route->stats.since = d.policy->lost_at != 0 ? d.policy->lost_at : tf_edge_now();
    }
    route->agreed = (c->agreed.routes & (1u << kind)) != 0;
    route->carries = ((c->agreed.send_routes | c->agreed.receive_routes) & (1u << kind)) != 0;
    route->fallback = d.binding != NULL && tf_binding_is_on_fallback(d.binding, kind);
    out->route_count = id < out->route_count ? out->route_count : id + 1;
}

void tf_connection_add_stats(const tf_connection *c, bool detailed, tf_peer_stats *out)
{
    tf_link_stats link;
    tf_link_get_stats(c->link, &link);
    for (const tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        add_leg(leg, detailed, out);
    }
    for (size_t id = 0; id < TF_ROUTES_MAX; id++) {
        describe_route(c, id, out);
    }
    out->connected = true;
    out->messages_sent += link.messages_sent;
    out->messages_received += link.messages_received;
    out->resumes += link.resumes;
    out->ring_segments = link.ring_segments;
    out->ring_bytes = link.ring_bytes;
}

tf_traffic_stats tf_connection_traffic(const tf_connection *c)
{
    tf_link_capacity capacity = tf_link_get_capacity(c->link);
    tf_conn_backlog backlog = tf_conn_get_backlog(c->conn);
    tf_traffic_stats stats = {.rate = capacity.rate,
                              .queue_delay = capacity.queue_delay,
                              .held = backlog.held,
                              .metered = tf_link_is_metered(c->link),
                              .metered_sent = capacity.metered_sent,
                              .metered_received = capacity.metered_received};
    if (tf_conn_compression(c->conn) != NULL) {
        tf_compression_totals totals = tf_compression_get_totals(tf_conn_compression(c->conn));
        stats.compress = true;
        stats.saved_sent = totals.saved_sent;
        stats.saved_received = totals.saved_received;
    }
    memcpy(stats.waiting, backlog.waiting, sizeof(stats.waiting));
    for (const tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        for (size_t kind = 0; kind < TF_ROUTE_COUNT; kind++) {
            stats.poor[(size_t)leg->offer.id * TF_ROUTE_COUNT + kind] = tf_link_poor_reason(leg->link);
        }
    }
    return stats;
}

static int merit(const tf_peer_route *route)
{
    int health = route->stats.verdict == TF_VERDICT_UP ? 2 : route->stats.verdict == TF_VERDICT_STALLED ? 1 : 0;
    return route->agreed ? 1 + 2 * health + route->slot : 0;
}

static void summarize_kinds(tf_peer_stats *out)
{
    memcpy(out->routes, out->all_routes, sizeof(out->routes));
    out->route_count = out->route_count > 0 ? out->route_count : TF_ROUTE_COUNT;
    for (size_t id = TF_ROUTE_COUNT; id < out->route_count; id++) {
        tf_peer_route *sum = &out->routes[tf_route_kind(id)];
        tf_peer_route other = out->all_routes[id];
        if (merit(&other) > merit(sum)) {
            other = *sum;
            *sum = out->all_routes[id];
        }
        add_counters(&sum->stats, &other.stats);
    }
}

/* -- a peer -------------------------------------------------------------------------------------------------------- */

void tf_peer_get_stats(const tf_peer *peer, tf_peer_stats *out)
{
    if (peer == NULL || out == NULL) {
        return;
    }
    tf_client_stats client;
    tf_peer_lock(peer);
    *out = peer->past;
    if (peer->connection != NULL) {
        tf_connection_add_stats(peer->connection, true, out);
    }
    summarize_kinds(out);
    tf_client_get_stats(peer->client, &client);
    out->now = tf_edge_now();
    out->sessions = client.sessions;
    out->sends = client.sent;
    out->resends = client.resent;
    out->acks = client.acked;
    out->duplicates = client.duplicates;
    out->refusals = client.refusals;
    out->activities = client.activities;
    out->repeats = client.repeats;
    out->gaps = client.gaps;
    out->binds_coincide = tf_binding_coincides(tf_peer_dialler(peer, 0).binding);
    tf_peer_unlock(peer);
}

const char *tf_peer_fanout_problem(const tf_peer *peer)
{
    const char *problem = peer->connection != NULL ? tf_connection_fanout_problem(peer->connection) : NULL;
    return problem != NULL ? problem : "";
}

void tf_peer_get_traffic_stats(const tf_peer *peer, tf_traffic_stats *out)
{
    if (peer == NULL || out == NULL) {
        return;
    }
    tf_peer_lock(peer);
    *out = peer->connection != NULL ? tf_connection_traffic(peer->connection) : (tf_traffic_stats){0};
    out->metered_sent += peer->past_metered_sent;
    out->metered_received += peer->past_metered_received;
    tf_peer_unlock(peer);
}

bool tf_peer_ping(tf_peer *peer, tf_ping *out)
{
    if (peer == NULL || out == NULL) {
        return false;
    }
    tf_connection *c = peer->connection;
    if (c == NULL || c->failed) {
        return false;
    }
    tf_link_probe(c->link, tf_edge_now());
    *out = (tf_ping){.session = c->session};
    for (unsigned id = 0; id < TF_ROUTES_MAX; id++) {
        const tf_leg *leg = tf_leg_find(c, id / TF_ROUTE_COUNT);
        out->probes[id] = leg != NULL ? tf_link_next_probe(leg->link, tf_route_kind(id)) : UINT64_MAX;
    }
    tf_connection_touch(c);
    return true;
}

tf_ping_state tf_peer_route_pinged(const tf_peer *peer, const tf_ping *ping, size_t id, tf_time *rtt)
{
    if (peer == NULL || ping == NULL || rtt == NULL || id >= TF_ROUTES_MAX) {
        return TF_PING_LOST;
    }
    const tf_connection *c = peer->connection;
    if (c == NULL || c->session != ping->session) {
        return TF_PING_LOST;
    }
    const tf_leg *leg = tf_leg_find(c, (unsigned)(id / TF_ROUTE_COUNT));
    if (leg == NULL || tf_link_next_probe(leg->link, tf_route_kind(id)) <= ping->probes[id]) {
        return TF_PING_WAITING;
    }
    return tf_link_probe_rtt(leg->link, tf_route_kind(id), ping->probes[id], rtt) ? TF_PING_ANSWERED : TF_PING_SENT;
}

/* -- references ---------------------------------------------------------------------------------------------------- */

/* The connection with the next greater session number; NULL: none. Numbers are random, so this is no order that means
 * anything, but one that stays while connections come and go. */
static const tf_connection *after(const tf_node *node, const tf_node_refs_cursor *cursor)
{
    const tf_connection *next = NULL;
    for (const tf_connection *c = tf_connection_next(node, NULL); c != NULL; c = c->next) {
        bool follows = c->session > cursor->session && (next == NULL || c->session < next->session);
        next = follows ? c : next;
    }
    return next;
}

static void summary(const tf_session *session, tf_node_refs_cursor *cursor, tf_node_ref *out)
{
    out->is_summary = true;
    tf_session_get_stats(session, &out->stats);
    out->waiting = tf_session_out_items(session);
    out->waiting_bytes = tf_session_out_bytes(session);
    cursor->within = false;
}

bool tf_node_refs_next(const tf_node *node, tf_node_refs_cursor *cursor, tf_node_ref *out)
{
    if (node == NULL || cursor == NULL || out == NULL) {
        return false;
    }
    const tf_connection *c = cursor->within ? tf_connection_by_session(node, cursor->session) : NULL;
    if (c == NULL) { /* another one, also when the last has ended meanwhile */
        c = after(node, cursor);
        if (c == NULL) {
            return false;
        }
        *cursor = (tf_node_refs_cursor){.session = c->session, .within = true};
    }
    const tf_session *session = tf_conn_session(c->conn);
    *out = (tf_node_ref){.peer = c->peer_id, .session = c->session};
    if (!tf_session_next_entry(session, &cursor->entry, &out->entry)) {
        summary(session, cursor, out);
    }
    return true;
}

void tf_node_refs_stats(const tf_node *node, tf_router_stats *out)
{
    if (node == NULL || out == NULL) {
        return;
    }
    tf_hub_stats stats;
    tf_hub_get_stats(node->hub, &stats);
    *out = stats.refs;
}
