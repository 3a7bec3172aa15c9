/* Pipes between two whole nodes. Random worlds check N1: exact bytes, EOF only after an explicit end, no failure without
 * a cause, and nothing left over. Fixed worlds check N2: throughput, fairness and queueing delay in virtual time. */
#include <inttypes.h>

#include "node/lab/sim/cluster.h"
#include "node/mesh/pipe_internal.h"
#include "node/runtime/inspect.h"
#include "tests/sim/seeds.h"

#define FLOWS 8u
#define REQUIRE(w, condition) ((condition) ? (void)0 : failed(w, #condition))

typedef struct end {
    tf_pipe *pipe;
    uint64_t size; /* of its output */
    uint64_t written;
    uint64_t read;
    bool paused;
    bool ended;
    bool quit; /* it freed the pipe early */
    bool complete;
} end;

typedef struct world {
    cluster *cluster;
    bearer *bearer;
    bearer *datagrams; /* the routes have separate lines, and so separate addresses */
    end ends[FLOWS][2];
    uint64_t seed;
    tf_time calm_at; /* no faults from then on */
    size_t opened;
    size_t flows;
    bool lost; /* a session */
} world;

[[noreturn]] static void failed(void *ctx, const char *what)
{
    (void)fprintf(stderr, "seed %" PRIu64 ": %s\n", ((world *)ctx)->seed, what);
    abort();
}

static uint64_t below(const world *w, uint64_t bound)
{
    return tf_test_random_below(cluster_random(w->cluster), bound);
}

/* The content of a flow. Its period is a prime, so that no misplaced block matches. */
static tf_slice content(size_t flow, uint64_t offset, size_t len)
{
    enum { PERIOD = 65521 };
    static uint8_t bytes[2 * PERIOD];
    static size_t filled;
    for (; filled < sizeof(bytes); filled++) {
        bytes[filled] = (uint8_t)((uint32_t)(filled % PERIOD) * 2654435761u >> 24);
    }
    return tf_slice_of(bytes + (offset + flow * 1000) % PERIOD, len);
}

static void serve(world *w, size_t flow, unsigned side)
{
    end *e = &w->ends[flow][side];
    const end *other = &w->ends[flow][1 - side];
    size_t len = tf_pipe_min(TF_PIPE_BUFFER, e->size - e->written);
    if (e->pipe == NULL || e->paused) {
        return;
    }
    if (tf_pipe_write(e->pipe, content(flow, e->written, len), &len) == TF_OK && (e->written += len) == e->size) {
        tf_pipe_end(e->pipe);
        e->ended = true;
    }
    for (tf_slice bytes; (bytes = tf_pipe_peek(e->pipe)).len > 0; e->read += bytes.len) {
        REQUIRE(w, tf_slice_eq(bytes, content(flow, e->read, bytes.len)));
        tf_pipe_consume(e->pipe, bytes.len);
    }
    tf_pipe_info info = tf_pipe_get_info(e->pipe);
    e->complete = info.input_ended;
    REQUIRE(w, !e->complete || e->read == other->size);
    REQUIRE(w, info.state != TF_PIPE_FAILED || other->quit || w->lost);
    REQUIRE(w, info.state != TF_PIPE_DONE || e->complete);
    if (info.state >= TF_PIPE_DONE) {
        tf_pipe_free(e->pipe);
        e->pipe = NULL;
    }
}

static void on_pipe(void *user, tf_pipe *pipe)
{
    const sim_node *node = user;
    world *w = node->user;
    size_t flow = (size_t)(tf_pipe_get_info(pipe).service.data[0] - 'a');
    end *e = &w->ends[flow][node->index];
    if (e->pipe != pipe) { /* accepted, perhaps for the second time after a lost session */
        tf_pipe_free(e->pipe);
        *e = (end){.pipe = pipe, .size = e->size};
    }
    serve(w, flow, node->index);
}

static void turn(void *ctx, sim_node *node)
{
    tf_node_event event;
    (void)ctx;
    while (tf_node_next_event(node->node, &event)) { /* it calls the handlers of pipes */
    }
}

static tf_slice service_of(size_t flow)
{
    return tf_slice_of(&"abcdefgh"[flow], 1);
}

static void started(void *ctx, sim_node *node)
{
    tf_node_service services[FLOWS];
    for (size_t i = 0; i < FLOWS; i++) {
        services[i] = (tf_node_service){.name = service_of(i), .handler = {on_pipe, node}};
    }
    node->user = ctx;
    REQUIRE(ctx, tf_node_set_services(node->node, services, FLOWS) == TF_OK);
}

static void ending(void *ctx, sim_node *node)
{
    world *w = ctx;
    w->lost = true;
    for (size_t i = 0; i < FLOWS; i++) {
        w->ends[i][node->index].pipe = NULL;
    }
}

static void disturb(world *w)
{
    unsigned side = (unsigned)below(w, 2);
    end *e = &w->ends[below(w, FLOWS)][side];
    net_path *path = net_path_of(bearer_net(w->datagrams), side);
    uint64_t choice = below(w, 100);
    if (choice < 30) {
        e->paused = !e->paused;
    } else if (choice < 36 && e->pipe != NULL) {
        tf_pipe_free(e->pipe);
        e->pipe = NULL;
        e->quit = true;
    } else if (choice < 50) {
        path->hole = below(w, 3) == 0;
        path->loss = path->repeat = (unsigned)below(w, 100);
    } else if (choice < 54) {
        bearer_cut(w->bearer, (size_t[]){(size_t)below(w, 9000), 0}, (tf_time[]){0, 50 * TF_MS});
    } else if (choice < 56 && w->seed % 3 == 0) {
        cluster_kill(w->cluster, cluster_node(w->cluster, 1));
        cluster_start(w->cluster, cluster_node(w->cluster, 1));
    }
}

static tf_time act(void *ctx, tf_time now)
{
    world *w = ctx;
    if (w->opened < w->flows && below(w, 4) == 0) {
        sim_node *client = cluster_node(w->cluster, 0);
        sim_host_enter(client->host);
        REQUIRE(w, tf_peer_open_pipe(client->dials[0]->peer, service_of(w->opened), &(tf_pipe_handler){on_pipe, client},
                                     &w->ends[w->opened][0].pipe) == TF_OK);
        w->opened++;
    }
    if (now < w->calm_at) {
        disturb(w);
    }
    for (unsigned i = 0; i < 2 * FLOWS; i++) {
        w->ends[i / 2][i % 2].paused &= now < w->calm_at;
        serve(w, i / 2, i % 2);
    }
    return now < w->calm_at || w->opened < w->flows ? now + 20 * TF_MS : TF_NEVER;
}

static void set_paths(const world *w, tf_time rtt, uint64_t rate)
{
    for (unsigned side = 0; side < 2; side++) {
        *net_path_of(bearer_net(w->datagrams), side) = (net_path){.delay = rtt / 2, .rate = rate, .queue = 4u << 20};
        *net_pipe_of(bearer_net(w->bearer), side) = (net_pipe){.delay = rtt / 2, .rate = rate, .buffer = 4u << 20};
    }
}

static void begin(world *w, const sim_node_config *config)
{
    cluster_handlers handlers = {w, started, ending, turn, act, .failed = failed};
    w->cluster = cluster_new(w->seed, &handlers);
    sim_node *client = cluster_client(w->cluster, config);
    sim_node *relay = cluster_relay(w->cluster, config);
    w->bearer = cluster_join(w->cluster, client, relay);
    w->datagrams = cluster_wire(w->cluster, client, 1, relay, 1);
    client->dials[0]->uri.datagram = cluster_address(relay, 1).address;
    client->dials[0]->uri.has_datagram = true;
    cluster_start(w->cluster, relay);
    cluster_start(w->cluster, client);
    cluster_call_at(w->cluster, TF_SECOND);
}

static uint64_t random_world(uint64_t seed)
{
    world w = {.seed = seed, .calm_at = 3 * TF_SECOND, .flows = FLOWS};
    begin(&w, &(sim_node_config){.name = "node",
                                 .window_bytes = seed % 4 == 0 ? 1u << 16 : 0,
                                 .hub = {.max_message = seed % 5 == 0 ? TF_MESSAGE_MIN_LIMIT : 0}});
    set_paths(&w, (1 + below(&w, 100)) * TF_MS, 1u << 20);
    for (unsigned i = 0; i < 2 * FLOWS; i++) {
        w.ends[i / 2][i % 2].size = below(&w, (uint64_t)1 << 3 * below(&w, 7));
    }
    (void)cluster_run(w.cluster, 60 * TF_SECOND);
    for (unsigned i = 0; i < 2 * FLOWS; i++) {
        const end *e = &w.ends[i / 2][i % 2];
        const end *other = &w.ends[i / 2][1 - i % 2];
        REQUIRE(&w, e->complete || e->quit || (other->quit && !other->ended) || w.lost);
    }
    for (unsigned side = 0; side < 2; side++) {
        tf_hub_stats stats;
        tf_hub_get_stats(cluster_node(w.cluster, side)->side.hub, &stats);
        const tf_pipe_group *group = bearer_conn(w.bearer, side)->pipes;
        REQUIRE(&w, tf_pipes_count(tf_node_inspect(cluster_node(w.cluster, side)->node).pipes) == 0);
        REQUIRE(&w, stats.refs.records == 2); /* the roots */
        REQUIRE(&w, group == NULL || (group->growth == 0 && !group->older.is_set));
    }
    uint64_t trace = cluster_trace(w.cluster);
    cluster_free(w.cluster);
    return trace;
}

/* Two endless uploads through a deep queue. The round-trip time changes after two seconds. */
static void bulk_world(tf_time first_rtt, tf_time rtt, uint64_t rate)
{
    world w = {.flows = 2, .ends = {{{.size = UINT64_MAX}}, {{.size = UINT64_MAX}}}};
    begin(&w, &(sim_node_config){.name = "node"});
    set_paths(&w, first_rtt, rate);
    (void)cluster_run(w.cluster, 3 * TF_SECOND);
    set_paths(&w, rtt, rate);
    (void)cluster_run(w.cluster, 3 * TF_SECOND + 60 * rtt);
    uint64_t before[] = {w.ends[0][1].read, w.ends[1][1].read};
    uint64_t product = rate * rtt / TF_SECOND;
    for (unsigned i = 0; i < 100; i++) {
        (void)cluster_run(w.cluster, cluster_now(w.cluster) + rtt / 2);
        tf_link_stats stats;
        tf_link_get_stats(bearer_conn(w.bearer, 0)->link, &stats);
        REQUIRE(&w, stats.ring_bytes < 3 * product);
    }
    for (unsigned i = 0; i < 2; i++) {
        uint64_t percent = (w.ends[i][1].read - before[i]) * 2 / product;
        (void)fprintf(stderr, "RTT %" PRIu64 " ms: pipe %u has %" PRIu64 "%% of the path\n", rtt / TF_MS, i, percent);
        REQUIRE(&w, percent >= 40);
    }
    cluster_free(w.cluster);
}

/* The bytes that each pipe delivers in this time. */
static void measure(world *w, tf_time span, uint64_t out[2])
{
    uint64_t before[] = {w->ends[0][1].read, w->ends[1][1].read};
    (void)cluster_run(w->cluster, cluster_now(w->cluster) + span);
    for (unsigned i = 0; i < 2; i++) {
        out[i] = w->ends[i][1].read - before[i];
    }
}

/* Each of two open pipes in turn becomes the low one. */
static void priority_world(void)
{
    world w = {.flows = 2, .ends = {{{.size = UINT64_MAX}}, {{.size = UINT64_MAX}}}};
    begin(&w, &(sim_node_config){.name = "node"});
    set_paths(&w, 50 * TF_MS, 125000);
    (void)cluster_run(w.cluster, 3 * TF_SECOND);
    for (unsigned low = 0; low < 2; low++) {
        uint64_t got[2];
        REQUIRE(&w, tf_pipe_set_priority(w.ends[low][0].pipe, TF_PRIORITY_LOW) == TF_OK);
        REQUIRE(&w, tf_pipe_set_priority(w.ends[1 - low][0].pipe, TF_PRIORITY_NORMAL) == TF_OK);
        measure(&w, TF_SECOND, got);
        measure(&w, 5 * TF_SECOND, got);
        REQUIRE(&w, got[low] * 12 < got[1 - low] && got[low] * 30 > got[1 - low]);
    }
    cluster_free(w.cluster);
}

/* The credit of one pipe grows to the 3.75 MB that 50 Mbit/s hold in 600 ms. */
static void satellite_world(void)
{
    const uint64_t rate = 6250000;
    world w = {.flows = 1, .ends = {{{.size = UINT64_MAX}}}};
    uint64_t got[2] = {0};
    begin(&w, &(sim_node_config){.name = "node"});
    set_paths(&w, 600 * TF_MS, rate);
    while (got[0] < rate * 3 * 85 / 100) {
        REQUIRE(&w, cluster_now(w.cluster) < 30 * TF_SECOND);
        measure(&w, 3 * TF_SECOND, got);
        (void)fprintf(stderr, "RTT 600 ms: a lone pipe has %" PRIu64 "%% of the path\n", got[0] * 100 / 3 / rate);
    }
    cluster_free(w.cluster);
}

int main(int argc, char **argv)
{
    seeds range = {.first = 1, .last = 300};
    if (!seeds_parse(&range, "sim_pipes", argc, argv)) {
        return 2;
    }
    for (uint64_t seed = range.first; seed <= range.last; seed++) {
        uint64_t trace = random_world(seed);
        if (range.verbose) {
            (void)printf("seed %" PRIu64 ": trace %" PRIx64 "\n", seed, trace);
        }
        REQUIRE(&(world){.seed = seed}, trace == random_world(seed));
    }
    bulk_world(40 * TF_MS, 40 * TF_MS, 6250000);
    bulk_world(600 * TF_MS, 600 * TF_MS, 500000);
    bulk_world(10 * TF_MS, 200 * TF_MS, 1000000);
    priority_world();
    satellite_world();
    return 0;
}
