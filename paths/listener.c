#include "paths/listener.h"

#include <errno.h>
#include <event2/event.h>
#include <event2/event_struct.h>
#include <fcntl.h>
#include <unistd.h>

#include "proto/limits.h"

#define PAUSE_MIN (100 * TF_MS)
#define PAUSE_MAX (1 * TF_SECOND)
#define PORT_TRIES 64

struct tf_listener {
    const tf_mem *mem;
    tf_listener_accepted *accepted;
    void (*turned_away)(void *ctx);
    void *ctx;
    int fd;
    int spare; /* given up for a moment to turn a client away; -1: there is none */
    struct event readable;
    struct event resume;
    tf_time wait; /* of the next pause for want of descriptors */
    bool paused;  /* by the owner */
    bool busy;    /* in the callback */
    bool freed;
    tf_address local;
    tf_listener_stats stats;
};

/* -- sockets ------------------------------------------------------------------------------------------------------- */

/* Closes fd and keeps errno. */
static int give_up(int fd)
{
    int error = errno;
    (void)tf_os->close(fd);
    errno = error;
    return -1;
}

static int bound_socket(const tf_address *address, int type, bool is_early)
{
    int on = 1;
    int fd = tf_os->socket(address->u.any.sa_family, type, 0);
    if (fd < 0) {
        return -1;
    }
    /* Not for UDP: there it would let a second process share the port. */
    if (type == SOCK_STREAM && tf_os->setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) != 0) {
        return give_up(fd);
    }
    if (address->u.any.sa_family == AF_INET6 &&
        tf_os->setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof(on)) != 0) {
        return give_up(fd);
    }
    const bool is_awaited = is_early && !tf_address_is_here(address);
    if (is_awaited && tf_os->setsockopt(fd, IPPROTO_IP, IP_FREEBIND, &on, sizeof(on)) != 0) { /* for IPv6 too */
        return give_up(fd);
    }
    return tf_os->bind(fd, &address->u.any, address->len) == 0 ? fd : give_up(fd);
}

int tf_bind_tcp(const tf_address *address)
{
    return bound_socket(address, SOCK_STREAM, false);
}

static int listening_socket(const tf_address *address, bool is_early)
{
    int fd = bound_socket(address, SOCK_STREAM, is_early);
    if (fd < 0) {
        return -1;
    }
    return tf_os->listen(fd, TF_BACKLOG) == 0 ? fd : give_up(fd);
}

int tf_listen_tcp(const tf_address *address)
{
    return listening_socket(address, false);
}

int tf_listen_tcp_early(const tf_address *address)
{
    return listening_socket(address, true);
}

int tf_listen_udp(const tf_address *address)
{
    return bound_socket(address, SOCK_DGRAM, false);
}

static int pair_once(const tf_address *address, bool is_early, int *tcp, int *udp, tf_address *bound)
{
    int error = 0;
    int stream = listening_socket(address, is_early);
    if (stream < 0) {
        return errno;
    }
    error = tf_os->getsockname(stream, bound) == 0 ? 0 : errno;
    int datagram = error == 0 ? bound_socket(bound, SOCK_DGRAM, is_early) : -1;
    if (datagram < 0) {
        error = error != 0 ? error : errno;
        (void)tf_os->close(stream);
        return error;
    }
    *tcp = stream;
    *udp = datagram;
    return 0;
}

static int listen_pair(const tf_address *address, bool is_early, int *tcp, int *udp, tf_address *bound)
{
    tf_address unused = {.len = 0};
    int error = EADDRINUSE;
    int tries = tf_address_port(address) == 0 ? PORT_TRIES : 1;
    for (int i = 0; i < tries && error == EADDRINUSE; i++) {
        error = pair_once(address, is_early, tcp, udp, bound != NULL ? bound : &unused);
    }
    return error;
}

int tf_listen_pair(const tf_address *address, int *tcp, int *udp, tf_address *bound)
{
    return listen_pair(address, false, tcp, udp, bound);
}

int tf_listen_pair_early(const tf_address *address, int *tcp, int *udp, tf_address *bound)
{
    return listen_pair(address, true, tcp, udp, bound);
}

/* -- accepting ----------------------------------------------------------------------------------------------------- */

static int spare_open(void)
{
    return open("/dev/null", O_RDONLY | O_CLOEXEC);
}

static void accepting_start(tf_listener *listener)
{
    if (!listener->paused && !tf_os->event_pending(&listener->resume)) {
        (void)tf_os->event_add(&listener->readable, TF_NEVER);
    }
}

static void pause_for_a_while(tf_listener *listener)
{
    tf_time wait = listener->wait;
    listener->wait = tf_time_min(2 * wait, PAUSE_MAX);
    tf_os->event_del(&listener->readable);
    (void)tf_os->event_add(&listener->resume, wait);
}

/* One client is told by a close that there is no descriptor for it, rather than left in the backlog, and the rest wait. */
static void turn_away(tf_listener *listener, int fd)
{
    if (fd >= 0) {
        (void)tf_os->close(fd);
        listener->stats.turned_away++;
        if (listener->turned_away != NULL) {
            listener->turned_away(listener->ctx);
        }
    }
    pause_for_a_while(listener);
}

static void use_spare(tf_listener *listener)
{
    int fd = -1;
    if (listener->spare >= 0) {
        (void)close(listener->spare);
        fd = tf_os->accept(listener->fd, &(tf_address){.len = 0});
    }
    turn_away(listener, fd);
    listener->spare = spare_open();
}

/* The lowest free number is given out first: from here on there are fewer left than are kept. */
bool tf_descriptor_is_kept(int fd)
{
    uint64_t limit = tf_os->descriptor_limit();
    return (uint64_t)fd >= limit - (limit / 4 < TF_DESCRIPTORS_KEPT ? limit / 4 : TF_DESCRIPTORS_KEPT);
}

/* False: nothing more to accept in this turn. */
static bool accept_failed(tf_listener *listener, int error)
{
    switch (error) {
    case EINTR:
    case ECONNABORTED:
    case EPROTO: /* that client went away */
        return true;
    case EAGAIN:
        return false;
    case EMFILE:
    case ENFILE:
    case ENOBUFS:
    case ENOMEM:
        use_spare(listener);
        return false;
    default: /* Linux passes on network errors of the new socket (accept(2)) */
        listener->stats.errors++;
        return true;
    }
}

static bool accept_one(tf_listener *listener)
{
    tf_address peer;
    int fd = tf_os->accept(listener->fd, &peer);
    if (fd < 0) {
        return accept_failed(listener, errno);
    }
    if (!tf_address_is_set(&peer)) {
        (void)tf_os->close(fd);
        return true;
    }
    if (tf_descriptor_is_kept(fd)) {
        turn_away(listener, fd);
        return false;
    }
    listener->wait = PAUSE_MIN;
    listener->stats.accepted++;
    if (listener->spare < 0) {
        listener->spare = spare_open();
    }
    listener->accepted(listener->ctx, fd, &peer);
    return !listener->freed && !listener->paused;
}

static void release(tf_listener *listener)
{
    tf_free(listener->mem, listener, sizeof(*listener));
}

static void on_readable(evutil_socket_t fd, short what, void *arg)
{
    (void)fd, (void)what;
    tf_listener *listener = arg;
    listener->busy = true;
    for (unsigned i = 0; i < TF_ACCEPT_TURN && accept_one(listener); i++) {
    }
    listener->busy = false;
    if (listener->freed) {
        release(listener);
    }
}

static void on_resume(evutil_socket_t fd, short what, void *arg)
{
    (void)fd, (void)what;
    accepting_start(arg);
}

tf_err tf_listener_new(tf_listener **out, int fd, const tf_listener_config *config)
{
    tf_listener *listener = tf_alloc(config->mem, sizeof(*listener));
    if (listener == NULL) {
        (void)tf_os->close(fd);
        return TF_ERR_NOMEM;
    }
    *listener = (tf_listener){.mem = config->mem,
                              .accepted = config->accepted,
                              .turned_away = config->turned_away,
                              .ctx = config->ctx,
                              .fd = fd,
                              .spare = spare_open(),
                              .wait = PAUSE_MIN};
    TF_ASSERT(event_assign(&listener->readable, config->base, fd, EV_READ | EV_PERSIST, on_readable, listener) == 0);
    TF_ASSERT(evtimer_assign(&listener->resume, config->base, on_resume, listener) == 0);
    if (tf_os->set_nonblocking(fd) != 0 || tf_os->getsockname(fd, &listener->local) != 0 ||
        tf_os->event_add(&listener->readable, TF_NEVER) != 0) {
        tf_listener_free(listener);
        return TF_ERR_IO;
    }
    *out = listener;
    return TF_OK;
}

void tf_listener_free(tf_listener *listener)
{
    if (listener == NULL) {
        return;
    }
    tf_os->event_del(&listener->readable);
    tf_os->event_del(&listener->resume);
    (void)tf_os->close(listener->fd);
    if (listener->spare >= 0) {
        (void)close(listener->spare);
    }
    listener->freed = true;
    if (!listener->busy) {
        release(listener);
    }
}

void tf_listener_pause(tf_listener *listener, bool pause)
{
    listener->paused = pause;
    if (pause) {
        tf_os->event_del(&listener->readable);
    } else {
        accepting_start(listener);
    }
}

const tf_address *tf_listener_local(const tf_listener *listener)
{
    return &listener->local;
}

void tf_listener_get_stats(const tf_listener *listener, tf_listener_stats *out)
{
    *out = listener->stats;
}
