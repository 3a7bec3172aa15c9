/* Outgoing calls. The node looks names up and waits for servers. This keeps calls in order until their target has room. */
#ifndef TF_NODE_API_ASYNC_CALLER_H
#define TF_NODE_API_ASYNC_CALLER_H

#include "node/api/async/queues.h"
#include "node/api/async/references.h"

typedef struct tf_async_caller {
    const tf_async_env *env;
    tf_async_references *references;
    tf_async_queues queues;
    tf_list calls;
    tf_map by_promise;
} tf_async_caller;

void tf_async_caller_init(tf_async_caller *caller, const tf_async_env *env, tf_async_references *references);
/* Fails the remaining requests, and frees everything. */
void tf_async_caller_end(tf_async_caller *caller, tf_async_failure failure);
void tf_async_caller_add(tf_async_caller *caller, tf_async_command **command);
/* Takes a TF_EVENT_SETTLED. */
void tf_async_caller_note(tf_async_caller *caller, const tf_node_event *event);
/* True: call it again without a wait. */
bool tf_async_caller_step(tf_async_caller *caller);
bool tf_async_caller_is_busy(const tf_async_caller *caller);

#endif
