/* Moves a dialled peer between the equivalent relays of a URI with or= (PROTOCOL.md H14).
 *
 * The diallers serve the current relay as they do without or=. While that relay has no live route, is draining or
 * has lost its store, the others are dialled too. The first dialler sends HELLO on a stream that completes its TLS
 * handshake. The peer moves only on a WELCOME with the right store, so the old session can resume until then. */
#ifndef TF_NODE_RUNTIME_FAILOVER_H
#define TF_NODE_RUNTIME_FAILOVER_H

#include "node/runtime/dialler.h"
#include "node/sys/target.h"

typedef struct tf_failover tf_failover;

/* For the relays of `uri`, among which is the one that the peer uses. NULL: no memory. */
tf_failover *tf_failover_new(tf_peer *peer, const tf_target *uri);
void tf_failover_free(tf_failover *f); /* NULL is fine */
/* Starts, continues or ends the search for another relay. Returns the time of the next call. */
tf_time tf_failover_run(tf_failover *f, tf_time now);
/* Takes the WELCOME of a candidate. Returns the reason to decline it, or NULL. */
const char *tf_failover_judge(tf_failover *f, const tf_candidate *candidate, const tf_welcome *welcome);
/* The peer has moved. Keeps the addresses in *host for the old relay, and replaces them with those of the new one. */
void tf_failover_move(tf_failover *f, const tf_candidate *candidate, tf_host *host);
/* Takes each WELCOME that is accepted. */
void tf_failover_welcomed(tf_failover *f);
/* The datagram route works, which ends the pauses of handshakes over UDP. */
void tf_failover_keys_confirmed(tf_failover *f);
/* Records a failed dial of a candidate, or with NULL of the current relay. Stops the peer if all relays refuse it. */
void tf_failover_dial_failed(tf_failover *f, const tf_candidate *candidate, const char *text, bool refused);
/* The candidate has answered a handshake in vain: see tf_dial_refused. */
void tf_failover_back_off(tf_failover *f, const tf_candidate *candidate, tf_time cap);
/* The current relay's host has refused a TCP connection, so the relay may have died. */
void tf_failover_port_closed(tf_failover *f);
/* The current relay has closed a stream in order but kept the session, as it does to send a new list of relays. */
void tf_failover_stream_closed(tf_failover *f);
void tf_failover_session_over(tf_failover *f, const char *text, bool refused);
void tf_failover_replace_key(tf_failover *f, const tf_node_id *previous, const tf_node_id *key);
/* Lists why each relay is not in use. The text is valid until the next call. */
const char *tf_failover_summarize(tf_failover *f);

#endif
