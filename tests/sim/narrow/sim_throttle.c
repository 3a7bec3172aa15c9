/* A slow route costs no more than a dead one. Each seed draws a case in which one route is throttled, and compares the
 * worst delay with that of the same run with the route cut. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/narrow/timeline.h"
#include "tests/sim/narrow/world.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define DRAW(random, array) ((array)[tf_test_random_below(random, COUNT(array))])
#define ALLOWED (500 * TF_MS)
#define DEFAULT_SEEDS 3u
#define KBIT 125u /* bytes a second */

static const char usage[] =
    "usage: sim_throttle [SETUP FIRST_SEED [LAST_SEED]]\n"
    "SETUP is one, released, two, uneven, bond, jitter or far. A single seed prints its timelines.\n";

typedef struct setup {
    const char *name;
    tf_time rtt;
    tf_time jitter;
    unsigned uplinks;
    bool bond;
    bool uneven;   /* the other uplink is too slow for the load */
    bool released; /* only the features of release 0.3 are agreed */
} setup;

static const setup setups[] = {{"one", 50 * TF_MS, .uplinks = 1},
                               {"released", 50 * TF_MS, .uplinks = 1, .released = true},
                               {"two", 50 * TF_MS, .uplinks = 2},
                               {"uneven", 50 * TF_MS, .uplinks = 2, .uneven = true},
                               {"bond", 50 * TF_MS, .uplinks = 2, .bond = true},
                               {"jitter", 50 * TF_MS, .jitter = 20 * TF_MS, .uplinks = 1},
                               {"far", 200 * TF_MS, .uplinks = 1}};

/* From 8 kbit/s to 8 Mbit/s, with the same odds for each doubling. */
static uint64_t draw_rate(tf_test_random *random)
{
    uint64_t least = (uint64_t)8 * KBIT << tf_test_random_below(random, 10);
    return least + tf_test_random_below(random, least);
}

/* The load is about a sixth of an uplink. */
static narrow_case draw_case(const setup *s, uint64_t seed)
{
    static const size_t sizes[] = {20000, 200000, 200000, 600000};
    static const size_t queues[] = {6000, 64000, 1500000};
    static const tf_route routes[] = {TF_ROUTE_STREAM, TF_ROUTE_STREAM, TF_ROUTE_DATAGRAM};
    static const int starts[] = {-3, 2, 3, 4};
    static const char *const way_names[] = {[WAY_UP] = "up", [WAY_DOWN] = "down", [WAY_BOTH] = "both"};
    tf_test_random random;
    tf_test_random_init(&random, seed);
    narrow_case c = {.load = LOAD_LIBRARY, .channels = 1, .bond = s->bond, .seconds = 12};
    for (unsigned i = 0; i < s->uplinks; i++) {
        c.uplinks[i] = (narrow_uplink){.kbits = 10000, .rtt = s->rtt, .queue = 300000, .jitter = s->jitter};
    }
    c.ways = WAY_UP + (unsigned)tf_test_random_below(&random, 2);
    c.alone = tf_test_random_below(&random, 2) == 0;
    c.size = DRAW(&random, sizes);
    c.period = c.size * TF_SECOND / (190000 + tf_test_random_below(&random, 20000));
    const unsigned ways[] = {c.ways, c.ways, WAY_BOTH, WAY_BOTH ^ c.ways};
    c.throttle.ways = DRAW(&random, ways);
    c.throttle.route = DRAW(&random, routes);
    c.throttle.limit.rate = draw_rate(&random);
    c.throttle.limit.queue = DRAW(&random, queues);
    c.changes[0] = (narrow_change){.action = ACTION_THROTTLE, .second = DRAW(&random, starts)};
    if (s->uplinks > 1 && c.throttle.route == TF_ROUTE_DATAGRAM) {
        c.changes[0].uplink = 1; /* the datagram slot is there */
    }
    if (s->uneven) {
        c.uplinks[1 - c.changes[0].uplink].kbits = 500;
    }
    (void)snprintf(c.name, sizeof(c.name), "%s %" PRIu64 ": %zukB %s, %s %s %" PRIu64 "k queue %zukB from %ds", s->name,
                   seed, c.size / 1000, way_names[c.ways], c.throttle.route == TF_ROUTE_STREAM ? "tcp" : "udp",
                   way_names[c.throttle.ways], c.throttle.limit.rate / KBIT, c.throttle.limit.queue / 1000,
                   c.changes[0].second);
    c.released = s->released;
    return c;
}

static bool run(const setup *s, const narrow_options *options)
{
    narrow_case c = draw_case(s, options->seed);
    narrow_result slow = narrow_run(&c, options);
    c.throttle.limit.rate = 0;
    narrow_result cut = narrow_run(&c, options);
    bool holds = slow.missing + cut.missing == 0 && slow.worst <= cut.worst + ALLOWED;
    (void)printf("%-62s throttled %5" PRIu64 " cut %5" PRIu64 "%s\n", c.name, slow.worst / TF_MS, cut.worst / TF_MS,
                 holds ? "" : "  MISS");
    return holds;
}

static const setup *find_setup(const char *name)
{
    for (size_t i = 0; i < COUNT(setups); i++) {
        if (strcmp(name, setups[i].name) == 0) {
            return &setups[i];
        }
    }
    return NULL;
}

/* 0: invalid. */
static uint64_t parse_seed(const char *text)
{
    char *end = NULL;
    uint64_t seed = strtoull(text, &end, 10);
    return *end == '\0' && seed <= UINT32_MAX ? seed : 0;
}

int main(int argc, char **argv)
{
    const setup *s = argc > 1 ? find_setup(argv[1]) : &setups[0];
    uint64_t first = argc > 2 ? parse_seed(argv[2]) : 1;
    uint64_t last = argc > 2 ? parse_seed(argv[argc - 1]) : DEFAULT_SEEDS;
    if (s == NULL || argc > 4 || first == 0 || last < first) {
        (void)fputs(usage, stderr);
        return 2;
    }
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    narrow_options options = {0};
    if (argc == 3) {
        options.timeline = 50 * TF_MS;
        timeline_print_legend();
    }
    unsigned missed = 0;
    for (options.seed = first; options.seed <= last; options.seed++) {
        missed += run(s, &options) ? 0 : 1;
    }
    (void)printf("%" PRIu64 " cases, %u missed\n", last - first + 1, missed);
    return missed != 0;
}
