/* Reads the state of a node's channels and mirrors. Names are valid until the next call on the node. */
#ifndef TF_NODE_MONITOR_CHANNELS_H
#define TF_NODE_MONITOR_CHANNELS_H

#include "node/mesh/mirror.h"
#include "node/twofold.h"

typedef struct tf_channel_row {
    tf_slice name;
    uint64_t head;
    uint64_t messages;
    uint64_t bytes;
    uint64_t subscribers;
    uint64_t lag; /* messages not yet sent to its slowest subscriber */
    bool is_mirror;
    bool closed;
} tf_channel_row;

/* Start with *position = 0. The node may run in between. False: no more. */
bool tf_monitor_next_channel(const tf_node *node, uint64_t *position, tf_channel_row *out);
bool tf_monitor_find_channel(const tf_node *node, const char *name, tf_channel_row *out);
uint64_t tf_monitor_highest_lag(const tf_node *node);
/* Start with *position = NULL. The node must not run in between. */
bool tf_monitor_next_home(const tf_node *node, void **position, tf_home_row *out);

#endif
