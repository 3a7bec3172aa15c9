/* The listening sockets of a front end, with their TLS settings and the limit on unfinished handshakes. A plain struct to
 * embed; it must not move. The front end may read the fields. */
#ifndef TF_NODE_FRONT_LISTENERS_H
#define TF_NODE_FRONT_LISTENERS_H

#include "node/front/front.h"
#include "node/http/socket.h"
#include "paths/listener.h"

/* Paths of PEM files; "" if unset. With `ca`, clients need a certificate. */
typedef struct tf_tls_files {
    const char *cert;
    const char *key;
    const char *ca;
} tf_tls_files;

typedef struct tf_listeners_kind {
    const char *name;        /* in the log */
    const char *protocol;    /* in errors */
    const char *plain_event; /* the warning about an address without TLS that is not loopback */
    const char *plain_why;
    tf_listener_accepted *accepted;
    /* Ends the oldest handshake, whose place others are waiting for. */
    void (*crowded)(void *ctx);
    void (*turned_away)(void *ctx); /* a client, for lack of descriptors; may be NULL */
} tf_listeners_kind;

typedef struct tf_listeners {
    const tf_listeners_kind *kind;
    const tf_front_host *host;
    void *ctx;
    const char *name;       /* of a named section, or NULL; the front end sets it */
    struct ssl_ctx_st *tls; /* NULL: none */
    struct ssl_ctx_st *prepared_tls;
    tf_listener *list[TF_GATEWAY_LIST_MAX];
    size_t count;
    struct event *admission;
    size_t handshakes;
    uint32_t handshakes_max;
    bool is_paused;
} tf_listeners;

/* False: out of memory. Call tf_listeners_clear in either case. */
bool tf_listeners_init(tf_listeners *listeners, const tf_listeners_kind *kind, const tf_front_host *host, void *ctx);
void tf_listeners_clear(tf_listeners *listeners);
/* Call it after the first reload. TF_ERR_IO. */
TF_MUST_CHECK tf_err tf_listeners_open(tf_listeners *listeners, const tf_config_list *addresses, char why[TF_WHY_MAX]);

/* These three mean the same as in tf_front_kind. `section` has its brackets. */
void tf_listeners_check(const char *section, const tf_tls_files *files, tf_findings *findings);
TF_MUST_CHECK tf_err tf_listeners_prepare(tf_listeners *listeners, const tf_tls_files *files, char why[TF_WHY_MAX]);
void tf_listeners_reload(tf_listeners *listeners, bool is_accepted);

/* At [limits] handshakes, new clients stay in the backlog, and the oldest handshake loses its place after a grace time.
 * `oldest` is when that one began. */
void tf_listeners_set_handshakes(tf_listeners *listeners, size_t count, tf_time oldest);
/* True if there are listeners, and all are bound to loopback addresses. */
bool tf_listeners_are_loopback(const tf_listeners *listeners);
/* True if a listener that is bound to a loopback address has accepted this socket. */
bool tf_listeners_took_on_loopback(const tf_listeners *listeners, int fd);
/* NULL, or a static text that says why clients cannot connect. */
const char *tf_listeners_problem(const tf_listeners *listeners);

#endif
