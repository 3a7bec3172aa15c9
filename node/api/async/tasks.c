#include "node/api/async/tasks.h"

#include <stdlib.h>

#include "node/api/async/env.h"

#define HEAP_MIN 64u

void tf_async_tasks_init(tf_async_tasks *tasks, tf_mailbox *mailbox)
{
    *tasks = (tf_async_tasks){.mailbox = mailbox};
    tf_async_map_init(&tasks->by_cookie);
}

void tf_async_tasks_clear(tf_async_tasks *tasks)
{
    TF_ASSERT(tasks->by_cookie.count == 0);
    tf_map_clear(&tasks->by_cookie);
    free(tasks->heap);
}

static bool reserve_place(tf_async_tasks *tasks)
{
    if (tasks->timed + 1 < tasks->capacity) {
        return true;
    }
    const size_t capacity = tasks->capacity > 0 ? 2 * tasks->capacity : HEAP_MIN;
    tf_async_task **heap = realloc(tasks->heap, capacity * sizeof(*heap));
    if (heap == NULL) {
        return false;
    }
    tasks->heap = heap;
    tasks->capacity = capacity;
    return true;
}

static void put_at(tf_async_tasks *tasks, size_t place, tf_async_task *task)
{
    tasks->heap[place] = task;
    task->place = place;
}

/* Moves a vacant place up or down until the task fits there. */
static void sift(tf_async_tasks *tasks, size_t place, tf_async_task *task)
{
    tf_async_task **heap = tasks->heap;
    for (; place > 1 && heap[place / 2]->deadline > task->deadline; place /= 2) {
        put_at(tasks, place, heap[place / 2]);
    }
    for (size_t child = 2 * place; child <= tasks->timed; child = 2 * place) {
        if (child < tasks->timed && heap[child + 1]->deadline < heap[child]->deadline) {
            child++;
        }
        if (heap[child]->deadline >= task->deadline) {
            break;
        }
        put_at(tasks, place, heap[child]);
        place = child;
    }
    put_at(tasks, place, task);
}

void *tf_async_tasks_start(tf_async_tasks *tasks, const tf_async_command *command, size_t size,
                           tf_async_withdraw *withdraw, void *owner)
{
    const uint64_t cookie = command->cookie;
    if (tf_async_tasks_find(tasks, cookie) != NULL) {
        tf_async_tasks_refuse(tasks, cookie, tf_async_failure_of("usage", "another request has this cookie"));
        return NULL;
    }
    tf_async_task *task = calloc(1, size);
    if (task == NULL || !reserve_place(tasks) || tf_map_put(&tasks->by_cookie, cookie, (uintptr_t)task) != TF_OK) {
        free(task);
        tf_async_tasks_refuse(tasks, cookie, TF_ASYNC_NO_MEMORY);
        return NULL;
    }
    *task = (tf_async_task){.withdraw = withdraw, .owner = owner, .cookie = cookie, .deadline = command->deadline};
    if (task->deadline != TF_NEVER) {
        tasks->timed++;
        sift(tasks, tasks->timed, task);
    }
    return task;
}

tf_async_task *tf_async_tasks_find(const tf_async_tasks *tasks, uint64_t cookie)
{
    return tf_async_map_find(&tasks->by_cookie, cookie);
}

tf_async_task *tf_async_tasks_next_due(const tf_async_tasks *tasks)
{
    return tasks->timed > 0 ? tasks->heap[1] : NULL;
}

void tf_async_tasks_stop_timer(tf_async_tasks *tasks, tf_async_task *task)
{
    if (task->place == 0) {
        return;
    }
    tf_async_task *last = tasks->heap[tasks->timed--];
    if (last != task) {
        sift(tasks, task->place, last);
    }
    task->place = 0;
}

static void forget(tf_async_tasks *tasks, tf_async_task *task)
{
    tf_async_tasks_stop_timer(tasks, task);
    (void)tf_map_remove(&tasks->by_cookie, task->cookie);
    task->cookie = 0;
}

static void emit_failure(tf_async_tasks *tasks, uint64_t cookie, tf_async_failure failure, bool sent)
{
    const tf_node_event event = {.code = failure.code, .text = failure.text};
    tf_async_result *result = tf_async_result_new(TF_EVENT_FAILED, cookie, &event);
    if (result != NULL) {
        result->fields.sent = sent;
    }
    tf_mailbox_emit(tasks->mailbox, result);
}

void tf_async_tasks_refuse(tf_async_tasks *tasks, uint64_t cookie, tf_async_failure failure)
{
    emit_failure(tasks, cookie, failure, false);
}

void tf_async_tasks_finish(tf_async_tasks *tasks, tf_async_task *task, const tf_node_event *event)
{
    if (task->cookie != 0) {
        tf_mailbox_emit(tasks->mailbox, tf_async_result_new(TF_EVENT_DONE, task->cookie, event));
        forget(tasks, task);
    }
}

void tf_async_tasks_fail(tf_async_tasks *tasks, tf_async_task *task, tf_async_failure failure)
{
    if (task->cookie != 0) {
        emit_failure(tasks, task->cookie, failure, task->sent);
        forget(tasks, task);
    }
}
