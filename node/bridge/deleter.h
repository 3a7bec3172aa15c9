/* While a node's store lacks room, trims the oldest messages that every push has delivered and that no durable reader
 * still needs. It runs with its node. Not for a shared store, whose other readers it cannot see. */
#ifndef TF_NODE_BRIDGE_DELETER_H
#define TF_NODE_BRIDGE_DELETER_H

#include "node/bridge/awaited.h"

typedef struct tf_deleter tf_deleter;

typedef struct tf_deleter_config {
    tf_awaited_config readers;
    /* The first seq of a channel that an MQTT session may still need, or UINT64_MAX. It gets readers.ctx. */
    uint64_t (*first_owed)(const void *ctx, tf_slice channel);
} tf_deleter_config;

typedef struct tf_deleter_status {
    uint64_t deleted;
    const char *obstacle; /* empty unless the store is full and nothing can be trimmed; valid until the node runs */
} tf_deleter_status;

/* NULL: out of memory. */
tf_deleter *tf_deleter_new(const tf_deleter_config *config);
/* Call it before the node is freed. NULL is fine. */
void tf_deleter_free(tf_deleter *d);
tf_deleter_status tf_deleter_get_status(const tf_deleter *d);

#endif
