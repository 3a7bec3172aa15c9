/* The sessions of a node: passes input from the legs to the link, writes its output, and ends sessions that time out or
 * must make room. Other modules read the struct; only connection.c changes it. */
#ifndef TF_NODE_RUNTIME_CONNECTION_H
#define TF_NODE_RUNTIME_CONNECTION_H

#include "node/base/chain.h"
#include "node/runtime/leg.h"
#include "node/runtime/node_mesh.h"

struct tf_connection {
    tf_connection *next;
    tf_connection *prev;
    tf_chain same_key;
    tf_node *node;
    tf_peer *peer; /* NULL: the node does not dial this key, or uses another session for it */
    tf_conn *conn;
    tf_link *link; /* of conn */
    tf_node_id peer_id;
    uint64_t session;
    uint64_t attempt; /* of the HELLO that started it */
    tf_leg *legs;
    tf_agreed agreed; /* in the last handshake of any leg */
    tf_timer timer;
    tf_time started_at;
    tf_time lost_since;       /* no route carries; TF_NEVER: one does */
    tf_time silent_since;     /* no route answers, although the stream's socket may be open; TF_NEVER: one does */
    tf_time joins_until;      /* after a handshake over UDP, no route is expected earlier; 0 once one is live */
    tf_time request_at;       /* of the next request for a handshake */
    tf_time request_pause;    /* after that request; 0: no handshake is wanted */
    tf_time probe_allowed_at; /* on behalf of a refused client */
    tf_time contested_at;     /* when another instance with its key was last refused; 0: never */
    struct tf_direct *direct; /* direct.c */
    tf_carrier carrier;       /* node_mesh.c */
    tf_standing standing;     /* grants.c */
    bool relayed;             /* it has had a circuit */
    bool is_local;            /* accepted, and all its handshakes came from loopback without a circuit */
    bool had_rival;           /* at the last flush */
    bool announced;           /* peer was told that messages flow */
    bool failed;              /* ended by an error or a CLOSE: flush, then free */
    bool faulty;              /* by an error */
    bool closed_by_peer;
    uint64_t close_code;
    char why[TF_CLOSE_REASON_MAX + 1];
};

#define TF_LOG_SESSION(c, ...) TF_LOG_ABOUT((c)->node, &(c)->peer_id, __VA_ARGS__)

TF_MUST_CHECK tf_err tf_connections_init(tf_node *node);
/* All sessions must have ended. */
void tf_connections_free(tf_node *node);
size_t tf_connections_count(const tf_node *node);
/* Makes room for one more session of a key, or with NULL of the node. False: the limit is reached and no session is
 * known to be dead. They are then probed, so that a later attempt may succeed. */
bool tf_connections_make_room(tf_node *node, const tf_node_id *key);

/* Our HELLO, or the configuration that answers one: limits, instance, routes, a fresh connection id. */
void tf_connection_hello(tf_node *node, const tf_node_id *to, tf_hello *hello, tf_routes routes, tf_routes data);
/* What a handshake may resume. */
tf_negotiate_session tf_connection_state(const tf_connection *c, unsigned leg_id);
/* A new session, attached to the hub. standby: routes for our copies only while no other one flows. NOMEM,
 * LIMIT_ITEMS. */
TF_MUST_CHECK tf_err tf_connection_new(tf_connection **out, tf_node *node, const tf_node_id *peer_id, tf_routes standby,
                                       const tf_agreed *agreed);
/* The same for a handshake that was accepted. `is_local`: see tf_node_admits. */
TF_MUST_CHECK tf_err tf_connection_accept(tf_connection **out, tf_node *node, const tf_node_id *peer_id,
                                          tf_routes standby, const tf_agreed *agreed, bool is_local);
/* True if it takes no handshake and no datagram from outside loopback: see tf_node_confines. */
bool tf_connection_is_confined(const tf_connection *c);
/* Makes it the session of a dialled peer. */
void tf_connection_assign(tf_connection *c, tf_peer *peer);
/* Finds or adds the leg of a handshake, and applies the peer's ack if it resumes. NOMEM, PEER_ACK. */
TF_MUST_CHECK tf_err tf_connection_open_leg(tf_connection *c, const tf_agreed *agreed, const tf_peer *via,
                                            uint64_t circuit, tf_leg **out);
/* Gives the leg a stream whose handshake is over, sets *stream to NULL, and makes the datagram keys. On an error the
 * leg has no new keys. */
TF_MUST_CHECK tf_err tf_connection_adopt(tf_leg *leg, tf_stream **stream, const tf_agreed *agreed);
/* Makes the dialler fetch a new WELCOME (H18, H20): closes its TCP streams, and asks over UDP until it does. */
void tf_connection_request_handshake(tf_connection *c);
/* Another instance with its key was refused. */
void tf_connection_contest(tf_connection *c);

/* Schedules a flush. */
static inline void tf_connection_touch(const tf_connection *c)
{
    tf_hub_touch(c->node->rpc, c->conn);
}

/* Writes the link's output, handles its events and sets the timer. Frees c if it has ended. */
void tf_connection_flush(tf_connection *c);
/* Sends a CLOSE, if a route takes it, and frees c. */
void tf_connection_close(tf_connection *c, tf_close_code code, const char *reason);
/* Ends the session with the code for a fault of the peer. The next flush frees it. */
void tf_connection_fail(tf_connection *c, tf_err err);
/* The same for a link that is closed already. */
void tf_connection_failed(tf_connection *c, tf_close_code code, const char *reason);
void tf_connection_notify(const tf_connection *c, tf_change change);

/* The kinds of route that are live on any leg. */
tf_routes tf_connection_live_routes(const tf_connection *c);
bool tf_connection_has_stream(const tf_connection *c);

#endif
