/* Carries out the incidents of a plan. */
#include "node/sys/data_dir.h"
#include "tests/sim/fleet/database.h"
#include "tests/sim/fleet/fleet.h"

#define CLONE_TURN (4 * TF_SECOND)
#define CHANGES_FILES (BIT(RELOAD) | BIT(MAY_NOT_WRITE) | BIT(CLOSED_CHANNEL) | BIT(GUEST_BARRED) | BIT(RELAY_UNLISTED))

static unsigned variant_of(const fleet *f, circumstance kind)
{
    return f->shift.plan->details[kind].variant;
}

/* The machine that the incident strikes. */
static machine *subject_of(fleet *f, circumstance kind)
{
    return HAS(OF_ONE_VEHICLE, kind) ? &f->shift.focus->machine
                                     : &f->depots[variant_of(f, kind) % f->depot_count].machine;
}

static const char *image(void)
{
    static char path[PATH_LEN];
    FORMAT(path, "%s/image", world_directory());
    return path;
}

/* -- stores -------------------------------------------------------------------------------------------------------- */

/* Of this shift's messages, those that may have been only in the vehicle's store. */
static void write_off(const vehicle *v, tf_time since)
{
    fleet *f = v->fleet;
    retained_write_off(f, v->name, UP);
    retained_write_off(f, v->name, DOWN);
    for (uint32_t number = f->shift.first_message; number <= f->ledger.last; number++) {
        message *m = &f->ledger.messages[number];
        const bool is_newer = m->acked_at == 0 || m->acked_at >= since;
        m->is_written_off |=
            streams[m->stream].direction == DOWN ? m->name == v->name : m->vehicle == v->index && is_newer;
    }
}

/* Its QoS 2 state no longer matches the relay's, so the device starts a new session. */
static void reset_session(device *d)
{
    mqtt_forget_session(&d->mqtt);
    d->reset_at = world_now();
}

void incident_wipe(vehicle *v)
{
    machine_wipe_store(&v->machine);
    write_off(v, 0);
    reset_session(&v->agent);
    reset_session(&v->logger);
    v->store = ++v->fleet->stores;
}

static void copy_card(vehicle *v)
{
    const ledger *l = &v->fleet->ledger;
    machine_save(&v->machine, image());
    for (message *m = &l->messages[v->fleet->shift.first_message]; m <= &l->messages[l->last]; m++) {
        m->is_in_copy |= m->vehicle == v->index && streams[m->stream].direction == UP;
    }
}

static void roll_back(fleet *f)
{
    vehicle *v = f->shift.focus;
    machine_load(&v->machine, image());
    write_off(v, f->shift.began_at + f->shift.plan->details[ROLLBACK].from);
    reset_session(&v->agent);
    reset_session(&v->logger);
}

static void back_up(fleet *f)
{
    if (HAS(f->plan->setup, TWO_RELAYS)) {
        database_back_up();
    } else {
        machine_save(&f->depots[0].machine, image());
    }
    billing_start(f->billing);
}

static void restore_store(fleet *f)
{
    if (!HAS(f->plan->setup, TWO_RELAYS)) {
        machine_restore(&f->depots[0].machine, image());
        return;
    }
    for (EACH_DEPOT(d, f)) {
        machine_restart(&d->machine, DISK_KILL, (1 + world_draw(5)) * TF_SECOND);
    }
    database_restore();
}

/* The operator then has to repeat the removal, and to resume the others. */
static void lose_registry_copies(fleet *f)
{
    for (EACH_DEPOT(d, f)) {
        REQUIRE(tf_data_delete(tf_data_path_of(d->machine.data, TF_REGISTRY_COPY_FILE).text));
    }
    f->shift.orders |= BIT(ORDER_REMOVE_AGAIN) | BIT(ORDER_RESUME);
}

static void restore(fleet *f)
{
    const device *backend = &f->depots[0].backend;
    const tf_time backup_at = f->shift.began_at + f->shift.plan->details[RESTORE].from;
    restore_store(f);
    if (HAS(f->shift.so_far, REMOVE) && variant_of(f, REMOVE) % 2 == 0) {
        lose_registry_copies(f);
    }
    for (uint32_t number = f->shift.first_message; number <= f->ledger.last; number++) {
        message *m = &f->ledger.messages[number];
        const tf_time seen_at = streams[m->stream].direction == DOWN ? m->acked_at : backend->arrivals[number];
        m->is_before_restore = seen_at == 0 || seen_at >= backup_at;
        m->is_written_off |= m->is_before_restore && streams[m->stream].direction == DOWN;
    }
    /* The vehicles refill the depot only with what they still have. */
    const circumstances trims =
        BIT(SHORT_QUEUES) | BIT(SMALL_CARDS) | BIT(SHARED_CARDS) | BIT(STORM) | BIT(PARKED_WEEKS);
    for (EACH_VEHICLE(v, f)) {
        retained_write_off(f, v->name, DOWN);
        if (((f->plan->setup | f->shift.plan->incidents) & trims) != 0) {
            retained_write_off(f, v->name, UP);
        }
    }
    for (EACH_DEPOT(d, f)) {
        reset_session(&d->backend);
        reset_session(&d->guest);
        reset_session(&d->logger);
    }
    f->broker.reset_at = world_now();
}

static void begin_clone(fleet *f)
{
    vehicle *v = f->shift.focus;
    copy_card(v);
    f->shift.clone = fleet_add_vehicle(f, v->name, IMPOSTOR, v->ticket);
    machine_load(&f->shift.clone->machine, image());
}

/* In half of the cases, the clone and the original take turns. */
static void tick_clone(fleet *f)
{
    machine *resting = world_now() / CLONE_TURN % 2 == 0 ? &f->shift.clone->machine : &f->shift.focus->machine;
    if (variant_of(f, CLONE) % 2 == 0) {
        machine_restart(resting, DISK_STOP, TF_SECOND);
    }
}

/* -- clocks -------------------------------------------------------------------------------------------------------- */

/* A board without a clock battery boots at the time of its last shutdown. */
static void resume_clock(fleet *f, machine *m)
{
    const tf_time pause = 70 * TF_SECOND; /* a shorter lag is not corrected */
    machine_restart(m, DISK_CRASH, pause);
    f->shift.so_far |= BIT(RESTART);
    if (!m->config.lacks_battery) {
        machine_set_clock_error(m, -(int64_t)(pause / TF_MS));
    }
}

/* The clock steps while the relay runs, or across a reboot. */
static void set_clock(fleet *f, circumstance kind, bool is_wrong)
{
    static const int64_t ahead_ms[] = {DAY_MS / 8, 400 * DAY_MS, 5800 * DAY_MS}; /* the last is after 2038 */
    static const int64_t behind_ms[] = {-DAY_MS / 8, -30 * DAY_MS, -SIM_EPOCH_MS};
    const bool is_ahead = kind == CLOCK_AHEAD || kind == DEPOT_CLOCK_AHEAD;
    const unsigned variant = variant_of(f, kind);
    machine *m = subject_of(f, kind);
    if (is_wrong && kind == CLOCK_BEHIND && (variant & 8) != 0) {
        resume_clock(f, m);
        f->history[f->shift.focus->name] |= BIT(CLOCK_WAS_BEHIND);
        return;
    }
    if ((variant & (is_wrong ? 2 : 4)) != 0) {
        machine_restart(m, DISK_CRASH, TF_SECOND);
        f->shift.so_far |= HAS(OF_ONE_VEHICLE, kind) ? BIT(RESTART) : BIT(DEPOT_RESTART);
    }
    machine_set_clock_error(m, is_wrong ? (is_ahead ? ahead_ms : behind_ms)[variant % 3] : 0);
    world_log("%s's clock is off by %.2f days", m->label, (double)m->clock_error_ms / DAY_MS);
    if (HAS(OF_ONE_VEHICLE, kind)) {
        f->history[f->shift.focus->name] |= is_ahead ? BIT(CLOCK_WAS_AHEAD) : BIT(CLOCK_WAS_BEHIND);
    } else {
        f->depot_history |= is_ahead ? BIT(DEPOT_CLOCK_WAS_AHEAD) : BIT(DEPOT_CLOCK_WAS_BEHIND);
    }
}

/* -- storms -------------------------------------------------------------------------------------------------------- */

static void strike(machine *m)
{
    const disk_end how = world_draw(4) == 0 ? DISK_CRASH : DISK_KILL;
    machine_restart(m, how, world_draw(1000) * TF_MS);
}

static void upset_disk(machine *m)
{
    const unsigned kind = world_draw(8);
    const disk_weather weather = {.spread = (1 + world_draw(40)) * TF_MS,
                                  .refusals = kind == 0 ? 100 : 0,
                                  .later = 100,
                                  .full = kind == 1,
                                  .failing = kind == 2 && m->card == NULL};
    machine_set_weather(m, &weather);
}

/* Strikes between the commit of an enrollment and the arrival of its answer. */
static void interrupt_enrollment(vehicle *v, machine *relay)
{
    const unsigned kind = world_draw(6);
    if (kind < 2) {
        strike(kind == 0 ? &v->machine : relay);
    } else if (kind < 4) {
        uplinks_cut(v, 0);
        uplinks_cut(v, 1);
    }
}

static void tick_storm(fleet *f)
{
    vehicle *v = &f->vehicles[world_draw(f->vehicle_count)];
    machine *relay = &f->depots[world_draw(f->depot_count)].machine;
    const unsigned uplink = world_draw(UPLINKS);
    const unsigned kind = world_draw(2000);
    if (f->shift.newcomer != NULL) {
        interrupt_enrollment(f->shift.newcomer, relay);
    } else if (v->role == SCRAPPED) {
        return;
    } else if (kind < 10) {
        strike(kind < 3 ? relay : &v->machine);
    } else if (kind < 40) {
        upset_disk(kind < 25 ? relay : &v->machine);
    } else if (kind < 55) {
        uplinks_cut(v, uplink);
    } else if (kind < 105) {
        v->is_dark[uplink] = kind < 65;
        uplinks_update(v);
    }
}

void incidents_tick(fleet *f)
{
    if (HAS(f->shift.active, STORM)) {
        tick_storm(f);
    }
    if (HAS(f->shift.active, CLONE)) {
        tick_clone(f);
    }
    f->shift.newcomer = NULL;
}

/* -- beginning and ending ------------------------------------------------------------------------------------------ */

/* Makes the disks, links, devices and files match the active incidents. */
static void apply(fleet *f, circumstance changed)
{
    const disk_weather calm = {.least = TF_MS, .spread = 4 * TF_MS};
    disk_weather at_depot = calm;
    if (HAS(f->shift.active, DEPOT_REFUSES)) {
        at_depot.full = !HAS(f->plan->setup, TWO_RELAYS) || variant_of(f, DEPOT_REFUSES) % 2 == 0;
        at_depot.failing = !at_depot.full;
    }
    for (EACH_DEPOT(d, f)) {
        machine_set_weather(&d->machine, &at_depot);
        if (HAS(CHANGES_FILES, changed)) {
            files_write_depot(d);
            machine_reload(&d->machine);
        }
    }
    for (EACH_VEHICLE(v, f)) {
        machine_set_weather(&v->machine, &calm);
        memset(v->is_dark, 0, sizeof(v->is_dark));
        uplinks_update(v);
        if (changed == RELOAD || (changed == RENAME && v->name == f->shift.focus->name)) {
            files_write_vehicle(v);
            machine_reload(&v->machine);
        }
    }
    fleet_switch_devices(f);
}

static bool restarts_at_once(const fleet *f, circumstance kind)
{
    return (variant_of(f, kind) & 2) != 0;
}

void incident_begin(fleet *f, circumstance kind)
{
    world_log("== %s begins (variant %u)", plan_describe(BIT(kind)), variant_of(f, kind));
    f->shift.active |= BIT(kind);
    f->shift.so_far |= BIT(kind);
    f->is_renamed[f->shift.focus->name] ^= kind == RENAME;
    apply(f, kind);
    if (kind == RESTART || kind == DEPOT_RESTART) {
        machine_hold(subject_of(f, kind), (disk_end)(variant_of(f, kind) % 3));
        if (restarts_at_once(f, kind)) {
            machine_release(subject_of(f, kind), 0);
        }
    } else if (HAS(WRONG_CLOCK, kind)) {
        set_clock(f, kind, true);
    } else if (kind == ROLLBACK) {
        copy_card(f->shift.focus);
    } else if (kind == RESTORE) {
        back_up(f);
    } else if (kind == CLONE) {
        begin_clone(f);
    } else if (kind == FLOOD) {
        f->depot_history |= BIT(HAD_FLOOD);
    } else if (kind == CAMERA) {
        f->depot_history |= BIT(HAD_CAMERA);
    } else if (kind == WIPE) {
        incident_wipe(f->shift.focus);
    } else if (kind == REMOVE) {
        f->shift.orders |= BIT(ORDER_REMOVE);
    } else if (kind == REPLACE) {
        f->shift.orders |= BIT(ORDER_REPLACE);
    } else if (kind == REINVITE) {
        f->shift.orders |= BIT(ORDER_REINVITE);
    } else if (kind == NEW_KEY) {
        f->shift.orders |= BIT(ORDER_NEW_KEY);
    } else if (kind == LONG_OUTAGE) {
        traffic_change_values(f->shift.focus);
    }
}

void incident_end(fleet *f, circumstance kind)
{
    if (kind == RELAY_UNLISTED) {
        operator_check_relay_lists(f, subject_of(f, kind));
    }
    world_log("== %s ends", plan_describe(BIT(kind)));
    f->shift.active &= ~BIT(kind);
    apply(f, kind);
    if ((kind == RESTART || kind == DEPOT_RESTART) && !restarts_at_once(f, kind)) {
        machine_release(subject_of(f, kind), 0);
    } else if (HAS(WRONG_CLOCK, kind)) {
        set_clock(f, kind, false);
    } else if (kind == ROLLBACK) {
        roll_back(f);
    } else if (kind == RESTORE) {
        restore(f);
    } else if (kind == CLONE) {
        write_off(f->shift.clone, 0);
        fleet_scrap(f->shift.clone);
    } else if (kind == REMOVE) {
        f->shift.orders |= BIT(ORDER_INVITE);
    }
}
