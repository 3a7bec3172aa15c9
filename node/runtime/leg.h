/* One leg of a connection: its stream, its datagram route and the keys of that route. Other modules read the struct;
 * only leg.c changes it. */
#ifndef TF_NODE_RUNTIME_LEG_H
#define TF_NODE_RUNTIME_LEG_H

#include "node/runtime/direct.h"
#include "node/runtime/keyring.h"
#include "node/runtime/node_internal.h"
#include "proto/frame.h"

#define TF_GREETING_MAX 4096u /* the payload of a HELLO or WELCOME of ours */

struct tf_leg {
    tf_leg *next;
    tf_connection *connection;
    tf_link *link;
    tf_leg_offer offer;  /* of its last handshake */
    uint64_t generation; /* the last one assigned */
    uint64_t remote_connection_id;
    uint64_t ways[TF_ROUTE_COUNT]; /* see tf_leg_note_route */
    tf_stream *stream;
    tf_address udp_remote;         /* of its last handshake, if that ran over UDP */
    const tf_peer *via;            /* the relay, if the stream is a circuit */
    uint64_t circuit;              /* the number of that circuit, if it was accepted; otherwise 0 */
    uint64_t withdrawn_generation; /* see tf_leg_withdraw; 0: none */
    struct {
        tf_stream_mark mark;
        tf_time checked_at; /* 0: not yet, for this stream */
        tf_time crawls_until;
        tf_time crawled_at; /* when TCP last made progress while the stream was not up */
    } tcp;
    tf_keyring *keyring; /* NULL: no datagram route */
    tf_datagram *socket; /* borrowed */
    tf_address to;       /* the peer's datagram address */
    tf_address from;     /* ours, as the peer addressed it */
    bool has_to;
    uint8_t logged_reasons[TF_ROUTE_COUNT]; /* tf_reason */
    tf_time roles_logged_at;
    uint64_t moves; /* how often the address changed */
    struct {
        tf_datagram_path path; /* of an authenticated packet, while its source is challenged; otherwise not set */
        tf_datagram *socket;
        size_t credit;   /* bytes that may still go there: 3 times what came from it */
        tf_address last; /* the source that was challenged last */
    } candidate;
    uint64_t heard_generation; /* the newest that the peer has used; it lacks later ones if their WELCOME was lost */
    tf_direct_leg direct;
    tf_usage_bytes usage;   /* of its datagrams and earlier streams */
    bool is_stream_metered; /* `offer` changes before the stream is replaced */
};

/* NULL if c is NULL or has no such leg. */
tf_leg *tf_leg_find(const tf_connection *c, unsigned id);
/* Iterates over the legs of all connections, starting with after = NULL. */
tf_leg *tf_leg_next(const tf_node *node, const tf_leg *after);
/* The parts of tf_connection_open_leg and tf_connection_adopt that concern the leg. A new leg precedes c->legs. */
TF_MUST_CHECK tf_err tf_leg_open(tf_leg **out, tf_connection *c, const tf_agreed *agreed, const tf_peer *via,
                                 uint64_t circuit);
TF_MUST_CHECK tf_err tf_leg_adopt(tf_leg *leg, tf_stream **stream, const tf_agreed *agreed);
void tf_leg_free(tf_leg *leg);
/* Writes the link's output to both routes. */
void tf_leg_flush(tf_leg *leg);
/* The link's live routes, and a crawling stream. */
tf_routes tf_leg_live_routes(const tf_leg *leg);
bool tf_leg_has_live_datagrams(const tf_leg *leg);
void tf_leg_add_usage(const tf_leg *leg, tf_usage_bytes *sum);
/* Records the way out of a route. True: it differs from the one recorded before. */
bool tf_leg_note_route(tf_leg *leg, tf_route route);

/* Writes a frame that has only a payload. False: the stream has no room. */
bool tf_leg_write_frame(tf_stream *stream, tf_frame_type type, tf_slice payload);
void tf_leg_close_stream(tf_leg *leg);
/* Closes the stream after its last bytes, which may include a CLOSE for which there was no room. */
void tf_leg_linger(tf_leg *leg);
/* Updates the stream's TCP timers and samples its progress. Cheap if called often. */
void tf_leg_check_tcp(tf_leg *leg, tf_time now);
/* When the next sample is due. The acks of TCP cause no event. */
tf_time tf_leg_tcp_deadline(const tf_leg *leg);
/* True while the stream is too slow to answer probes in time, but TCP makes progress. */
bool tf_leg_is_crawling(const tf_leg *leg, tf_time now);
/* Its circuit is no longer authorized. Closes the session, direct route included, unless another leg has a stream. */
void tf_leg_withdraw(tf_leg *leg, tf_close_code code, const char *reason);
/* Before a relay is freed: sessions over its circuits continue without it. If this node has left the relay, those that
 * callers opened through it alone end. */
void tf_legs_forget_relay(const tf_peer *relay, bool has_left);

void tf_leg_tick_keys(tf_leg *leg, tf_time now);
void tf_leg_erase_keys(tf_leg *leg, uint64_t generation);
/* Sets the destination and the socket of the datagrams. from may be NULL. */
void tf_leg_set_datagram(tf_leg *leg, tf_datagram *socket, const tf_address *to, const tf_address *from);
tf_datagram_path tf_leg_path(const tf_leg *leg);
/* No datagram is sent until one arrives or tf_leg_set_datagram is called. */
void tf_leg_mute(tf_leg *leg);
/* The link has judged the candidate address: it is the peer's new one, or forgotten. */
void tf_leg_decide_candidate(tf_leg *leg, bool takes_it);
void tf_legs_take_packet(tf_node *node, tf_datagram *socket, const tf_datagram_path *from, tf_slice packet);
/* Only direct routes use the socket from now on. True: there is none. */
bool tf_legs_forget_socket(tf_node *node, const tf_datagram *socket);

#endif
