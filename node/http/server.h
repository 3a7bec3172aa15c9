/* A bounded HTTP/1 server on a listening socket: one request per connection. Long answers are produced piece by piece,
 * as fast as the client reads them. It belongs to the loop's thread. */
#ifndef TF_NODE_HTTP_SERVER_H
#define TF_NODE_HTTP_SERVER_H

#include <event2/buffer.h>

#include "node/http/http.h"

typedef struct tf_http_server tf_http_server;
typedef struct tf_http_call tf_http_call;

typedef struct tf_http_body {
    /* TF_OK: that was the end. TF_ERR_AGAIN: more follows, in a later turn of the loop if nothing was appended. Other
     * errors abort the reply. */
    tf_err (*step)(void *state, struct evbuffer *out);
    void (*free)(void *state);
    void *state; /* NULL: out of memory */
} tf_http_body;

typedef struct tf_http_reply {
    const char *status; /* such as "200 OK" */
    const char *fields; /* header lines, each ending in CRLF */
    const char *text;   /* NULL: use `body` */
    tf_http_body body;
} tf_http_reply;

#define TF_HTTP_TEXT "Content-Type: text/plain; charset=utf-8\r\n"

static inline tf_http_reply tf_http_text(const char *status, const char *text)
{
    return (tf_http_reply){.status = status, .fields = TF_HTTP_TEXT, .text = text};
}

/* Postpones the reply: pass request->call to tf_http_answer after the route has returned. `release` is called once, when
 * the call is answered or its connection ends; the call is invalid from then on. `state` must not be NULL. */
static inline tf_http_reply tf_http_later(void (*release)(void *state), void *state)
{
    return (tf_http_reply){.body = {.free = release, .state = state}};
}

void tf_http_answer(tf_http_call *call, tf_http_reply reply);

typedef struct tf_http_server_config {
    struct event_base *base;
    const tf_mem *mem;
    int fd;             /* listening and non-blocking; borrowed. -1: it only adopts connections */
    bool evicts;        /* at the limit, the oldest unfinished request makes room */
    size_t connections; /* further ones are closed at once */
    tf_time span;       /* timeout for a request, and for a client that stops reading */
    tf_http_reply (*route)(void *ctx, const tf_http_request *request);
    void *ctx;
} tf_http_server_config;

/* TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_http_server_new(tf_http_server **out, const tf_http_server_config *config);
/* Takes a connected socket as if it had accepted it. */
void tf_http_server_adopt(tf_http_server *server, int fd);
/* Closes all connections. NULL is fine. */
void tf_http_server_free(tf_http_server *server);

#endif
