/* The acceptor's use of its enroller (enroller.h): which keys may ask, how often, and what a WELCOME tells them. */
#ifndef TF_NODE_RUNTIME_ENROLLER_GATE_H
#define TF_NODE_RUNTIME_ENROLLER_GATE_H

#include "node/base/rate.h"
#include "node/runtime/enroller.h"
#include "paths/stream.h"

#define TF_GATE_HELLO_MAX 2048u /* from a key that is not admitted yet */
#define TF_GATE_PATIENCE (4 * TF_SECOND)
#define TF_GATE_SOURCES 64u

/* A plain struct to embed; zeroed, it has no enroller. */
typedef struct tf_gate {
    tf_enroller enroller;
    uint64_t requests;
    uint64_t announced;                /* a hash of the list of relays that connected peers know; 0: none was sent */
    tf_rate failures[TF_GATE_SOURCES]; /* by a hash of the client's address */
} tf_gate;

/* The ticket in a HELLO. Zeroed: there is none. */
typedef struct tf_gate_ticket {
    bool is_present;
    bool is_optional; /* the key is admitted even if the ticket does not apply */
    uint8_t hash[TF_ENROLLER_HASH_LEN];
} tf_gate_ticket;

void tf_gate_set(tf_gate *gate, const tf_enroller *enroller);
/* Call it before the TLS handshake of a stream that does not come through a circuit. */
void tf_gate_prepare(const tf_gate *gate, tf_stream *stream);
/* True while keys may be enrolled that the node does not know. */
bool tf_gate_is_unsure(const tf_gate *gate);
/* Reads the request in a HELLO's payload. False: there is none, or nobody to answer it. */
bool tf_gate_read(const tf_gate *gate, tf_slice hello, tf_enroll_request *out);
/* Takes a request with a secret. True: the enroller has to decide before the WELCOME. */
bool tf_gate_take_ticket(const tf_gate *gate, const tf_node *node, const tf_node_id *key,
                         const tf_enroll_request *request, tf_gate_ticket *out);
/* The number of a new request; 0: it is not optional, and too many from the stream's address have failed lately. */
uint64_t tf_gate_begin(tf_gate *gate, const tf_stream *stream, const tf_gate_ticket *ticket);
/* Passes a request to the enroller. */
void tf_gate_ask(const tf_gate *gate, const tf_gate_ticket *ticket, tf_enroller_request *completed);
/* Counts a request that was refused or abandoned. */
void tf_gate_count_failure(tf_gate *gate, const tf_stream *stream);
/* The answer for the WELCOME of this key. */
tf_slice tf_gate_answer(tf_gate *gate, const tf_node *node, const tf_node_id *key, const tf_gate_ticket *ticket,
                        uint8_t buf[TF_ENROLL_ANSWER_MAX]);
/* Call it with each WELCOME. A peer that has reported no keys has saved the one that it dialled. */
void tf_gate_welcomed(const tf_gate *gate, tf_stream *stream, const tf_node_id *key, tf_key_tags saved);
/* Implements tf_node_announce_relays. */
void tf_gate_announce(tf_gate *gate, const tf_node *node);

#endif
