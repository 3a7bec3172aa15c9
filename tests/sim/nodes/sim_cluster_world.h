/* A small cluster for fixed cases: a relay R and two clients A and B that send numbered messages to one channel and are subscribed
 * to it. What they know survives their restarts, as an application's file would. One world at a time; a broken promise
 * fails the test (Check). */
#ifndef TF_TESTS_SIM_NODES_SIM_CLUSTER_WORLD_H
#define TF_TESTS_SIM_NODES_SIM_CLUSTER_WORLD_H

#include "node/lab/sim/cluster.h"
#include "tests/support/check_main.h"

#define APPS 2u
#define EVENT_TYPES 3u /* of bearers */

typedef struct app {
    sim_node *node;
    bearer *bearer;
    size_t channel;
    unsigned sent;           /* numbers 1 .. sent */
    unsigned acked;          /* of them */
    uint64_t next;           /* seq of the next activity */
    unsigned got[APPS];      /* numbers of each client, so far */
    tf_time got_at;          /* of the last activity */
    tf_time longest_gap;     /* between two activities; the test may reset it */
    unsigned told[NET_ENDS][EVENT_TYPES]; /* of its bearer's sessions */
    char why[NET_ENDS][128]; /* of the last loss */
} app;

typedef struct world {
    cluster *cluster;
    tf_test_heap heap; /* of the disk */
    disk *disk;
    sim_node *relay;
    sim_node *mirror; /* optional: a relay that copies the channel from R */
    app apps[APPS];
    bool flows;   /* every client sends once per step */
    tf_time step; /* FLOW_STEP unless it is changed */
    unsigned unreachable_warnings; /* in all logs */
} world;

#define FLOW_STEP (10 * TF_MS)

/* Both clients as `config`, less name and user; one way takes `delay`. Nothing runs yet. */
void world_make(world *w, uint64_t seed, const sim_node_config *config, tf_time delay);
/* The same nodes, without connections. */
void world_cast(world *w, uint64_t seed, const sim_node_config *config);
/* One more relay, with a disk of its own. */
sim_node *world_add_relay(world *w, const char *name);
void world_set_delay(bearer *b, tf_time delay);
void world_start(world *w); /* all three, and until all are connected */
void world_run(world *w, tf_time span);
void world_flow(world *w, bool on);
/* Stops the flow; within `span` all must be acked and delivered to all. Frees the world, gives its trace. */
uint64_t world_finish(world *w, tf_time span);

/* Changes of both directions of a client's connection. */
void world_stream_hole(app *a, bool on);
void world_datagram_hole(app *a, bool on);
void world_cut(app *a);
tf_link_stats world_link_stats(const app *a, unsigned end);
bearer_stats world_bearer_stats(const app *a);

#endif
