#include "tests/sim/fleet/plan.h"

#include <ctype.h>
#include <strings.h>

#define SHIFTS 5u
#define SHORTEST_INCIDENT (10 * TF_SECOND)

/* These are drawn after all others, so that the registered seeds keep the rest of their plans. Add new kinds here. */
#define DRAWN_LAST (WITH_VIDEO | BIT(LONG_OUTAGE) | BIT(BROKER_RESETS) | BIT(SHARED_CARDS))

#define AS_ROW(name, percent) {#name, percent},
static const struct {
    const char *name;
    unsigned percent;
} kinds[] = {CIRCUMSTANCES(AS_ROW)};

static bool fits(circumstance kind, circumstances chosen)
{
    static const circumstances needs_one_of[CIRCUMSTANCE_COUNT] = {
        [CLOSED_CHANNEL] = BIT(SHARED_CARDS),
        [LONG_OUTAGE] = BIT(SHORT_QUEUES) | BIT(SMALL_DEPOT) | BIT(PARKED_WEEKS),
        [RELAY_UNLISTED] = BIT(TWO_RELAYS),
        [BOND] = BIT(UNMETERED),
    };
    static const circumstances excludes[CIRCUMSTANCE_COUNT] = {
        [PHOTOS] = POOR_LINKS | BIT(SMALL_DEPOT),
        [SLOW_ROUTE] = POOR_LINKS | BIT(DEAD_ROUTE),
        [CLOCK_BEHIND] = BIT(CLOCK_AHEAD),
        [DEPOT_CLOCK_BEHIND] = BIT(DEPOT_CLOCK_AHEAD),
        [RESTORE] = BIT(TWO_RELAYS), /* plan_make draws those last */
        [BROKER_RESETS] = POOR_LINKS | BIT(SMALL_DEPOT) | BIT(LINGERING),
        [LINGERING] = BIT(STORM),
        [PARKED_WEEKS] = BIT(PARKED_HOURS) | BIT(TWO_RELAYS), /* the bridge's lease is a commit every few seconds */
        [SHARED_CARDS] = POOR_LINKS | BIT(SMALL_DEPOT) | BIT(SMALL_CARDS),
        [UNMETERED] = BIT(ONE_UPLINK),
        [CELLULAR] = POOR_LINKS,
        [SATELLITE] = POOR_LINKS,
        [NO_LIMITS] = BIT(SMALL_DEPOT) | BIT(SHORT_QUEUES) | BIT(SMALL_MQTT),
    };
    const bool has_need = needs_one_of[kind] == 0 || (chosen & needs_one_of[kind]) != 0;
    return has_need && (chosen & excludes[kind]) == 0 && !(HAS(CHANGES_STORE, kind) && (chosen & CHANGES_STORE) != 0);
}

static circumstances choose(tf_test_random *random, circumstances among, circumstances given)
{
    for (circumstance kind = 0; kind < CIRCUMSTANCE_COUNT; kind++) {
        if (HAS(among, kind) && tf_test_random_chance(random, kinds[kind].percent, 100) && fits(kind, given)) {
            given |= BIT(kind);
        }
    }
    return given & among;
}

static void draw_details(shift *s, tf_test_random *random, circumstances among)
{
    for (circumstance kind = 0; kind < INCIDENT_COUNT; kind++) {
        if (!HAS(among, kind)) {
            continue;
        }
        incident *i = &s->details[kind];
        i->from = HAS(s->incidents, ENROLLMENT) ? 0 : tf_test_random_below(random, BUSY_TIME / 3);
        i->to = i->from + SHORTEST_INCIDENT + tf_test_random_below(random, BUSY_TIME / 2);
        i->variant = (unsigned)tf_test_random_below(random, 1000000);
    }
}

static tf_time draw_weeks(tf_test_random *random)
{
    return 8 * DAY + tf_test_random_below(random, 13 * DAY);
}

static void make_shift(shift *s, tf_test_random *random, circumstances incidents)
{
    *s = (shift){.incidents = incidents, .focus = (unsigned)tf_test_random_below(random, 1000)};
    draw_details(s, random, ~DRAWN_LAST);
    if (HAS(incidents, PARKED_WEEKS)) {
        s->parking = draw_weeks(random);
    } else if (HAS(incidents, PARKED_HOURS)) {
        s->parking = tf_test_random_below(random, 4 * HOUR);
    }
}

static void add_to_long_outage(shift *s, circumstance kind, tf_time to)
{
    s->incidents |= BIT(kind);
    s->details[kind].from = s->details[LONG_OUTAGE].from;
    s->details[kind].to = to;
}

/* Cuts each link behind which a limit can be reached. */
static void arrange_long_outage(shift *s, circumstances setup)
{
    if (HAS(s->incidents, PARKED_WEEKS)) {
        add_to_long_outage(s, OUTAGE, TF_NEVER);
    } else if (HAS(setup, SHORT_QUEUES)) {
        add_to_long_outage(s, OUTAGE, s->details[LONG_OUTAGE].to);
    }
    if (HAS(setup, SMALL_DEPOT)) {
        const tf_time to = s->details[LONG_OUTAGE].to;
        add_to_long_outage(s, BROKER_DOWN, to);
        s->incidents |= BIT(DEPOT_RESTART); /* or the bridge still has the first messages in memory */
        s->details[DEPOT_RESTART].from = to - 2 * TF_SECOND;
        s->details[DEPOT_RESTART].to = to - TF_SECOND;
    }
}

static void extend_shift(shift *s, tf_test_random *random, circumstances setup, bool is_spared)
{
    const circumstances spared = is_spared ? INTERRUPTS | BIT(LONG_OUTAGE) : 0;
    s->incidents |= choose(random, ANY_INCIDENT & DRAWN_LAST & ~spared, setup | s->incidents);
    draw_details(s, random, DRAWN_LAST);
    s->details[CLOSED_CHANNEL].to = BUSY_TIME; /* long enough to fill the card */
    if (HAS(s->incidents, LONG_OUTAGE)) {
        arrange_long_outage(s, setup);
    }
}

/* A bridge and the loggers then wait for longer than commands last. */
static void add_long_absence(shift *s, tf_test_random *random, circumstances setup)
{
    s->incidents = (s->incidents & ~PARKED) | BIT(PARKED_WEEKS) | BIT(LONG_OUTAGE);
    s->parking = draw_weeks(random);
    arrange_long_outage(s, setup);
}

/* A vehicle is removed after the backup, and its successor is invited after the restore. Of two relays, neither may be
 * stopped meanwhile: it would not know of the removal, and might start first. */
static void add_undone_removal(shift *s, circumstances setup)
{
    const incident *restore = &s->details[RESTORE];
    const bool may_miss_it = HAS(setup, TWO_RELAYS) && (s->incidents & (BIT(DEPOT_RESTART) | BIT(STORM))) != 0;
    if (HAS(s->incidents, RESTORE) && restore->variant % 4 != 0 && !may_miss_it) {
        s->incidents |= BIT(REMOVE);
        s->details[REMOVE].from = restore->from + TF_SECOND;
        s->details[REMOVE].to = restore->to;
    }
}

static plan_clocks draw_clocks(tf_test_random *random)
{
    plan_clocks clocks = {0};
    clocks.vehicles_lack_battery = tf_test_random_chance(random, 1, 2);
    clocks.vehicles.lacks_ntp = tf_test_random_chance(random, 1, 2);
    clocks.vehicles.has_hardware_clock = tf_test_random_chance(random, 1, 2);
    clocks.depot.lacks_ntp = tf_test_random_chance(random, 1, 3);
    clocks.depot.has_hardware_clock = true;
    clocks.has_wrong_sender = tf_test_random_chance(random, 1, 2);
    return clocks;
}

void plan_make(plan *p, uint64_t seed, bool is_month, bool has_readers)
{
    bool is_spared[SHIFTS_MAX] = {false};
    tf_test_random random;
    tf_test_random_init(&random, seed);
    *p = (plan){.seed = seed, .shift_count = is_month ? SHIFTS_MAX : SHIFTS, .has_readers = has_readers};
    p->setup = choose(&random, ~ANY_INCIDENT & ~DRAWN_LAST & ~(is_month ? BIT(TWO_RELAYS) : 0), 0);
    if (has_readers) {
        p->setup &= ~(BIT(TWO_RELAYS) | BIT(SMALL_DEPOT) | BIT(NO_LIMITS));
    }
    p->vehicles = is_month ? 10 : 2 + (unsigned)tf_test_random_below(&random, 2);
    p->surplus = (unsigned)tf_test_random_below(&random, 3);
    make_shift(p->shifts, &random, BIT(ENROLLMENT) | (tf_test_random_chance(&random, 1, 2) ? BIT(STORM) : 0));
    for (shift *s = p->shifts + 1; s < p->shifts + p->shift_count; s++) {
        /* Delays can be judged only without interruptions, which few shifts would escape by chance. */
        is_spared[s - p->shifts] = tf_test_random_chance(&random, 1, 3);
        const circumstances spared = is_spared[s - p->shifts] ? INTERRUPTS : 0;
        make_shift(s, &random, choose(&random, ANY_INCIDENT & ~DRAWN_LAST & ~spared, p->setup));
        if (is_month) {
            s->incidents = (s->incidents & ~PARKED) | BIT(PARKED_HOURS);
            s->parking = 30 * DAY / (SHIFTS_MAX - 1);
        }
    }
    if (!is_month) { /* each of its many audits would read all video again */
        p->setup |= choose(&random, BIT(SHARED_CARDS), p->setup);
    }
    for (unsigned i = 1; i < p->shift_count; i++) {
        extend_shift(&p->shifts[i], &random, p->setup, is_spared[i]);
    }
    for (unsigned i = 1; HAS(p->setup, TWO_RELAYS) && i < p->shift_count; i++) {
        p->shifts[i].incidents |= choose(&random, is_spared[i] ? 0 : BIT(RESTORE), p->shifts[i].incidents);
    }
    if (HAS(p->setup, NO_LIMITS) && fits(PARKED_WEEKS, p->setup) && !is_month) {
        add_long_absence(&p->shifts[1 + tf_test_random_below(&random, SHIFTS - 1)], &random, p->setup);
    }
    for (unsigned i = 1; i < p->shift_count; i++) {
        add_undone_removal(&p->shifts[i], p->setup);
    }
    p->clocks = draw_clocks(&random);
}

void plan_keep_shift(plan *p, unsigned number)
{
    p->shift_count = 1;
    if (number > 0) {
        p->surplus = 0;
        p->shifts[0].incidents = BIT(ENROLLMENT);
        p->shifts[p->shift_count++] = p->shifts[number];
    }
}

circumstances plan_parse(const char *names)
{
    circumstances set = 0;
    while (*names != '\0') {
        const size_t len = strcspn(names, ",");
        circumstance kind = 0;
        while (kind < CIRCUMSTANCE_COUNT &&
               (strlen(kinds[kind].name) != len || strncasecmp(kinds[kind].name, names, len) != 0)) {
            kind++;
        }
        if (kind == CIRCUMSTANCE_COUNT) {
            return 0;
        }
        set |= BIT(kind);
        names += len + (names[len] == ',');
    }
    return set;
}

static size_t append_lowercase(char *text, size_t len, const char *word)
{
    for (; *word != '\0'; word++) {
        text[len++] = (char)(tolower)(*word);
    }
    return len;
}

const char *plan_describe(circumstances set)
{
    static char text[CIRCUMSTANCE_COUNT * 24];
    size_t len = 0;
    for (circumstance kind = 0; kind < CIRCUMSTANCE_COUNT; kind++) {
        if (!HAS(set, kind)) {
            continue;
        }
        len = append_lowercase(text, len, kinds[kind].name);
        text[len++] = ' ';
    }
    text[len > 0 ? len - 1 : 0] = '\0';
    return text;
}
