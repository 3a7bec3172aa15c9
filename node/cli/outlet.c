#include "node/cli/outlet.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <event2/event.h>

#define PIECE_MAX ((size_t)64 << 10) /* what a pipe holds by default */

static bool is_ready(int fd, short events, tf_time wait)
{
    return poll(&(struct pollfd){.fd = fd, .events = events}, 1, (int)((wait + TF_MS - 1) / TF_MS)) > 0;
}

static void on_event(evutil_socket_t fd, short what, void *ctx)
{
    tf_outlet *outlet = ctx;
    if ((what & EV_READ) != 0) {
        outlet->reader_gone = is_ready(fd, 0, 0);
    } else {
        (void)tf_outlet_write(outlet);
    }
}

/* Setting O_NONBLOCK would affect every process that shares the descriptor, so open it again where that is possible.
 * Otherwise we rely on poll, after which a pipe or socket has room for PIPE_BUF bytes. */
static void copy_descriptor(tf_outlet *outlet, int fd)
{
    char path[32];
    (void)snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    const int copy = ptsname(fd) != NULL ? -1 : open(path, O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    outlet->can_block = copy < 0;
    outlet->fd = copy >= 0 ? copy : fcntl(fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
}

void tf_outlet_open(tf_outlet *outlet, int fd, tf_node *node)
{
    struct stat status;
    *outlet = (tf_outlet){.fd = -1};
    if (fstat(fd, &status) != 0 || !(S_ISFIFO(status.st_mode) || S_ISSOCK(status.st_mode) || isatty(fd)) ||
        (fcntl(fd, F_GETFL) & O_ACCMODE) == O_RDONLY) {
        return;
    }
    outlet->stream = open_memstream(&outlet->bytes, &outlet->len);
    if (outlet->stream == NULL) {
        return;
    }
    copy_descriptor(outlet, fd);
    outlet->writable = event_new(tf_node_loop(node), outlet->fd, EV_WRITE, on_event, outlet);
    outlet->hangup = event_new(tf_node_loop(node), outlet->fd, EV_READ, on_event, outlet);
    if (outlet->fd < 0 || outlet->writable == NULL || outlet->hangup == NULL || event_add(outlet->hangup, NULL) != 0) {
        tf_outlet_close(outlet);
    }
}

void tf_outlet_open_file(tf_outlet *outlet, int fd)
{
    struct stat status;
    if (fstat(fd, &status) != 0 || !S_ISREG(status.st_mode)) {
        return;
    }
    outlet->stream = open_memstream(&outlet->bytes, &outlet->len);
    if (outlet->stream == NULL) {
        return;
    }
    outlet->is_file = true;
    outlet->fd = fcntl(fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    if (outlet->fd < 0) {
        tf_outlet_close(outlet);
    }
}

/* Removes `len` bytes that were written from `start` on, unless another writer's bytes lie between or after them. */
static void take_back(int fd, off_t start, size_t len)
{
    struct stat file;
    if (start >= 0 && fstat(fd, &file) == 0 && file.st_size == start + (off_t)len && ftruncate(fd, start) == 0) {
        (void)lseek(fd, start, SEEK_SET); /* without O_APPEND, the descriptor's next writer would leave a hole */
    }
}

/* Writes the whole queue, or fails and leaves the file as it was. */
static ssize_t write_file(const tf_outlet *outlet)
{
    off_t start = -1;
    for (size_t written = 0; written < outlet->len;) {
        const ssize_t done = write(outlet->fd, outlet->bytes + written, outlet->len - written);
        if (done < 0 && errno != EINTR) {
            const int error = errno;
            take_back(outlet->fd, start, written);
            errno = error;
            return -1;
        }
        if (done > 0 && written == 0 && (size_t)done < outlet->len) {
            start = lseek(outlet->fd, 0, SEEK_CUR) - done; /* with O_APPEND, it is known only after the write */
        }
        written += done > 0 ? (size_t)done : 0;
    }
    return (ssize_t)outlet->len;
}

/* Lines of up to PIPE_BUF bytes are written atomically, so that programs can share a pipe. A longer line cannot be, and
 * goes out in larger pieces. */
static size_t part_length(const tf_outlet *outlet)
{
    const char *part = outlet->bytes + outlet->written;
    const size_t left = outlet->len - outlet->written;
    if (left <= PIPE_BUF) {
        return left;
    }
    const size_t most = outlet->can_block ? PIPE_BUF : left < PIECE_MAX ? left : PIECE_MAX;
    const char *end = memrchr(part, '\n', PIPE_BUF);
    if (end == NULL) {
        end = memchr(part + PIPE_BUF, '\n', most - PIPE_BUF);
    }
    return end == NULL ? most : (size_t)(end - part) + 1;
}

static ssize_t write_part(const tf_outlet *outlet)
{
    if (outlet->can_block && !is_ready(outlet->fd, POLLOUT, 0)) {
        errno = EAGAIN;
        return -1;
    }
    return write(outlet->fd, outlet->bytes + outlet->written, part_length(outlet));
}

bool tf_outlet_write(tf_outlet *outlet)
{
    if (outlet->stream == NULL) {
        return true;
    }
    if (fflush(outlet->stream) != 0 || ferror(outlet->stream)) {
        outlet->error = ENOMEM;
    }
    while (outlet->error == 0 && outlet->written < outlet->len) {
        ssize_t done = outlet->is_file ? write_file(outlet) : write_part(outlet);
        if (done >= 0) {
            outlet->written += (size_t)done;
        } else if (!outlet->is_file && (errno == EAGAIN || errno == EINTR) && event_add(outlet->writable, NULL) == 0) {
            return false;
        } else {
            outlet->error = errno;
        }
    }
    (void)fseek(outlet->stream, 0, SEEK_SET);
    outlet->len = 0;
    outlet->written = 0;
    return true;
}

bool tf_outlet_drain(tf_outlet *outlet, tf_time limit)
{
    tf_time end = tf_edge_now() + limit;
    while (!tf_outlet_write(outlet)) {
        tf_time now = tf_edge_now();
        if (now >= end) {
            return false;
        }
        (void)is_ready(outlet->fd, POLLOUT, end - now);
    }
    return true;
}

void tf_outlet_close(tf_outlet *outlet)
{
    if (outlet->stream == NULL) {
        return;
    }
    if (outlet->writable != NULL) {
        event_free(outlet->writable);
    }
    if (outlet->hangup != NULL) {
        event_free(outlet->hangup);
    }
    (void)fclose(outlet->stream);
    (void)close(outlet->fd);
    free(outlet->bytes);
    *outlet = (tf_outlet){.fd = -1};
}
