/* The congestion control of the simulated TCP (tcp.h): CUBIC (RFC 9438) with HyStart, or BBR version 1
 * without its policer and aggregation estimates. Windows count segments, as in Linux. */
#ifndef TF_NODE_LAB_SIM_CONGESTION_H
#define TF_NODE_LAB_SIM_CONGESTION_H

#include "proto/types.h"

#define CONGESTION_BBR_ROUNDS 10u

typedef enum congestion_kind { CONGESTION_CUBIC, CONGESTION_BBR } congestion_kind;

typedef enum bbr_mode { BBR_STARTUP, BBR_DRAIN, BBR_PROBE_RATE, BBR_PROBE_RTT } bbr_mode;

typedef struct congestion_state {
    congestion_kind kind;
    double window;
    double pace; /* segments a second; 0: not paced */
    tf_time min_rtt;
    uint64_t round;
    struct {
        double threshold;
        double last_max;
        double reno;
        double plateau_after; /* seconds from the epoch */
        tf_time epoch;        /* 0: none */
        tf_time acked_at;
        tf_time round_at;
        tf_time train_at;  /* the last of the closely spaced acks that began this round */
        tf_time round_rtt; /* the least in this round */
        unsigned samples;
    } cubic;
    struct {
        bbr_mode mode;
        double rates[CONGESTION_BBR_ROUNDS];
        uint64_t rates_round;
        double full_rate;
        unsigned flat_rounds;
        unsigned phase;
        tf_time phase_at;
        tf_time min_rtt_at;
        tf_time probe_ends; /* 0: the window has not drained yet */
        double saved_window;
    } bbr;
} congestion_state;

/* What one ack has shown. */
typedef struct congestion_ack {
    tf_time now;
    tf_time rtt;
    uint64_t acked;
    uint64_t in_flight;
    uint64_t most_in_flight; /* in this round trip or the last */
    double rate;             /* segments a second; 0: no sample */
    bool app_limited;
    bool after_idle; /* it is the first since the application let the path run empty */
    bool new_round;
    bool recovering;
} congestion_ack;

void congestion_init(congestion_state *c, congestion_kind kind, tf_time now, tf_time rtt);
void congestion_acked(congestion_state *c, const congestion_ack *ack);
/* Once for all losses of a round trip. */
void congestion_lost(congestion_state *c);
void congestion_timed_out(congestion_state *c);
/* Nothing was sent for this many retransmission timeouts. */
void congestion_idled(congestion_state *c, uint64_t timeouts);

#endif
