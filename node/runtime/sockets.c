/* The node's UDP sockets. A packet finds its leg by its connection id, so any socket can serve any leg. */
#include "node/runtime/node_internal.h"

typedef struct tf_socket {
    struct tf_socket *next;
    tf_node *node;
    tf_datagram *datagram;
    bool released; /* it lasts only while a direct route uses it */
} tf_socket;

static void on_packet(void *ctx, const tf_datagram_path *from, tf_slice packet)
{
    const tf_socket *socket = ctx;
    if (!tf_direct_take_probe(socket->node, socket->datagram, from, packet)) {
        tf_connection_packet(socket->node, socket->datagram, from, packet);
    }
}

static void on_batch(void *ctx)
{
    (void)ctx; /* the turn of the loop ends in tf_node_settle */
}

static void on_writable(void *ctx)
{
    const tf_socket *socket = ctx;
    for (tf_leg *leg = NULL; (leg = tf_leg_next(socket->node, leg)) != NULL;) {
        if (leg->socket == socket->datagram) {
            tf_hub_touch(socket->node->rpc, leg->connection->conn);
        }
    }
}

static void on_unsent(void *ctx, const tf_address *to, int system_error, size_t len)
{
    const tf_socket *socket = ctx;
    tf_connection_unsent(socket->node, socket->datagram, to, system_error, len);
}

tf_err tf_sockets_open(tf_node *node, int fd, tf_datagram **out)
{
    static const tf_datagram_ops ops = {on_packet, on_batch, on_writable, on_unsent};
    tf_socket *socket = tf_alloc(node->mem, sizeof(*socket));
    if (socket == NULL) {
        (void)tf_os->close(fd);
        return TF_ERR_NOMEM;
    }
    tf_err err = tf_datagram_open(out, fd, &(tf_datagram_config){node->base, node->mem, &ops, socket});
    if (err != TF_OK) {
        tf_free(node->mem, socket, sizeof(*socket));
        return err;
    }
    *socket = (tf_socket){.next = node->sockets, .node = node, .datagram = *out};
    node->sockets = socket;
    return TF_OK;
}

void tf_sockets_release(tf_node *node, const tf_datagram *datagram)
{
    for (tf_socket **at = &node->sockets; *at != NULL;) {
        tf_socket *socket = *at;
        socket->released = socket->released || socket->datagram == datagram;
        if (socket->released && tf_connection_forget_socket(node, socket->datagram)) {
            *at = socket->next;
            tf_datagram_free(socket->datagram);
            tf_free(node->mem, socket, sizeof(*socket));
        } else {
            at = &socket->next;
        }
    }
}

void tf_sockets_flush(tf_node *node)
{
    for (const tf_socket *socket = node->sockets; socket != NULL; socket = socket->next) {
        (void)tf_datagram_flush(socket->datagram);
    }
}
