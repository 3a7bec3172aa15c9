#include "node/runtime/direct_rest.h"

#include "node/runtime/acceptor.h"
#include "node/runtime/connection.h"
#include "node/runtime/direct_addresses.h"
#include "node/runtime/peer_internal.h"

#define IDLE_SPAN (20 * TF_SECOND) /* a route that fails sooner after a message was not forgotten by a NAT */
#define WAKE_DELAY (250 * TF_MS)   /* lets the peer open its NAT before our packets reach it */

static void on_woken(void *ctx)
{
    tf_direct_rest *rest = ctx;
    tf_link_datagram_retry(rest->leg->link, tf_edge_now());
    tf_connection_touch(rest->leg->connection);
    rest->leg = NULL;
}

void tf_direct_rest_init(tf_direct_rest *rest, tf_node *node)
{
    tf_timer_init(&rest->waking, node, on_woken, rest);
}

void tf_direct_rest_free(tf_direct_rest *rest)
{
    tf_timer_stop(&rest->waking);
}

static bool has_working_circuit(const tf_connection *c)
{
    for (const tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        const bool has_relay = leg->via != NULL && tf_peer_is_online(leg->via);
        if (has_relay && tf_link_verdict(leg->link, TF_ROUTE_STREAM) == TF_VERDICT_UP) {
            return true;
        }
    }
    return false;
}

static bool is_needed(const tf_direct_rest *rest, const tf_connection *c)
{
    const tf_time used_at = tf_time_max(tf_link_data_at(c->link), rest->ended_at);
    return tf_edge_now() < used_at + IDLE_SPAN || !has_working_circuit(c);
}

/* A socket that a relay's connection has given up may get another public port, and nobody would report that. */
static bool has_lasting_address(const tf_leg *leg)
{
    const tf_address *listener = tf_acceptor_address(leg->connection->node);
    if (listener != NULL && tf_address_port(listener) == tf_address_port(tf_datagram_local(leg->socket))) {
        return true;
    }
    tf_own_addresses own;
    tf_own_addresses_gather(&own, leg);
    for (size_t i = 0; i < own.count; i++) {
        if (own.items[i].socket == leg->socket) {
            return true;
        }
    }
    return false;
}

static bool may_rest(const tf_connection *c)
{
    const bool is_agreed = (c->agreed.features & TF_FEATURE_REST) != 0;
    return is_agreed && c->agreed.keepalive > IDLE_SPAN && tf_node_has_member(c->node, &c->peer_id);
}

void tf_direct_keep_mapping(const tf_leg *leg)
{
    const tf_connection *c = leg->connection;
    if (c->peer != NULL && tf_peer_carries_group(c->peer)) {
        tf_link_keep_mapping(leg->link, tf_edge_now(), true);
        tf_connection_touch(c);
    }
}

/* That holds the public address of the route's socket, and also shows a relay's failure sooner. */
static void keep_relay_mappings(const tf_leg *resting)
{
    for (const tf_leg *leg = NULL; (leg = tf_leg_next(resting->connection->node, leg)) != NULL;) {
        if (leg->via == NULL && leg->socket == resting->socket) {
            tf_direct_keep_mapping(leg);
        }
    }
}

bool tf_direct_rest_begin(tf_direct_rest *rest, tf_leg *leg)
{
    const tf_connection *c = leg->connection;
    if (!may_rest(c) || is_needed(rest, c) || leg->socket == NULL || !has_lasting_address(leg)) {
        return false;
    }
    TF_LOG_SESSION(c, TF_LOG_INFO, "direct_route_rests", tf_log_address("address", &leg->to));
    rest->leg = leg;
    tf_link_datagram_down(leg->link, tf_edge_now());
    keep_relay_mappings(leg);
    return true;
}

void tf_direct_rest_end(tf_direct_rest *rest)
{
    rest->ended_at = tf_edge_now();
    if (rest->leg != NULL && !tf_timer_is_set(&rest->waking)) {
        tf_direct_open_nat(rest->leg);
        tf_timer_set(&rest->waking, tf_edge_now() + WAKE_DELAY);
    }
}

void tf_direct_rest_review(tf_direct_rest *rest)
{
    if (rest->leg != NULL && is_needed(rest, rest->leg->connection)) {
        tf_direct_rest_end(rest);
    }
}
