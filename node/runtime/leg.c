#include "node/runtime/leg.h"

#include "node/base/dial.h"
#include "node/runtime/acceptor.h"
#include "node/runtime/connection.h"
#include "node/runtime/peer_internal.h"
#include "node/runtime/sockets.h"
#include "paths/link_metered.h"

/* -- bytes on the network ------------------------------------------------------------------------------------------ */

#define UDP_HEADER 8u

static void add_bytes(tf_usage_bytes *sum, uint64_t bytes, bool is_metered)
{
    sum->all += bytes;
    sum->metered += is_metered ? bytes : 0;
}

static void count_packet(tf_leg *leg, const tf_address *peer, size_t len)
{
    add_bytes(&leg->usage, tf_address_ip_header(peer) + UDP_HEADER + len, leg->offer.metered);
}

static void count_stream(const tf_leg *leg, tf_usage_bytes *sum)
{
    if (leg->stream != NULL) {
        add_bytes(sum, tf_stream_wire_bytes(leg->stream), leg->is_stream_metered);
    }
}

void tf_leg_add_usage(const tf_leg *leg, tf_usage_bytes *sum)
{
    sum->all += leg->usage.all;
    sum->metered += leg->usage.metered;
    count_stream(leg, sum);
}

/* -- the datagram route -------------------------------------------------------------------------------------------- */

#define PACKETS_TURN 1024u /* packets pulled in one flush; the rest comes in the next turn */

void tf_leg_set_datagram(tf_leg *leg, tf_datagram *socket, const tf_address *to, const tf_address *from)
{
    bool first = !leg->has_to;
    leg->candidate.path.peer = (tf_address){0}; /* what it came by may be closed */
    leg->candidate.socket = NULL;
    leg->socket = socket;
    leg->to = *to;
    leg->from = from == NULL ? (tf_address){0} : *from;
    leg->has_to = true;
    if (first) {
        leg->tcp.checked_at = 0; /* until the link knows that the routes share a path, it sends a backlog on both */
    }
    uint64_t newest = leg->keyring == NULL ? 0 : tf_keyring_newest(leg->keyring);
    if (first && newest != 0) {
        tf_link_datagram_up(leg->link, tf_edge_now(), newest);
        tf_connection_touch(leg->connection);
    }
}

tf_datagram_path tf_leg_path(const tf_leg *leg)
{
    return (tf_datagram_path){.peer = leg->to, .local = leg->from};
}

bool tf_leg_has_live_datagrams(const tf_leg *leg)
{
    return (tf_link_live_routes(leg->link) & TF_ROUTES_DATAGRAM) != 0;
}

bool tf_legs_forget_socket(tf_node *node, const tf_datagram *socket)
{
    bool unused = true;
    for (tf_leg *leg = NULL; (leg = tf_leg_next(node, leg)) != NULL;) {
        if (leg->socket == socket && leg->via != NULL) {
            unused = false;
        } else if (leg->socket == socket) {
            leg->socket = NULL;
        }
        if (leg->candidate.socket == socket) {
            leg->candidate.path.peer = (tf_address){0};
            leg->candidate.socket = NULL;
        }
    }
    return unused;
}

/* A new address counts only once it has answered a challenge and the old one has not, so that one who races copies of
 * our peer's packets from elsewhere wins nothing. Until then copies go to both. */
static void moved(tf_leg *leg, tf_datagram *socket, const tf_datagram_path *from, size_t len)
{
    if (tf_address_eq(&from->peer, &leg->to)) {
        if (leg->via != NULL && !tf_leg_has_live_datagrams(leg)) {
            tf_leg_set_datagram(leg, socket, &from->peer, &from->local); /* our own end of a direct route has moved */
        }
        return;
    }
    if (!tf_address_is_set(&leg->candidate.path.peer) ||
        (tf_link_datagram_move_is_stale(leg->link) && !tf_address_eq(&from->peer, &leg->candidate.path.peer))) {
        leg->candidate.path = (tf_datagram_path){.peer = from->peer, .local = from->local};
        leg->candidate.socket = socket;
        leg->candidate.credit = 0;
        if (tf_address_eq(&from->peer, &leg->candidate.last)) {
            tf_link_datagram_moved_again(leg->link, tf_edge_now());
        } else {
            leg->candidate.last = from->peer;
            tf_link_datagram_moved(leg->link, tf_edge_now());
        }
    }
    if (tf_address_eq(&from->peer, &leg->candidate.path.peer)) {
        leg->candidate.credit += 3 * len;
    }
}

void tf_leg_decide_candidate(tf_leg *leg, bool takes_it)
{
    if (!tf_address_is_set(&leg->candidate.path.peer)) {
        return; /* another address was set meanwhile */
    }
    TF_LOG_SESSION(leg->connection, TF_LOG_INFO, takes_it ? "address_moved" : "address_kept",
                   tf_log_address("from", &leg->to), tf_log_address("to", &leg->candidate.path.peer));
    if (takes_it) {
        leg->moves++;
        leg->to = leg->candidate.path.peer;
        leg->from = leg->candidate.path.local;
        leg->socket = leg->candidate.socket;
    }
    leg->candidate.path.peer = (tf_address){0};
    leg->candidate.credit = 0;
}

/* Its keys are used up: nothing goes by datagram until a new handshake brings others. */
static void end_generation(tf_leg *leg)
{
    tf_link_datagram_down(leg->link, tf_edge_now());
    tf_dialler_new_generation(tf_dialler_of(leg), "keys_used_up");
}

static void count_bad_packet(tf_node *node, tf_err err)
{
    if (err == TF_ERR_PEER_REPLAY) {
        node->stats.packets_replayed++;
    } else if (err == TF_ERR_PEER_SYNTAX) {
        node->stats.packets_unknown++;
    } else if (err != TF_ERR_NOMEM) {
        node->stats.packets_forged++;
    }
}

void tf_legs_take_packet(tf_node *node, tf_datagram *socket, const tf_datagram_path *from, tf_slice packet)
{
    uint8_t plain[TF_DATAGRAM_MAX];
    uint64_t id = 0;
    tf_opened opened;
    node->stats.packets_received++;
    tf_leg *leg = tf_keys_packet_connection_id(packet, &id) ? tf_sockets_find_leg(node, id) : NULL;
    const struct tf_keyring_entry *entry = leg != NULL ? tf_keyring_find(leg->keyring, id) : NULL;
    if (entry == NULL || leg->connection->failed ||
        (!tf_address_is_loopback(&from->peer) && tf_connection_is_confined(leg->connection))) {
        node->stats.packets_unknown++;
        return;
    }
    uint64_t generation = entry->generation;
    tf_err err = tf_keys_open(entry->keys, tf_edge_now(), packet, plain, sizeof(plain), &opened);
    if (err != TF_OK) {
        count_bad_packet(node, err);
        if (tf_keys_is_exhausted(entry->keys)) {
            end_generation(leg);
        }
        return;
    }
    count_packet(leg, &from->peer, packet.len);
    if (leg->via != NULL && tf_direct_ignores(leg, socket, from)) {
        return;
    }
    tf_direct_note_packet(leg);
    if (generation > leg->heard_generation) {
        leg->heard_generation = generation;
    }
    if (!leg->has_to || leg->socket == NULL) {
        tf_leg_set_datagram(leg, socket, &from->peer, &from->local);
    } else if (opened.newest && generation == leg->heard_generation) {
        moved(leg, socket, from, packet.len);
    }
    err = tf_link_recv_packet(leg->link, tf_edge_now(), generation, opened.pn, opened.plain);
    if (err != TF_OK) {
        tf_connection_fail(leg->connection, err);
    }
    tf_connection_touch(leg->connection);
}

/* False: the socket is full. */
static bool send_packet(tf_leg *leg, const tf_link_packet *packet, uint8_t *buf, size_t cap)
{
    tf_keys *keys = tf_keyring_get(leg->keyring, packet->generation);
    if (keys == NULL) {
        return true; /* erased meanwhile: counts as lost */
    }
    size_t len = packet->len + TF_PACKET_OVERHEAD;
    tf_slice plain = tf_slice_of(buf + TF_PACKET_HEADER, packet->len);
    tf_err err = tf_keys_seal(keys, tf_edge_now(), packet->number, plain, buf, cap);
    if (err != TF_OK) {
        if (tf_keys_is_exhausted(keys)) {
            end_generation(leg);
        }
        return true;
    }
    tf_err sent = TF_OK;
    /* One that has not yet answered gets no more than it could send itself. */
    bool in_credit = len <= leg->candidate.credit || tf_link_datagram_move_answered(leg->link);
    if (!packet->to_current_only && tf_address_is_set(&leg->candidate.path.peer) && in_credit) {
        leg->candidate.credit -= len < leg->candidate.credit ? len : leg->candidate.credit;
        sent = tf_datagram_send(leg->candidate.socket, &leg->candidate.path, tf_slice_of(buf, len));
    }
    if (!packet->to_candidate) {
        tf_datagram_path to = tf_leg_path(leg);
        sent = tf_datagram_send(leg->socket, &to, tf_slice_of(buf, len));
    }
    count_packet(leg, &leg->to, len);
    return sent != TF_ERR_AGAIN;
}

#define SHARED_FLUSH_CONNECTIONS 100u /* with so many, a turn often answers several, and one call sends all packets */

static void flush_datagrams(tf_leg *leg)
{
    uint8_t buf[TF_PACKET_MAX];
    tf_link_packet packet;
    if (leg->keyring == NULL || !leg->has_to || leg->socket == NULL || tf_direct_is_resting(leg)) {
        return;
    }
    for (unsigned i = 0; i < PACKETS_TURN; i++) {
        if (!tf_link_pull_packet(leg->link, tf_edge_now(), buf + TF_PACKET_HEADER, TF_PACKET_PLAIN_MAX, &packet)) {
            bool shares_flush = tf_connections_count(leg->connection->node) >= SHARED_FLUSH_CONNECTIONS;
            if (i > 0 && !shares_flush) { /* right behind the stream's copies, so the peer wakes once for both */
                (void)tf_datagram_flush(leg->socket);
            }
            return;
        }
        if (!send_packet(leg, &packet, buf, sizeof(buf))) {
            return;
        }
    }
    tf_connection_touch(leg->connection);
}

void tf_leg_mute(tf_leg *leg)
{
    leg->socket = NULL;
}

/* -- slow paths ---------------------------------------------------------------------------------------------------- */

/* On a slow path, probes wait behind data for longer than the link allows. Progress of TCP keeps the stream alive. */
#define CHECK_WHILE_UP (1 * TF_SECOND)
#define CHECK_OTHERWISE (100 * TF_MS)
#define CRAWL_PAUSE (3 * TF_SECOND) /* plus two round trips: the longest gap between two signs of progress */

/* A NAT pool or a proxy gives the routes different addresses. Then only the dialler knows that they share an uplink. */
static bool has_one_path(const tf_leg *leg)
{
    if (!leg->has_to ||
        strcmp(tf_dialler_interface(leg, TF_ROUTE_STREAM), tf_dialler_interface(leg, TF_ROUTE_DATAGRAM)) != 0) {
        return false;
    }
    return leg->offer.shared || tf_address_same_host(&leg->to, tf_stream_remote(leg->stream));
}

void tf_leg_check_tcp(tf_leg *leg, tf_time now)
{
    bool up = tf_link_verdict(leg->link, TF_ROUTE_STREAM) == TF_VERDICT_UP;
    const bool is_prompt = up && now < tf_link_stream_late_at(leg->link);
    if (is_prompt || leg->tcp.checked_at == 0) {
        leg->tcp.mark = (tf_stream_mark){0};
    }
    if (leg->stream == NULL || now < leg->tcp.checked_at + (is_prompt ? CHECK_WHILE_UP : CHECK_OTHERWISE)) {
        return;
    }
    /* While the stream is prompt, the link's own estimate will do, and costs no system call. */
    tf_time rtt = is_prompt && leg->tcp.checked_at != 0 ? 0 : tf_stream_rtt(leg->stream);
    leg->tcp.checked_at = now;
    if (!is_prompt && tf_stream_has_crawled(leg->stream, &leg->tcp.mark)) {
        leg->tcp.crawled_at = now;
        leg->tcp.crawls_until = now + CRAWL_PAUSE + 2 * rtt;
        tf_link_stream_crawls(leg->link, leg->tcp.crawls_until);
    }
    if (up || now < leg->tcp.crawls_until) {
        tf_link_stream_shares_path(leg->link, !has_one_path(leg) ? 0 : up ? now + CRAWL_PAUSE : leg->tcp.crawls_until);
    }
    tf_time session_timeout = leg->connection->node->limits.session_timeout;
    tf_stream_set_timeout(leg->stream,
                          tf_dial_user_timeout(leg->link, rtt, session_timeout, tf_leg_is_crawling(leg, now)));
}

tf_time tf_leg_tcp_deadline(const tf_leg *leg)
{
    const tf_time late_at = leg->stream != NULL ? tf_link_stream_late_at(leg->link) : TF_NEVER;
    return tf_time_max(late_at, leg->tcp.checked_at + CHECK_OTHERWISE);
}

bool tf_leg_is_crawling(const tf_leg *leg, tf_time now)
{
    return leg->stream != NULL && now < leg->tcp.crawls_until;
}

tf_routes tf_leg_live_routes(const tf_leg *leg)
{
    tf_routes live = tf_link_live_routes(leg->link);
    bool crawls = (live & TF_ROUTES_STREAM) == 0 && tf_leg_is_crawling(leg, tf_edge_now());
    return crawls ? (tf_routes)(live | TF_ROUTES_STREAM) : live;
}

/* -- the stream and the keys --------------------------------------------------------------------------------------- */

tf_leg *tf_leg_find(const tf_connection *c, unsigned id)
{
    tf_leg *leg = c != NULL ? c->legs : NULL;
    while (leg != NULL && leg->offer.id != id) {
        leg = leg->next;
    }
    return leg;
}

tf_leg *tf_leg_next(const tf_node *node, const tf_leg *after)
{
    tf_leg *leg = after != NULL ? after->next : NULL;
    const tf_connection *c = after != NULL ? after->connection->next : tf_connection_next(node, NULL);
    for (; leg == NULL && c != NULL; c = c->next) {
        leg = c->legs;
    }
    return leg;
}

/* The long keepalive of metered= saves nothing on a free uplink. A NAT could forget its route. And with a stale round trip,
 * a new queue there would look like an outage, and move a backlog to the metered uplink (scenario default-rival). */
static bool is_free_beside_metered(const tf_connection *c, const tf_agreed *agreed, const tf_peer *via)
{
    return c->peer != NULL && agreed->dialler && via == NULL && !agreed->leg.metered &&
           tf_node_has_metered_keepalive(c->node, &c->peer->uri);
}

tf_err tf_leg_open(tf_leg **out, tf_connection *c, const tf_agreed *agreed, const tf_peer *via, uint64_t circuit)
{
    const tf_leg_config config = {.id = agreed->leg.id,
                                  .rank = agreed->leg.rank,
                                  .metered = agreed->leg.metered,
                                  .relayed = via != NULL,
                                  .relays = agreed->leg.relays,
                                  .keepalive = is_free_beside_metered(c, agreed, via) ? TF_KEEPALIVE : 0};
    tf_leg *leg = tf_leg_find(c, config.id);
    tf_link *link = NULL;
    tf_err err = tf_link_open_leg(c->link, tf_edge_now(), &config, &link);
    if (err == TF_OK && leg != NULL && agreed->resumed) {
        c->node->stats.sessions_resumed++;
        err = tf_link_resume(link, tf_edge_now(), agreed->peer_next);
    }
    if (err != TF_OK) {
        return err;
    }
    if (leg == NULL) {
        leg = tf_alloc(c->node->mem, sizeof(*leg));
        if (leg == NULL) {
            return TF_ERR_NOMEM;
        }
        *leg = (tf_leg){.next = c->legs, .connection = c, .link = link};
    }
    leg->offer = agreed->leg;
    leg->via = via;
    leg->remote_connection_id = agreed->remote_connection_id;
    leg->circuit = circuit;
    tf_direct_leg_opened(leg);
    *out = leg;
    return TF_OK;
}

void tf_leg_free(tf_leg *leg)
{
    tf_node *node = leg->connection->node;
    if (leg->keyring != NULL) {
        for (size_t i = 0; i < TF_KEYRING_MAX; i++) {
            tf_sockets_remove_id(node, leg->keyring->entries[i].connection_id);
            tf_keys_free(leg->keyring->entries[i].keys);
        }
        tf_free(node->mem, leg->keyring, sizeof(*leg->keyring));
    }
    tf_stream_free(leg->stream);
    tf_free(node->mem, leg, sizeof(*leg));
}

/* The keys learn that the peer has followed their phase, even when none of its datagrams get through. */
static void tell_acked(tf_leg *leg, tf_time now)
{
    for (size_t i = 0; i < TF_KEYRING_MAX; i++) {
        const struct tf_keyring_entry *entry = &leg->keyring->entries[i];
        uint64_t number = 0;
        if (entry->keys != NULL && tf_link_packet_acked(leg->link, entry->generation, &number)) {
            tf_keys_acked(entry->keys, now, number);
        }
    }
}

void tf_leg_tick_keys(tf_leg *leg, tf_time now)
{
    if (leg->keyring != NULL) {
        tell_acked(leg, now);
        tf_keyring_tick(leg->keyring, now, 3 * tf_time_max(tf_link_srtt(leg->link, TF_ROUTE_DATAGRAM), TF_RTT_INITIAL));
    }
}

void tf_leg_erase_keys(tf_leg *leg, uint64_t generation)
{
    tf_sockets_remove_id(leg->connection->node, tf_keyring_erase(leg->keyring, generation));
}

void tf_leg_close_stream(tf_leg *leg)
{
    count_stream(leg, &leg->usage);
    tf_stream_free(leg->stream);
    leg->stream = NULL;
    tf_link_stream_down(leg->link, tf_edge_now());
    tf_connection_touch(leg->connection);
}

/* The link stops before a whole frame only if it is ADDRESSES. */
static tf_err take_frames(tf_leg *leg)
{
    tf_err err = TF_OK;
    while (err == TF_OK) {
        size_t consumed = 0;
        tf_reader r;
        tf_frame frame;
        err = tf_link_recv_stream(leg->link, tf_edge_now(), tf_stream_in(leg->stream), &consumed);
        tf_stream_consume(leg->stream, consumed);
        tf_rd_init(&r, tf_stream_in(leg->stream));
        if (err != TF_OK || tf_frame_read(&r, &frame) != TF_OK) {
            break;
        }
        tf_stream_consume(leg->stream, tf_frame_size(&frame));
        bool agreed = (leg->connection->agreed.features & TF_FEATURE_DIRECT) != 0;
        err = agreed ? tf_direct_take_addresses(leg, frame.u.payload) : TF_ERR_PEER_SYNTAX;
    }
    return err;
}

static void take_stream_bytes(tf_leg *leg)
{
    if (leg->stream == NULL || leg->connection->failed) {
        return;
    }
    tf_err err = take_frames(leg);
    if (err != TF_OK) {
        tf_connection_fail(leg->connection, err);
    }
    tf_connection_touch(leg->connection);
}

static void on_readable(void *ctx, tf_stream *stream)
{
    (void)stream;
    tf_leg *leg = ctx;
    tf_loop_count_callback(leg->connection->node);
    take_stream_bytes(leg);
}

static void on_writable(void *ctx, tf_stream *stream)
{
    (void)stream;
    tf_leg *leg = ctx;
    tf_connection_touch(leg->connection);
}

static void on_ended(void *ctx, tf_stream *stream, const tf_stream_end *end)
{
    tf_leg *leg = ctx;
    TF_LOG_SESSION(leg->connection, TF_LOG_INFO, "stream_ended",
                   tf_log_str("reason", tf_stream_reason_name(end->reason)), tf_log_str("text", end->text));
    TF_ASSERT(stream == leg->stream);
    tf_leg_close_stream(leg);
    tf_link_probe_leg(leg->link, tf_edge_now()); /* the peer's process may be gone */
    if (leg->connection->peer != NULL && !leg->connection->failed) {
        tf_peer_stream_ended(leg, end->text, end->reason == TF_STREAM_CLOSED);
    }
}

static const tf_stream_ops connection_stream_ops = {
    .readable = on_readable, .writable = on_writable, .ended = on_ended};

static tf_err make_keys(tf_leg *leg)
{
    const tf_agreed *agreed = &leg->connection->agreed;
    tf_node *node = leg->connection->node;
    tf_keys *keys = NULL;
    uint64_t pushed_out = 0;
    tf_keys_params params = {.dialler = agreed->dialler,
                             .cipher = agreed->cipher,
                             .version = agreed->version,
                             .local = tf_identity_shown_id(tf_stream_ssl(leg->stream)),
                             .remote = leg->connection->peer_id,
                             .session = leg->connection->session,
                             .generation = agreed->generation,
                             .local_connection_id = agreed->local_connection_id,
                             .remote_connection_id = agreed->remote_connection_id,
                             .limits = {.phase_packets = node->limits.key_phase_packets},
                             .aead = node->aead};
    tf_err err = tf_keys_new_from_ssl(&keys, tf_stream_ssl(leg->stream), &params, node->mem, tf_edge_now());
    if (err != TF_OK) {
        return err;
    }
    err = tf_sockets_add_id(node, agreed->local_connection_id, leg);
    if (err != TF_OK) {
        tf_keys_free(keys);
        return err;
    }
    tf_keyring_add(leg->keyring, keys, agreed->generation, agreed->local_connection_id, &pushed_out);
    tf_sockets_remove_id(node, pushed_out);
    if (leg->has_to) {
        tf_link_datagram_up(leg->link, tf_edge_now(), agreed->generation);
    }
    return TF_OK;
}

tf_err tf_leg_adopt(tf_leg *leg, tf_stream **stream, const tf_agreed *agreed)
{
    char relay[TF_ENDPOINT_TEXT_MAX];
    tf_err err = TF_OK;
    bool is_first = leg->generation == 0;
    const bool by_udp = tf_stream_is_udp(*stream);
    leg->udp_remote = by_udp ? *tf_stream_remote(*stream) : (tf_address){0};
    leg->tcp.checked_at = leg->tcp.crawls_until = 0;
    leg->generation = agreed->generation;
    count_stream(leg, &leg->usage);
    leg->is_stream_metered = leg->offer.metered;
    tf_stream_free(leg->stream); /* the newer stream replaces it */
    leg->stream = *stream;
    *stream = NULL;
    tf_stream_set_owner(leg->stream, &connection_stream_ops, leg);
    TF_LOG_SESSION(leg->connection, TF_LOG_INFO, by_udp ? "udp_handshake" : "stream_up",
                   tf_log_uint("generation", agreed->generation), tf_log_bool("resumed", agreed->resumed),
                   leg->via != NULL ? tf_log_str("via", tf_endpoint_format(&leg->via->uri.stream, relay))
                                    : tf_log_address("address", tf_stream_remote(leg->stream)));
    tf_link_stream_up(leg->link, tf_edge_now(), agreed->generation);
    if ((agreed->routes & TF_ROUTES_DATAGRAM) != 0) {
        if (leg->keyring == NULL) {
            leg->keyring = tf_alloc(leg->connection->node->mem, sizeof(*leg->keyring));
        }
        err = leg->keyring != NULL ? make_keys(leg) : TF_ERR_NOMEM;
        if (err != TF_OK) {
            TF_LOG_SESSION(leg->connection, TF_LOG_ERROR, "datagram_keys_failed",
                           tf_log_str("reason", tf_err_text(err)));
        }
    }
    tf_mesh_set_roles(leg->connection);
    if (!is_first || leg->connection->legs->next == NULL) {
        tf_connection_notify(leg->connection, is_first ? TF_CHANGE_OPENED : TF_CHANGE_RESUMED);
    }
    if (by_udp) {
        tf_leg_close_stream(leg);
    }
    take_stream_bytes(leg);
    tf_connection_touch(leg->connection);
    return err;
}

void tf_leg_flush(tf_leg *leg)
{
    bool more = false;
    bool is_corked = false;
    tf_direct_write(leg);
    while (leg->stream != NULL && tf_stream_is_open(leg->stream)) {
        size_t room = tf_stream_room(leg->stream);
        if (room == 0) {
            more = true;
            break;
        }
        size_t len = tf_link_pull_stream(leg->link, tf_edge_now(), leg->connection->node->scratch, room);
        if (len == 0) {
            break;
        }
        if (!is_corked && len > TF_STREAM_RECORD - TF_PACKET_PLAIN_BASE) { /* a full record: more may follow */
            tf_stream_cork(leg->stream, true);
            is_corked = true;
        }
        tf_stream_write(leg->stream, tf_slice_of(leg->connection->node->scratch, len));
    }
    if (is_corked) {
        tf_stream_cork(leg->stream, false);
    }
    if (leg->stream != NULL) {
        tf_stream_want_write(leg->stream, more);
    }
    flush_datagrams(leg);
}

bool tf_leg_write_frame(tf_stream *stream, tf_frame_type type, tf_slice payload)
{
    uint8_t buf[TF_FRAME_HEADER + TF_GREETING_MAX];
    tf_writer w;
    tf_wr_init(&w, buf, sizeof(buf));
    if (!tf_frame_write(&w, &(tf_frame){.type = type, .u.payload = payload}) ||
        tf_stream_room(stream) < tf_wr_len(&w)) {
        return false;
    }
    tf_stream_write(stream, tf_slice_of(buf, tf_wr_len(&w)));
    return true;
}

void tf_leg_linger(tf_leg *leg)
{
    tf_node *node = leg->connection->node;
    if (leg->stream != NULL) {
        size_t len = tf_link_pull_stream(leg->link, tf_edge_now(), node->scratch, TF_STREAM_RECORD);
        tf_acceptor_linger(node, &leg->stream, tf_slice_of(node->scratch, len));
    }
}

/* 0: the route has no socket of its own. */
static uint64_t way_of(const tf_leg *leg, tf_route route)
{
    const tf_binding *binding = tf_dialler_inspect(tf_dialler_of(leg)).binding;
    if (route == TF_ROUTE_DATAGRAM) {
        return leg->socket != NULL && leg->has_to
                   ? tf_egress_fingerprint(tf_datagram_bind(leg->socket), &leg->from, &leg->to)
                   : 0;
    }
    if (leg->stream == NULL || leg->via != NULL) {
        return 0;
    }
    return tf_egress_fingerprint(binding != NULL ? tf_binding_get(binding, route) : &(tf_bind){.interface = ""},
                                 tf_stream_local(leg->stream), tf_stream_remote(leg->stream));
}

bool tf_leg_note_route(tf_leg *leg, tf_route route)
{
    uint64_t before = leg->ways[route];
    leg->ways[route] = way_of(leg, route);
    return leg->ways[route] != before;
}

/* -- circuits ------------------------------------------------------------------------------------------------------ */

/* Stands in for a freed relay in the sessions that outlast it. It is never online. */
static const tf_peer removed_relay = {.uri.stream.host = "removed"};

void tf_leg_withdraw(tf_leg *leg, tf_close_code code, const char *reason)
{
    leg->withdrawn_generation = leg->generation;
    for (const tf_leg *other = leg->connection->legs; other != NULL; other = other->next) {
        if (other->withdrawn_generation == other->generation) {
            continue;
        }
        if (other->stream != NULL) {
            return;
        }
        code = TF_CLOSE_NORMAL; /* that way may work again */
    }
    tf_connection_close(leg->connection, code, reason);
}

void tf_legs_forget_relay(const tf_peer *relay, bool has_left)
{
    tf_connection *next = NULL;
    for (tf_connection *c = tf_connection_next(relay->node, NULL); c != NULL; c = next) {
        tf_leg *lost = NULL;
        next = c->next;
        for (tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
            if (leg->via == relay) {
                leg->via = &removed_relay;
                lost = leg;
            }
        }
        if (lost != NULL && has_left && !c->agreed.dialler) {
            tf_leg_withdraw(lost, TF_CLOSE_NORMAL, "the member has left the relay");
        }
    }
}
