/* The packets of a handshake over UDP (H21), and the state of one end. Pure.
 *
 * Each direction is a short byte stream with one packet in flight, so there is no window and no reassembly. */
#ifndef TF_HANDSHAKE_UDP_EXCHANGE_H
#define TF_HANDSHAKE_UDP_EXCHANGE_H

#include "proto/limits.h"

#define TF_UDP_COOKIE_LEN 16u
#define TF_UDP_DATA_HEADER 31u
#define TF_UDP_DATA_MAX (TF_PACKET_BASE - TF_UDP_DATA_HEADER)
#define TF_UDP_STREAM_MAX 16384u /* each way; the largest certificate and greeting need half of it */

typedef enum tf_udp_type { TF_UDP_REQUEST = 2, TF_UDP_COOKIE = 3, TF_UDP_DATA = 4 } tf_udp_type;

/* Identifies one handshake. */
typedef struct tf_udp_token {
    uint64_t id;
    uint8_t cookie[TF_UDP_COOKIE_LEN];
} tf_udp_token;

typedef struct tf_udp_packet {
    tf_udp_type type;
    tf_udp_token token;
    uint16_t offset; /* this and the rest: only of TF_UDP_DATA */
    uint16_t ack;
    tf_slice data;
} tf_udp_packet;

/* False: the bytes are not such a packet. out->data points into them. */
bool tf_udp_packet_read(tf_udp_packet *out, tf_slice bytes);
tf_slice tf_udp_packet_write(const tf_udp_packet *packet, uint8_t buf[TF_PACKET_BASE]);
/* True if it has the first bytes of its direction. Such a packet is padded to the size that a datagram route needs. */
bool tf_udp_packet_is_first(const tf_udp_packet *packet);

/* Starts zeroed, with a token. The owner appends its bytes to `unacked`. */
typedef struct tf_udp_exchange {
    tf_udp_token token;
    uint16_t received;
    uint16_t acked;
    size_t unacked_len;
    uint8_t unacked[2 * TF_UDP_DATA_MAX]; /* holds a whole flight, so that the owner sees its stream end */
} tf_udp_exchange;

/* Applies a data packet of the other end. Returns its bytes if they are the next ones, and otherwise none. */
tf_slice tf_udp_exchange_take(tf_udp_exchange *exchange, const tf_udp_packet *packet);
/* The packet to send or to repeat. */
tf_slice tf_udp_exchange_write(const tf_udp_exchange *exchange, uint8_t buf[TF_PACKET_BASE]);

#endif
