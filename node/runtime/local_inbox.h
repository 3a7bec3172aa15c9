/* Local channels for a part of the node itself, whose events do not reach the program. */
#ifndef TF_NODE_RUNTIME_LOCAL_INBOX_H
#define TF_NODE_RUNTIME_LOCAL_INBOX_H

#include "node/base/inbox.h"
#include "node/twofold.h"

struct tf_carrier;

/* Work that runs after each run of the hub. To be embedded; tf_list_remove(&task->in_node) stops it. */
typedef struct tf_local_task {
    tf_list_node in_node;
    bool (*run)(struct tf_local_task *task);  /* true: run the hub again. It may free its own task */
    void (*free)(struct tf_local_task *task); /* the node is being freed; it must stop the task */
} tf_local_task;

void tf_local_task_start(tf_node *node, tf_local_task *task);
/* Iterates over the tasks, starting with NULL. */
tf_local_task *tf_local_task_next(const tf_node *node, const tf_local_task *task);

/* Like tf_local_open, under another origin but with all rights. */
TF_MUST_CHECK tf_err tf_local_open_as(tf_node *node, tf_slice name, const tf_node_id *origin, bool existing_only,
                                      tf_local_channel **out);
/* Call it right after tf_local_open. The handle then reads ahead and queues less, and a final refusal of a send halts
 * it.
 * Its expiries are then by the unstepped clock (node/rpc/peer_clock.h), and a message has tf_stored_clock as its time. */
void tf_local_set_inbox(tf_local_channel *local, tf_inbox *inbox);
/* Marks its subscription as a bridge's (node/hub/hub_defer.h). Call it before the hub runs again. */
void tf_local_set_carrier(tf_local_channel *local, struct tf_carrier *carrier);
/* The next event, which is valid until tf_local_pop or tf_local_free. NULL: none. */
const tf_node_event *tf_local_peek(const tf_local_channel *local);
void tf_local_pop(tf_local_channel *local);
/* No further send is submitted. Those in flight are still answered. */
void tf_local_halt(tf_local_channel *local);
void tf_local_resume(tf_local_channel *local);
/* The cookie of the oldest unanswered send. False: there is none. */
bool tf_local_oldest(const tf_local_channel *local, uint64_t *cookie);
/* An answer to a send or to another request is due. */
bool tf_local_is_busy(const tf_local_channel *local);

#endif
