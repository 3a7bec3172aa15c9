/* The figures of a node as a whole. */
#ifndef TF_NODE_MONITOR_SUMMARY_H
#define TF_NODE_MONITOR_SUMMARY_H

#include "dedup/dedup.h"
#include "node/mesh/circuits.h"
#include "node/twofold.h"

typedef struct tf_summary {
    tf_node_id id;
    tf_node_stats node;
    tf_hub_stats hub;
    tf_store_stats store;
    tf_circuits_stats circuits;
    tf_dedup_counts filter;
    uint64_t refused; /* requests */
    uint64_t free_bytes;
    uint64_t max_size; /* 0: none */
    uint64_t damaged_ranges;
    uint64_t unchecked_channels;
    const char *store_kind;
    const char *store_problem; /* meaningful while the store is not writable */
    const char *shortage;      /* what holds the store's space; empty unless room is short */
    bool is_shared;            /* the store's free space is unknown without max_size */
    bool damage_is_old;        /* all gaps were in the index at the start, as after a repair */
    bool lacks_store;          /* it runs on without its damaged store */
    bool accept_paused;
    bool draining;
    bool reachable; /* false: it has no listener, and none of the relays that it joins is connected */
    bool ready;
} tf_summary;

void tf_monitor_summarize(const tf_node *node, tf_summary *out);

#endif
