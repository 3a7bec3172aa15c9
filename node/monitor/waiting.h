/* Counts the unexpired messages that each peer has yet to pull, and those ahead of its cursors that have expired or
 * were deleted. It uses only the store and the access rules, so it covers peers that are offline or on another relay. */
#ifndef TF_NODE_MONITOR_WAITING_H
#define TF_NODE_MONITOR_WAITING_H

#include "node/monitor/expiries.h"
#include "proto/map.h"

typedef struct tf_waiting {
    tf_map by_key;
    tf_map unmetered_by_key;
    tf_map missed_by_key;
    uint64_t hash_key;
    uint64_t round; /* of the expiries; 0: it has not begun */
    uint64_t position;
    bool is_complete;
} tf_waiting;

/* Starts with `out` zeroed, and waits for no read. TF_ERR_AGAIN: call it again in a later turn. TF_ERR_NOMEM. Clear it
 * in any case. */
TF_MUST_CHECK tf_err tf_waiting_count(tf_waiting *out, const tf_node *node, tf_expiries *expiries);
uint64_t tf_waiting_for(const tf_waiting *waiting, const tf_node_id *key);
/* The part of those in channels with metered = no. */
uint64_t tf_waiting_unmetered_for(const tf_waiting *waiting, const tf_node_id *key);
uint64_t tf_waiting_missed_by(const tf_waiting *waiting, const tf_node_id *key);
void tf_waiting_clear(tf_waiting *waiting);

#endif
