/* Beside a backlog on two uplinks, a small message is almost as fast as without the backlog, also when an uplink dies. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/lab/trace_file.h"
#include "tests/sim/narrow/timeline.h"
#include "tests/sim/narrow/uplinks.h"
#include "tests/sim/narrow/world.h"

#define ALLOWED (300 * TF_MS)
#define RECORDINGS (NARROW_UPLINKS * NET_ENDS)

static const char usage[] = "usage: sim_two_uplinks cut|copies|drive FIRST_SEED LAST_SEED [UP1 DOWN1 UP2 DOWN2]\n"
                            "The files are recordings for drive. A LAST_SEED of 0 prints the timeline of the first.\n";

static tf_recording recordings[RECORDINGS];

static narrow_case new_case(const char *name, uint64_t seed)
{
    narrow_case c = {.load = LOAD_MIRROR, .ways = seed % 2 == 0 ? WAY_UP : WAY_DOWN, .size = 4000, .channels = 1};
    (void)snprintf(c.name, sizeof(c.name), "%s %" PRIu64 " %s", name, seed, c.ways == WAY_UP ? "up" : "down");
    return c;
}

static double cost_of(const narrow_case *c, const narrow_result *r)
{
    return (double)r->ip_bytes[c->ways == WAY_DOWN] / (double)r->payload;
}

static bool compare_with_idle(narrow_case c, const narrow_options *options, bool by_worst)
{
    narrow_result loaded = narrow_run(&c, options);
    c.size = 32;
    c.period = TF_SECOND;
    narrow_result idle = narrow_run(&c, &(narrow_options){.seed = options->seed});
    bool holds =
        loaded.missing == 0 && (by_worst ? loaded.worst <= idle.worst + ALLOWED : loaded.p99 <= idle.p99 + ALLOWED);
    (void)printf("%-14s p50 %4" PRIu64 " p99 %4" PRIu64 " max %4" PRIu64 "  idle p99 %4" PRIu64 " max %4" PRIu64
                 "  %5" PRIu64 " kbit/s  ip %.2f%s\n",
                 c.name, loaded.median / TF_MS, loaded.p99 / TF_MS, loaded.worst / TF_MS, idle.p99 / TF_MS,
                 idle.worst / TF_MS, loaded.delivered / 125 / c.seconds, cost_of(&c, &loaded), holds ? "" : "  MISS");
    return holds;
}

/* The seed gives the direction, which uplink is the faster one, and when that dies. */
static bool run_cut(const narrow_options *options)
{
    narrow_case c = new_case("cut", options->seed);
    unsigned fast = (unsigned)(options->seed / 2 % 2);
    unsigned second = 4 - (unsigned)(options->seed / 4 % 4);
    c.uplinks[fast] = (narrow_uplink){.kbits = 20000, .rtt = 50 * TF_MS, .queue = 500000};
    c.uplinks[1 - fast] = (narrow_uplink){.kbits = 500, .rtt = 80 * TF_MS, .queue = 60000};
    c.changes[0] = (narrow_change){.action = ACTION_CUT, .second = (int)second, .uplink = fast};
    c.base_uplink = 1 - fast;
    c.seconds = second + 10;
    return compare_with_idle(c, options, true);
}

/* A standing backlog crosses once, unless the user has asked for copies. */
static bool run_copies(const narrow_options *options)
{
    narrow_case c = new_case("copies", options->seed);
    c.uplinks[0] = c.uplinks[1] = (narrow_uplink){.kbits = 1000, .rtt = 50 * TF_MS, .queue = 100000};
    c.seconds = 15;
    narrow_result once = narrow_run(&c, options);
    c.copies = 2;
    narrow_result twice = narrow_run(&c, options);
    bool holds = cost_of(&c, &once) < 1.6 && cost_of(&c, &twice) > 2;
    (void)printf("%-14s ip %.2f, with copies=2 %.2f%s\n", c.name, cost_of(&c, &once), cost_of(&c, &twice),
                 holds ? "" : "  MISS");
    return holds;
}

/* Two generated LTE uplinks, or the recordings. One of two minutes begins with the backlog, and later with each seed. */
static bool run_drive(const narrow_options *options)
{
    narrow_case c = new_case("drive", options->seed);
    const tf_profile *p = tf_profile_find("lte");
    tf_trace traces[NARROW_UPLINKS][NET_ENDS];
    for (unsigned i = 0; i < RECORDINGS; i++) {
        unsigned uplink = i / NET_ENDS;
        tf_trace *trace = &traces[uplink][i % NET_ENDS];
        *trace = (tf_trace){.profile = p, .way = i % NET_ENDS, .seed = options->seed * NARROW_UPLINKS + uplink};
        if (recordings[i].count > 0) {
            *trace = (tf_trace){.recording = &recordings[i],
                                .offset_ms = (uint32_t)(NARROW_START / TF_MS + options->seed / 2 * 1300)};
        }
        c.uplinks[uplink] = (narrow_uplink){
            .kbits = UINT64_C(2) * p->kbit[0], .rtt = 2 * p->delay, .queue = p->queue, .traces = traces[uplink]};
    }
    c.seconds = 60;
    return compare_with_idle(c, options, false);
}

static bool read_recordings(char **paths)
{
    for (unsigned i = 0; i < RECORDINGS; i++) {
        tf_recording_error error;
        if (!tf_trace_file_read(&recordings[i], paths[i], &error)) {
            tf_trace_file_print_error(stderr, paths[i], &error);
            return false;
        }
    }
    return true;
}

int main(int argc, char **argv)
{
    if (argc == 1) {
        return !run_cut(&(narrow_options){.seed = 4}) || !run_copies(&(narrow_options){.seed = 1});
    }
    bool (*run)(const narrow_options *) = strcmp(argv[1], "cut") == 0      ? run_cut
                                          : strcmp(argv[1], "copies") == 0 ? run_copies
                                          : strcmp(argv[1], "drive") == 0  ? run_drive
                                                                           : NULL;
    if (run == NULL || (argc != 4 && (argc != 4 + RECORDINGS || !read_recordings(argv + 4)))) {
        (void)fputs(usage, stderr);
        return 2;
    }
    narrow_options options = {.seed = strtoull(argv[2], NULL, 10)};
    uint64_t last = strtoull(argv[3], NULL, 10);
    if (last == 0) {
        options.timeline = 100 * TF_MS;
        timeline_print_legend();
    }
    bool holds = true;
    do {
        holds = run(&options) && holds;
    } while (options.seed++ < last);
    return !holds;
}
