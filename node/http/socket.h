/* An accepted TCP socket with optional TLS and an output buffer. A plain struct to embed; it must not move. */
#ifndef TF_NODE_HTTP_SOCKET_H
#define TF_NODE_HTTP_SOCKET_H

#include <event2/buffer.h>
#include <event2/event.h>

#include "node/sys/why.h"
#include "paths/tls_io.h"

#define TF_SOCKET_RECORD ((size_t)16384) /* the largest TLS record */

struct asn1_string_st;
struct ssl_ctx_st;

typedef struct tf_socket tf_socket;

/* A protocol between the socket and its user, who then reads and writes only the payload. The socket frees it. */
typedef struct tf_socket_framing {
    size_t ready; /* bytes at the start of the output that have been framed */
    /* Frames more of the output in place, and sets `ready`, which is 0 at the call. */
    void (*wrap)(tf_socket *socket);
    /* Replaces input by its payload, and returns that length. */
    size_t (*unwrap)(tf_socket *socket, uint8_t *bytes, size_t len);
    /* Prepares the last frame for `wrap`. */
    void (*finish)(tf_socket *socket);
    void (*free)(struct tf_socket_framing *framing);
} tf_socket_framing;

struct tf_socket {
    struct evbuffer *out;
    struct event *readable;
    struct event *writable;
    struct ssl_st *tls;
    tf_socket_framing *framing; /* NULL: none */
    const char *tls_error;      /* static; NULL: none */
    tf_tls_io io;
    bool read_needs_write;
    bool input_ended;
    bool output_ended; /* further output is discarded */
};

/* A server context for TLS 1.2 and 1.3 from PEM files. NULL: see `why`. */
struct ssl_ctx_st *tf_socket_tls_new(const char *certificate, const char *key, char why[TF_WHY_MAX]);
/* Makes clients present a certificate that leads to one in the PEM file `ca`. NULL: see `why`; the context is freed. */
struct ssl_ctx_st *tf_socket_tls_require_certificates(struct ssl_ctx_st *tls, const char *ca, char why[TF_WHY_MAX]);
/* An ASN1_TIME in seconds since 1970, also after 2038 where time_t has 32 bits. 0: it is invalid. */
int64_t tf_socket_tls_seconds(const struct asn1_string_st *time);
/* The earliest end of validity in the certificate chain, in seconds since 1970. */
int64_t tf_socket_tls_expiry(struct ssl_ctx_st *tls);
/* NULL, or a static explanation if clients reject the certificate chain at this time. */
const char *tf_socket_tls_problem(struct ssl_ctx_st *tls, int64_t now_ms);

/* Takes over fd. tls may be NULL. False: out of memory. Call tf_socket_close in either case. */
bool tf_socket_open(tf_socket *socket, struct event_base *base, int fd, struct ssl_ctx_st *tls, event_callback_fn ready,
                    void *ctx);
/* In place of tf_socket_open: takes over an open socket, which is left closed. */
void tf_socket_move(tf_socket *socket, tf_socket *from, event_callback_fn ready, void *ctx);
void tf_socket_close(tf_socket *socket);
/* Returns the number of bytes read, possibly 0. cap is at least TF_SOCKET_RECORD. */
size_t tf_socket_read(tf_socket *socket, uint8_t *room, size_t cap);
/* Writes as much of the output as the system takes. */
void tf_socket_flush(tf_socket *socket);
/* True if a read would yield bytes or meet the end of the stream. */
bool tf_socket_has_input(const tf_socket *socket);
void tf_socket_end_output(tf_socket *socket);
/* Asks for `ready` when pending output can be written and, if `reading`, when there is input. */
void tf_socket_watch(tf_socket *socket, bool reading);

/* False: the client has no verified certificate. Otherwise *out is its common name in UTF-8, which is empty unless there
 * is exactly one that fits into `room`. */
bool tf_socket_common_name(const tf_socket *socket, uint8_t *room, size_t cap, tf_slice *out);
/* False if this context, which may be NULL, would refuse the client's certificate or its lack of one. Dates are ignored. */
bool tf_socket_is_trusted(const tf_socket *socket, struct ssl_ctx_st *tls);

#endif
