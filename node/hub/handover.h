/* Moves all cursors of one key to another. A cursor that the new key already has is kept. Each cursor is copied before
 * it is deleted, so a handover can be interrupted and repeated, also by another hub of a shared store. Pure. */
#ifndef TF_NODE_HUB_HANDOVER_H
#define TF_NODE_HUB_HANDOVER_H

#include "node/hub/port.h"

typedef struct tf_handover tf_handover;

/* The hub has a store, and the keys differ. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_handover_new(tf_handover **out, tf_hub *hub, tf_time now, const tf_node_id *from,
                                     const tf_node_id *to);
/* Before the hub. NULL is fine. */
void tf_handover_free(tf_handover *handover);
/* Does a bounded step; run the hub afterwards. Returns when to call it again, or TF_NEVER once all is committed. */
tf_time tf_handover_run(tf_handover *handover, tf_time now);

#endif
