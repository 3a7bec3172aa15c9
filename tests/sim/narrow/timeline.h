/* The timeline of sim_narrow: the state of a connection's sending end, one line at a time. */
#ifndef TF_TESTS_SIM_NARROW_TIMELINE_H
#define TF_TESTS_SIM_NARROW_TIMELINE_H

#include "node/lab/sim/cluster.h"
#include "tests/sim/narrow/case.h"

typedef struct timeline {
    bearer *bearer;
    unsigned end;
    tf_time interval;
    uint64_t delivered; /* this and the next: at the last line */
    net_bottleneck_stats stats[NARROW_UPLINKS_MAX];
} timeline;

void timeline_print_legend(void);
/* `delivered`: bytes of the backlog so far. `delay`: the longest of a small message since the last line. */
void timeline_print(timeline *t, double second, uint64_t delivered, tf_time delay);

#endif
