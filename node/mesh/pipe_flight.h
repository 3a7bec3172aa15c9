/* Limits the unacknowledged data of all pipes of a connection (N2). A session has a single order, so data beyond the
 * bandwidth-delay product only delays the messages behind it. The budget is the measured delivery rate times a target
 * delay, which is somewhat above the round-trip time. Pure. */
#ifndef TF_NODE_MESH_PIPE_FLIGHT_H
#define TF_NODE_MESH_PIPE_FLIGHT_H

#include "proto/types.h"

#define TF_PIPE_MARKS 64u

/* Consecutive data messages. All fields but `bytes` describe the last one. */
typedef struct tf_pipe_mark {
    uint64_t messages; /* of the session, including this one */
    tf_time sent_at;
    size_t bytes;
    size_t flight;
} tf_pipe_mark;

/* The marks that were acknowledged during one round trip. */
typedef struct tf_pipe_samples {
    uint64_t flight_sum;
    uint64_t flight_max;
    tf_time delay_sum;
    tf_time delay_max;
} tf_pipe_samples;

typedef struct tf_pipe_flight {
    tf_pipe_mark marks[TF_PIPE_MARKS];
    tf_pipe_samples samples;
    tf_time base;       /* the delay without a queue */
    tf_time cycle_base; /* the shortest delay of this cycle of rounds */
    tf_time round_at;
    size_t first;
    size_t count;
    size_t bytes; /* unacknowledged */
    size_t budget;
    unsigned round;
    bool starting; /* no delay has exceeded the target yet: the budget grows with every sample */
} tf_pipe_flight;

void tf_pipe_flight_init(tf_pipe_flight *flight);
void tf_pipe_flight_sent(tf_pipe_flight *flight, tf_time now, uint64_t messages, size_t bytes);
/* The peer has processed this many messages. rtt is the link's estimate. */
void tf_pipe_flight_acked(tf_pipe_flight *flight, tf_time now, uint64_t messages, tf_time rtt);

#endif
