/* The client id under which a bridge sends a message: "b~TIME~SEQ~HASH". It depends only on the message as its source
 * stores it, so every resend has the same one. Pure. */
#ifndef TF_NODE_BASE_BRIDGE_ID_H
#define TF_NODE_BASE_BRIDGE_ID_H

#include "proto/limits.h"
#include "proto/types.h"

typedef struct tf_bridge_source {
    uint64_t seq;
    uint64_t time_ms;
} tf_bridge_source;

/* `parts` are hashed: the message's id, sender, client id, meta and body. */
tf_slice tf_bridge_id_make(tf_bridge_source source, const tf_slice *parts, size_t count, uint8_t out[TF_CLIENT_ID_MAX]);
/* All zero if the id does not have that form. */
tf_bridge_source tf_bridge_id_read(tf_slice id);

#endif
