/* The name of a message that survives a restore and a refill of its channel (C47). Programs store it, so the formula
 * must never change. The Python package has the same one. Any thread. */
#ifndef TF_NODE_SYS_FINGERPRINT_H
#define TF_NODE_SYS_FINGERPRINT_H

#include "proto/types.h"

#define TF_FINGERPRINT_LEN 32u /* hex digits */

typedef struct tf_fingerprint {
    char text[TF_FINGERPRINT_LEN + 1];
} tf_fingerprint;

tf_fingerprint tf_fingerprint_of(tf_slice channel, const tf_node_id *sender, uint64_t timestamp_ms, tf_slice client_id);

#endif
