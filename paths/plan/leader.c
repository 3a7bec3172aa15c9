/* Chooses the slot that sends a backlog, among the circuits and direct routes that share an uplink (PROTOCOL.md L19).
 *
 * A direct route has one uplink, so a circuit over several may be faster. That shows only under load, so the two are
 * compared in a cycle that runs during backlogs. The direct route first sends alone. The circuit then joins it for a
 * trial, and keeps the backlog if it clearly exceeds the rate that the direct route had alone. */
#include "paths/plan/private.h"

#define TRIAL_FROM (800 * TF_MS)                   /* a window opens in this time; a short backlog spares the relay */
#define TRIAL_UNTIL (TRIAL_FROM + 2500 * TF_MS)    /* the link under the circuit must find its faster uplink first */
#define RECOVERED_AT (TRIAL_UNTIL + 2 * TF_SECOND) /* the direct route has regained the share that the trial took */
#define CYCLE (40 * TF_SECOND)                     /* trials that fail send under a tenth through the relay */
#define AMPLE_RATE 5000000u /* bytes a second; such a route is usually a LAN, which a trial would only hold up */

bool tf_plan_may_be_faster(const tf_plan_leg *leg, tf_route route)
{
    return route == TF_ROUTE_STREAM && leg->spans && leg->plan->now >= *leg->flows_until;
}

static uint64_t rate_of(const tf_plan_leg *leg, tf_route route)
{
    return leg->routes[route].flight.rate;
}

/* The least rate that is clearly above this one. */
static uint64_t clearly_above(uint64_t rate)
{
    return rate + rate / 2 + 1;
}

/* Among the trusted routes of one kind on this leg's uplink that reach `least_rate`. A later one leads only if it is
 * clearly faster. Test: slow_relay_does_not_limit_a_backlog_over_two_circuits. */
static const tf_plan_leg *find_fastest(const tf_plan_leg *leg, tf_route kind, uint64_t least_rate)
{
    const tf_plan_leg *best = NULL;
    for (const tf_plan_leg *other = leg->plan->legs; leg->uplink != 0 && other != NULL; other = other->next) {
        bool is_trusted = (tf_plan_route_bit(other, kind) & leg->plan->spread.trusted) != 0;
        if (other->uplink == leg->uplink && is_trusted && rate_of(other, kind) >= least_rate) {
            best = other;
            least_rate = clearly_above(rate_of(other, kind));
        }
    }
    return best;
}

/* --- the cycle --- */

/* The direct route with which a circuit is compared, or NULL. */
static const tf_route_flight *find_compared(const tf_plan *plan)
{
    for (const tf_plan_leg *leg = plan->legs; leg != NULL; leg = leg->next) {
        if (!tf_plan_may_be_faster(leg, TF_ROUTE_STREAM)) {
            continue;
        }
        const tf_plan_leg *direct = find_fastest(leg, TF_ROUTE_DATAGRAM, 0);
        if (direct != NULL) {
            return &direct->routes[TF_ROUTE_DATAGRAM].flight;
        }
    }
    return NULL;
}

void tf_plan_leader_update(tf_plan *plan)
{
    tf_plan_cycle *cycle = &plan->cycle;
    tf_time passed = tf_excess(plan->now, tf_time_max(cycle->updated_at, plan->spread.backlog_since));
    cycle->updated_at = plan->now;
    if (plan->now > plan->spread.backlog_until + TF_FLIGHT_PAUSE) { /* the routes forget their rates too */
        cycle->elapsed = 0;
    }
    const tf_route_flight *direct = tf_plan_has_backlog(plan) ? find_compared(plan) : NULL;
    if (direct == NULL) {
        return;
    }
    cycle->elapsed = (cycle->elapsed + passed) % CYCLE;
    if (cycle->elapsed < TRIAL_FROM) {
        cycle->direct_rate = direct->rate;
    }
}

static bool is_on_trial(const tf_plan_leg *leg, tf_route route)
{
    const tf_plan_cycle *cycle = &leg->plan->cycle;
    bool is_due = cycle->elapsed >= TRIAL_FROM && cycle->elapsed < TRIAL_UNTIL && cycle->direct_rate < AMPLE_RATE;
    return is_due && tf_plan_may_be_faster(leg, route) && find_fastest(leg, route, 0) == leg;
}

/* --- choosing --- */

/* The rate with which a circuit takes the backlog from this direct route. The margin after a trial is smaller, since the
 * direct route keeps a part of one uplink during it (scenario copy-bond-direct). */
static uint64_t rate_to_replace(const tf_plan_leg *direct)
{
    const tf_plan_cycle *cycle = &direct->plan->cycle;
    if (!tf_plan_may_be_faster(direct, TF_ROUTE_STREAM) || cycle->elapsed >= RECOVERED_AT) {
        return clearly_above(rate_of(direct, TF_ROUTE_DATAGRAM));
    }
    if (cycle->elapsed < TRIAL_FROM) {
        return UINT64_MAX;
    }
    uint64_t alone = tf_max(cycle->direct_rate, rate_of(direct, TF_ROUTE_DATAGRAM));
    return alone + alone / 4;
}

const tf_plan_leg *tf_plan_leader(const tf_plan_leg *leg, tf_route *route)
{
    const tf_plan_leg *direct = find_fastest(leg, TF_ROUTE_DATAGRAM, 0);
    const tf_plan_leg *circuit = find_fastest(leg, TF_ROUTE_STREAM, direct != NULL ? rate_to_replace(direct) : 0);
    *route = circuit != NULL ? TF_ROUTE_STREAM : TF_ROUTE_DATAGRAM;
    return circuit != NULL ? circuit : direct;
}

/* If the probes of another circuit meet no queue, the bottleneck is at the leader's relay, and that circuit sends too.
 * Test: slow_relay_does_not_limit_a_backlog_over_two_circuits. */
bool tf_plan_yields_to_leader(const tf_plan_leg *leg, tf_route route)
{
    const tf_link_route *own = &leg->routes[route];
    tf_route kind = route;
    const tf_plan_leg *other = tf_plan_leader(leg, &kind);
    const tf_route_flight *leader = other != NULL ? &other->routes[kind].flight : &own->flight;
    bool is_probed = !own->probing && own->probe_at > leg->plan->spread.backlog_since + TF_STANDBY_PROBE;
    bool has_room = is_probed && leader->phase == TF_FLIGHT_STEADY &&
                    own->rtt.latest - own->rtt.least < tf_time_min(leader->queue / 4, TF_PLAN_QUEUE_LEAST);
    return leader != &own->flight && !has_room && !is_on_trial(leg, route);
}
