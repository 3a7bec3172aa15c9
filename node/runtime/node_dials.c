#include "node/runtime/node_dials.h"

#include <xxhash.h>

#include "node/runtime/peer_internal.h"
#include "node/sys/uri_dial.h"

/* How a key is to be dialled. */
typedef struct plan {
    tf_uri uri;
    bool join;
    bool hidden; /* it is only the relay of a via= */
} plan;

/* -- plans --------------------------------------------------------------------------------------------------------- */

/* A member that joins this node is reached through none of its other relays. */
static size_t count_relays(const tf_node *node, const tf_uri *uri)
{
    for (size_t i = 0; i < uri->via_count; i++) {
        if (tf_node_id_eq(&uri->via[i].node, tf_identity_node_id(node->config.identity))) {
            return 0;
        }
    }
    return uri->via_count;
}

static const tf_node_dial *find_dial(const tf_node_dials *dials, const tf_node_id *id)
{
    for (size_t i = 0; i < dials->count; i++) {
        if (tf_node_id_eq(&dials->list[i].uri->node, id)) {
            return &dials->list[i];
        }
    }
    return NULL;
}

static void plan_relay(const tf_uri *member, size_t via, plan *out)
{
    *out = (plan){.uri = *member, .hidden = true};
    out->uri.node = member->via[via].node;
    out->uri.stream = out->uri.datagram = member->via[via].address;
    out->uri.via_count = 0;
    out->uri.has_datagram = out->uri.no_direct = false;
}

/* A relay without an entry of its own takes the options of the first member behind it. False: the key is not dialled. */
static bool find_plan(const tf_node *node, const tf_node_dials *dials, const tf_node_id *id, plan *out)
{
    const tf_node_dial *dial = find_dial(dials, id);
    if (dial != NULL) {
        *out = (plan){.uri = *dial->uri, .join = dial->join};
        return true;
    }
    for (size_t i = 0; i < dials->count; i++) {
        const tf_uri *uri = dials->list[i].uri;
        for (size_t via = 0; via < count_relays(node, uri); via++) {
            if (tf_node_id_eq(&uri->via[via].node, id)) {
                plan_relay(uri, via, out);
                return true;
            }
        }
    }
    return false;
}

/* The relays are hashed one by one, because the text of a URI with many of them can be truncated. */
static uint64_t hash_plan(const plan *p)
{
    char text[TF_URI_TEXT_MAX];
    tf_uri plain = p->uri;
    plain.via_count = 0;
    (void)tf_uri_format_secret(&plain, text);
    uint64_t hash = XXH3_64bits_withSeed(text, strlen(text), (p->join ? 1u : 0u) | (p->hidden ? 2u : 0u));
    for (size_t i = 0; i < p->uri.via_count; i++) {
        (void)tf_endpoint_format(&p->uri.via[i].address, text);
        hash = XXH3_64bits_withSeed(text, strlen(text), hash);
        hash = XXH3_64bits_withSeed(&p->uri.via[i].node, sizeof(tf_node_id), hash);
    }
    return hash;
}

const char *tf_node_check_dial(const tf_node *node, const tf_node_dials *dials, const tf_uri *uri)
{
    tf_bind bind;
    if (tf_node_id_eq(&uri->node, tf_identity_node_id(node->config.identity))) {
        return "it names this node's own key";
    }
    if (tf_bind_parse(&bind, tf_slice_str(uri->stream_bind)) != TF_OK ||
        tf_bind_parse(&bind, tf_slice_str(uri->datagram_bind)) != TF_OK) {
        return "stream-bind= or datagram-bind= is neither an address nor an interface name";
    }
    for (size_t i = 0; i < count_relays(node, uri); i++) {
        const tf_node_dial *relay = find_dial(dials, &uri->via[i].node);
        if (relay != NULL && relay->uri->via_count > 0) {
            return "via= names a peer that is itself reached through via=";
        }
    }
    return NULL;
}

/* -- stopping ------------------------------------------------------------------------------------------------------ */

/* successor: NULL if the key is no longer dialled. */
static void stop_peer(tf_peer *peer, const plan *successor)
{
    tf_node *node = peer->node;
    tf_log_peer who = tf_node_log_peer(node, &peer->uri.node);
    tf_log_event(node->config.log, TF_LOG_INFO, successor != NULL ? "dial_changed" : "dial_stopped", &who);
    tf_peer_remove(peer, "the configuration of this peer has changed",
                   peer->options.join && (successor == NULL || !successor->join));
}

static void stop_outdated(tf_node *node, const tf_node_dials *dials, bool members)
{
    plan wanted;
    for (tf_peer **at = &node->peers; *at != NULL;) {
        tf_peer *peer = *at;
        bool is_listed = find_plan(node, dials, &peer->uri.node, &wanted);
        if ((peer->vias != NULL) != members || (is_listed && hash_plan(&wanted) == peer->plan_hash)) {
            at = &peer->next;
            continue;
        }
        stop_peer(peer, is_listed ? &wanted : NULL);
    }
}

/* -- starting ------------------------------------------------------------------------------------------------------ */

/* The peer may have dialled us already. That session serves, unless it has to announce a join. */
static void use_accepted_session(tf_peer *peer)
{
    tf_connection *c = tf_connection_next_of(peer->node, &peer->uri.node, NULL);
    while (c != NULL && !c->agreed.peer_exclusive) {
        c = tf_connection_next_of(peer->node, &peer->uri.node, c);
    }
    if (c != NULL && peer->options.join) {
        tf_connection_close(c, TF_CLOSE_NORMAL, "reconnecting as a member");
    } else if (c != NULL && tf_connection_live_routes(c) != 0) {
        tf_peer_accepted(c);
    }
}

static tf_err start_peer(tf_node *node, const plan *p)
{
    tf_peer *peer = NULL;
    tf_err err =
        tf_node_connect(node, &p->uri, &(tf_connect_options){.connect_timeout = TF_NEVER, .join = p->join}, &peer);
    if (err == TF_OK) {
        peer->hidden = p->hidden;
        peer->plan_hash = hash_plan(p);
        peer->carries = tf_peers_replace_relay(node, &p->uri.node, peer);
        use_accepted_session(peer);
    }
    return err;
}

/* A session that begins to carry circuits needs a new handshake, to offer direct routes. */
static tf_err start_relays(tf_node *node, const tf_uri *member)
{
    plan wanted;
    tf_err err = TF_OK;
    for (size_t i = 0; err == TF_OK && i < count_relays(node, member); i++) {
        const tf_peer *relay = tf_peer_find(node, &member->via[i].node);
        if (relay == NULL) {
            plan_relay(member, i, &wanted);
            err = start_peer(node, &wanted);
        } else if (relay->connection != NULL && !tf_peer_is_meshed(relay)) {
            for (tf_leg *leg = relay->connection->legs; leg != NULL; leg = leg->next) {
                tf_peer_new_generation(leg, "carries_circuits");
            }
        }
    }
    return err;
}

static tf_err start_missing(tf_node *node, const tf_node_dials *dials, bool members)
{
    tf_err err = TF_OK;
    for (size_t i = 0; err == TF_OK && i < dials->count; i++) {
        const tf_node_dial *dial = &dials->list[i];
        if ((dial->uri->via_count > 0) != members) {
            continue;
        }
        err = start_relays(node, dial->uri);
        if (err == TF_OK && tf_peer_find(node, &dial->uri->node) == NULL) {
            err = start_peer(node, &(plan){.uri = *dial->uri, .join = dial->join});
        }
    }
    return err;
}

tf_err tf_node_set_dials(tf_node *node, const tf_node_dials *dials)
{
    stop_outdated(node, dials, true);
    if (!tf_list_is_empty(&node->mesh.ends)) { /* the CLOSE of a member's session leaves before its relay is stopped */
        tf_circuit_ends_pump(node);
        tf_node_settle(node);
    }
    stop_outdated(node, dials, false);
    tf_err err = start_missing(node, dials, false); /* relays first, so that their own URIs apply */
    err = err == TF_OK ? start_missing(node, dials, true) : err;
    tf_node_review_rights(node);
    return err;
}
