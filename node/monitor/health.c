#include "node/monitor/health.h"

/* Bit sets, indexed by path. */
typedef struct paths {
    unsigned wanted;
    unsigned up;
} paths;

const char *tf_health_name(tf_health_state state)
{
    static const char *const names[TF_HEALTH_STATES] = {"down", "degraded", "up", "offline"};
    return names[state];
}

static void add_route(paths *set, size_t path, const tf_peer_route *route)
{
    set->wanted |= 1u << path;
    set->up |= route->stats.verdict == TF_VERDICT_UP ? 1u << path : 0;
}

static tf_health count_paths(paths set, const char *reason)
{
    tf_health health = {"", TF_HEALTH_UP, (unsigned)__builtin_popcount(set.wanted),
                        (unsigned)__builtin_popcount(set.up)};
    if (health.paths >= 2 && health.paths_up < 2) {
        health.state = TF_HEALTH_DEGRADED;
        health.reason = health.paths_up == 0 ? "all routes are stalled or down" : reason;
    }
    return health;
}

tf_health tf_health_judge(const tf_peer_stats *stats, bool wants_two_legs)
{
    paths legs = {0};
    paths kinds = {0};
    bool live = false;
    bool relayed = false;
    for (size_t id = 0; id < stats->route_count; id++) {
        const tf_peer_route *route = &stats->all_routes[id];
        if (route->agreed && route->carries) {
            /* all direct routes take the same way, whichever relay arranged them */
            add_route(&legs, route->direct ? TF_LEGS_MAX : id / TF_ROUTE_COUNT, route);
            add_route(&kinds, tf_route_kind(id), route);
            live = live || route->stats.verdict == TF_VERDICT_UP || route->stats.verdict == TF_VERDICT_STALLED;
            relayed = relayed || route->circuit;
            wants_two_legs = wants_two_legs || (route->fallback && !relayed);
        }
    }
    const char *reason = relayed ? "only one relay or direct route works" : "only one uplink works";
    tf_health health = count_paths(legs, reason);
    if (health.paths < 2 && wants_two_legs) {
        health = count_paths((paths){.wanted = 3, .up = legs.up != 0}, reason);
    } else if (health.paths < 2) {
        health = count_paths(kinds, kinds.up == TF_ROUTES_STREAM ? "only the stream route works"
                                                                 : "only the datagram route works");
    }
    if (!live) {
        health.state = TF_HEALTH_DOWN;
        health.reason = "no route works";
    }
    return health;
}
