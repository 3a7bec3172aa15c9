/* tf-fleet: vehicles as library nodes with memory stores, for tests/bench/fleet. It uses only the public API. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>

#include "node/api/twofold.h"
#include "tests/bench/measure.h"

#define SECOND ((uint64_t)1000000000)
#define MILLISECOND ((uint64_t)1000000)
#define STACK ((size_t)256 << 10)
#define CONNECTING 8u /* vehicles at a time, in `connect` */
#define BODY 128u
#define KEPT 3600u /* messages in a vehicle's store */
#define NUMBER_MAX 1000000ul

static const char usage[] =
    "usage: tf-fleet connect|drive TICKET KEY_FOLDER FIRST COUNT\n"
    "The vehicles are named carFIRST, carFIRST+1 and so on. Missing keys are created and enrolled.\n"
    "  connect  each vehicle connects once and leaves\n"
    "  drive    each vehicle publishes one message a second, which a bridge pushes to cars/NAME/log.\n"
    "           For each line of input, prints `caught_up_s` when a later message of every vehicle is acked.\n"
    "           At the end of input, waits for all acks and prints `published`.\n";

typedef struct fleet {
    const char *ticket;
    const char *folder;
    unsigned first;
    unsigned count;
    uint64_t started;
    atomic_uint taken; /* vehicles that have a thread */
    atomic_uint round; /* lines of input so far */
    atomic_bool ends;
    atomic_ullong published;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    unsigned behind; /* vehicles that have not caught up in this round */
} fleet;

typedef struct vehicle {
    char name[16];
    tf_node *node;
    tf_peer *depot;
    tf_local_channel *log;
    uint64_t published;
    unsigned round;
    uint64_t awaited; /* the message whose ack ends that round; 0: none */
} vehicle;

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
    check(v, tf_node_open(&v->node, TF_OPTIONS("identity", key, "exclusive", "yes")));
    check(v, tf_node_add_peer(v->node, f->ticket, TF_OPTIONS("name", v->name, "join", "yes"), &v->depot));
}

static void run(const vehicle *v, int timeout_ms)
{
    (void)tf_node_wait(v->node, timeout_ms);
    for (const tf_event *event; (event = tf_node_pull(v->node)) != NULL;) {
        if (tf_event_type(event) == TF_EVENT_CONNECT_FAILED || tf_event_type(event) == TF_EVENT_REFUSED) {
            require(false, v->name, tf_event_text(event, "text"));
        }
    }
}

static void *connect_some(void *ctx)
{
    fleet *f = ctx;
    for (unsigned index; (index = atomic_fetch_add(&f->taken, 1)) < f->count;) {
        vehicle v;
        start(&v, f, index);
        while (tf_peer_number(v.depot, "connected") == 0) {
            run(&v, TF_FOREVER);
        }
        tf_node_free(v.node);
    }
    return NULL;
}

static void add_bridge(vehicle *v)
{
    const tf_node_policy policy = {.rule.pattern = tf_slice_str("*"), .max_count = KEPT};
    check(v, tf_node_set_policies(v->node, &(tf_node_policies){.list = &policy, .count = 1}));
    check(v, tf_local_open(v->node, tf_slice_str("up/log"), NULL, &v->log));
    check(v, tf_peer_add_bridge(v->depot, "fleet",
                                TF_OPTIONS("push", "up/* cars/{self}/*", "pull", "cmd/{self} cmd", "self", v->name)));
}

/* The body starts with the message's number, from 1. */
static void publish(vehicle *v, unsigned round)
{
    char body[BODY + 1];
    (void)snprintf(body, sizeof(body), "%-*llu", (int)BODY, (unsigned long long)++v->published);
    check(v, tf_local_send(v->log, &(tf_remote_send_args){.body = tf_slice_of(body, BODY)}));
    if (v->round != round) {
        v->round = round;
        v->awaited = v->published;
    }
}

static uint64_t acked(const vehicle *v)
{
    return tf_bridge_number(v->depot, "fleet", "sent");
}

static void note_progress(vehicle *v, fleet *f)
{
    if (v->awaited != 0 && acked(v) >= v->awaited) {
        v->awaited = 0;
        (void)pthread_mutex_lock(&f->lock);
        if (--f->behind == 0) {
            (void)pthread_cond_signal(&f->changed);
        }
        (void)pthread_mutex_unlock(&f->lock);
    }
}

/* The vehicles' messages are spread evenly over each second. */
static void *drive_one(void *ctx)
{
    fleet *f = ctx;
    vehicle v;
    unsigned index = atomic_fetch_add(&f->taken, 1);
    start(&v, f, index);
    add_bridge(&v);
    uint64_t due = f->started + SECOND * index / f->count;
    while (!atomic_load(&f->ends)) {
        uint64_t now = tf_measure_now();
        for (; due <= now; due += SECOND) {
            publish(&v, atomic_load(&f->round));
        }
        run(&v, (int)((due - now) / MILLISECOND) + 1);
        note_progress(&v, f);
    }
    while (acked(&v) < v.published) {
        run(&v, 1000);
    }
    (void)atomic_fetch_add(&f->published, v.published);
    tf_node_free(v.node);
    return NULL;
}

static void answer_input(fleet *f)
{
    char line[64];
    while (fgets(line, sizeof(line), stdin) != NULL) {
        uint64_t began = tf_measure_now();
        (void)pthread_mutex_lock(&f->lock);
        f->behind = f->count;
        (void)atomic_fetch_add(&f->round, 1);
        while (f->behind > 0) {
            (void)pthread_cond_wait(&f->changed, &f->lock);
        }
        (void)pthread_mutex_unlock(&f->lock);
        tf_measure_print("caught_up_s", (double)(tf_measure_now() - began) / (double)SECOND);
        (void)fflush(stdout);
    }
    atomic_store(&f->ends, true);
}

static void run_threads(fleet *f, bool drives)
{
    pthread_attr_t small;
    unsigned count = drives ? f->count : CONNECTING;
    pthread_t *threads = calloc(count, sizeof(*threads));
    bool ok = threads != NULL && pthread_attr_init(&small) == 0 && pthread_attr_setstacksize(&small, STACK) == 0;
    for (unsigned i = 0; ok && i < count; i++) {
        ok = pthread_create(&threads[i], &small, drives ? drive_one : connect_some, f) == 0;
    }
    require(ok, "threads", "cannot start one for each vehicle");
    if (drives) {
        answer_input(f);
    }
    for (unsigned i = 0; i < count; i++) {
        (void)pthread_join(threads[i], NULL);
    }
    free(threads);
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
    static fleet f = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};
    struct rlimit limit;
    bool drives = argc == 6 && strcmp(argv[1], "drive") == 0;
    if (argc != 6 || (!drives && strcmp(argv[1], "connect") != 0) || !parse_number(argv[4], &f.first) ||
        !parse_number(argv[5], &f.count) || f.count == 0) {
        (void)fputs(usage, stderr);
        return 2;
    }
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        (void)setrlimit(RLIMIT_NOFILE, &(struct rlimit){limit.rlim_max, limit.rlim_max});
    }
    f.ticket = argv[2];
    f.folder = argv[3];
    f.started = tf_measure_now();
    run_threads(&f, drives);
    if (drives) {
        tf_measure_print("published", (double)atomic_load(&f.published));
    }
    return 0;
}
