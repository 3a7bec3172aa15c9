/* ping: asks a relay by all routes at once, again and again: which answers, and which first. */
#include "node/cli/cli.h"
#include "node/cli/ping_report.h"
#include "node/cli/stats.h"
#include "node/sys/edge_mem.h"
#include "node/sys/named_uri.h"
#include "paths/egress.h"

#define PING_COUNT 5u
#define PING_INTERVAL (200 * TF_MS)
#define PING_INTERVAL_MIN (10 * TF_MS)
#define PING_PATIENCE TF_SECOND      /* and twice the round trip: no answer, or not joined, by then */
#define PING_RTT_MAX (4 * TF_SECOND) /* assumed for a path that has not been measured */
#define PING_JOIN_LIMIT (3 * PING_RTT_MAX + PING_PATIENCE) /* TCP, TLS and HELLO */

typedef enum ping_state {
    PING_CONNECTING,
    PING_JOINING, /* connected; a route that was asked for is still to come */
    PING_ASKED,   /* an answer is still to come */
    PING_BETWEEN
} ping_state;

typedef struct pinger {
    tf_cli cli;
    ping_state state;
    uint64_t count; /* 0: without end */
    tf_time interval;
    tf_time until;      /* the state ends then at the latest */
    tf_time next;       /* the next question */
    tf_time since;      /* JOINING: when a route last came up; ASKED: when the ping was sent */
    tf_time join_until; /* the end of the wait for other paths */
    size_t living;      /* routes, while JOINING */
    bool told;          /* the user knows of that wait */
    tf_ping ping;
    bool has_ping; /* there was a session to ask in */
    tf_ping_tally tally;
    tf_peer_stats stats; /* of this turn */
    int code;            /* -1: goes on */
} pinger;

const tf_option tf_ping_flags[] = {
    {'n', "count", "COUNT", "send COUNT pings; 0 means until interrupted (default: 5)",
     TF_COUNT(pinger, count, 0, UINT64_MAX)},
    {0, "interval", "DURATION", "time between pings (default: 200ms, minimum: 10ms)", TF_DURATION(pinger, interval),
     .min = PING_INTERVAL_MIN},
    TF_CLI_TIMEOUT_OPTIONS,
    TF_CLI_COMMON_OPTIONS,
    {0},
};

/* -- routes -------------------------------------------------------------------------------------------------------- */

static bool is_asked(const pinger *p, size_t route)
{
    return tf_stats_has_route(&p->stats, route) &&
           (p->stats.all_routes[route].circuit || (p->cli.routes & (1u << tf_route_kind(route))) != 0);
}

static bool lives(const pinger *p, size_t route)
{
    tf_verdict verdict = p->stats.all_routes[route].stats.verdict;
    return p->stats.connected && (verdict == TF_VERDICT_UP || verdict == TF_VERDICT_STALLED);
}

/* A member's URI has the address of its listener, even if that is on loopback. From another machine, only its relays
 * can answer. */
static bool is_on_other_machine(const pinger *p, size_t route)
{
    tf_address address;
    const bool is_loopback =
        tf_endpoint_literal(&p->cli.uri.stream, &address) == TF_OK && tf_address_is_loopback(&address);
    const bool has_connected = lives(p, TF_ROUTE_STREAM) || p->stats.all_routes[TF_ROUTE_STREAM].stats.rtt_samples > 0;
    return route < TF_ROUTE_COUNT && p->cli.uri.via_count > 0 && is_loopback && !has_connected;
}

/* A name leads through the relays of one store, and its member joins only one of them. */
static bool is_spare_circuit(const pinger *p, size_t route)
{
    if (tf_target_member_name(&p->cli.uri) == NULL || !p->stats.all_routes[route].circuit || lives(p, route)) {
        return false;
    }
    for (size_t i = 0; i < TF_ROUTES_MAX; i++) {
        if (p->stats.all_routes[i].circuit && lives(p, i)) {
            return true;
        }
    }
    return false;
}

static bool may_be_missing(const pinger *p, size_t route)
{
    return is_on_other_machine(p, route) || is_spare_circuit(p, route);
}

/* As long as it takes until one may say that nothing comes. */
static tf_time patience(const pinger *p)
{
    tf_time longest = 0;
    for (size_t i = 0; i < TF_ROUTES_MAX; i++) {
        const tf_route_stats *route = &p->stats.all_routes[i].stats;
        bool unmeasured = p->state == PING_ASKED && lives(p, i) && route->rtt_samples == 0;
        longest = tf_time_max(longest, unmeasured ? PING_RTT_MAX : route->srtt);
    }
    return PING_PATIENCE + 2 * longest;
}

/* The round trips measured so far say nothing about a stream that has yet to connect, or about another interface. */
static bool has_own_path(const pinger *p, size_t route)
{
    size_t stream = route - tf_route_kind(route);
    const tf_peer_route *routes = p->stats.all_routes;
    bool has_own_uplink = !routes[route].direct && strcmp(routes[route].interface, routes[stream].interface) != 0;
    return !lives(p, stream) || has_own_uplink;
}

/* The end of the wait for the routes that were asked for and agreed; 0: all are there. */
static tf_time join_deadline(pinger *p, tf_time now)
{
    size_t living = 0;
    bool missing = false;
    bool unmeasured = false;
    for (size_t i = 0; i < TF_ROUTES_MAX; i++) {
        living += lives(p, i) ? 1 : 0;
        if (is_asked(p, i) && p->stats.all_routes[i].agreed && !lives(p, i)) {
            missing = true;
            unmeasured = unmeasured || (has_own_path(p, i) && !may_be_missing(p, i));
        }
    }
    if (living > p->living) {
        p->living = living;
        p->since = now;
    }
    tf_time usual = p->since + patience(p);
    if (!unmeasured || p->join_until <= usual) {
        return missing ? usual : 0;
    }
    if (now >= usual && !p->told) {
        p->told = true;
        tf_complain("ping", "waiting: some routes have not connected yet");
    }
    return p->told ? p->join_until : usual;
}

static tf_ping_answer answer_of(const pinger *p, size_t route)
{
    tf_ping_answer answer = {.fate = TF_PING_FATE_NOT_SENT, .verdict = p->stats.all_routes[route].stats.verdict};
    tf_ping_state state =
        p->has_ping ? tf_peer_route_pinged(p->cli.peer, &p->ping, route, &answer.rtt) : TF_PING_WAITING;
    switch (state) {
    case TF_PING_WAITING:
        break;
    case TF_PING_SENT:
    case TF_PING_LOST:
        answer.fate = TF_PING_FATE_LOST;
        break;
    case TF_PING_ANSWERED:
        answer.fate = TF_PING_FATE_ANSWERED;
        break;
    }
    if (!p->stats.connected) {
        answer.verdict = TF_VERDICT_DOWN;
    }
    return answer;
}

/* Nothing more is to be waited for: each route has answered, or is not there. */
static bool is_answered(const pinger *p)
{
    for (size_t i = 0; i < TF_ROUTES_MAX; i++) {
        if (is_asked(p, i) && p->has_ping && lives(p, i) && answer_of(p, i).fate != TF_PING_FATE_ANSWERED) {
            return false;
        }
    }
    return true;
}

/* -- the questions ------------------------------------------------------------------------------------------------- */

static void ask(pinger *p, tf_time now)
{
    p->state = PING_ASKED;
    p->has_ping = tf_peer_ping(p->cli.peer, &p->ping);
    p->since = now;
    p->until = now + patience(p);
    p->next = now + p->interval;
}

static void report(pinger *p)
{
    tf_ping_result result = {.number = p->tally.pings + 1};
    for (size_t i = 0; i < TF_ROUTES_MAX; i++) {
        if (is_asked(p, i) && !may_be_missing(p, i)) {
            result.asked |= (tf_routes)(1u << i);
            result.routes[i] = answer_of(p, i);
        }
    }
    tf_ping_tally_add(&p->tally, &result);
    tf_ping_print(&result, &p->stats, p->cli.json, tf_out());
}

/* What the time and the routes say now. */
static void step(pinger *p)
{
    tf_time now = tf_edge_now();
    tf_peer_get_stats(p->cli.peer, &p->stats);
    if (p->state == PING_JOINING || p->state == PING_ASKED) {
        p->until = p->state == PING_JOINING ? join_deadline(p, now) : p->since + patience(p);
    }
    if (p->state == PING_JOINING && now >= p->until) {
        ask(p, now);
    } else if (p->state == PING_ASKED && (is_answered(p) || now >= p->until)) {
        report(p);
        p->state = PING_BETWEEN;
    }
    if (p->state == PING_BETWEEN && p->count != 0 && p->tally.pings == p->count) {
        p->code = TF_EXIT_OK;
    } else if (p->state == PING_BETWEEN && now >= p->next) {
        ask(p, now);
    }
}

static void handle(pinger *p, const tf_node_event *event)
{
    p->code = tf_cli_event(&p->cli, event);
    if (event->type == TF_EVENT_CONNECTED && p->state == PING_CONNECTING) {
        tf_time limit = tf_time_min(p->cli.connect_timeout != 0 ? p->cli.connect_timeout : TF_NEVER, PING_JOIN_LIMIT);
        p->state = PING_JOINING;
        p->since = tf_edge_now();
        limit = p->cli.timeout == 0 ? limit : tf_time_min(limit, p->cli.timeout / 2);
        p->join_until = p->count == 0 ? 0 : p->since + limit;
    }
}

static tf_time state_ends(const pinger *p)
{
    switch (p->state) {
    case PING_CONNECTING:
        return TF_NEVER;
    case PING_JOINING:
    case PING_ASKED:
        return p->until;
    case PING_BETWEEN:
        return p->next;
    }
    TF_UNREACHABLE();
}

/* False: stdout has failed. */
static bool run(pinger *p, tf_time end)
{
    tf_node_event event;
    bool broken_pipe = false;
    while (p->code < 0) {
        tf_time now = tf_edge_now();
        tf_time due = tf_time_min(end, state_ends(p));
        tf_node_run(p->cli.node, due == TF_NEVER ? TF_NEVER : due > now ? due - now : 0);
        while (p->code < 0 && tf_node_next_event(p->cli.node, &event)) {
            handle(p, &event);
        }
        if (p->code < 0) {
            step(p);
        }
        if (p->code < 0 && (p->cli.interrupted || tf_edge_now() >= end)) {
            p->code = p->cli.interrupted ? TF_EXIT_INTERRUPTED : TF_EXIT_TIMEOUT;
        }
        if (!tf_out_flush("ping", &broken_pipe)) {
            p->code = broken_pipe ? TF_EXIT_OK : TF_EXIT_NEGATIVE;
            return false;
        }
    }
    return true;
}

/* -- the end ------------------------------------------------------------------------------------------------------- */

static int judge_uplinks(const pinger *p)
{
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        if (p->stats.all_routes[i].fallback) {
            const char *bind = i == TF_ROUTE_STREAM ? p->cli.uri.datagram_bind : p->cli.uri.stream_bind;
            tf_complain("ping", "degraded: the %s route has fallen back to %s", tf_route_name((tf_route)i),
                        bind[0] != '\0' ? bind : p->stats.all_routes[i].interface);
            return TF_EXIT_DEGRADED;
        }
    }
    char missing[IFNAMSIZ];
    const char *list = p->cli.uri.uplinks;
    if (tf_egress_next_missing(&list, missing)) {
        tf_complain("ping", "degraded: there is no interface %s", missing);
        return TF_EXIT_DEGRADED;
    }
    if (p->cli.uri.via_count == 0 && p->stats.route_count == TF_ROUTE_COUNT &&
        strchr(p->cli.uri.uplinks, ',') != NULL &&
        strcmp(p->stats.routes[TF_ROUTE_STREAM].interface, p->stats.routes[TF_ROUTE_DATAGRAM].interface) == 0) {
        tf_complain("ping", "degraded: only the uplink %s is in use", p->stats.routes[TF_ROUTE_STREAM].interface);
        return TF_EXIT_DEGRADED;
    }
    return TF_EXIT_OK;
}

static bool needs_capability(const pinger *p, const char *uplink)
{
    tf_address relay;
    const size_t count = tf_endpoint_literal(&p->cli.uri.stream, &relay) == TF_OK ? 1 : 0;
    return tf_egress_needs_capability(uplink, &relay, count);
}

/* Says which route is missing, and what may be the cause. */
static int judge(const pinger *p)
{
    char age[TF_TIME_TEXT_MAX];
    char where[TF_ENDPOINT_TEXT_MAX];
    size_t id = 0;
    switch (tf_ping_judge(&p->tally, &p->stats, &id)) {
    case TF_PING_VERDICT_OK:
        return judge_uplinks(p);
    case TF_PING_VERDICT_SILENT:
        tf_complain("ping", "no reply on any route");
        return TF_EXIT_TIMEOUT;
    case TF_PING_VERDICT_DEGRADED:
        break;
    }
    const tf_peer_route *r = &p->stats.all_routes[id];
    tf_route route = tf_route_kind(id);
    bool several = p->stats.route_count > TF_ROUTE_COUNT && r->interface[0] != '\0';
    const char *bind = route == TF_ROUTE_STREAM ? p->cli.uri.stream_bind : p->cli.uri.datagram_bind;
    const char *uplink = bind[0] != '\0' ? bind : r->interface;
    if (!p->stats.connected) {
        tf_complain("ping", "degraded: the session was lost; reconnecting");
    } else if (r->circuit || r->direct) {
        tf_complain("ping", "degraded: the %s %s does not answer", r->circuit ? "circuit via" : "direct route to",
                    r->remote);
    } else if (!r->agreed) {
        tf_complain("ping", "degraded: the peer offers no %s route", tf_route_name(route));
    } else if (needs_capability(p, uplink)) {
        tf_complain("ping", "degraded: %s: " TF_EGRESS_MISROUTED "; " TF_EGRESS_MISROUTED_REMEDY, uplink);
    } else {
        (void)tf_endpoint_format(route == TF_ROUTE_STREAM ? &p->cli.uri.stream : &p->cli.uri.datagram, where);
        tf_complain("ping", "degraded: the %s route%s%s has been %s for %s; check that %s traffic can reach %s",
                    tf_route_name(route), several ? " on " : "", several ? r->interface : "",
                    tf_verdict_name(r->stats.verdict), tf_time_text(p->stats.now - r->stats.since, age),
                    route == TF_ROUTE_STREAM ? "TCP" : "UDP", p->cli.uri.alternative_count > 0 ? "the relay" : where);
    }
    return TF_EXIT_DEGRADED;
}

static void warn_of_delays(const pinger *p)
{
    char rtt[TF_TIME_TEXT_MAX];
    tf_time limit = p->cli.uri.link.max_delay_ms * TF_MS;
    for (size_t id = 0; limit != 0 && id < p->stats.route_count; id += TF_ROUTE_COUNT) {
        const tf_peer_route *r = &p->stats.all_routes[id];
        if (!r->metered && !r->circuit && r->stats.rtt_min > limit) {
            tf_complain("ping", "warning: the round trip on %s, %s, exceeds max-delay=; a faster uplink replaces it",
                        r->interface, tf_time_text(r->stats.rtt_min, rtt));
        }
    }
}

/* The summary, wherever it came that far; the exit code. */
static int finish(pinger *p)
{
    bool broken_pipe = false;
    if (p->state == PING_CONNECTING) {
        return p->code;
    }
    tf_peer_get_stats(p->cli.peer, &p->stats);
    tf_ping_print_summary(&p->tally, &p->stats, p->stats.now - p->cli.started, p->cli.json, tf_out());
    if (!tf_out_flush("ping", &broken_pipe)) {
        return broken_pipe ? TF_EXIT_OK : TF_EXIT_NEGATIVE;
    }
    if (p->stats.binds_coincide) {
        tf_complain("ping", "warning: both routes leave by the same interface, %s; bind them by interface name",
                    p->stats.all_routes[TF_ROUTE_STREAM].interface);
    }
    warn_of_delays(p);
    return p->code == TF_EXIT_OK ? judge(p) : p->code;
}

int tf_cmd_ping(int argc, char **argv)
{
    tf_options o;
    pinger p = {.cli = {.command = "ping"}, .count = PING_COUNT, .interval = PING_INTERVAL, .code = -1};
    if (!tf_options_parse(&o, tf_ping_flags, argc, argv, &p)) {
        return TF_EXIT_USAGE;
    }
    if (!tf_cli_operands(&o, 0, 0, 0, "needs a URI: twofold ping URI")) {
        return TF_EXIT_USAGE;
    }
    if (p.cli.routes == 0) {
        p.cli.routes = TF_ROUTES_BOTH;
    }
    int code = tf_cli_start(&p.cli, o.operands[0], NULL);
    if (code == TF_EXIT_OK) {
        tf_time end = tf_cli_deadline(&p.cli);
        tf_streams_open(p.cli.node, &p.cli, end);
        code = tf_streams_close(run(&p, end) ? finish(&p) : p.code);
    }
    code = tf_cli_end(&p.cli, code);
    return code;
}
