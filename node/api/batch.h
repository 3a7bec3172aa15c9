/* Sends several messages of one channel with one sync of their spool. */
#ifndef TF_NODE_API_BATCH_H
#define TF_NODE_API_BATCH_H

#include "node/twofold.h"
#include "proto/twofold_async.h"

/* Passes one message to the peer. It is called again for a message whose batch did not fit. */
typedef tf_err tf_batch_sender(const void *ctx, size_t index);

/* Like tf_peer_send_batch. */
TF_MUST_CHECK tf_err tf_batch_send(const tf_peer *peer, tf_batch_sender *send, const void *ctx, size_t count,
                                   size_t *handled);

#endif
