#include "node/tunnel/bridge.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <unistd.h>

#include <event2/event.h>

#include "paths/system.h"

/* The event is added only after EAGAIN, so regular files, which epoll rejects, work too. */
typedef struct direction {
    struct event *event;
    int fd;         /* -1: closed */
    int flags;      /* to restore, since other processes may share the descriptor */
    bool is_socket; /* of tf_os; otherwise a standard stream of `twofold forward` */
    bool ended;
} direction;

typedef struct bridge {
    tf_list_node in_set;
    tf_bridges *set;
    tf_pipe *pipe;
    direction in;
    direction out;
} bridge;

void tf_socket_reset_on_close(int fd, bool reset)
{
    (void)tf_os->setsockopt(fd, SOL_SOCKET, SO_LINGER, &(struct linger){.l_onoff = reset}, sizeof(struct linger));
}

static void close_direction(direction *d)
{
    tf_event_free(d->event);
    if (d->fd >= 0 && !d->is_socket) {
        (void)fcntl(d->fd, F_SETFL, d->flags);
    }
    if (d->fd >= 0) {
        (void)tf_os->close(d->fd);
    }
    *d = (direction){.fd = -1, .ended = true};
}

static void close_all(bridge *b, int error)
{
    if (b->in.fd == b->out.fd) {
        tf_socket_reset_on_close(b->in.fd, !b->out.ended);
        b->out.fd = -1;
    }
    close_direction(&b->out);
    close_direction(&b->in);
    tf_pipe_abort(b->pipe, tf_slice_str("reset"), tf_slice_str(strerror(error)));
    tf_list_remove(&b->in_set);
}

static void finish(bridge *b, int error)
{
    tf_pipe_info info = tf_pipe_get_info(b->pipe);
    if (b->set->ended != NULL) {
        b->set->ended(b->set->user, &info, error);
    }
    close_all(b, error);
}

static bool may_try(const direction *d)
{
    return !d->ended && !tf_os->event_pending(d->event);
}

/* This and the next two return 0 or an errno. */
static int wait_or_fail(const direction *d)
{
    if (errno != EAGAIN && errno != EINTR) {
        return errno;
    }
    return tf_os->event_add(d->event, TF_NEVER) == 0 ? 0 : ENOMEM;
}

static int copy_in(bridge *b)
{
    uint8_t bytes[TF_PIPE_BUFFER];
    for (size_t room; may_try(&b->in) && (room = tf_pipe_get_info(b->pipe).room) > 0;) {
        size_t written = 0;
        ssize_t len = b->in.is_socket ? tf_os->recv(b->in.fd, bytes, room) : read(b->in.fd, bytes, room);
        if (len < 0) {
            return wait_or_fail(&b->in);
        }
        if (len == 0) {
            b->in.ended = true;
            tf_pipe_end(b->pipe);
        } else if (tf_pipe_write(b->pipe, tf_slice_of(bytes, (size_t)len), &written) != TF_OK ||
                   written < (size_t)len) {
            return ENOMEM;
        }
    }
    return 0;
}

static int copy_out(bridge *b)
{
    if (!may_try(&b->out)) {
        return 0;
    }
    for (tf_slice bytes; (bytes = tf_pipe_peek(b->pipe)).len > 0;) {
        ssize_t len =
            b->out.is_socket ? tf_os->send(b->out.fd, bytes.data, bytes.len) : write(b->out.fd, bytes.data, bytes.len);
        if (len < 0) {
            return wait_or_fail(&b->out);
        }
        tf_pipe_consume(b->pipe, (size_t)len);
    }
    b->out.ended = tf_pipe_get_info(b->pipe).input_ended;
    if (b->out.ended) {
        (void)tf_os->shutdown(b->out.fd, SHUT_WR);
    }
    if (b->out.ended && b->out.fd != b->in.fd) {
        close_direction(&b->out);
        (void)fcntl(b->in.fd, F_SETFL, b->in.flags | O_NONBLOCK); /* the two may have shared their flags */
    }
    return 0;
}

static void on_ready(void *user, tf_pipe *pipe)
{
    bridge *b = user;
    int error = copy_in(b);
    error = error != 0 ? error : copy_out(b);
    tf_pipe_info info = tf_pipe_get_info(pipe);
    bool is_over = info.state == TF_PIPE_DONE || info.state == TF_PIPE_FAILED;
    if (error != 0 || (is_over && (b->out.ended || !info.input_ended))) { /* complete input is always delivered */
        finish(b, error);
        free(b);
    }
}

static void on_event(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    on_ready(ctx, ((bridge *)ctx)->pipe);
}

static bool watch(bridge *b, direction *d, short what)
{
    d->event = event_new(b->set->base, d->fd, what, on_event, b);
    return d->event != NULL && tf_os->set_nonblocking(d->fd) == 0;
}

static direction direction_of(int fd, bool is_socket)
{
    return (direction){.fd = fd, .flags = is_socket ? 0 : fcntl(fd, F_GETFL), .is_socket = is_socket};
}

void tf_bridge_start(tf_bridges *bridges, tf_pipe *pipe, int in, int out)
{
    bridge initial = {
        .set = bridges, .pipe = pipe, .in = direction_of(in, in == out), .out = direction_of(out, in == out)};
    bridge *b = malloc(sizeof(*b));
    if (b == NULL) {
        finish(&initial, ENOMEM);
        return;
    }
    *b = initial;
    if (!watch(b, &b->in, EV_READ) || !watch(b, &b->out, EV_WRITE)) {
        finish(b, errno);
        free(b);
        return;
    }
    if (in == out) {
        tf_socket_reset_on_close(in, true);
        (void)tf_os->setsockopt(in, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
        (void)tf_os->setsockopt(in, SOL_SOCKET, SO_KEEPALIVE, &(int){1}, sizeof(int));
    }
    tf_list_append(&bridges->list, &b->in_set);
    tf_pipe_set_handler(pipe, &(tf_pipe_handler){on_ready, b});
    on_ready(b, pipe);
}

void tf_bridges_clear(tf_bridges *bridges)
{
    for (tf_list_node *node = bridges->list.head.next; node != &bridges->list.head;) {
        bridge *b = TF_CONTAINER(node, bridge, in_set);
        node = node->next;
        close_all(b, ECONNABORTED);
        free(b);
    }
}
