/* Dials a member through the relays of its URI. Each relay has a leg; with more relays than legs they take turns. */
#include <stdio.h>

#include "node/runtime/peer_internal.h"

#define REJOIN_SPAN (10 * TF_SECOND) /* after a relay returns, the member may need a moment to join it again */

static unsigned first_leg(const tf_peer *peer)
{
    return peer->uri.stream.host[0] != '\0' ? 1 : 0;
}

bool tf_dialler_is_via(const tf_dialler *d)
{
    return d->peer->vias != NULL && d->id >= first_leg(d->peer);
}

tf_err tf_peer_start_vias(tf_peer *peer)
{
    for (size_t i = 0; i < peer->uri.via_count; i++) {
        if (tf_node_id_eq(&peer->uri.via[i].node, tf_identity_node_id(peer->node->config.identity))) {
            peer->uri.via_count = 0; /* the member joins this node, and that connection is used */
        }
    }
    tf_uri uri = peer->uri;
    const tf_connect_options options = {.routes = peer->options.routes, .connect_timeout = TF_NEVER};
    size_t legs = first_leg(peer) + uri.via_count;
    peer->vias = tf_alloc(peer->node->mem, sizeof(*peer->vias));
    if (peer->vias == NULL) {
        return TF_ERR_NOMEM;
    }
    peer->dialler_count = legs == 0 ? 1 : legs < TF_LEGS_MAX ? (unsigned)legs : TF_LEGS_MAX;
    peer->options.routes |= TF_ROUTES_STREAM;
    uri.via_count = 0;
    uri.has_datagram = uri.no_direct = false;
    for (size_t i = 0; i < peer->uri.via_count; i++) {
        tf_peer *relay = tf_peer_find(peer->node, &uri.via[i].node);
        uri.node = uri.via[i].node;
        uri.stream = uri.datagram = uri.via[i].address;
        if (relay == NULL) {
            tf_err err = tf_node_connect(peer->node, &uri, &options, &relay);
            if (err != TF_OK) {
                return err;
            }
            relay->hidden = true;
        }
        if (relay->vias != NULL || relay->failover != NULL) {
            return TF_ERR_USAGE;
        }
        relay->carries = true;
        peer->vias->relays[i] = relay;
    }
    return TF_OK;
}

static tf_circuit_answer answer_of(const tf_peer *peer, size_t via)
{
    const tf_peer *relay = peer->vias->relays[via];
    tf_circuit_answer answer = peer->vias->answers[via];
    if (!tf_peer_is_online(relay)) {
        const char *code = relay->failure.code;
        answer.refused = code != NULL && strcmp(code, tf_close_text(TF_CLOSE_REFUSED)) == 0;
        memcpy(answer.text, relay->failure.text, sizeof(answer.text));
    } else if ((relay->connection->agreed.features & TF_FEATURE_CIRCUITS) == 0) {
        answer = (tf_circuit_answer){"it lacks the feature \"circuits\"; upgrade it", .refused = true};
    }
    return answer;
}

bool tf_peer_summarize_vias(const tf_peer *peer)
{
    char *out = peer->vias->summary;
    bool refused = first_leg(peer) == 0 && peer->uri.via_count > 0;
    (void)snprintf(out, sizeof(peer->vias->summary), "%s",
                   peer->uri.via_count == 0 ? "it has not joined this node" : peer->vias->own);
    for (size_t i = 0; i < peer->uri.via_count; i++) {
        char where[TF_ENDPOINT_TEXT_MAX];
        tf_circuit_answer answer = answer_of(peer, i);
        size_t len = strlen(tf_endpoint_format(&peer->uri.via[i].address, where));
        bool named = strncmp(answer.text, where, len) == 0;
        size_t at = strlen(out);
        refused = refused && answer.refused;
        (void)snprintf(out + at, sizeof(peer->vias->summary) - at, "%srelay %s%s%s", at > 0 ? "; " : "",
                       named ? "" : where, named ? "" : ": ", answer.text[0] != '\0' ? answer.text : "no answer");
    }
    return refused;
}

int tf_dialler_open_circuit(tf_dialler *d)
{
    tf_peer *peer = d->peer;
    size_t count = peer->uri.via_count;
    for (size_t step = 1; step <= count; step++) {
        size_t via = (d->via + step) % count;
        tf_peer *relay = peer->vias->relays[via];
        if (via % (peer->dialler_count - first_leg(peer)) != d->id - first_leg(peer) || !tf_peer_is_online(relay) ||
            (relay->connection->agreed.features & TF_FEATURE_CIRCUITS) == 0) {
            continue;
        }
        bool is_back = tf_edge_now() - relay->watch.online_since < REJOIN_SPAN;
        d->policy.max_wait = is_back && peer->uri.redial_max == 0 ? TF_DIAL_SPACING : peer->uri.redial_max;
        d->via = via;
        peer->vias->answers[via].fresh = false;
        return tf_circuit_dial(relay->connection, &peer->uri.node, &peer->vias->answers[via]);
    }
    return -1;
}

const char *tf_dialler_via_failed(const tf_dialler *d, const char *text)
{
    tf_vias *vias = d->peer->vias;
    tf_circuit_answer *answer = &vias->answers[d->via];
    if (!tf_dialler_is_via(d)) {
        (void)snprintf(vias->own, sizeof(vias->own), "%s", text);
        return text;
    }
    if (!answer->fresh) {
        answer->refused = false;
        (void)snprintf(answer->text, sizeof(answer->text), "%s", text);
    }
    return answer->text;
}

void tf_peer_relay_changed(const tf_peer *relay)
{
    for (tf_peer *peer = relay->node->peers; relay->carries && peer != NULL; peer = peer->next) {
        for (size_t i = 0; peer->vias != NULL && i < peer->uri.via_count; i++) {
            if (peer->vias->relays[i] == relay && tf_peer_is_online(relay)) {
                tf_dialler_hurry(&peer->diallers[first_leg(peer) + i % (peer->dialler_count - first_leg(peer))], NULL);
            }
        }
        tf_peer_judge_vias(peer);
    }
}
