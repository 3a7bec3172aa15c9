#include "node/api/async/server.h"

#include <stdio.h>
#include <stdlib.h>

#include "node/api/error.h"

#define WAITING_CALLS 1024u /* for each object: the full windows of four callers */
#define WAITING_BYTES ((size_t)16 << 20)

const tf_named tf_async_serve_option_table[] = {{"concurrency", TF_NAMED_COUNT, 1, 1024, 16, NULL}, {.name = NULL}};

typedef struct service {
    tf_async_task task;
    tf_list_node in_server;
    tf_local local;    /* TF_LOCAL_NONE once it has stopped */
    tf_local number;   /* of an export */
    bool is_pinned;    /* the program has not released the export */
    bool is_published; /* now or earlier */
    uint64_t room;     /* for more running calls */
    tf_list waiting;
    size_t waiting_calls;
    size_t waiting_bytes;
    char name[]; /* empty for an export */
} service;

/* An incoming call. While it waits, it pins its object. Once it runs, it may outlive that. */
typedef struct job {
    tf_list_node in_service;
    tf_async_result *called; /* while it waits */
    tf_local object;
    tf_local promise; /* TF_LOCAL_NONE: no answer is wanted */
    tf_quoted method;
} job;

static service *service_at(tf_list_node *node)
{
    return TF_CONTAINER(node, service, in_server);
}

void tf_async_server_init(tf_async_server *server, const tf_async_env *env, tf_async_references *references)
{
    *server = (tf_async_server){.env = env, .references = references};
    tf_async_map_init(&server->by_local);
    tf_async_map_init(&server->running);
    tf_list_init(&server->named);
    tf_list_init(&server->exported);
    tf_list_init(&server->withdrawing);
}

/* For a failure that the program may not be waiting for. */
static void report(const tf_async_server *server, tf_async_failure failure)
{
    const tf_node_event event = {.code = failure.code, .text = failure.text};
    tf_mailbox_emit(server->env->mailbox, tf_async_result_new(TF_EVENT_REFUSED, 0, &event));
}

/* -- calls --------------------------------------------------------------------------------------------------------- */

static void reject(const tf_async_server *server, tf_local promise, tf_async_failure failure)
{
    tf_node *node = server->env->node;
    if (promise != TF_LOCAL_NONE && tf_node_reject(node, promise, failure.code, failure.text) != TF_OK) {
        const tf_err err = tf_promise_reject(node, promise, "failed", "the handler's code or text is invalid");
        (void)err; /* without memory, the caller gets no answer */
    }
}

static void drop_references(tf_async_server *server, const tf_node_event *call)
{
    for (size_t i = 0; i < call->ref_count; i++) {
        tf_async_references_drop(server->references, call->refs[i].local);
    }
}

static void end_wait(tf_async_server *server, service *s, job *j)
{
    tf_list_remove(&j->in_service);
    s->waiting_calls--;
    s->waiting_bytes -= j->called->event.data.len;
    tf_async_references_unpin(server->references, &s->number, 1);
}

static void refuse_job(tf_async_server *server, job *j, tf_async_failure failure)
{
    reject(server, j->promise, failure);
    drop_references(server, &j->called->event);
    free(j->called);
    free(j);
}

static void refuse_waiting(tf_async_server *server, service *s, tf_async_failure failure)
{
    TF_LIST_FOR_EACH (at, &s->waiting) {
        job *j = TF_CONTAINER(at, job, in_service);
        end_wait(server, s, j);
        refuse_job(server, j, failure);
    }
}

static void start_jobs(tf_async_server *server, service *s)
{
    TF_LIST_FOR_EACH (at, &s->waiting) {
        job *j = TF_CONTAINER(at, job, in_service);
        if (s->room == 0) {
            return;
        }
        end_wait(server, s, j);
        j->called->event.local = ++server->numbers;
        if (tf_map_put(&server->running, server->numbers, (uintptr_t)j) != TF_OK) {
            refuse_job(server, j, TF_ASYNC_NO_MEMORY);
            continue;
        }
        s->room--;
        tf_mailbox_emit(server->env->mailbox, j->called);
        j->called = NULL;
    }
}

static tf_err add_job(tf_async_server *server, service *s, const tf_node_event *event)
{
    tf_mention room[TF_REFS_PER_MESSAGE];
    tf_node_event call = *event;
    call.object.local = TF_LOCAL_NONE; /* the program knows the object by its cookie */
    if (s->waiting_calls == WAITING_CALLS || s->waiting_bytes > WAITING_BYTES) {
        return tf_fail_code(TF_ERR_AGAIN, "overloaded", "too many calls are waiting");
    }
    const tf_err err = tf_async_references_import(server->references, &call, room);
    if (err != TF_OK) {
        return err;
    }
    job *j = calloc(1, sizeof(*j));
    if (j == NULL || (j->called = tf_async_result_new(TF_EVENT_CALLED, s->task.cookie, &call)) == NULL) {
        drop_references(server, &call);
        free(j);
        return tf_fail_if(TF_ERR_NOMEM);
    }
    const tf_time now = tf_edge_now();
    const int left_ms = tf_call_time_left(server->env->node);
    j->called->deadline = left_ms < 0 ? TF_NEVER : now + (tf_time)left_ms * TF_MS;
    j->method = tf_quote(event->name);
    j->object = s->local;
    j->promise = event->local;
    tf_list_append(&s->waiting, &j->in_service);
    s->waiting_calls++;
    s->waiting_bytes += call.data.len;
    tf_async_references_pin(server->references, &s->number, 1);
    return TF_OK;
}

void tf_async_server_note_call(tf_async_server *server, const tf_node_event *event)
{
    service *s = tf_async_map_find(&server->by_local, event->object.local);
    TF_ASSERT(s != NULL); /* a deleted object has no events */
    server->has_replied = true;
    if (add_job(server, s, event) == TF_OK) {
        start_jobs(server, s);
    } else {
        reject(server, event->local, tf_async_last_failure());
    }
}

static tf_err answer(tf_async_server *server, tf_local promise, const tf_async_command *command)
{
    if (command->text != NULL) {
        return tf_fail(TF_ERR_USAGE, "%s", command->text);
    }
    tf_local passed[TF_REFS_PER_MESSAGE];
    const bool is_object = command->object != TF_LOCAL_NONE;
    const tf_local *numbers = is_object ? &command->object : command->payload.references;
    const size_t count = is_object ? 1 : command->payload.reference_count;
    tf_err err = tf_async_references_resolve(server->references, numbers, count, passed);
    if (err == TF_OK && is_object) {
        err = tf_promise_answer_object(server->env->node, promise, passed[0]);
    } else if (err == TF_OK) {
        const tf_payload payload = {command->payload.data, command->payload.len, passed, count};
        err = tf_promise_answer_with(server->env->node, promise, &payload);
    }
    if (err != TF_OK) {
        return err;
    }
    tf_async_references_lend(server->references, passed, count);
    return TF_OK;
}

/* The handler has run. The last failure's own code would tell the caller that the call was refused. */
static void fail_answer(const tf_async_server *server, const job *j)
{
    (void)tf_fail_code(TF_ERR_USAGE, "failed", "cannot send the answer of the method %s: %s", j->method.text,
                       tf_error_text());
    const tf_async_failure failure = tf_async_last_failure();
    report(server, failure);
    reject(server, j->promise, failure);
}

void tf_async_server_reply(tf_async_server *server, const tf_async_command *command)
{
    job *j = tf_async_map_find(&server->running, command->promise);
    if (j == NULL) {
        return;
    }
    if (command->verb == TF_ASYNC_REJECT) {
        reject(server, j->promise, tf_async_failure_of(command->code, command->text));
    } else if (j->promise != TF_LOCAL_NONE && answer(server, j->promise, command) != TF_OK) {
        fail_answer(server, j);
    }
    service *s = tf_async_map_find(&server->by_local, j->object);
    (void)tf_map_remove(&server->running, command->promise);
    free(j);
    if (s != NULL) {
        s->room++;
        start_jobs(server, s);
    }
}

/* -- objects ------------------------------------------------------------------------------------------------------- */

static service *find_name(const tf_list *services, tf_slice name)
{
    TF_LIST_FOR_EACH (at, services) {
        if (tf_slice_eq(tf_slice_str(service_at(at)->name), name)) {
            return service_at(at);
        }
    }
    return NULL;
}

static service *find_export(const tf_async_server *server, tf_local number)
{
    tf_local local = TF_LOCAL_NONE;
    if (tf_async_references_resolve(server->references, &number, 1, &local) != TF_OK) {
        return NULL;
    }
    service *s = tf_async_map_find(&server->by_local, local);
    return s != NULL && s->number == number ? s : NULL;
}

static void unpin(tf_async_server *server, service *s)
{
    if (s->is_pinned) {
        s->is_pinned = false;
        tf_async_references_unpin(server->references, &s->number, 1);
    }
}

static void stop_serving(tf_async_server *server, service *s)
{
    if (s->local == TF_LOCAL_NONE) {
        return;
    }
    if (s->number == TF_LOCAL_NONE) {
        refuse_waiting(server, s, tf_async_failure_of("draining", "the server is shutting down"));
        tf_object_withdraw(server->env->peer, s->name);
    } else {
        refuse_waiting(server, s, tf_async_failure_of("revoked", "the object was revoked"));
        unpin(server, s);
        tf_async_references_unexport(server->references, s->number);
    }
    (void)tf_map_remove(&server->by_local, s->local);
    tf_node_unexport(server->env->node, s->local);
    s->local = TF_LOCAL_NONE;
}

static void finish_service(tf_async_server *server, service *s)
{
    stop_serving(server, s);
    tf_async_tasks_finish(server->env->tasks, &s->task, NULL);
    tf_list_remove(&s->in_server);
    free(s);
}

static void report_name(const tf_async_server *server, const service *s, const char *state, tf_async_failure failure)
{
    const tf_async_reason reason = tf_async_reason_of(failure);
    char text[2 * sizeof(reason.text)];
    (void)snprintf(text, sizeof(text), "the name %s is %s: %s", s->name, state, reason.text);
    report(server, tf_async_failure_of(reason.code, text));
}

static void fail_service(tf_async_server *server, service *s, tf_async_failure failure)
{
    if (s->is_published && !tf_async_failure_is(failure, "closed")) {
        report_name(server, s, "no longer served", failure);
    }
    tf_async_tasks_fail(server->env->tasks, &s->task, failure);
    finish_service(server, s);
}

static void withdraw(void *owner, tf_async_task *task, tf_async_failure failure)
{
    tf_async_server *server = owner;
    service *s = TF_CONTAINER(task, service, task);
    if (s->number != TF_LOCAL_NONE) {
        server->has_replied = true;
        finish_service(server, s);
    } else if (s->is_published) {
        stop_serving(server, s);
        tf_list_remove(&s->in_server);
        tf_list_append(&server->withdrawing, &s->in_server);
    } else {
        fail_service(server, s, failure);
    }
}

static tf_err start_serving(tf_async_server *server, service *s)
{
    if (s->number == TF_LOCAL_NONE && find_name(&server->named, tf_slice_str(s->name)) != NULL) {
        return tf_fail_code(TF_ERR_USAGE, "name_taken", "this connection already serves %s", s->name);
    }
    tf_err err = tf_object_new(server->env->node, &s->local);
    err = err != TF_OK ? err : tf_fail_if(tf_map_put(&server->by_local, s->local, (uintptr_t)s));
    if (err != TF_OK) {
        return err;
    }
    if (s->number == TF_LOCAL_NONE) {
        tf_list_append(&server->named, &s->in_server);
        return tf_object_publish(server->env->peer, s->name, s->local);
    }
    tf_list_append(&server->exported, &s->in_server);
    s->is_pinned = true;
    return tf_async_references_export(server->references, s->number, s->local);
}

void tf_async_server_add(tf_async_server *server, const tf_async_command *command)
{
    const size_t name_size = strlen(command->name) + 1;
    service *s = tf_async_tasks_start(server->env->tasks, command, sizeof(*s) + name_size, withdraw, server);
    if (s == NULL) {
        return;
    }
    memcpy(s->name, command->name, name_size);
    s->number = command->object;
    s->room = command->count;
    tf_list_init(&s->waiting);
    if (start_serving(server, s) != TF_OK) {
        fail_service(server, s, tf_async_last_failure());
    }
}

void tf_async_server_release(tf_async_server *server, tf_local number)
{
    service *s = find_export(server, number);
    if (s != NULL) {
        unpin(server, s);
    }
}

void tf_async_server_revoke(tf_async_server *server, const tf_async_command *command)
{
    service *s = find_export(server, command->object);
    if (s == NULL) {
        return;
    }
    server->has_replied = true;
    refuse_waiting(server, s, tf_async_failure_of(command->code, command->text));
    if (tf_object_revoke(server->env->node, s->local, command->is_hard, command->code, command->text) == TF_ERR_NOMEM) {
        fail_service(server, s, TF_ASYNC_NO_MEMORY); /* it must take no more calls */
    }
}

void tf_async_server_note_drop(tf_async_server *server, const tf_node_event *event)
{
    const service *s = tf_async_map_find(&server->by_local, event->object.local);
    if (s != NULL && tf_async_references_end_loan(server->references, s->number)) {
        tf_mailbox_emit(server->env->mailbox, tf_async_result_new(TF_EVENT_DROPPED, s->task.cookie, NULL));
    }
}

/* -- names --------------------------------------------------------------------------------------------------------- */

static void note_refusal(tf_async_server *server, service *s, const tf_node_event *event)
{
    if (event->retryable) {
        report_name(server, s, "not served until its right returns", tf_async_failure_in(event));
    } else {
        fail_service(server, s, tf_async_failure_in(event));
    }
}

static void note_published(tf_async_server *server, service *s)
{
    if (!s->is_published) {
        s->is_published = true;
        tf_async_tasks_stop_timer(server->env->tasks, &s->task);
        tf_mailbox_emit(server->env->mailbox, tf_async_result_new(TF_EVENT_PUBLISHED, s->task.cookie, NULL));
    }
}

/* If a name is served again at once, the node may report only that. */
void tf_async_server_note_name(tf_async_server *server, const tf_node_event *event)
{
    service *s = find_name(&server->withdrawing, event->name);
    if (s != NULL) {
        finish_service(server, s);
    }
    s = find_name(&server->named, event->name);
    if (s != NULL && event->type == TF_EVENT_PUBLISH_REFUSED) {
        note_refusal(server, s, event);
    } else if (s != NULL && event->type == TF_EVENT_PUBLISHED) {
        note_published(server, s);
    }
}

/* -- turns --------------------------------------------------------------------------------------------------------- */

static void finish_withdrawals(tf_async_server *server)
{
    TF_LIST_FOR_EACH (at, &server->withdrawing) {
        finish_service(server, service_at(at));
    }
}

void tf_async_server_step(tf_async_server *server)
{
    for (tf_local local; (local = tf_async_references_next_unused(server->references)) != TF_LOCAL_NONE;) {
        service *s = tf_async_map_find(&server->by_local, local);
        TF_ASSERT(s != NULL);
        finish_service(server, s);
    }
    if (!server->env->is_connected) {
        finish_withdrawals(server);
    }
}

void tf_async_server_close(tf_async_server *server, tf_async_failure failure)
{
    TF_LIST_FOR_EACH (at, &server->named) {
        fail_service(server, service_at(at), failure);
    }
}

bool tf_async_server_is_busy(const tf_async_server *server)
{
    return server->running.count > 0;
}

void tf_async_server_end(tf_async_server *server, tf_async_failure failure)
{
    uint64_t number = 0;
    uint64_t address = 0;
    tf_async_server_close(server, failure);
    finish_withdrawals(server);
    TF_LIST_FOR_EACH (at, &server->exported) {
        fail_service(server, service_at(at), failure);
    }
    for (size_t position = 0; tf_map_next(&server->running, &position, &number, &address);) {
        free((job *)(uintptr_t)address);
    }
    tf_map_clear(&server->running);
    tf_map_clear(&server->by_local);
}
