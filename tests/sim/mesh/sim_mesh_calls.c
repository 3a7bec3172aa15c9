/* N5, P5, P6: a and c call each other's objects through member b, over circuits of two relays. Each relay fails and
 * returns while calls are in flight and references are held. callers.h checks the order and the answers. */
#include <inttypes.h>

#include "tests/sim/callers.h"
#include "tests/sim/mesh/shape.h"
#include "tests/sim/seeds.h"

#define CALLERS 2u
#define PATIENCE (120 * TF_SECOND)

typedef struct world {
    uint64_t seed;
    shape shape;
    caller callers[CALLERS];
    mesh_call *calls[CALLERS];
    uint64_t answered[CALLERS]; /* at the last fault */
} world;

static void on_failed(void *ctx, const char *what)
{
    const world *w = ctx;
    (void)fprintf(stderr, "%s\nseed %" PRIu64 "\n", what, w->seed);
    abort();
}

static void require_none(world *w, const char *wrong)
{
    if (wrong != NULL) {
        on_failed(w, wrong);
    }
}

static uint64_t below(const world *w, uint64_t bound)
{
    return tf_test_random_below(cluster_random(w->shape.cluster), bound);
}

static void on_turn(void *ctx, sim_node *node)
{
    world *w = ctx;
    caller *c = node->user;
    tf_time now = cluster_now(w->shape.cluster);
    tf_client_event event;
    if (c == NULL) {
        return;
    }
    while (tf_client_next_event(c->client, &event)) {
        require_none(w, caller_told(c, now, &event));
    }
    require_none(w, caller_pull(c, now));
    require_none(w, c->lost == 0 ? NULL : "a call was rejected");
}

static tf_time on_act(void *ctx, tf_time now)
{
    world *w = ctx;
    tf_time due = TF_NEVER;
    for (caller *c = w->callers; c < w->callers + CALLERS; c++) {
        require_none(w, c->act_at <= now ? caller_act(c, now) : NULL);
        due = tf_time_min(due, c->act_at);
    }
    return due;
}

static bool is_busy(const world *w, size_t i)
{
    return w->callers[i].waiting_count > 0 && w->callers[i].promised.target != TF_LOCAL_NONE;
}

static bool has_both_legs(const world *w, size_t i)
{
    return mesh_call_live_legs(w->calls[i]) == 2;
}

/* More answers than can have been on their way at the fault. */
static bool has_progressed(const world *w, size_t i)
{
    return w->callers[i].answered > w->answered[i] + CALLER_WAITING_MAX;
}

static bool is_released(const world *w, size_t i)
{
    return w->callers[i].waiting_count == 0 && !mesh_call_has_references(w->calls[i]);
}

static void run_until(world *w, bool (*holds)(const world *, size_t), const char *otherwise)
{
    for (tf_time end = cluster_now(w->shape.cluster) + PATIENCE; !holds(w, 0) || !holds(w, 1);) {
        require_none(w, cluster_now(w->shape.cluster) < end ? NULL : otherwise);
        mesh_run(w->shape.mesh, 1 + below(w, 20 * TF_MS));
    }
}

static void strike(world *w, void (*fault)(cluster *, sim_node *), sim_node *relay)
{
    run_until(w, is_busy, "no call is in flight");
    fault(w->shape.cluster, relay);
    for (size_t i = 0; i < CALLERS; i++) {
        w->answered[i] = w->callers[i].answered;
    }
}

static void revive(cluster *c, sim_node *relay)
{
    cluster_go(c, relay);
    cluster_start(c, relay);
}

static void begin(world *w, disk *storage)
{
    shape *s = &w->shape;
    const cluster_handlers handlers = {.ctx = w, .turn = on_turn, .act = on_act, .failed = on_failed};
    shape_build(s, w->seed, &handlers, "a+1 a+2 b+1 b+2 c+1 c+2");
    s->nodes['b']->config.disk = storage;
    sim_node *nodes[CALLERS] = {s->nodes['a'], s->nodes['c']};
    for (size_t i = 0; i < CALLERS; i++) {
        w->calls[i] = mesh_add_call(s->mesh, nodes[i], s->nodes['b']);
    }
    for (size_t i = 0; i < cluster_bearer_count(s->cluster); i++) {
        mesh_set_delay(cluster_bearer(s->cluster, i), TF_MS + below(w, 40 * TF_MS));
    }
    shape_start(s);
    for (unsigned i = 0; i < CALLERS; i++) {
        caller *c = nodes[i]->user = &w->callers[i];
        *c = (caller){
            .hub = nodes[i]->side.hub, .client = mesh_call_client(w->calls[i]), .random = cluster_random(s->cluster)};
        require_none(w, caller_begin(c, cluster_now(s->cluster), i, CALLERS) ? NULL : "an object was not made");
    }
}

/* Returns the trace. */
static uint64_t run_seed(uint64_t seed)
{
    static void (*const faults[])(cluster *, sim_node *) = {cluster_kill, cluster_pause, cluster_stop};
    world w = {.seed = seed};
    disk *storage = disk_new(DISK_SLOW, "b", seed, tf_test_mem());
    begin(&w, storage);
    for (size_t step = 0; step < 6; step++) {
        sim_node *relay = w.shape.nodes['1' + step % 2];
        sim_node *other = w.shape.nodes['2' - step % 2];
        run_until(&w, has_both_legs, "a relay that is back carries nothing");
        strike(&w, faults[(seed + step / 2) % 3], relay);
        if (below(&w, 4) == 0) { /* no relay is left for a while */
            faults[below(&w, 3)](w.shape.cluster, other);
            mesh_run(w.shape.mesh, below(&w, 15 * TF_SECOND));
            revive(w.shape.cluster, other);
        }
        run_until(&w, has_progressed, "calls are not answered through the other relay");
        strike(&w, revive, relay);
    }
    for (size_t i = 0; i < CALLERS; i++) {
        tf_client_stats stats;
        tf_client_get_stats(w.callers[i].client, &stats);
        require_none(&w, stats.sessions == 1 ? NULL : "the loss of a relay has ended a session");
        caller_finish(&w.callers[i], cluster_now(w.shape.cluster));
    }
    run_until(&w, is_released, "a call or a reference is left");
    uint64_t trace = cluster_trace(w.shape.cluster) ^ w.callers[0].trace ^ w.callers[1].trace;
    mesh_free(w.shape.mesh);
    disk_free(storage);
    return trace;
}

int main(int argc, char **argv)
{
    seeds range = {1, 2, false};
    if (!seeds_parse(&range, "sim_mesh_calls", argc, argv)) {
        return 2;
    }
    for (uint64_t seed = range.first; seed <= range.last; seed++) {
        uint64_t trace = run_seed(seed);
        require_none(&(world){.seed = seed}, run_seed(seed) == trace ? NULL : "two runs of one seed differ");
    }
    printf("seeds %" PRIu64 "..%" PRIu64 " passed\n", range.first, range.last);
    return 0;
}
