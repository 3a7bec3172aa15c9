/* The serving side of UDP forwarding: one flow and its connected socket. */
#include <errno.h>
#include <stdlib.h>

#include <event2/event.h>

#include "node/tunnel/udp.h"
#include "paths/datagram.h"
#include "paths/system.h"

typedef struct udp_bridge {
    tf_list_node in_list;
    tf_pipe *flow;
    struct event *readable;
    int fd;
} udp_bridge;

void tf_udp_prefer_ipv4(tf_address *addresses, size_t count)
{
    for (size_t i = 1; i < count && addresses[0].u.any.sa_family != AF_INET; i++) {
        if (addresses[i].u.any.sa_family == AF_INET) {
            tf_address first = addresses[0];
            addresses[0] = addresses[i];
            addresses[i] = first;
        }
    }
}

void tf_udp_enlarge_buffers(int fd)
{
    (void)tf_os->setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &(int){TF_DATAGRAM_SOCKET_BUFFER}, sizeof(int));
    (void)tf_os->setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &(int){TF_DATAGRAM_SOCKET_BUFFER}, sizeof(int));
}

static void bridge_free(udp_bridge *b)
{
    tf_event_free(b->readable);
    (void)tf_os->close(b->fd);
    tf_pipe_free(b->flow);
    tf_list_remove(&b->in_list);
    free(b);
}

static void on_ready(void *user, tf_pipe *flow)
{
    udp_bridge *b = user;
    for (tf_slice bytes; tf_flow_receive(flow, &bytes);) {
        if (tf_os->send(b->fd, bytes.data, bytes.len) < 0 && errno != EAGAIN) {
            (void)tf_os->send(b->fd, bytes.data, bytes.len); /* the error may be an ICMP reply to an earlier datagram */
        }
    }
    tf_pipe_info info = tf_pipe_get_info(flow);
    if (info.state != TF_PIPE_OPEN || info.input_ended) {
        bridge_free(b);
    }
}

static void on_readable(evutil_socket_t fd, short what, void *ctx)
{
    (void)what;
    const udp_bridge *b = ctx;
    uint8_t bytes[TF_FLOW_DATAGRAM_MAX];
    for (size_t i = 0; i < TF_UDP_TURN; i++) {
        ssize_t len = tf_os->recv(fd, bytes, sizeof(bytes));
        if (len < 0 || tf_flow_send(b->flow, tf_slice_of(bytes, (size_t)len)) != TF_OK) {
            return;
        }
    }
}

void tf_udp_bridge_start(tf_list *bridges, struct event_base *base, tf_pipe *flow, int fd)
{
    udp_bridge *b = malloc(sizeof(*b));
    if (b == NULL) {
        (void)tf_os->close(fd);
        tf_pipe_free(flow);
        return;
    }
    *b = (udp_bridge){.flow = flow, .readable = event_new(base, fd, EV_READ | EV_PERSIST, on_readable, b), .fd = fd};
    if (b->readable == NULL || tf_os->event_add(b->readable, TF_NEVER) != 0) {
        bridge_free(b);
        return;
    }
    tf_udp_enlarge_buffers(fd);
    tf_list_append(bridges, &b->in_list);
    tf_pipe_set_handler(flow, &(tf_pipe_handler){on_ready, b});
    on_ready(b, flow);
}

void tf_udp_bridges_clear(tf_list *bridges)
{
    for (tf_list_node *node = bridges->head.next, *next; node != &bridges->head; node = next) {
        next = node->next;
        bridge_free(TF_CONTAINER(node, udp_bridge, in_list));
    }
}
