/* Meshes from a short description. */
#ifndef TF_TESTS_SIM_MESH_SHAPE_H
#define TF_TESTS_SIM_MESH_SHAPE_H

#include "tests/sim/mesh.h"

typedef struct shape {
    mesh *mesh;
    cluster *cluster;
    sim_node *nodes[128]; /* by name */
    char names[128][2];
} shape;

/* Each node is one character. "a>1" calls through relay 1, "b+1" joins it, and "1=2" is transit. Connections are separated
 * by one space, and numbered in order. No node is started. */
void shape_build(shape *s, uint64_t seed, const cluster_handlers *handlers, const char *text);
void shape_start(const shape *s);
/* Sums over the running nodes. */
tf_circuits_stats shape_totals(const shape *s);
/* Session messages that have been sent on the current connections. */
uint64_t shape_messages(const shape *s);

#endif
