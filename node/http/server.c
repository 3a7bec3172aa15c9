#include "node/http/server.h"

#include <event2/buffer.h>
#include <event2/bufferevent.h>
#include <event2/event.h>
#include <event2/listener.h>
#include <stdio.h>
#include <unistd.h>

#include "node/base/list.h"

#define PIECE_BYTES 8192u /* with the next, bounds the work for one client in a turn of the loop */
#define PIECE_STEPS 64u

struct tf_http_server {
    tf_http_server_config config;
    struct evconnlistener *listener;
    struct event *resume; /* accepting, after there was no descriptor */
    tf_list connections;
    size_t count;
    struct timeval span;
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
    struct bufferevent *stream;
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
    if (c->stream != NULL) {
        bufferevent_free(c->stream);
    }
    if (c->late != NULL) {
        event_free(c->late);
    }
    tf_free(c->server->config.mem, c, sizeof(*c));
}

/* -- answers ------------------------------------------------------------------------------------------------------- */

static bool put_piece(connection *c, struct evbuffer *piece)
{
    struct evbuffer *out = bufferevent_get_output(c->stream);
    tf_err err = TF_ERR_AGAIN;
    for (unsigned i = 0; err == TF_ERR_AGAIN && i < PIECE_STEPS && evbuffer_get_length(piece) < PIECE_BYTES; i++) {
        err = c->body.step(c->body.state, piece);
    }
    c->state = err == TF_OK ? CONNECTION_ENDING : CONNECTION_TELLING;
    if (err != TF_OK && err != TF_ERR_AGAIN) {
        return false;
    }
    if (c->chunked && (evbuffer_add_printf(out, "%zx\r\n", evbuffer_get_length(piece)) < 0 ||
                       evbuffer_add_printf(piece, "\r\n%s", err == TF_OK ? "0\r\n\r\n" : "") < 0)) {
        return false;
    }
    return evbuffer_add_buffer(out, piece) == 0;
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
    return evbuffer_add_printf(bufferevent_get_output(c->stream),
                               "HTTP/1.1 %s\r\nX-Content-Type-Options: nosniff\r\n%s%s"
                               "Cache-Control: no-store\r\nConnection: close\r\n\r\n%s",
                               reply.status, reply.fields, framing, reply.text != NULL ? reply.text : "") > 0;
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
    (void)event_del(c->late);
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

static void on_read(struct bufferevent *stream, void *ctx)
{
    connection *c = ctx;
    struct evbuffer *input = bufferevent_get_input(stream);
    if (c->state == CONNECTION_READING && !read_request(c, input)) {
        connection_free(c);
    } else if (c->state != CONNECTION_READING) {
        (void)evbuffer_drain(input, evbuffer_get_length(input)); /* what else it says is not looked at */
    }
}

static void on_written(struct bufferevent *stream, void *ctx)
{
    connection *c = ctx;
    (void)stream;
    if (c->state == CONNECTION_ENDING || (c->state == CONNECTION_TELLING && !tell(c))) {
        connection_free(c);
    }
}

static void on_event(struct bufferevent *stream, short what, void *ctx)
{
    connection *c = ctx;
    (void)stream;
    bool only_asked = (what & BEV_EVENT_EOF) != 0 && c->state != CONNECTION_READING; /* it still reads, maybe */
    if (!only_asked) {
        connection_free(c);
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

static void on_accepted(struct evconnlistener *listener, evutil_socket_t fd, struct sockaddr *from, int len, void *ctx)
{
    tf_http_server *server = ctx;
    (void)listener;
    (void)from;
    (void)len;
    if (server->config.evicts && server->count == server->config.connections) {
        evict(server);
    }
    connection *c = server->count < server->config.connections ? tf_alloc(server->config.mem, sizeof(*c)) : NULL;
    if (c == NULL) {
        (void)close(fd);
        return;
    }
    *c = (connection){.server = server};
    tf_list_append(&server->connections, &c->in_server);
    server->count++;
    c->late = evtimer_new(server->config.base, on_late, c);
    c->stream = bufferevent_socket_new(server->config.base, fd, BEV_OPT_CLOSE_ON_FREE);
    if (c->stream == NULL) {
        (void)close(fd);
    }
    if (c->stream == NULL || c->late == NULL || evtimer_add(c->late, &server->span) != 0) {
        connection_free(c);
        return;
    }
    bufferevent_setcb(c->stream, on_read, on_written, on_event, c);
    bufferevent_setwatermark(c->stream, EV_READ, 0, TF_HTTP_HEAD_MAX);
    (void)bufferevent_set_timeouts(c->stream, NULL, &server->span);
    (void)bufferevent_enable(c->stream, EV_READ | EV_WRITE);
}

/* Out of descriptors, most likely: whoever waits goes on to wait. */
static void on_accept_failed(struct evconnlistener *listener, void *ctx)
{
    static const struct timeval pause = {.tv_sec = 1};
    tf_http_server *server = ctx;
    (void)evconnlistener_disable(listener);
    (void)evtimer_add(server->resume, &pause);
}

static void on_resume(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    tf_http_server *server = ctx;
    (void)evconnlistener_enable(server->listener);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static tf_err start(tf_http_server *server)
{
    server->resume = evtimer_new(server->config.base, on_resume, server);
    server->listener = server->resume == NULL ? NULL
                                              : evconnlistener_new(server->config.base, on_accepted, server,
                                                                   LEV_OPT_CLOSE_ON_EXEC, 0, server->config.fd);
    if (server->listener == NULL) {
        return TF_ERR_NOMEM;
    }
    evconnlistener_set_error_cb(server->listener, on_accept_failed);
    return TF_OK;
}

tf_err tf_http_server_new(tf_http_server **out, const tf_http_server_config *config)
{
    tf_http_server *server = tf_alloc(config->mem, sizeof(*server));
    if (server == NULL) {
        return TF_ERR_NOMEM;
    }
    *server = (tf_http_server){.config = *config, .span = {.tv_sec = (time_t)(config->span / TF_SECOND)}};
    tf_list_init(&server->connections);
    tf_err err = start(server);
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
    if (server->listener != NULL) {
        evconnlistener_free(server->listener);
    }
    if (server->resume != NULL) {
        event_free(server->resume);
    }
    tf_free(server->config.mem, server, sizeof(*server));
}
