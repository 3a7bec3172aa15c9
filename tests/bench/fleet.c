/* tf-fleet: vehicles as library nodes with memory stores, for the fleet benchmarks. It uses only the public API. One
 * thread runs them all, because a thread for each would take the processor from a relay on this machine. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <unistd.h>

#include "proto/twofold.h"
#include "tests/bench/measure.h"

#define SECOND ((uint64_t)1000000000)
#define MILLISECOND ((uint64_t)1000000)
#define EVENTS 64
#define BODY 128u
#define KEPT 3600u /* messages in a vehicle's store */
#define CHANNELS 4u
#define ROUND_MESSAGES 3000u /* of a vehicle */
#define ROUND_CHANNELS 1000u
#define NUMBER_MAX 1000000ul

static const char usage[] =
    "usage: tf-fleet connect|drive|load|rounds|sweeps|bursts TICKET KEY_FOLDER FIRST COUNT [SECONDS]\n"
    "The vehicles are named carFIRST, carFIRST+1 and so on. Missing keys are created and enrolled.\n"
    "  connect  each vehicle connects once and leaves, one after the other\n"
    "  drive    each vehicle publishes one message a second, which a bridge pushes to cars/NAME/log.\n"
    "           For each line of input, prints `caught_up` when a later message of every vehicle is acked.\n"
    "           At the end of input, waits for all acks and prints `published`.\n"
    "  load     the same every SECONDS, to four channels in turn, after a first message to each. The vehicles also\n"
    "           pull the channel `all`. Prints `commanded` whenever each has received a further message.\n"
    "  rounds   for each line of input, each vehicle publishes 3,000 messages to 1,000 channels in turn.\n"
    "           Prints `caught_up` when they are acked.\n"
    "  sweeps   the same with one message to each of 1,000 channels.\n"
    "  bursts   the same with one message to each of four channels.\n";

typedef struct vehicle {
    char name[16];
    tf_node *node;
    tf_peer *depot;
    tf_local_channel **logs;
    uint64_t published;
    uint64_t commands;
    uint64_t awaited;    /* the message whose ack is waited for; 0: none */
    uint64_t publish_at; /* UINT64_MAX: no more */
    uint64_t run_at;
} vehicle;

typedef struct fleet {
    const char *ticket;
    const char *folder;
    unsigned first;
    unsigned count;
    vehicle *vehicles;
    int epoll;
    unsigned behind; /* vehicles that wait for an ack */
    bool ends;
    unsigned channels; /* of a vehicle */
    unsigned round;    /* messages of a vehicle */
    uint64_t period;   /* 0: it publishes in rounds */
    uint64_t commands; /* that all vehicles together have received */
} fleet;

static void require(bool ok, const char *who, const char *text)
{
    if (!ok) {
        (void)fprintf(stderr, "tf-fleet: %s: %s\n", who, text);
        _Exit(1);
    }
}

static void check(const vehicle *v, tf_err err)
{
    require(err == TF_OK, v->name, tf_error_text()[0] != '\0' ? tf_error_text() : tf_err_text(err));
}

static void start(vehicle *v, const fleet *f, unsigned index)
{
    char key[4096];
    *v = (vehicle){0};
    (void)snprintf(v->name, sizeof(v->name), "car%u", f->first + index);
    (void)snprintf(key, sizeof(key), "%s/%s.key", f->folder, v->name);
    check(v, tf_node_open(&v->node, TF_OPTIONS("identity", key, "create_key", "yes", "exclusive", "yes")));
    check(v, tf_node_add_peer(v->node, f->ticket, TF_OPTIONS("name", v->name, "join", "yes"), &v->depot));
}

static void run(fleet *f, vehicle *v, int timeout_ms)
{
    (void)tf_node_wait(v->node, timeout_ms);
    for (const tf_event *event; (event = tf_node_pull(v->node)) != NULL;) {
        if (tf_event_type(event) == TF_EVENT_CONNECT_FAILED || tf_event_type(event) == TF_EVENT_REFUSED) {
            require(false, v->name, tf_event_text(event, "text"));
        }
        v->commands += tf_event_type(event) == TF_EVENT_ACTIVITY;
        if (tf_event_type(event) == TF_EVENT_ACTIVITY && ++f->commands % f->count == 0) {
            (void)puts("commanded");
            (void)fflush(stdout);
        }
    }
}

static void connect_all(fleet *f)
{
    for (unsigned i = 0; i < f->count; i++) {
        vehicle v;
        start(&v, f, i);
        while (tf_peer_number(v.depot, "connected") == 0) {
            run(f, &v, TF_FOREVER);
        }
        tf_node_free(v.node);
    }
}

static void add_bridge(const fleet *f, vehicle *v)
{
    const tf_node_policy policy = {.rule.pattern = tf_slice_str("*"), .max_count = KEPT};
    tf_local_channel *commands = NULL;
    check(v, tf_node_set_policies(v->node, &(tf_node_policies){.list = &policy, .count = 1}));
    v->logs = calloc(f->channels, sizeof(tf_local_channel *));
    require(v->logs != NULL, v->name, "out of memory");
    for (unsigned i = 0; i < f->channels; i++) {
        char name[32] = "up/log";
        if (i > 0) {
            (void)snprintf(name, sizeof(name), "up/sensor%u", i);
        }
        check(v, tf_local_open(v->node, tf_slice_str(name), NULL, &v->logs[i]));
    }
    check(v, tf_local_open(v->node, tf_slice_str("cmd"), NULL, &commands));
    check(v, tf_local_subscribe(commands, TF_START_FIRST, 0));
    check(v, tf_peer_add_bridge(
                 v->depot, "fleet",
                 f->channels == 1 ? TF_OPTIONS("push", "up/* cars/{self}/*", "pull", "cmd/{self} cmd", "self", v->name)
                                  : TF_OPTIONS("push", "up/* cars/{self}/*", "pull", "cmd/{self}/* cmd/*", "pull",
                                               "all cmd", "self", v->name)));
}

/* The body starts with the message's number, from 1. */
static void publish(const fleet *f, vehicle *v)
{
    char body[BODY + 1];
    (void)snprintf(body, sizeof(body), "%-*llu", (int)BODY, (unsigned long long)++v->published);
    tf_local_channel *log = v->logs[v->published % f->channels];
    check(v, tf_local_send(log, &(tf_remote_send_args){.body = tf_slice_of(body, BODY)}));
}

static void turn(fleet *f, vehicle *v)
{
    for (; v->publish_at <= tf_measure_now(); v->publish_at += f->period) {
        publish(f, v);
    }
    run(f, v, 0);
    int timeout_ms = tf_node_timeout(v->node);
    uint64_t timeout_at = timeout_ms == TF_FOREVER ? UINT64_MAX : tf_measure_now() + (uint64_t)timeout_ms * MILLISECOND;
    v->run_at = timeout_at < v->publish_at ? timeout_at : v->publish_at;
    if (v->awaited != 0 && tf_bridge_number(v->depot, "fleet", "sent") >= v->awaited + v->commands) {
        v->awaited = 0;
        if (--f->behind == 0 && !f->ends) {
            (void)puts("caught_up");
            (void)fflush(stdout);
        }
    }
}

/* At the end of input, each vehicle publishes a last message. */
static void read_input(fleet *f)
{
    char line[64];
    f->ends = read(STDIN_FILENO, line, sizeof(line)) <= 0;
    f->behind = f->count;
    for (vehicle *v = f->vehicles; v < f->vehicles + f->count; v++) {
        const bool is_round = f->period == 0 && !f->ends;
        v->awaited = v->published + (is_round ? f->round : 1);
        if (f->ends || is_round) {
            while (v->published < v->awaited) {
                publish(f, v);
            }
            v->publish_at = UINT64_MAX;
            v->run_at = 0;
        }
    }
    if (f->ends) {
        (void)epoll_ctl(f->epoll, EPOLL_CTL_DEL, STDIN_FILENO, NULL);
    }
}

static void watch(const fleet *f, int fd, vehicle *v)
{
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = v};
    require(epoll_ctl(f->epoll, EPOLL_CTL_ADD, fd, &event) == 0, "epoll",
            "cannot watch a node, or the input is a file");
}

static void run_all(fleet *f)
{
    struct epoll_event events[EVENTS];
    int ready = epoll_wait(f->epoll, events, EVENTS, f->period == SECOND ? 1 : 10);
    for (int i = 0; i < ready; i++) {
        if (events[i].data.ptr == NULL) {
            read_input(f);
        } else {
            turn(f, events[i].data.ptr);
        }
    }
    uint64_t now = tf_measure_now();
    for (vehicle *v = f->vehicles; v < f->vehicles + f->count; v++) {
        if (v->run_at <= now) {
            turn(f, v);
        }
    }
}

/* The vehicles' messages are spread evenly over each period. */
static void drive_all(fleet *f)
{
    uint64_t published = 0;
    f->vehicles = calloc(f->count, sizeof(*f->vehicles));
    f->epoll = epoll_create1(EPOLL_CLOEXEC);
    require(f->vehicles != NULL && f->epoll >= 0, "start", "out of memory or descriptors");
    watch(f, STDIN_FILENO, NULL);
    for (unsigned i = 0; i < f->count; i++) {
        start(&f->vehicles[i], f, i);
        add_bridge(f, &f->vehicles[i]);
        for (unsigned k = 0; f->period != 0 && f->channels == CHANNELS && k < f->channels; k++) {
            publish(f, &f->vehicles[i]);
        }
        watch(f, tf_node_fd(f->vehicles[i].node), &f->vehicles[i]);
    }
    uint64_t now = tf_measure_now();
    for (unsigned i = 0; i < f->count; i++) {
        f->vehicles[i].publish_at = f->period == 0 ? UINT64_MAX : now + f->period * i / f->count;
    }
    while (!f->ends || f->behind > 0) {
        run_all(f);
    }
    for (unsigned i = 0; i < f->count; i++) {
        published += f->vehicles[i].published;
        tf_node_free(f->vehicles[i].node);
        free(f->vehicles[i].logs);
    }
    free(f->vehicles);
    (void)close(f->epoll);
    tf_measure_print("published", (double)published);
}

static bool parse_number(const char *text, unsigned *out)
{
    char *end = NULL;
    unsigned long value = strtoul(text, &end, 10);
    *out = (unsigned)value;
    return end != text && *end == '\0' && value <= NUMBER_MAX;
}

int main(int argc, char **argv)
{
    unsigned seconds = 1;
    const bool loads = argc == 7 && strcmp(argv[1], "load") == 0 && parse_number(argv[6], &seconds) && seconds > 0;
    fleet f = {.channels = loads ? CHANNELS : 1, .period = seconds * SECOND};
    struct rlimit limit;
    if (argc == 6 && strcmp(argv[1], "rounds") == 0) {
        f = (fleet){.channels = ROUND_CHANNELS, .round = ROUND_MESSAGES};
    } else if (argc == 6 && strcmp(argv[1], "sweeps") == 0) {
        f = (fleet){.channels = ROUND_CHANNELS, .round = ROUND_CHANNELS};
    } else if (argc == 6 && strcmp(argv[1], "bursts") == 0) {
        f = (fleet){.channels = CHANNELS, .round = CHANNELS};
    }
    bool drives = f.channels > 1 || (argc == 6 && strcmp(argv[1], "drive") == 0);
    if ((argc != 6 && !loads) || (!drives && strcmp(argv[1], "connect") != 0) || !parse_number(argv[4], &f.first) ||
        !parse_number(argv[5], &f.count) || f.count == 0) {
        (void)fputs(usage, stderr);
        return 2;
    }
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        (void)setrlimit(RLIMIT_NOFILE, &(struct rlimit){limit.rlim_max, limit.rlim_max});
    }
    f.ticket = argv[2];
    f.folder = argv[3];
    if (drives) {
        drive_all(&f);
    } else {
        connect_all(&f);
    }
    return 0;
}
