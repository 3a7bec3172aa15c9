/* Chooses the routes that carry our messages (PROTOCOL.md L14). Sets of routes are bits by route id. */
#include <limits.h>

#include "paths/link_private.h"

#define OVERDUE (1500 * TF_MS)

typedef struct survey {
    unsigned open;    /* may carry messages, and has a socket or keys */
    unsigned live;    /* of these: up or stalled */
    unsigned flowing; /* up, and not flapping */
    unsigned working; /* up, and not under suspicion for a stall of the other route of its leg */
    unsigned metered;
    unsigned late;       /* of legs whose round trip exceeds max_delay */
    unsigned overloaded; /* of legs that do not keep up with flows or steady traffic */
    unsigned slower;     /* of legs that are much slower than another */
} survey;

static unsigned kinds_of(const tf_link *leg, unsigned ids)
{
    return ids >> tf_link_route_id(leg, 0) & TF_ROUTES_BOTH;
}

/* Answers that waited in a hole inflate the RTT, and so the stall timer, so this limit uses the leg's least RTT. */
static tf_time overdue_at(const tf_link *leg, tf_route kind)
{
    const tf_link_route *route = &leg->routes[kind];
    tf_time span = TF_NEVER;
    for (size_t i = 0; i < TF_ROUTE_COUNT && route->verdict == TF_VERDICT_UP && route->outstanding; i++) {
        const tf_link_rtt *rtt = &leg->routes[i].rtt;
        span = rtt->measured ? tf_time_min(span, OVERDUE + 4 * rtt->least) : span;
    }
    return tf_time_add(route->progress_at, span);
}

tf_time tf_link_slots_deadline(const tf_link *leg, tf_route kind)
{
    tf_time at = overdue_at(leg, kind);
    return leg->bond->config.copies != 0 && at > leg->bond->now ? at : TF_NEVER;
}

static void survey_route(survey *s, const tf_link *leg, tf_route kind)
{
    const tf_link_route *route = &leg->routes[kind];
    const tf_link_route *other = &leg->routes[kind ^ 1u];
    unsigned bit = tf_link_may_send_data(leg, kind) && route->reachable ? tf_link_route_bits(leg, 1u << kind) : 0;
    /* a route that left a backlog to the other one had no occasion to be heard */
    bool untried = tf_link_has_backlog(leg->bond) && leg->bond->spread.backlog_since < other->progress_at;
    bool suspect = other->verdict == TF_VERDICT_STALLED && route->heard_at <= other->progress_at && !untried;
    suspect = suspect || overdue_at(leg, kind) <= leg->bond->now;
    s->open |= bit;
    s->live |= tf_link_route_is_live(route) ? bit : 0;
    s->flowing |= route->shown == TF_VERDICT_UP ? bit : 0;
    s->working |= route->verdict == TF_VERDICT_UP && !suspect ? bit : 0;
    s->metered |= leg->leg.metered ? bit : 0;
    s->late |= tf_link_quality_is(leg, TF_POOR_DELAY) ? bit : 0;
    s->overloaded |= tf_link_quality_is(leg, TF_POOR_FLOWS) || tf_link_quality_is(leg, TF_POOR_RATE) ? bit : 0;
    s->slower |= tf_link_quality_is(leg, TF_POOR_SLOWER) ? bit : 0;
}

/* How often two of these routes pass through the same relay. */
static unsigned count_shared(const tf_link *legs, unsigned ids)
{
    unsigned shared = 0;
    for (const tf_link *a = legs; a != NULL; a = a->next) {
        for (const tf_link *b = a->next; b != NULL && kinds_of(a, ids) != 0; b = b->next) {
            shared += kinds_of(b, ids) != 0 ? tf_relay_tags_count_shared(&a->leg.relays, &b->leg.relays) : 0;
        }
    }
    return shared;
}

/* If there are more legs than slots, keeps those that share the fewest relays. Ties go to the preferred legs. */
static unsigned keep_apart(const tf_link *legs, unsigned candidates, unsigned slots)
{
    unsigned best = candidates;
    unsigned least = count_shared(legs, candidates) == 0 ? 0 : UINT_MAX;
    /* The most preferred leg is the highest bit of a subset. */
    for (unsigned subset = (1u << TF_LEGS_MAX) - 1; subset > 0 && least > 0; subset--) {
        unsigned ids = 0;
        unsigned count = 0;
        unsigned bit = 1u << (TF_LEGS_MAX - 1);
        for (const tf_link *leg = legs; leg != NULL; leg = leg->next, bit >>= 1) {
            unsigned own = (subset & bit) != 0 ? candidates & tf_link_route_bits(leg, TF_ROUTES_BOTH) : 0;
            ids |= own;
            count += own != 0 ? 1 : 0;
        }
        unsigned shared = count == slots ? count_shared(legs, ids) : UINT_MAX;
        if (shared < least) {
            least = shared;
            best = ids;
        }
    }
    return best;
}

/* Gives one slot to each leg before any gets a second, and balances the two kinds. */
static unsigned choose(const tf_link_bond *bond, unsigned candidates, unsigned slots)
{
    unsigned chosen = 0;
    int more_streams = 0;
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        unsigned direct = leg->leg.relayed ? candidates & tf_link_route_bits(leg, TF_ROUTES_DATAGRAM) : 0;
        candidates &= ~direct;
        if (direct != 0 && chosen == 0) {
            chosen = direct;
            slots--;
        }
    }
    candidates = keep_apart(bond->legs, candidates, slots);
    for (size_t round = 0; round < TF_ROUTE_COUNT; round++) {
        for (const tf_link *leg = bond->legs; leg != NULL && slots > 0; leg = leg->next) {
            unsigned kinds = kinds_of(leg, candidates);
            kinds &= kinds == TF_ROUTES_BOTH ? ~(unsigned)bond->config.standby : kinds;
            kinds &= ~kinds_of(leg, chosen);
            if (kinds == TF_ROUTES_BOTH) {
                kinds = more_streams > 0 ? TF_ROUTES_DATAGRAM : TF_ROUTES_STREAM;
            }
            if (kinds != 0) {
                chosen |= tf_link_route_bits(leg, kinds);
                more_streams += kinds == TF_ROUTES_STREAM ? 1 : -1;
                slots--;
            }
        }
    }
    return chosen;
}

static unsigned count_legs(const tf_link_bond *bond, unsigned ids)
{
    unsigned count = 0;
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        count += kinds_of(leg, ids) != 0 ? 1 : 0;
    }
    return count;
}

/* Poor legs get only the slots that better legs leave over. With `bond` there is a slot for every unmetered leg. */
static unsigned choose_best(const tf_link_bond *bond, const survey *s, unsigned candidates, unsigned slots)
{
    const unsigned tiers[] = {~(s->late | s->overloaded), ~s->late, ~0u};
    if (bond->config.bond) {
        unsigned legs = count_legs(bond, candidates & ~s->metered);
        slots = legs > slots ? legs : slots;
    }
    unsigned best = candidates & ~(s->late | s->overloaded | s->slower);
    for (size_t i = 0; i < sizeof(tiers) / sizeof(tiers[0]) && best != candidates; i++) {
        for (const tf_link *leg = bond->legs; leg != NULL && count_legs(bond, best) < slots; leg = leg->next) {
            best |= candidates & tiers[i] & tf_link_route_bits(leg, TF_ROUTES_BOTH);
        }
    }
    return choose(bond, best, slots);
}

/* A stalled route keeps its slot until it is down, and a substitute is added beside it. */
static unsigned choose_among(const tf_link_bond *bond, const survey *s, unsigned allowed, unsigned slots)
{
    unsigned flowing = s->flowing & allowed;
    if (flowing == 0) {
        return s->open & allowed;
    }
    return choose_best(bond, s, s->live & allowed, slots) | choose_best(bond, s, flowing, slots) |
           choose_best(bond, s, flowing & s->working, slots);
}

/* An overloaded leg keeps one slot, because only its copies can show that it keeps up again. They delay nothing. */
static unsigned keep_loaded(const tf_link_bond *bond, const survey *s, unsigned wanted)
{
    for (const tf_link *leg = bond->legs; leg != NULL && s->overloaded != 0; leg = leg->next) {
        unsigned own = s->overloaded & s->live & tf_link_route_bits(leg, TF_ROUTES_BOTH);
        wanted |= (wanted & own) == 0 ? choose(bond, (own & s->flowing) != 0 ? own & s->flowing : own, 1) : 0;
    }
    return wanted;
}

/* A throttled route gets a substitute on its own leg, as a dead one would. */
static unsigned add_substitutes(const tf_link_bond *bond, const survey *s, unsigned wanted)
{
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        if (kinds_of(leg, wanted) != 0 && tf_link_lag_needs_both(leg)) {
            wanted |= s->live & tf_link_route_bits(leg, TF_ROUTES_BOTH);
        }
    }
    return wanted;
}

/* Without a number of copies, only a standby route can be left out, and only while the other one flows. */
static unsigned fixed_slots(const tf_link *leg)
{
    const tf_link_config *config = &leg->bond->config;
    bool spare = (config->standby == TF_ROUTES_STREAM && tf_link_is_flowing(leg, TF_ROUTE_DATAGRAM)) ||
                 (config->standby == TF_ROUTES_DATAGRAM && tf_link_is_flowing(leg, TF_ROUTE_STREAM));
    return tf_link_route_bits(leg, config->send_data & ~(spare ? config->standby : 0u));
}

unsigned tf_link_slots_wanted(const tf_link_bond *bond)
{
    survey s = {0};
    unsigned wanted = 0;
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        if (bond->config.copies == 0) {
            wanted |= fixed_slots(leg);
        } else {
            survey_route(&s, leg, TF_ROUTE_STREAM);
            survey_route(&s, leg, TF_ROUTE_DATAGRAM);
        }
    }
    unsigned unfit = bond->config.max_delay != 0 ? s.late | s.overloaded : 0;
    bool needs_metered = (s.working & ~s.metered & ~unfit) == 0;
    /* A late leg rests beside a metered one, so that both ends can measure it. It would also delay a spread backlog. */
    unsigned resting = needs_metered && (s.working & s.metered) != 0 ? unfit : 0;
    resting |= !needs_metered && bond->config.bond ? s.late : 0;
    wanted |= choose_among(bond, &s, ~(s.metered | resting), bond->config.copies);
    wanted |= needs_metered ? choose_among(bond, &s, s.metered, 1) : 0;
    return add_substitutes(bond, &s, keep_loaded(bond, &s, wanted));
}

void tf_link_slots_expect(const tf_link *link, tf_link_arrival *arrival)
{
    const tf_link_config *config = &link->bond->config;
    bool apart =
        link->leg.relayed && tf_link_has_slot(link, TF_ROUTE_STREAM) && tf_link_has_slot(link, TF_ROUTE_DATAGRAM);
    bool preferred = true;
    bool live = false;
    for (const tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        preferred = preferred && leg != link;
        bool meant = preferred || ((config->copies != 1 || config->bond) && !leg->leg.metered);
        if (leg != link && leg->stream.generation != 0 && meant && !apart) {
            arrival->across = true;
            live = live || (tf_link_live_routes(leg) & config->recv_data) != 0;
        }
    }
    unsigned other = arrival->route ^ 1u;
    bool sole = (config->copies == 1 || link->leg.metered) && arrival->route == TF_ROUTE_STREAM;
    if (arrival->across) {
        arrival->other = live ? TF_VERDICT_UP : TF_VERDICT_DOWN;
    } else {
        arrival->other =
            !sole && (config->recv_data >> other & 1u) != 0 ? link->routes[other].verdict : TF_VERDICT_ABSENT;
    }
}
