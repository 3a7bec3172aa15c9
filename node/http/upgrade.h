/* The opening handshake of a WebSocket (RFC 6455, section 4). No I/O. */
#ifndef TF_NODE_HTTP_UPGRADE_H
#define TF_NODE_HTTP_UPGRADE_H

#include <event2/buffer.h>

#include "node/http/http.h"

bool tf_upgrade_offers(const tf_http_request *request, const char *protocol);

/* Appends the response. protocol may be NULL. False: out of memory. */
bool tf_upgrade_accept(const tf_http_request *request, const char *protocol, struct evbuffer *out);
/* Appends a response with one line of text. The response to HEAD only announces the text. */
void tf_upgrade_answer(int status, const char *text, bool is_head, struct evbuffer *out);

#endif
