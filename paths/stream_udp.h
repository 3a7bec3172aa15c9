/* Carries the bytes of one handshake in UDP packets (H21). The stream runs unchanged, on a socket pair. */
#ifndef TF_PATHS_STREAM_UDP_H
#define TF_PATHS_STREAM_UDP_H

#include <event2/event_struct.h>

#include "handshake/udp_exchange.h"
#include "paths/stream.h"

/* -- Either end: moves bytes between an exchange and the socket pair. Embed it; it must not move. -- */

typedef struct tf_udp_pump {
    tf_udp_exchange exchange;
    void (*transmit)(void *ctx); /* set by the owner; called when the exchange has new bytes to send */
    void *ctx;
    bool is_open; /* until the stream has ended */
    int fd;
    struct event readable;
} tf_udp_pump;

/* Returns the socket for the stream, or -1 if descriptors are short. */
int tf_udp_pump_open(tf_udp_pump *pump, struct event_base *base);
void tf_udp_pump_close(tf_udp_pump *pump);
/* Takes a data packet. True: it had new bytes. */
bool tf_udp_pump_take(tf_udp_pump *pump, const tf_udp_packet *packet);

/* -- The dialler's end: one cookie request from a socket of its own, and the handshake that may follow. -- */

/* Without a cookie, the port is closed. The dial may be freed in the callback. */
typedef void tf_udp_answered(void *ctx, bool has_cookie);

/* Sends the request, once. NULL: it could not be sent. */
tf_udp_dial *tf_udp_dial_new(const tf_stream_env *env, const tf_address *to, const tf_bind *bind,
                             tf_udp_answered *answered, void *ctx);
/* After the cookie: like tf_udp_pump_open. */
int tf_udp_dial_open(tf_udp_dial *dial);
const tf_address *tf_udp_dial_remote(const tf_udp_dial *dial);
tf_time tf_udp_dial_rtt(const tf_udp_dial *dial);
/* Sends the stream's last bytes once. NULL is fine. */
void tf_udp_dial_free(tf_udp_dial *dial);

#endif
