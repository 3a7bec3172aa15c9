#include "node/runtime/direct.h"

#include "node/runtime/connection.h"
#include "node/runtime/peer_internal.h"
#include "node/runtime/sockets.h"

#define PROBE_TYPE 0x01u /* a sealed packet begins with 0x40 to 0x43 */
#define PROBE_LEN 9u
#define ROUNDS 8u
#define ROUND_SPACING (250 * TF_MS)
#define ATTEMPTS 3u /* until an address changes or a route comes up */
#define ATTEMPT_SPACING (4 * TF_SECOND)
#define LAST_PAUSE (40 * TF_SECOND) /* lets the NATs forget the earlier attempts */
/* The first probes open our NAT without reaching the peer's, which might otherwise give its port to them. */
#define FIRST_HOPS 2

typedef struct tf_direct {
    tf_address targets[TF_ADDRESSES_MAX];
    size_t target_count;
    tf_leg *leg; /* of the current attempt; NULL: none */
    tf_timer timer;
    tf_time allowed_at; /* of the next attempt */
    unsigned attempts;
    unsigned round;
    bool asked;   /* dialler: it waits for the peer's addresses */
    bool changed; /* acceptor: the dialler has yet to hear that our address has changed */
} tf_direct;

static const uint8_t mapped[12] = {[10] = 0xff, [11] = 0xff};

static void write_address(tf_writer *w, const tf_address *address)
{
    if (address->u.any.sa_family == AF_INET) {
        tf_wr_bytes(w, tf_slice_of(mapped, sizeof(mapped)));
        tf_wr_bytes(w, tf_slice_of(&address->u.v4.sin_addr, sizeof(address->u.v4.sin_addr)));
    } else {
        tf_wr_bytes(w, tf_slice_of(&address->u.v6.sin6_addr, sizeof(address->u.v6.sin6_addr)));
    }
    tf_wr_u16(w, tf_address_port(address));
}

/* False: no host should be probed there (unspecified, link-local, multicast, or port 0). */
static bool read_address(const uint8_t bytes[TF_ADDRESS_LEN], tf_address *out)
{
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6};
    memcpy(&v6.sin6_addr, bytes, sizeof(v6.sin6_addr));
    memcpy(&v6.sin6_port, bytes + sizeof(v6.sin6_addr), sizeof(v6.sin6_port));
    const uint8_t *v4 = bytes + sizeof(mapped);
    bool special =
        memcmp(bytes, mapped, sizeof(mapped)) == 0 ? v4[0] >= 224 || (v4[0] == 169 && v4[1] == 254) : bytes[0] >= 0xfe;
    return tf_address_from_sockaddr(out, (struct sockaddr *)&v6, sizeof(v6)) == TF_OK && !special &&
           v6.sin6_port != 0 && !tf_address_is_any(out);
}

void tf_direct_leg_opened(tf_leg *leg)
{
    leg->direct.addresses_due = leg->via == NULL && leg->direct.addresses_len > 0;
}

void tf_direct_write(tf_leg *leg)
{
    tf_writer w;
    tf_wr_init(&w, leg->direct.addresses, sizeof(leg->direct.addresses));
    const tf_agreed *agreed = &leg->connection->agreed;
    if (leg->via == NULL && !agreed->dialler && (agreed->features & TF_FEATURE_DIRECT) != 0 &&
        !tf_address_eq(&leg->to, &leg->direct.observed)) {
        leg->direct.observed = leg->to;
        write_address(&w, &leg->to);
        leg->direct.addresses_len = tf_wr_len(&w);
        leg->direct.addresses_due = true;
    }
    if (leg->direct.addresses_due && leg->stream != NULL && tf_stream_room(leg->stream) > 0) {
        leg->direct.addresses_due = !tf_leg_write_frame(leg->stream, TF_FRAME_ADDRESSES,
                                                        tf_slice_of(leg->direct.addresses, leg->direct.addresses_len));
    }
}

/* A leg to a relay that has observed its socket; NULL: there is none of this family. */
static const tf_leg *base_of(const tf_node *node, int family)
{
    const tf_leg *best = NULL;
    for (const tf_peer *peer = tf_peers_first(node); peer != NULL; peer = peer->next) {
        for (unsigned i = 0; peer->connection != NULL && peer->connection->agreed.dialler && i < TF_LEGS_MAX; i++) {
            const tf_leg *leg = tf_leg_find(peer->connection, i);
            if (leg != NULL && leg->direct.observed.u.any.sa_family == family && leg->socket != NULL &&
                !leg->offer.metered && tf_link_live_routes(leg->link) == TF_ROUTES_BOTH &&
                (best == NULL || leg->offer.rank <= best->offer.rank)) {
                best = leg;
            }
        }
    }
    return best;
}

/* Queues our observed and local addresses. False: we know none. */
static bool offer_addresses(tf_leg *leg)
{
    tf_writer w;
    tf_wr_init(&w, leg->direct.addresses, sizeof(leg->direct.addresses));
    for (int v6 = 0; v6 <= 1; v6++) {
        const tf_leg *base = base_of(leg->connection->node, v6 ? AF_INET6 : AF_INET);
        if (base == NULL) {
            continue;
        }
        tf_address local = *tf_stream_local(base->stream);
        tf_address_set_port(&local, tf_address_port(tf_datagram_local(base->socket)));
        if (!tf_address_eq(&local, &base->direct.observed)) {
            write_address(&w, &local);
        }
        write_address(&w, &base->direct.observed);
    }
    leg->direct.addresses_len = tf_wr_len(&w);
    leg->direct.addresses_due = leg->direct.addresses_len > 0;
    return leg->direct.addresses_due;
}

static void send_probe(const tf_leg *leg, tf_datagram *socket, const tf_datagram_path *to, int hops)
{
    uint8_t probe[PROBE_LEN];
    tf_writer w;
    tf_wr_init(&w, probe, sizeof(probe));
    tf_wr_u8(&w, PROBE_TYPE);
    tf_wr_u64(&w, leg->remote_connection_id);
    tf_datagram_set_hops(socket, hops);
    tf_err err = tf_datagram_send(socket, to, tf_slice_of(probe, sizeof(probe)));
    (void)err; /* the next round repeats it */
    tf_datagram_set_hops(socket, -1);
}

static void on_timer(void *ctx)
{
    tf_connection *c = ctx;
    tf_direct *direct = c->direct;
    tf_connection_touch(c);
    if (direct->leg == NULL || direct->round == ROUNDS) {
        direct->leg = NULL;
        return;
    }
    for (size_t i = 0; i < direct->target_count; i++) {
        const tf_address *to = &direct->targets[i];
        const tf_leg *base = base_of(c->node, to->u.any.sa_family);
        if (base != NULL && (!tf_address_is_loopback(to) || tf_address_is_loopback(&base->to))) {
            send_probe(direct->leg, base->socket, &(tf_datagram_path){.peer = *to},
                       direct->round == 0 ? FIRST_HOPS : -1);
        }
    }
    direct->round++;
    tf_timer_set(&direct->timer, tf_edge_now() + ROUND_SPACING);
}

/* NULL: the connection is not to be upgraded. */
static tf_direct *state_of(tf_connection *c)
{
    if (!c->relayed || !tf_mesh_allows_direct(c->node) || (c->peer != NULL && c->peer->uri.no_direct) ||
        (c->agreed.features & TF_FEATURE_DIRECT) == 0) {
        return NULL;
    }
    if (c->direct == NULL && (c->direct = tf_alloc(c->node->mem, sizeof(*c->direct))) != NULL) {
        tf_timer_init(&c->direct->timer, c->node, on_timer, c);
        c->direct->allowed_at = c->agreed.dialler ? tf_edge_now() + ROUND_SPACING : 0;
    }
    return c->direct;
}

static void reset_attempts(tf_direct *direct)
{
    direct->attempts = 0;
    direct->allowed_at = tf_time_min(direct->allowed_at, tf_edge_now() + ATTEMPT_SPACING);
}

void tf_direct_watch(tf_connection *c)
{
    tf_direct *direct = state_of(c);
    tf_leg *best = NULL;
    if (direct == NULL || direct->leg != NULL) {
        return;
    }
    if ((tf_connection_live_routes(c) & TF_ROUTES_DATAGRAM) != 0) {
        reset_attempts(direct);
        return;
    }
    for (tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        bool fits =
            leg->via != NULL && leg->keyring != NULL && tf_link_verdict(leg->link, TF_ROUTE_STREAM) == TF_VERDICT_UP;
        best = fits && (best == NULL || !best->has_to) ? leg : best;
    }
    if (best == NULL || (c->agreed.dialler ? direct->attempts >= ATTEMPTS : !direct->changed)) {
        return;
    }
    if (!c->agreed.dialler) {
        direct->changed = false;
        best->direct.addresses_len = 0;
        best->direct.addresses_due = true;
    } else if (tf_edge_now() < direct->allowed_at) {
        tf_timer_set(&direct->timer, direct->allowed_at);
    } else if (offer_addresses(best)) {
        direct->asked = true;
        direct->attempts++;
        direct->allowed_at = tf_edge_now() + (direct->attempts + 1 == ATTEMPTS ? LAST_PAUSE : ATTEMPT_SPACING) +
                             tf_link_slots_srtt(c->link);
        tf_timer_set(&direct->timer, direct->allowed_at);
    }
    tf_direct_write(best);
}

void tf_direct_restart(tf_node *node)
{
    for (tf_connection *c = tf_connection_next(node, NULL); c != NULL; c = c->next) {
        if (c->direct != NULL) {
            reset_attempts(c->direct);
            c->direct->changed = true;
            tf_connection_touch(c);
        }
    }
}

static void start_probing(tf_direct *direct, tf_leg *leg, tf_slice payload, tf_time delay)
{
    for (tf_leg *old = leg->connection->legs; old != NULL; old = old->next) {
        if (old->via != NULL && tf_link_verdict(old->link, TF_ROUTE_DATAGRAM) == TF_VERDICT_DOWN) {
            tf_leg_mute(old); /* a failed route stops sending */
        }
    }
    direct->target_count = 0;
    for (size_t at = 0; at < payload.len; at += TF_ADDRESS_LEN) {
        direct->target_count += read_address(payload.data + at, &direct->targets[direct->target_count]) ? 1 : 0;
    }
    direct->leg = leg;
    direct->round = 0;
    direct->asked = false;
    tf_timer_set(&direct->timer, tf_edge_now() + delay);
}

tf_err tf_direct_take_addresses(tf_leg *leg, tf_slice payload)
{
    tf_connection *c = leg->connection;
    tf_direct *direct = leg->via != NULL && leg->keyring != NULL ? state_of(c) : NULL;
    tf_address observed;
    if (payload.len % TF_ADDRESS_LEN != 0) {
        return TF_ERR_PEER_SYNTAX;
    }
    if (leg->via == NULL && c->agreed.dialler && payload.len > 0 && read_address(payload.data, &observed) &&
        !tf_address_eq(&observed, &leg->direct.observed)) {
        leg->direct.observed = observed;
        tf_direct_restart(c->node);
    }
    if (direct == NULL) {
        return TF_OK;
    }
    if (payload.len == 0) {
        reset_attempts(direct);
    } else if (direct->asked) {
        start_probing(direct, leg, payload, 0);
    } else if (!c->agreed.dialler && tf_edge_now() >= direct->allowed_at && offer_addresses(leg)) {
        direct->allowed_at = tf_edge_now() + ATTEMPT_SPACING / 2;
        start_probing(direct, leg, payload, tf_link_srtt(leg->link, TF_ROUTE_STREAM) / 2);
    }
    return TF_OK;
}

bool tf_direct_take_probe(tf_node *node, tf_datagram *socket, const tf_datagram_path *from, tf_slice packet)
{
    tf_reader r;
    tf_rd_init(&r, packet);
    tf_leg *leg =
        packet.len == PROBE_LEN && tf_rd_u8(&r) == PROBE_TYPE ? tf_sockets_find_leg(node, tf_rd_u64(&r)) : NULL;
    if (leg == NULL) {
        return false;
    }
    tf_connection *c = leg->connection;
    if (c->direct == NULL || c->direct->leg != leg) {
        return true;
    }
    if (c->agreed.dialler) {
        c->direct->leg = NULL;
        tf_leg_set_datagram(leg, socket, &from->peer, NULL);
        tf_link_probe_leg(leg->link, tf_edge_now());
        tf_connection_touch(c);
    } else {
        send_probe(leg, socket, from, -1);
    }
    return true;
}

void tf_direct_free(tf_connection *c)
{
    if (c->direct != NULL) {
        tf_timer_stop(&c->direct->timer);
        tf_free(c->node->mem, c->direct, sizeof(*c->direct));
        tf_sockets_release(c->node, NULL);
    }
}
