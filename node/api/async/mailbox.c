#include "node/api/async/mailbox.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "node/api/error.h"

#define QUEUED_MAX ((size_t)256 << 20) /* bytes; reached only while the thread is stuck, as on a spool's disk */
#define NAP TF_MS /* a consumer reports on each message, and a busy one wakes the thread only this often */

typedef enum activity { AWAKE, NAPPING, ASLEEP } activity;

struct tf_mailbox {
    int wake_fd;
    int pipe[2];

    pthread_mutex_t lock; /* for this group */
    tf_list commands;
    size_t queued_bytes;
    tf_list delivered;
    tf_mailbox_state state;
    activity thread;
    bool is_urgent;   /* something must not wait for the end of a nap */
    bool has_reports; /* of consumers, since the last wait */
    bool is_handling;
    bool is_shut;
    tf_async_reason refusal; /* once it is closing or shut */

    /* Of the client's thread */
    tf_list emitted;
    tf_async_result *stopped; /* made in advance, so that it cannot be lost */
    tf_async_reason verdict;  /* its texts */

    /* Of the thread that pulls */
    tf_list fetched;
    tf_async_result *current;
};

static void move_all(tf_list *to, tf_list *from)
{
    if (tf_list_is_empty(from)) {
        return;
    }
    from->head.next->prev = to->head.prev;
    to->head.prev->next = from->head.next;
    from->head.prev->next = &to->head;
    to->head.prev = from->head.prev;
    tf_list_init(from);
}

static int ms_until(tf_time deadline)
{
    if (deadline == TF_NEVER) {
        return -1;
    }
    const tf_time now = tf_edge_now();
    return deadline <= now ? 0 : (int)tf_time_min((deadline - now - 1) / TF_MS + 1, INT32_MAX);
}

tf_err tf_mailbox_new(tf_mailbox **out)
{
    tf_mailbox *box = malloc(sizeof(*box));
    if (box == NULL) {
        return tf_fail_if(TF_ERR_NOMEM);
    }
    *box = (tf_mailbox){.pipe = {-1, -1}, .state.close_by = TF_NEVER};
    (void)pthread_mutex_init(&box->lock, NULL);
    tf_list_init(&box->commands);
    tf_list_init(&box->delivered);
    tf_list_init(&box->emitted);
    tf_list_init(&box->fetched);
    box->refusal = tf_async_reason_of(TF_ASYNC_CLOSED);
    box->stopped = tf_async_result_new(TF_EVENT_STOPPED, 0, NULL);
    box->wake_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (box->stopped == NULL || box->wake_fd < 0 || pipe2(box->pipe, O_NONBLOCK | O_CLOEXEC) != 0) {
        const tf_err err = tf_fail(TF_ERR_IO, "cannot create the client: %s", strerror(errno));
        tf_mailbox_free(box);
        return err;
    }
    *out = box;
    return TF_OK;
}

void tf_mailbox_free(tf_mailbox *box)
{
    if (box == NULL) {
        return;
    }
    TF_LIST_FOR_EACH (at, &box->commands) {
        free(TF_CONTAINER(at, tf_async_command, in_mailbox));
    }
    move_all(&box->fetched, &box->delivered);
    TF_LIST_FOR_EACH (at, &box->fetched) {
        free(TF_CONTAINER(at, tf_async_result, in_mailbox));
    }
    const int fds[] = {box->wake_fd, box->pipe[0], box->pipe[1]};
    for (size_t i = 0; i < sizeof(fds) / sizeof(fds[0]); i++) {
        if (fds[i] >= 0) {
            (void)close(fds[i]);
        }
    }
    (void)pthread_mutex_destroy(&box->lock);
    free(box->current);
    free(box->stopped);
    free(box);
}

/* -- any thread ---------------------------------------------------------------------------------------------------- */

static void unlock_and_wake(tf_mailbox *box, bool is_urgent)
{
    const bool wakes = box->thread == ASLEEP || (box->thread == NAPPING && is_urgent);
    box->is_urgent |= is_urgent;
    box->has_reports |= !is_urgent;
    if (wakes) {
        box->thread = AWAKE;
    }
    (void)pthread_mutex_unlock(&box->lock);
    if (wakes) {
        (void)eventfd_write(box->wake_fd, 1);
    }
}

static void note_loss(tf_mailbox *box)
{
    (void)pthread_mutex_lock(&box->lock);
    box->state.has_lost = true;
    unlock_and_wake(box, true);
}

static bool is_confirmation(tf_async_verb verb)
{
    return verb == TF_ASYNC_CONFIRM || verb == TF_ASYNC_DONE;
}

/* A handler's requests look like any others, so all are admitted while one runs. */
static bool is_allowed_while_closing(const tf_mailbox *box, const tf_async_command *command)
{
    const bool serves_name = command->verb == TF_ASYNC_SERVE && command->object == TF_LOCAL_NONE;
    if (serves_name || command->verb == TF_ASYNC_SUBSCRIBE || is_confirmation(command->verb)) {
        return false;
    }
    return box->is_handling || !tf_async_is_request(command->verb);
}

static tf_err admit(const tf_mailbox *box, const tf_async_command *command)
{
    if (box->is_shut || (box->state.is_closing && !is_allowed_while_closing(box, command))) {
        return tf_fail_code(TF_ERR_CLOSED, box->refusal.code, "%s", box->refusal.text);
    }
    const size_t limit = command->waits_for_room ? TF_ASYNC_PATIENT_MAX : QUEUED_MAX;
    if (tf_async_is_request(command->verb) && box->queued_bytes > limit) {
        return tf_fail_code(TF_ERR_AGAIN, "overloaded", "too many requests are waiting");
    }
    return TF_OK;
}

tf_err tf_mailbox_post(tf_mailbox *box, const tf_async_command *command)
{
    tf_async_command *copy = tf_async_command_copy(command);
    if (copy == NULL) {
        if (!tf_async_is_request(command->verb)) {
            note_loss(box);
        }
        return tf_fail_if(TF_ERR_NOMEM);
    }
    (void)pthread_mutex_lock(&box->lock);
    const tf_err err = admit(box, command);
    if (err != TF_OK) {
        (void)pthread_mutex_unlock(&box->lock);
        free(copy);
        return err;
    }
    tf_list_append(&box->commands, &copy->in_mailbox);
    box->queued_bytes += copy->size;
    const bool is_report = command->verb == TF_ASYNC_TAKEN || is_confirmation(command->verb);
    unlock_and_wake(box, !is_report);
    return TF_OK;
}

void tf_mailbox_close(tf_mailbox *box, tf_time deadline)
{
    (void)pthread_mutex_lock(&box->lock);
    box->state.is_closing = true;
    box->state.close_by = tf_time_min(box->state.close_by, deadline);
    unlock_and_wake(box, true);
}

bool tf_mailbox_is_closing(tf_mailbox *box)
{
    (void)pthread_mutex_lock(&box->lock);
    const bool is_closing = box->state.is_closing;
    (void)pthread_mutex_unlock(&box->lock);
    return is_closing;
}

int tf_mailbox_fd(const tf_mailbox *box)
{
    return box->pipe[0];
}

/* -- the thread that pulls ----------------------------------------------------------------------------------------- */

/* The pipe is emptied first, so that it keeps the byte of any later delivery. */
static bool fetch(tf_mailbox *box)
{
    char bytes[64];
    const ssize_t count = read(box->pipe[0], bytes, sizeof(bytes));
    (void)count;
    (void)pthread_mutex_lock(&box->lock);
    move_all(&box->fetched, &box->delivered);
    (void)pthread_mutex_unlock(&box->lock);
    return !tf_list_is_empty(&box->fetched);
}

const tf_async_result *tf_mailbox_pull(tf_mailbox *box, tf_time deadline)
{
    if (box->current != NULL && box->current->fields.type == TF_EVENT_STOPPED) {
        return NULL;
    }
    free(box->current);
    box->current = NULL;
    while (tf_list_is_empty(&box->fetched) && !fetch(box)) {
        const int wait_ms = ms_until(deadline);
        if (wait_ms == 0 || poll(&(struct pollfd){box->pipe[0], POLLIN, 0}, 1, wait_ms) < 0) {
            return NULL;
        }
    }
    box->current = TF_CONTAINER(box->fetched.head.next, tf_async_result, in_mailbox);
    tf_list_remove(&box->current->in_mailbox);
    return box->current;
}

/* -- the client's thread ------------------------------------------------------------------------------------------- */

tf_mailbox_state tf_mailbox_take(tf_mailbox *box, tf_list *commands)
{
    (void)pthread_mutex_lock(&box->lock);
    move_all(commands, &box->commands);
    box->queued_bytes = 0;
    box->is_urgent = false;
    box->thread = AWAKE;
    const tf_mailbox_state state = box->state;
    (void)pthread_mutex_unlock(&box->lock);
    return state;
}

void tf_mailbox_emit(tf_mailbox *box, tf_async_result *result)
{
    if (result == NULL) {
        note_loss(box);
    } else {
        tf_list_append(&box->emitted, &result->in_mailbox);
    }
}

void tf_mailbox_set_handling(tf_mailbox *box, bool is_handling)
{
    (void)pthread_mutex_lock(&box->lock);
    box->is_handling = is_handling;
    (void)pthread_mutex_unlock(&box->lock);
}

static void deliver(tf_mailbox *box)
{
    if (tf_list_is_empty(&box->emitted)) {
        return;
    }
    (void)pthread_mutex_lock(&box->lock);
    const bool was_empty = tf_list_is_empty(&box->delivered);
    move_all(&box->delivered, &box->emitted);
    (void)pthread_mutex_unlock(&box->lock);
    if (was_empty) {
        const ssize_t count = write(box->pipe[1], "", 1);
        (void)count; /* a full pipe is readable already */
    }
}

void tf_mailbox_wait(tf_mailbox *box, int fd, tf_time deadline)
{
    deliver(box);
    const tf_time now = tf_edge_now();
    (void)pthread_mutex_lock(&box->lock);
    const bool waits = !box->is_urgent && deadline > now;
    const bool naps = box->has_reports;
    if (waits) {
        box->thread = naps ? NAPPING : ASLEEP;
        box->has_reports = false;
    }
    (void)pthread_mutex_unlock(&box->lock);

    struct pollfd fds[] = {{box->wake_fd, POLLIN, 0}, {fd, POLLIN, 0}};
    eventfd_t count = 0;
    const tf_time until = naps ? tf_time_min(deadline, now + NAP) : deadline;
    if (waits && poll(fds, 2, ms_until(until)) > 0 && fds[0].revents != 0) {
        (void)eventfd_read(box->wake_fd, &count);
    }
}

void tf_mailbox_shut(tf_mailbox *box, tf_async_failure failure)
{
    (void)pthread_mutex_lock(&box->lock);
    box->is_shut = true;
    box->refusal = tf_async_reason_of(failure);
    (void)pthread_mutex_unlock(&box->lock);
}

void tf_mailbox_finish(tf_mailbox *box, tf_async_failure failure, bool sent)
{
    box->verdict = tf_async_reason_of(failure);
    box->stopped->event.code = tf_slice_str(box->verdict.code);
    box->stopped->event.text = tf_slice_str(box->verdict.text);
    box->stopped->fields.sent = sent;
    tf_mailbox_emit(box, box->stopped);
    box->stopped = NULL;
    deliver(box);
}
