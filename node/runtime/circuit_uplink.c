/* Finds the circuits of a connection that share a local uplink, so that their copies do not multiply there
 * (PROTOCOL.md N5). */
#include <xxhash.h>

#include "node/runtime/peer_internal.h"

static tf_carrier describe_carrier(const tf_connection *c)
{
    tf_carrier carrier = {.metered = tf_link_is_metered(c->link)};
    for (const tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        const char *names[TF_ROUTE_COUNT] = {"", ""};
        for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
            names[i] = tf_link_has_slot(leg->link, (tf_route)i) ? tf_peer_interface(leg, (tf_route)i) : "";
            carrier.uplinks |= names[i][0] != '\0' ? XXH3_64bits(names[i], strlen(names[i])) : 0;
        }
        carrier.doubled = carrier.doubled || (names[0][0] != '\0' && strcmp(names[0], names[1]) == 0);
    }
    return carrier;
}

static void review_carrier(tf_connection *carrier)
{
    tf_carrier before = carrier->carrier;
    tf_carrier now = describe_carrier(carrier);
    if (now.uplinks == before.uplinks && now.doubled == before.doubled && now.metered == before.metered) {
        return;
    }
    carrier->carrier = now;
    for (const tf_leg *leg = NULL; (leg = tf_leg_next(carrier->node, leg)) != NULL;) {
        if (leg->via == carrier->peer) {
            tf_hub_touch(carrier->node->rpc, leg->connection->conn);
            carrier->node->awake = true;
        }
    }
}

static tf_carrier carrier_of(const tf_leg *leg)
{
    return leg->via != NULL && leg->via->connection != NULL ? leg->via->connection->carrier : (tf_carrier){0};
}

static bool sends_copies(const tf_leg *leg, tf_route route)
{
    return tf_link_has_slot(leg->link, route) && tf_link_verdict(leg->link, route) == TF_VERDICT_UP;
}

/* A direct route counts as being on the uplink of its leg. */
static tf_pipe_uplink describe_leg(const tf_leg *leg)
{
    tf_carrier carrier = carrier_of(leg);
    tf_pipe_uplink uplink = {.metered = carrier.metered};
    for (const tf_leg *other = leg->connection->legs; other != NULL && carrier.uplinks != 0; other = other->next) {
        if (carrier_of(other).uplinks != carrier.uplinks) {
            continue;
        }
        bool has_copy =
            sends_copies(other, TF_ROUTE_DATAGRAM) || (other != leg && sends_copies(other, TF_ROUTE_STREAM));
        uplink.once = uplink.once || (has_copy && carrier.doubled);
        if (uplink.group == 0 || other->offer.id < uplink.group) {
            uplink.group = other->offer.id + 1;
        }
    }
    return uplink;
}

/* Both ends follow the member's grouping. A caller uses its own if a report is missing. */
static bool follows_peer(const tf_connection *c)
{
    bool follows = c->agreed.dialler;
    for (const tf_leg *leg = c->legs; leg != NULL && follows; leg = leg->next) {
        const tf_pipe *pipe = tf_circuit_end_of(leg);
        follows = pipe == NULL || tf_pipe_peer_uplink(pipe).group != 0;
    }
    return follows;
}

static void review_circuits(const tf_connection *c)
{
    bool follows = follows_peer(c);
    for (const tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        tf_pipe *pipe = tf_circuit_end_of(leg);
        tf_pipe_uplink own = describe_leg(leg);
        tf_pipe_uplink peer = pipe != NULL ? tf_pipe_peer_uplink(pipe) : (tf_pipe_uplink){0};
        if (pipe != NULL && tf_pipe_report_uplink(pipe, own)) {
            c->node->awake = true;
        }
        if (leg->via != NULL) {
            tf_link_set_circuit_uplink(leg->link, follows ? peer.group : own.group, own.metered || peer.metered);
        }
    }
}

void tf_circuit_uplinks_review(tf_connection *c)
{
    if (c->relayed) {
        review_circuits(c);
    } else if (c->peer != NULL && (c->peer->carries || c->peer->options.join)) {
        review_carrier(c);
    }
}
