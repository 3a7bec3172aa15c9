/* Finds uplinks that are alive but too poor to rely on (PROTOCOL.md L14). slots.c gives them substitutes. */
#ifndef TF_PATHS_PLAN_QUALITY_H
#define TF_PATHS_PLAN_QUALITY_H

#include "paths/link.h"

#define TF_QUALITY_RATES 3u

/* Why a leg is poor, the weightiest first. */
typedef enum tf_poor {
    TF_POOR_DELAY,  /* its round trip exceeds max_delay */
    TF_POOR_FLOWS,  /* the datagrams of flows wait too long or are lost */
    TF_POOR_RATE,   /* it has fallen below the steady traffic that it carried before */
    TF_POOR_SLOWER, /* another unmetered leg has a much shorter round trip */
    TF_POOR_COUNT
} tf_poor;

/* The verdict on one cause. */
typedef struct tf_plan_grade {
    bool poor;
    uint8_t strikes;  /* for bad rounds in a row, until it is poor */
    uint8_t relapses; /* each doubles the time for which it has to be good */
    tf_time at;       /* while poor, the last bad round; else when it recovered, or 0 */
} tf_plan_grade;

/* Of one leg. Zeroed at first. */
typedef struct tf_plan_quality {
    tf_plan_grade grades[TF_POOR_COUNT];
    const char *reported;
    bool steady; /* a route has been up for the whole round */
    /* the round trip */
    uint8_t inquiries;
    tf_time delay; /* the least of the last round; 0: unknown */
    tf_time shortest; /* of all rounds; a route's own estimate starts again after a stall, often behind a queue */
    tf_time least; /* of the samples since `delay_at`; 0: there is none */
    tf_time delay_at;
    tf_time paused_until;              /* the backlog waits, to show the round trip without it */
    tf_time paused_for;                /* the round trip that caused that pause */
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
} tf_plan_quality;

/* What the legs share. Zeroed at first. */
typedef struct tf_plan_round {
    tf_time began;
    tf_time full;    /* how long the link's budget was used up since */
    bool is_starved; /* see tf_link_report_flows */
} tf_plan_round;

#endif
