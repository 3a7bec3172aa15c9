#include "node/sys/log_queue.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <unistd.h>

#include "node/sys/edge_mem.h"

void tf_log_queue_add(tf_log_queue *queue, const char *line, size_t len)
{
    if (len > sizeof(queue->bytes) - queue->len) {
        queue->dropped++;
        return;
    }
    memcpy(queue->bytes + queue->len, line, len);
    queue->len += len;
}

/* Blocks SIGPIPE for the write, and consumes the one that it raises unless the program had one pending. */
static ssize_t write_without_sigpipe(int fd, const char *bytes, size_t len)
{
    sigset_t only;
    sigset_t before;
    sigset_t pending;
    (void)sigemptyset(&only);
    (void)sigaddset(&only, SIGPIPE);
    (void)pthread_sigmask(SIG_BLOCK, &only, &before);
    (void)sigpending(&pending);
    ssize_t done = write(fd, bytes, len);
    int error = errno;
    if (done < 0 && error == EPIPE && !sigismember(&pending, SIGPIPE)) {
        (void)sigtimedwait(&only, NULL, &(struct timespec){0});
    }
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    errno = error;
    return done;
}

/* O_NONBLOCK is not an option: it would affect every process that shares the descriptor. */
static bool is_writable(int fd, tf_time deadline)
{
    tf_time left = deadline - tf_time_min(deadline, tf_edge_now());
    return fd < 0 || poll(&(struct pollfd){.fd = fd, .events = POLLOUT}, 1, (int)(left / TF_MS)) > 0;
}

void tf_log_queue_flush(tf_log_queue *queue, int fd, tf_time wait)
{
    tf_time deadline = tf_edge_now() + wait;
    size_t at = 0;
    while (at < queue->len && is_writable(fd, deadline)) {
        const char *line = queue->bytes + at;
        const char *end = memchr(line, '\n', queue->len - at);
        ssize_t done = write_without_sigpipe(fd, line, (size_t)(end - line) + 1);
        if (done < 0 && (errno == EINTR || errno == EAGAIN)) {
            break;
        }
        at = done > 0 ? at + (size_t)done : queue->len;
    }
    queue->len -= at;
    memmove(queue->bytes, queue->bytes + at, queue->len);
}
