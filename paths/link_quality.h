/* Finds uplinks that are alive but too poor to rely on (PROTOCOL.md L14). link_slots.c gives them substitutes.
 * Each end judges its own sending. Pure. Not thread-safe. */
#ifndef TF_PATHS_LINK_QUALITY_H
#define TF_PATHS_LINK_QUALITY_H

#include "paths/link.h"

#define TF_QUALITY_RATES 5u

/* Why a leg is poor, the weightiest first. */
typedef enum tf_poor {
    TF_POOR_DELAY,  /* its round trip exceeds max_delay */
    TF_POOR_FLOWS,  /* the datagrams of flows wait too long or are lost */
    TF_POOR_RATE,   /* it has fallen below the steady traffic that it carried before */
    TF_POOR_SLOWER, /* another unmetered leg has a much shorter round trip */
    TF_POOR_COUNT
} tf_poor;

/* The verdict on one cause. */
typedef struct tf_link_grade {
    bool poor;
    uint8_t strikes;  /* for bad rounds in a row, until it is poor */
    uint8_t relapses; /* each doubles the time for which it has to be good */
    tf_time at;       /* while poor, the last bad round; else when it recovered, or 0 */
} tf_link_grade;

/* Of one leg. Zeroed at first. */
typedef struct tf_link_quality {
    tf_link_grade grades[TF_POOR_COUNT];
    const char *reported;
    bool steady; /* a route has been up for the whole round */
    /* the round trip */
    uint8_t inquiries;
    tf_time delay; /* the least of the last round; 0: unknown */
    tf_time least; /* of the samples since `delay_at`; 0: there is none */
    tf_time delay_at;
    tf_time bulk_until;                /* the peer may be sending a backlog */
    uint64_t calm_rate;                /* bytes a second that arrived while the round trip was short */
    tf_time loaded_at;                 /* when enough was last unconfirmed to cause a queue; 0: never */
    uint64_t samples[TF_ROUTE_COUNT];  /* the route's counter when it was last looked at */
    uint64_t received[TF_ROUTE_COUNT]; /* this and the next: the routes' counters at `delay_at` */
    uint64_t segments[TF_ROUTE_COUNT];
    /* the datagrams of flows in this round */
    uint64_t flow_next[TF_ROUTE_COUNT]; /* one past the last seq that the route started; 0: none */
    uint64_t flow_started;
    uint64_t flow_skipped;
    uint64_t flow_streamed; /* started by the stream, which loses none */
    tf_time flow_wait;      /* the sum over those started */
    /* the rate, in bytes a second */
    uint64_t carried[TF_ROUTE_COUNT]; /* the routes' counters of bytes when the round began */
    uint64_t rates[TF_QUALITY_RATES]; /* of the last rounds without a backlog */
    uint64_t deficit;                 /* bytes by which it has fallen behind that traffic */
} tf_link_quality;

/* What the legs share. Zeroed at first. */
typedef struct tf_link_round {
    tf_time began;
    tf_time full; /* how long the link's budget was used up since */
    bool peer_floods;
} tf_link_round;

/* "delay", "flows", "rate" or "slower"; NULL: the leg is not poor. The text is static. */
const char *tf_link_poor_reason(const tf_link *leg);
/* The leg's least round trip of late. 0: unknown, or the link has no other leg. */
tf_time tf_link_path_delay(const tf_link *leg);
/* The peer does not limit the queue that its backlog builds, so round trips say nothing while it sends one. */
void tf_link_expect_floods(tf_link *link);
/* True once after each change of tf_link_poor_reason. */
bool tf_link_take_quality_change(tf_link *leg);

#endif
