/* Lets a durable subscriber take over from one at another hub of a shared store (C12). Pure.
 *
 * A hidden cursor beside each program's cursor records which process subscribed last, and which one it replaced. A hub
 * that finds a later process there ends its own subscription. A process that moves to another hub changes nothing.
 * Hubs of release 0.8 neither write nor read the record. */
#ifndef TF_NODE_HUB_TAKEOVER_H
#define TF_NODE_HUB_TAKEOVER_H

#include "node/hub/hidden_cursor.h"
#include "node/hub/hub_pending.h"

/* Makes the caller the active subscriber. `own` is this hub's latest record for the cursor, and starts zeroed. Returns
 * the queued change, or NULL if none is needed or possible. `is_pending`: the change for `own` is not committed yet. */
tf_pending *tf_takeover_begin(const tf_port_call *call, tf_slice durable, tf_active_subscriber *own, bool is_pending);
/* True if another process has subscribed since `own` was committed. `port` has the subscription. */
bool tf_takeover_check(tf_port *port, uint64_t channel, tf_slice durable, tf_active_subscriber *own);
/* True if the request only continues the work of a process that was replaced. It must not take the cursor back. */
bool tf_takeover_rejects(const tf_port_call *call, const tf_args_subscribe *args);
/* Call it when the deletion of a cursor is committed. */
void tf_takeover_note_deletion(tf_hub *hub, const tf_pending *deletion);

#endif
