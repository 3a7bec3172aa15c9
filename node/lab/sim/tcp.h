/* Both ends of a simulated TCP connection, with Linux's defaults: delayed acks, no Nagle, a tail loss probe and a
 * retransmission timer. It counts bytes and does not hold them.
 *
 * The network must not reorder or repeat packets. An ack then only names the last packet that has arrived: each earlier one
 * has arrived or is lost, which is what SACK and RACK would tell the sender. */
#ifndef TF_NODE_LAB_SIM_TCP_H
#define TF_NODE_LAB_SIM_TCP_H

#include "node/lab/sim/congestion.h"

#define SIM_TCP_SEGMENT 1448u

typedef struct sim_tcp sim_tcp;

typedef struct sim_tcp_packet {
    uint64_t number; /* from 1, and new for a retransmission; 0: a bare ack */
    uint64_t ack;
    size_t len;
} sim_tcp_packet;

/* The state of the bytes that one end sends. */
typedef struct sim_tcp_info {
    uint64_t written;
    uint64_t sent;
    uint64_t received; /* in order, by the other end */
    uint64_t acked;
    uint64_t window; /* segments */
    uint64_t retransmitted;
    tf_time srtt;
    tf_time stuck_since; /* the last progress, or the first write after it; TF_NEVER: all is acked */
} sim_tcp_info;

/* `rtt` is that of the handshake. NULL: out of memory. */
sim_tcp *sim_tcp_new(congestion_kind kind, tf_time now, tf_time rtt);
void sim_tcp_free(sim_tcp *tcp);

void sim_tcp_write(sim_tcp *tcp, unsigned end, tf_time now, uint64_t len);
void sim_tcp_receive(sim_tcp *tcp, unsigned end, tf_time now, const sim_tcp_packet *packet);
/* Call it until it returns false: after a write, after a packet, and at the deadline. */
bool sim_tcp_pull(sim_tcp *tcp, unsigned end, tf_time now, sim_tcp_packet *out);
tf_time sim_tcp_deadline(const sim_tcp *tcp, unsigned end);
const sim_tcp_info *sim_tcp_get_info(const sim_tcp *tcp, unsigned end);

#endif
