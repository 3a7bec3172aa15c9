/* The root's method `ready` (C32), which is answered when a refused request is worth repeating. Pure. */
#ifndef TF_NODE_RPC_READY_H
#define TF_NODE_RPC_READY_H

#include "node/base/refusal.h"
#include "proto/mp.h"

#define TF_READY_CALLS_MAX 2048u /* unanswered, on one connection: a quarter of its results */

typedef enum tf_ready_method { TF_READY_OPEN, TF_READY_SEND, TF_READY_SUBSCRIBE } tf_ready_method;

/* A request and its refusal. */
typedef struct tf_args_ready {
    tf_slice channel;
    tf_ready_method method; /* an open that creates no channel counts as TF_READY_SUBSCRIBE */
    tf_refusal code;        /* TF_REFUSAL_NONE: one that this release does not know */
    uint64_t size;          /* of the message's body and meta */
    uint64_t seq;           /* unless 0, the subscriber itself has refused this message, and waits until it is gone */
} tf_args_ready;

void tf_args_ready_write(tf_writer *w, const tf_args_ready *args);
/* Both readers return TF_ERR_PEER_SYNTAX for invalid input. */
TF_MUST_CHECK tf_err tf_args_ready_read(tf_slice in, tf_args_ready *out);
/* has_waited: the callee has seen the cause of the refusal, and then its end. */
void tf_result_ready_write(tf_writer *w, bool has_waited);
TF_MUST_CHECK tf_err tf_result_ready_read(tf_slice in, bool *has_waited);

#endif
