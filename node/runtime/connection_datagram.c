/* The datagram route of a leg: packets in and out, and where its peer is. */
#include <errno.h>

#include "node/runtime/keyring.h"
#include "node/runtime/node_internal.h"

#define PACKETS_TURN 1024u /* packets pulled in one flush; the rest comes in the next turn */

void tf_leg_set_datagram(tf_leg *leg, tf_datagram *socket, const tf_address *to, const tf_address *from)
{
    bool first = !leg->has_to;
    leg->candidate = (tf_address){0}; /* what it came by may be closed */
    leg->candidate_socket = NULL;
    leg->socket = socket;
    leg->to = *to;
    leg->from = from == NULL ? (tf_address){0} : *from;
    leg->has_to = true;
    uint64_t newest = leg->keyring == NULL ? 0 : tf_keyring_newest(leg->keyring);
    if (first && newest != 0) {
        tf_link_datagram_up(leg->link, tf_edge_now(), newest);
        tf_hub_touch(leg->connection->node->rpc, leg->connection->conn);
    }
}

bool tf_connection_forget_socket(tf_node *node, const tf_datagram *socket)
{
    bool unused = true;
    for (tf_leg *leg = NULL; (leg = tf_leg_next(node, leg)) != NULL;) {
        if (leg->socket == socket && leg->via != NULL) {
            unused = false;
        } else if (leg->socket == socket) {
            leg->socket = NULL;
        }
        if (leg->candidate_socket == socket) {
            leg->candidate = (tf_address){0};
            leg->candidate_socket = NULL;
        }
    }
    return unused;
}

/* A new address counts only once it has answered a challenge and the old one has not, so that one who races copies of
 * our peer's packets from elsewhere wins nothing. Until then copies go to both. */
static void moved(tf_leg *leg, tf_datagram *socket, const tf_datagram_path *from, size_t len)
{
    if (tf_address_eq(&from->peer, &leg->to)) {
        if (leg->via != NULL && (tf_link_live_routes(leg->link) & TF_ROUTES_DATAGRAM) == 0) {
            tf_leg_set_datagram(leg, socket, &from->peer, &from->local); /* our own end of a direct route has moved */
        }
        return;
    }
    if (!tf_address_is_set(&leg->candidate) ||
        (tf_link_datagram_move_is_stale(leg->link) && !tf_address_eq(&from->peer, &leg->candidate))) {
        leg->candidate = from->peer;
        leg->candidate_from = from->local;
        leg->candidate_socket = socket;
        leg->candidate_credit = 0;
        tf_link_datagram_moved(leg->link, tf_edge_now());
    }
    if (tf_address_eq(&from->peer, &leg->candidate)) {
        leg->candidate_credit += 3 * len;
    }
}

void tf_leg_decide_candidate(tf_leg *leg, bool takes_it)
{
    tf_log_peer who = tf_connection_log_peer(leg->connection);
    if (!tf_address_is_set(&leg->candidate)) {
        return; /* another address was set meanwhile */
    }
    TF_LOG(leg->connection->node->config.log, TF_LOG_INFO, takes_it ? "address_moved" : "address_kept", &who,
           tf_log_address("from", &leg->to), tf_log_address("to", &leg->candidate));
    if (takes_it) {
        leg->moves++;
        leg->to = leg->candidate;
        leg->from = leg->candidate_from;
        leg->socket = leg->candidate_socket;
    }
    leg->candidate = (tf_address){0};
    leg->candidate_credit = 0;
}

/* Its keys are used up: nothing goes by datagram until a new handshake brings others. */
static void end_generation(tf_leg *leg)
{
    tf_link_datagram_down(leg->link, tf_edge_now());
    if (leg->connection->peer != NULL) {
        tf_peer_new_generation(leg, "keys_used_up");
    }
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

void tf_connection_packet(tf_node *node, tf_datagram *socket, const tf_datagram_path *from, tf_slice packet)
{
    uint8_t plain[TF_DATAGRAM_MAX];
    uint64_t id = 0;
    uint64_t found = 0;
    tf_opened opened;
    node->stats.packets_received++;
    if (!tf_keys_packet_connection_id(packet, &id) || !tf_map_get(&node->connection_ids, id, &found)) {
        node->stats.packets_unknown++;
        return;
    }
    tf_leg *leg = (tf_leg *)(uintptr_t)found;
    const struct tf_keyring_entry *entry = tf_keyring_find(leg->keyring, id);
    if (entry == NULL || leg->connection->failed) {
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
    if (!leg->has_to || leg->socket == NULL) {
        tf_leg_set_datagram(leg, socket, &from->peer, &from->local);
    } else if (opened.newest && generation == tf_keyring_newest(leg->keyring)) {
        moved(leg, socket, from, packet.len);
    }
    err = tf_link_recv_packet(leg->link, tf_edge_now(), generation, opened.pn, opened.plain);
    if (err != TF_OK) {
        tf_connection_fail(leg->connection, err);
    }
    tf_hub_touch(node->rpc, leg->connection->conn);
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
    bool in_credit = len <= leg->candidate_credit || tf_link_datagram_move_answered(leg->link);
    if (!packet->to_current_only && tf_address_is_set(&leg->candidate) && in_credit) {
        tf_datagram_path to = {.peer = leg->candidate, .local = leg->candidate_from};
        leg->candidate_credit -= len < leg->candidate_credit ? len : leg->candidate_credit;
        sent = tf_datagram_send(leg->candidate_socket, &to, tf_slice_of(buf, len));
    }
    if (!packet->to_candidate) {
        tf_datagram_path to = {.peer = leg->to, .local = leg->from};
        sent = tf_datagram_send(leg->socket, &to, tf_slice_of(buf, len));
    }
    return sent != TF_ERR_AGAIN;
}

/* Only a size that is refused is news: whether a route works is judged by what comes back. */
void tf_connection_unsent(tf_node *node, const tf_datagram *socket, const tf_address *to, int system_error, size_t len)
{
    for (tf_leg *leg = NULL; system_error == EMSGSIZE && (leg = tf_leg_next(node, leg)) != NULL;) {
        if (leg->socket == socket && tf_address_eq(&leg->to, to)) {
            tf_link_datagram_refused(leg->link, tf_edge_now(), len);
            tf_hub_touch(node->rpc, leg->connection->conn);
        }
    }
}

void tf_leg_flush_datagrams(tf_leg *leg)
{
    uint8_t buf[TF_PACKET_MAX];
    tf_link_packet packet;
    if (leg->keyring == NULL || !leg->has_to || leg->socket == NULL) {
        return;
    }
    for (unsigned i = 0; i < PACKETS_TURN; i++) {
        if (!tf_link_pull_packet(leg->link, tf_edge_now(), buf + TF_PACKET_HEADER, TF_PACKET_PLAIN_MAX, &packet)) {
            return;
        }
        if (!send_packet(leg, &packet, buf, sizeof(buf))) {
            return;
        }
    }
    tf_hub_touch(leg->connection->node->rpc, leg->connection->conn);
}
