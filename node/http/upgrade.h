/* The opening handshake of a WebSocket (RFC 6455, section 4). No I/O. This is the only user of http-parser. */
#ifndef TF_NODE_HTTP_UPGRADE_H
#define TF_NODE_HTTP_UPGRADE_H

#include <event2/buffer.h>

#include "node/http/http.h"

#define TF_UPGRADE_PROTOCOLS 16u

/* Slices point into the head. An absent header has data NULL. */
typedef struct tf_upgrade {
    tf_slice path;
    tf_slice query;
    tf_slice origin;
    tf_slice authorization;
    tf_slice key;
    tf_slice protocols[TF_UPGRADE_PROTOCOLS];
    size_t protocol_count;
    bool is_websocket; /* the request asks for version 13 of the protocol */
} tf_upgrade;

/* The head includes its empty line. False: the request is malformed. */
bool tf_upgrade_parse(tf_slice head, tf_upgrade *out);
/* Percent-decodes a query parameter into `room`. Empty if it is absent. */
tf_slice tf_upgrade_parameter(const tf_upgrade *request, const char *name, uint8_t room[TF_HTTP_HEAD_MAX]);
bool tf_upgrade_offers(const tf_upgrade *request, const char *protocol);

/* Appends the response. protocol may be NULL. False: out of memory. */
bool tf_upgrade_accept(const tf_upgrade *request, const char *protocol, struct evbuffer *out);
void tf_upgrade_refuse(int status, const char *reason, struct evbuffer *out);

#endif
