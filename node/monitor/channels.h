/* Reads the state of a node's channels and mirrors. Names are valid until the next call on the node. */
#ifndef TF_NODE_MONITOR_CHANNELS_H
#define TF_NODE_MONITOR_CHANNELS_H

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

typedef enum tf_home_state { TF_HOME_UP, TF_HOME_STALLED, TF_HOME_DOWN } tf_home_state;

typedef struct tf_home_row {
    tf_log_peer peer;
    uint64_t channels;
    uint64_t lag; /* messages known to be at the home and not yet here */
    uint64_t forwards;
    uint64_t stalled; /* channels */
    uint64_t held;    /* channels whose sends wait for an unmetered route */
    tf_slice subject; /* the channel or pattern that the reason is about; may be empty */
    tf_slice reason;  /* why something is not copied; may be empty */
    tf_home_state state;
} tf_home_row;

/* Start with *position = 0. The node may run in between. False: no more. */
bool tf_monitor_next_channel(const tf_node *node, uint64_t *position, tf_channel_row *out);
bool tf_monitor_find_channel(const tf_node *node, const char *name, tf_channel_row *out);
uint64_t tf_monitor_highest_lag(const tf_node *node);
/* Start with *position = NULL. The node must not run in between. */
bool tf_monitor_next_home(const tf_node *node, void **position, tf_home_row *out);

#endif
