/* node/monitor: the rules for the state of a session. */
#include "node/monitor/health.h"
#include "tests/support/check_main.h"

/* One letter per route id, so each leg is a stream and a datagram route: Up, Stalled, Down, - (not wanted). */
static const struct {
    const char *routes;
    const char *state;
    bool relayed;
    bool wants_two_legs;
} cases[] = {
    {"UU", "up", false, false},           {"UD", "degraded", false, false},   {"SU", "degraded", false, false},
    {"SS", "degraded", false, false},     {"DD", "down", false, false},       {"U-", "up", false, false},
    {"S-", "up", false, false},           {"-U", "up", false, false},         {"-D", "down", false, false},
    {"UU", "degraded", false, true},      {"UUUU", "up", false, true},        {"UUUD", "up", false, false},
    {"UUDD", "degraded", false, false},   {"U-D-", "degraded", false, false}, {"UUDDUU", "up", false, false},
    {"DDDDUU", "degraded", false, false}, {"U-", "up", true, false},          {"U-", "degraded", true, true},
    {"UD", "degraded", true, false},      {"U-D-", "degraded", true, false},  {"UUD-", "up", true, false},
    {"DUDU", "degraded", true, false},
};

START_TEST(health_needs_two_independent_paths)
{
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        tf_peer_stats stats = {.route_count = strlen(cases[i].routes)};
        for (size_t id = 0; id < stats.route_count; id++) {
            char letter = cases[i].routes[id];
            stats.all_routes[id] = (tf_peer_route){.agreed = true,
                                                   .carries = letter != '-',
                                                   .circuit = cases[i].relayed && tf_route_kind(id) == TF_ROUTE_STREAM,
                                                   .direct = cases[i].relayed && tf_route_kind(id) == TF_ROUTE_DATAGRAM,
                                                   .stats.verdict = letter == 'U'   ? TF_VERDICT_UP
                                                                    : letter == 'S' ? TF_VERDICT_STALLED
                                                                                    : TF_VERDICT_DOWN};
        }
        const char *state = tf_health_name(tf_health_judge(&stats, cases[i].wants_two_legs).state);
        ck_assert_msg(strcmp(state, cases[i].state) == 0, "case %zu, %s: %s", i, cases[i].routes, state);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {health_needs_two_independent_paths, NULL};
    return tf_test_run("node/monitor", tests);
}
