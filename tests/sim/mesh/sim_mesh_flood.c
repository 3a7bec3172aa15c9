/* N6: measures the traffic of lookups that reach every relay, and checks that a relay forwards each only once. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/mesh/shape.h"

#define LOOKUPS 10u
#define SPACING (2 * TF_SECOND) /* long enough that two lookups share no packet */

static void on_failed(void *ctx, const char *what)
{
    (void)ctx;
    (void)fprintf(stderr, "%s\n", what);
    abort();
}

static void on_ready(void *user, tf_pipe *pipe)
{
    unsigned *refusals = user;
    if (tf_slice_eq(tf_pipe_get_info(pipe).code, tf_slice_str("unreachable"))) {
        (*refusals)++;
        tf_pipe_free(pipe);
    }
}

/* Returns the bytes that the relays have sent to each other meanwhile. */
static uint64_t run(const shape *s, unsigned rounds, bool with_lookups)
{
    bearer *access = cluster_bearer(s->cluster, 0);
    mesh_node *caller = mesh_node_of(s->mesh, s->nodes['a']);
    uint64_t before = cluster_written(s->cluster) - bearer_written(access);
    unsigned refusals = 0;
    tf_pipe_owner owner = {.ready = &caller->ready, {on_ready, &refusals}};
    for (unsigned i = 0; i < rounds; i++) {
        tf_pipe *pipe = NULL;
        TF_ASSERT(!with_lookups || tf_circuits_open(caller->circuits, cluster_now(s->cluster), bearer_conn(access, 0),
                                                    &(tf_node_id){{0}}, &owner, &pipe) == TF_OK);
        mesh_run(s->mesh, SPACING);
    }
    TF_ASSERT(refusals == (with_lookups ? rounds : 0));
    return cluster_written(s->cluster) - bearer_written(access) - before;
}

/* A ring in which each relay also dials the one that is `stride` places ahead. */
static void measure(size_t relays, size_t stride)
{
    shape s;
    shape_build(&s, 1, &(cluster_handlers){.failed = on_failed}, "a>1");
    for (size_t i = 1; i < relays; i++) {
        (void)cluster_relay(s.cluster, &(sim_node_config){.name = "relay"});
    }
    for (size_t i = 0; i < 2 * relays; i++) {
        sim_node *to = cluster_node(s.cluster, 1 + (i / 2 + (i % 2 == 0 ? 1 : stride)) % relays);
        mesh_set_delay(mesh_connect(s.mesh, cluster_node(s.cluster, 1 + i / 2), to, MESH_TRANSIT), 10 * TF_MS);
    }
    shape_start(&s);
    (void)run(&s, 2, false);
    uint64_t first = run(&s, 1, true);
    uint64_t later = run(&s, LOOKUPS, true) / LOOKUPS;
    tf_circuits_stats totals = shape_totals(&s);
    uint64_t queries = totals.queries_sent / (LOOKUPS + 1);
    printf("%zu relays, %zu connections: %" PRIu64 " queries and %" PRIu64 " bytes a lookup; %" PRIu64
           " bytes for the first\n",
           relays, 2 * relays, queries, later, first);
    TF_ASSERT(totals.queries_sent - totals.queries_repeated == (uint64_t)(relays - 1) * (LOOKUPS + 1));
    TF_ASSERT(queries <= 3 * relays + 1);
    mesh_run(s.mesh, TF_LOOKUP_AGE + 5 * TF_SECOND);
    TF_ASSERT(mesh_find_leftover(s.mesh) == NULL);
    mesh_free(s.mesh);
}

int main(void)
{
    measure(10, 3);
    if (getenv("TF_QUICK") == NULL) {
        measure(100, 13);
    } else {
        (void)puts("skipped 100 relays: tests/run all runs it\n1 passed, 0 failed, 1 skipped");
    }
    return 0;
}
