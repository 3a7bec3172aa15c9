#include "node/http/server.h"

#include <errno.h>
#include <event2/event.h>
#include <stdio.h>

#include "node/base/list.h"
#include "paths/listener.h"
#include "paths/system.h"

#define PIECE_BYTES 8192u /* with the next, bounds the work for one client in a turn of the loop */
#define PIECE_STEPS 64u
#define SEND_BYTES 16384u /* a piece and its last step usually fit */

struct tf_http_server {
    tf_http_server_config config;
    struct event *listener;
    struct event *resume; /* accepting, after there was no descriptor */
    tf_list connections;
    size_t count;
};

typedef enum connection_state {
    CONNECTION_READING, /* its request */
    CONNECTION_WAITING, /* for tf_http_answer */
    CONNECTION_TELLING, /* there is more of the answer */
    CONNECTION_ENDING   /* its last bytes are to go out */
} connection_state;

typedef struct tf_http_call {
    tf_list_node in_server;
    tf_http_server *server;
    int fd;
    struct evbuffer *input;
    struct evbuffer *output;
    struct event *readable;
    struct event *writable;
    struct event *late; /* the request is not there in time */
    connection_state state;
    bool chunked;
    bool is_head;
    tf_http_body body;
} connection;

static void connection_free(connection *c)
{
    tf_list_remove(&c->in_server);
    c->server->count--;
    if (c->body.state != NULL) {
        c->body.free(c->body.state);
    }
    tf_event_free(c->readable);
    tf_event_free(c->writable);
    tf_event_free(c->late);
    if (c->input != NULL) {
        evbuffer_free(c->input);
    }
    if (c->output != NULL) {
        evbuffer_free(c->output);
    }
    (void)tf_os->close(c->fd);
    tf_free(c->server->config.mem, c, sizeof(*c));
}

/* -- answers ------------------------------------------------------------------------------------------------------- */

static bool put_piece(connection *c, struct evbuffer *piece)
{
    struct evbuffer *out = c->output;
    tf_err err = TF_ERR_AGAIN;
    for (unsigned i = 0; err == TF_ERR_AGAIN && i < PIECE_STEPS && evbuffer_get_length(piece) < PIECE_BYTES; i++) {
        const size_t before = evbuffer_get_length(piece);
        err = c->body.step(c->body.state, piece);
        if (evbuffer_get_length(piece) == before) {
            break;
        }
    }
    c->state = err == TF_OK ? CONNECTION_ENDING : CONNECTION_TELLING;
    if (err != TF_OK && err != TF_ERR_AGAIN) {
        return false;
    }
    const size_t len = evbuffer_get_length(piece);
    if (c->chunked && len > 0 &&
        (evbuffer_add_printf(out, "%zx\r\n", len) < 0 || evbuffer_add(piece, "\r\n", 2) != 0)) {
        return false;
    }
    return evbuffer_add_buffer(out, piece) == 0 &&
           (!c->chunked || err != TF_OK || evbuffer_add_printf(out, "0\r\n\r\n") > 0);
}

/* One piece of a long answer; the next one when this has gone out. */
static bool tell(connection *c)
{
    struct evbuffer *piece = evbuffer_new();
    if (piece == NULL) {
        return false;
    }
    bool ok = put_piece(c, piece);
    evbuffer_free(piece);
    return ok;
}

static bool await_room(const connection *c)
{
    return tf_os->event_add(c->writable, c->server->config.span) == 0;
}

static bool answer(connection *c, tf_http_reply reply)
{
    char framing[48] = "";
    if (reply.status == NULL) {
        c->body = reply.body;
        c->state = CONNECTION_WAITING;
        return true;
    }
    if (reply.text == NULL && reply.body.state == NULL) {
        reply = tf_http_text("503 Service Unavailable", "out of memory\n");
    }
    if (reply.text != NULL) {
        (void)snprintf(framing, sizeof(framing), "Content-Length: %zu\r\n", strlen(reply.text));
    } else if (c->chunked) {
        (void)snprintf(framing, sizeof(framing), "Transfer-Encoding: chunked\r\n");
    }
    c->body = reply.body;
    reply.text = c->is_head ? "" : reply.text;
    c->state = reply.text != NULL ? CONNECTION_ENDING : CONNECTION_TELLING;
    return evbuffer_add_printf(c->output,
                               "HTTP/1.1 %s\r\nX-Content-Type-Options: nosniff\r\n%s%s"
                               "Cache-Control: no-store\r\nConnection: close\r\n\r\n%s",
                               reply.status, reply.fields, framing, reply.text != NULL ? reply.text : "") > 0 &&
           await_room(c);
}

void tf_http_answer(tf_http_call *call, tf_http_reply reply)
{
    TF_ASSERT(call->state == CONNECTION_WAITING);
    call->body.free(call->body.state);
    if (!answer(call, reply)) {
        connection_free(call);
    }
}

/* -- connections --------------------------------------------------------------------------------------------------- */

/* False: out of memory. */
static bool read_request(connection *c, struct evbuffer *input)
{
    struct evbuffer_ptr end = evbuffer_search(input, "\r\n\r\n", 4, NULL);
    size_t len = end.pos < 0 ? evbuffer_get_length(input) : (size_t)end.pos + 4;
    tf_http_request request;
    if (end.pos < 0 && len < TF_HTTP_HEAD_MAX) {
        return true;
    }
    tf_os->event_del(c->late);
    const uint8_t *head = len > TF_HTTP_HEAD_MAX || end.pos < 0 ? NULL : evbuffer_pullup(input, (ev_ssize_t)len);
    if (len > TF_HTTP_HEAD_MAX || end.pos < 0) {
        return answer(c, tf_http_text("431 Request Header Fields Too Large", "the request is too long\n"));
    }
    if (head == NULL || !tf_http_parse(tf_slice_of(head, len), &request)) {
        return answer(c, tf_http_text("400 Bad Request", "not an HTTP/1 request\n"));
    }
    request.call = c;
    c->chunked = request.minor > 0;
    c->is_head = strcmp(request.method, "HEAD") == 0;
    return answer(c, c->server->config.route(c->server->config.ctx, &request));
}

/* False: the connection ends. */
static bool receive(connection *c)
{
    uint8_t bytes[TF_HTTP_HEAD_MAX];
    bool is_request = c->state == CONNECTION_READING; /* later bytes are discarded */
    ssize_t len = tf_os->recv(c->fd, bytes, sizeof(bytes) - (is_request ? evbuffer_get_length(c->input) : 0));
    if (len < 0) {
        return errno == EAGAIN || errno == EINTR;
    }
    if (len == 0) {
        tf_os->event_del(c->readable);
        return !is_request; /* the client may still read the answer */
    }
    return !is_request || (evbuffer_add(c->input, bytes, (size_t)len) == 0 && read_request(c, c->input));
}

/* False: the connection ends. */
static bool transmit(connection *c)
{
    size_t len = (size_t)tf_time_min(evbuffer_get_length(c->output), SEND_BYTES);
    const uint8_t *bytes = evbuffer_pullup(c->output, (ev_ssize_t)len);
    if (bytes == NULL && len > 0) {
        return false;
    }
    ssize_t sent = len > 0 ? tf_os->send(c->fd, bytes, len) : 0;
    if (sent < 0) {
        return (errno == EAGAIN || errno == EINTR) && await_room(c);
    }
    (void)evbuffer_drain(c->output, (size_t)sent);
    bool has_more = evbuffer_get_length(c->output) > 0 || (c->state == CONNECTION_TELLING && tell(c));
    return has_more && await_room(c);
}

static void on_readable(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd, (void)what;
    if (!receive(ctx)) {
        connection_free(ctx);
    }
}

static void on_writable(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    if ((what & EV_WRITE) == 0 || !transmit(ctx)) {
        connection_free(ctx);
    }
}

static void on_late(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    connection_free(ctx);
}

static void evict(tf_http_server *server)
{
    for (tf_list_node *at = server->connections.head.next; at != &server->connections.head; at = at->next) {
        connection *c = TF_CONTAINER(at, connection, in_server);
        if (c->state == CONNECTION_READING) {
            connection_free(c);
            return;
        }
    }
}

void tf_http_server_adopt(tf_http_server *server, int fd)
{
    if (server->config.evicts && server->count == server->config.connections) {
        evict(server);
    }
    connection *c = server->count < server->config.connections ? tf_alloc(server->config.mem, sizeof(*c)) : NULL;
    if (c == NULL) {
        (void)tf_os->close(fd);
        return;
    }
    *c = (connection){.server = server, .fd = fd, .input = evbuffer_new(), .output = evbuffer_new()};
    tf_list_append(&server->connections, &c->in_server);
    server->count++;
    c->late = evtimer_new(server->config.base, on_late, c);
    c->readable = event_new(server->config.base, fd, EV_READ | EV_PERSIST, on_readable, c);
    c->writable = event_new(server->config.base, fd, EV_WRITE, on_writable, c);
    if (c->input == NULL || c->output == NULL || c->late == NULL || c->readable == NULL || c->writable == NULL ||
        tf_os->event_add(c->late, server->config.span) != 0 || tf_os->event_add(c->readable, TF_NEVER) != 0) {
        connection_free(c);
    }
}

/* Unlike a tf_listener, it may use the last descriptors, so that an operator still reaches an overloaded relay. */
static void on_incoming(evutil_socket_t listener, short what, void *ctx)
{
    (void)what;
    tf_http_server *server = ctx;
    for (unsigned i = 0; i < TF_ACCEPT_TURN; i++) {
        int fd = tf_os->accept(listener, &(tf_address){.len = 0});
        if (fd >= 0) {
            tf_http_server_adopt(server, fd);
            continue;
        }
        if (errno != EAGAIN && errno != EINTR && errno != ECONNABORTED) { /* most likely out of descriptors */
            tf_os->event_del(server->listener);
            (void)tf_os->event_add(server->resume, TF_SECOND);
        }
        return;
    }
}

static void on_resume(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    tf_http_server *server = ctx;
    (void)tf_os->event_add(server->listener, TF_NEVER);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static tf_err start(tf_http_server *server)
{
    server->resume = evtimer_new(server->config.base, on_resume, server);
    server->listener = event_new(server->config.base, server->config.fd, EV_READ | EV_PERSIST, on_incoming, server);
    if (server->resume == NULL || server->listener == NULL || tf_os->event_add(server->listener, TF_NEVER) != 0) {
        return TF_ERR_NOMEM;
    }
    return TF_OK;
}

tf_err tf_http_server_new(tf_http_server **out, const tf_http_server_config *config)
{
    tf_http_server *server = tf_alloc(config->mem, sizeof(*server));
    if (server == NULL) {
        return TF_ERR_NOMEM;
    }
    *server = (tf_http_server){.config = *config};
    tf_list_init(&server->connections);
    tf_err err = config->fd >= 0 ? start(server) : TF_OK;
    if (err != TF_OK) {
        tf_http_server_free(server);
        return err;
    }
    *out = server;
    return TF_OK;
}

void tf_http_server_free(tf_http_server *server)
{
    if (server == NULL) {
        return;
    }
    while (!tf_list_is_empty(&server->connections)) {
        connection_free(TF_CONTAINER(server->connections.head.next, connection, in_server));
    }
    tf_event_free(server->listener);
    tf_event_free(server->resume);
    tf_free(server->config.mem, server, sizeof(*server));
}
