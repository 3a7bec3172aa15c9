#include "tests/sim/fleet/fleet.h"

#include <stdlib.h>

#include "tests/sim/fleet/database.h"

#define DEPOT_ADDRESS 0xc0000201u           /* 192.0.2.1, as in the manual */
#define BROKER_ADDRESS 0xc0000264u          /* 192.0.2.100 */
#define SMALL_DISK (UINT64_C(4096) * KIB)   /* the least that the manual allows */
#define SHARED_DISK (UINT64_C(12288) * KIB) /* a shift's video is nearly twice as much */
/* A third is for the relays' MQTT records, whose beats keep their keys for ten minutes and until the next snapshot. */
#define SMALL_DATABASE (UINT64_C(2304) * KIB)
/* A backlog that arrives at once exceeds DEPOT_SHARE, so the MQTT sessions' queues hold it, and a snapshot repeats it. */
#define QUEUED_BACKLOG (UINT64_C(1024) * KIB)
#define REMOVAL_TIME (2 * TF_SECOND) /* the manual's promise */

vehicle *fleet_next(const fleet *f, const vehicle *after)
{
    for (unsigned i = after != NULL ? after->index + 1 : 0; i < f->vehicle_count; i++) {
        if (f->vehicles[i].role != SCRAPPED) {
            return &f->vehicles[i];
        }
    }
    return NULL;
}

static circumstances scope(const fleet *f, unsigned name)
{
    return f->shift.focus != NULL && f->shift.focus->name == name ? UINT64_MAX : ~OF_ONE_VEHICLE;
}

circumstances fleet_circumstances(const fleet *f, unsigned name)
{
    const circumstances own = name < NAMES_MAX ? f->history[name] : 0;
    return f->plan->setup | f->depot_history | own | (f->shift.so_far & scope(f, name));
}

bool fleet_has_reliable_depot(const fleet *f)
{
    return !f->plan->clocks.depot.lacks_ntp && (f->depot_history & DEPOT_CLOCK_WAS_WRONG) == 0;
}

/* A relay cannot tell a step from time switched off. */
static bool was_set_and_started(const machine *relay, const message *m)
{
    return relay->started_at >= m->sent_at && relay->clock_set_at >= m->sent_at;
}

/* Without a reliable depot, a push drops nothing for a clock that may be wrong, and a hardware clock counts. */
static bool vehicle_may_misjudge_age(const vehicle *v, const message *m)
{
    const fleet *f = v->fleet;
    const machine *relay = &v->machine;
    if (was_set_and_started(relay, m)) {
        return true;
    }
    if (relay->started_at < m->sent_at || fleet_has_reliable_depot(f)) {
        return false;
    }
    const bool trusts_resumed_clock =
        streams[m->stream].direction == UP || relay->config.clock_sources.has_hardware_clock;
    return (f->depot_history & DEPOT_CLOCK_WAS_WRONG) != 0 || (relay->config.lacks_battery && trusts_resumed_clock);
}

bool fleet_may_misjudge_age(const fleet *f, const message *m)
{
    bool may = false;
    for (unsigned i = 0; i < f->depot_count; i++) {
        may |= was_set_and_started(&f->depots[i].machine, m);
    }
    for (EACH_VEHICLE(v, f)) {
        may |= v->name == m->name && vehicle_may_misjudge_age(v, m);
    }
    return may;
}

const incident *fleet_incident(const fleet *f, circumstance kind, unsigned name)
{
    return HAS(f->shift.active & scope(f, name), kind) ? &f->shift.plan->details[kind] : NULL;
}

/* -- logs ---------------------------------------------------------------------------------------------------------- */

static bool has(const char *line, const char *text)
{
    return strstr(line, text) != NULL;
}

static bool is_about(const char *line, const vehicle *v)
{
    char peer[LABEL_LEN];
    FORMAT(peer, ":%.8s ", v->machine.id);
    return v->machine.id[0] != '\0' && has(line, peer);
}

static void check_line(const char *line)
{
    if (has(line, "=session_failed ") || has(line, "=store_damaged ") || has(line, "=relays_not_applied ")) {
        world_fail("a relay has logged: %s", line);
    }
}

static void note_trim(fleet *f, const char *line)
{
    for (unsigned name = 0; name < NAMES_MAX; name++) {
        for (unsigned id = 0; id < STREAM_COUNT; id++) {
            char field[64];
            const char *topic = streams[id].topic;
            FORMAT(field, " channel=cars/car%u/%.*s ", name, (int)strcspn(topic, "/"), topic);
            f->shift.was_trimmed[name][id] |= has(line, field);
        }
    }
}

static void on_depot_log(void *ctx, const char *line)
{
    const depot *d = ctx;
    fleet *f = d->fleet;
    check_line(line);
    f->shift.has_logged_loss |= has(line, "=bridge_lost ");
    if (has(line, "=trimmed_for_space ")) {
        note_trim(f, line);
    }
    if (d->machine.is_full) {
        f->shift.so_far |= BIT(DEPOT_WAS_FULL);
    }
    for (EACH_VEHICLE(v, f)) {
        if (!is_about(line, v)) {
            continue;
        }
        const circumstances given = fleet_circumstances(f, v->name);
        if (has(line, "=peer_enrolled ")) {
            f->shift.newcomer = v;
        } else if (has(line, "=peer_removed ")) {
            v->cut_off_at = tf_time_min(v->cut_off_at, world_now() + REMOVAL_TIME);
        } else if (has(line, "=session_started ") && world_now() >= v->cut_off_at) {
            found(UNAUTHORIZED, given, "a removed key has a session: %s", line);
        } else if (has(line, "=key_conflict ") && HAS(given, CLONE)) {
            f->shift.has_key_conflict = true;
        } else if (has(line, "=key_conflict ")) {
            found(FALSE_CONFLICT, given, "%s", line);
        }
    }
}

static void on_vehicle_log(void *ctx, const char *line)
{
    vehicle *v = ctx;
    check_line(line);
    v->was_full |= v->machine.is_full;
    v->has_logged_loss |= has(line, "=bridge_lost ");
    v->has_deleted_sent |= has(line, "=sent_deleted ");
    v->has_trimmed_commands |= has(line, "=trimmed_for_space channel=cmd ");
    v->sessions += has(line, "=session_started peer=depot");
}

/* -- devices ------------------------------------------------------------------------------------------------------- */

/* A logger runs only where no written limit or keep_for may delete its messages. */
static void switch_logger(device *logger, const machine *m, bool is_safe)
{
    const fleet *f = logger->fleet;
    mqtt_switch(&logger->mqtt, m->relay != NULL && is_safe && !f->plan->has_readers && !f->shift.are_loggers_away);
}

static void switch_depot_devices(void *ctx)
{
    depot *d = ctx;
    mqtt_switch(&d->backend.mqtt, d->machine.relay != NULL);
    mqtt_switch(&d->dispatcher.mqtt, d->machine.relay != NULL);
    mqtt_switch(&d->guest.mqtt, d->machine.relay != NULL);
    switch_logger(&d->logger, &d->machine, !HAS(d->fleet->plan->setup, SMALL_DEPOT));
}

static void switch_vehicle_devices(void *ctx)
{
    vehicle *v = ctx;
    mqtt_switch(&v->sensors.mqtt, v->machine.relay != NULL);
    mqtt_switch(&v->recorder.mqtt, v->machine.relay != NULL && HAS(v->fleet->plan->setup, SHARED_CARDS));
    mqtt_switch(&v->agent.mqtt, v->machine.relay != NULL && fleet_incident(v->fleet, AGENT_SLEEPS, v->name) == NULL);
    /* On a shared card it is owed so little that it gets copies. */
    switch_logger(&v->logger, &v->machine, (v->fleet->plan->setup & (BIT(NO_LIMITS) | BIT(SHARED_CARDS))) != 0);
}

void fleet_switch_devices(fleet *f)
{
    mqtt_switch(&f->broker.mqtt, !HAS(f->shift.active, BROKER_DOWN));
    mqtt_cut_packets_at(&f->broker.mqtt, HAS(f->shift.active, BROKER_RESETS) ? streams[SCAN].size / 2 : 0);
    for (EACH_DEPOT(d, f)) {
        switch_depot_devices(d);
    }
    for (EACH_VEHICLE(v, f)) {
        switch_vehicle_devices(v);
    }
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static uint64_t card_capacity(circumstances setup)
{
    if (HAS(setup, SHARED_CARDS)) {
        return SHARED_DISK;
    }
    return HAS(setup, SMALL_CARDS) ? SMALL_DISK : LARGE_DISK;
}

static bool is_planned(const plan *p, circumstance kind)
{
    for (unsigned i = 0; i < p->shift_count; i++) {
        if (HAS(p->shifts[i].incidents, kind)) {
            return true;
        }
    }
    return false;
}

static uint64_t database_capacity(const plan *p)
{
    return is_planned(p, LONG_OUTAGE) ? SMALL_DATABASE + QUEUED_BACKLOG : SMALL_DATABASE;
}

vehicle *fleet_add_vehicle(fleet *f, unsigned name, role as, const char *ticket)
{
    char label[LABEL_LEN];
    vehicle *v = &f->vehicles[f->vehicle_count];
    v->fleet = f;
    v->index = f->vehicle_count++;
    v->name = name;
    v->role = as;
    v->store = ++f->stores;
    v->cut_off_at = TF_NEVER;
    FORMAT(v->ticket, "%s", ticket);
    FORMAT(v->group, "cars");
    FORMAT(label, "car%u.%u", name, v->index);
    const uint64_t capacity = card_capacity(f->plan->setup);
    machine_init(&v->machine, &(machine_config){label, NULL, capacity, on_vehicle_log, switch_vehicle_devices, v, true,
                                                f->plan->clocks.vehicles_lack_battery, f->plan->clocks.vehicles});
    uplinks_add(v);
    shell_init(&v->shell, &v->machine);
    sim_host *host = world_add_event_host(&v->programs);
    machine_attach(&v->machine, host);
    device_init(&v->sensors, f, v, (mqtt_config){host, .name = "sensors"});
    device_init(&v->recorder, f, v, (mqtt_config){host, .name = "recorder"});
    device_init(&v->agent, f, v, (mqtt_config){host, .name = "agent", .filter = "agent/#"});
    const char *logged = HAS(f->plan->setup, SHARED_CARDS) ? streams[MARK].topic : "#";
    device_init(&v->logger, f, v, (mqtt_config){host, .name = "logger", .filter = logged});
    files_write_vehicle(v);
    return v;
}

void fleet_scrap(vehicle *v)
{
    machine_scrap(&v->machine);
    device_clear(&v->sensors);
    device_clear(&v->recorder);
    device_clear(&v->agent);
    device_clear(&v->logger);
    v->role = SCRAPPED;
}

static void add_depot(fleet *f, sim_interface *broker)
{
    static const char *const labels[RELAYS_MAX] = {"depot.a", "depot.b"};
    /* The relays of a store share their sessions, so each one's clients need identifiers of their own. */
    static const char *const ids[RELAYS_MAX][4] = {{"backend", "dispatcher", "guest", "logger.a"},
                                                   {"backend.b", "dispatcher.b", "guest.b", "logger.b"}};
    const unsigned index = f->depot_count++;
    depot *d = &f->depots[index];
    machine_config config = {
        labels[index], NULL, LARGE_DISK, on_depot_log, switch_depot_devices, d, .clock_sources = f->plan->clocks.depot};
    if (HAS(f->plan->setup, TWO_RELAYS)) {
        config.database = disk_new(DISK_SLOW, config.label, f->plan->seed + index, tf_test_mem());
    }
    if (index > 0) {
        disk_share(config.database, f->depots[0].machine.config.database);
    }
    if (HAS(f->plan->setup, SMALL_DEPOT)) {
        config.capacity = config.database != NULL ? database_capacity(f->plan) : SMALL_DISK;
    }
    d->fleet = f;
    machine_init(&d->machine, &config);
    d->internet = sim_interface_new(d->machine.process.host, "eth0");
    sim_interface_set_address(d->internet, DEPOT_ADDRESS + index);
    world_connect(d->internet, broker);
    shell_init(&d->shell, &d->machine);
    world_connect(sim_interface_new(d->shell.process.host, "eth0"), d->internet); /* tickets name that address */
    sim_host *host = world_add_event_host(&d->programs);
    machine_attach(&d->machine, host);
    device_init(&d->backend, f, NULL,
                (mqtt_config){host, .name = ids[index][0], .user = "backend", .filter = "cars/#"});
    device_init(&d->dispatcher, f, NULL, (mqtt_config){host, .name = ids[index][1], .user = "dispatcher"});
    device_init(&d->guest, f, NULL, (mqtt_config){host, .name = ids[index][2], .user = "guest", .filter = "cars/#"});
    device_init(&d->logger, f, NULL, (mqtt_config){host, .name = ids[index][3], .user = "backend", .filter = "cars/#"});
    files_write_depot(d);
}

fleet *fleet_new(const plan *p)
{
    fleet *f = world_alloc(sizeof(*f));
    f->plan = p;
    f->vehicles = world_alloc(VEHICLES_MAX * sizeof(vehicle));
    f->ledger.messages = world_alloc(MESSAGES_MAX * sizeof(message));
    sim_interface *broker = sim_interface_new(world_add_event_host(&f->cloud), "eth0");
    sim_interface_set_address(broker, BROKER_ADDRESS);
    device_init(&f->broker, f, NULL, (mqtt_config){.host = f->cloud.host});
    fleet_switch_devices(f);
    add_depot(f, broker);
    if (HAS(p->setup, TWO_RELAYS)) {
        add_depot(f, broker);
    }
    if (is_planned(p, RESTORE) || p->has_readers) {
        f->billing = billing_new(f);
    }
    if (is_planned(p, RESTORE) && HAS(p->setup, TWO_RELAYS)) {
        database_begin_journal(f->depots[0].machine.config.database);
    }
    if (p->clocks.has_wrong_sender) {
        sender_init(&f->sender, f);
    }
    return f;
}

uint64_t fleet_free(fleet *f)
{
    for (EACH_VEHICLE(v, f)) {
        fleet_scrap(v);
    }
    for (EACH_DEPOT(d, f)) {
        machine_scrap(&d->machine);
        device_clear(&d->backend);
        device_clear(&d->dispatcher);
        device_clear(&d->guest);
        device_clear(&d->logger);
    }
    for (unsigned i = f->depot_count; i-- > 0;) {
        disk_free(f->depots[i].machine.config.database);
    }
    readers_free(f->readers);
    device_clear(&f->broker);
    const uint64_t trace = world_end();
    database_end_journal();
    billing_free(f->billing);
    free(f->archive);
    free(f->ledger.messages);
    free(f->vehicles);
    free(f);
    return trace;
}
