/* Programs get no copies of retained values (node/base/copy_id.h), and so do not confirm them. If a trim takes only
 * copies from a program, its cursor moves past them, or it would be told of a loss. Pure. */
#ifndef TF_NODE_HUB_COPY_RUN_H
#define TF_NODE_HUB_COPY_RUN_H

#include "node/hub/hub.h"

/* The copies that end a trim, as far as they have been read. It starts as zeros. */
typedef struct tf_copy_run {
    uint64_t epoch;
    uint64_t first;
    uint64_t end; /* 0: no search is under way */
    tf_time give_up_at;
} tf_copy_run;

/* Call it before the messages below `before` are trimmed. False: repeat the call after TF_STORE_READ_READY. */
bool tf_copy_run_pass(tf_copy_run *run, tf_hub *hub, const tf_store_channel *channel, uint64_t before);

#endif
