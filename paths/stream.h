/* A stream route: one TLS 1.3 connection over TCP, on a non-blocking socket.
 *
 * libevent only tells when the socket is ready; TLS is read and written by hand (a bufferevent costs up to three times
 * the CPU). It carries bytes; frames and their meaning are the owner's. Nothing is queued here but one TLS record that
 * the socket did not take: the owner is asked for bytes when they can leave (tf_stream_room), so what an ack made
 * needless is never written.
 *
 * Limits: TF_STREAM_IN bytes of input wait for the owner; TF_STREAM_TURN bytes are read, and written, in one turn of
 * the loop. While no bytes wait it has no buffers (stream_buffers.h). Each stream belongs to the thread that runs its
 * event_base.
 *
 * In every callback the owner may free the stream. */
#ifndef TF_PATHS_STREAM_H
#define TF_PATHS_STREAM_H

#include "paths/address.h"
#include "paths/proxy.h"
#include "paths/stream_buffers.h"
#include "proto/limits.h"
#include "proto/types.h"

struct event_base;
struct ssl_st;
struct ssl_ctx_st;

#define TF_STREAM_IN ((size_t)4 * TF_STREAM_RECORD)
#define TF_STREAM_TURN ((size_t)256 * 1024)
#define TF_STREAM_TEXT_MAX 200u
#define TF_STREAM_KEY_RECORDS (1u << 22) /* per TLS key; RFC 8446, section 5.5 allows 2^24.5 */
#define TF_STREAM_LINGER (2 * TF_SECOND)

_Static_assert(TF_STREAM_IN >= TF_FRAME_HEADER + TF_FRAME_PAYLOAD_MAX + TF_STREAM_RECORD, "a whole frame always fits");

typedef struct tf_stream tf_stream;
typedef struct tf_udp_dial tf_udp_dial;

typedef enum tf_stream_reason {
    TF_STREAM_CLOSED,      /* the peer closed it in an orderly way */
    TF_STREAM_TRUNCATED,   /* the peer's TCP ended without the closing alert of TLS */
    TF_STREAM_REFUSED,     /* an alert of the peer's: it does not let us in. In TLS 1.3 it may come after `opened` */
    TF_STREAM_AUTH,        /* we do not let the peer in */
    TF_STREAM_PROTOCOL,    /* no TLS, bad TLS, or another alert */
    TF_STREAM_RESET,       /* a socket error once connected, TCP_USER_TIMEOUT among them */
    TF_STREAM_TIMEOUT,     /* dial and handshake were not over at the limit */
    TF_STREAM_UNREACHABLE, /* no address could be connected to */
    TF_STREAM_INTERNAL     /* no memory, no file descriptors, or the TLS library failed */
} tf_stream_reason;

/* Stable name: "closed", "truncated", "refused", ... */
const char *tf_stream_reason_name(tf_stream_reason reason);

/* How far a stream got. */
typedef enum tf_stream_stage {
    TF_STAGE_NONE,          /* no socket has failed */
    TF_STAGE_CONNECT,       /* TCP, or the tunnel through a proxy */
    TF_STAGE_OTHER_SERVICE, /* the first answer was not TLS 1.3 */
    TF_STAGE_TLS,
    TF_STAGE_OPEN
} tf_stream_stage;

typedef struct tf_stream_end {
    tf_stream_reason reason;
    bool opened;      /* the handshake had been finished on our side */
    int system_error; /* errno, or 0 */
    const char *text; /* for people; valid in the callback */
    const tf_node_id *key; /* AUTH: the key that the peer presented, without proof; may be NULL */
    bool other_node;       /* a dial met a twofold node with another key by every binding */
    bool is_key_by_udp;    /* only UDP has led to `key`, and TCP to no wrong host */
    tf_stream_stage stage;
    int alert; /* the fatal TLS alert that the peer sent, or 0 */
} tf_stream_end;

/* `ended` is the last callback and comes once, unless the owner frees the stream before. None is called from inside
 * tf_stream_dial, _accept, _write, _consume or _want_write. One that is NULL is left out (`ended` must not be). */
typedef struct tf_stream_ops {
    /* The handshake is finished on our side; the peer's key: tf_stream_peer_id. */
    void (*opened)(void *ctx, tf_stream *stream);
    /* There are new bytes in tf_stream_in. Take whole frames and consume them; what is left comes again with more. */
    void (*readable)(void *ctx, tf_stream *stream);
    /* tf_stream_room is above 0 (only after tf_stream_want_write). */
    void (*writable)(void *ctx, tf_stream *stream);
    void (*ended)(void *ctx, tf_stream *stream, const tf_stream_end *end);
    /* The handshake has input. False: it is left for the next turn of the loop. */
    bool (*may_shake)(void *ctx);
} tf_stream_ops;

/* What streams are made from. Copied; what it points to outlives the streams. */
typedef struct tf_stream_env {
    struct event_base *base;
    struct ssl_ctx_st *tls; /* tf_identity_ssl_ctx: of a client to dial, of a server to accept */
    const tf_mem *mem;
    tf_stream_buffers *buffers;
} tf_stream_env;

typedef struct tf_stream_target {
    const tf_address *addresses; /* borrowed for the call, copied */
    size_t count;                /* 1 to TF_STREAM_ADDRESSES_MAX, more are ignored */
    const tf_node_id *pin;       /* the one key that is accepted; NULL: the context's rule */
    const tf_bind *bind;         /* NULL: none */
    tf_time limit;               /* for dial and handshake together, of all addresses; longer on a slow path */
    const tf_bind *fallbacks;    /* each is tried too, once those before it have failed or had their head start */
    size_t fallback_count;       /* below TF_STREAM_BINDS_MAX, asserted */
    tf_time head_start;
    tf_time renew;               /* see tf_stream_dial; 0: never */
    tf_time retry;               /* the same */
    unsigned max_segment;        /* TCP_MAXSEG; 0: the system's */
    bool several_hosts;          /* other_node is reported only if that happened at every address */
    const tf_proxy *proxy;       /* copied; the addresses are then those of this HTTP proxy. NULL: none */
} tf_stream_target;

#define TF_STREAM_BINDS_MAX 8u
#define TF_STREAM_ADDRESSES_MAX 16u
#define TF_STREAM_ATTEMPTS_MAX 8u /* addresses tried at a time: one more takes the place of the oldest */

/* Starts to dial as RFC 8305 says: families in turn, the next address TF_DIAL_STAGGER after the one before (sooner when
 * there are many, at once when an attempt has failed), and the first whose TLS handshake ends with the pinned key wins;
 * the others are closed. What goes wrong with the network is told by `ended`: of several failures the one that got
 * furthest. TF_ERR_USAGE: no address; TF_ERR_NOMEM, TF_ERR_CRYPTO.
 *
 * With `renew`, a dial that no address has answered outlasts its limit, so that the longest round trip fits. The kernel
 * repeats a SYN ever more rarely, so a new attempt starts beside the old one at that interval.
 *
 * With `retry` too, a brief attempt starts at that interval instead, and replaces the previous brief one. The rate of SYNs
 * then does not depend on the kernel. The first attempt remains, in case the round trip is longer than `retry`. */
TF_MUST_CHECK tf_err tf_stream_dial(tf_stream **out, const tf_stream_env *env, const tf_stream_target *target,
                                    const tf_stream_ops *ops, void *ctx);

/* Adds one more binding to a dial that is under way, and extends its limit. The binding is tried after the others have
 * had their head start, which begins anew when one of them connects. No-op if the dial is over or has such a binding. */
void tf_stream_add_last_resort(tf_stream *stream, const tf_bind *bind);
/* True if the stream left by that binding. Its tf_stream_bind_index is then 0. */
bool tf_stream_is_last_resort(const tf_stream *stream);

/* True if the other end has answered one of the dial's attempts, or the dial is over. */
bool tf_stream_is_answered(const tf_stream *stream);
/* True while a dial has no attempt over UDP, and no TCP connection that may just be slow. */
bool tf_stream_needs_udp(const tf_stream *stream);
/* Adds an attempt to such a dial, and extends its limit. It takes over `udp`, which has a cookie (stream_udp.h).
 * bind_index: what tf_stream_bind_index returns if this attempt wins. */
void tf_stream_add_udp(tf_stream *stream, tf_udp_dial *udp, size_t bind_index);
/* True if one of a dial's attempts has met another key than the expected one. */
bool tf_stream_has_met_other_key(const tf_stream *stream);
/* Marks an accepted stream whose bytes come in UDP packets from this address. */
void tf_stream_set_udp(tf_stream *stream, const tf_address *remote);
/* True if the stream runs over UDP. It is then good only for a handshake. */
bool tf_stream_is_udp(const tf_stream *stream);

/* Takes over a connected socket and starts the server's handshake, which must be over within `limit`. The fd is the
 * stream's from here on, on errors too (it is then closed). TF_ERR_NOMEM, TF_ERR_CRYPTO, TF_ERR_IO. */
TF_MUST_CHECK tf_err tf_stream_accept(tf_stream **out, const tf_stream_env *env, int fd, tf_time limit,
                                      const tf_stream_ops *ops, void *ctx);

/* The same for the client's handshake, with the pin and the limit of the target. */
TF_MUST_CHECK tf_err tf_stream_connect(tf_stream **out, const tf_stream_env *env, int fd,
                                       const tf_stream_target *target, const tf_stream_ops *ops, void *ctx);

/* True once the socket has taken any bytes, also those of the TLS handshake. */
bool tf_stream_has_written(const tf_stream *stream);

/* Another owner for the callbacks from now on (after HELLO it is known whose stream it is). Bytes that wait in tf_stream_in
 * are not told to it again before more come: look at them. */
void tf_stream_set_owner(tf_stream *stream, const tf_stream_ops *ops, void *ctx);

/* Ends it now, telling the peer by TLS and TCP as far as the socket takes it. No callback follows. NULL is fine. */
void tf_stream_free(tf_stream *stream);

/* Says goodbye: what was written goes out, then TLS and TCP are closed for writing; input is thrown away until the peer
 * closes too or TF_STREAM_LINGER is over. Then `ended` comes (CLOSED, or what went wrong). So the last bytes are not lost to
 * a reset. tf_stream_free cuts it short.
 * last: at most TF_STREAM_RECORD bytes (asserted) that follow what was written, whether there was room for them or not; they
 * are copied. Empty: none. Without memory for them they do not go out. */
void tf_stream_close(tf_stream *stream, tf_slice last);

/* Bytes that came in and were not consumed. Valid until the callback returns (outside of one: until the loop runs), also
 * when they are consumed before. */
tf_slice tf_stream_in(const tf_stream *stream);
/* n <= tf_stream_in().len, asserted. */
void tf_stream_consume(tf_stream *stream, size_t n);

/* Bytes that may be written now: 0 or TF_STREAM_RECORD. 0 before `opened`, while a record waits for the socket, and when
 * this turn's share is used up: ask for `writable` then. */
size_t tf_stream_room(const tf_stream *stream);
/* Writes bytes as one TLS record; bytes.len <= tf_stream_room, asserted. Errors are told by `ended`, later. Fill the
 * record: each costs 0.7 us to send and 1 us to receive, whatever is in it. */
void tf_stream_write(tf_stream *stream, tf_slice bytes);
/* Whether `writable` is to be called when there is room, again and again until it is called off. */
void tf_stream_want_write(tf_stream *stream, bool want);
/* Lets TCP join the next records into large packets. Uncork in the same turn, which sends the rest. */
void tf_stream_cork(tf_stream *stream, bool is_corked);

bool tf_stream_is_open(const tf_stream *stream);
/* The peer's proved key. TF_ERR_PEER_AUTH before `opened`. */
TF_MUST_CHECK tf_err tf_stream_peer_id(const tf_stream *stream, tf_node_id *out);
/* For tf_keys_new_from_ssl. */
struct ssl_st *tf_stream_ssl(tf_stream *stream);
/* Identifies the stream to whoever supplied its socket. Not for I/O. */
int tf_stream_socket(const tf_stream *stream);
/* Not set before the socket is connected. */
const tf_address *tf_stream_local(const tf_stream *stream);
const tf_address *tf_stream_remote(const tf_stream *stream);
/* The smoothed RTT of the kernel; 0: unknown. */
tf_time tf_stream_rtt(const tf_stream *stream);

/* The binding by which a dialled stream left: 0 for tf_stream_target.bind, n for the n-th fallback. */
size_t tf_stream_bind_index(const tf_stream *stream);
/* Sets TCP_USER_TIMEOUT, in whole seconds and at least TF_TCP_USER_TIMEOUT_MS, and a matching cap on TCP's RTO. */
void tf_stream_set_timeout(tf_stream *stream, tf_time timeout);

/* Positions in the TCP stream. Zeroed: unknown. */
typedef struct tf_stream_mark {
    uint64_t written;
    uint64_t acked;
    uint64_t delivered; /* segments, also those that have arrived behind a lost one */
    uint64_t received;
    uint64_t records;
} tf_stream_mark;

/* Whether TCP has delivered part of its backlog, or received part of a record, since *mark, which is then updated.
 * This tells a slow path from a dead one, and from a proxy that acks everything and forwards nothing. */
bool tf_stream_has_crawled(const tf_stream *stream, tf_stream_mark *mark);

typedef struct tf_stream_stats {
    uint64_t read_bytes; /* of payload */
    uint64_t read_records;
    uint64_t written_bytes;
    uint64_t written_records;
} tf_stream_stats;

void tf_stream_get_stats(const tf_stream *stream, tf_stream_stats *out);
/* The size of its IP packets in both directions, without retransmitted data. 0 if its socket is not TCP. */
uint64_t tf_stream_wire_bytes(const tf_stream *stream);

#endif
