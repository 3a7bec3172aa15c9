#include "node/api/async/publisher.h"

#include <stdlib.h>

#include "node/api/batch.h"
#include "node/api/error.h"
#include "node/api/text_calls.h"
#include "node/runtime/spools.h"

#define BATCH_MAX 256u /* messages for one sync; more would save little, and a full spool is offered them again */

/* Without a spool, its address is the cookie of the node's send. */
typedef struct send_task {
    tf_async_task task;
    tf_list_node in_publisher;
    tf_async_entry entry;
    tf_async_command *command; /* NULL once the node has the message */
    uint64_t serial;
} send_task;

typedef struct flush_task {
    tf_async_task task;
    tf_list_node in_publisher;
    uint64_t serial; /* of the last send that it waits for */
} flush_task;

static tf_slice body_of(const tf_async_command *command)
{
    return tf_slice_of(command->payload.data, command->payload.len);
}

tf_err tf_async_publish_prepare(tf_async_command *command)
{
    tf_named_send send;
    tf_named_value waits;
    tf_err err = tf_named_send_check(&send, command->name, body_of(command), command->options);
    err = err != TF_OK ? err : tf_named_read(command->options, tf_async_send_option_table, &waits);
    if (err == TF_OK) {
        command->expires_ms = send.args.expires_ms;
        command->dating = send.dating;
        command->waits_for_room = waits.number != 0;
    }
    return err;
}

void tf_async_publisher_init(tf_async_publisher *publisher, const tf_async_env *env)
{
    *publisher = (tf_async_publisher){.env = env};
    tf_async_queues_init(&publisher->queues);
    tf_list_init(&publisher->sends);
    tf_list_init(&publisher->flushes);
}

/* -- sends --------------------------------------------------------------------------------------------------------- */

static void release_message(tf_async_publisher *publisher, send_task *send)
{
    tf_async_queues_remove(&publisher->queues, &send->entry);
    free(send->command);
    send->command = NULL;
}

static void free_send(tf_async_publisher *publisher, send_task *send)
{
    release_message(publisher, send);
    tf_list_remove(&send->in_publisher);
    free(send);
}

static void finish_send(tf_async_publisher *publisher, send_task *send, const tf_node_event *ack)
{
    publisher->unfinished -= send->task.cookie != 0;
    tf_async_tasks_finish(publisher->env->tasks, &send->task, ack);
    free_send(publisher, send);
}

static void fail_send(tf_async_publisher *publisher, send_task *send, tf_async_failure failure)
{
    publisher->unfinished -= send->task.cookie != 0;
    tf_async_tasks_fail(publisher->env->tasks, &send->task, failure);
    free_send(publisher, send);
}

static void withdraw_send(void *owner, tf_async_task *task, tf_async_failure failure)
{
    tf_async_publisher *publisher = owner;
    if (task->sent) { /* the record waits for the node's event */
        publisher->unfinished--;
        tf_async_tasks_fail(publisher->env->tasks, task, failure);
    } else {
        fail_send(publisher, TF_CONTAINER(task, send_task, task), failure);
    }
}

static tf_err give_to_node(tf_peer *peer, const tf_async_command *command, uint64_t cookie)
{
    tf_named_send named;
    const tf_err err = tf_named_send_read(&named, body_of(command), command->options);
    named.args.expires_ms = command->expires_ms;
    named.dating = command->dating;
    named.args.cookie = cookie;
    return err != TF_OK ? err : tf_peer_send_checked(peer, command->name, command->options, &named);
}

static bool try_send(void *owner, tf_async_entry *entry)
{
    tf_async_publisher *publisher = owner;
    send_task *send = TF_CONTAINER(entry, send_task, entry);
    const tf_err err = give_to_node(publisher->env->peer, send->command, (uintptr_t)send);
    if (err == TF_ERR_AGAIN) {
        return false;
    }
    if (err != TF_OK) {
        fail_send(publisher, send, tf_async_last_failure());
    } else {
        send->task.sent = true;
        release_message(publisher, send);
    }
    return true;
}

typedef struct spool_batch {
    tf_peer *peer;
    send_task *sends[BATCH_MAX];
} spool_batch;

static tf_err spool_one(const void *ctx, size_t index)
{
    const spool_batch *batch = ctx;
    return give_to_node(batch->peer, batch->sends[index]->command, 0);
}

/* The messages that wait behind the entry share its sync. */
static bool try_spool(void *owner, tf_async_entry *entry)
{
    tf_async_publisher *publisher = owner;
    spool_batch batch = {.peer = publisher->env->peer};
    size_t count = 0;
    size_t handled = 0;
    for (; entry != NULL && count < BATCH_MAX; entry = tf_async_entry_next(entry)) {
        batch.sends[count++] = TF_CONTAINER(entry, send_task, entry);
    }
    const tf_err err = tf_batch_send(batch.peer, spool_one, &batch, count, &handled);
    if (err == TF_ERR_AGAIN) {
        return false;
    }
    TF_ASSERT(handled <= count);
    for (size_t i = 0; i < handled; i++) {
        if (err == TF_OK) {
            finish_send(publisher, batch.sends[i], NULL);
        } else {
            batch.sends[i]->task.sent = err == TF_ERR_IO; /* it may have reached the disk */
            fail_send(publisher, batch.sends[i], tf_async_last_failure());
        }
    }
    return true;
}

static void report_room(tf_async_publisher *publisher)
{
    for (tf_async_entry *entry; (entry = tf_async_queues_next_with_room(&publisher->queues)) != NULL;) {
        const uint64_t cookie = TF_CONTAINER(entry, send_task, entry)->task.cookie;
        tf_mailbox_emit(publisher->env->mailbox, tf_async_result_new(TF_EVENT_ROOM, cookie, NULL));
    }
}

void tf_async_publisher_add(tf_async_publisher *publisher, tf_async_command **command)
{
    const tf_async_env *env = publisher->env;
    send_task *send = tf_async_tasks_start(env->tasks, *command, sizeof(*send), withdraw_send, publisher);
    if (send == NULL) {
        return;
    }
    send->command = *command;
    *command = NULL;
    send->serial = ++publisher->serial;
    publisher->unfinished++;
    tf_list_append(&publisher->sends, &send->in_publisher);

    const char *channel = send->command->name;
    const size_t bytes = send->command->size + sizeof(*send);
    if (send->command->waits_for_room) {
        if (tf_async_queues_add_patient(&publisher->queues, channel, &send->entry, bytes) != TF_OK) {
            fail_send(publisher, send, tf_async_last_failure());
        }
        report_room(publisher);
        return;
    }
    const bool may_skip_queue =
        env->is_connected && !env->has_spool && !tf_async_queues_have(&publisher->queues, channel);
    if (may_skip_queue && try_send(publisher, &send->entry)) {
        return;
    }
    if (tf_async_queues_add(&publisher->queues, channel, &send->entry, bytes) != TF_OK) {
        fail_send(publisher, send, tf_async_last_failure());
    }
}

/* A message that is gone matters more than those that a spool still holds, so it stays the one to report. */
static void note_late_refusal(tf_async_publisher *publisher, const tf_node_event *event)
{
    const bool is_kept = publisher->env->has_spool && event->retryable;
    const tf_async_reason cause = tf_async_reason_of(tf_async_failure_in(event));
    const tf_slice channel = tf_fields_channel_of(event);
    (void)tf_fail_code(TF_ERR_PEER_REFUSED, cause.code, "earlier messages%s%.*s were refused%s: %s",
                       channel.len > 0 ? " to " : "", (int)channel.len,
                       channel.len > 0 ? (const char *)channel.data : "", is_kept ? " and stay in the spool" : "",
                       cause.text);
    const bool has_unreported_loss = publisher->is_refusal_new && !publisher->is_refusal_kept;
    if (!is_kept || !has_unreported_loss) {
        publisher->refusal = tf_async_reason_of(tf_async_last_failure());
        publisher->is_refusal_new = true;
        publisher->is_refusal_kept = is_kept;
    }
    tf_node_event described = *event;
    described.text = tf_slice_str(tf_error_text());
    tf_async_result *result = tf_async_result_new(TF_EVENT_REFUSED, 0, &described);
    if (result != NULL) {
        result->fields.sent = is_kept || strcmp(cause.code, "unknown") == 0;
    }
    tf_mailbox_emit(publisher->env->mailbox, result);
}

void tf_async_publisher_note(tf_async_publisher *publisher, const tf_node_event *event)
{
    send_task *send = publisher->env->has_spool ? NULL : (send_task *)(uintptr_t)event->cookie;
    const bool is_late = send == NULL || send->task.cookie == 0;
    if (event->type == TF_EVENT_REFUSED && is_late) {
        note_late_refusal(publisher, event);
    }
    if (send != NULL && event->type == TF_EVENT_ACK) {
        finish_send(publisher, send, event);
    } else if (send != NULL) {
        send->task.sent = tf_async_failure_is(tf_async_failure_in(event), "unknown");
        fail_send(publisher, send, tf_async_failure_in(event));
    }
}

/* -- flushes ------------------------------------------------------------------------------------------------------- */

static size_t refused_in_spool(const tf_async_publisher *publisher)
{
    return tf_spools_get_stats(tf_peer_spools(publisher->env->peer)).refused;
}

static bool is_spool_sending(const tf_async_publisher *publisher)
{
    return publisher->env->has_spool && tf_peer_unacked(publisher->env->peer) > refused_in_spool(publisher);
}

const tf_async_reason *tf_async_publisher_unreported(const tf_async_publisher *publisher)
{
    const bool still_applies = !publisher->is_refusal_kept || refused_in_spool(publisher) > 0;
    return publisher->is_refusal_new && still_applies ? &publisher->refusal : NULL;
}

static void free_flush(flush_task *flush)
{
    tf_list_remove(&flush->in_publisher);
    free(flush);
}

static void fail_flush(void *owner, tf_async_task *task, tf_async_failure failure)
{
    const tf_async_publisher *publisher = owner;
    tf_async_tasks_fail(publisher->env->tasks, task, failure);
    free_flush(TF_CONTAINER(task, flush_task, task));
}

void tf_async_publisher_flush(tf_async_publisher *publisher, const tf_async_command *command)
{
    flush_task *flush = tf_async_tasks_start(publisher->env->tasks, command, sizeof(*flush), fail_flush, publisher);
    if (flush != NULL) {
        flush->task.sent = true; /* its messages go on without it */
        flush->serial = publisher->serial;
        tf_list_append(&publisher->flushes, &flush->in_publisher);
    }
}

static void settle_flushes(tf_async_publisher *publisher)
{
    if (tf_list_is_empty(&publisher->flushes) || is_spool_sending(publisher)) {
        return;
    }
    const bool is_held_up = refused_in_spool(publisher) > 0;
    if (is_held_up && publisher->refusal.code[0] == '\0') { /* the cause is still among the node's events */
        return;
    }
    const bool has_failed = is_held_up || tf_async_publisher_unreported(publisher) != NULL;
    tf_list_node *first = tf_list_first(&publisher->sends);
    const uint64_t oldest = first != NULL ? TF_CONTAINER(first, send_task, in_publisher)->serial : UINT64_MAX;
    TF_LIST_FOR_EACH (at, &publisher->flushes) {
        flush_task *flush = TF_CONTAINER(at, flush_task, in_publisher);
        if (oldest <= flush->serial && !is_held_up) {
            return;
        }
        publisher->is_refusal_new = false;
        if (has_failed) {
            flush->task.sent = is_held_up || strcmp(publisher->refusal.code, "unknown") == 0;
            fail_flush(publisher, &flush->task, tf_async_reason_view(&publisher->refusal));
        } else {
            tf_async_tasks_finish(publisher->env->tasks, &flush->task, NULL);
            free_flush(flush);
        }
    }
}

/* -- turns --------------------------------------------------------------------------------------------------------- */

bool tf_async_publisher_step(tf_async_publisher *publisher)
{
    const bool has_spool = publisher->env->has_spool;
    const bool can_send = publisher->env->is_connected || has_spool;
    const bool has_more =
        can_send && tf_async_queues_run(&publisher->queues, has_spool ? try_spool : try_send, publisher);
    report_room(publisher);
    if (has_more) {
        return true;
    }
    settle_flushes(publisher);
    return false;
}

bool tf_async_publisher_is_busy(const tf_async_publisher *publisher)
{
    return publisher->unfinished > 0 || !tf_list_is_empty(&publisher->flushes) || is_spool_sending(publisher);
}

void tf_async_publisher_end(tf_async_publisher *publisher, tf_async_failure failure)
{
    TF_LIST_FOR_EACH (at, &publisher->sends) {
        fail_send(publisher, TF_CONTAINER(at, send_task, in_publisher), failure);
    }
    TF_LIST_FOR_EACH (at, &publisher->flushes) {
        fail_flush(publisher, &TF_CONTAINER(at, flush_task, in_publisher)->task, failure);
    }
    tf_async_queues_clear(&publisher->queues);
}
