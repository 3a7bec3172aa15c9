/* How many unconfirmed bytes one route may have. More than the path delivers in a round trip only waits in a queue, ahead
 * of later messages. The window is the measured delivery rate times a target delay of 1.5 times the base, which is the
 * delay without a queue of our own. Plain struct. Pure. */
#ifndef TF_PATHS_LINK_FLIGHT_H
#define TF_PATHS_LINK_FLIGHT_H

#include "proto/limits.h"

#define TF_FLIGHT_INITIAL ((size_t)8192)

typedef enum tf_flight_phase {
    TF_FLIGHT_STARTING, /* no queue was seen yet: the window doubles in each round trip */
    TF_FLIGHT_STEADY,
    TF_FLIGHT_DRAINING /* the window is a quarter until the base has been measured again */
} tf_flight_phase;

/* The samples of one round trip. */
typedef struct tf_flight_round {
    tf_time since;
    tf_time least_delay;
    uint64_t peak_rate;
    size_t most_flight;
    size_t delivered;
} tf_flight_round;

typedef struct tf_route_flight {
    tf_flight_phase phase;
    unsigned rounds;   /* with a full window, since the base was measured */
    unsigned high_rounds; /* in a row with a long queue, */
    unsigned empty_rounds; /* or with none */
    tf_time pace_at;
    tf_time wake_at; /* a backlog may be waiting for pacing until then */
    tf_time base;      /* 0: not measured */
    tf_time best_base; /* the least that it has been */
    tf_time queue;     /* that stood during the last round trip */
    uint64_t rate;     /* bytes a second; a lower bound until a queue was seen */
    uint64_t top_rate; /* since the base was measured */
    size_t window;
    size_t undrained; /* the window after the drain */
    tf_flight_round round;
} tf_route_flight;

typedef struct tf_flight_sample {
    tf_time sent_at;
    size_t flight;    /* unconfirmed bytes just after it was sent */
    size_t delivered; /* bytes that this sample confirms */
    tf_time distance; /* the least round trip of the route's probes */
} tf_flight_sample;

void tf_route_flight_init(tf_route_flight *flight);
/* Data is about to be sent and nothing is unconfirmed. After a long pause the path may be a different one. */
void tf_route_flight_resume(tf_route_flight *flight, tf_time now);
void tf_route_flight_confirmed(tf_route_flight *flight, tf_time now, const tf_flight_sample *sample);

void tf_route_flight_sent(tf_route_flight *flight, tf_time now, size_t bytes);

/* The bytes of a backlog that pacing allows now; 0 before pace_at. */
size_t tf_route_flight_paced(const tf_route_flight *flight, tf_time now);
/* The route sends only while fewer bytes are unconfirmed. It is above the window, to leave room for urgent messages. */
size_t tf_route_flight_limit(const tf_route_flight *flight);
/* A size whose transmission is short compared with the target delay. */
size_t tf_route_flight_piece(const tf_route_flight *flight);
/* How long so many bytes take at most. */
tf_time tf_route_flight_time(const tf_route_flight *flight, size_t bytes);
/* The round trip with a full window. */
tf_time tf_route_flight_delay(const tf_route_flight *flight);

#endif
