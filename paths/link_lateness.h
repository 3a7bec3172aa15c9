/* How late a route's acks are: the time from the arrival of data at the peer to the arrival of its ack here, above the
 * least such time. A round trip less this lateness varies only with the queue in our direction. The clocks may have any
 * offset, and may drift or step. A zeroed struct has no samples. Pure. */
#ifndef TF_PATHS_LINK_LATENESS_H
#define TF_PATHS_LINK_LATENESS_H

#include "proto/types.h"

/* Limits what a wrong time can add to a window. It covers the deep queue of a cellular downlink. */
#define TF_LATENESS_MAX (2 * TF_SECOND)

typedef struct tf_link_lateness {
    tf_time aged_at; /* 0: no samples */
    uint32_t offset; /* our clock less the peer's, for the quickest ack */
    uint32_t latest;
    uint32_t most; /* a maximum that decays */
} tf_link_lateness;

/* Returns the lateness of an ack for data that arrived at `peer_time`, in microseconds modulo 2^32. It is at most
 * `waited`, the part of the round trip that the path's length does not explain. */
tf_time tf_link_lateness_add(tf_link_lateness *lateness, tf_time now, uint32_t peer_time, tf_time waited);

#endif
