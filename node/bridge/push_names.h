/* The enrolled names under which a push has sent its source. The target keeps positions by name, so it has none for a
 * new name, although it has lost nothing. A restore of the target can bring an earlier name back, and then it has.
 *
 * To tell the two apart, a rename stores a hidden cursor for each name. It has the format of a generation, whose `start`
 * is the name's rank: 1 for the first. */
#ifndef TF_NODE_BRIDGE_PUSH_NAMES_H
#define TF_NODE_BRIDGE_PUSH_NAMES_H

#include "node/bridge/lane.h"

/* Of this node's latest rename. A rank is 0 if it is not stored. */
typedef struct tf_push_names {
    uint64_t rank;
    uint64_t former_rank;
    uint64_t former_next; /* the stored cursor of the push under the former name; 0: there is none */
    bool has_same_target;
    char record[TF_CURSOR_NAME_MAX + 1];
    char former_record[TF_CURSOR_NAME_MAX + 1];
} tf_push_names;

/* False: the target was made from another name than the present one, so its bridge is about to be replaced. */
bool tf_push_names_load(tf_push_names *out, const tf_lanes *lanes, const tf_store_channel *source, tf_slice target);
/* Queues the ranks. The present name follows the former one. */
void tf_push_names_save(const tf_push_names *names, const tf_lanes *lanes, const tf_store_channel *source);

#endif
