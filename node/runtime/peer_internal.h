/* What the files of a dialled peer share: peer.c (its events and the library's calls on it), dialler.c (how it is reached,
 * again and again) and dialler_datagram.c (its datagram route). */
#ifndef TF_NODE_PEER_INTERNAL_H
#define TF_NODE_PEER_INTERNAL_H

#include "node/base/dial.h"
#include "node/base/uplinks.h"
#include "node/runtime/node_internal.h"
#include "node/sys/resolve.h"

#define PEER_EVENTS_MAX 64u
#define PEER_CAUSES_MAX 16u

typedef enum tf_peer_state {
    PEER_WAITING,   /* for the redial timer, or for a reason to dial */
    PEER_RESOLVING, /* the name of the stream's host */
    PEER_DIALLING,  /* TCP, TLS, then HELLO */
    PEER_STOPPED    /* the first connection was refused or came too late */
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

typedef struct tf_peer_host {
    tf_peer *peer;
    void (*changed)(tf_peer *peer, const char *error); /* there is a new address, or the lookup has failed */
    tf_resolve *lookup;
    tf_address good; /* worked last; kept whatever a lookup says */
    tf_address addresses[TF_RESOLVE_ADDRESSES_MAX];
    size_t count;
} tf_peer_host;

typedef struct tf_peer_uplink {
    bool fallback; /* the route uses the other route's binding */
    char interface[IFNAMSIZ];
} tf_peer_uplink;

struct tf_remote {
    tf_remote *next;
    tf_peer *peer;
    size_t index; /* in the client */
};

struct tf_peer {
    tf_peer *next;
    tf_node *node;
    tf_uri uri;
    tf_connect_options options;
    tf_client *client;
    size_t handles; /* the client's channels below this index have a tf_remote */
    tf_remote *channels;
    tf_connection *connection;
    tf_peer_state state;
    tf_bind binds[TF_ROUTE_COUNT];
    tf_peer_uplink uplinks[TF_ROUTE_COUNT];
    tf_uplinks listed;                  /* of uplinks=; `binds` then follows the placement of the routes */
    tf_bind dial_binds[TF_UPLINKS_MAX]; /* of the current dial, in order */
    tf_peer_host host;
    tf_peer_host datagram_host; /* used if the URI or the WELCOME names one */
    tf_dial policy;
    tf_stream *dial;
    tf_hello hello; /* the one that was sent */
    tf_time hello_at;
    tf_time hello_rtt;
    tf_negotiate_session hello_state;
    bool restarted; /* the dial that is under way: one before it was given up since the network had changed */
    struct event *rehandshake;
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
    struct event *give_up;
    bool overtime; /* connect_timeout was extended for a slow handshake */
    bool connected; /* once */
    uint64_t dials;
    uint64_t handshakes;
    tf_peer_stats past; /* of the sessions that are over */
    tf_peer_failure failure;
    tf_peer_watch watch;
    tf_peer_event_record events[PEER_EVENTS_MAX];
    size_t event_first;
    size_t event_count;
    tf_peer_event_record current;
};

void tf_peer_push_event(tf_peer *peer, const tf_peer_event_record *event);
void tf_peer_push_failure(tf_peer *peer, tf_node_event_type type, tf_err err, const char *text);

/* Its session ends: what it did is added to what those before did. */
void tf_peer_keep_stats(tf_peer *peer);

/* The timers of the dialling. NOMEM. */
TF_MUST_CHECK tf_err tf_dialler_start(tf_peer *peer);
void tf_peer_network_changed(tf_peer *peer);
/* Nothing more is tried; frees what a try has open. */
void tf_dialler_stop(tf_peer *peer);

/* -- dialler_host.c ------------------------------------------------------------------------------------------------ */

/* Takes a literal, or starts a lookup unless one is running. False: there is neither an address nor a lookup. */
bool tf_peer_host_refresh(tf_peer_host *host, const tf_endpoint *endpoint);
void tf_peer_host_stop(tf_peer_host *host);

/* -- dialler_uplinks.c --------------------------------------------------------------------------------------------- */

static inline bool tf_peer_has_list(const tf_peer *peer)
{
    return peer->uri.uplinks[0] != '\0';
}

/* Updates peer->listed from the system. True if there is a new uplink. */
bool tf_peer_scan_uplinks(tf_peer *peer);
/* Fills peer->dial_binds and returns their number, which may be 0. */
size_t tf_peer_plan_dial(tf_peer *peer);
/* Records the uplink of a welcomed stream. Call before tf_dial_joined. */
void tf_peer_place_stream(tf_peer *peer, const tf_stream *stream);
/* tf_uplinks_improve_at for the current session. */
tf_time tf_peer_improve_at(const tf_peer *peer, tf_route route);
/* True if the route is on the other route's uplink although the URI provides for two. */
bool tf_peer_is_on_fallback(const tf_peer *peer, tf_route route);
/* Fills peer->binds from the URI. TF_ERR_USAGE. */
TF_MUST_CHECK tf_err tf_peer_parse_binds(tf_peer *peer);
/* NULL: the route has no fallback. */
const tf_bind *tf_peer_fallback(const tf_peer *peer, tf_route route);
/* The binding in use. */
const tf_bind *tf_peer_bind(const tf_peer *peer, tf_route route);
/* Finds the route's interface and logs a change. */
void tf_peer_note_uplink(tf_peer *peer, tf_route route, const tf_address *to);
/* True if two different bindings lead to the same interface. */
bool tf_peer_binds_coincide(const tf_peer *peer);

/* -- dialler_datagram.c -------------------------------------------------------------------------------------------- */

/* A handshake is over that has the datagram route: its addresses are looked for, unless it works. */
void tf_peer_find_datagram(tf_peer *peer);
/* Another socket and the next address, at once. */
void tf_peer_reopen_datagram(tf_peer *peer);
/* Takes the verdicts of both routes. */
void tf_peer_datagram_verdict(tf_peer *peer, const tf_link_event *event);
void tf_peer_datagram_host_changed(tf_peer *peer, const char *error);
/* gained: there is a new uplink. */
void tf_peer_datagram_network_changed(tf_peer *peer, bool gained);
/* Moves a live route to a better uplink if that is due. */
void tf_peer_improve_datagram(tf_peer *peer);
/* The session is over. */
void tf_peer_datagram_over(tf_peer *peer);
/* Of the timer `reopen`. */
void tf_peer_on_reopen(evutil_socket_t fd, short what, void *ctx);

#endif
