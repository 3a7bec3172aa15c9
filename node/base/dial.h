/* The dial policy of a stream route: when to dial, for how long, by which uplink and with which TCP settings.
 *
 * Pure; the runtime and the simulator both run it. The owner reports what happened, and calls tf_dial_begin when
 * `at` has come. A zeroed tf_dial wants to dial at once. */
#ifndef TF_NODE_BASE_DIAL_H
#define TF_NODE_BASE_DIAL_H

#include "node/base/backoff.h"
#include "paths/link.h"

#define TF_BACKOFF_MAX_IN_USE (3 * TF_SECOND)

typedef struct tf_dial {
    tf_time at;       /* of the next dial; TF_NEVER: none is wanted, or one is under way */
    tf_time max_wait; /* set by the owner: the cap of the backoff; 0: automatic */
    tf_backoff backoff;
    tf_time began_at;
    tf_time joined_at;
    tf_time lost_at;
    tf_time closed_at;  /* the first dial to a closed port since the last handshake; 0: none */
    tf_time blocked_at; /* the first dial that failed beside the working datagram route; 0: none */
    unsigned timeouts;  /* dials that ran out of time since the last handshake */
    unsigned stuck;     /* streams that stopped answering right after their handshake */
    unsigned spared;    /* dials that failed while is_sparing */
    unsigned cut_off;   /* the latest of them in a row that had connected */
    bool counted;       /* the current stream is one of them */
    bool unwelcomed;    /* the last HELLO has had no WELCOME */
    bool by_udp;        /* the last handshake ran over UDP */
    bool is_sparing;    /* TCP is known to be blocked, so dials are rare and their failures are no news */
    bool dialling;
    bool renewing;  /* a handshake is wanted even if the stream works */
    bool displaced; /* the stream is not on the uplink where it belongs */
    bool returning; /* the current dial only tries to move a working stream back to its own uplink */
} tf_dial;

/* The owner's current state. */
typedef struct tf_dial_view {
    tf_time now;
    const tf_rand *rand;
    const tf_link *link; /* NULL: no session */
    tf_time keepalive;
    bool in_use;  /* the program has channels, names or queries at the peer */
    bool refused; /* the peer itself refused the last dial */
} tf_dial_view;

void tf_dial_begin(tf_dial *dial, const tf_dial_view *view);
/* The time allowed for the TCP connection and the TLS handshake. */
tf_time tf_dial_limit(const tf_dial *dial, const tf_dial_view *view);
/* A HELLO was sent; returns the time allowed for the WELCOME. A client with a list of uplinks waits briefly the first
 * time, because this uplink may just have died while the others wait for it. */
tf_time tf_dial_hello(tf_dial *dial, const tf_dial_view *view, tf_time rtt, bool has_list);
/* The TCP_MAXSEG of the next stream; 0: the system's. */
unsigned tf_dial_max_segment(const tf_dial *dial);
/* The dial failed or was abandoned. */
void tf_dial_failed(tf_dial *dial, const tf_dial_view *view);
/* Follows tf_dial_failed if a node has answered the handshake in vain. The pause grows to `cap`, or to max_wait. */
void tf_dial_refused(tf_dial *dial, const tf_dial_view *view, tf_time cap);
/* Follows tf_dial_failed if the host has refused the TCP connection: the link works, and its bytes are paid for. */
void tf_dial_port_closed(tf_dial *dial, const tf_dial_view *view);
/* Follows tf_dial_failed if no TLS handshake succeeded. False: the datagram route does not work either, or the old
 * stream does, so TCP is not known to be blocked. connected: a host has answered the SYN, which makes dials costlier. */
bool tf_dial_blocked(tf_dial *dial, const tf_dial_view *view, bool connected);
/* True if the dial only tests whether TCP is still blocked. It is short, and needs no name lookup. */
bool tf_dial_is_light(const tf_dial *dial);
/* No SYN was answered, so the last stream has met an outage and not a small MTU. */
void tf_dial_unanswered(tf_dial *dial);
/* The dial was welcomed. */
void tf_dial_joined(tf_dial *dial, tf_time now, bool by_fallback);
/* The same over UDP, which brings keys and no stream. */
void tf_dial_joined_by_udp(tf_dial *dial, tf_time now);
/* The stream's socket or the session has ended. */
void tf_dial_lost(tf_dial *dial, const tf_dial_view *view);
/* Takes a TF_LINK_EVENT_VERDICT. Returns a reason for the log if it causes a dial, otherwise NULL. */
const char *tf_dial_verdict(tf_dial *dial, const tf_dial_view *view, const tf_link_event *event);
/* Skips the backoff, but not the bound on the rate of dials. False: a dial is under way. */
bool tf_dial_soon(tf_dial *dial, tf_time now);
/* Asks for a new handshake, like tf_dial_soon, unless the stream is already waiting for one. */
bool tf_dial_renew(tf_dial *dial, tf_time now);

/* True if a handshake over UDP would help: no route works or is joining, or keys are due and the stream is dead. */
bool tf_dial_wants_udp(const tf_dial *dial, const tf_link *link);

/* Spaces handshakes over UDP that lead to no route. The owner zeroes it when keys are confirmed. */
typedef struct tf_udp_pause {
    tf_time span;
    tf_time until;
} tf_udp_pause;

/* Such a handshake begins. */
void tf_udp_pause_extend(tf_udp_pause *pause, tf_time now, tf_time rtt);

/* For a list of uplinks: takes tf_uplinks_improve_at of the stream, and returns the time to use in place of `at`. */
tf_time tf_dial_seek(tf_dial *dial, const tf_dial_view *view, tf_time improve_at);

/* How long TCP may go without an ack before its socket is closed. rtt: the kernel's estimate, or 0.
 * crawling: bytes still move, so acks may be waiting in a queue that grows faster than the estimates. */
tf_time tf_dial_user_timeout(const tf_link *link, tf_time rtt, tf_time session_timeout, bool crawling);

#endif
