/* The calling side of UDP forwarding: a local port with one flow for each source address. */
#include <errno.h>
#include <stdlib.h>

#include <event2/event.h>

#include "node/tunnel/udp.h"
#include "paths/listener.h"
#include "paths/system.h"

#define RETRY_DELAY (1 * TF_SECOND) /* after the service has failed a flow */
#define EVICT_AGE (5 * TF_SECOND)   /* at the limit, a new source replaces one that was silent this long */

/* The sender of a datagram, and the packet info that makes replies leave from the address it was sent to. */
typedef struct return_path {
    alignas(struct cmsghdr) uint8_t control[CMSG_SPACE(sizeof(struct in6_pktinfo))];
    socklen_t control_len;
    tf_address address;
} return_path;

typedef struct source {
    tf_time used_at;
    tf_time opened_at;
    bool has_worked; /* its present flow */
    tf_list_node in_port;
    tf_udp_port *port;
    tf_pipe *flow; /* NULL: it failed at used_at */
    return_path path;
} source;

struct tf_udp_port {
    tf_udp_port_config config;
    tf_time quiet_until;
    tf_list sources; /* least recently used first */
    size_t count;
    struct event *readable;
    int fd;
};

static void report(tf_udp_port *port, tf_slice code, tf_slice text)
{
    if (tf_edge_now() >= port->quiet_until) {
        port->quiet_until = tf_edge_now() + TF_SECOND;
        port->config.failed(port->config.user, &(tf_pipe_info){.code = code, .text = text});
    }
}

static void source_free(source *s)
{
    tf_pipe_free(s->flow);
    tf_list_remove(&s->in_port);
    s->port->count--;
    free(s);
}

static void touch(source *s)
{
    s->used_at = tf_edge_now();
    tf_list_remove(&s->in_port);
    tf_list_append(&s->port->sources, &s->in_port);
}

static struct msghdr message_of(return_path *path, struct iovec *bytes)
{
    return (struct msghdr){.msg_name = &path->address.u,
                           .msg_namelen = path->address.len,
                           .msg_iov = bytes,
                           .msg_iovlen = 1,
                           .msg_control = path->control,
                           .msg_controllen = path->control_len};
}

static void note_working(source *s)
{
    if (!s->has_worked) {
        s->has_worked = true;
        s->port->config.worked(s->port->config.user);
    }
}

static void on_ready(void *user, tf_pipe *flow)
{
    source *s = user;
    for (tf_slice bytes; tf_flow_receive(flow, &bytes);) {
        struct iovec piece = {(void *)(uintptr_t)bytes.data, bytes.len};
        struct mmsghdr message = {.msg_hdr = message_of(&s->path, &piece)};
        (void)tf_os->sendmmsg(s->port->fd, &message, 1);
        note_working(s);
    }
    touch(s);
    tf_pipe_info info = tf_pipe_get_info(flow);
    if (info.state != TF_PIPE_FAILED) {
        return;
    }
    bool idle = tf_slice_eq(info.code, tf_slice_str("idle"));
    if (!idle) {
        report(s->port, info.code, info.text);
    }
    if (idle || tf_slice_eq(info.code, tf_slice_str("disconnected"))) {
        source_free(s);
    } else {
        tf_pipe_free(flow);
        s->flow = NULL;
    }
}

/* NULL: there is no room for another source. */
static source *find_or_add(tf_udp_port *port, const tf_address *address)
{
    source *s = NULL;
    for (tf_list_node *node = port->sources.head.prev; node != &port->sources.head; node = node->prev) {
        s = TF_CONTAINER(node, source, in_port);
        if (tf_address_eq(&s->path.address, address)) {
            return s;
        }
    }
    if (port->count < port->config.max_flows) {
        s = calloc(1, sizeof(*s));
        port->count += s != NULL ? 1 : 0;
        return s;
    }
    if (s == NULL || tf_edge_now() - s->used_at < EVICT_AGE) {
        return NULL;
    }
    tf_pipe_free(s->flow);
    s->flow = NULL;
    return s;
}

static tf_err forward(tf_udp_port *port, const return_path *from, tf_slice bytes)
{
    const tf_udp_port_config *config = &port->config;
    source *s = find_or_add(port, &from->address);
    if (s == NULL) {
        return TF_ERR_LIMIT_ITEMS;
    }
    if (s->port != NULL && s->flow == NULL && tf_edge_now() - s->used_at < RETRY_DELAY) {
        return TF_OK;
    }
    s->port = port;
    s->path = *from;
    touch(s);
    tf_err err = TF_OK;
    if (s->flow == NULL) {
        s->opened_at = s->used_at;
        s->has_worked = false;
        err = tf_peer_open_flow(config->peer, config->service, config->idle, &(tf_pipe_handler){on_ready, s}, &s->flow);
    } else if (s->used_at - s->opened_at > RETRY_DELAY && tf_pipe_get_info(s->flow).state == TF_PIPE_OPEN) {
        note_working(s);
    }
    return err == TF_OK ? tf_flow_send(s->flow, bytes) : err;
}

static void on_readable(evutil_socket_t fd, short what, void *ctx)
{
    (void)what;
    uint8_t bytes[TF_FLOW_DATAGRAM_MAX];
    struct iovec piece = {bytes, sizeof(bytes)};
    for (size_t i = 0; i < TF_UDP_TURN; i++) {
        return_path from = {.control_len = sizeof(from.control), .address.len = sizeof(from.address.u)};
        struct mmsghdr message = {.msg_hdr = message_of(&from, &piece)};
        if (tf_os->recvmmsg(fd, &message, 1) != 1) {
            return;
        }
        from.address.len = message.msg_hdr.msg_namelen;
        from.control_len = (socklen_t)message.msg_hdr.msg_controllen;
        size_t interface = from.address.u.any.sa_family == AF_INET ? offsetof(struct in_pktinfo, ipi_ifindex)
                                                                   : offsetof(struct in6_pktinfo, ipi6_ifindex);
        memset(from.control + CMSG_LEN(0) + interface, 0, sizeof(int)); /* the routing table chooses it */
        tf_err err = forward(ctx, &from, tf_slice_of(bytes, message.msg_len));
        if (err != TF_OK && err != TF_ERR_CLOSED) {
            report(ctx, tf_slice_str("datagram dropped"),
                   tf_slice_str(err == TF_ERR_LIMIT_ITEMS ? "too many flows are open" : tf_err_text(err)));
        }
    }
}

static bool start(tf_udp_port *port, tf_address *address)
{
    bool v4 = address->u.any.sa_family == AF_INET;
    int level = v4 ? IPPROTO_IP : IPPROTO_IPV6;
    port->fd = tf_listen_udp(address);
    if (port->fd < 0 || tf_os->getsockname(port->fd, address) != 0 ||
        tf_os->setsockopt(port->fd, level, v4 ? IP_PKTINFO : IPV6_RECVPKTINFO, &(int){1}, sizeof(int)) != 0) {
        return false;
    }
    tf_udp_enlarge_buffers(port->fd);
    port->readable = event_new(port->config.base, port->fd, EV_READ | EV_PERSIST, on_readable, port);
    return port->readable != NULL && tf_os->event_add(port->readable, TF_NEVER) == 0;
}

tf_udp_port *tf_udp_port_new(const tf_udp_port_config *config, tf_address *address)
{
    tf_udp_port *port = malloc(sizeof(*port));
    if (port == NULL) {
        return NULL;
    }
    *port = (tf_udp_port){.config = *config};
    tf_list_init(&port->sources);
    if (start(port, address)) {
        return port;
    }
    int error = errno;
    tf_udp_port_free(port);
    errno = error;
    return NULL;
}

void tf_udp_port_free(tf_udp_port *port)
{
    if (port == NULL) {
        return;
    }
    for (tf_list_node *node = port->sources.head.next, *next; node != &port->sources.head; node = next) {
        next = node->next;
        source_free(TF_CONTAINER(node, source, in_port));
    }
    tf_event_free(port->readable);
    if (port->fd >= 0) {
        (void)tf_os->close(port->fd);
    }
    free(port);
}
