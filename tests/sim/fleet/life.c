/* Runs the shifts of a plan, and checks that the fleet waits cheaply and recovers by itself. */
#include <inttypes.h>

#include "tests/sim/fleet/fleet.h"

#define BACKOFF_TIME (10 * MINUTE) /* after which waiting must be cheap */
#define WAIT_SAMPLE (20 * MINUTE)  /* several of the longest pauses between retries */
#define IDLE_SAMPLE (4 * MINUTE)
#define RECOVERY_TIME (6 * MINUTE) /* a refused key is tried again within five minutes */
#define RESEND_TIME (2 * HOUR)     /* a broker bridge retries what it has set aside within an hour */
#define POLL_TIME (5 * TF_SECOND)
#define CALM_ENROLLMENT_TIME (5 * TF_SECOND)

/* -- the cost of idling -------------------------------------------------------------------------------------------- */

/* In bytes an hour. */
static void measure(const fleet *f, tf_time span, uint64_t bytes[VEHICLES_MAX])
{
    for (EACH_VEHICLE(v, f)) {
        bytes[v->index] = uplinks_bytes(v);
    }
    world_log("== the fleet idles");
    world_run(span);
    for (EACH_VEHICLE(v, f)) {
        bytes[v->index] = (uplinks_bytes(v) - bytes[v->index]) * HOUR / span;
        world_log("%s uses %" PRIu64 " bytes an hour", v->machine.label, bytes[v->index]);
    }
}

static void learn_idle_cost(fleet *f)
{
    uint64_t bytes[VEHICLES_MAX] = {0};
    measure(f, IDLE_SAMPLE, bytes);
    for (EACH_VEHICLE(v, f)) {
        f->idle_bytes = tf_time_max(f->idle_bytes, bytes[v->index]);
    }
}

static void check_cost(const fleet *f, tf_time span, symptom excess)
{
    uint64_t bytes[VEHICLES_MAX] = {0};
    if ((f->plan->setup & (BIT(CELLULAR) | BIT(SATELLITE))) != 0) {
        return; /* their own outages cause redials, which vary the cost threefold */
    }
    measure(f, span, bytes);
    for (EACH_VEHICLE(v, f)) {
        /* Packets that get nowhere are not billed. */
        const bool is_offline = fleet_incident(f, OUTAGE, v->name) != NULL;
        if (!is_offline && bytes[v->index] > 2 * f->idle_bytes) {
            found(excess, fleet_circumstances(f, v->name), "%s uses %" PRIu64 " bytes an hour instead of %" PRIu64,
                  v->machine.label, bytes[v->index], f->idle_bytes);
        }
    }
}

/* -- recovery ------------------------------------------------------------------------------------------------------ */

static bool is_awaited(const device *d, uint32_t number)
{
    return traffic_is_for(d, &d->fleet->ledger.messages[number]) && d->arrivals[number] == 0;
}

static bool is_awaited_by_logger(const device *logger, uint32_t number)
{
    return logger->mqtt.is_on && is_awaited(logger, number);
}

static const char *find_undelivered(fleet *f, uint32_t first)
{
    for (uint32_t number = first; number <= f->ledger.last; number++) {
        bool is_missing = f->ledger.messages[number].acked_at == 0 || is_awaited(&f->broker, number);
        for (EACH_DEPOT(d, f)) {
            is_missing |= is_awaited(&d->backend, number) || is_awaited(&d->guest, number);
            is_missing |= is_awaited_by_logger(&d->logger, number);
        }
        for (EACH_VEHICLE(v, f)) {
            is_missing |=
                v->role == MEMBER && (is_awaited(&v->agent, number) || is_awaited_by_logger(&v->logger, number));
        }
        if (is_missing) {
            return ledger_describe(&f->ledger, number);
        }
    }
    return f->sender.node != NULL ? "the sender with the wrong clock has no ack" : NULL;
}

/* Waits until the relays report no backlog and a new round of messages has arrived. Returns the obstacle, or NULL. */
static const char *converge(fleet *f)
{
    const char *problem = "";
    uint32_t round = 0;
    for (const tf_time limit = world_now() + RECOVERY_TIME; problem != NULL && world_now() < limit;) {
        operator_tick(f);
        world_run(POLL_TIME);
        problem = operator_find_backlog(f);
        if (problem == NULL && round == 0) {
            const uint32_t next = f->ledger.last + 1;
            round = traffic_round(f, true) ? next : 0;
            problem = "an MQTT client cannot publish";
        } else if (problem == NULL) {
            problem = find_undelivered(f, round);
        }
    }
    return problem;
}

/* The keys of a flood can fill a small card, and must stay for their dedup_age. Such a card is replaced, so that the
 * life can go on. Any other small disk that has filled up fails the run. */
static bool enlarge_full_disks(fleet *f)
{
    bool has_enlarged = false;
    for (EACH_DEPOT(d, f)) {
        if (HAS(f->shift.so_far, DEPOT_WAS_FULL) && d->machine.config.capacity < LARGE_DISK) {
            found(STAYS_FULL, fleet_circumstances(f, NAMES_MAX) | BIT(AT_DEPOT), "%s", d->machine.label);
        }
    }
    for (EACH_VEHICLE(v, f)) {
        if (v->was_full && v->machine.config.capacity < LARGE_DISK) {
            const circumstances given = fleet_circumstances(f, v->name) | BIT(AT_VEHICLE);
            if (!HAS(given, HAD_FLOOD) || HAS(given, SHARED_CARDS)) {
                found(STAYS_FULL, given, "%s", v->machine.label);
            }
            machine_enlarge_disk(&v->machine);
            has_enlarged = true;
        }
    }
    return has_enlarged;
}

/* The audit reports those that are still missing afterwards. */
static void await_set_aside(const fleet *f)
{
    const tf_time limit = world_now() + RESEND_TIME;
    for (uint32_t number = f->shift.first_message; number <= f->ledger.last; number++) {
        const bool is_due =
            traffic_may_be_set_aside(f, &f->ledger.messages[number]) && !is_awaited(&f->depots[0].backend, number);
        while (is_due && is_awaited(&f->broker, number) && world_now() < limit) {
            world_run(POLL_TIME);
        }
    }
}

static void settle(fleet *f)
{
    world_log("== the fleet settles");
    f->shift.are_loggers_away = false;
    fleet_switch_devices(f);
    for (const char *problem; (problem = converge(f)) != NULL;) {
        if (!enlarge_full_disks(f)) {
            found(NOT_CONVERGED, fleet_circumstances(f, f->shift.focus->name), "%s", problem);
        }
    }
    await_set_aside(f);
}

/* -- a shift ------------------------------------------------------------------------------------------------------- */

static void begin_shift(fleet *f, const shift *s)
{
    unsigned place = 0;
    memset(&f->shift, 0, sizeof(f->shift));
    f->shift.plan = s;
    f->shift.began_at = world_now();
    f->shift.first_message = f->ledger.last + 1;
    f->shift.are_loggers_away = !HAS(s->incidents, ENROLLMENT);
    fleet_switch_devices(f);
    if (f->depots[0].machine.is_full) {
        f->shift.so_far |= BIT(DEPOT_WAS_FULL);
    }
    for (EACH_VEHICLE(v, f)) {
        v->was_full = v->machine.is_full;
        v->has_logged_loss = false;
        v->has_deleted_sent = false;
        v->has_trimmed_commands = false;
        v->sessions = 0;
        if (place++ == s->focus % f->plan->vehicles) {
            f->shift.focus = v;
            world_log("== shift %u, about %s: %s", f->audits, v->machine.label, plan_describe(s->incidents));
        }
    }
}

static void drive(fleet *f, const shift *s)
{
    const tf_time span = s->incidents == BIT(ENROLLMENT) ? CALM_ENROLLMENT_TIME : BUSY_TIME;
    circumstances to_come = s->incidents;
    for (tf_time elapsed = 0; elapsed < span; elapsed = world_now() - f->shift.began_at) {
        for (circumstance kind = 0; kind < INCIDENT_COUNT; kind++) {
            if (HAS(to_come, kind) && elapsed >= s->details[kind].from) {
                to_come &= ~BIT(kind);
                incident_begin(f, kind);
            } else if (HAS(f->shift.active, kind) && elapsed >= s->details[kind].to && !HAS(s->incidents, LINGERING)) {
                incident_end(f, kind);
            }
        }
        incidents_tick(f);
        operator_tick(f);
        traffic_tick(f);
        room_tick(f);
        world_run((1 + world_draw(HAS(f->shift.active, STORM) ? 20 : 100)) * TF_MS);
    }
}

/* Days switched off do not count toward max_age, but days of suspend do. */
static bool is_suspended_when_parked(const vehicle *v)
{
    return fleet_incident(v->fleet, OUTAGE, v->name) != NULL && v->machine.relay != NULL && !v->machine.is_draining;
}

/* Commands wait at the depot meanwhile. */
static void park(fleet *f, tf_time span)
{
    bool is_suspended[VEHICLES_MAX] = {false};
    world_log("== the vehicles park");
    for (EACH_VEHICLE(v, f)) {
        is_suspended[v->index] = is_suspended_when_parked(v);
        if (!is_suspended[v->index]) {
            machine_hold(&v->machine, world_draw(2) == 0 ? DISK_STOP : DISK_CRASH);
        }
    }
    world_run(TF_RELAY_DRAIN_LIMIT + TF_SECOND);
    for (EACH_VEHICLE(v, f)) {
        if (is_suspended[v->index]) {
            sim_host_set_state(v->machine.process.host, SIM_HOST_PAUSED);
        } else {
            machine_restart(&v->machine, DISK_CRASH, 0);
        }
    }
    for (EACH_VEHICLE(v, f)) {
        if (v->role == MEMBER) {
            traffic_change_values(v);
        }
    }
    for (unsigned part = 0; part < 3; part++) {
        (void)traffic_round(f, false);
        world_run(span / 3);
    }
    for (EACH_VEHICLE(v, f)) {
        if (is_suspended[v->index]) {
            sim_host_set_state(v->machine.process.host, SIM_HOST_RUNNING);
        } else {
            machine_release(&v->machine, 0);
        }
    }
}

static void check_sessions(const fleet *f)
{
    for (EACH_VEHICLE(v, f)) {
        const circumstances given = fleet_circumstances(f, v->name);
        if (v->sessions > 0 && (given & (INTERRUPTS | POOR_LINKS | BIT(DEPOT_WAS_FULL))) == 0) {
            found(SESSION_ENDED, given, "%s", v->machine.label);
        }
    }
}

static void await_slow_routes(const fleet *f)
{
    for (EACH_VEHICLE(v, f)) {
        if (uplinks_slow_until(v) > world_now()) {
            world_run(uplinks_slow_until(v) - world_now());
        }
    }
}

static void end_incidents(fleet *f, bool has_parked)
{
    for (circumstance kind = 0; kind < INCIDENT_COUNT; kind++) {
        if (HAS(f->shift.active, kind) && (has_parked || f->shift.plan->details[kind].to != TF_NEVER)) {
            incident_end(f, kind);
        }
    }
}

static void run_shift(fleet *f, const shift *s)
{
    begin_shift(f, s);
    drive(f, s);
    room_check_acks(f);
    if (HAS(s->incidents, LINGERING)) {
        world_run(BACKOFF_TIME);
        check_cost(f, WAIT_SAMPLE, COSTLY_WAIT);
    }
    end_incidents(f, false);
    billing_stop(f->billing);
    if (s->parking > 0) {
        park(f, s->parking);
    }
    if (f->shift.active != 0) { /* retention acts before the vehicle can send */
        world_run(BUSY_TIME);
        end_incidents(f, true);
    }
    settle(f);
    check_sessions(f);
    operator_check_registry(f);
    audit(f);
    retained_check(f);
    operator_check_ticket_expiry(f);
    for (EACH_VEHICLE(v, f)) {
        if (v->role != MEMBER) {
            fleet_scrap(v);
        }
    }
}

uint64_t life_run(const plan *p)
{
    world_log("== setup: %s", plan_describe(p->setup));
    world_log("== clocks: vehicles %s a battery, %s NTP, %s rtc0; depot %s NTP; sender %s",
              p->clocks.vehicles_lack_battery ? "without" : "with", p->clocks.vehicles.lacks_ntp ? "without" : "with",
              p->clocks.vehicles.has_hardware_clock ? "with" : "without",
              p->clocks.depot.lacks_ntp ? "without" : "with", p->clocks.has_wrong_sender ? "wrong" : "right");
    fleet *f = fleet_new(p);
    operator_found_fleet(f);
    run_shift(f, p->shifts);
    learn_idle_cost(f);
    for (const shift *s = p->shifts + 1; s < p->shifts + p->shift_count; s++) {
        run_shift(f, s);
        await_slow_routes(f);
        check_cost(f, IDLE_SAMPLE, COSTLY_AFTERWARDS);
    }
    if (p->shift_count != 2) { /* not in the replay of one later shift */
        mistakes_run(f);
        settle(f);
    }
    readers_release(f->readers);
    if (p->has_readers) {
        archive_run(f);
    }
    return fleet_free(f);
}
