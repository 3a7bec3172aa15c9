/* The server side of WebSocket framing (RFC 6455), without I/O. Memory is bounded if the caller feeds it only while no
 * message is waiting and the output is short. */
#ifndef TF_NODE_HTTP_WEBSOCKET_H
#define TF_NODE_HTTP_WEBSOCKET_H

#include <event2/buffer.h>

#include "proto/types.h"

#define TF_WS_MESSAGE_MAX ((size_t)1 << 20)

typedef struct tf_ws tf_ws;

/* Frames are appended to `out`, which is borrowed. NULL: out of memory. */
tf_ws *tf_ws_new(struct evbuffer *out);
void tf_ws_free(tf_ws *ws); /* NULL is fine */

/* Consumes all bytes and answers pings. */
void tf_ws_feed(tf_ws *ws, tf_slice bytes);
/* The oldest complete message, valid until the next feed or pop. False: there is none. */
bool tf_ws_peek(tf_ws *ws, tf_slice *message, bool *is_text);
void tf_ws_pop(tf_ws *ws);
/* The client has closed or violated the protocol, or memory ran out. Take the remaining messages, then close. */
bool tf_ws_has_ended(const tf_ws *ws);

/* In place of feed, peek and pop, for a byte stream that is cut into binary messages of any size: replaces the bytes by
 * the payload that they hold, and returns its length. A text message ends the connection. */
size_t tf_ws_unwrap(tf_ws *ws, uint8_t *bytes, size_t len);
/* Makes the first `len` bytes of a buffer a binary message, and returns its size with the header. 0: out of memory. */
size_t tf_ws_wrap(struct evbuffer *buffer, size_t len);

/* Sends the concatenation of the parts as one text message. A part with data NULL stands for a failed allocation and
 * closes the connection with 1011, so a message is never skipped. */
void tf_ws_send(tf_ws *ws, const tf_slice *parts, size_t count);
/* Sends a ping, which browsers answer without running a script. */
void tf_ws_ping(tf_ws *ws);
/* Sends the last frame. Code 0: the code that explains tf_ws_has_ended. */
void tf_ws_close(tf_ws *ws, uint16_t code, const char *reason);

#endif
