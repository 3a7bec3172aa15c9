/* What the files of a dialled peer share: peer.c (its events and the library's calls on it), peer_session.c (its sessions),
 * dialler.c (how one leg reaches it, again and again) and dialler_datagram.c (the datagram route of a leg). */
#ifndef TF_NODE_PEER_INTERNAL_H
#define TF_NODE_PEER_INTERNAL_H

#include "node/base/dial.h"
#include "node/base/uplinks.h"
#include "node/runtime/node_internal.h"
#include "node/sys/resolve.h"
#include "paths/egress.h"

#define PEER_EVENTS_MAX 64u
#define PEER_CAUSES_MAX 16u
#define PEER_ENDPOINTS_MAX (1u + TF_URI_OR_MAX)

typedef enum tf_peer_state {
    PEER_WAITING,   /* for the redial timer, or for a reason to dial */
    PEER_RESOLVING, /* the name of the stream's host */
    PEER_DIALLING   /* TCP, TLS, then HELLO */
} tf_peer_state;

typedef struct tf_peer_event_record {
    tf_node_event_type type;
    tf_err err;
    bool resumed;
    tf_route route;
    tf_verdict verdict;
    char text[TF_STREAM_TEXT_MAX];
} tf_peer_event_record;

/* Why the last dial failed, or the stream or session ended. */
typedef struct tf_peer_failure {
    tf_wait_cause cause; /* TF_WAIT_NONE: nothing has failed since the last handshake */
    const char *code;    /* static; NULL unless the cause is TF_WAIT_REFUSED */
    char text[TF_STREAM_TEXT_MAX];
    unsigned leg;
} tf_peer_failure;

/* The state of peer_wait.c. */
typedef struct tf_peer_watch {
    tf_time offline_since; /* TF_NEVER: online */
    tf_time online_since;
    tf_time report_at; /* TF_NEVER: there is no long wait */
    tf_time forget_at;
    uint64_t reported[PEER_CAUSES_MAX]; /* hashes of cause and code */
    size_t reported_count;
} tf_peer_watch;

typedef struct tf_peer_lookup_state {
    struct tf_peer_host *host;
    tf_resolve *resolve;
} tf_peer_lookup_state;

typedef struct tf_peer_host {
    tf_peer *peer;
    void (*changed)(tf_peer *peer, const char *error); /* there is a new address, or the lookup has failed; or NULL */
    tf_peer_lookup_state lookups[PEER_ENDPOINTS_MAX];
    size_t source_count; /* of endpoints */
    tf_address good; /* worked last; kept whatever a lookup says */
    tf_address addresses[TF_RESOLVE_ADDRESSES_MAX];
    uint8_t sources[TF_RESOLVE_ADDRESSES_MAX]; /* the endpoint of each address */
    size_t count;
} tf_peer_host;

typedef struct tf_peer_uplink {
    bool fallback; /* the route uses the other route's binding */
    char interface[IFNAMSIZ];
} tf_peer_uplink;

/* The relays of a URI with via=. */
typedef struct tf_vias {
    tf_peer *relays[TF_URI_VIA_MAX];
    tf_circuit_answer answers[TF_URI_VIA_MAX];
    char own[TF_STREAM_TEXT_MAX]; /* why the member's own address failed */
    char summary[2048];
} tf_vias;

/* One relay of a URI with or=. */
typedef struct tf_alternative {
    tf_peer *peer;
    tf_uri_via where;
    tf_peer_host host;
    tf_dial policy;
    tf_stream *dial;               /* until its TLS handshake ends */
    size_t address_count;          /* of that dial */
    tf_bind binds[TF_UPLINKS_MAX]; /* likewise */
    char failure[TF_WHY_MAX];      /* of the last try since the peer was connected; "": none */
    bool refused;                  /* that failure would happen again */
    bool reported;                 /* the program knows that it has another store */
} tf_alternative;

/* The state of peer_failover.c. */
typedef struct tf_failover {
    tf_alternative relays[1 + TF_URI_OR_MAX];
    size_t count;
    size_t current;                    /* the one whose id and address are in peer->uri */
    tf_endpoint datagram;              /* datagram= of the URI, which belongs to the first relay */
    bool has_datagram;
    uint8_t store_id[TF_STORE_ID_LEN]; /* in the last WELCOME that was accepted */
    bool draining;                     /* the relay of this session has refused a request with "draining" */
    bool unavailable;                  /* it has refused with "unavailable" for a while, and still does */
    bool searching;
    tf_time welcomed_at;
    tf_time patience; /* how long an unanswered HELLO holds back the other relays */
    char summary[2048];
} tf_failover;

/* Keeps one leg connected. */
typedef struct tf_dialler {
    tf_peer *peer;
    tf_leg *leg; /* NULL until it has joined the current session */
    unsigned id;
    uint64_t hellos;
    size_t via; /* the relay of the current or last dial */
    tf_alternative *candidate; /* the current dial goes to this relay instead of the current one; or NULL */
    tf_peer_state state;
    tf_bind binds[TF_ROUTE_COUNT];
    tf_peer_uplink uplinks[TF_ROUTE_COUNT];
    tf_uplinks listed;                  /* of uplinks=; `binds` then follows the placement of the routes */
    tf_bind dial_binds[TF_UPLINKS_MAX]; /* of the current dial, in order */
    tf_dial policy;
    tf_stream *dial;
    tf_hello hello; /* the one that was sent */
    tf_time hello_at;
    tf_time hello_rtt;
    tf_negotiate_session hello_state;
    bool restarted; /* the dial that is under way: one before it was given up since the network had changed */
    struct event *rehandshake;
    uint64_t ways; /* network.c */
    /* the datagram route */
    tf_datagram *socket;
    int socket_family;
    unsigned socket_interface; /* the index of the interface it was bound to; 0: none */
    tf_address datagram_addresses[TF_RESOLVE_ADDRESSES_MAX];
    size_t datagram_count;
    size_t datagram_at; /* the one in use */
    struct event *reopen;
    struct event *improve; /* tries a better uplink */
    uint32_t reopens; /* since the route was up */
    tf_time reopened_at;
    struct event *redial;
} tf_dialler;

struct tf_peer {
    tf_peer *next;
    tf_node *node;
    tf_uri uri;
    tf_connect_options options;
    tf_client *client;
    tf_remotes remotes;
    tf_connection *connection;
    tf_peer_host host;
    tf_peer_host datagram_host; /* used if the URI or the WELCOME names one */
    tf_egress_set found; /* the uplinks that exist now */
    tf_dialler diallers[TF_LEGS_MAX];
    unsigned dialler_count; /* in use */
    bool shares;            /* there is a list of uplinks, and the peer supports a leg on each */
    bool carries;           /* circuits to other peers go through it */
    bool hidden;            /* it was dialled only for those, and the program does not know it */
    tf_vias *vias;          /* NULL: the URI has none */
    tf_failover *failover;  /* NULL: or= names no other relay */
    bool had_grant;         /* before some change of the grants */
    uint64_t plan_hash;     /* for node_dials.c */
    uint64_t attempt;
    bool stopped; /* the first connection was refused or came too late */
    struct event *give_up;
    bool overtime; /* connect_timeout was extended for a slow handshake */
    bool connected; /* once */
    bool welcomed;  /* once */
    bool closed;    /* by the program; tf_peers_reap frees it */
    uint64_t dials;
    uint64_t handshakes;
    tf_peer_stats past; /* of the sessions that are over */
    uint64_t past_metered_sent;
    uint64_t past_metered_received;
    tf_peer_failure failure;
    tf_peer_watch watch;
    uint64_t filtered; /* network.c */
    tf_peer_event_record events[PEER_EVENTS_MAX];
    size_t event_first;
    size_t event_count;
    tf_peer_event_record current;
};

void tf_peer_push_event(tf_peer *peer, const tf_peer_event_record *event);
void tf_peer_push_failure(tf_peer *peer, tf_node_event_type type, tf_err err, const char *text);

/* Points the members behind this key to the relay. True if there is one. */
bool tf_peers_replace_relay(const tf_node *node, const tf_node_id *id, tf_peer *relay);

/* Its session ends: what it did is added to what those before did. */
void tf_peer_keep_stats(tf_peer *peer);

/* -- peer_session.c ------------------------------------------------------------------------------------------------ */

/* NOMEM, USAGE. */
TF_MUST_CHECK tf_err tf_peer_start_dialling(tf_peer *peer);
/* Nothing more is tried; frees what a try has open. */
void tf_peer_stop_dialling(tf_peer *peer);
void tf_peer_network_changed(tf_peer *peer);
/* The standby route that we ask for. */
tf_routes tf_peer_standby(const tf_peer *peer);
/* Ends a dial. code: of a refusal. is_final: the same would happen again. */
void tf_peer_dial_failed(tf_dialler *d, tf_wait_cause cause, uint64_t code, const char *text, bool is_final);
/* Starts or continues the session of a WELCOME and sets d->leg. Returns the reason of a failure, or NULL. */
const char *tf_peer_join(tf_dialler *d, const tf_agreed *agreed);
/* The leg has its stream. Starts the other legs if it is the first of its session. */
void tf_peer_joined(const tf_dialler *d);

/* Gives up if every relay of the URI refuses this node. */
void tf_peer_judge_vias(tf_peer *peer);
/* Records that a relay of a URI with or= has failed, and gives up if all of them refuse this node. */
void tf_peer_alternative_failed(tf_alternative *relay, const char *text, bool refused);
/* Ends the session and the dials of all legs, except for the stream that `d` is dialling. */
void tf_peer_leave_relay(tf_dialler *d);

/* -- peer_failover.c ----------------------------------------------------------------------------------------------- */

/* TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_failover_new(tf_peer *peer);
void tf_failover_free(tf_peer *peer); /* no-op without or= */
/* True if one of the relays has this id. */
bool tf_failover_has_relay(const tf_failover *f, const tf_node_id *id);
/* Starts, continues or ends the search for another relay. Returns the time of the next call. */
tf_time tf_failover_run(tf_peer *peer, tf_time now);
/* Takes each valid WELCOME, and moves the peer if it comes from a candidate. False: the dial was ended instead. */
bool tf_failover_welcomed(tf_dialler *d, const uint8_t store_id[TF_STORE_ID_LEN]);
/* Lists why each relay is not in use. The text is valid until the next call. */
const char *tf_failover_summarize(tf_failover *f);

/* -- dialler_via.c ------------------------------------------------------------------------------------------------- */

static inline bool tf_peer_is_meshed(const tf_peer *peer)
{
    return peer->options.join || peer->carries || peer->vias != NULL;
}

/* Finds or dials the relays. NOMEM; USAGE: one is itself reached through relays. */
TF_MUST_CHECK tf_err tf_peer_start_vias(tf_peer *peer);
bool tf_dialler_is_via(const tf_dialler *d);
/* The socket of a circuit through the leg's next usable relay, or -1. */
int tf_dialler_open_circuit(tf_dialler *d);
/* Records why a dial failed. Returns the relay's answer if there is one, and otherwise the text. */
const char *tf_dialler_via_failed(const tf_dialler *d, const char *text);
/* Writes vias->summary. True: every way to the member is refused. */
bool tf_peer_summarize_vias(const tf_peer *peer);
/* A relay has connected, or has failed to. */
void tf_peer_relay_changed(const tf_peer *relay);

/* -- dialler.c ----------------------------------------------------------------------------------------------------- */

TF_MUST_CHECK tf_err tf_dialler_init(tf_dialler *d);
void tf_dialler_free(tf_dialler *d);
/* Abandons the current dial and plans the next. */
void tf_dialler_cancel(tf_dialler *d);
/* Replaces the current dial with an open stream to another relay, and sends HELLO on it. Takes the stream. */
void tf_dialler_adopt(tf_dialler *d, tf_alternative *candidate, tf_stream *stream);
/* The node that the current dial goes to. */
const tf_node_id *tf_dialler_target(const tf_dialler *d);
tf_stream_env tf_dialler_env(tf_node *node);
bool tf_dialler_has_sent_hello(const tf_dialler *d);
/* If a dial is planned, skips its backoff. reason: for the log; may be NULL. */
void tf_dialler_hurry(tf_dialler *d, const char *reason);
void tf_dialler_new_generation(tf_dialler *d, const char *reason);
void tf_dialler_host_changed(tf_dialler *d, const char *error);
void tf_dialler_stream_lost(tf_dialler *d);
void tf_dialler_verdict(tf_dialler *d, const tf_link_event *verdict);
void tf_dialler_redundancy_lost(tf_dialler *d, tf_route route);
/* gained: it has a new uplink. */
void tf_dialler_network_changed(tf_dialler *d, bool gained);

/* -- dialler_host.c ------------------------------------------------------------------------------------------------ */

void tf_peer_host_take_literals(tf_peer_host *host);
/* For each endpoint of the relay, or for the proxy: takes a literal, or starts a lookup unless one is running.
 * False: there is neither an address nor a lookup. */
bool tf_peer_host_refresh(tf_peer_host *host, const tf_node_id *relay);
/* The same for peer->datagram_host, with `first` in place of the relay's first endpoint. */
bool tf_peer_host_refresh_datagram(tf_peer *peer, const tf_endpoint *first);
bool tf_peer_host_is_resolving(const tf_peer_host *host);
/* Sets the addresses, the pin and the proxy of a dial. proxy: storage that the target may point to. */
void tf_peer_host_aim(const tf_peer_host *host, const tf_node_id *relay, tf_proxy *proxy, tf_stream_target *target);
void tf_peer_host_stop(tf_peer_host *host);

/* -- dialler_uplinks.c --------------------------------------------------------------------------------------------- */

static inline bool tf_peer_has_list(const tf_peer *peer)
{
    return peer->uri.uplinks[0] != '\0' && peer->uri.stream.host[0] != '\0';
}

/* Updates the uplinks of all diallers from the system. Returns those that have a new one, as bits. */
unsigned tf_peer_scan_uplinks(tf_peer *peer);
/* Sets the rank and the cost of an interface. */
void tf_peer_rate_uplink(const tf_peer *peer, const char *interface, tf_leg_offer *out);
/* True if all its uplinks are metered and the session works without it. */
bool tf_dialler_is_costly(const tf_dialler *d);
/* Fills d->dial_binds and returns their number, which may be 0. */
size_t tf_dialler_plan_dial(tf_dialler *d);
/* Lets each dial of a leg that needs datagram keys fall back to a working uplink of another leg. */
void tf_peer_lend_uplink(tf_peer *peer);
/* Records the uplink of a welcomed stream. Call before tf_dial_joined. */
void tf_dialler_place_stream(tf_dialler *d, const tf_stream *stream);
/* tf_uplinks_improve_at for the current session. */
tf_time tf_dialler_improve_at(const tf_dialler *d, tf_route route);
/* True if the route is on the other route's uplink although the URI provides for two. */
bool tf_dialler_is_on_fallback(const tf_dialler *d, tf_route route);
/* Fills the first dialler's binds from the URI. TF_ERR_USAGE. */
TF_MUST_CHECK tf_err tf_peer_parse_binds(tf_peer *peer);
/* NULL: the route has no fallback. */
const tf_bind *tf_dialler_fallback(const tf_dialler *d, tf_route route);
/* The binding in use. */
const tf_bind *tf_dialler_bind(const tf_dialler *d, tf_route route);
/* Finds the route's interface and logs a change. */
void tf_dialler_note_uplink(tf_dialler *d, tf_route route, const tf_address *to);
/* True if two different bindings lead to the same interface. */
bool tf_dialler_binds_coincide(const tf_dialler *d);

/* -- dialler_datagram.c -------------------------------------------------------------------------------------------- */

/* A handshake is over that has the datagram route: its addresses are looked for, unless it works. */
void tf_dialler_find_datagram(tf_dialler *d);
/* Another socket and the next address, at once. */
void tf_dialler_reopen_datagram(tf_dialler *d);
/* Takes the verdicts of both routes. */
void tf_dialler_datagram_verdict(tf_dialler *d, const tf_link_event *event);
void tf_peer_datagram_host_changed(tf_peer *peer, const char *error);
/* gained: there is a new uplink. */
void tf_dialler_datagram_network_changed(tf_dialler *d, bool gained);
/* Moves a live route to a better uplink if that is due. */
void tf_dialler_improve_datagram(tf_dialler *d);
void tf_dialler_close_socket(tf_dialler *d);
/* The session is over. */
void tf_dialler_datagram_over(tf_dialler *d);
/* Of the timer `reopen`. */
void tf_dialler_on_reopen(evutil_socket_t fd, short what, void *ctx);

#endif
