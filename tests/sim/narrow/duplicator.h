/* The reference for forwarded datagrams: a sender that puts a raw copy of each on every unmetered uplink. */
#ifndef TF_TESTS_SIM_NARROW_DUPLICATOR_H
#define TF_TESTS_SIM_NARROW_DUPLICATOR_H

#include "tests/sim/narrow/case.h"
#include "tests/sim/narrow/transfer.h"

/* Sends the flow over new uplinks like those of the case, and records the delay of each datagram's first copy. As in the
 * link, a copy that is a second late counts as lost. */
void duplicator_run(const narrow_case *c, transfer *flow, uint64_t seed);

#endif
