/* The CONNECT exchange with an HTTP proxy (RFC 9110, section 9.3.6), without any I/O. */
#ifndef TF_PATHS_PROXY_H
#define TF_PATHS_PROXY_H

#include "proto/types.h"

#define TF_PROXY_TARGETS_MAX 8u
#define TF_PROXY_TARGET_MAX 264u
#define TF_PROXY_CREDENTIALS_MAX 256u
#define TF_PROXY_REQUEST_MAX 1024u
#define TF_PROXY_REPLY_MAX 16384u

/* What to ask a proxy for. */
typedef struct tf_proxy {
    char targets[TF_PROXY_TARGETS_MAX][TF_PROXY_TARGET_MAX]; /* HOST:PORT; a tunnel to any of them will do */
    size_t target_count;
    char credentials[TF_PROXY_CREDENTIALS_MAX]; /* USER:PASSWORD; "": none */
} tf_proxy;

typedef enum tf_proxy_outcome {
    TF_PROXY_INCOMPLETE,
    TF_PROXY_OPEN,
    TF_PROXY_REFUSED,
    TF_PROXY_MALFORMED,
    TF_PROXY_TOO_LONG
} tf_proxy_outcome;

/* Starts zeroed. It keeps none of the proxy's text, which might repeat the credentials. */
typedef struct tf_proxy_reply {
    tf_proxy_outcome outcome;
    unsigned status;
    size_t len;
    size_t column;
    bool in_headers;
} tf_proxy_reply;

/* Returns the length of the request. */
size_t tf_proxy_write_request(const tf_proxy *proxy, size_t target, char out[TF_PROXY_REQUEST_MAX]);
/* Takes the next bytes of the reply. Those after the outcome is known are ignored. */
void tf_proxy_read_reply(tf_proxy_reply *reply, tf_slice bytes);
/* Explains a reply that has not opened the tunnel, such as an incomplete one on a connection that has ended. */
void tf_proxy_explain(const tf_proxy *proxy, size_t target, const tf_proxy_reply *reply, char *out, size_t cap);

#endif
