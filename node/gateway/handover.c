/* A WebSocket whose socket another front end has adopted. It stays here as the socket's framing, so that front end sees
 * a plain byte stream, and the listener's limit and origins still apply. */
#include "node/gateway/internal.h"

#define MESSAGE_MAX ((size_t)64 << 10) /* of the output; control frames go between messages */
#define CONTROL_MAX ((size_t)64 << 10) /* pongs are dropped beyond this, if the client does not read */
#define CLOSE_NORMAL 1000

typedef struct handover {
    tf_socket_framing framing; /* first */
    tf_list_node in_gateway;
    tf_gateway *gateway;
    tf_ws *ws;
    struct evbuffer *control; /* whole frames that wait for the end of the current message */
    char *origin;             /* NULL: no such header */
} handover;

static handover *handover_of(const tf_socket *socket)
{
    return (handover *)socket->framing;
}

static void wrap(tf_socket *socket)
{
    handover *h = handover_of(socket);
    size_t len = evbuffer_get_length(socket->out);
    size_t framed = len == 0 ? 0 : tf_ws_wrap(socket->out, len < MESSAGE_MAX ? len : MESSAGE_MAX);
    h->framing.ready = framed + evbuffer_get_length(h->control);
    if ((len > 0 && framed == 0) || evbuffer_prepend_buffer(socket->out, h->control) != 0) {
        h->framing.ready = 0;
        socket->input_ended = true;
        socket->output_ended = true;
    }
}

static size_t unwrap(tf_socket *socket, uint8_t *bytes, size_t len)
{
    handover *h = handover_of(socket);
    if (evbuffer_get_length(h->control) > CONTROL_MAX) {
        (void)evbuffer_drain(h->control, evbuffer_get_length(h->control));
    }
    len = tf_ws_unwrap(h->ws, bytes, len);
    socket->input_ended |= tf_ws_has_ended(h->ws);
    if (evbuffer_get_length(socket->out) == 0) {
        wrap(socket); /* so that pongs count as output */
    }
    return len;
}

static void finish(tf_socket *socket)
{
    handover *h = handover_of(socket);
    tf_ws_close(h->ws, tf_ws_has_ended(h->ws) ? 0 : CLOSE_NORMAL, "");
}

static const char *bar(const tf_socket *socket)
{
    const handover *h = handover_of(socket);
    return tf_gw_origin_is_allowed(h->gateway, h->origin) ? NULL : TF_GW_FOREIGN_ORIGIN;
}

static void handover_free(tf_socket_framing *framing)
{
    handover *h = (handover *)framing;
    if (tf_list_has(&h->in_gateway)) {
        tf_list_remove(&h->in_gateway);
        h->gateway->websocket_count--;
    }
    tf_ws_free(h->ws);
    if (h->control != NULL) {
        evbuffer_free(h->control);
    }
    free(h->origin);
    free(h);
}

bool tf_gw_handover(tf_gw_conn *conn, const tf_front *front, uint8_t *early, size_t len)
{
    handover *h = malloc(sizeof(*h));
    if (h == NULL) {
        return false;
    }
    *h = (handover){.framing = {.wrap = wrap, .unwrap = unwrap, .finish = finish, .free = handover_free},
                    .gateway = conn->gateway,
                    .control = evbuffer_new()};
    h->ws = h->control == NULL ? NULL : tf_ws_new(h->control);
    if (h->ws == NULL) {
        handover_free(&h->framing);
        return false;
    }
    h->origin = conn->origin;
    conn->origin = NULL;
    tf_list_append(&conn->gateway->handovers, &h->in_gateway);
    conn->gateway->websocket_count++;
    h->framing.ready = evbuffer_get_length(conn->socket.out); /* the HTTP response */
    conn->socket.framing = &h->framing;
    conn->is_handed_over = true;
    const bool is_on_loopback =
        tf_listeners_took_on_loopback(&conn->gateway->listeners, event_get_fd(conn->socket.readable));
    front->kind->adopt(front->state, &(tf_front_client){.socket = &conn->socket,
                                                        .address = &conn->address,
                                                        .is_on_loopback = is_on_loopback,
                                                        .input = tf_slice_of(early, unwrap(&conn->socket, early, len)),
                                                        .bar = bar});
    return true;
}

void tf_gw_handovers_release(tf_gateway *gateway)
{
    while (!tf_list_is_empty(&gateway->handovers)) {
        tf_list_remove(gateway->handovers.head.next);
    }
}
