/* With a random loss of 1 to 10%, less loss never gives a backlog a rate that is over a tenth lower. */
#include <inttypes.h>
#include <stdio.h>

#include "tests/sim/narrow/world.h"

#define PERCENT_MAX 10u
#define SEEDS 4u
#define SETTLED 5u /* seconds */
#define SECONDS 30u

typedef struct setup {
    const char *name;
    unsigned ways;
    narrow_uplink uplink;
    narrow_action fault;
} setup;

/* Slow paths are the hardest, since they take longest to tell random loss from a policer. */
static const setup setups[] = {
    {"jitter", WAY_UP, {.kbits = 1000, .rtt = 20 * TF_MS, .queue = 100000, .jitter = 10 * TF_MS}, ACTION_NONE},
    {"far, no TCP", WAY_DOWN, {.kbits = 500, .rtt = 200 * TF_MS, .queue = 100000}, ACTION_CUT_TCP},
};

/* In kbit/s. */
static uint64_t mean_rate(const setup *s, unsigned percent)
{
    narrow_case c = {.load = LOAD_PIPE, .ways = s->ways, .size = 4000, .channels = 1, .endless = true};
    c.settled = SETTLED;
    c.seconds = SECONDS;
    c.uplinks[0] = s->uplink;
    c.uplinks[0].loss = 10 * percent;
    c.changes[0] = (narrow_change){.action = s->fault, .second = -1};
    (void)snprintf(c.name, sizeof(c.name), "%s, %u%% loss", s->name, percent);
    uint64_t delivered = 0;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        delivered += narrow_run(&c, &(narrow_options){.seed = seed}).delivered;
    }
    return delivered / SEEDS / (SECONDS - SETTLED) / 125;
}

static bool run(const setup *s)
{
    bool holds = true;
    uint64_t best = 0; /* with more loss */
    for (unsigned percent = PERCENT_MAX; percent > 0; percent--) {
        uint64_t rate = mean_rate(s, percent);
        bool is_enough = rate > best - best / 10;
        (void)printf("%-12s %2u%% loss %5" PRIu64 " kbit/s%s\n", s->name, percent, rate, is_enough ? "" : "  MISS");
        best = rate > best ? rate : best;
        holds = holds && is_enough;
    }
    return holds;
}

int main(void)
{
    bool holds = true;
    for (size_t i = 0; i < sizeof(setups) / sizeof(setups[0]); i++) {
        holds = run(&setups[i]) && holds;
    }
    return !holds;
}
