#include "node/lab/sim/profile.h"

#include "node/lab/sim/support.h"

#define STEP_MS 100u /* the rate is constant for this long */
#define PERCENT UINT64_C(100)
#define QUARTERS 4u

/* The rates and outages of lte, 3g and leo are fitted to recordings, whose statistics are in test_lab_trace.c.
 * geo and nbiot have no recording behind them: their values are typical ones. */
static const tf_profile profiles[] = {
    {.name = "lte",
     .delay = 25 * TF_MS,
     .queue = 250000,
     .kbit = {3600, 4900},
     .grant = 1500,
     .drift_ms = 2500,
     .levels = {0, 30, 100, 155, 270},
     .flutter = 55,
     .outages = {{50000, 1000, 4000, false}, {7000, 50, 350, false}}},
    {.name = "3g",
     .delay = 40 * TF_MS,
     .queue = 120000,
     .kbit = {950, 1350},
     .grant = 1500,
     .drift_ms = 4000,
     .levels = {5, 62, 112, 142, 200},
     .flutter = 45,
     .outages = {{50000, 1000, 5000, false}, {4000, 50, 400, false}}},
    {.name = "leo",
     .delay = 11 * TF_MS,
     .queue = 750000,
     .loss = {2000, 0},
     .kbit = {48700, 48700},
     .grant = 1500,
     .drift_ms = 6000,
     .levels = {65, 85, 98, 115, 145},
     .flutter = 17,
     .outages = {{15000, 55, 120, true}}}, /* the handover to the next satellite */
    {.name = "geo",
     .delay = 300 * TF_MS,
     .queue = 500000,
     .kbit = {2000, 10000},
     .grant = 1500,
     .drift_ms = 10000,
     .levels = {50, 90, 105, 115, 130},
     .flutter = 15,
     .outages = {{300000, 500, 3000, false}}},
    {.name = "nbiot",
     .delay = 400 * TF_MS,
     .queue = 16000,
     .kbit = {30, 25},
     .grant = 125,
     .drift_ms = 10000,
     .levels = {30, 75, 105, 130, 180},
     .flutter = 50,
     .outages = {{120000, 2000, 6000, false}}},
};

/* Independent sequences of random numbers. Each has two variants: the ways, or the kinds of outage. */
typedef enum series { SERIES_LEVEL, SERIES_STEP, SERIES_OUTAGE_START, SERIES_OUTAGE_LENGTH, SERIES_COUNT } series;

const tf_profile *tf_profile_find(const char *name)
{
    for (size_t i = 0; i < sizeof(profiles) / sizeof(profiles[0]); i++) {
        if (strcmp(profiles[i].name, name) == 0) {
            return &profiles[i];
        }
    }
    return NULL;
}

static uint64_t draw(uint64_t seed, series which, unsigned variant, uint64_t index)
{
    tf_test_random random;
    tf_test_random_init(&random, seed);
    tf_test_random_init(&random, tf_test_random_u64(&random) + (index * SERIES_COUNT + which) * 2 + variant);
    return tf_test_random_u64(&random);
}

static uint64_t interpolate(uint64_t from, uint64_t to, uint64_t part, uint64_t whole)
{
    return (from * (whole - part) + to * part) / whole;
}

static uint64_t random_level(const tf_profile *p, uint64_t random)
{
    const uint32_t *quarter = &p->levels[random % QUARTERS];
    return interpolate(quarter[0], quarter[1], random / QUARTERS % PERCENT, PERCENT);
}

static uint64_t level_at(const tf_profile *p, uint64_t seed, unsigned way, uint64_t ms)
{
    uint64_t from = random_level(p, draw(seed, SERIES_LEVEL, way, ms / p->drift_ms));
    uint64_t to = random_level(p, draw(seed, SERIES_LEVEL, way, ms / p->drift_ms + 1));
    return interpolate(from, to, ms % p->drift_ms, p->drift_ms);
}

/* The end of an outage that includes `ms`, or `ms` if there is none. */
static uint64_t skip_outage(const tf_profile *p, uint64_t seed, uint64_t ms)
{
    for (unsigned i = 0; i < sizeof(p->outages) / sizeof(p->outages[0]) && p->outages[i].period_ms != 0; i++) {
        const tf_profile_outage *o = &p->outages[i];
        uint64_t period = ms / o->period_ms;
        uint64_t start = period * o->period_ms + draw(seed, SERIES_OUTAGE_START, i, o->is_regular ? 0 : period) %
                                                     (o->period_ms - o->longest_ms);
        uint64_t length =
            o->shortest_ms + draw(seed, SERIES_OUTAGE_LENGTH, i, period) % (o->longest_ms - o->shortest_ms);
        if (start <= ms && ms < start + length) {
            return start + length;
        }
    }
    return ms;
}

/* The first slot from `ms` to the end of its step, ignoring outages. If there is none: the next step, with no bytes.
 * Bits accrue evenly from a random initial credit, and each whole grant is released. */
static tf_slot next_in_step(const tf_profile *p, uint64_t seed, unsigned way, uint64_t ms)
{
    uint64_t start = ms - ms % STEP_MS;
    uint64_t random = draw(seed, SERIES_STEP, way, ms / STEP_MS);
    uint64_t flutter = PERCENT - p->flutter + (random >> 32) % (2 * p->flutter + 1);
    uint64_t per_ms = p->kbit[way] * level_at(p, seed, way, start) * flutter; /* bits, scaled like `grant` */
    uint64_t grant = PERCENT * PERCENT * 8 * p->grant;
    uint64_t credit = (random % grant + (ms - start) * per_ms) % grant;
    uint64_t wait = per_ms == 0 ? STEP_MS : (grant - credit - 1) / per_ms;
    if (ms + wait >= start + STEP_MS) {
        return (tf_slot){.ms = start + STEP_MS};
    }
    return (tf_slot){.ms = ms + wait, .bytes = (credit + (wait + 1) * per_ms) / grant * p->grant};
}

tf_slot tf_profile_next(const tf_profile *profile, uint64_t seed, unsigned way, uint64_t ms)
{
    for (;;) {
        tf_slot slot = next_in_step(profile, seed, way, ms);
        ms = skip_outage(profile, seed, slot.ms);
        if (slot.bytes != 0 && ms == slot.ms) {
            return slot;
        }
    }
}
