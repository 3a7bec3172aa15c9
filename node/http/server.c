#include "node/http/server.h"

#include <event2/buffer.h>
#include <event2/bufferevent.h>
#include <event2/event.h>
#include <event2/listener.h>
#include <stdio.h>
#include <unistd.h>

#include "node/base/list.h"

#define TEXT "text/plain; charset=utf-8"
#define REPLY_HEAD_MAX 512u
#define CHUNK_HEAD_MAX 16u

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
    CONNECTION_TELLING, /* there is more of the answer */
    CONNECTION_ENDING   /* its last bytes are to go out */
} connection_state;

typedef struct connection {
    tf_list_node in_server;
    tf_http_server *server;
    struct bufferevent *stream;
    struct event *late; /* the request is not there in time */
    connection_state state;
    bool chunked;
    tf_http_next_piece *next_piece;
    uint64_t cursor[];
} connection;

static void connection_free(connection *c)
{
    tf_list_remove(&c->in_server);
    c->server->count--;
    if (c->stream != NULL) {
        bufferevent_free(c->stream);
    }
    if (c->late != NULL) {
        event_free(c->late);
    }
    tf_free(c->server->config.mem, c, sizeof(*c) + c->server->config.cursor_size);
}

/* -- answers ------------------------------------------------------------------------------------------------------- */

/* How much more goes out is not told: the end of the connection, or the last chunk, is the end. */
static void put_head(const connection *c, const char *status, const char *fields)
{
    char head[REPLY_HEAD_MAX];
    int len = snprintf(head, sizeof(head), "HTTP/1.1 %s\r\n%sCache-Control: no-store\r\nConnection: close\r\n\r\n",
                       status, fields);
    TF_ASSERT(len > 0 && (size_t)len < sizeof(head));
    (void)bufferevent_write(c->stream, head, (size_t)len);
}

static void put_short(connection *c, const char *status, const char *extra, const char *body)
{
    char fields[REPLY_HEAD_MAX / 2];
    (void)snprintf(fields, sizeof(fields), "Content-Type: " TEXT "\r\nContent-Length: %zu\r\n%s", strlen(body), extra);
    put_head(c, status, fields);
    (void)bufferevent_write(c->stream, body, strlen(body));
    c->state = CONNECTION_ENDING;
}

static void put_chunk(const connection *c, const char *text, size_t len)
{
    char head[CHUNK_HEAD_MAX];
    if (c->chunked) {
        int head_len = snprintf(head, sizeof(head), "%zx\r\n", len);
        (void)bufferevent_write(c->stream, head, (size_t)head_len);
    }
    (void)bufferevent_write(c->stream, text, len);
    if (c->chunked) {
        (void)bufferevent_write(c->stream, "\r\n", 2);
    }
}

/* One piece of a long answer; the next one when this has gone out. */
static void tell(connection *c)
{
    char text[TF_HTTP_PIECE];
    bool last = false;
    size_t len = c->next_piece(c->server->config.ctx, c->cursor, text, &last);
    c->state = last ? CONNECTION_ENDING : CONNECTION_TELLING;
    put_chunk(c, text, len);
    if (last && c->chunked) {
        (void)bufferevent_write(c->stream, "0\r\n\r\n", 5);
    }
}

static void answer(connection *c, const tf_http_request *request)
{
    char fields[REPLY_HEAD_MAX / 2];
    tf_http_reply reply = c->server->config.route(request);
    if (reply.next_piece == NULL) {
        put_short(c, reply.status, reply.fields, reply.text);
        return;
    }
    c->next_piece = reply.next_piece;
    c->chunked = request->minor > 0;
    (void)snprintf(fields, sizeof(fields), "%s%s", reply.fields, c->chunked ? "Transfer-Encoding: chunked\r\n" : "");
    put_head(c, reply.status, fields);
    tell(c);
}

/* -- connections --------------------------------------------------------------------------------------------------- */

static void read_request(connection *c, struct evbuffer *input)
{
    struct evbuffer_ptr end = evbuffer_search(input, "\r\n\r\n", 4, NULL);
    size_t len = end.pos < 0 ? evbuffer_get_length(input) : (size_t)end.pos + 4;
    tf_http_request request;
    if (end.pos < 0 && len < TF_HTTP_HEAD_MAX) {
        return;
    }
    (void)event_del(c->late);
    const uint8_t *head = len > TF_HTTP_HEAD_MAX || end.pos < 0 ? NULL : evbuffer_pullup(input, (ev_ssize_t)len);
    if (len > TF_HTTP_HEAD_MAX || end.pos < 0) {
        put_short(c, "431 Request Header Fields Too Large", "", "the request is too long\n");
    } else if (head == NULL || !tf_http_parse(tf_slice_of(head, len), &request)) {
        put_short(c, "400 Bad Request", "", "not an HTTP/1 request\n");
    } else {
        answer(c, &request);
    }
}

static void on_read(struct bufferevent *stream, void *ctx)
{
    connection *c = ctx;
    struct evbuffer *input = bufferevent_get_input(stream);
    if (c->state == CONNECTION_READING) {
        read_request(c, input);
    }
    if (c->state != CONNECTION_READING) {
        (void)evbuffer_drain(input, evbuffer_get_length(input)); /* what else it says is not looked at */
    }
}

static void on_written(struct bufferevent *stream, void *ctx)
{
    connection *c = ctx;
    (void)stream;
    if (c->state == CONNECTION_TELLING) {
        tell(c);
    } else if (c->state == CONNECTION_ENDING) {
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

static void on_accepted(struct evconnlistener *listener, evutil_socket_t fd, struct sockaddr *from, int len, void *ctx)
{
    tf_http_server *server = ctx;
    (void)listener;
    (void)from;
    (void)len;
    connection *c = server->count < server->config.connections
                        ? tf_alloc(server->config.mem, sizeof(*c) + server->config.cursor_size)
                        : NULL;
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
