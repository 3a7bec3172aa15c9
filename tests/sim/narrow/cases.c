/* The cases of sim_narrow. */
#include <inttypes.h>
#include <stdio.h>

#include "tests/sim/narrow/case.h"

#define CASES_MAX 2048u
#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define SHALLOW (50 * TF_MS)
#define DEEP (2 * TF_SECOND)
#define QUEUE_MIN ((size_t)8 * 1500)
#define LARGE 1000000u

typedef struct backlog {
    const char *name;
    narrow_load load;
    unsigned ways;
    size_t size;
} backlog;

static const backlog backlogs[] = {{"sends up 4kB", LOAD_LIBRARY, WAY_UP, 4000},
                                   {"replay down 4kB", LOAD_LIBRARY, WAY_DOWN, 4000},
                                   {"mirror up 4kB", LOAD_MIRROR, WAY_UP, 4000},
                                   {"mirror down 4kB", LOAD_MIRROR, WAY_DOWN, 4000},
                                   {"pipe up", LOAD_PIPE, WAY_UP, 4000},
                                   {"pipe down", LOAD_PIPE, WAY_DOWN, 4000},
                                   {"sends up 1MB", LOAD_LIBRARY, WAY_UP, LARGE},
                                   {"replay down 1MB", LOAD_LIBRARY, WAY_DOWN, LARGE},
                                   {"mirror up 1MB", LOAD_MIRROR, WAY_UP, LARGE},
                                   {"sends up 200B", LOAD_LIBRARY, WAY_UP, 200},
                                   {"replay down 200B", LOAD_LIBRARY, WAY_DOWN, 200},
                                   {"mirror up 200B", LOAD_MIRROR, WAY_UP, 200},
                                   {"forward down 4kB", LOAD_FORWARD, WAY_DOWN, 4000}};
static const backlog both_ways = {"sends replay 4kB", LOAD_LIBRARY, WAY_BOTH, 4000};
static const backlog flows[] = {{"udp up", LOAD_FLOW, WAY_UP, 1316}, {"udp down", LOAD_FLOW, WAY_DOWN, 1316}};

static const char *const sample[] = {"matrix sends up 4kB 256k 50ms deep cubic",
                                     "matrix replay down 1MB 256k 600ms shallow cubic",
                                     "matrix mirror up 4kB 1M 50ms deep bbr",
                                     "matrix pipe down 1M 600ms deep cubic",
                                     "cost sends up 200B 256k 50ms deep cubic",
                                     "flow udp up 3M 40ms cubic",
                                     "policer-udp replay down 4kB 1M 50ms shallow cubic",
                                     "metered sends up 4kB 2M 20ms cubic",
                                     "bond-cut-first sends up 4kB 1M 50ms deep cubic",
                                     "download-after replay down 4kB 1M 50ms deep cubic"};

static narrow_case cases[CASES_MAX];
static size_t case_count;

static narrow_uplink uplink(uint64_t kbits, unsigned rtt_ms, tf_time queue)
{
    size_t bytes = (size_t)(kbits * 125 * queue / TF_SECOND);
    return (narrow_uplink){.kbits = kbits, .rtt = rtt_ms * TF_MS, .queue = bytes > QUEUE_MIN ? bytes : QUEUE_MIN};
}

static tf_time time_of(uint64_t bytes, uint64_t kbits)
{
    return bytes * TF_SECOND / (kbits * 125);
}

/* The promise: three round trips, 30 ms, and the time of 12 kB. */
static tf_time promised(narrow_uplink u)
{
    return 3 * (u.rtt + u.jitter) + 30 * TF_MS + time_of(12000, u.kbits);
}

static narrow_case *add(const char *group, const backlog *b, narrow_uplink u, congestion_kind congestion)
{
    TF_ASSERT(case_count < CASES_MAX);
    narrow_case *c = &cases[case_count++];
    *c = (narrow_case){.load = b->load, .ways = b->ways, .size = b->size, .channels = 1, .congestion = congestion};
    c->uplinks[0] = u;
    c->targets.p99 = promised(u);
    c->seconds = (u.kbits > 5000 ? 10u : 30u) * (u.rtt > 100 * TF_MS ? 2u : 1u);
    const char *queue = u.queue == uplink(u.kbits, 0, DEEP).queue      ? " deep"
                        : u.queue == uplink(u.kbits, 0, SHALLOW).queue ? " shallow"
                                                                       : "";
    (void)snprintf(c->name, sizeof(c->name), "%s %s %" PRIu64 "%s %" PRIu64 "ms%s %s", group, b->name,
                   u.kbits < 1000 ? u.kbits : u.kbits / 1000, u.kbits < 1000 ? "k" : "M", u.rtt / TF_MS, queue,
                   congestion == CONGESTION_BBR ? "bbr" : "cubic");
    for (size_t i = 0; i < COUNT(sample); i++) {
        c->is_sample = c->is_sample || strcmp(c->name, sample[i]) == 0;
    }
    return c;
}

static void add_matrix(const backlog *b, congestion_kind congestion)
{
    static const uint64_t rates[] = {256, 1000, 5000, 50000};
    for (unsigned i = 0; i < 4 * COUNT(rates); i++) {
        narrow_uplink u = uplink(rates[i / 4], i / 2 % 2 == 0 ? 50 : 600, i % 2 == 0 ? SHALLOW : DEEP);
        narrow_case *c = add("matrix", b, u, congestion);
        c->targets.goodput = b->size == 4000 ? 0.85 : 0;
        if (b->size == 200 && u.kbits <= 5000) {
            c = add("cost", b, u, congestion);
            c->alone = true;
            c->targets = (narrow_targets){.cost = 1.3};
        }
    }
}

static void add_metered(const backlog *b, narrow_uplink wifi, congestion_kind congestion)
{
    narrow_case *c = add("metered", b, wifi, congestion);
    c->uplinks[1] = uplink(10000, 60, 500 * TF_MS);
    c->uplinks[1].metered = true;
    c->targets.metered = 0.01;
}

static void add_bond(const backlog *b, narrow_uplink u, congestion_kind congestion)
{
    static const char *const names[] = {"bond-cut-first", "bond-cut-second", "bond"};
    for (unsigned i = 0; i < COUNT(names); i++) {
        narrow_case *c = add(names[i], b, u, congestion);
        c->uplinks[1] = u;
        c->bond = true;
        c->targets = (narrow_targets){.goodput = 1.7};
        if (i < NARROW_UPLINKS) {
            c->changes[0] = (narrow_change){.action = ACTION_CUT, .second = 10, .uplink = i};
            c->settled = 15;
            c->base_uplink = 1 - i;
            c->targets.goodput = 0.85;
        }
    }
}

static void add_downloads(const backlog *b, narrow_uplink u, congestion_kind congestion)
{
    for (unsigned after = 0; after < 2; after++) {
        narrow_case *c = add(after ? "download-after" : "download-before", b, u, congestion);
        c->changes[0] = (narrow_change){.action = ACTION_DOWNLOAD, .second = after ? 10 : -10};
        c->settled = after ? 10 : 0;
        c->seconds = 60 + c->settled;
        c->targets = (narrow_targets){.link_share = 0.25, .neighbor = 0.25};
    }
}

/* After a change, one budget that was measured on `before` may be ahead of a small message. */
static void expect_recovery(narrow_case *c, narrow_uplink before, narrow_uplink after)
{
    uint64_t old_budget = 2 * before.kbits * 125 * before.rtt / TF_SECOND + 12000;
    c->settled = 20;
    c->seconds = 50;
    c->targets = (narrow_targets){
        .p99 = promised(after), .worst = promised(after) + time_of(old_budget, after.kbits), .goodput = 0.85};
}

static void add_changes(const backlog *b, tf_time queue, congestion_kind congestion)
{
    narrow_uplink fast = uplink(5000, 50, queue);
    narrow_uplink slow = uplink(500, 50, queue);
    narrow_case *c = add("fast-dies", b, fast, congestion);
    c->uplinks[1] = slow;
    c->changes[0] = (narrow_change){.action = ACTION_CUT, .second = 10};
    c->base_uplink = 1;
    expect_recovery(c, fast, slow);

    c = add("rate-falls", b, fast, congestion);
    c->changes[0] = (narrow_change){.action = ACTION_RATE, .second = 10, .kbits = slow.kbits};
    expect_recovery(c, fast, slow);

    c = add("outage", b, uplink(1000, 50, queue), congestion);
    c->changes[0] = (narrow_change){.action = ACTION_CUT, .second = -1};
    c->changes[1] = (narrow_change){.action = ACTION_RESTORE, .second = 20};
    c->settled = 25;
    c->seconds = 55;
    c->targets.goodput = 0.85;
}

static void add_traps(const backlog *b, tf_time queue, congestion_kind congestion)
{
    narrow_uplink u = uplink(5000, 50, queue);
    for (unsigned fast = 0; fast < NARROW_UPLINKS; fast++) {
        narrow_case *c = add(fast == 0 ? "fast-and-slow" : "slow-and-fast", b, u, congestion);
        c->uplinks[fast] = u;
        c->uplinks[1 - fast] = uplink(500, 100, queue);
        c->base_uplink = fast;
        c->targets.goodput = 0.85;
    }
    narrow_case *c = add("equal", b, u, congestion);
    c->uplinks[1] = u;
    c->targets.goodput = 0.85;

    u.jitter = 40 * TF_MS;
    add("jitter", b, u, congestion)->targets.goodput = 0.85;
    u.jitter = 0;
    u.loss = 10;
    add("loss", b, u, congestion)->targets.goodput = 0.85;
    if (b->load != LOAD_PIPE) {
        c = add("channels", b, uplink(1000, 50, queue), congestion);
        c->channels = NARROW_CHANNELS_MAX;
        c->targets.goodput = 0.85;
    }
}

static void add_others(tf_time queue, congestion_kind congestion)
{
    static const unsigned chosen[] = {0, 1, 2, 4}; /* sends, a replay, a mirror and a pipe */
    static const unsigned paths[][2] = {{1000, 50}, {5000, 50}, {5000, 600}};
    for (unsigned i = 0; i < COUNT(chosen); i++) {
        const backlog *b = &backlogs[chosen[i]];
        for (unsigned k = 0; k < COUNT(paths); k++) {
            add_bond(b, uplink(paths[k][0], paths[k][1], queue), congestion);
            add_downloads(b, uplink(paths[k][0], paths[k][1], queue), congestion);
        }
        add_metered(b, queue == DEEP ? uplink(2000, 20, 600 * TF_MS) : uplink(5000, 20, queue), congestion);
        add_changes(b, queue, congestion);
        add_traps(b, queue, congestion);
    }
    for (unsigned k = 0; k < COUNT(paths); k++) {
        add("both-ways", &both_ways, uplink(paths[k][0], paths[k][1], queue), congestion)->targets.goodput = 0.85;
    }
}

static void add_flow(const backlog *b, congestion_kind congestion)
{
    narrow_case *c = add("flow", b, (narrow_uplink){.kbits = 3000, .rtt = 40 * TF_MS, .queue = 64000}, congestion);
    c->alone = true;
    c->seconds = 15;
    c->targets = (narrow_targets){.flow_added = 20 * TF_MS};
}

/* The lab's generated links. In both directions, the backlog gets the capacity of the vehicle's side. */
static void add_profiles(const backlog *b)
{
    static const char *const names[] = {"lte", "3g", "leo"};
    static tf_trace traces[COUNT(names)][NET_ENDS];
    for (size_t i = 0; i < COUNT(names); i++) {
        const tf_profile *p = tf_profile_find(names[i]);
        for (unsigned way = 0; way < NET_ENDS; way++) {
            traces[i][way] = (tf_trace){.profile = p, .way = way};
        }
        narrow_uplink u = {.kbits = p->kbit[0],
                           .rtt = 2 * p->delay,
                           .queue = p->queue,
                           .traces = traces[i],
                           .loss = p->loss[0] / 1000};
        u.jitter = u.loss != 0 ? 4 * TF_MS : 0; /* as recorded; it must not be mistaken for a queue */
        narrow_case *c = add(names[i], b, u, CONGESTION_CUBIC);
        c->seconds *= 2;
        c->targets = (narrow_targets){.median = 250 * TF_MS, .goodput = 0.85, .link_share = u.loss != 0 ? 0.6 : 0};
    }
}

/* Losses without a long queue, which a sender must not mistake for random ones. */
static void add_short_queues(const backlog *b)
{
    const narrow_uplink uplinks[] = {uplink(1000, 50, 0), uplink(5000, 100, 200 * TF_MS), uplink(20000, 30, SHALLOW)};
    for (size_t i = 0; i < 2 * COUNT(uplinks); i++) {
        narrow_change cut = {.action = ACTION_CUT_TCP, .second = -1};
        narrow_uplink u = uplinks[i / 2];
        narrow_case *c = add(i % 2 == 0 ? "policer" : "policer-udp", b, u, CONGESTION_CUBIC);
        c->uplinks[0].polices = true;
        c->seconds *= 2; /* the start overshoots by one window, as that of TCP does */
        c->targets = (narrow_targets){.link_share = 0.6, .policed = 0.05};
        if (i % 2 != 0) {
            c->changes[0] = cut;
        }
    }
    for (unsigned ms = 5; ms <= 20; ms *= 2) {
        narrow_case *c = add("neighbor", b, uplink(20000, 4 * ms, ms * TF_MS), CONGESTION_CUBIC);
        c->changes[0] = (narrow_change){.action = ACTION_DOWNLOAD, .second = 3};
        c->settled = 8;
        c->seconds = 60; /* at 80 ms, CUBIC takes several seconds from one loss to the next */
        c->targets = (narrow_targets){.link_share = 0.25, .neighbor = 0.25};
    }
}

const narrow_case *narrow_cases(size_t *count)
{
    case_count = 0;
    for (congestion_kind congestion = CONGESTION_CUBIC; congestion <= CONGESTION_BBR; congestion++) {
        for (size_t i = 0; i < COUNT(backlogs); i++) {
            add_matrix(&backlogs[i], congestion);
        }
        add_flow(&flows[0], congestion);
        add_flow(&flows[1], congestion);
        add_others(SHALLOW, congestion);
        add_others(DEEP, congestion);
    }
    for (size_t i = 0; i < NET_ENDS; i++) {
        add_profiles(&backlogs[i]);
        add_short_queues(&backlogs[i]);
    }
    *count = case_count;
    return cases;
}
