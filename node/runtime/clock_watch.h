/* Tells the hub whether a time service or a hardware clock confirms the wall clock. */
#ifndef TF_NODE_RUNTIME_CLOCK_WATCH_H
#define TF_NODE_RUNTIME_CLOCK_WATCH_H

#include "node/twofold.h"

/* To be embedded. Zero-initialize it. */
typedef struct tf_clock_watch {
    bool is_regular; /* otherwise it asks only for a new session */
    bool has_hardware_clock;
    tf_time ask_at;
    uint64_t sessions; /* this and the next: when it last asked */
    int64_t stepped_ms;
} tf_clock_watch;

/* Asks now, and regularly from now on. A node needs that if it keeps messages across boots, or has a bridge. */
void tf_clock_watch_refresh(tf_node *node);
/* Call it before each run of the hub. It sets no timer. */
void tf_clock_watch_run(tf_node *node, tf_time now);

#endif
