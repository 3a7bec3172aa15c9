/* The socket calls of a virtual host. Options that change nothing in the simulation are accepted and ignored. */
#include <errno.h>
#include <event2/event.h>
#include <netinet/tcp.h>
#include <stdlib.h>

#include "node/lab/sim/host_internal.h"

#define DEFAULT_BUFFER ((size_t)208 * 1024) /* as in Linux */
#define FIRST_PORT 32768u
#define PORTS 28000u

/* Precedes each payload in the buffer of a UDP socket. */
typedef struct sim_datagram {
    struct sockaddr_in from;
    struct in_pktinfo to;
    size_t len;
} sim_datagram;

static int failure(int error)
{
    errno = error;
    return -1;
}

static sim_socket *find_socket(const sim_host *host, int fd)
{
    size_t slot = (size_t)fd - SIM_FIRST_FD;
    sim_socket *socket = slot < host->sockets.count ? host->sockets.items[slot] : NULL;
    return socket != NULL && !socket->closed ? socket : NULL;
}

/* Sets errno if there is none. */
static sim_socket *use_socket(int fd)
{
    sim_host_touch(sim_current_host());
    errno = EBADF;
    return find_socket(sim_current_host(), fd);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

sim_socket *sim_socket_new(sim_host *host, sim_socket_kind kind)
{
    size_t slot = 0;
    while (slot < host->sockets.count && host->sockets.items[slot] != NULL) {
        slot++;
    }
    if (slot == host->sockets.count) {
        sim_array_add(&host->sockets, NULL);
    }
    sim_socket *socket = host->sockets.items[slot] = net_must(malloc(sizeof(*socket)));
    *socket = (sim_socket){.host = host, .fd = SIM_FIRST_FD + (int)slot, .kind = kind, .send_buffer = DEFAULT_BUFFER};
    return socket;
}

void sim_socket_free(sim_socket *socket)
{
    if (socket->partner != NULL) {
        socket->partner->in_ended = true;
        socket->partner->partner = NULL;
    }
    sim_tcp_release(socket);
    socket->host->sockets.items[socket->fd - SIM_FIRST_FD] = NULL;
    free(socket->in.data);
    free(socket);
}

/* sim_tcp_tick frees it once what it wrote is acked. */
static void close_stream(sim_socket *socket)
{
    socket->closed = true;
    socket->listener = NULL;
    if (socket->stream != NULL) {
        net_stream_finish(socket->stream, socket->end);
    }
}

void sim_socket_close(sim_socket *socket)
{
    for (size_t i = 0; socket->kind == SOCKET_LISTENER && i < socket->host->sockets.count; i++) {
        sim_socket *waiting_socket = socket->host->sockets.items[i];
        if (waiting_socket != NULL && waiting_socket->listener == socket) {
            close_stream(waiting_socket);
        }
    }
    close_stream(socket);
    if (socket->stream == NULL) {
        sim_socket_free(socket);
    }
}

static bool has_process(const sim_host *host)
{
    return host->state == SIM_HOST_RUNNING || host->state == SIM_HOST_PAUSED;
}

static int host_socket(int family, int type, int protocol)
{
    (void)protocol;
    if ((family != AF_INET && family != AF_NETLINK) || !has_process(sim_current_host())) {
        return failure(EAFNOSUPPORT);
    }
    sim_socket_kind kind = family == AF_NETLINK ? SOCKET_NETLINK : type == SOCK_DGRAM ? SOCKET_UDP : SOCKET_NEW_TCP;
    return sim_socket_new(sim_current_host(), kind)->fd;
}

static int host_socketpair(int fds[2])
{
    if (!has_process(sim_current_host())) {
        return failure(EMFILE);
    }
    sim_socket *first = sim_socket_new(sim_current_host(), SOCKET_PAIR);
    first->partner = sim_socket_new(first->host, SOCKET_PAIR);
    first->partner->partner = first;
    fds[0] = first->fd;
    fds[1] = first->partner->fd;
    return 0;
}

static int host_shutdown(int fd, int how)
{
    sim_socket *socket = use_socket(fd);
    TF_ASSERT(how == SHUT_WR);
    if (socket != NULL && socket->stream != NULL) {
        net_stream_finish(socket->stream, socket->end);
    } else if (socket != NULL && socket->partner != NULL) {
        socket->partner->in_ended = true;
    }
    return socket != NULL ? 0 : -1;
}

static int host_close(int fd)
{
    int error = errno;
    sim_socket *socket = use_socket(fd);
    if (socket == NULL) {
        return -1;
    }
    sim_socket_close(socket);
    errno = error;
    return 0;
}

/* -- addresses ----------------------------------------------------------------------------------------------------- */

sim_socket *sim_socket_at(const sim_host *host, sim_socket_kind kind, const tf_address *address)
{
    for (size_t i = 0; i < host->sockets.count; i++) {
        sim_socket *socket = host->sockets.items[i];
        if (socket != NULL && socket->kind == kind && socket->local.u.v4.sin_port == address->u.v4.sin_port &&
            (tf_address_is_any(&socket->local) || tf_address_same_host(&socket->local, address))) {
            return socket;
        }
    }
    return NULL;
}

static void choose_port(sim_socket *socket)
{
    sim_host *host = socket->host;
    tf_address local = socket->local;
    while (tf_address_port(&local) == 0 || sim_socket_at(host, SOCKET_UDP, &local) != NULL) {
        tf_address_set_port(&local, (uint16_t)(FIRST_PORT + host->ports_given++ % PORTS));
    }
    socket->local = local;
}

static int host_bind(int fd, const struct sockaddr *address, socklen_t len)
{
    sim_socket *socket = use_socket(fd);
    tf_address local;
    if (socket == NULL) {
        return -1;
    }
    if (socket->kind == SOCKET_NETLINK) {
        socket->is_subscribed = true;
        return 0;
    }
    if (tf_address_is_set(&socket->local) || tf_address_from_sockaddr(&local, address, len) != TF_OK) {
        return failure(EINVAL);
    }
    if (!tf_address_is_any(&local) && !sim_host_has_address(socket->host, &local)) {
        return failure(EADDRNOTAVAIL);
    }
    sim_socket_kind rival = socket->kind == SOCKET_UDP ? SOCKET_UDP : SOCKET_LISTENER;
    if (tf_address_port(&local) != 0 && sim_socket_at(socket->host, rival, &local) != NULL) {
        return failure(EADDRINUSE);
    }
    socket->local = local;
    if (tf_address_port(&local) == 0) {
        choose_port(socket);
    }
    return 0;
}

static int host_listen(int fd, int backlog)
{
    (void)backlog;
    sim_socket *socket = use_socket(fd);
    if (socket == NULL) {
        return -1;
    }
    socket->kind = SOCKET_LISTENER;
    return 0;
}

/* The connection that has waited longest. */
static sim_socket *next_incoming(const sim_socket *listener)
{
    sim_socket *next = NULL;
    for (size_t i = 0; i < listener->host->sockets.count; i++) {
        sim_socket *socket = listener->host->sockets.items[i];
        if (socket != NULL && socket->listener == listener && socket->kind == SOCKET_TCP &&
            (next == NULL || socket->step_at < next->step_at)) {
            next = socket;
        }
    }
    return next;
}

static int host_accept(int fd, tf_address *peer)
{
    const sim_socket *listener = use_socket(fd);
    sim_socket *socket = listener != NULL ? next_incoming(listener) : NULL;
    if (socket == NULL) {
        return failure(EAGAIN);
    }
    socket->listener = NULL;
    *peer = socket->remote;
    return socket->fd;
}

static int host_connect(int fd, const tf_address *address)
{
    sim_socket *socket = use_socket(fd);
    if (socket == NULL) {
        return -1;
    }
    const sim_interface *by = sim_route(socket->host, &socket->local, socket->device, address);
    if (by == NULL) {
        return failure(ENETUNREACH);
    }
    socket->local = by->address;
    socket->remote = *address;
    choose_port(socket);
    if (socket->kind == SOCKET_UDP) {
        return 0;
    }
    socket->kind = SOCKET_DIALLING;
    socket->wire = sim_wire_to(by, address, &socket->end);
    if (socket->wire != NULL) {
        socket->wire->stats.dials++;
    }
    return failure(EINPROGRESS);
}

static int host_getsockname(int fd, tf_address *out)
{
    const sim_socket *socket = use_socket(fd);
    *out = socket != NULL ? socket->local : (tf_address){.len = 0};
    return tf_address_is_set(out) ? 0 : -1;
}

static int host_getpeername(int fd, tf_address *out)
{
    const sim_socket *socket = use_socket(fd);
    *out = socket != NULL ? socket->remote : (tf_address){.len = 0};
    return tf_address_is_set(out) ? 0 : -1;
}

/* -- bytes --------------------------------------------------------------------------------------------------------- */

static size_t unread(const sim_socket *socket)
{
    return socket->in.to - socket->in.from;
}

void sim_socket_put(sim_socket *socket, tf_slice bytes)
{
    sim_buffer *in = &socket->in;
    if (in->to + bytes.len >= in->room) {
        size_t kept = unread(socket);
        in->room = (size_t)tf_time_max(in->room, 2 * (kept + bytes.len) + 1);
        in->data = net_must(realloc(in->data, in->room));
        memmove(in->data, in->data + in->from, kept);
        in->from = 0;
        in->to = kept;
    }
    memcpy(in->data + in->to, bytes.data, bytes.len);
    in->to += bytes.len;
    sim_host_touch(socket->host);
}

static size_t take(sim_socket *socket, void *out, size_t cap)
{
    size_t len = unread(socket) < cap ? unread(socket) : cap;
    memcpy(out, socket->in.data + socket->in.from, len);
    socket->in.from += len;
    if (unread(socket) == 0) {
        socket->in.from = socket->in.to = 0;
    }
    return len;
}

/* Not 0 if a write would fail at once. */
static size_t room_of(const sim_socket *socket)
{
    if (socket->stream != NULL) {
        return net_stream_room(socket->stream, socket->end);
    }
    if (socket->partner != NULL) {
        return (size_t)tf_excess(socket->send_buffer, unread(socket->partner));
    }
    return socket->kind >= SOCKET_TCP ? SIZE_MAX : 0;
}

static ssize_t send_connected(const sim_socket *socket, tf_slice packet)
{
    sim_interface *by = sim_route(socket->host, &socket->local, socket->device, &socket->remote);
    if (by == NULL) {
        return failure(ENETUNREACH);
    }
    sim_send_datagram(socket, by, &socket->remote, packet);
    return (ssize_t)packet.len;
}

static ssize_t host_send(int fd, const void *bytes, size_t len)
{
    sim_socket *socket = use_socket(fd);
    if (socket == NULL) {
        return -1;
    }
    if (socket->kind == SOCKET_UDP) {
        return send_connected(socket, tf_slice_of(bytes, len));
    }
    const tf_slice taken = tf_slice_of(bytes, len < room_of(socket) ? len : room_of(socket));
    if (socket->kind == SOCKET_NETLINK) {
        sim_answer_route(socket, taken);
    } else if (socket->stream == NULL && (socket->partner == NULL || socket->partner->in_ended)) {
        return failure(socket->error != 0 ? socket->error : EPIPE);
    } else if (taken.len == 0) {
        return len == 0 ? 0 : failure(EAGAIN);
    } else if (socket->stream != NULL) {
        net_stream_write(socket->stream, socket->end, taken);
    } else {
        sim_socket_put(socket->partner, taken);
    }
    return (ssize_t)taken.len;
}

static ssize_t host_recv(int fd, void *out, size_t cap)
{
    sim_socket *socket = use_socket(fd);
    if (socket == NULL) {
        return -1;
    }
    if (unread(socket) > 0 && socket->kind == SOCKET_UDP) {
        sim_datagram head;
        (void)take(socket, &head, sizeof(head));
        TF_ASSERT(head.len <= cap);
        return (ssize_t)take(socket, out, head.len);
    }
    if (unread(socket) > 0) {
        return (ssize_t)take(socket, out, cap);
    }
    return socket->in_ended ? 0 : failure(socket->error != 0 ? socket->error : EAGAIN);
}

int sim_socket_ready(const sim_host *host, int fd, int wanted)
{
    const sim_socket *socket = find_socket(host, fd);
    if (socket == NULL) {
        return 0;
    }
    bool readable = socket->in.to > socket->in.from || socket->in_ended || socket->error != 0 ||
                    (socket->kind == SOCKET_LISTENER && next_incoming(socket) != NULL);
    return (readable ? wanted & EV_READ : 0) | ((wanted & EV_WRITE) != 0 && room_of(socket) > 0 ? EV_WRITE : 0);
}

static bool host_has_input(int fd)
{
    return sim_socket_ready(sim_current_host(), fd, EV_READ) != 0;
}

static int host_unacked(int fd)
{
    const sim_socket *socket = use_socket(fd);
    if (socket == NULL || socket->stream == NULL) {
        return socket != NULL && socket->partner != NULL ? (int)unread(socket->partner) : -1;
    }
    const sim_tcp_info *info = socket->stream->tcp != NULL ? sim_tcp_get_info(socket->stream->tcp, socket->end) : NULL;
    return (int)(info != NULL ? info->written - info->acked : socket->stream->ways[socket->end].unconfirmed);
}

/* -- datagrams ----------------------------------------------------------------------------------------------------- */

void sim_socket_put_datagram(const sim_interface *by, uint16_t port, const tf_address *from, tf_slice packet)
{
    tf_address to = by->address;
    tf_address_set_port(&to, port);
    sim_socket *socket = sim_socket_at(by->host, SOCKET_UDP, &to);
    if (socket != NULL && (socket->device == 0 || socket->device == by->index) && unread(socket) < DEFAULT_BUFFER) {
        const sim_datagram head = {from->u.v4, {(int)by->index, to.u.v4.sin_addr, to.u.v4.sin_addr}, packet.len};
        sim_socket_put(socket, tf_slice_of(&head, sizeof(head)));
        sim_socket_put(socket, packet);
    }
}

/* The only control message is IP_PKTINFO, because there is no UDP_SEGMENT. */
static int host_sendmmsg(int fd, struct mmsghdr *messages, unsigned count)
{
    const sim_socket *socket = use_socket(fd);
    for (unsigned i = 0; socket != NULL && i < count; i++) {
        const struct msghdr *message = &messages[i].msg_hdr;
        tf_address from = socket->local;
        tf_address to;
        TF_ASSERT(tf_address_from_sockaddr(&to, message->msg_name, message->msg_namelen) == TF_OK);
        if (message->msg_controllen > 0) {
            struct in_pktinfo info;
            memcpy(&info, (const uint8_t *)message->msg_control + CMSG_LEN(0), sizeof(info));
            from.u.v4.sin_addr = info.ipi_spec_dst;
        }
        sim_interface *by = sim_route(socket->host, &from, socket->device, &to);
        if (by == NULL) {
            return i > 0 ? (int)i : failure(ENETUNREACH);
        }
        sim_send_datagram(socket, by, &to, tf_slice_of(message->msg_iov->iov_base, message->msg_iov->iov_len));
    }
    return socket != NULL ? (int)count : -1;
}

static void take_datagram(sim_socket *socket, struct mmsghdr *out)
{
    struct msghdr *message = &out->msg_hdr;
    const struct cmsghdr control = {
        .cmsg_len = CMSG_LEN(sizeof(struct in_pktinfo)), .cmsg_level = IPPROTO_IP, .cmsg_type = IP_PKTINFO};
    sim_datagram head;
    (void)take(socket, &head, sizeof(head));
    TF_ASSERT(head.len <= message->msg_iov->iov_len);
    out->msg_len = (unsigned)take(socket, message->msg_iov->iov_base, head.len);
    memcpy(message->msg_name, &head.from, sizeof(head.from));
    message->msg_namelen = sizeof(head.from);
    memcpy(message->msg_control, &control, sizeof(control));
    memcpy((uint8_t *)message->msg_control + CMSG_LEN(0), &head.to, sizeof(head.to));
    message->msg_controllen = CMSG_SPACE(sizeof(head.to));
}

static int host_recvmmsg(int fd, struct mmsghdr *messages, unsigned count)
{
    sim_socket *socket = use_socket(fd);
    unsigned got = 0;
    for (; socket != NULL && got < count && unread(socket) > 0; got++) {
        const struct iovec *part = messages[got].msg_hdr.msg_iov;
        if (socket->kind == SOCKET_UDP) {
            take_datagram(socket, &messages[got]);
        } else {
            messages[got].msg_len = (unsigned)take(socket, part->iov_base, part->iov_len);
        }
    }
    return got > 0 ? (int)got : failure(EAGAIN);
}

/* -- options ------------------------------------------------------------------------------------------------------- */

static int host_setsockopt(int fd, int level, int option, const void *value, socklen_t len)
{
    sim_socket *socket = use_socket(fd);
    if (socket == NULL) {
        return -1;
    }
    if (level == SOL_SOCKET && option == SO_BINDTODEVICE) {
        char name[IFNAMSIZ] = "";
        memcpy(name, value, len < IFNAMSIZ ? len : IFNAMSIZ - 1);
        socket->device = tf_os->if_nametoindex(name);
        return socket->device != 0 ? 0 : failure(ENODEV);
    }
    int number = *(const int *)value;
    if (level == SOL_SOCKET && option == SO_SNDBUF) {
        socket->send_buffer = 2 * (size_t)number;
    } else if (level == IPPROTO_IP && option == IP_TTL) {
        socket->hops = number > 0 ? number : 0;
    } else if (level == IPPROTO_TCP && option == TCP_USER_TIMEOUT) {
        socket->user_timeout = (tf_time)number * TF_MS;
    }
    return 0;
}

static int host_getsockopt(int fd, int level, int option, void *value, socklen_t *len)
{
    const sim_socket *socket = use_socket(fd);
    if (socket == NULL) {
        return -1;
    }
    memset(value, 0, *len);
    if (level == SOL_SOCKET && option == SO_ERROR) {
        *(int *)value = socket->error;
    } else if (level == SOL_SOCKET && option == SO_BINDTODEVICE) {
        (void)tf_os->if_indextoname(socket->device, value);
    } else if (level == IPPROTO_TCP && option == TCP_INFO && socket->stream != NULL) {
        const net_stream *s = socket->stream;
        tf_time rtt = s->tcp != NULL ? sim_tcp_get_info(s->tcp, socket->end)->srtt : s->rtt;
        ((struct tcp_info *)value)->tcpi_rtt = (uint32_t)rtt;
        ((struct tcp_info *)value)->tcpi_state = socket->in_ended ? TCP_CLOSE_WAIT : TCP_ESTABLISHED;
    } else {
        return failure(ENOPROTOOPT);
    }
    return 0;
}

static int host_set_nonblocking(int fd)
{
    return use_socket(fd) != NULL ? 0 : -1;
}

static uint64_t host_descriptor_limit(void)
{
    return UINT64_MAX;
}

void sim_socket_install(tf_system *system)
{
    system->socket = host_socket;
    system->socketpair = host_socketpair;
    system->bind = host_bind;
    system->listen = host_listen;
    system->accept = host_accept;
    system->connect = host_connect;
    system->shutdown = host_shutdown;
    system->close = host_close;
    system->send = host_send;
    system->recv = host_recv;
    system->sendmmsg = host_sendmmsg;
    system->recvmmsg = host_recvmmsg;
    system->setsockopt = host_setsockopt;
    system->getsockopt = host_getsockopt;
    system->getsockname = host_getsockname;
    system->getpeername = host_getpeername;
    system->set_nonblocking = host_set_nonblocking;
    system->unacked = host_unacked;
    system->has_input = host_has_input;
    system->descriptor_limit = host_descriptor_limit;
}
