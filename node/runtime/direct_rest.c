#include "node/runtime/direct_rest.h"

#include "node/runtime/connection.h"
#include "node/runtime/peer_internal.h"

#define IDLE_SPAN (20 * TF_SECOND) /* a route that fails sooner after a message was not forgotten by a NAT */
#define OPEN_DELAY (250 * TF_MS)   /* lets the peer open its NAT before our packets reach it */
/* A Linux NAT without a firewall gives the route's port to unsolicited packets, until 30 s after the last one. */
#define SILENCE (35 * TF_SECOND)
#define FIRST_SPACING (2 * TF_SECOND) /* the peer's rest has begun later, by the circuit's delay */
#define SPACING (26 * TF_SECOND)      /* the ends alternate, so a NAT sees a probe in half of this */
#define UNMATCHED_MAX 3u              /* so many probes are seldom lost by chance */

static void enter(tf_direct_rest *rest, tf_rest_phase phase, tf_time span)
{
    rest->phase = phase;
    tf_timer_set(&rest->timer, tf_edge_now() + span);
}

static void on_timer(void *ctx)
{
    tf_direct_rest *rest = ctx;
    if (rest->phase == TF_REST_WAKING) {
        tf_link_datagram_retry(rest->leg->link, tf_edge_now());
        tf_connection_touch(rest->leg->connection);
        rest->leg = NULL;
    } else if (rest->phase == TF_REST_SILENT) {
        tf_direct_probe_route(rest->leg, TF_DIRECT_FIRST_HOPS);
        enter(rest, TF_REST_PROBING, FIRST_SPACING + (rest->leg->connection->agreed.dialler ? 0 : SPACING / 2));
    } else if (rest->unmatched < UNMATCHED_MAX) {
        rest->unmatched++;
        tf_direct_probe_route(rest->leg, -1);
        enter(rest, TF_REST_PROBING, SPACING);
    } else { /* the route would not return without a relay */
        tf_direct_rest_end(rest);
    }
}

void tf_direct_rest_note_probe(tf_direct_rest *rest)
{
    rest->unmatched = 0;
}

void tf_direct_rest_init(tf_direct_rest *rest, tf_node *node)
{
    tf_timer_init(&rest->timer, node, on_timer, rest);
}

void tf_direct_rest_free(tf_direct_rest *rest)
{
    tf_timer_stop(&rest->timer);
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

static bool may_rest(const tf_connection *c)
{
    const bool is_agreed = (c->agreed.features & TF_FEATURE_REST) != 0;
    return is_agreed && c->agreed.keepalive > IDLE_SPAN && tf_node_has_member(c->node, &c->peer_id);
}

/* The NAT may also forget the route to a relay. Its return would end the rests of all sessions. */
static void keep_relay_mappings(const tf_leg *resting)
{
    for (const tf_leg *leg = NULL; (leg = tf_leg_next(resting->connection->node, leg)) != NULL;) {
        if (leg->via == NULL && leg->socket == resting->socket && leg->connection->agreed.dialler) {
            tf_link_keep_mapping(leg->link, tf_edge_now(), true);
            tf_connection_touch(leg->connection);
        }
    }
}

bool tf_direct_rest_begin(tf_direct_rest *rest, tf_leg *leg)
{
    const tf_connection *c = leg->connection;
    if (!may_rest(c) || is_needed(rest, c) || leg->socket == NULL) {
        return false;
    }
    TF_LOG_SESSION(c, TF_LOG_INFO, "direct_route_rests", tf_log_address("address", &leg->to));
    rest->leg = leg;
    tf_link_datagram_down(leg->link, tf_edge_now());
    rest->unmatched = 0;
    enter(rest, TF_REST_SILENT, SILENCE);
    keep_relay_mappings(leg);
    return true;
}

void tf_direct_rest_end(tf_direct_rest *rest)
{
    rest->ended_at = tf_edge_now();
    if (rest->leg != NULL && rest->phase != TF_REST_WAKING) {
        tf_direct_probe_route(rest->leg, TF_DIRECT_FIRST_HOPS);
        enter(rest, TF_REST_WAKING, OPEN_DELAY);
    }
}

void tf_direct_rest_review(tf_direct_rest *rest)
{
    if (rest->leg != NULL && is_needed(rest, rest->leg->connection)) {
        tf_direct_rest_end(rest);
    }
}
