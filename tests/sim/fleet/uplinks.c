/* The networks between a vehicle and the depot. */
#include "tests/sim/fleet/fleet.h"

#define KBIT UINT64_C(125) /* bytes a second */
#define FAST_RATE (10000 * KBIT)
#define NARROW_RATE (256 * KBIT)
#define QUEUE 300000u /* bytes; the deep buffer of a modem */

static void set_up(net *n, circumstances setup, unsigned uplink)
{
    static const char *const cellular[UPLINKS] = {"lte", "3g"};
    static const char *const satellite[UPLINKS] = {"leo", "geo"};
    if (HAS(setup, CELLULAR) || HAS(setup, SATELLITE)) {
        net_use_profile(n, tf_profile_find((HAS(setup, CELLULAR) ? cellular : satellite)[uplink]), world_draw(1000000));
        return;
    }
    net_use_bottleneck(n, CONGESTION_CUBIC);
    const tf_time delay = (5 + world_draw(45)) * TF_MS;
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_path_of(n, end)->delay = net_pipe_of(n, end)->delay = delay;
        *net_bottleneck_of(n, end) =
            (net_bottleneck){.rate = HAS(setup, NARROW) ? NARROW_RATE : FAST_RATE, .queue = QUEUE};
    }
}

void uplinks_add(vehicle *v)
{
    static const char *const names[UPLINKS] = {"wlan0", "wwan0"};
    const fleet *f = v->fleet;
    for (unsigned uplink = 0; uplink < UPLINKS; uplink++) {
        v->uplinks[uplink] = sim_interface_new(v->machine.process.host, names[uplink]);
        sim_interface_set_nat(v->uplinks[uplink], SIM_NAT_CONE);
        for (unsigned i = 0; i < f->depot_count; i++) {
            v->wires[uplink][i] = sim_wire_new(v->uplinks[uplink], f->depots[i].internet);
            set_up(sim_wire_net(v->wires[uplink][i]), f->plan->setup, uplink);
        }
    }
    uplinks_update(v);
}

bool uplinks_block_tcp(const vehicle *v)
{
    return v->fleet->plan->seed % 5 == 4 && v->name % 2 == 0;
}

/* Those of the uplink that a DEAD_ROUTE or SLOW_ROUTE affects. At least one route that the vehicle may use stays healthy. */
static tf_routes affected_routes(const vehicle *v, circumstance kind, unsigned uplink)
{
    const incident *i = fleet_incident(v->fleet, kind, v->name);
    const circumstances setup = v->fleet->plan->setup;
    const bool has_other_uplink = kind == SLOW_ROUTE ? HAS(setup, UNMETERED) : !HAS(setup, ONE_UPLINK);
    if (i == NULL) {
        return 0;
    }
    if (has_other_uplink && i->variant % 3 == 0) {
        return uplink == i->variant % UPLINKS ? TF_ROUTES_BOTH : 0;
    }
    return i->variant % 3 == 1 && !uplinks_block_tcp(v) ? TF_ROUTES_DATAGRAM : TF_ROUTES_STREAM;
}

static void update_net(const vehicle *v, net *n, tf_routes dead, tf_routes slow)
{
    static const uint64_t rates[] = {16 * KBIT, 64 * KBIT, 200 * KBIT, 400 * KBIT, 1000 * KBIT};
    const uint64_t rate = slow != 0 ? rates[v->fleet->shift.plan->details[SLOW_ROUTE].variant % COUNT(rates)] : 0;
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_path_of(n, end)->hole = (dead & TF_ROUTES_DATAGRAM) != 0;
        if ((dead & TF_ROUTES_STREAM) != 0 || uplinks_block_tcp(v)) {
            net_pipe_of(n, end)->hole = true;
        } else if (net_pipe_of(n, end)->hole) {
            net_heal_stream(n, end);
        }
        net_bottleneck_of(n, end)->udp = (net_throttle){(slow & TF_ROUTES_DATAGRAM) != 0 ? rate : 0, QUEUE};
        net_bottleneck_of(n, end)->tcp = (net_throttle){(slow & TF_ROUTES_STREAM) != 0 ? rate : 0, QUEUE};
    }
}

void uplinks_update(const vehicle *v)
{
    enum { SILENT, UNPLUGGED, PORTAL, NONE };
    const incident *i = fleet_incident(v->fleet, OUTAGE, v->name);
    const unsigned outage = i != NULL ? i->variant % NONE : NONE;
    for (unsigned uplink = 0; uplink < UPLINKS; uplink++) {
        const bool is_dark = v->is_dark[uplink] || outage == SILENT;
        const tf_routes dead = is_dark ? TF_ROUTES_BOTH : affected_routes(v, DEAD_ROUTE, uplink);
        sim_interface_set_absent(v->uplinks[uplink], outage == UNPLUGGED);
        for (unsigned relay = 0; relay < v->fleet->depot_count; relay++) {
            sim_wire_set_portal(v->wires[uplink][relay], outage == PORTAL);
            update_net(v, sim_wire_net(v->wires[uplink][relay]), dead, affected_routes(v, SLOW_ROUTE, uplink));
        }
    }
}

void uplinks_cut(const vehicle *v, unsigned uplink)
{
    for (unsigned relay = 0; relay < v->fleet->depot_count; relay++) {
        net_cut(sim_wire_net(v->wires[uplink][relay]), (size_t[]){0, 0}, (tf_time[]){TF_MS, 100 * TF_MS});
    }
}

uint64_t uplinks_bytes(const vehicle *v)
{
    uint64_t bytes = 0;
    for (unsigned i = 0; i < UPLINKS * v->fleet->depot_count; i++) {
        bytes += net_ip_bytes(sim_wire_net(v->wires[i % UPLINKS][i / UPLINKS]));
    }
    return bytes;
}

tf_time uplinks_slow_until(const vehicle *v)
{
    tf_time until = 0;
    for (unsigned i = 0; i < UPLINKS * v->fleet->depot_count; i++) {
        until = tf_time_max(until, net_throttled_until(sim_wire_net(v->wires[i % UPLINKS][i / UPLINKS])));
    }
    return until;
}
