/* The nodes and dials of a case whose far end calls the vehicle through a depot. */
#ifndef TF_TESTS_SIM_NARROW_CIRCUIT_H
#define TF_TESTS_SIM_NARROW_CIRCUIT_H

#include "node/lab/sim/cluster.h"
#include "tests/sim/narrow/case.h"

/* Adds the depot, and returns the bearer by which the vehicle joins it. */
bearer *circuit_add_depot(cluster *nodes, const narrow_case *c, sim_node *vehicle, sim_node *caller);

#endif
