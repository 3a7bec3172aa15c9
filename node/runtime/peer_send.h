/* Sends with options for which the public struct has no room. Not part of the public API. */
#ifndef TF_NODE_RUNTIME_PEER_SEND_H
#define TF_NODE_RUNTIME_PEER_SEND_H

#include "node/twofold.h"

/* Like tf_remote_send. From drop_at on (by tf_edge_now; 0: never) the message is not sent or resent, but refused with the
 * code "expired". That event has `duplicate` set if an earlier attempt may have stored it.
 * With a receipt, the `data` of its ack or refusal has one tf_copy_fate (paths/link_receipt.h) for each route. */
TF_MUST_CHECK tf_err tf_remote_send_with(tf_remote *channel, const tf_remote_send_args *send, tf_time drop_at,
                                         bool wants_receipt);

#endif
