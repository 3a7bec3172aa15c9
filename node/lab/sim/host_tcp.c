/* The TCP of a virtual host: its handshake, its timeout, and the resets of a stream that has broken. */
#include <errno.h>

#include "node/lab/sim/host_internal.h"

#define RETRY (1 * TF_SECOND)
#define DEFAULT_TIMEOUT (900 * TF_SECOND)
#define PORTAL_REPLY "HTTP/1.1 302 Found\r\nLocation: http://portal.invalid/\r\n\r\n"

static const sim_interface *far_end(const sim_socket *socket)
{
    return socket->wire->ends[1 - socket->end];
}

static tf_time delay_from(const sim_socket *socket, unsigned end)
{
    return net_pipe_of(socket->wire->net, end)->delay;
}

static bool is_captive(const sim_socket *socket)
{
    return socket->wire->portal && socket->end == 0;
}

/* Whether a packet gets from one end of the socket's wire to the other. */
static bool passes(const sim_socket *socket, unsigned end)
{
    const sim_wire *wire = socket->wire;
    const net_pipe *pipe = net_pipe_of(wire->net, end);
    return wire->ends[0]->index != 0 && wire->ends[1]->index != 0 && !pipe->hole &&
           (pipe->loss == 0 || !net_happens(wire->net, pipe->loss, pipe->of));
}

static bool is_answered(const sim_socket *socket)
{
    bool is_there = is_captive(socket) || (!socket->wire->portal && far_end(socket)->host->state != SIM_HOST_OFF);
    return is_there && passes(socket, 1 - socket->end);
}

void sim_tcp_release(sim_socket *socket)
{
    net_stream *stream = socket->stream;
    socket->stream = NULL;
    if (stream != NULL) {
        stream->owners[socket->end] = NULL;
        if (stream->owners[1 - socket->end] == NULL) {
            net_stream_free(stream);
        }
    }
}

static void fail(sim_socket *socket, int error)
{
    if (socket->stream != NULL) {
        net_stream_break(socket->stream);
    }
    sim_tcp_release(socket);
    socket->kind = SOCKET_TCP;
    socket->error = error;
}

/* -- the handshake ------------------------------------------------------------------------------------------------- */

void sim_host_set_syn_backoff(sim_host *host, bool on)
{
    host->has_syn_backoff = on;
}

static sim_socket *find_listener(const sim_socket *dialler)
{
    return sim_socket_at(far_end(dialler)->host, SOCKET_LISTENER, &dialler->remote);
}

static void establish(sim_socket *socket, tf_time now)
{
    sim_wire *wire = socket->wire;
    sim_socket *listener = find_listener(socket);
    socket->kind = SOCKET_TCP;
    socket->stream = net_stream_new(wire->net, ++wire->stats.streams);
    socket->stream->owners[socket->end] = socket;
    socket->stream->rtt = now - socket->syn_at;
    if (is_captive(socket)) {
        return;
    }
    if (listener == NULL) {
        net_stream_break(socket->stream);
        return;
    }
    sim_socket *other = sim_socket_new(listener->host, SOCKET_INCOMING);
    other->listener = listener;
    other->local = socket->remote;
    other->remote = sim_interface_address(wire->ends[socket->end], tf_address_port(&socket->local));
    other->wire = wire;
    other->end = 1 - socket->end;
    other->stream = socket->stream;
    other->stream->owners[other->end] = other;
    other->step_at = now + delay_from(socket, socket->end);
    sim_host_touch(other->host);
}

static void take_step(sim_socket *socket, tf_time now)
{
    if (socket->kind == SOCKET_DIALLING) {
        bool sent = socket->wire != NULL && passes(socket, socket->end);
        socket->syn_at = now;
        socket->syn_timeout = socket->host->has_syn_backoff ? tf_time_max(2 * socket->syn_timeout, RETRY) : RETRY;
        socket->kind = sent ? SOCKET_SYN_SENT : SOCKET_DIALLING;
        socket->step_at = now + (sent ? delay_from(socket, socket->end) : socket->syn_timeout);
    } else if (socket->kind == SOCKET_SYN_SENT) {
        bool answered = far_end(socket)->nat == SIM_NAT_NONE && is_answered(socket);
        socket->refused = socket->wire->closed || (!is_captive(socket) && find_listener(socket) == NULL);
        socket->kind = answered ? SOCKET_SYN_ANSWERED : SOCKET_DIALLING;
        socket->step_at = answered ? now + delay_from(socket, 1 - socket->end)
                                   : now + tf_excess(socket->syn_timeout, delay_from(socket, socket->end));
    } else if (socket->kind == SOCKET_INCOMING) {
        socket->kind = SOCKET_TCP;
    } else if (socket->refused) {
        fail(socket, ECONNREFUSED);
    } else {
        establish(socket, now);
    }
}

/* -- an established stream ----------------------------------------------------------------------------------------- */

/* What is sent on a broken stream is answered by a reset, if anybody gets it. */
static tf_time watch_stream(sim_socket *socket, tf_time now)
{
    tf_time stuck = net_stream_stuck_since(socket->stream, socket->end);
    if (stuck == TF_NEVER) {
        return TF_NEVER;
    }
    tf_time timeout_at = stuck + (socket->user_timeout != 0 ? socket->user_timeout : DEFAULT_TIMEOUT);
    tf_time reset_at = TF_NEVER;
    if (socket->stream->broken) {
        reset_at = tf_time_max(socket->step_at, stuck + delay_from(socket, 0) + delay_from(socket, 1));
    }
    if (reset_at <= now && passes(socket, socket->end) && is_answered(socket)) {
        fail(socket, ECONNRESET);
    } else if (timeout_at <= now) {
        fail(socket, ETIMEDOUT);
    } else if (reset_at <= now) {
        reset_at = socket->step_at = now + RETRY;
    }
    return socket->stream != NULL ? tf_time_min(reset_at, timeout_at) : TF_NEVER;
}

tf_time sim_tcp_tick(sim_socket *socket)
{
    tf_time now = sim_world_now(socket->host->world);
    while (socket->kind >= SOCKET_DIALLING && socket->kind <= SOCKET_INCOMING) {
        if (socket->step_at > now) {
            return socket->step_at;
        }
        take_step(socket, now);
    }
    tf_time at = socket->stream != NULL ? watch_stream(socket, now) : TF_NEVER;
    if (socket->closed && at == TF_NEVER) {
        sim_socket_free(socket);
    }
    return at;
}

void sim_tcp_deliver(const sim_wire *wire, const net_event *event)
{
    net_stream *stream = net_stream_find(wire->net, event->generation);
    sim_socket *socket = stream != NULL ? stream->owners[event->end] : NULL;
    if (socket == NULL) {
        const tf_slice reply = tf_slice_str(PORTAL_REPLY);
        if (stream != NULL && net_stream_room(stream, event->end) >= reply.len) { /* a closed socket has no room */
            net_stream_write(stream, event->end, reply);
            net_stream_finish(stream, event->end);
        }
        return;
    }
    if (event->type == NET_BYTES && !socket->closed) {
        sim_socket_put(socket, tf_slice_of(event->data, event->len));
    } else if (event->type == NET_BROKEN && event->is_orderly) {
        socket->in_ended = true;
    } else if (event->type == NET_BROKEN) {
        fail(socket, ECONNRESET);
    }
    sim_host_touch(socket->host);
}
