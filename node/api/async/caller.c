#include "node/api/async/caller.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/api/error.h"
#include "node/runtime/node_objects.h"

#define WINDOW_BYTES ((size_t)2 << 20) /* of unanswered calls to one target; the receiver would reject many more */
#define CALL_BYTES 8192u               /* charged for a call, besides its body */

typedef struct call_task {
    tf_async_task task;
    tf_list_node in_caller;
    tf_async_entry entry;
    tf_async_command *command; /* while it waits; its references are pinned */
    tf_local promise;          /* once the node has it */
} call_task;

void tf_async_caller_init(tf_async_caller *caller, const tf_async_env *env, tf_async_references *references)
{
    *caller = (tf_async_caller){.env = env, .references = references};
    tf_async_queues_init(&caller->queues);
    tf_list_init(&caller->calls);
    tf_async_map_init(&caller->by_promise);
}

static void release_command(tf_async_caller *caller, call_task *call)
{
    tf_async_command *command = call->command;
    if (command != NULL) {
        tf_async_references_unpin(caller->references, &command->object, 1);
        tf_async_references_unpin(caller->references, command->payload.references, command->payload.reference_count);
        free(command);
        call->command = NULL;
    }
}

static void free_call(tf_async_caller *caller, call_task *call)
{
    release_command(caller, call);
    tf_async_queues_remove(&caller->queues, &call->entry);
    (void)tf_map_remove(&caller->by_promise, call->promise);
    tf_list_remove(&call->in_caller);
    free(call);
}

static void fail_call(tf_async_caller *caller, call_task *call, tf_async_failure failure)
{
    tf_async_tasks_fail(caller->env->tasks, &call->task, failure);
    free_call(caller, call);
}

static void withdraw(void *owner, tf_async_task *task, tf_async_failure failure)
{
    tf_async_caller *caller = owner;
    call_task *call = TF_CONTAINER(task, call_task, task);
    if (call->promise != TF_LOCAL_NONE) {
        task->sent = !tf_peer_cancel_call(caller->env->peer, call->promise);
        tf_node_drop(caller->env->node, call->promise);
    }
    fail_call(caller, call, failure);
}

static tf_err resolve(const tf_async_caller *caller, const tf_async_command *command, tf_local *target,
                      tf_local passed[TF_REFS_PER_MESSAGE])
{
    const tf_payload *args = &command->payload;
    const tf_err err = tf_async_references_resolve(caller->references, args->references, args->reference_count, passed);
    if (err != TF_OK || command->name != NULL) {
        return err;
    }
    return tf_async_references_resolve(caller->references, &command->object, 1, target);
}

/* Rounded down, so that a call cannot start after its task has timed out. */
static int ms_left(tf_time deadline)
{
    const tf_time now = tf_edge_now();
    return deadline == TF_NEVER ? TF_FOREVER : (int)((tf_time_max(deadline, now) - now) / TF_MS);
}

static tf_err give_to_node(tf_async_caller *caller, const tf_async_command *command, tf_local *promise)
{
    tf_local target = TF_LOCAL_NONE;
    tf_local passed[TF_REFS_PER_MESSAGE];
    tf_payload args = command->payload;
    args.references = passed;
    const int timeout_ms = ms_left(command->deadline);
    tf_err err = resolve(caller, command, &target, passed);
    if (err == TF_OK && command->name != NULL) {
        err = tf_peer_call(caller->env->peer, command->name, command->method, &args, timeout_ms, promise);
    } else if (err == TF_OK) {
        err = tf_object_call_with(caller->env->node, target, command->method, &args, timeout_ms, promise);
    }
    if (err == TF_OK) {
        tf_async_references_lend(caller->references, passed, args.reference_count);
    }
    return err;
}

static bool try_send(void *owner, tf_async_entry *entry)
{
    tf_async_caller *caller = owner;
    call_task *call = TF_CONTAINER(entry, call_task, entry);
    tf_local promise = TF_LOCAL_NONE;
    if (tf_async_queue_in_flight(entry->queue) >= WINDOW_BYTES) {
        return false;
    }
    const tf_err err = give_to_node(caller, call->command, &promise);
    if (err == TF_ERR_AGAIN) {
        return false;
    }
    if (err != TF_OK) {
        fail_call(caller, call, tf_async_last_failure());
        return true;
    }
    call->promise = promise;
    tf_async_queues_launch(&caller->queues, entry, call->command->payload.len + CALL_BYTES);
    release_command(caller, call);
    if (tf_map_put(&caller->by_promise, promise, (uintptr_t)call) != TF_OK) {
        withdraw(caller, &call->task, TF_ASYNC_NO_MEMORY);
    }
    return true;
}

static tf_err enqueue(tf_async_caller *caller, call_task *call, const tf_async_command *command)
{
    tf_local target = TF_LOCAL_NONE;
    tf_local passed[TF_REFS_PER_MESSAGE];
    char unnamed[sizeof("reference 18446744073709551615")]; /* no name has a space */
    (void)snprintf(unnamed, sizeof(unnamed), "reference %" PRIu64, command->object);
    const char *queue = command->name != NULL ? command->name : unnamed;
    const tf_err err = resolve(caller, command, &target, passed);
    return err != TF_OK ? err
                        : tf_async_queues_add(&caller->queues, queue, &call->entry, command->size + sizeof(*call));
}

void tf_async_caller_add(tf_async_caller *caller, tf_async_command **command)
{
    call_task *call = tf_async_tasks_start(caller->env->tasks, *command, sizeof(*call), withdraw, caller);
    if (call == NULL) {
        return;
    }
    if (enqueue(caller, call, *command) != TF_OK) {
        fail_call(caller, call, tf_async_last_failure());
        return;
    }
    call->command = *command;
    *command = NULL;
    const tf_payload *args = &call->command->payload;
    tf_async_references_pin(caller->references, &call->command->object, 1);
    tf_async_references_pin(caller->references, args->references, args->reference_count);
    tf_list_append(&caller->calls, &call->in_caller);
}

static void note_rejection(tf_async_caller *caller, call_task *call, const tf_node_event *event)
{
    tf_async_failure failure = tf_async_failure_in(event);
    call->task.sent = tf_call_may_have_run(event->data);
    if (tf_async_failure_is(failure, TF_CALL_EXPIRED)) { /* it did not start, and never will */
        failure.code = tf_slice_str("timeout");
    }
    fail_call(caller, call, failure);
}

void tf_async_caller_note(tf_async_caller *caller, const tf_node_event *event)
{
    call_task *call = tf_async_map_find(&caller->by_promise, event->local);
    tf_mention room[TF_REFS_PER_MESSAGE];
    tf_node_event answer = *event;
    answer.local = TF_LOCAL_NONE;
    if (call == NULL) {
        tf_async_references_settle(caller->references, event);
    } else if (event->resolution == TF_RESOLUTION_REJECTION) {
        note_rejection(caller, call, event);
    } else if (tf_async_references_import(caller->references, &answer, room) != TF_OK) {
        call->task.sent = true;
        fail_call(caller, call, tf_async_last_failure());
    } else {
        tf_async_tasks_finish(caller->env->tasks, &call->task, &answer);
        free_call(caller, call);
    }
}

bool tf_async_caller_step(tf_async_caller *caller)
{
    return tf_async_queues_run(&caller->queues, try_send, caller);
}

bool tf_async_caller_is_busy(const tf_async_caller *caller)
{
    return !tf_list_is_empty(&caller->calls);
}

void tf_async_caller_end(tf_async_caller *caller, tf_async_failure failure)
{
    TF_LIST_FOR_EACH (at, &caller->calls) {
        withdraw(caller, &TF_CONTAINER(at, call_task, in_caller)->task, failure);
    }
    tf_async_queues_clear(&caller->queues);
    tf_map_clear(&caller->by_promise);
}
