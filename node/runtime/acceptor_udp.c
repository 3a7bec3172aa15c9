#include "node/runtime/acceptor_udp.h"

#include <openssl/crypto.h>
#include <openssl/hmac.h>

#include "node/runtime/acceptor.h"
#include "node/runtime/node_internal.h"
#include "paths/listener.h"
#include "paths/stream_udp.h"
#include "proto/wire.h"

#define COOKIE_PERIOD (30 * TF_SECOND)  /* a cookie is valid in its own period and the next */
#define RECORD_LIFE (4 * COOKIE_PERIOD) /* outlasts the cookie and the longest handshake */
#define RECORDS_PER_PLACE 4u            /* of [limits] handshakes; the others have ended */

struct tf_udp_acceptor {
    tf_node *node;
    tf_udp_accepted *accepted;
    uint8_t secret[32];
    tf_list records; /* the oldest first */
    tf_map by_cookie;
};

/* It outlives its stream, to repeat a lost WELCOME or refusal, and so that a replay starts nothing. */
typedef struct record {
    tf_list_node in_list;
    tf_udp_acceptor *acceptor;
    tf_datagram *socket;
    tf_datagram_path path;
    size_t sent; /* bytes, with repeats */
    tf_timer expiry;
    tf_udp_pump pump;
} record;

/* -- cookies ------------------------------------------------------------------------------------------------------- */

/* Sets the cookie for the token's id. age: in periods. */
static bool make_cookie(const tf_udp_acceptor *acceptor, const tf_address *peer, unsigned age, tf_udp_token *token)
{
    char address[TF_ADDRESS_TEXT_MAX];
    uint8_t input[2 * sizeof(uint64_t) + sizeof(address)];
    uint8_t mac[EVP_MAX_MD_SIZE];
    tf_writer w;
    tf_wr_init(&w, input, sizeof(input));
    tf_wr_u64(&w, token->id);
    tf_wr_u64(&w, tf_edge_now() / COOKIE_PERIOD + 1 - age);
    tf_wr_bytes(&w, tf_slice_str(tf_address_format(peer, address)));
    if (HMAC(EVP_sha256(), acceptor->secret, sizeof(acceptor->secret), input, tf_wr_len(&w), mac, NULL) == NULL) {
        return false;
    }
    memcpy(token->cookie, mac, sizeof(token->cookie));
    return true;
}

static bool is_same_token(const tf_udp_token *a, const tf_udp_token *b)
{
    return a->id == b->id && CRYPTO_memcmp(a->cookie, b->cookie, sizeof(a->cookie)) == 0;
}

static bool is_valid(const tf_udp_acceptor *acceptor, const tf_address *peer, const tf_udp_token *token)
{
    tf_udp_token expected = {.id = token->id};
    for (unsigned age = 0; age <= 1; age++) {
        if (make_cookie(acceptor, peer, age, &expected) && is_same_token(&expected, token)) {
            return true;
        }
    }
    return false;
}

/* -- records ------------------------------------------------------------------------------------------------------- */

static uint64_t key_of(const tf_udp_token *token)
{
    uint64_t key = 0;
    memcpy(&key, token->cookie, sizeof(key));
    return key;
}

static void free_record(void *ctx)
{
    record *r = ctx;
    (void)tf_map_remove(&r->acceptor->by_cookie, key_of(&r->pump.exchange.token));
    tf_list_remove(&r->in_list);
    tf_timer_stop(&r->expiry);
    tf_udp_pump_close(&r->pump);
    tf_free(r->acceptor->node->mem, r, sizeof(*r));
}

/* At the limit, the oldest record whose stream has ended gives way. */
static bool make_room(tf_udp_acceptor *acceptor)
{
    if (acceptor->by_cookie.count < (size_t)RECORDS_PER_PLACE * acceptor->node->limits.handshakes) {
        return true;
    }
    for (tf_list_node *at = acceptor->records.head.next; at != &acceptor->records.head; at = at->next) {
        record *r = TF_CONTAINER(at, record, in_list);
        if (!r->pump.is_open) {
            free_record(r);
            return true;
        }
    }
    return false;
}

static void transmit(void *ctx)
{
    record *r = ctx;
    uint8_t buf[TF_PACKET_BASE];
    const tf_slice packet = tf_udp_exchange_write(&r->pump.exchange, buf);
    if (r->sent + packet.len <= TF_UDP_STREAM_MAX && tf_datagram_send(r->socket, &r->path, packet) == TF_OK) {
        r->sent += packet.len;
    }
}

static record *start_handshake(tf_udp_acceptor *acceptor, tf_datagram *socket, const tf_datagram_path *from,
                               const tf_udp_token *token)
{
    tf_node *node = acceptor->node;
    record *r = make_room(acceptor) ? tf_alloc(node->mem, sizeof(*r)) : NULL;
    if (r == NULL) {
        return NULL;
    }
    *r = (record){.acceptor = acceptor, .socket = socket, .path = *from};
    r->pump = (tf_udp_pump){.exchange.token = *token, .transmit = transmit, .ctx = r};
    tf_list_append(&acceptor->records, &r->in_list);
    tf_timer_init(&r->expiry, node, free_record, r);
    tf_timer_set(&r->expiry, tf_edge_now() + RECORD_LIFE);
    const bool is_listed = tf_map_put(&acceptor->by_cookie, key_of(token), (uintptr_t)r) == TF_OK;
    const int fd = is_listed ? tf_udp_pump_open(&r->pump, node->base) : -1;
    if (fd >= 0 && !tf_descriptor_is_kept(fd)) {
        acceptor->accepted(node, fd, &from->peer);
        return r;
    }
    if (fd >= 0) {
        (void)tf_os->close(fd);
        tf_log_event(node->config.log, TF_LOG_WARN, "descriptors_used_up", NULL);
    }
    free_record(r);
    return NULL;
}

/* The stream's answer carries the ack of a flight's last packet. A bare ack is not acked. */
static void take_data(record *r, const tf_udp_packet *packet)
{
    const bool ends_flight = tf_udp_pump_take(&r->pump, packet) && packet->data.len < TF_UDP_DATA_MAX;
    const bool needs_ack = packet->data.len > 0 && !ends_flight;
    if (needs_ack || r->pump.exchange.unacked_len > 0) {
        transmit(r);
    }
}

bool tf_udp_acceptor_take(tf_udp_acceptor *acceptor, tf_datagram *socket, const tf_datagram_path *from, tf_slice bytes)
{
    tf_udp_packet packet;
    if (!tf_udp_packet_read(&packet, bytes) || packet.type == TF_UDP_COOKIE) {
        return false;
    }
    const bool is_accepting = !tf_acceptor_is_full(acceptor->node) && !acceptor->node->draining;
    if (packet.type == TF_UDP_REQUEST) {
        uint8_t buf[TF_PACKET_BASE];
        packet.type = TF_UDP_COOKIE;
        return is_accepting && make_cookie(acceptor, &from->peer, 0, &packet.token) &&
               tf_datagram_send(socket, from, tf_udp_packet_write(&packet, buf)) == TF_OK;
    }
    record *r = (record *)(uintptr_t)tf_map_value(&acceptor->by_cookie, key_of(&packet.token));
    if (r == NULL && is_accepting && tf_udp_packet_is_first(&packet) &&
        is_valid(acceptor, &from->peer, &packet.token)) {
        r = start_handshake(acceptor, socket, from, &packet.token);
    }
    if (r == NULL || !is_same_token(&r->pump.exchange.token, &packet.token) ||
        !tf_address_eq(&r->path.peer, &from->peer)) {
        return false;
    }
    take_data(r, &packet);
    return true;
}

tf_udp_acceptor *tf_udp_acceptor_new(tf_node *node, tf_udp_accepted *accepted)
{
    tf_udp_acceptor *acceptor = tf_alloc(node->mem, sizeof(*acceptor));
    if (acceptor != NULL) {
        *acceptor = (tf_udp_acceptor){.node = node, .accepted = accepted};
        tf_os->random(acceptor->secret, sizeof(acceptor->secret));
        tf_list_init(&acceptor->records);
        tf_map_init(&acceptor->by_cookie, node->mem, tf_rand_u64(node->rand));
    }
    return acceptor;
}

void tf_udp_acceptor_free(tf_udp_acceptor *acceptor)
{
    if (acceptor == NULL) {
        return;
    }
    for (tf_list_node *first; (first = tf_list_first(&acceptor->records)) != NULL;) {
        free_record(TF_CONTAINER(first, record, in_list));
    }
    tf_map_clear(&acceptor->by_cookie);
    tf_wipe(acceptor->secret, sizeof(acceptor->secret));
    tf_free(acceptor->node->mem, acceptor, sizeof(*acceptor));
}
