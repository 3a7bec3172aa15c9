/* Counts the messages that a pull has missed. A gap is sent again after a reconnect, so it counts only when the cursor
 * that passes it is committed. Until then, node/monitor/waiting.h finds its messages ahead of the cursor. Pure. */
#ifndef TF_NODE_HUB_PULL_GAPS_H
#define TF_NODE_HUB_PULL_GAPS_H

#include "node/hub/hub_pending.h"

/* The gaps that one cursor has yet to pass. NULL: there are none. */
typedef struct tf_pull_gaps tf_pull_gaps;

/* It must only queue work. */
typedef void tf_miss_observer(void *ctx, const tf_node_id *peer, uint64_t messages);
/* A hub has one observer. NULL removes it. */
void tf_hub_observe_misses(tf_hub *hub, tf_miss_observer *observe, void *ctx);

/* Adds the seqs from `first` to before `next`, except those that it has. Without memory they are not counted. */
void tf_pull_gaps_add(tf_hub *hub, tf_pull_gaps **gaps, uint64_t first, uint64_t next);
/* Logs, reports and removes the gaps that this committed change of the cursor has passed. */
void tf_pull_gaps_pass(tf_hub *hub, tf_pull_gaps **gaps, const tf_pending *cursor);
void tf_pull_gaps_clear(tf_hub *hub, tf_pull_gaps **gaps);

/* What each peer has yet to pull from a channel that is being deleted. It starts as zeros. */
typedef struct tf_unfetched {
    struct tf_unfetched_by *first;
} tf_unfetched;

/* Call it while the store still has the cursors. Without memory, some are not counted. */
void tf_unfetched_find(tf_hub *hub, const tf_channel *channel, tf_unfetched *out);
/* Logs and reports them, once the deletion is committed. */
void tf_unfetched_report(tf_hub *hub, const tf_channel *channel, const tf_unfetched *unfetched);
void tf_unfetched_clear(tf_hub *hub, tf_unfetched *unfetched);

#endif
