/* How many unconfirmed bytes one route may have, and how fast a backlog may enter it. More than the path delivers in a
 * round trip only waits in a queue, ahead of later messages. The window is the highest recent rate times a target delay, which
 * is somewhat above the base: the delay without a queue of our own. Plain struct. Pure. */
#ifndef TF_PATHS_LINK_FLIGHT_H
#define TF_PATHS_LINK_FLIGHT_H

#include "paths/link_lateness.h"
#include "proto/amounts.h"
#include "proto/limits.h"

#define TF_FLIGHT_INITIAL ((size_t)10240)
#define TF_FLIGHT_LONG_QUEUE (200 * TF_MS) /* more than our own window keeps on a usual path */
#define TF_FLIGHT_PAUSE (10 * TF_SECOND)   /* after so long without data, the path may be a different one */

typedef enum tf_flight_phase {
    TF_FLIGHT_STARTING, /* no queue was seen yet: the window doubles in each round trip */
    TF_FLIGHT_STEADY,
    TF_FLIGHT_DRAINING /* the window is at most half until the base has been measured again */
} tf_flight_phase;

/* The samples of one round trip. A round is full if it used at least half of the window. */
typedef struct tf_flight_round {
    tf_time since;
    tf_time span; /* in which the bytes were delivered, without outages */
    tf_time least_delay;
    tf_time most_delay;
    uint64_t peak_rate;
    size_t most_flight;
    size_t delivered;
    size_t delivered_before; /* in the previous round */
} tf_flight_round;

/* Rates are in bytes a second. */
typedef struct tf_route_flight {
    size_t window;
    tf_time base;      /* 0: not measured */
    tf_time best_base; /* the least that it has been */
    tf_time queue;     /* that stood during the last round */
    tf_time jitter;
    tf_time last_delay;
    tf_time outer_rtt;    /* as in the last sample */
    uint64_t rate;        /* a lower bound until a queue was seen */
    uint64_t max_rate[2]; /* of the current period, and of the one before */
    tf_time period;       /* its length so far */
    uint64_t best_rate;
    tf_time reported_at; /* when the last ack would have come without its lateness */
    tf_link_lateness lateness;
    tf_time pace_at;
    tf_time wake_at; /* a backlog may be waiting for pacing until then */
    tf_flight_round round;
    tf_flight_phase phase;
    uint8_t high_rounds;   /* full ones in a row with a long queue */
    uint8_t repair_rounds; /* that are still affected by the repair of a loss */
    /* The last drain */
    uint8_t rounds;     /* full ones since then, or since the queue was empty */
    uint8_t backoff;    /* drains found the base unchanged, so a long queue triggers them less often */
    bool peer_queue;    /* the base contains the queue of the peer's backlog */
    tf_time drain_at;   /* when it began */
    tf_time drained_at; /* when it gave its first sample; 0: not yet */
    tf_time new_base;   /* the least of its samples */
    size_t undrained;   /* the window before it */
    uint64_t old_rate;  /* at its end */
} tf_route_flight;

typedef struct tf_flight_sample {
    tf_time sent_at;
    size_t flight;      /* unconfirmed bytes just after it was sent */
    size_t delivered;   /* bytes that this sample confirms */
    tf_time distance;   /* the least round trip of the route's probes */
    uint32_t peer_time; /* with has_time: when the peer received it */
    bool has_time;
    bool peer_sends;    /* a backlog of the peer's is arriving, so acks wait in its queue */
    tf_time outer_rtt;  /* see tf_link_set_circuit_outer_rtt */
    size_t most_window; /* that the route may assume without having measured it; 0: any */
} tf_flight_sample;

void tf_route_flight_init(tf_route_flight *flight);
/* Starts from what another route has measured on the same path. */
void tf_route_flight_join(tf_route_flight *flight, const tf_route_flight *other);
/* The route replaces that one on the same path, and continues with its estimates. */
void tf_route_flight_inherit(tf_route_flight *flight, const tf_route_flight *other);
/* Data is about to be sent and nothing is unconfirmed. After a long pause the path may be a different one. */
void tf_route_flight_resume(tf_route_flight *flight, tf_time now);
void tf_route_flight_sent(tf_route_flight *flight, tf_time now, size_t bytes);
void tf_route_flight_confirmed(tf_route_flight *flight, tf_time now, const tf_flight_sample *sample);

/* Other traffic keeps a long queue on the path. */
bool tf_route_flight_is_contested(const tf_route_flight *flight);
/* The path is so short and fast that the processors limit it. */
bool tf_route_flight_is_fast(const tf_route_flight *flight);
/* The window, plus the bytes that have probably arrived while their ack is late. */
size_t tf_route_flight_window(const tf_route_flight *flight, tf_time now);
/* When pacing and that window next make room without an ack. It may be in the past. */
tf_time tf_route_flight_deadline(const tf_route_flight *flight, size_t unconfirmed);
/* The bytes of a backlog that pacing allows now. */
size_t tf_route_flight_paced(const tf_route_flight *flight, tf_time now);
/* With `waiting` bytes to send, the route sends only while fewer than this are unconfirmed. It is above the window, to
 * leave room for urgent messages. */
size_t tf_route_flight_limit(const tf_route_flight *flight, tf_time now, size_t waiting);
/* A size whose transmission is short compared with the target delay. */
size_t tf_route_flight_piece(const tf_route_flight *flight);
/* How long so many bytes take. */
tf_time tf_route_flight_time(const tf_route_flight *flight, size_t bytes);
/* The round trip with a full window. */
tf_time tf_route_flight_delay(const tf_route_flight *flight);

#endif
