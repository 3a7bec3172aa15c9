/* A fleet in virtual time. Four vehicles compete for the uses of one ticket, push their channels to a depot and pull
 * commands. The depot is two relays on a shared store (even seeds), or one, which has the real disk store in every fourth seed. From the first invitation on, nodes are
 * killed, stores refuse, uplinks fail, and vehicles are rolled back, wiped, replaced and removed. */
#include <inttypes.h>

#include "tests/sim/nodes/sim_fleet_world.h"
#include "tests/sim/seeds.h"

#define FAULTS_END (30 * TF_SECOND)
#define RETRY TF_SECOND
#define RECOVERY (60 * TF_SECOND)
#define CATCH_UP (10 * TF_SECOND) /* after a change of the list of relays, or the loss of one relay */

static relay *any_relay(fleet *f)
{
    return &f->relays[fleet_draw(f, f->relay_count)];
}

/* It may be a spare that has no ticket and has never run. */
static vehicle *any_vehicle(fleet *f)
{
    return &f->vehicles[fleet_draw(f, VEHICLES)];
}

static void start_vehicle(fleet *f, const vehicle *v)
{
    if (v->has_ticket) {
        cluster_start(f->cluster, v->node);
    }
}

/* -- stores -------------------------------------------------------------------------------------------------------- */

static void commit(fleet *f, disk *d, tf_store_op *op)
{
    tf_store store = disk_store(d);
    tf_store_group group = {.ops = op, .count = 1};
    tf_store_event_type type = TF_STORE_READ_READY;
    store.table->submit(store.ctx, &group);
    disk_advance(d, cluster_now(f->cluster));
    REQUIRE(store.table->poll(store.ctx, &type) && type == TF_STORE_GROUP_DONE && op->outcome == TF_REFUSAL_NONE);
}

static void copy_channel(fleet *f, disk *from, disk *to, const tf_store_channel *channel)
{
    const tf_store store = disk_store(from);
    tf_store_op create = {.kind = TF_STORE_CREATE, .name = channel->name, .epoch = channel->epoch};
    commit(f, to, &create);
    for (uint64_t seq = 1; seq <= channel->head; seq++) {
        tf_store_op append = {.kind = TF_STORE_APPEND, .channel = create.channel};
        REQUIRE(disk_peek(from, channel->name, seq, &append.message));
        commit(f, to, &append);
    }
    tf_store_op set = {.kind = TF_STORE_CURSOR, .channel = create.channel};
    for (size_t at = 0; store.table->cursor_next(store.ctx, channel->number, &at, &set.cursor);) {
        set.cursor.channel = create.channel;
        commit(f, to, &set);
    }
}

static disk *take_image(fleet *f, disk *from)
{
    const tf_store store = disk_store(from);
    tf_store_channel channel;
    disk *image = fleet_new_disk(f, DISK_SLOW);
    REQUIRE(disk_start(image, cluster_now(f->cluster), false));
    for (uint64_t at = 0; store.table->channel_next(store.ctx, &at, &channel);) {
        copy_channel(f, from, image, &channel);
    }
    disk_stop(image, cluster_now(f->cluster));
    return image;
}

/* Wipes the store, rolls it back, or takes the image for a later rollback. The key stays. */
static void change_store(fleet *f, vehicle *v, bool wipes)
{
    if (f->disk_count == DISKS_MAX || v->node->state != NODE_UP) {
        return;
    }
    if (!wipes && v->image == NULL) {
        v->image = take_image(f, v->node->config.disk);
        return;
    }
    fleet_check_commands(f, v);
    cluster_kill(f->cluster, v->node);
    v->node->config.disk = wipes ? fleet_new_disk(f, DISK_SLOW) : v->image;
    v->image = NULL;
}

static void set_weather(fleet *f, sim_node *node, relay *r)
{
    const unsigned kind = fleet_draw(f, 8);
    const disk_weather weather = {.spread = (1 + fleet_draw(f, 40)) * TF_MS,
                                  .refusals = kind == 0 ? 100 : 0,
                                  .later = 100,
                                  .full = kind == 1,
                                  .failing = kind == 2 && r != NULL};
    disk_set_weather(node->config.disk, cluster_now(f->cluster), &weather);
    if (r != NULL) {
        r->is_failing = weather.failing;
    }
}

/* -- faults -------------------------------------------------------------------------------------------------------- */

static void cut_uplink(const fleet *f, const vehicle *v, unsigned uplink)
{
    for (unsigned i = 0; i < f->relay_count; i++) {
        bearer_cut(v->links[uplink][i], (size_t[]){0, 0}, (tf_time[]){TF_MS, 100 * TF_MS});
    }
}

/* While it is dark, nothing arrives and neither end is told. */
static void set_dark(const fleet *f, const vehicle *v, unsigned uplink, bool is_dark)
{
    for (unsigned i = 0; i < f->relay_count * NET_ENDS; i++) {
        net *n = bearer_net(v->links[uplink][i / NET_ENDS]);
        net_path_of(n, i % NET_ENDS)->hole = is_dark;
        if (is_dark) {
            net_pipe_of(n, i % NET_ENDS)->hole = true;
        } else {
            net_heal_stream(n, i % NET_ENDS);
        }
    }
}

static void end_node(fleet *f, sim_node *node)
{
    (fleet_draw(f, 4) == 0 ? cluster_crash : cluster_kill)(f->cluster, node);
}

static void place_order(fleet *f, unsigned name, bool replaces)
{
    vehicle *spare = f->vehicles + NAMES;
    while (spare < f->vehicles + VEHICLES && spare->has_ticket) {
        spare++;
    }
    if (f->order.verb == 0 && !replaces) {
        f->order = (order){.verb = TF_REGISTRY_REMOVE, .name = name};
        f->may_be_removed[name] = true;
    } else if (f->order.verb == 0 && spare < f->vehicles + VEHICLES) {
        f->order = (order){.verb = TF_REGISTRY_INVITE, .name = name, .spare = spare};
    }
}

/* Strikes between the commit of an enrollment and the arrival of its answer. */
static void interrupt_enrollment(fleet *f, const vehicle *v)
{
    const unsigned kind = fleet_draw(f, 12);
    if (kind < 2) {
        end_node(f, kind == 0 ? v->node : any_relay(f)->node);
    } else if (kind < 4) {
        cut_uplink(f, v, 0);
        cut_uplink(f, v, 1);
    } else if (kind < 6) {
        place_order(f, v->name, kind == 4);
    }
}

static void fault(fleet *f)
{
    vehicle *v = any_vehicle(f);
    relay *r = any_relay(f);
    const unsigned uplink = fleet_draw(f, UPLINKS);
    const unsigned kind = fleet_draw(f, 1000);
    if (kind < 25) {
        end_node(f, kind < 8 ? r->node : v->node);
    } else if (kind < 55) {
        set_weather(f, r->node, r);
    } else if (kind < 85) {
        set_weather(f, v->node, NULL);
    } else if (kind < 115) {
        cut_uplink(f, v, uplink);
    } else if (kind < 215) {
        set_dark(f, v, uplink, kind < 135);
    } else if (kind < 265) {
        change_store(f, v, kind < 225);
    } else if (kind < 273) {
        place_order(f, fleet_draw(f, NAMES), kind < 271);
    } else if (kind < 282) {
        fleet_set_listed(r, r->is_unlisted);
    } else if (kind < 400) {
        cluster_start(f->cluster, r->node);
    } else {
        start_vehicle(f, v);
    }
}

static void heal(fleet *f)
{
    for (size_t i = 0; i < cluster_node_count(f->cluster); i++) {
        disk_set_weather(cluster_node(f->cluster, i)->config.disk, cluster_now(f->cluster), &(disk_weather){0});
    }
    for (relay *r = f->relays; r < f->relays + f->relay_count; r++) {
        r->is_failing = false;
        fleet_set_listed(r, true);
        cluster_start(f->cluster, r->node);
    }
    for (unsigned i = 0; i < VEHICLES * UPLINKS; i++) {
        set_dark(f, &f->vehicles[i / UPLINKS], i % UPLINKS, false);
    }
}

/* The handshakes of refused vehicles would take most of the processor time, so those are switched off for a while. */
static void run_vehicles(fleet *f, tf_time now)
{
    for (const vehicle *v = f->vehicles; v < f->vehicles + VEHICLES; v++) {
        const bool is_too_late = v < f->vehicles + NAMES && !v->is_enrolled && fleet_uses_taken(f) == f->uses;
        if (now >= f->retry_until && (is_too_late || now >= v->cut_off_at)) {
            cluster_kill(f->cluster, v->node);
        } else {
            start_vehicle(f, v);
        }
    }
}

static tf_time act(void *ctx, tf_time now)
{
    fleet *f = ctx;
    fleet_check_admission(f);
    if (now < FAULTS_END && f->newcomer != NULL) {
        interrupt_enrollment(f, f->newcomer);
    } else if (now < FAULTS_END) {
        fault(f);
    }
    f->newcomer = NULL;
    fleet_ask(f, any_relay(f));
    if (now >= FAULTS_END) {
        run_vehicles(f, now);
        return now + TF_SECOND;
    }
    for (unsigned count = fleet_draw(f, 6); count > 0; count--) {
        fleet_publish(f, any_vehicle(f));
    }
    if (fleet_draw(f, 3) == 0) {
        relay *r = any_relay(f);
        fleet_command(f, r, fleet_draw(f, NAMES));
    }
    return now + (1 + fleet_draw(f, fleet_draw(f, 4) > 0 ? 20 : 300)) * TF_MS;
}

/* -- after the faults ---------------------------------------------------------------------------------------------- */

static void run_for(const fleet *f, tf_time span)
{
    cluster_call_at(f->cluster, cluster_now(f->cluster));
    (void)cluster_run(f->cluster, cluster_now(f->cluster) + span);
}

/* At its end all vehicles run, as fleet_check_all requires. */
static void settle(fleet *f, tf_time span)
{
    run_for(f, span - RETRY);
    f->retry_until = cluster_now(f->cluster) + RETRY + 1;
    run_for(f, RETRY);
}

/* Every vehicle publishes and gets a command. */
static void exchange(fleet *f, relay *r, unsigned rounds)
{
    for (; rounds > 0; rounds--) {
        for (vehicle *v = f->vehicles; v < f->vehicles + VEHICLES; v++) {
            fleet_publish(f, v);
        }
        for (unsigned name = 0; name < NAMES; name++) {
            fleet_command(f, r, name);
        }
        run_for(f, 20 * TF_MS);
    }
}

static bearer_stats total_stats(const fleet *f, const vehicle *v)
{
    bearer_stats total = {0};
    for (unsigned i = 0; i < f->relay_count; i++) {
        bearer_stats stats;
        bearer_get_stats(v->links[0][i], &stats);
        total.sessions += stats.sessions;
        total.resumes += stats.resumes;
    }
    return total;
}

/* A relay closes the streams of all its vehicles at once, with messages in flight. Every session continues. The relay
 * whose address has changed does so even while the store cannot record the change. */
static void change_relay_list(fleet *f, relay *changed, bool is_listed)
{
    bearer_stats before[VEHICLES];
    for (unsigned i = 0; i < VEHICLES; i++) {
        before[i] = total_stats(f, &f->vehicles[i]);
    }
    exchange(f, changed, 3);
    disk_set_weather(changed->node->config.disk, cluster_now(f->cluster), &(disk_weather){.full = is_listed});
    fleet_set_listed(changed, is_listed);
    exchange(f, changed, 5);
    run_for(f, 2 * TF_SECOND);
    for (unsigned i = 0; i < VEHICLES; i++) {
        const vehicle *v = &f->vehicles[i];
        const bool is_there = v == fleet_holder(f, changed, v->name) && fleet_is_served_by(v, changed);
        REQUIRE(!is_there || total_stats(f, v).resumes > before[i].resumes);
    }
    disk_set_weather(changed->node->config.disk, cluster_now(f->cluster), &(disk_weather){0});
    settle(f, CATCH_UP);
    fleet_check_all(f, changed);
    for (unsigned name = 0; name < NAMES; name++) {
        const vehicle *v = fleet_holder(f, changed, name);
        REQUIRE(v == NULL || total_stats(f, v).sessions == before[v - f->vehicles].sessions);
        REQUIRE(v == NULL || total_stats(f, v).resumes > before[v - f->vehicles].resumes);
    }
}

static void lose_relay(fleet *f, const relay *lost, relay *other)
{
    exchange(f, other, 3);
    cluster_kill(f->cluster, lost->node);
    exchange(f, other, 3);
    settle(f, CATCH_UP);
    fleet_check_all(f, other);
}

static uint64_t run(uint64_t seed, bool verbose)
{
    fleet *f = fleet_new(seed, verbose, act);
    for (relay *r = f->relays; r < f->relays + f->relay_count; r++) {
        set_weather(f, r->node, r);
    }
    cluster_start(f->cluster, any_relay(f)->node);
    run_for(f, FAULTS_END);
    heal(f);
    exchange(f, any_relay(f), 1);
    settle(f, RECOVERY);
    for (const relay *r = f->relays; r < f->relays + f->relay_count; r++) {
        fleet_check_all(f, r);
    }
    if (f->relay_count > 1) {
        relay *changed = any_relay(f);
        change_relay_list(f, changed, false);
        change_relay_list(f, changed, true);
        const unsigned lost = fleet_draw(f, RELAYS_MAX);
        lose_relay(f, &f->relays[lost], &f->relays[1 - lost]);
    }
    return fleet_free(f);
}

int main(int argc, char **argv)
{
    seeds range = {.first = 1, .last = 100};
    if (!seeds_parse(&range, "sim_fleet", argc, argv)) {
        return 2;
    }
    for (uint64_t seed = range.first; seed <= range.last; seed++) {
        uint64_t trace = run(seed, range.verbose);
        if (seed == range.first && seed < range.last && run(seed, false) != trace) {
            (void)fprintf(stderr, "seed %" PRIu64 " is not reproducible\n", seed);
            return 1;
        }
    }
    return 0;
}
