/* Parses the head of an HTTP/1 request. No I/O.
 *
 * (evhttp of libevent 2.1 does not tell how many connections it has, so they could not be bounded.) */
#ifndef TF_NODE_ADMIN_HTTP_H
#define TF_NODE_ADMIN_HTTP_H

#include "proto/types.h"

#define TF_HTTP_HEAD_MAX 8192u     /* also limits the query of an upgrade */
#define TF_UPGRADE_HEAD_MAX 32768u /* a browser sends all cookies of the host */
#define TF_UPGRADE_KEY_LEN 24u
#define TF_UPGRADE_PROTOCOLS 16u

/* Slices point into the head. An absent header has data NULL. */
typedef struct tf_http_request {
    const char *method;
    tf_slice path;
    tf_slice query;
    tf_slice host;
    tf_slice origin;
    tf_slice authorization;
    tf_slice forwarded_for; /* the last entry, which the nearest proxy has added */
    tf_slice key;
    struct tf_http_call *call; /* set by server.h, for a reply that is given later */
    tf_slice protocols[TF_UPGRADE_PROTOCOLS];
    size_t protocol_count;
    unsigned minor;    /* HTTP/1.minor */
    bool is_websocket; /* the request asks for version 13 of the protocol */
} tf_http_request;

/* The head includes its empty line. False: the request is malformed. */
bool tf_http_parse(tf_slice head, tf_http_request *out);
/* Removes a prefix, without regard to case. A space at its end matches one or more. False: the text does not begin with
 * the prefix. */
bool tf_http_skip(tf_slice *text, const char *prefix);
/* Percent-decodes a query parameter into `room`. Empty if it is absent. */
tf_slice tf_http_parameter(const tf_http_request *request, const char *name, uint8_t room[TF_HTTP_HEAD_MAX]);

#endif
