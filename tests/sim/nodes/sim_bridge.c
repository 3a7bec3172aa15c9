/* Bridges in virtual time. A vehicle pushes two channels to a depot, each alone and both merged, and pulls commands.
 * Both nodes crash, disks refuse, the link breaks, the depot withdraws the right to write for moments, and the vehicle
 * is rolled back and wiped. */
#include <inttypes.h>

#include "node/lab/sim/cluster.h"
#include "node/rpc/bridge_report.h"
#include "tests/sim/seeds.h"

#define CHANNELS 2u
#define SENDS_MAX 8192u
#define DISKS_MAX 16u
#define FAULTS_END (40 * TF_SECOND)
#define REQUIRE(condition) ((condition) ? (void)0 : failed(w, #condition))

typedef struct world {
    uint64_t seed;
    bool verbose;
    cluster *cluster;
    sim_node *depot;
    sim_node *car;
    bearer *link;
    disk *disks[DISKS_MAX];
    size_t disk_count;
    tf_local_channel *ups[CHANNELS];
    tf_local_channel *commands;
    bool is_forbidden;
    bool has_lost_commands;
    uint64_t sent; /* a body is the number of its send times CHANNELS, plus its channel */
} world;

static const char *const sources[CHANNELS] = {"up/0", "up/1"};
static const char *const targets[CHANNELS] = {"cars/c/0", "cars/c/1"};

static void failed(void *ctx, const char *what)
{
    const world *w = ctx;
    (void)fprintf(stderr, "seed %" PRIu64 " at %" PRIu64 " us: %s\n", w->seed, cluster_now(w->cluster), what);
    abort();
}

static void log_line(void *ctx, const sim_node *node, const char *line)
{
    const world *w = ctx;
    if (w->verbose) {
        (void)fprintf(stderr, "%" PRIu64 " %s %s\n", cluster_now(w->cluster), node->config.name, line);
    }
}

static unsigned draw(world *w, unsigned below)
{
    return (unsigned)tf_test_random_below(cluster_random(w->cluster), below);
}

static void set_rights(world *w, bool is_forbidden)
{
    w->is_forbidden = is_forbidden;
    if (w->depot->state == NODE_UP) {
        tf_node_policy all = {.rule = {tf_slice_str("*"), {.any = true}, {.any = !is_forbidden}}};
        sim_host_enter(w->depot->host);
        REQUIRE(tf_node_set_policies(w->depot->node, &(tf_node_policies){&all, 1, .restricted = true}) == TF_OK);
    }
}

static void started(void *ctx, sim_node *node)
{
    world *w = ctx;
    sim_host_enter(node->host);
    if (node == w->depot) {
        REQUIRE(tf_local_open(node->node, tf_slice_str("cmd/c"), NULL, &w->commands) == TF_OK);
        return;
    }
    for (size_t i = 0; i < CHANNELS; i++) {
        REQUIRE(tf_local_open(node->node, tf_slice_str(sources[i]), NULL, &w->ups[i]) == TF_OK);
    }
    REQUIRE(tf_peer_add_bridge(node->dials[0]->peer, "fleet",
                               TF_OPTIONS("self", "c", "push", "up/* cars/{self}/*", "push", "up/* all", "pull",
                                          "cmd/{self} cmd")) == TF_OK);
}

/* The program sees none of a bridge's events. */
static void turn(void *ctx, sim_node *node)
{
    world *w = ctx;
    for (tf_node_event event; tf_node_next_event(node->node, &event);) {
        bool is_own =
            event.local_channel == w->commands || event.local_channel == w->ups[0] || event.local_channel == w->ups[1];
        REQUIRE(event.type <= TF_EVENT_ROUTE || (is_own && event.type == TF_EVENT_ACK));
    }
}

static void publish(world *w, sim_node *node, unsigned count)
{
    static uint8_t body[12000]; /* large enough to travel in parts */
    for (; node->state == NODE_UP && count > 0 && w->sent < SENDS_MAX; count--) {
        unsigned channel = draw(w, CHANNELS);
        uint64_t number = ++w->sent * CHANNELS + channel;
        memcpy(body, &number, sizeof(number));
        tf_remote_send_args send = {.body = tf_slice_of(body, draw(w, 40) == 0 ? sizeof(body) : sizeof(number))};
        sim_host_enter(node->host);
        REQUIRE(tf_local_send(node == w->car ? w->ups[channel] : w->commands, &send) == TF_OK);
    }
}

/* -- faults -------------------------------------------------------------------------------------------------------- */

static disk *new_disk(world *w)
{
    w->disks[w->disk_count] = disk_new(DISK_SLOW, "disk", w->seed + w->disk_count, tf_test_mem());
    return w->disks[w->disk_count++];
}

static void commit(world *w, disk *d, tf_store_op *op)
{
    tf_store store = disk_store(d);
    tf_store_group group = {.ops = op, .count = 1};
    tf_store_event_type type = TF_STORE_READ_READY;
    store.table->submit(store.ctx, &group);
    disk_advance(d, cluster_now(w->cluster));
    REQUIRE(store.table->poll(store.ctx, &type) && type == TF_STORE_GROUP_DONE && op->outcome == TF_REFUSAL_NONE);
}

/* The new disk has the start of each channel, as an old image would, and no cursor. */
static void copy_start(world *w, disk *from, disk *to, tf_slice name)
{
    tf_store_channel channel;
    if (!disk_peek_channel(from, name, &channel)) {
        return;
    }
    tf_store_op create = {.kind = TF_STORE_CREATE, .name = name, .epoch = channel.epoch};
    commit(w, to, &create);
    for (uint64_t seq = 1, last = draw(w, (unsigned)channel.head + 1); seq <= last; seq++) {
        tf_store_op append = {.kind = TF_STORE_APPEND, .channel = create.channel};
        REQUIRE(disk_peek(from, name, seq, &append.message));
        commit(w, to, &append);
    }
}

static void replace_disk(world *w, bool is_rollback)
{
    if (w->disk_count == DISKS_MAX || w->car->state != NODE_UP) {
        return;
    }
    disk *d = new_disk(w);
    REQUIRE(disk_start(d, cluster_now(w->cluster), false));
    for (size_t i = 0; is_rollback && i < CHANNELS; i++) {
        copy_start(w, w->car->config.disk, d, tf_slice_str(sources[i]));
    }
    disk_stop(d, cluster_now(w->cluster));
    cluster_kill(w->cluster, w->car);
    w->car->config.disk = d;
    w->has_lost_commands = true;
}

static void fault(world *w, tf_time now)
{
    sim_node *node = draw(w, 2) == 0 ? w->car : w->depot;
    unsigned kind = draw(w, 200);
    if (kind < 3) {
        (kind == 0 ? cluster_crash : cluster_kill)(w->cluster, node);
    } else if (kind < 9) {
        disk_weather weather = {.spread = 40 * TF_MS, .refusals = draw(w, 100), .later = 100, .full = kind == 3};
        disk_set_weather(node->config.disk, now, &weather);
    } else if (kind < 13) {
        bearer_cut(w->link, (size_t[]){0, 0}, (tf_time[]){TF_MS, 100 * TF_MS});
    } else if (kind < 15 && w->seed % 2 == 0) {
        replace_disk(w, kind == 13);
    } else if (kind < 100) {
        cluster_start(w->cluster, node);
    }
    set_rights(w, kind >= 190);
}

static tf_time act(void *ctx, tf_time now)
{
    world *w = ctx;
    if (now < FAULTS_END) {
        fault(w, now);
        publish(w, w->car, draw(w, 8));
        publish(w, w->depot, draw(w, 2));
        return now + (1 + draw(w, draw(w, 4) > 0 ? 20 : 500)) * TF_MS;
    }
    set_rights(w, false);
    for (size_t i = 0; i < 2; i++) {
        disk_set_weather(cluster_node(w->cluster, i)->config.disk, now, &(disk_weather){0});
        cluster_start(w->cluster, cluster_node(w->cluster, i));
    }
    publish(w, w->depot, 1);
    return TF_NEVER;
}

/* -- checks -------------------------------------------------------------------------------------------------------- */

/* 0: the channel has no such message. */
static uint64_t number_at(const sim_node *node, const char *channel, uint64_t seq)
{
    tf_stored stored;
    uint64_t number = 0;
    if (disk_peek(node->config.disk, tf_slice_str(channel), seq, &stored)) {
        memcpy(&number, stored.body.data, sizeof(number));
    }
    return number;
}

/* The target has this channel's messages once and in order, and among them all that the vehicle still has. */
static void check_push(world *w, unsigned channel, const char *target)
{
    uint64_t last = 0;
    uint64_t wanted = 1;
    for (uint64_t seq = 1, number = 0; (number = number_at(w->depot, target, seq)) != 0; seq++) {
        if (number % CHANNELS == channel) {
            REQUIRE(number > last);
            last = number;
            wanted += number == number_at(w->car, sources[channel], wanted);
        }
    }
    REQUIRE(number_at(w->car, sources[channel], wanted) == 0);
}

/* The vehicle has the commands from some point to the end, without a gap. */
static void check_pull(world *w)
{
    uint64_t skipped = 0;
    while (w->has_lost_commands && number_at(w->depot, "cmd/c", skipped + 1) != number_at(w->car, "cmd", 1)) {
        REQUIRE(skipped++ < SENDS_MAX);
    }
    for (uint64_t seq = 1, number = 1; number != 0; seq++) {
        number = number_at(w->depot, "cmd/c", skipped + seq);
        REQUIRE(number_at(w->car, "cmd", seq) == number);
    }
}

static void check_silence(world *w)
{
    sim_host_enter(w->car->host);
    const tf_peer *peer = w->car->dials[0]->peer;
    REQUIRE(strcmp(tf_bridge_text(peer, "fleet", "state"), "running") == 0);
    REQUIRE(tf_bridge_number(peer, "fleet", "backlog") == 0 && tf_bridge_number(peer, "fleet", "lost") == 0);
    REQUIRE(tf_peer_unacked(peer) == 0 && tf_hub_deadline(w->car->side.hub) == TF_NEVER);
    const tf_bridge_report *report = tf_conn_bridge_report(cluster_conn(w->depot, w->car));
    REQUIRE(report != NULL && report->backlog == 0 && report->stalled == 0);
}

static uint64_t run(uint64_t seed, bool verbose)
{
    world *w = &(world){.seed = seed, .verbose = verbose};
    cluster_handlers handlers = {w, .started = started, .turn = turn, .act = act, .failed = failed, .log = log_line};
    w->cluster = cluster_new(seed, &handlers);
    sim_node_config depot = {.name = "depot", .disk = new_disk(w), .hub.max_in_flight = 16u << draw(w, 6)};
    w->depot = cluster_relay(w->cluster, &depot);
    w->car = cluster_relay(w->cluster, &(sim_node_config){.name = "car", .disk = new_disk(w)});
    if (seed % 3 == 0) { /* a shared store decides final refusals later */
        disk_share(new_disk(w), depot.disk);
    }
    w->link = cluster_join(w->cluster, w->car, w->depot);
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_path_of(bearer_net(w->link), end)->delay = net_pipe_of(bearer_net(w->link), end)->delay = 60 * TF_MS;
    }
    cluster_start(w->cluster, w->depot);
    cluster_start(w->cluster, w->car);
    cluster_call_at(w->cluster, TF_SECOND);
    (void)cluster_run(w->cluster, FAULTS_END + 120 * TF_SECOND);
    for (unsigned channel = 0; channel < CHANNELS; channel++) {
        check_push(w, channel, targets[channel]);
        check_push(w, channel, "all");
    }
    check_pull(w);
    check_silence(w);
    uint64_t trace = cluster_trace(w->cluster);
    cluster_free(w->cluster);
    while (w->disk_count > 0) {
        disk_free(w->disks[--w->disk_count]);
    }
    return trace;
}

int main(int argc, char **argv)
{
    seeds range = {.first = 1, .last = 100};
    if (!seeds_parse(&range, "sim_bridge", argc, argv)) {
        return 2;
    }
    for (uint64_t seed = range.first; seed <= range.last; seed++) {
        uint64_t trace = run(seed, range.verbose);
        if (seed == range.first && run(seed, false) != trace) {
            (void)fprintf(stderr, "seed %" PRIu64 " is not reproducible\n", seed);
            return 1;
        }
    }
    return 0;
}
