#include "node/api/notifier.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "node/api/error.h"
#include "node/sys/thread_start.h"

struct tf_notifier {
    int watched;
    int requests; /* an eventfd that tells the thread to read the next two fields */
    atomic_int timeout_ms;
    atomic_bool is_stopping;
    int pipe[2];
    bool has_thread;
    pthread_t thread;
};

static void *watch(void *context)
{
    tf_notifier *notifier = context;
    bool is_armed = false;
    while (!atomic_load(&notifier->is_stopping)) {
        struct pollfd fds[] = {{notifier->requests, POLLIN, 0}, {notifier->watched, POLLIN, 0}};
        eventfd_t count = 0;
        (void)poll(fds, is_armed ? 2 : 1, is_armed ? atomic_load(&notifier->timeout_ms) : -1);
        if (eventfd_read(notifier->requests, &count) == 0) {
            is_armed = true;
        } else if (is_armed) {
            ssize_t written = write(notifier->pipe[1], "", 1); /* a full pipe is readable already */
            (void)written;
            is_armed = false;
        }
    }
    return NULL;
}

tf_err tf_notifier_new(tf_notifier **out, int watched)
{
    tf_notifier *notifier = calloc(1, sizeof(*notifier));
    if (notifier == NULL) {
        return TF_ERR_NOMEM;
    }
    notifier->watched = watched;
    notifier->pipe[0] = notifier->pipe[1] = -1;
    notifier->requests = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    const bool has_pipe = notifier->requests >= 0 && pipe2(notifier->pipe, O_NONBLOCK | O_CLOEXEC) == 0;
    int error = has_pipe ? EBADF : errno;
    if (watched >= 0 && has_pipe) {
        error = tf_thread_start(&notifier->thread, watch, notifier);
        notifier->has_thread = error == 0;
    }
    if (!notifier->has_thread) {
        tf_notifier_free(notifier);
        return tf_fail(TF_ERR_IO, "cannot start the notifier thread: %s", strerror(error));
    }
    *out = notifier;
    return TF_OK;
}

void tf_notifier_free(tf_notifier *notifier)
{
    if (notifier == NULL) {
        return;
    }
    if (notifier->has_thread) {
        atomic_store(&notifier->is_stopping, true);
        (void)eventfd_write(notifier->requests, 1);
        (void)pthread_join(notifier->thread, NULL);
    }
    const int fds[] = {notifier->requests, notifier->pipe[0], notifier->pipe[1]};
    for (size_t i = 0; i < sizeof(fds) / sizeof(fds[0]); i++) {
        if (fds[i] >= 0) {
            (void)close(fds[i]);
        }
    }
    free(notifier);
}

int tf_notifier_arm(tf_notifier *notifier, int timeout_ms)
{
    char unread[64];
    ssize_t discarded = read(notifier->pipe[0], unread, sizeof(unread));
    (void)discarded;
    atomic_store(&notifier->timeout_ms, timeout_ms);
    (void)eventfd_write(notifier->requests, 1);
    return notifier->pipe[0];
}
