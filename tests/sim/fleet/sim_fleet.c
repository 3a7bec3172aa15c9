/* The life of a fleet in virtual time; see README.md. */
#include <getopt.h>
#include <inttypes.h>
#include <stdlib.h>
#include <time.h>

#include "tests/sim/fleet/fleet.h"

#define USAGE                                                                                                          \
    "usage: sim_fleet [--seeds A[..[B]]] [--seconds N] [--shift N | --with NAME,...] [--month] [--twice] "             \
    "[--readers] [--verbose]\n"
#define ALL_SHIFTS SHIFTS_MAX

typedef struct options {
    uint64_t first;
    uint64_t last;
    unsigned long seconds; /* 0: no limit */
    unsigned shift;
    circumstances with;
    bool is_month;
    bool has_readers;
    bool runs_twice;
    bool verbose;
} options;

static void run(const options *o, uint64_t seed, unsigned only)
{
    static plan p;
    char replay[96];
    char part[32] = "";
    plan_make(&p, seed, o->is_month, o->has_readers);
    if (only != ALL_SHIFTS && only >= p.shift_count) {
        (void)fprintf(stderr, "sim_fleet: the last shift is %u\n", p.shift_count - 1);
        exit(2);
    }
    if (only != ALL_SHIFTS) {
        plan_keep_shift(&p, only);
        FORMAT(part, " --shift %u", only);
    }
    FORMAT(replay, "sim_fleet --seeds %" PRIu64 "%s%s%s", seed, part, o->is_month ? " --month" : "",
           o->has_readers ? " --readers" : "");
    (void)printf("%s: %s\n", replay, plan_describe(p.setup)); /* first, in case the relay crashes */
    (void)fflush(stdout);
    world_begin(seed, replay, o->verbose);
    const uint64_t trace = life_run(&p);
    if (o->runs_twice) {
        world_begin(seed, replay, o->verbose);
        if (life_run(&p) != trace) {
            (void)printf("FAILED: two runs of %s differ\n", replay);
            exit(1);
        }
    }
}

static void run_seed(const options *o, uint64_t seed)
{
    static plan p;
    if (o->with == 0) {
        run(o, seed, o->shift);
        return;
    }
    plan_make(&p, seed, o->is_month, o->has_readers);
    for (unsigned i = 0; i < p.shift_count; i++) {
        if (((p.setup | p.shifts[i].incidents) & o->with) == o->with) {
            run(o, seed, i);
        }
    }
}

static bool take_option(options *o, int letter, const char *value)
{
    char *end = NULL;
    switch (letter) {
    case 's':
        o->first = o->last = strtoull(value, &end, 10);
        if (strcmp(end, "..") == 0) {
            o->last = UINT64_MAX;
            return true;
        }
        if (strncmp(end, "..", 2) == 0) {
            o->last = strtoull(end + 2, &end, 10);
        }
        return *end == '\0' && o->first <= o->last;
    case 't':
        o->seconds = strtoul(value, &end, 10);
        return *end == '\0';
    case 'n':
        o->shift = (unsigned)strtoul(value, &end, 10);
        return *end == '\0' && o->shift < SHIFTS_MAX;
    case 'w':
        o->with = plan_parse(value);
        return o->with != 0;
    default:
        o->is_month |= letter == 'm';
        o->has_readers |= letter == 'r';
        o->runs_twice |= letter == '2';
        o->verbose |= letter == 'v';
        return letter != '?';
    }
}

int main(int argc, char **argv)
{
    static const struct option known[] = {{"seeds", required_argument, NULL, 's'},
                                          {"seconds", required_argument, NULL, 't'},
                                          {"shift", required_argument, NULL, 'n'},
                                          {"with", required_argument, NULL, 'w'},
                                          {"month", no_argument, NULL, 'm'},
                                          {"twice", no_argument, NULL, '2'},
                                          {"verbose", no_argument, NULL, 'v'},
                                          {"readers", no_argument, NULL, 'r'},
                                          {0}};
    options o = {.first = 1, .last = 1, .shift = ALL_SHIFTS};
    bool is_valid = true;
    for (int letter; is_valid && (letter = getopt_long(argc, argv, "", known, NULL)) != -1;) {
        is_valid = take_option(&o, letter, optarg);
    }
    if (!is_valid || optind < argc) {
        (void)fputs(USAGE, stderr);
        return 2;
    }
    const time_t began = time(NULL);
    uint64_t seed = o.first;
    do {
        run_seed(&o, seed);
    } while (seed++ < o.last && (o.seconds == 0 || difftime(time(NULL), began) < (double)o.seconds));
    return 0;
}
