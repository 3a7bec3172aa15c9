/* The end of a circuit: a socket pair in front of its pipe, so that TLS runs over it as over any stream. */
#include <errno.h>
#include <stdio.h>

#include <event2/event_struct.h>

#include "node/runtime/peer_internal.h"

typedef struct circuit_end {
    tf_list_node in_ends;
    tf_node *node;
    tf_pipe *pipe;
    tf_circuit_answer *answer; /* NULL: accepted, or its peer was freed */
    uint64_t number;           /* 0: dialled */
    uint64_t session;          /* that it carries; 0: not known yet */
    tf_pipe_uplink reported;   /* by the other end, when that session was last woken */
    struct event readable;
    struct event later;
    int fd;
    int stream_fd;
    bool has_input; /* so its relays were copied to the answer, which a later circuit may reuse */
} circuit_end;

/* A socket's number may have been reused by a newer circuit, while the older one delivers its last bytes. */
static circuit_end *find_end(const tf_node *node, int stream_fd)
{
    uint64_t found = 0;
    return tf_map_get(&node->mesh.ends_by_socket, (uint64_t)stream_fd, &found) ? (circuit_end *)(uintptr_t)found : NULL;
}

tf_pipe *tf_circuit_end_of(const tf_leg *leg)
{
    const tf_connection *c = leg->connection;
    circuit_end *end =
        leg->via != NULL && leg->stream != NULL ? find_end(c->node, tf_stream_socket(leg->stream)) : NULL;
    if (end == NULL) {
        return NULL;
    }
    end->session = c->session;
    return end->pipe;
}

static void end_free(circuit_end *end)
{
    if (find_end(end->node, end->stream_fd) == end) {
        (void)tf_map_remove(&end->node->mesh.ends_by_socket, (uint64_t)end->stream_fd);
    }
    tf_os->event_del(&end->readable);
    tf_os->event_del(&end->later);
    /* Unread bytes would turn the close into a reset. */
    while (tf_os->recv(end->fd, end->node->scratch, sizeof(end->node->scratch)) > 0) {
    }
    (void)tf_os->close(end->fd);
    if (tf_pipe_get_info(end->pipe).room == TF_PIPE_BUFFER) { /* otherwise abort, rather than wait for credit */
        tf_pipe_end(end->pipe);
    }
    tf_pipe_free(end->pipe);
    tf_list_remove(&end->in_ends);
    tf_free(end->node->mem, end, sizeof(*end));
}

static void pass_input(const circuit_end *end)
{
    for (tf_slice bytes; (bytes = tf_pipe_peek(end->pipe)).len > 0;) {
        ssize_t sent = tf_os->send(end->fd, bytes.data, bytes.len);
        if (sent < 0 && errno == EAGAIN) {
            return;
        }
        tf_pipe_consume(end->pipe, sent < 0 ? bytes.len : (size_t)sent);
    }
}

/* False: the stream has closed its socket. */
static bool pass_output(const circuit_end *end)
{
    uint8_t bytes[TF_PIPE_BUFFER];
    size_t written = 0;
    size_t room = tf_pipe_get_info(end->pipe).room;
    if (room == 0) {
        return tf_os->send(end->fd, "", 0) == 0 || errno == EAGAIN;
    }
    ssize_t got = tf_os->recv(end->fd, bytes, room);
    if (got <= 0) {
        return got < 0 && errno == EAGAIN;
    }
    return tf_pipe_write(end->pipe, tf_slice_of(bytes, (size_t)got), &written) == TF_OK && written == (size_t)got;
}

static void keep_answer(tf_circuit_answer *answer, const tf_pipe_info *info)
{
    tf_slice text = info->text.len > 0 ? info->text : info->code;
    answer->fresh = true;
    answer->refused = tf_slice_eq(info->code, tf_slice_str("forbidden"));
    (void)snprintf(answer->text, sizeof(answer->text), "%.*s", (int)text.len, (const char *)text.data);
    for (char *at = answer->text; *at != '\0'; at++) {
        *at = (char)(*at < ' ' || *at > '~' ? '?' : *at);
    }
}

static void pump(circuit_end *end, bool may_read)
{
    if (end->answer != NULL && !end->has_input && tf_pipe_peek(end->pipe).len > 0) {
        end->has_input = true;
        end->answer->relays = *tf_pipe_relays(end->pipe);
    }
    pass_input(end);
    bool closed = may_read && !pass_output(end);
    tf_pipe_info info = tf_pipe_get_info(end->pipe);
    bool blocked = tf_pipe_peek(end->pipe).len > 0;
    if (closed || (!blocked && (info.input_ended || info.state == TF_PIPE_FAILED))) {
        if (!closed && end->answer != NULL && info.state == TF_PIPE_FAILED) {
            keep_answer(end->answer, &info);
        }
        end_free(end);
        return;
    }
    if (info.room > 0) {
        (void)tf_os->event_add(&end->readable, TF_NEVER);
    } else {
        tf_os->event_del(&end->readable);
    }
    if (blocked || info.room == 0) { /* the timeout finds a stream that was closed behind a full pipe */
        tf_os->event_del(&end->later);
        (void)event_assign(&end->later, end->node->base, end->fd, blocked ? EV_WRITE : 0,
                           event_get_callback(&end->readable), end);
        tf_node_arm(&end->later, tf_edge_now() + TF_SECOND);
    }
}

static void on_socket(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    pump(ctx, true);
}

static bool was_dialled_by(const circuit_end *end, const tf_peer *member)
{
    bool found = false;
    for (size_t i = 0; member != NULL && member->vias != NULL && i < TF_URI_VIA_MAX; i++) {
        found = found || end->answer == &member->vias->answers[i];
    }
    return found;
}

/* NULL: the circuit carries no session. */
static tf_leg *leg_of(const circuit_end *end, const tf_node_id *relay)
{
    for (tf_leg *leg = NULL; (leg = tf_leg_next(end->node, leg)) != NULL;) {
        const tf_connection *c = leg->connection;
        if (leg->via != NULL && tf_node_id_eq(&leg->via->uri.node, relay) && leg->circuit == end->number &&
            (end->number != 0 || was_dialled_by(end, c->peer))) {
            return leg;
        }
    }
    return NULL;
}

static void note_report(circuit_end *end)
{
    tf_pipe_uplink report = tf_pipe_peer_uplink(end->pipe);
    bool changed = report.group != end->reported.group || report.metered != end->reported.metered;
    const tf_connection *c = changed ? tf_connection_by_session(end->node, end->session) : NULL;
    end->reported = report;
    if (c != NULL) {
        tf_hub_touch(end->node->rpc, c->conn);
    }
}

static void on_pipe(void *user, tf_pipe *pipe)
{
    circuit_end *end = user;
    note_report(end);
    tf_pipe_info info = tf_pipe_get_info(pipe);
    bool withdrawn = info.state == TF_PIPE_FAILED && tf_slice_eq(info.code, tf_slice_str(TF_CIRCUIT_WITHDRAWN));
    tf_leg *leg = withdrawn ? leg_of(end, &info.peer) : NULL;
    if (leg != NULL && end->number != 0) {
        tf_mesh_withdraw_leg(leg, TF_CLOSE_REFUSED, TF_MESH_CALLER_WITHDRAWN);
    } else if (leg != NULL) {
        tf_mesh_withdraw_leg(leg, TF_CLOSE_NORMAL, "the relay no longer authorizes the member's key");
    }
    pump(end, false);
}

static bool open_sockets(tf_node *node, circuit_end *end, int fds[2])
{
    if (tf_os->socketpair(fds) != 0) {
        return false;
    }
    if (tf_map_put(&node->mesh.ends_by_socket, (uint64_t)fds[1], (uintptr_t)end) != TF_OK) {
        (void)tf_os->close(fds[0]);
        (void)tf_os->close(fds[1]);
        return false;
    }
    return true;
}

/* Takes the pipe. Returns the stream's socket, or -1. */
static int end_new(tf_node *node, tf_pipe *pipe, tf_circuit_answer *answer)
{
    const int buffer = TF_PIPE_BUFFER;
    int fds[2];
    circuit_end *end = tf_alloc(node->mem, sizeof(*end));
    if (end == NULL || !open_sockets(node, end, fds)) {
        tf_free(node->mem, end, sizeof(*end));
        tf_pipe_abort(pipe, tf_slice_str("overloaded"), tf_slice_str("the peer is out of memory or file descriptors"));
        return -1;
    }
    *end = (circuit_end){.node = node, .pipe = pipe, .answer = answer, .fd = fds[0], .stream_fd = fds[1]};
    (void)tf_os->setsockopt(fds[1], SOL_SOCKET, SO_SNDBUF, &buffer, sizeof(buffer));
    (void)event_assign(&end->readable, node->base, end->fd, EV_READ | EV_PERSIST, on_socket, end);
    (void)event_assign(&end->later, node->base, end->fd, EV_WRITE, on_socket, end);
    end->number = answer == NULL ? ++node->mesh.accepted : 0;
    tf_list_append(&node->mesh.ends, &end->in_ends);
    tf_pipe_set_handler(pipe, &(tf_pipe_handler){on_pipe, end});
    pump(end, false);
    return fds[1];
}

int tf_circuit_dial(tf_connection *relay, const tf_node_id *member, tf_circuit_answer *answer)
{
    tf_node *node = relay->node;
    tf_pipe *pipe = NULL;
    const tf_pipe_owner owner = {.ready = &node->mesh.ready, {on_pipe, NULL}};
    tf_err err = tf_circuits_open(node->mesh.circuits, tf_edge_now(), relay->conn, member, &owner, &pipe);
    return err == TF_OK ? end_new(node, pipe, answer) : -1;
}

void tf_circuit_end_accept(void *user, tf_pipe *pipe)
{
    tf_node *node = user;
    tf_node_id relay = tf_pipe_get_info(pipe).peer;
    const tf_peer *via = tf_peer_find(node, &relay);
    if (via == NULL || node->full || node->draining) {
        tf_pipe_abort(pipe, tf_slice_str("unavailable"), tf_slice_str("the member is busy or shutting down"));
        return;
    }
    int fd = end_new(node, pipe, NULL);
    if (fd >= 0) {
        tf_acceptor_accepted(node, fd, via, node->mesh.accepted);
    }
}

void tf_circuit_ends_pump(tf_node *node)
{
    for (tf_list_node *at = node->mesh.ends.head.next; at != &node->mesh.ends.head;) {
        circuit_end *end = TF_CONTAINER(at, circuit_end, in_ends);
        at = at->next;
        pump(end, true);
    }
}

void tf_circuit_ends_forget(tf_node *node, const tf_peer *member)
{
    for (tf_list_node *at = node->mesh.ends.head.next; at != &node->mesh.ends.head; at = at->next) {
        circuit_end *end = TF_CONTAINER(at, circuit_end, in_ends);
        end->answer = was_dialled_by(end, member) ? NULL : end->answer;
    }
}

void tf_circuit_ends_free(tf_node *node)
{
    for (tf_list_node *first; (first = tf_list_first(&node->mesh.ends)) != NULL;) {
        end_free(TF_CONTAINER(first, circuit_end, in_ends));
    }
}
