/* Sends with options for which the public struct has no room. Not part of the public API. */
#ifndef TF_NODE_RUNTIME_PEER_SEND_H
#define TF_NODE_RUNTIME_PEER_SEND_H

#include "node/base/dating.h"
#include "node/twofold.h"

typedef struct tf_send_extras {
    tf_dating dating; /* of its expiry */
    /* From then on (by tf_edge_now; 0: never) the message is not sent or resent, but refused with the code "expired". That
     * event has `duplicate` set if an earlier attempt may have stored it. */
    tf_time drop_at;
    /* The `data` of its ack or refusal then has one tf_copy_fate (paths/link_receipt.h) for each route. */
    bool wants_receipt;
} tf_send_extras;

/* Like tf_remote_send. */
TF_MUST_CHECK tf_err tf_remote_send_with(tf_remote *channel, const tf_remote_send_args *send, tf_send_extras extras);

#endif
