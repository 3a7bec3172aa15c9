/* The event loop of a cluster. */
#include "node/lab/sim/cluster.h"

#include <stdio.h>
#include <stdlib.h>

#include "node/lab/sim/cluster_internal.h"

#define EVENTS_AT_ONCE_MAX 1000000u

void *cluster_alloc(size_t size)
{
    void *memory = calloc(1, size);
    if (memory == NULL) {
        (void)fprintf(stderr, "sim/cluster: out of memory\n");
        abort();
    }
    return memory;
}

void cluster_fail(const sim_node *node, const char *what)
{
    char text[512];
    const cluster *c = cluster_member_of(node)->cluster;
    (void)snprintf(text, sizeof(text), "node %s, at %llu us: %s", node->config.name, (unsigned long long)cluster_now(c),
                   what);
    c->handlers.failed(c->handlers.ctx, text);
    abort();
}

cluster *cluster_new(uint64_t seed, const cluster_handlers *handlers)
{
    cluster *c = cluster_alloc(sizeof(*c));
    c->handlers = *handlers;
    c->call_at = TF_NEVER;
    tf_test_random_init(&c->random, seed);
    c->world = sim_world_new(tf_test_random_u64(&c->random));
    return c;
}

void cluster_free(cluster *c)
{
    if (c == NULL) {
        return;
    }
    for (size_t i = 0; i < c->node_count; i++) {
        cluster_kill(c, cluster_node(c, i));
    }
    sim_world_free(c->world);
    for (size_t i = 0; i < c->node_count; i++) {
        cluster_node_free(cluster_node(c, i));
    }
    for (size_t i = 0; i < c->bearer_count; i++) {
        free(c->bearers[i]);
    }
    free(c);
}

size_t cluster_node_count(const cluster *c)
{
    return c->node_count;
}

sim_node *cluster_node(const cluster *c, size_t index)
{
    return &c->members[index]->open;
}

/* -- time ---------------------------------------------------------------------------------------------------------- */

/* One disk can give another one work, because they may share a store or a scheduler of threads. Returns the time of
 * the next attempt to open one. */
static tf_time watch_disks(const cluster *c)
{
    tf_time retry_at = TF_NEVER;
    for (size_t i = 0; i < c->node_count; i++) {
        cluster_member *m = c->members[i];
        if (m->open.config.disk != NULL) {
            cluster_node_watch_disk(&m->open);
            retry_at = m->open.waits_for_disk ? tf_time_min(retry_at, m->retry_at) : retry_at;
        }
    }
    return retry_at;
}

static void act(cluster *c)
{
    c->call_at = TF_NEVER;
    if (c->handlers.act != NULL) {
        cluster_call_at(c, c->handlers.act(c->handlers.ctx, cluster_now(c)));
    }
    for (size_t i = 0; i < c->node_count; i++) {
        sim_node *node = cluster_node(c, i);
        if (c->handlers.needs_turn == NULL || c->handlers.needs_turn(c->handlers.ctx, node)) {
            cluster_node_run(node);
        }
    }
}

bool cluster_run(cluster *c, tf_time until)
{
    c->halted = false;
    for (unsigned at_once = 0; !c->halted;) {
        tf_time before = cluster_now(c);
        tf_time next = watch_disks(c);
        next = tf_time_min(next, c->call_at);
        sim_host *host = sim_world_next(c->world, tf_time_max(before, tf_time_min(next, until)));
        if (host != NULL) {
            cluster_node_run(sim_host_user(host));
        } else if (next > until || next == TF_NEVER) {
            break;
        } else if (c->call_at <= cluster_now(c)) {
            act(c);
        }
        if (c->handlers.check != NULL) {
            c->handlers.check(c->handlers.ctx);
        }
        at_once = cluster_now(c) > before ? 0 : at_once + 1;
        if (at_once > EVENTS_AT_ONCE_MAX) {
            cluster_fail(host != NULL ? sim_host_user(host) : cluster_node(c, 0), "virtual time does not advance");
        }
    }
    return c->halted;
}

void cluster_halt(cluster *c)
{
    c->halted = true;
}

tf_time cluster_now(const cluster *c)
{
    return sim_world_now(c->world);
}

int64_t cluster_wall_ms(const cluster *c, const sim_node *node)
{
    return SIM_EPOCH_MS + (int64_t)(cluster_now(c) / TF_MS) + cluster_member_of(node)->clock_offset_ms;
}

void cluster_shift_clock(sim_node *node, int64_t by_ms)
{
    cluster_member *m = cluster_member_of(node);
    m->clock_offset_ms += by_ms;
    sim_host_set_clock_offset(node->host, m->clock_offset_ms);
}

void cluster_call_at(cluster *c, tf_time at)
{
    c->call_at = tf_time_min(c->call_at, tf_time_max(at, cluster_now(c)));
}

tf_test_random *cluster_random(cluster *c)
{
    return &c->random;
}

/* -- the trace ----------------------------------------------------------------------------------------------------- */

static uint64_t mixed(uint64_t trace, uint64_t value)
{
    trace = (trace ^ value) * UINT64_C(0x9e3779b97f4a7c15);
    return trace ^ trace >> 29;
}

void cluster_mix(cluster *c, uint64_t value)
{
    c->trace = mixed(c->trace, value);
}

uint64_t cluster_trace(const cluster *c)
{
    uint64_t trace = mixed(c->trace, sim_world_trace(c->world));
    for (size_t i = 0; i < c->node_count; i++) {
        const disk *d = cluster_node(c, i)->config.disk;
        trace = mixed(trace, d == NULL ? 0 : disk_trace(d));
    }
    return trace;
}
