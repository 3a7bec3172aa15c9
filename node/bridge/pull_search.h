/* Finds the newest message that a pull has stored in its target. That tells how far this store has fetched, also if the
 * pull ran without start = all and so kept no note of its position. */
#ifndef TF_NODE_BRIDGE_PULL_SEARCH_H
#define TF_NODE_BRIDGE_PULL_SEARCH_H

#include "node/base/bridge_id.h"
#include "node/bridge/lane.h"

#define TF_PULL_SEARCH_PAUSE (10 * TF_MS) /* between the parts of a search; about one read from an SD card */

/* Zero it to begin, except for the first field. */
typedef struct tf_pull_search {
    uint64_t known_to;       /* the target's messages up to this seq are left out */
    uint64_t searched_from;  /* the oldest seq of the target that was examined; 0: none */
    tf_bridge_source newest; /* the result; seq 0: the target has no pulled message */
    bool is_incomplete;      /* some of the target's messages are trimmed or damaged, and may have been pulled */
} tf_pull_search;

/* False: call it again shortly. */
bool tf_pull_search_run(tf_pull_search *search, const tf_lanes *lanes, const char *target);

#endif
