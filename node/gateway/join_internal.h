/* What join_core.c and join_sends.c call in each other. */
#ifndef TF_NODE_GATEWAY_JOIN_INTERNAL_H
#define TF_NODE_GATEWAY_JOIN_INTERNAL_H

#include "node/gateway/join_core.h"

/* Records the result of a hub call. After an error, the join ends in the next turn. */
void tf_join_note(tf_join *join, tf_err err);
/* The cookie is the send, or the join itself for open and subscribe. */
tf_port_call tf_join_call(const tf_join *join, const void *cookie);

void tf_join_sends_init(tf_join *join);
/* Whether the join may add a send to `total` in flight on its connection, of which `own` are its own. */
bool tf_join_sends_fit_window(const tf_join *join, size_t total, size_t own);
bool tf_join_sends_are_full(const tf_caller *caller);
tf_time tf_join_sends_run(tf_join *join, tf_time now);
void tf_join_sends_acked(const tf_port_ack *ack);
void tf_join_sends_refused(tf_local promise, const tf_result_refusal *refusal);
void tf_join_sends_clear(tf_join *join);

#endif
