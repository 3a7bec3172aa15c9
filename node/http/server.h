/* A bounded HTTP/1 server on a listening socket: one request per connection. Long answers are produced piece by piece,
 * as fast as the client reads them. It belongs to the loop's thread. */
#ifndef TF_NODE_HTTP_SERVER_H
#define TF_NODE_HTTP_SERVER_H

#include "node/http/http.h"

#define TF_HTTP_PIECE 16384u

typedef struct tf_http_server tf_http_server;

/* Writes the next piece of an answer and returns its length, at least 1. The cursor starts zeroed. */
typedef size_t tf_http_next_piece(void *ctx, void *cursor, char text[TF_HTTP_PIECE], bool *last);

typedef struct tf_http_reply {
    const char *status; /* such as "200 OK" */
    const char *fields; /* header lines, each ending in CRLF */
    const char *text;   /* a plain-text body, used if next_piece is NULL */
    tf_http_next_piece *next_piece;
} tf_http_reply;

typedef struct tf_http_server_config {
    struct event_base *base;
    const tf_mem *mem;
    int fd;             /* listening and non-blocking; borrowed */
    size_t connections; /* further ones are closed at once */
    tf_time span;       /* timeout for a request, and for a client that stops reading */
    size_t cursor_size;
    tf_http_reply (*route)(const tf_http_request *request);
    void *ctx; /* for next_piece */
} tf_http_server_config;

/* TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_http_server_new(tf_http_server **out, const tf_http_server_config *config);
/* Closes all connections. NULL is fine. */
void tf_http_server_free(tf_http_server *server);

#endif
