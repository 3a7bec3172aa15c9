/* N8 to N11 in virtual time: a home, its mirror and a mirror of that, each with a publisher, and a pattern subscriber at
 * the far end. Relays crash, disks refuse, streams break, and the home trims and deletes channels. */
#include <inttypes.h>

#include "node/lab/sim/cluster.h"
#include "tests/sim/nodes/disk_real.h"
#include "tests/sim/seeds.h"

#define RELAYS 3u
#define CHANNELS 3u
#define DOOMED 2u /* the channel that is deleted; only the home's publisher uses it */
#define SENDS 600u
#define BODY_MAX 12000u
#define FAULTS_END (30 * TF_SECOND)
#define REQUIRE(condition) ((condition) ? (void)0 : failed(w, #condition))

typedef struct publisher {
    sim_node *node;
    uint64_t sent;
    uint64_t answered;
    uint64_t seqs[CHANNELS][SENDS]; /* from the acks, by the number of the send */
} publisher;

typedef struct world {
    uint64_t seed;
    cluster *cluster;
    sim_node *relays[RELAYS]; /* the first is the home */
    publisher publishers[RELAYS];
    sim_node *subscriber;
    uint64_t next[CHANNELS]; /* that the subscriber expects; 0: not subscribed yet */
    uint64_t acked[CHANNELS];
    uint64_t trimmed[CHANNELS]; /* the highest trim that was asked for */
} world;

static const char *const names[CHANNELS] = {"car/0", "car/1", "car/2"};

[[noreturn]] static void failed(void *ctx, const char *what)
{
    const world *w = ctx;
    (void)fprintf(stderr, "seed %" PRIu64 " at %" PRIu64 " us: %s\n", w->seed, cluster_now(w->cluster), what);
    abort();
}

static unsigned draw(world *w, uint64_t bound)
{
    return (unsigned)tf_test_random_below(cluster_random(w->cluster), bound);
}

static void started(void *ctx, sim_node *node)
{
    world *w = ctx;
    tf_time now = cluster_now(w->cluster);
    if (node->is_relay && node->index > 0) {
        tf_home_rule rule = {tf_slice_str("car/*"), &w->relays[node->index - 1]->side.id};
        sim_host_enter(node->host);
        REQUIRE(tf_node_set_homes(node->node, &rule, 1) == TF_OK);
    } else if (node == w->subscriber) {
        tf_subscribe all = {.from = {TF_FROM_SEQ, 1}, .durable = tf_slice_str(w->seed % 3 == 0 ? "d" : "")};
        REQUIRE(tf_client_subscribe_pattern(node->clients[0], now, tf_slice_str("*"), &all) == TF_OK);
    }
}

static void subscriber_event(world *w, const tf_client_event *event, unsigned channel)
{
    REQUIRE(event->type != TF_CLIENT_ENDED);
    REQUIRE(event->type != TF_CLIENT_CHANNEL_REFUSED);
    if (event->type == TF_CLIENT_GAP) {
        REQUIRE(channel == DOOMED || (!event->epoch_changed && event->got <= w->trimmed[channel]));
        w->next[channel] = event->got;
    } else if (event->type == TF_CLIENT_SUBSCRIBED && w->next[channel] == 0) {
        w->next[channel] = event->next;
    } else if (event->type == TF_CLIENT_ACTIVITY) {
        REQUIRE(event->seq == w->next[channel]);
        w->next[channel]++;
        tf_err err = tf_client_confirm(w->subscriber->clients[0], cluster_now(w->cluster), event->channel, event->seq);
        REQUIRE((err == TF_OK) == (w->seed % 3 == 0));
    }
}

static void turn(void *ctx, sim_node *node)
{
    world *w = ctx;
    tf_client_event event;
    while (!node->is_relay && tf_client_next_event(node->clients[0], &event)) {
        if (event.channel == TF_CLIENT_NO_CHANNEL) {
            continue;
        }
        tf_slice name = tf_client_channel_name(node->clients[0], event.channel);
        unsigned channel = name.data[4] - (unsigned)'0';
        REQUIRE(name.len == 5 && channel < CHANNELS); /* a pattern matches no archive */
        publisher *p = node->user;
        if (p == NULL) {
            subscriber_event(w, &event, channel);
        } else if (event.type == TF_CLIENT_ACK || event.type == TF_CLIENT_REFUSED) {
            REQUIRE(event.type == TF_CLIENT_ACK || channel == DOOMED);
            p->seqs[channel][event.cookie] = event.seq;
            p->answered++;
            w->acked[channel]++;
        }
    }
}

static size_t handle_of(world *w, const publisher *p, unsigned channel)
{
    size_t handle = 0;
    REQUIRE(tf_client_open(p->node->clients[0], cluster_now(w->cluster), tf_slice_str(names[channel]), &handle) ==
            TF_OK);
    return handle;
}

/* With odd seeds, some bodies are large enough to travel in parts. */
static tf_slice body_of(const world *w, uint64_t number)
{
    static uint8_t body[BODY_MAX];
    size_t len = sizeof(number) + (w->seed % 2 == 1 && number % 8 == 0 ? number * 7919 % (BODY_MAX - 8) : 0);
    memcpy(body, &number, sizeof(number));
    for (size_t i = sizeof(number); i < len; i++) {
        body[i] = (uint8_t)(number + i % 251);
    }
    return tf_slice_of(body, len);
}

static void publish(world *w, publisher *p)
{
    size_t handle = handle_of(w, p, draw(w, p == w->publishers ? CHANNELS : DOOMED));
    for (unsigned count = draw(w, 16); count > 0 && p->sent < SENDS; count--) {
        tf_send send = {.body = body_of(w, p->sent), .cookie = p->sent};
        tf_err err = tf_client_send(p->node->clients[0], cluster_now(w->cluster), handle, &send);
        p->sent += err == TF_OK ? 1u : 0u;
    }
}

static void trim_or_delete(world *w, tf_time now)
{
    unsigned channel = draw(w, CHANNELS);
    tf_ask ask = {.kind = channel == DOOMED ? TF_ASK_DELETE : TF_ASK_TRIM, .from = w->acked[channel] + 1};
    if (tf_client_ask(w->publishers[0].node->clients[0], now, handle_of(w, w->publishers, channel), &ask) == TF_OK) {
        w->trimmed[channel] = ask.from;
    }
}

static void fault(world *w, tf_time now)
{
    sim_node *relay = w->relays[draw(w, RELAYS)];
    unsigned kind = draw(w, 80);
    if (kind < 3) {
        (kind == 0 ? cluster_crash : cluster_kill)(w->cluster, relay);
    } else if (kind < 9) {
        disk_weather weather = {.spread = 40 * TF_MS, .refusals = draw(w, 200), .later = 100, .full = kind == 3};
        disk_set_weather(relay->config.disk, now, &weather);
    } else if (kind < 11) {
        bearer *b = cluster_bearer(w->cluster, draw(w, cluster_bearer_count(w->cluster)));
        bearer_cut(b, (size_t[]){0, 0}, (tf_time[]){TF_MS, 100 * TF_MS});
    } else if (kind < 14) {
        trim_or_delete(w, now);
    } else if (kind < 16 && relay->state == NODE_UP) {
        started(w, relay); /* a reload */
    } else if (kind < 50) {
        cluster_start(w->cluster, relay);
    }
}

static tf_time act(void *ctx, tf_time now)
{
    world *w = ctx;
    if (now < FAULTS_END) {
        fault(w, now);
        publish(w, &w->publishers[draw(w, RELAYS)]);
        return now + (1 + draw(w, draw(w, 2) == 0 ? 20 : 500)) * TF_MS;
    }
    for (size_t i = 0; i < RELAYS; i++) {
        disk_set_weather(w->relays[i]->config.disk, now, &(disk_weather){0});
        cluster_start(w->cluster, w->relays[i]);
    }
    return TF_NEVER;
}

/* Every send has its own seq, in the order of sending, and each relay has it there unless it was trimmed. */
static void check_sends(world *w, const publisher *p, unsigned channel, disk *d)
{
    uint64_t before = 0;
    REQUIRE(p->answered == p->sent);
    for (uint64_t number = 0; number < p->sent; number++) {
        uint64_t seq = p->seqs[channel][number];
        tf_stored stored;
        if (seq == 0) {
            continue;
        }
        REQUIRE(seq > before);
        before = seq;
        if (disk_peek(d, tf_slice_str(names[channel]), seq, &stored)) {
            REQUIRE(tf_slice_eq(stored.body, body_of(w, number)));
            REQUIRE(tf_node_id_eq(&stored.origin, &p->node->side.id));
        } else {
            REQUIRE(seq < w->trimmed[channel]);
        }
    }
}

static void check_channel(world *w, unsigned channel)
{
    tf_slice name = tf_slice_str(names[channel]);
    tf_store_channel home;
    tf_store_channel copy;
    if (!disk_peek_channel(w->relays[0]->config.disk, name, &home)) {
        REQUIRE(channel == DOOMED);
        return;
    }
    REQUIRE(channel == DOOMED || home.head == w->acked[channel]);
    for (size_t i = 0; i < RELAYS; i++) {
        disk *d = w->relays[i]->config.disk;
        REQUIRE(disk_peek_channel(d, name, &copy) && copy.epoch == home.epoch && copy.head == home.head);
        REQUIRE(home.first > home.head || copy.timestamp_ms == home.timestamp_ms);
        for (size_t k = 0; k < RELAYS && channel != DOOMED; k++) {
            check_sends(w, &w->publishers[k], channel, d);
        }
    }
    REQUIRE(w->next[channel] == home.head + 1);
}

static void cast(world *w, disk *disks[RELAYS])
{
    static const char *const relay_names[RELAYS] = {"home", "near", "far"};
    for (size_t i = 0; i < RELAYS; i++) {
        disks[i] = disk_new(w->seed % 10 == 0 ? DISK_REAL : DISK_SLOW, relay_names[i], w->seed + i, tf_test_mem());
        sim_node_config config = {.name = relay_names[i], .disk = disks[i], .small_store = true};
        config.hub.max_in_flight = 4u << draw(w, 6);
        config.hub.rate = draw(w, 3) * 20;
        w->relays[i] = cluster_relay(w->cluster, &config);
    }
    for (size_t i = 0; i < RELAYS; i++) {
        publisher *p = &w->publishers[i];
        p->node = cluster_client(w->cluster, &(sim_node_config){.name = "publisher", .user = p});
        (void)cluster_join(w->cluster, p->node, w->relays[i]);
        if (i > 0) {
            unsigned home_dials = draw(w, 2);
            (void)cluster_join(w->cluster, w->relays[i - home_dials], w->relays[i - 1 + home_dials]);
        }
    }
    w->subscriber = cluster_client(w->cluster, &(sim_node_config){.name = "subscriber"});
    (void)cluster_join(w->cluster, w->subscriber, w->relays[RELAYS - 1]);
}

static uint64_t run(uint64_t seed)
{
    world *w = &(world){.seed = seed};
    disk *disks[RELAYS];
    cluster_handlers handlers = {w, .started = started, .turn = turn, .act = act, .failed = failed};
    w->cluster = cluster_new(seed, &handlers);
    cast(w, disks);
    for (size_t i = 0; i < cluster_node_count(w->cluster); i++) {
        cluster_start(w->cluster, cluster_node(w->cluster, i));
    }
    cluster_call_at(w->cluster, TF_SECOND);
    (void)cluster_run(w->cluster, FAULTS_END + 150 * TF_SECOND);
    for (unsigned channel = 0; channel < CHANNELS; channel++) {
        check_channel(w, channel);
    }
    for (size_t i = 0; i < RELAYS; i++) {
        REQUIRE(tf_hub_deadline(w->relays[i]->side.hub) == TF_NEVER); /* nothing is retried or polled */
    }
    uint64_t trace = cluster_trace(w->cluster);
    cluster_free(w->cluster);
    for (size_t i = 0; i < RELAYS; i++) {
        disk_free(disks[i]);
    }
    return trace;
}

int main(int argc, char **argv)
{
    seeds range = {.first = 1, .last = 300};
    if (!seeds_parse(&range, "sim_mirror", argc, argv)) {
        return 2;
    }
    for (uint64_t seed = range.first; seed <= range.last; seed++) {
        if (range.verbose) {
            (void)fprintf(stderr, "seed %" PRIu64 "\n", seed);
        }
        uint64_t trace = run(seed);
        if (run(seed) != trace) {
            (void)fprintf(stderr, "seed %" PRIu64 " is not reproducible\n", seed);
            return 1;
        }
    }
    return 0;
}
