/* A peer that the node dials: its life, its sessions and its events. Other modules read the struct; only peer.c
 * changes it. */
#ifndef TF_NODE_RUNTIME_PEER_INTERNAL_H
#define TF_NODE_RUNTIME_PEER_INTERNAL_H

#include "node/runtime/dialler.h"
#include "node/runtime/node_internal.h"
#include "node/sys/relays.h"

#define PEER_EVENTS_MAX 64u

typedef struct tf_peer_event_record {
    tf_node_event_type type;
    tf_err err;
    tf_route route;
    tf_verdict verdict;
    char text[TF_STREAM_TEXT_MAX];
} tf_peer_event_record;

struct tf_peer {
    tf_peer *next;
    tf_node *node;
    tf_target uri;    /* with or=, it begins with the relay in use */
    tf_uri_via first; /* the first relay of its URI, or the placeholder of a name */
    tf_key_changes replaced; /* by tf_peers_replace_key */
    tf_connect_options options;
    tf_client *client;
    tf_connection *connection;
    tf_diallers *diallers;
    struct tf_watch *watch;
    struct tf_vias *vias;         /* NULL: the URI has none */
    struct tf_failover *failover; /* NULL: or= names no other relay */
    uint64_t plan_hash;           /* see tf_peer_set_plan */
    uint64_t attempt;
    uint8_t store_id[TF_STORE_ID_LEN]; /* in the last WELCOME that was accepted */
    tf_timer give_up;
    unsigned recalls; /* see resumes_instead; since a route last came up */
    tf_time recalled_at;
    tf_time lingers_until; /* closed, but its overtaken calls and answers may still finish */
    bool carries;   /* circuits to other peers go through it */
    bool hidden;    /* it was dialled only for those, and the program does not know it */
    bool had_grant; /* before some change of the grants */
    bool overtime;  /* connect_timeout was extended for a slow handshake */
    bool welcomed;  /* once */
    bool connected; /* once */
    bool stopped;   /* the first connection was refused or came too late */
    bool closed;    /* by the program; tf_peers_reap frees it */
    tf_peer_failure failure;
    tf_peer_stats past; /* of the sessions that are over, and all dials and handshakes */
    uint64_t past_metered_sent;
    uint64_t past_metered_received;
    tf_peer_event_record events[PEER_EVENTS_MAX];
    size_t event_first;
    size_t event_count;
    tf_peer_event_record current;
};

#define TF_LOG_PEER(peer, ...) TF_LOG_ABOUT((peer)->node, &(peer)->uri.node, __VA_ARGS__)

static inline bool tf_peer_is_meshed(const tf_peer *peer)
{
    return peer->options.join || peer->carries || peer->vias != NULL;
}

static inline bool tf_peer_has_list(const tf_peer *peer)
{
    return peer->uri.uplinks[0] != '\0' && peer->uri.stream.host[0] != '\0';
}

static inline tf_dialler_view tf_peer_dialler(const tf_peer *peer, unsigned leg)
{
    return tf_dialler_inspect(tf_diallers_get(peer->diallers, leg));
}

/* The peer that uses this key now. While a peer with or= uses one relay, hidden peers may use its other relays. */
tf_peer *tf_peer_at(const tf_node *node, const tf_node_id *id);
/* True if a handshake with this key announces a join. */
bool tf_peers_join(const tf_node *node, const tf_node_id *id);
/* In the order of its URI. */
tf_relay_list tf_peer_relays(const tf_peer *peer);
/* The standby route that we ask for. */
tf_routes tf_peer_standby(const tf_peer *peer);

/* -- for the node -------------------------------------------------------------------------------------------------- */

TF_MUST_CHECK tf_err tf_peers_init(tf_node *node);
/* Before the sessions are closed: frees the closed peers, and ends the dials whose HELLO is unanswered. */
void tf_peers_shut_down(tf_node *node);
void tf_peers_free(tf_node *node);
tf_peer *tf_peers_first(const tf_node *node);
/* Frees a peer that the program has closed. True: run the hub, then call it again. */
bool tf_peers_reap(tf_node *node);
/* Runs the failovers and reports long waits. Returns the time of the next call. */
tf_time tf_peers_run(tf_node *node);
bool tf_peers_next_event(tf_node *node, tf_node_event *out);
/* The number of peers whose client has events to pull. */
size_t tf_peers_with_events(const tf_node *node);
/* Call it before the grants change, so that a dialled peer that loses its grant becomes limited. */
void tf_peers_note_grants(tf_node *node);
/* For node_dials.c: hides a peer, and records a digest of its settings. */
void tf_peer_set_plan(tf_peer *peer, bool hidden, uint64_t hash);
/* Ends its session and frees it. has_left: this node is no longer a member of it. */
void tf_peer_remove(tf_peer *peer, const char *reason, bool has_left);

/* -- for its diallers ---------------------------------------------------------------------------------------------- */

typedef struct tf_dial_failure {
    unsigned leg;
    const tf_candidate *candidate; /* NULL: the dial went to the current relay */
    tf_wait_cause cause;
    uint64_t code; /* of a refusal */
    const char *text;
    bool is_final;           /* the same would happen again */
    tf_time pause_cap;       /* for tf_dial_refused; 0: no node has answered */
    const tf_log_field *way; /* the uplink or relay, if there are several */
    tf_dial_fault fault;
    bool is_expected; /* it is logged only for debugging */
} tf_dial_failure;

void tf_peer_count_dial(tf_peer *peer);
void tf_peer_dial_failed(tf_peer *peer, const tf_dial_failure *failure);
/* True if this node reaches a member of its group through that relay. */
bool tf_peer_carries_group(const tf_peer *relay);
/* Every relay refuses this node. Stops the peer if its options say so. */
void tf_peer_refused(tf_peer *peer);
/* Before a HELLO to another relay of its or=: closes the hidden peer there, whose session the HELLO would replace. */
void tf_peer_claim_relay(tf_peer *peer, const tf_node_id *id);
/* Ends the session, and makes the candidate the current relay. */
void tf_peer_move(tf_peer *peer, const tf_candidate *to);
/* Starts or continues the session of a WELCOME. Returns the reason of a failure, or NULL. */
const char *tf_peer_join(tf_peer *peer, const tf_agreed *agreed, const tf_peer *via, tf_leg **leg);
/* Takes each WELCOME that is accepted. */
void tf_peer_set_store(tf_peer *peer, const uint8_t store_id[TF_STORE_ID_LEN]);
/* That leg has its stream. */
void tf_peer_joined(tf_peer *peer);

/* -- for its vias -------------------------------------------------------------------------------------------------- */

/* A relay has given the key of a named member. A peer that is online keeps its key. Returns the reason why the key
 * cannot be used, or NULL. */
const char *tf_peer_set_key(tf_peer *peer, const tf_node_id *key);
#define TF_NEW_KEY_REASON "the relay has a new key"
/* False: no peer has the previous key, or the new one belongs to another peer or to this node. */
bool tf_peers_may_replace_key(const tf_node *node, tf_key_change change);
/* Replaces a relay's key in the URIs of all peers. Its session and dials end, and the new key is dialled. */
void tf_peers_replace_key(tf_node *node, tf_key_change change);
/* Replaces the placeholder of a relay that was named as `local` before it ran. From then on, its key is pinned. */
TF_MUST_CHECK tf_err tf_peer_find_local_relay(tf_peer *peer, int *question, char why[TF_WHY_MAX]);
/* Stops the peer if every way to it is refused, and its options say so. */
void tf_peer_judge_vias(tf_peer *peer);

/* -- for the acceptor and its connection --------------------------------------------------------------------------- */

/* The peer `id` dials us: is our own dial to it kept instead? existing: our connection to that instance, or NULL. */
bool tf_peer_keeps_own_dial(tf_node *node, const tf_node_id *id, const tf_connection *existing, const tf_offer *offer,
                            bool by_circuit);
/* If the node dials the key of this accepted connection, it becomes the session of that peer. */
void tf_peer_accepted(tf_connection *c);
void tf_peer_stream_ended(tf_leg *leg, const char *why, bool is_orderly);
void tf_peer_verdict(tf_leg *leg, const tf_link_event *verdict);
void tf_peer_carrying(tf_peer *peer);
/* The connection is freed right after. code: of the peer's CLOSE or ours. */
void tf_peer_session_over(tf_peer *peer, uint64_t code, const char *why);

#endif
