/* What the edge files of a node share: node.c (life, loop, events), acceptor.c (streams before their HELLO), dialler.c
 * (peers that we dial), connection.c (sessions and their sockets), keyring.c (datagram keys of a connection).
 *
 * All of it belongs to the node's thread. libevent callbacks feed the cores and mark work; node_settle does it once per
 * turn of the loop, so that what one turn brought is written together. */
#ifndef TF_NODE_NODE_INTERNAL_H
#define TF_NODE_NODE_INTERNAL_H

#include <event2/event.h>
#include <openssl/ssl.h>

#include "dedup/dedup.h"
#include "handshake/aead.h"
#include "handshake/identity.h"
#include "handshake/negotiate.h"
#include "node/base/chain.h"
#include "node/client/client.h"
#include "node/hub/hub.h"
#include "node/rpc/conn.h"
#include "node/runtime/inspect.h"
#include "node/runtime/network.h"
#include "node/runtime/node_api.h"
#include "node/runtime/node_env.h"
#include "node/runtime/node_mesh.h"
#include "node/runtime/node_pipes.h"
#include "node/runtime/peer.h"
#include "node/store/store.h"
#include "node/sys/edge_mem.h"
#include "node/sys/mem_cache.h"
#include "node/twofold.h"
#include "paths/datagram.h"
#include "paths/listener.h"
#include "paths/netwatch.h"
#include "paths/stream.h"
#include "paths/system.h"

typedef struct tf_leg tf_leg;
typedef struct tf_node_object tf_node_object;

/* One address that we listen on: TCP and UDP under the same number. */
typedef struct tf_listen {
    struct tf_listen *next;
    tf_node *node;
    tf_listener *listener;
    tf_datagram *socket;
    tf_address address;
    int failure; /* errno of the socket that could not be had */
} tf_listen;

typedef struct tf_grant {
    tf_node_id id;
    bool relay;
    tf_routes standby;
    tf_routes always;
    char name[64 + 1];
    bool transit;
    bool limited;
} tf_grant;

struct tf_node {
    tf_node_config config; /* without its grants */
    tf_limits limits;
    tf_node_env env;
    tf_node_attachment *attachment;
    char directory[TF_PATH_MAX]; /* config.store.directory points here */
    tf_grant *grants; /* sorted by id */
    size_t grant_count;
    tf_mem_cache *mem_cache;
    const tf_mem *mem; /* of the cache */
    const tf_rand *rand;
    struct event_base *base;
    int wake_fd; /* tf_node_wake writes to it */
    struct event *woken;
    int poll_fd; /* of tf_node_fd; -1 until it is asked for */
    struct event *wait; /* ends a tf_node_run */
    struct event *hub_timer;
    struct event *summary; /* the log's summaries */
    tf_netwatch *netwatch; /* NULL: this system has none */
    SSL_CTX *server_ctx;
    SSL_CTX *client_ctx;
    tf_aead *aead; /* cipher contexts for the datagram keys of all connections */
    tf_dedup *dedup;
    tf_stream_buffers buffers;
    uint64_t instance;
    uint8_t store_id[TF_STORE_ID_LEN]; /* announced in WELCOME; all zero: none */
    struct tf_memory_store *memory; /* one of the two, unless the store is shared */
    struct tf_disk_store *disk;
    struct event *store_event;
    tf_store_state store_state; /* that was told last */
    uint64_t store_turns;
    int64_t clock_save_ms; /* when the next save is due, on the steady clock */
    size_t store_damage;        /* ranges that were told */
    tf_store store;
    tf_traffic_rules traffic; /* the hub borrows them */
    tf_hub *hub;
    tf_rpc *rpc; /* the hub's */
    tf_listen *listens;
    struct tf_socket *sockets;
    tf_mesh mesh;
    tf_map sessions;       /* session -> tf_connection */
    tf_map connection_ids; /* our datagram connection id -> tf_leg */
    tf_map keys;           /* the beginning of a peer's key -> tf_connection, chained */
    tf_connection *connections;
    size_t connection_count;
    size_t connections_most; /* since memory was handed back, */
    size_t connections_gone; /* and how many have ended */
    struct event *trim;      /* it is handed back */
    tf_list handshakes; /* tf_pending, the oldest first */
    size_t handshake_count;
    bool full;            /* nobody is accepted: as many handshakes are going on as may */
    struct event *relief; /* then: those that take too long make room */
    tf_list lingers;      /* tf_pending, the oldest first */
    size_t linger_count;
    uint64_t turns; /* of the loop */
    tf_peer *peers;
    uint64_t first_attempt; /* of a new peer; above those of the peers that were freed */
    tf_list objects; /* of the program (node_objects.c) */
    tf_list locals;       /* tf_local_channel */
    tf_list locals_ready; /* those with work to do */
    tf_list local_events; /* tf_local_item */
    struct tf_local_item *local_current; /* pulled last */
    tf_local_channel *local_room;        /* its TF_EVENT_ROOM comes next */
    tf_node_pipes pipes;
    tf_node_stats stats;
    tf_observer *observe; /* optional */
    void *observer;
    bool has_closed_peers;
    bool draining;
    bool awake;  /* the next tf_node_run does not wait */
    uint8_t scratch[TF_STREAM_RECORD];
};

/* -- node.c -------------------------------------------------------------------------------------------------------- */

static inline tf_time tf_node_now(const tf_node *node)
{
    (void)node;
    return tf_edge_now();
}

/* Runs the hub until it has nothing more to do, then writes what the connections have to say. */
void tf_node_settle(tf_node *node);
/* Settles before a wait. True: do not wait. */
bool tf_node_prepare(tf_node *node);
/* Lets the timer fire at the deadline; TF_NEVER: not at all. */
void tf_node_arm(struct event *timer, tf_time deadline);
#define tf_node_free_timer tf_event_free
const tf_grant *tf_node_grant_of(const tf_node *node, const tf_node_id *id); /* NULL: none */
bool tf_node_allows(const tf_node *node, const tf_node_id *id);
bool tf_node_trusts_as_relay(const tf_node *node, const tf_node_id *id);
/* The key with its configured name, which is valid until the grants change. */
tf_log_peer tf_node_log_peer(const tf_node *node, const tf_node_id *id);
/* The standby route for our copies to it: that of its grant, or else the one that it wishes. */
tf_routes tf_node_standby(const tf_node *node, const tf_node_id *id, tf_routes wish);
/* Our HELLO, or the configuration that answers one: limits, instance, routes, a fresh connection id. */
void tf_node_hello(tf_node *node, const tf_node_id *to, tf_hello *hello, tf_routes routes, tf_routes data);

/* -- node_rights.c ------------------------------------------------------------------------------------------------- */

/* True if the key has only the rights that name it: see tf_node_grant.limited. */
bool tf_node_limits_rights(const tf_node *node, const tf_node_id *id);
/* Call it before the grants change, so that a dialled peer that loses its grant becomes limited. */
void tf_node_note_grants(tf_node *node);
/* Applies changed grants, policies or joins to all sessions and names. */
void tf_node_review_rights(tf_node *node);

/* -- sockets.c ----------------------------------------------------------------------------------------------------- */

/* Takes the descriptor of a UDP socket, also on an error. */
TF_MUST_CHECK tf_err tf_sockets_open(tf_node *node, int fd, tf_datagram **out);
/* Gives up a socket, which may be NULL, and closes those given up that no direct route uses. */
void tf_sockets_release(tf_node *node, const tf_datagram *datagram);
void tf_sockets_flush(tf_node *node);

/* -- node_store.c -------------------------------------------------------------------------------------------------- */

/* Takes the shared store, or with NULL opens the one that the configuration names; why says what was wrong. */
TF_MUST_CHECK tf_err tf_node_store_open(tf_node *node, const tf_store *shared, char why[TF_WHY_MAX]);
void tf_node_store_close(tf_node *node); /* no-op when there is none */
/* Before the loop waits: makes the store signal its descriptor. True: there is no reason to wait. */
bool tf_node_store_watch(tf_node *node);
/* Makes the store signal its descriptor from now on. True: it has news already. */
bool tf_node_store_sleep(tf_node *node);
/* The loop has waited. */
void tf_node_store_awake(tf_node *node);
/* Runs the hub once and logs its notices. True: there is more to do. */
bool tf_node_run_hub(tf_node *node);

/* -- node_clock.c -------------------------------------------------------------------------------------------------- */

void tf_node_clock_resume(tf_node *node);
/* Saves at most once a minute, unless is_final. */
void tf_node_clock_save(tf_node *node, tf_time now, bool is_final);

/* -- node_poll.c --------------------------------------------------------------------------------------------------- */

TF_MUST_CHECK tf_err tf_node_loop_open(tf_node *node, char why[TF_WHY_MAX]);
void tf_node_loop_close(tf_node *node);

/* -- local.c, local_queue.c ---------------------------------------------------------------------------------------- */

/* Serves the local channels that have work, after a run of the hub. True: run the hub again. */
bool tf_locals_run(tf_node *node);
bool tf_locals_next_event(tf_node *node, tf_node_event *out);
void tf_locals_free(tf_node *node);

/* -- node_objects.c ------------------------------------------------------------------------------------------------ */

/* Calls handlers on the way to the next event for the program. */
bool tf_node_next_object_event(tf_node *node, tf_node_event *out);
void tf_node_objects_free(tf_node *node); /* after the hub */

/* -- acceptor.c ---------------------------------------------------------------------------------------------------- */

/* TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_acceptor_init(tf_node *node);
/* via and circuit: the relay and the number of a circuit; otherwise NULL and 0. */
void tf_acceptor_accepted(tf_node *node, int fd, const tf_peer *via, uint64_t circuit);
/* Ends the handshakes that run over circuits of this relay. */
void tf_acceptor_drop_via(tf_node *node, const tf_peer *via);
/* Takes a stream (the caller's pointer becomes NULL) of which only the last bytes are still to go out: what was written, and
 * last (tf_stream_close). */
void tf_pending_linger(tf_node *node, tf_stream **stream, tf_slice last);
void tf_acceptor_free_all(tf_node *node);

/* -- eviction.c ---------------------------------------------------------------------------------------------------- */

/* Makes room for one more session of a key, or with NULL of the node. False: the limit is reached and no session is
 * known to be dead. They are then probed, so that a later attempt may succeed. */
bool tf_eviction_make_room(tf_node *node, const tf_node_id *key);
/* When a silent session must give way to another publisher of one of its names; TF_NEVER: it need not. */
tf_time tf_eviction_deadline(const tf_connection *c);
/* Logs, closes and frees the session. */
void tf_eviction_close(tf_connection *c, const char *reason);

/* -- connection.c -------------------------------------------------------------------------------------------------- */

typedef struct tf_connection_start {
    tf_peer *peer; /* that we dialled; NULL: accepted */
    tf_node_id peer_id;
    tf_routes standby; /* routes for our copies only while no other one flows */
    const tf_agreed *agreed;
} tf_connection_start;

/* A new session: registered, attached to the hub. NOMEM, LIMIT_ITEMS. */
TF_MUST_CHECK tf_err tf_connection_new(tf_connection **out, tf_node *node, const tf_connection_start *start);

/* Writes what the link has to say, handles its events, sets the timer. May free c when it has ended. */
void tf_connection_flush(tf_connection *c);

/* Ends the session for good with a CLOSE to the peer (where a route takes it), then frees it. */
void tf_connection_close(tf_connection *c, tf_close_code code, const char *reason);

/* A datagram from the network. */
void tf_connection_packet(tf_node *node, tf_datagram *socket, const tf_datagram_path *from, tf_slice packet);

/* What a handshake may resume. */
tf_negotiate_session tf_connection_state(const tf_connection *c, unsigned leg_id);
/* The kinds of route that are live on any leg. */
tf_routes tf_connection_live_routes(const tf_connection *c);
bool tf_connection_has_stream(const tf_connection *c);
/* Its link was closed for a fault: counted, logged, freed by the next flush. */
void tf_connection_failed(tf_connection *c, tf_close_code code, const char *reason);
/* Ends the session with the code that belongs to a fault of the peer's; it is freed by the next flush. */
void tf_connection_fail(tf_connection *c, tf_err err);
void tf_connection_notify(const tf_connection *c, tf_change change);
tf_log_peer tf_connection_log_peer(const tf_connection *c);

/* The first connection of that instance of that peer, NULL if none; instance NULL: any. */
tf_connection *tf_connection_find(const tf_node *node, const tf_node_id *peer, const uint64_t *instance);

/* The next connection (after NULL: the first) of that peer that has not ended; NULL: there is none. */
tf_connection *tf_connection_next_of(const tf_node *node, const tf_node_id *peer, const tf_connection *after);

struct tf_connection {
    tf_connection *next;
    tf_connection *prev;
    tf_chain same_key; /* node->keys */
    tf_node *node;
    tf_peer *peer;
    tf_conn *conn;
    tf_link *link; /* of conn */
    tf_node_id peer_id;
    uint64_t session;
    uint64_t attempt; /* of the HELLO that started it */
    tf_leg *legs;
    tf_agreed agreed;    /* in the last handshake of any leg */
    struct event *timer;
    tf_time lost_since; /* no route carries; TF_NEVER: one does */
    tf_time silent_since; /* no route answers, although the stream's socket may be open; TF_NEVER: one does */
    tf_time probe_allowed_at; /* for eviction.c */
    tf_time contested_at;     /* when another instance with its key was last refused; 0: never */
    struct tf_direct *direct;
    tf_carrier carrier; /* circuit_uplink.c */
    bool relayed; /* it has had a circuit */
    bool limited; /* tf_node_limits_rights, at its start */
    bool had_rival;     /* at the last flush */
    bool announced;     /* peer was told that messages flow */
    bool failed;        /* ended by an error or a CLOSE: flush, then free */
    bool closed_by_peer;
    uint64_t close_code; /* of the peer's CLOSE, or of ours */
    bool faulty;         /* the peer broke the protocol, or this node failed */
    char why[TF_CLOSE_REASON_MAX + 1];
};

/* -- connection_leg.c ---------------------------------------------------------------------------------------------- */

struct tf_leg {
    tf_leg *next;
    tf_connection *connection;
    tf_link *link;
    tf_leg_offer offer;  /* of its last handshake */
    uint64_t generation; /* the last one assigned */
    tf_stream *stream;
    struct tf_keyring *keyring; /* NULL: no datagram route */
    tf_datagram *socket;        /* borrowed */
    tf_address to;              /* the peer's datagram address */
    tf_address from;            /* ours, as the peer addressed it */
    bool has_to;
    tf_address candidate; /* where an authenticated packet came from, while that address is challenged; else not set */
    tf_address candidate_from;
    tf_datagram *candidate_socket;
    uint64_t moves; /* how often the address changed */
    size_t candidate_credit; /* bytes that may still go there: 3 times what came from it */
    tf_stream_mark mark;    /* this and the next two: connection_tcp.c */
    tf_time tcp_checked_at; /* 0: not yet, for this stream */
    tf_time crawls_until;
    tf_time crawled_at; /* when TCP last made progress while the stream was not up */
    const tf_peer *via; /* the relay, if the stream is a circuit */
    uint64_t ways[TF_ROUTE_COUNT]; /* network.c */
    uint64_t circuit;   /* the number of that circuit, if it was accepted; otherwise 0 */
    uint64_t withdrawn_generation; /* see tf_mesh_withdraw_leg; 0: none */
    /* direct.c */
    uint64_t remote_connection_id;
    tf_address observed; /* the dialler's UDP address, as the acceptor has told it */
    uint8_t addresses[TF_ADDRESSES_MAX * TF_ADDRESS_LEN];
    size_t addresses_len;
    bool addresses_due;
};

/* NULL if c is NULL or has no such leg. */
tf_leg *tf_leg_find(const tf_connection *c, unsigned id);
/* Finds or adds the leg of a handshake, and applies the peer's ack if it resumes. NOMEM, PEER_ACK. */
TF_MUST_CHECK tf_err tf_leg_open(tf_leg **out, tf_connection *c, const tf_agreed *agreed, const tf_peer *via);
void tf_leg_free(tf_leg *leg);
void tf_leg_close_stream(tf_leg *leg);
void tf_leg_tick_keys(tf_leg *leg, tf_time now);
void tf_leg_erase_keys(tf_leg *leg, uint64_t generation);
/* Writes what the link has for both routes. */
void tf_leg_flush(tf_leg *leg);
/* Iterates over the legs of all connections, starting with after = NULL. */
tf_leg *tf_leg_next(const tf_node *node, const tf_leg *after);

/* Takes a stream whose handshake is over (the caller's pointer becomes NULL) as the generation that was agreed, and
 * makes the generation's datagram keys. On an error the stream is freed and the connection goes on without. */
TF_MUST_CHECK tf_err tf_leg_adopt(tf_leg *leg, tf_stream **stream, const tf_agreed *agreed);

/* Where the datagrams of this leg go, and by which socket. */
void tf_leg_set_datagram(tf_leg *leg, tf_datagram *socket, const tf_address *to, const tf_address *from);

/* -- connection_tcp.c ---------------------------------------------------------------------------------------------- */

/* Updates the stream's TCP timers and samples its progress. Cheap if called often. */
void tf_leg_check_tcp(tf_leg *leg, tf_time now);
/* True while the stream is too slow to answer probes in time, but TCP makes progress. */
bool tf_leg_is_crawling(const tf_leg *leg, tf_time now);
/* The link's live routes, and a crawling stream. */
tf_routes tf_leg_live_routes(const tf_leg *leg);

/* -- connection_datagram.c ----------------------------------------------------------------------------------------- */

void tf_leg_flush_datagrams(tf_leg *leg);
/* Only direct routes use the socket from now on. True: there is none. */
bool tf_connection_forget_socket(tf_node *node, const tf_datagram *socket);
/* The system did not send a packet of len bytes to that address by that socket. */
void tf_connection_unsent(tf_node *node, const tf_datagram *socket, const tf_address *to, int system_error, size_t len);
/* The link has judged the candidate address: it is the peer's new one, or forgotten. */
void tf_leg_decide_candidate(tf_leg *leg, bool takes_it);

/* -- peer_session.c ----------------------------------------------------------------------------------------------- */

/* What a connection of a dialled peer tells it. */
void tf_peer_stream_ended(tf_leg *leg, const char *why);
void tf_peer_verdict(tf_leg *leg, const tf_link_event *verdict);
/* The interface of a dialled route; "": unknown. */
const char *tf_peer_interface(const tf_leg *leg, tf_route route);
void tf_peer_carrying(tf_peer *peer);
/* A new handshake is wanted although there is a session: its keys are used up or old, or a route of it is not believed. The
 * old stream is kept until the new one is authenticated. reason: static, for the log. */
void tf_peer_new_generation(tf_leg *leg, const char *reason);
/* Everything comes by the other route while this one claims to be up. */
void tf_peer_redundancy_lost(tf_leg *leg, tf_route route);
/* Interfaces, addresses or routes of this machine have changed. */
void tf_peer_network_changed_all(tf_node *node);
/* The session is over; the connection is freed right after. code: of the peer's CLOSE or ours. */
void tf_peer_session_over(tf_peer *peer, uint64_t code, const char *why);
/* Ends its session and frees it. has_left: this node is no longer a member of it. */
void tf_peer_remove(tf_peer *peer, const char *reason, bool has_left);
void tf_peer_free_all(tf_node *node);
/* Ends the dials whose HELLO is unanswered. */
void tf_peer_retract_hellos(tf_peer *peer, const char *reason);
/* Frees the peers that the program has closed. True: run the hub, then call it again. */
bool tf_peers_reap(tf_node *node);
#define TF_SHUTDOWN_REASON "the node is shutting down"
/* The peer `id` dials us: is our own dial to it kept instead? existing: our connection to that instance, or NULL. */
bool tf_peer_keeps_own_dial(tf_node *node, const tf_node_id *id, const tf_connection *existing,
                            const tf_offer *offer, bool by_circuit);
/* A peer that we dial has dialled us, and that dial is kept: its connection is the peer's from now on. */
void tf_peer_accepted(tf_connection *c);
bool tf_peer_next_event(tf_peer *peer, tf_node_event *out);
/* The number of peers whose client has events to pull. */
size_t tf_peers_with_events(const tf_node *node);
/* Whether this peer is dialled with tf_connect_options.relay. */
bool tf_peer_is_relay(const tf_node *node, const tf_node_id *id);
tf_peer *tf_peer_next(const tf_peer *peer);
/* Reports waits that have become long (peer_wait.c). Returns the time of the next check. */
tf_time tf_peers_watch(tf_node *node);
/* Adds what a HELLO or WELCOME to this peer, which may be NULL, says of the mesh. */
void tf_peer_offer_mesh(const tf_peer *peer, tf_offer *offer);

#endif
