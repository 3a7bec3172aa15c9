/* The requests that have no outcome yet, by cookie and by deadline. Each is a member of its owner's record. */
#ifndef TF_NODE_API_ASYNC_TASKS_H
#define TF_NODE_API_ASYNC_TASKS_H

#include "node/api/async/mailbox.h"
#include "proto/map.h"

typedef struct tf_async_task tf_async_task;

/* Asks the owner to end a task, after its timeout or a cancellation. */
typedef void tf_async_withdraw(void *owner, tf_async_task *task, tf_async_failure failure);

struct tf_async_task {
    tf_async_withdraw *withdraw;
    void *owner;
    bool sent;       /* set by the owner, for a failure */
    uint64_t cookie; /* 0: it has had its outcome */
    tf_time deadline;
    size_t place; /* in the heap, from 1; 0: it has no deadline */
};

typedef struct tf_async_tasks {
    tf_mailbox *mailbox;
    tf_map by_cookie;
    tf_async_task **heap;
    size_t timed;
    size_t capacity;
} tf_async_tasks;

void tf_async_tasks_init(tf_async_tasks *tasks, tf_mailbox *mailbox);
void tf_async_tasks_clear(tf_async_tasks *tasks);
/* Allocates a zeroed record for free(), whose first member is the command's task. NULL: the request has failed. */
void *tf_async_tasks_start(tf_async_tasks *tasks, const tf_async_command *command, size_t size,
                           tf_async_withdraw *withdraw, void *owner);
/* Fails a request that has no task. */
void tf_async_tasks_refuse(tf_async_tasks *tasks, uint64_t cookie, tf_async_failure failure);
tf_async_task *tf_async_tasks_find(const tf_async_tasks *tasks, uint64_t cookie);
/* The one with the earliest deadline, or NULL. */
tf_async_task *tf_async_tasks_next_due(const tf_async_tasks *tasks);
void tf_async_tasks_stop_timer(tf_async_tasks *tasks, tf_async_task *task);

/* Each gives the outcome, unless the task has had one. `event` may be NULL. */
void tf_async_tasks_finish(tf_async_tasks *tasks, tf_async_task *task, const tf_node_event *event);
void tf_async_tasks_fail(tf_async_tasks *tasks, tf_async_task *task, tf_async_failure failure);

#endif
