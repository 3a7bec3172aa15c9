/* N5, N6: member a sends to a channel of member b and subscribes to it, while relays and b crash and connections are cut.
 * Every message must be acked and come back exactly once and in order. Then the mesh must be silent and hold nothing. */
#include <inttypes.h>

#include "tests/sim/mesh/shape.h"
#include "tests/sim/seeds.h"

#define BODY_MAX 70000u
#define RECOVERY_SECONDS 120u
#define FORGET (TF_LOOKUP_AGE + 30 * TF_SECOND)

static const char *const shapes[] = {
    "a+1 a+2 b+1 b+2",                         /* two relays */
    "a+1 b+4 1=2 2=3 3=4",                     /* line */
    "a+1 b+4 1=2 1=3 2=4 3=4",                 /* diamond */
    "a+1 a+2 b+4 b+5 1=2 2=3 3=4 4=5 5=6 6=1", /* ring */
};

typedef struct world {
    uint64_t seed;
    uint64_t sent;
    uint64_t acked;
    uint64_t received;
    tf_time last_arrival;
    tf_time longest_gap;
    shape shape;
    mesh_call *call;
    disk *disk;
    size_t channel;
    bool small_bodies;
} world;

static void on_failed(void *ctx, const char *what)
{
    const world *w = ctx;
    (void)fprintf(stderr, "%s (%" PRIu64 " sent, %" PRIu64 " acked, %" PRIu64 " received)\nseed %" PRIu64 "\n", what,
                  w->sent, w->acked, w->received, w->seed);
    abort();
}

static void require(world *w, bool holds, const char *what)
{
    if (!holds) {
        on_failed(w, what);
    }
}

static uint64_t below(const world *w, uint64_t bound)
{
    return tf_test_random_below(cluster_random(w->shape.cluster), bound);
}

static tf_slice body_of(const world *w, uint64_t number)
{
    static uint8_t bytes[BODY_MAX];
    tf_test_random random;
    tf_test_random_init(&random, w->seed << 32 | number);
    bool large = !w->small_bodies && tf_test_random_chance(&random, 1, 40);
    size_t len = 8 + (size_t)tf_test_random_below(&random, large ? BODY_MAX - 8 : 200);
    random.rand.fill(random.rand.ctx, bytes, len);
    return tf_slice_of(bytes, len);
}

static void on_turn(void *ctx, sim_node *node)
{
    world *w = ctx;
    tf_client *client = node == w->shape.nodes['a'] ? mesh_call_client(w->call) : NULL;
    tf_time now = cluster_now(w->shape.cluster);
    tf_client_event event;
    while (client != NULL && tf_client_next_event(client, &event)) {
        if (event.type == TF_CLIENT_ACK) {
            require(w, event.cookie == ++w->acked && event.seq == w->acked, "an ack is out of order");
        } else if (event.type == TF_CLIENT_ACTIVITY) {
            require(w, tf_slice_eq(event.body, body_of(w, ++w->received)), "a message is out of order or damaged");
            w->longest_gap = w->received > 1 ? tf_time_max(w->longest_gap, now - w->last_arrival) : 0;
            w->last_arrival = now;
        } else {
            require(w, event.type == TF_CLIENT_OPENED || event.type == TF_CLIENT_SUBSCRIBED, "a refusal or a gap");
        }
    }
}

static void begin(world *w, const char *text)
{
    shape *s = &w->shape;
    shape_build(s, w->seed, &(cluster_handlers){.ctx = w, .turn = on_turn, .failed = on_failed}, text);
    w->disk = disk_new(DISK_SLOW, "b", w->seed, tf_test_mem());
    s->nodes['b']->config.disk = w->disk;
    w->call = mesh_add_call(s->mesh, s->nodes['a'], s->nodes['b']);
    shape_start(s);
    tf_client *client = mesh_call_client(w->call);
    tf_time now = cluster_now(s->cluster);
    tf_subscribe subscribe = {.from = {.kind = TF_FROM_FIRST}, .echo = true};
    require(w, tf_client_open(client, now, tf_slice_str("chat"), &w->channel) == TF_OK, "open failed");
    require(w, tf_client_subscribe(client, now, w->channel, &subscribe) == TF_OK, "subscribe failed");
}

static void send_many(world *w, uint64_t count, tf_time spacing)
{
    for (uint64_t i = 0; i < count; i++) {
        w->sent++;
        tf_send send = {.body = body_of(w, w->sent), .cookie = w->sent};
        tf_err err = tf_client_send(mesh_call_client(w->call), cluster_now(w->shape.cluster), w->channel, &send);
        require(w, err == TF_OK, "send failed");
        mesh_run(w->shape.mesh, spacing);
    }
}

static void heal(const world *w)
{
    shape_start(&w->shape);
    for (size_t i = 0; i < cluster_bearer_count(w->shape.cluster); i++) {
        mesh_partition(cluster_bearer(w->shape.cluster, i), false);
    }
}

static void inject(world *w)
{
    static void (*const faults[])(cluster *, sim_node *) = {cluster_kill, cluster_crash, cluster_stop, cluster_pause};
    cluster *c = w->shape.cluster;
    sim_node *node = cluster_node(c, 1 + (size_t)below(w, cluster_node_count(c) - 1)); /* any but a */
    uint64_t kind = below(w, 12);
    if (kind < 4) {
        faults[kind](c, node);
    } else if (kind < 6) {
        mesh_partition(cluster_bearer(c, (size_t)below(w, cluster_bearer_count(c))), true);
    } else if (kind == 6 && node->state == NODE_UP) {
        tf_circuits_set_limits(mesh_node_of(w->shape.mesh, node)->circuits, 2, 50000);
    } else {
        heal(w);
    }
}

static bool is_complete(const world *w)
{
    return w->acked == w->sent && w->received == w->sent &&
           mesh_call_live_legs(w->call) == w->shape.nodes['a']->peer_count;
}

/* Returns the trace. */
static uint64_t finish(world *w)
{
    mesh *m = w->shape.mesh;
    tf_client_stats stats;
    for (unsigned seconds = 0; !is_complete(w); seconds++) {
        require(w, seconds < RECOVERY_SECONDS, "messages or legs are missing after the faults have ended");
        mesh_run(m, TF_SECOND);
    }
    tf_client_get_stats(mesh_call_client(w->call), &stats);
    require(w, stats.sessions <= w->shape.nodes['b']->starts, "a fault between the members has ended their session");
    mesh_hang_up(w->call);
    mesh_run(m, FORGET);
    const char *left = mesh_find_leftover(m);
    require(w, left == NULL, left);
    uint64_t messages = shape_messages(&w->shape);
    mesh_run(m, FORGET);
    require(w, shape_messages(&w->shape) == messages, "the mesh is not silent");
    uint64_t trace = cluster_trace(w->shape.cluster);
    mesh_free(m);
    disk_free(w->disk);
    return trace;
}

static uint64_t run_seed(uint64_t seed, bool verbose)
{
    world w = {.seed = seed};
    begin(&w, shapes[seed % (sizeof(shapes) / sizeof(shapes[0]))]);
    for (size_t i = 0; i < cluster_bearer_count(w.shape.cluster); i++) {
        bearer *b = cluster_bearer(w.shape.cluster, i);
        mesh_set_delay(b, TF_MS + below(&w, 40 * TF_MS));
        net_path_of(bearer_net(b), i % NET_ENDS)->loss = (unsigned)below(&w, 50);
    }
    mesh_run(w.shape.mesh, below(&w, 3 * TF_SECOND));
    for (unsigned step = 0; step < 12; step++) {
        send_many(&w, 5, below(&w, 30 * TF_MS));
        inject(&w);
        mesh_run(w.shape.mesh, below(&w, below(&w, 4) == 0 ? 15 * TF_SECOND : 2 * TF_SECOND));
    }
    if (verbose) {
        printf("seed %" PRIu64 ": %" PRIu64 " of %" PRIu64 " messages arrived during the faults\n", seed, w.received,
               w.sent);
    }
    heal(&w);
    return finish(&w);
}

/* N5: at 2,000 messages a second, losing either of two relays leaves no gap, and it carries again within 5 s. */
static void lose_each_relay(void)
{
    world w = {.small_bodies = true};
    begin(&w, shapes[0]);
    mesh_run(w.shape.mesh, 2 * TF_SECOND);
    for (size_t i = 0; i < 4; i++) {
        (i < 2 ? cluster_kill : cluster_pause)(w.shape.cluster, w.shape.nodes['1' + i % 2]);
        send_many(&w, 1000, TF_MS / 2);
        heal(&w);
        for (unsigned tenths = 0; tenths < 2 || mesh_call_live_legs(w.call) < 2; tenths++) {
            require(&w, tenths < 50, "a relay that is back carries nothing");
            send_many(&w, 200, TF_MS / 2);
        }
    }
    printf("two relays, each killed and frozen: longest gap %" PRIu64 " us\n", w.longest_gap);
    require(&w, w.longest_gap <= 10 * TF_MS, "the loss of a relay has delayed a message");
    (void)finish(&w);
}

int main(int argc, char **argv)
{
    seeds range = {1, 24, false};
    if (!seeds_parse(&range, "sim_mesh", argc, argv)) {
        return 2;
    }
    for (uint64_t seed = range.first; seed <= range.last; seed++) {
        uint64_t trace = run_seed(seed, range.verbose);
        require(&(world){.seed = seed}, run_seed(seed, false) == trace, "two runs of one seed differ");
    }
    if (range.first == 1) {
        lose_each_relay();
    }
    printf("seeds %" PRIu64 "..%" PRIu64 " passed\n", range.first, range.last);
    return 0;
}
