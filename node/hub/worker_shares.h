/* The shares of a pattern that a key's workers have stated (C22). Pure.
 *
 * Each share is a record of its own beside the pattern's cursor, so that workers at different hubs do not overwrite each
 * other. Its fields are:
 *
 *     name   the digest of the pattern cursor's name and the share's index, in hexadecimal; too short for a pattern
 *     epoch  the number of shares in the upper half, and the index in the lower
 *     next   one above the highest channel number when the share was first stated */
#ifndef TF_NODE_HUB_WORKER_SHARES_H
#define TF_NODE_HUB_WORKER_SHARES_H

#include "node/hub/pattern_cursor.h"

/* Stores the share of a durable watch that has completed its listing. That deletes the shares of another count, or all
 * of them if the watch has none. If the store refuses, the next watch tries again. */
void tf_worker_shares_note_watch(const tf_port_call *call, const tf_args_watch *watch);
/* Queues the deletion of all shares of the pattern cursor with this name. */
void tf_worker_shares_delete(tf_hub *hub, const tf_node_id *owner, tf_slice pattern_name);

typedef struct tf_worker_shares {
    bool are_stated;
    bool have_channel; /* one of them includes the channel */
    uint64_t since;    /* the number of the first channel that was created after they were stated */
} tf_worker_shares;

tf_worker_shares tf_worker_shares_find(tf_hub *hub, const tf_node_id *owner, tf_slice pattern_name, tf_slice channel);

#endif
