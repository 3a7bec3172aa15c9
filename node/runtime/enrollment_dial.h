/* What the node and its diallers ask of enrollment.c. `relay` is the key that is dialled. */
#ifndef TF_NODE_RUNTIME_ENROLLMENT_DIAL_H
#define TF_NODE_RUNTIME_ENROLLMENT_DIAL_H

#include "node/sys/ticket.h"
#include "node/twofold.h"
#include "paths/stream.h"

void tf_enrollments_free(tf_node *node);

/* For a relay that a ticket names, its TLS context offers enrollment. */
const tf_stream_env *tf_enrollment_client(const tf_node *node, const tf_node_id *relay);
/* The request for the HELLO on a stream whose TLS handshake has ended; empty: there is none. */
tf_slice tf_enrollment_request(const tf_node *node, const tf_node_id *relay, tf_stream *stream,
                               uint8_t buf[TF_ENROLL_REQUEST_MAX]);
/* Takes the payload of an accepted WELCOME. */
void tf_enrollment_welcomed(const tf_node *node, const tf_node_id *relay, tf_slice payload);
/* True if the peers are about to replace this key with its successor, so no session should begin under it. */
bool tf_enrollment_retires(const tf_node *node, const tf_node_id *relay);
/* A dial has ended. If it met a key that has replaced `relay` in the saved remote, the peers change to that key.
 * True: they are about to, so the failure is not a refusal. */
bool tf_enrollment_reread_remote(const tf_node *node, const tf_node_id *relay, const tf_stream_end *end);
/* Takes the CLOSE that has answered a HELLO. */
void tf_enrollment_closed(const tf_node *node, const tf_node_id *relay, uint64_t code, const char *reason);
/* The relay has rejected this node's key in TLS. Returns the best explanation, which may be `text`. */
const char *tf_enrollment_rejected(const tf_node *node, const tf_node_id *relay, const char *text);
/* A dial has failed without a refusal. Returns the best explanation, which may be end->text. */
const char *tf_enrollment_failed(const tf_node *node, const tf_node_id *relay, const tf_stream_end *end);

#endif
