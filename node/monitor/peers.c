#include "node/monitor/peers.h"

#include <stdio.h>
#include <stdlib.h>

#include "node/fleet/registry_node.h"
#include "node/hub/pull_gaps.h"
#include "node/monitor/channels.h"
#include "node/monitor/waiting.h"
#include "node/rpc/bridge_report.h"
#include "node/runtime/grants.h"
#include "node/runtime/inspect.h"
#include "node/runtime/known_keys.h"
#include "node/runtime/loop.h"
#include "node/runtime/network.h"
#include "node/runtime/peer.h"
#include "node/sys/edge_mem.h"

#define START_GRACE (3 * TF_SECOND) /* for the second route of a new session to come up */
#define CONFLICT_SHOWN (3600 * TF_SECOND)
#define STEP_PAUSE (10 * TF_MS) /* longer than a step, so that background work leaves most of the time to sessions */

typedef struct session {
    tf_list_node in_new;
    uint64_t number;
    tf_route_totals counted[TF_ROUTE_COUNT]; /* already added to an account */
    uint64_t metered_sent;                   /* likewise */
    uint64_t metered_received;
    uint64_t dropped;
    tf_usage_bytes usage; /* already added to the totals of its name */
    unsigned warnings;    /* already logged */
    tf_time began_at;
    tf_time seen_at;
    tf_time since;
    tf_time grace_until; /* 0: over */
    tf_health health;
    bool was_enrolled; /* when it began */
    bool was_whole;    /* both routes have been up together */
    bool was_spread;   /* and they came from different hosts then */
} session;

struct tf_monitor {
    tf_map sessions;
    tf_sightings sightings;
    tf_list new_sessions; /* of enrolled keys, oldest first; they are noted again when their grace ends */
    tf_timer grace;
    uint64_t dropped;
    tf_account other;
    tf_node *node;
    tf_account *accounts; /* sorted by id */
    size_t count;
    uint64_t configuration; /* counts the lists of accounts */
    tf_session_walk noting;
    tf_waiting waiting; /* counted after each noting, so that the expiries have been read when a status needs them */
    void (*changed)(void *ctx, const char *name);
    void *listener;
};

static int compare_ids(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(tf_node_id));
}

static tf_account *account_of(tf_monitor *m, const tf_node_id *id)
{
    tf_account *found = m->count == 0 ? NULL : bsearch(id, m->accounts, m->count, sizeof(*found), compare_ids);
    const tf_grant *grant = found == NULL ? tf_node_grant_of(m->node, id) : NULL;
    for (size_t i = 0; found == NULL && grant != NULL && i < m->count; i++) { /* another relay of the same section */
        found = strcmp(m->accounts[i].label, grant->name) == 0 ? &m->accounts[i] : NULL;
    }
    return found != NULL ? found : &m->other;
}

/* A [peer] section that names several relays has a grant for each, and one account. */
static bool has_own_account(const tf_node *node, const tf_grant *grant)
{
    const tf_known_key *named = grant->name[0] != '\0' ? tf_node_find_name(node, tf_slice_str(grant->name)) : NULL;
    return named == NULL || named->kind != TF_KNOWN_CONFIGURED || tf_node_id_eq(&named->id, &grant->id);
}

static session *find_session(const tf_monitor *m, uint64_t number)
{
    uint64_t found = 0;
    return tf_map_get(&m->sessions, number, &found) ? (session *)(uintptr_t)found : NULL;
}

static session *session_of(tf_monitor *m, const tf_connection_view *c, tf_time now)
{
    session *s = find_session(m, c->session);
    if (s != NULL) {
        return s;
    }
    s = tf_alloc(m->sessions.mem, sizeof(*s));
    if (s == NULL || tf_map_put(&m->sessions, c->session, (uintptr_t)s) != TF_OK) {
        tf_free(m->sessions.mem, s, sizeof(*s));
        return NULL;
    }
    *s = (session){.number = c->session,
                   .began_at = now,
                   .since = now,
                   .grace_until = now + START_GRACE,
                   .health = {.reason = "", .state = TF_HEALTH_UP}};
    s->was_enrolled = tf_sightings_is_enrolled(&m->sightings, &c->peer_id);
    if (s->was_enrolled) {
        if (tf_list_is_empty(&m->new_sessions)) {
            tf_timer_set(&m->grace, s->grace_until);
        }
        tf_list_append(&m->new_sessions, &s->in_new);
    }
    tf_account *account = account_of(m, &c->peer_id);
    account->sessions++;
    account->newest_session = c->session;
    account->lost = false;
    return s;
}

/* A dialler that binds each route to an uplink does not announce a fallback, but its addresses show it. */
static bool wants_two_legs(session *s, const tf_connection_view *c, const tf_peer_stats *stats)
{
    const tf_leg_view *leg = &c->legs[0];
    if (c->agreed->leg.multipath || c->agreed->dialler || c->relayed) {
        return c->agreed->leg.multipath && c->agreed->leg.present;
    }
    if (leg->stream_to == NULL || stats->all_routes[TF_ROUTE_STREAM].stats.verdict != TF_VERDICT_UP ||
        stats->all_routes[TF_ROUTE_DATAGRAM].stats.verdict != TF_VERDICT_UP) {
        return false;
    }
    bool spread = !tf_address_same_host(leg->stream_to, leg->datagram_to);
    s->was_spread = s->was_whole ? s->was_spread : spread;
    s->was_whole = true;
    return s->was_spread && !spread;
}

static void judge(const tf_node *node, session *s, const tf_connection_view *c, const tf_peer_stats *stats, tf_time now)
{
    static const char *const events[] = {
        [TF_HEALTH_DEGRADED] = "peer_degraded", [TF_HEALTH_DOWN] = "peer_down", [TF_HEALTH_UP] = "peer_recovered"};
    tf_health health = tf_health_judge(stats, wants_two_legs(s, c, stats));
    if (health.state != TF_HEALTH_DOWN && tf_node_has_member(node, &c->peer_id)) {
        health = (tf_health){"", TF_HEALTH_UP, health.paths_up, health.paths_up}; /* it may leave the LAN at any time */
    }
    if (health.state != TF_HEALTH_UP && now < s->grace_until) {
        health.state = TF_HEALTH_UP;
        health.reason = "";
    } else {
        if (health.state != s->health.state) {
            tf_log_field reason = tf_log_str("reason", health.reason);
            tf_node_log(node, &c->peer_id, TF_LOG_INFO, events[health.state], &reason, health.state != TF_HEALTH_UP);
            s->since = s->grace_until != 0 ? s->grace_until : now;
        }
        s->grace_until = 0;
    }
    s->health = health;
}

static void count_routes(session *s, const tf_peer_stats *stats, tf_account *account)
{
    for (size_t kind = 0; kind < TF_ROUTE_COUNT; kind++) {
        tf_route_totals sum = {0};
        for (size_t id = kind; id < stats->route_count; id += TF_ROUTE_COUNT) {
#define TF_X(field, name, help) sum.field += stats->all_routes[id].stats.field;
            TF_ROUTE_COUNTERS(TF_X)
#undef TF_X
            sum.lost += stats->all_routes[id].stats.lost;
        }
#define TF_X(field, name, help) account->routes[kind].field += sum.field - s->counted[kind].field;
        TF_ROUTE_COUNTERS(TF_X)
#undef TF_X
        account->routes[kind].lost += sum.lost - s->counted[kind].lost;
        s->counted[kind] = sum;
    }
}

static void count_metered(session *s, const tf_connection_view *c, tf_account *account)
{
    tf_link_capacity capacity = tf_link_get_capacity(tf_conn_link(c->conn));
    account->metered_sent += capacity.metered_sent - s->metered_sent;
    account->metered_received += capacity.metered_received - s->metered_received;
    s->metered_sent = capacity.metered_sent;
    s->metered_received = capacity.metered_received;
}

static void count_usage(const tf_monitor *m, session *s, const tf_connection_view *c)
{
    const tf_usage_bytes usage = tf_connection_usage(c->connection);
    if (usage.all > s->usage.all && usage.metered >= s->usage.metered) { /* TCP's count of packets can wrap */
        const tf_presence_totals more = {.bytes = usage.all - s->usage.all,
                                         .metered_bytes = usage.metered - s->usage.metered};
        tf_sightings_count(&m->sightings, &c->peer_id, more);
    }
    s->usage = usage;
}

/* The row has only the last report, which hides a clone once the original is back. */
static void log_warnings(const tf_node *node, session *s, const tf_connection_view *c)
{
    const tf_bridge_report *report = tf_conn_bridge_report(c->conn);
    const unsigned warnings = report != NULL ? report->warnings : 0;
    for (tf_warning warning = 0; warning < TF_WARNINGS; warning++) {
        if (tf_warnings_have(warnings & ~s->warnings, warning)) {
            TF_LOG_ABOUT(node, &c->peer_id, TF_LOG_WARN, "peer_warning",
                         tf_log_str("warning", tf_warning_name(warning)));
        }
    }
    s->warnings = warnings;
}

/* Brings a session and the totals of its account up to date. NULL: out of memory. */
static session *update(tf_monitor *m, const tf_connection_view *c, tf_account *account, tf_peer_stats *stats)
{
    tf_time now = tf_edge_now();
    session *s = session_of(m, c, now);
    if (s == NULL) {
        return NULL;
    }
    *stats = (tf_peer_stats){0};
    tf_connection_add_stats(c->connection, false, stats);
    count_routes(s, stats, account);
    count_metered(s, c, account);
    log_warnings(m->node, s, c);
    account->conflict_at = tf_time_max(account->conflict_at, c->contested_at);
    m->dropped += tf_link_flow_dropped(tf_conn_link(c->conn)) - s->dropped;
    s->dropped = tf_link_flow_dropped(tf_conn_link(c->conn));
    bool was_degraded = s->health.state == TF_HEALTH_DEGRADED;
    bool was_down = s->health.state == TF_HEALTH_DOWN;
    if (!c->failed) {
        judge(m->node, s, c, stats, now);
    }
    if (was_down != (s->health.state == TF_HEALTH_DOWN)) {
        tf_sightings_saw(&m->sightings, c);
    }
    if (was_degraded || s->health.state == TF_HEALTH_DEGRADED) {
        account->degraded_time += now - (was_degraded ? s->seen_at : s->since);
    }
    s->seen_at = now;
    return s;
}

/* The best session works, is that of a relay, has bridges and is the healthiest, in this order of importance. */
static unsigned merit_of(const tf_connection_view *c, const session *s)
{
    return 16u * (s->health.state != TF_HEALTH_DOWN) + 8u * c->agreed->peer_exclusive +
           4u * (tf_conn_bridge_report(c->conn) != NULL) + s->health.state;
}

/* Records the bytes and the best session of a key, if it is enrolled and has a session besides `ending`. */
static void note_key(const tf_monitor *m, const tf_node_id *key, const tf_connection *ending)
{
    tf_connection_view best = {0};
    const session *chosen = NULL;
    if (!tf_sightings_is_enrolled(&m->sightings, key)) {
        return;
    }
    for (const tf_connection *at = NULL; (at = tf_connection_next_of(m->node, key, at)) != NULL;) {
        const tf_connection_view view = tf_connection_inspect(at);
        session *s = at != ending ? find_session(m, view.session) : NULL;
        if (s == NULL) {
            continue;
        }
        count_usage(m, s, &view);
        if (chosen == NULL || merit_of(&view, s) > merit_of(&best, chosen)) {
            best = view;
            chosen = s;
        }
    }
    if (chosen != NULL) {
        tf_peer_stats stats = {0};
        tf_connection_add_stats(best.connection, false, &stats);
        tf_sightings_note(&m->sightings, &best, &chosen->health, &stats);
    }
}

static void end_graces(void *ctx)
{
    tf_monitor *m = ctx;
    for (tf_list_node *first; (first = tf_list_first(&m->new_sessions)) != NULL;) {
        const session *s = TF_CONTAINER(first, session, in_new);
        if (tf_edge_now() < s->began_at + START_GRACE) {
            tf_timer_set(&m->grace, s->began_at + START_GRACE);
            return;
        }
        tf_list_remove(first);
        const tf_connection *c = tf_connection_by_session(m->node, s->number);
        if (c != NULL) {
            const tf_connection_view view = tf_connection_inspect(c);
            tf_peer_stats stats;
            (void)update(m, &view, account_of(m, &view.peer_id), &stats);
            note_key(m, &view.peer_id, NULL);
        }
    }
}

static void observe_refusal(void *observer, const tf_refused_peer *peer)
{
    const tf_monitor *m = observer;
    tf_sightings_refused(&m->sightings, peer);
}

static void observe_misses(void *observer, const tf_node_id *peer, uint64_t messages)
{
    const tf_monitor *m = observer;
    tf_sightings_count(&m->sightings, peer, (tf_presence_totals){.missed = messages});
}

static void observe(void *observer, const tf_connection *connection, tf_change change)
{
    tf_monitor *m = observer;
    tf_peer_stats stats;
    const tf_connection_view view = tf_connection_inspect(connection);
    const tf_connection_view *c = &view;
    if (m->changed != NULL) {
        m->changed(m->listener, tf_monitor_name(m, &c->peer_id));
    }
    if (change != TF_CHANGE_ROUTE && change != TF_CHANGE_ENDED) {
        tf_sightings_saw(&m->sightings, c);
        return;
    }
    tf_account *account = account_of(m, &c->peer_id);
    session *s = update(m, c, account, &stats);
    if (change == TF_CHANGE_ENDED && s != NULL &&
        (s->was_enrolled || tf_sightings_is_enrolled(&m->sightings, &c->peer_id))) {
        count_usage(m, s, c);
        tf_sightings_note(&m->sightings, c, NULL, NULL);
    }
    note_key(m, &c->peer_id, change == TF_CHANGE_ENDED ? connection : NULL);
    if (s == NULL || change != TF_CHANGE_ENDED) {
        return;
    }
    if (account->newest_session == c->session && account != &m->other) {
        account->lost = s->health.state == TF_HEALTH_DOWN && !c->closed_by_peer;
        account->ended_at = account->lost ? s->since : s->seen_at;
    }
    if (s->health.state != TF_HEALTH_DOWN) {
        tf_sightings_saw(&m->sightings, c);
    }
    tf_list_remove(&s->in_new);
    (void)tf_map_remove(&m->sessions, c->session);
    tf_free(m->sessions.mem, s, sizeof(*s));
}

tf_monitor *tf_monitor_new(tf_node *node, struct tf_registry_node *registry, struct tf_presence_node *presence)
{
    tf_monitor *m = malloc(sizeof(*m));
    tf_expiries *expiries = m != NULL ? tf_expiries_new(node) : NULL;
    if (expiries == NULL) {
        free(m);
        return NULL;
    }
    *m = (tf_monitor){
        .sightings = {node, registry, presence, expiries}, .node = node, .other = {.label = TF_MONITOR_OTHER}};
    tf_map_init(&m->sessions, tf_node_inspect(node).mem, tf_rand_u64(tf_edge_rand()));
    tf_list_init(&m->new_sessions);
    tf_timer_init(&m->grace, node, end_graces, m);
    tf_node_observe_refusals(node, observe_refusal, m);
    tf_node_observe(node, observe, m);
    tf_hub_observe_misses(tf_node_inspect(node).hub, observe_misses, m);
    return m;
}

void tf_monitor_free(tf_monitor *m)
{
    uint64_t key = 0;
    uint64_t value = 0;
    if (m == NULL) {
        return;
    }
    tf_node_observe(m->node, NULL, NULL);
    tf_hub_observe_misses(tf_node_inspect(m->node).hub, NULL, NULL);
    tf_node_observe_refusals(m->node, NULL, NULL);
    for (size_t at = 0; tf_map_next(&m->sessions, &at, &key, &value);) {
        tf_free(m->sessions.mem, (session *)(uintptr_t)value, sizeof(session));
    }
    tf_map_clear(&m->sessions);
    tf_timer_stop(&m->grace);
    tf_expiries_free(m->sightings.expiries);
    tf_waiting_clear(&m->waiting);
    free(m->noting.numbers);
    free(m->accounts);
    free(m);
}

tf_err tf_monitor_configure(tf_monitor *m)
{
    size_t count = 0;
    const tf_grant *grants = tf_grants_list(m->node, &count);
    tf_account *accounts = calloc(count + 1, sizeof(*accounts));
    if (accounts == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_account *account = accounts;
    for (size_t i = 0; i < count; i++) {
        const tf_grant *grant = &grants[i];
        if (!has_own_account(m->node, grant)) {
            continue;
        }
        const tf_account *old = account_of(m, &grant->id);
        bool continues = old != &m->other && tf_node_id_eq(&old->id, &grant->id);
        *account = continues ? *old : (tf_account){.id = grant->id, .ended_at = tf_edge_now()};
        account->is_dialled = tf_peer_find(m->node, &grant->id) != NULL;
        account->is_member = tf_node_has_member(m->node, &grant->id);
        account->named = grant->name[0] != '\0';
        memcpy(account->label, grant->name, sizeof(account->label));
        if (!account->named) {
            tf_node_id_format(&grant->id, account->label);
        }
        account++;
    }
    free(m->accounts);
    m->accounts = accounts;
    m->configuration++;
    m->count = (size_t)(account - accounts);
    return TF_OK;
}

/* False: no memory. */
static bool begin_walk(const tf_monitor *m, tf_session_walk *walk)
{
    tf_node_stats node;
    tf_node_get_stats(m->node, &node);
    *walk = (tf_session_walk){.numbers = calloc((size_t)node.sessions_now + 1, sizeof(*walk->numbers))};
    for (const tf_connection *at = NULL; walk->numbers != NULL && (at = tf_connection_next(m->node, at)) != NULL;) {
        walk->numbers[walk->count++] = tf_connection_inspect(at).session;
    }
    return walk->numbers != NULL;
}

/* The next session that has not ended. NULL: the walk is complete, or has reached `end`. */
static const tf_connection *walk_on(const tf_monitor *m, tf_session_walk *walk, size_t end)
{
    const tf_connection *found = NULL;
    while (found == NULL && walk->at < walk->count && walk->at < end) {
        found = tf_connection_by_session(m->node, walk->numbers[walk->at++]);
    }
    return found;
}

tf_time tf_monitor_note_connected(tf_monitor *m)
{
    if (m->noting.numbers == NULL && !begin_walk(m, &m->noting)) {
        return TF_MONITOR_SEEN_PERIOD;
    }
    const size_t end = m->noting.at + TF_MONITOR_PEERS_PER_STEP;
    for (const tf_connection *at; (at = walk_on(m, &m->noting, end)) != NULL;) {
        const tf_connection_view view = tf_connection_inspect(at);
        if (view.live != 0) {
            tf_sightings_saw(&m->sightings, &view);
            note_key(m, &view.peer_id, NULL);
        }
    }
    if (m->noting.at < m->noting.count ||
        (tf_registry_peer_count(tf_registry_node_rows(m->sightings.registry)) > 0 &&
         tf_waiting_count(&m->waiting, m->node, m->sightings.expiries) == TF_ERR_AGAIN)) {
        return STEP_PAUSE;
    }
    tf_sightings_prune(&m->sightings);
    tf_waiting_clear(&m->waiting);
    free(m->noting.numbers);
    m->noting = (tf_session_walk){0};
    return TF_MONITOR_SEEN_PERIOD;
}

void tf_monitor_drain(const tf_monitor *m)
{
    for (const tf_connection *at = NULL; (at = tf_connection_next(m->node, at)) != NULL;) {
        const tf_connection_view view = tf_connection_inspect(at);
        note_key(m, &view.peer_id, NULL);
    }
}

const tf_sightings *tf_monitor_sightings(const tf_monitor *m)
{
    return &m->sightings;
}

const char *tf_monitor_name(const tf_monitor *m, const tf_node_id *id)
{
    const tf_known_key *known = tf_node_find_key(m->node, id);
    return known != NULL && known->kind != TF_KNOWN_CALLER ? known->name : "";
}

void tf_monitor_listen(tf_monitor *m, void (*changed)(void *ctx, const char *name), void *ctx)
{
    m->changed = changed;
    m->listener = ctx;
}

void tf_monitor_add_key_state(tf_monitor *m, const tf_node_id *id, tf_key_state *state)
{
    for (const tf_connection *at = NULL; (at = tf_connection_next_of(m->node, id, at)) != NULL;) {
        const tf_connection_view view = tf_connection_inspect(at);
        tf_peer_stats stats;
        const session *s = update(m, &view, account_of(m, id), &stats);
        state->works = state->works || s == NULL || s->health.state != TF_HEALTH_DOWN;
        state->is_degraded = state->is_degraded || (s != NULL && s->health.state == TF_HEALTH_DEGRADED);
        state->unsure_until = tf_time_max(state->unsure_until, s != NULL ? s->grace_until : 0);
    }
}

static void add_gauges(tf_account_state *now, const tf_health *health, const tf_peer_stats *stats)
{
    now->sessions++;
    now->degraded |= health->state == TF_HEALTH_DEGRADED;
    if (health->state != TF_HEALTH_DOWN) {
        now->up = 1;
        now->paths_down += health->paths - health->paths_up;
    }
    for (size_t id = 0; id < stats->route_count; id++) {
        const tf_peer_route *route = &stats->all_routes[id];
        tf_route kind = tf_route_kind(id);
        now->routes |= (tf_routes)(route->carries ? 1u << kind : 0);
        if (!route->carries || route->stats.verdict != TF_VERDICT_UP) {
            continue;
        }
        now->route_up[kind] = 1;
        now->rtt[kind] = tf_time_max(now->rtt[kind], route->stats.srtt);
        now->rtt_min[kind] = tf_time_max(now->rtt_min[kind], route->stats.rtt_min);
        if (kind == TF_ROUTE_DATAGRAM && (now->mtu == 0 || route->stats.mtu < now->mtu)) {
            now->mtu = route->stats.mtu;
        }
    }
}

static void add_traffic(tf_account_state *now, const tf_traffic_stats *traffic)
{
    now->rate = traffic->rate > now->rate ? traffic->rate : now->rate;
    now->queue_delay = tf_time_max(now->queue_delay, traffic->queue_delay);
    for (size_t i = 0; i < TF_PRIORITY_COUNT; i++) {
        now->waiting[i] += traffic->waiting[i];
    }
    now->held += traffic->held;
    for (size_t id = 0; id < TF_ROUTES_MAX; id += TF_ROUTE_COUNT) {
        now->poor_uplinks += traffic->poor[id] != NULL;
    }
}

static void add_row(tf_survey *survey, tf_peer_row row)
{
    survey->held += row.traffic.held;
    survey->states[row.health.state]++;
    survey->rows[survey->row_count++] = row;
}

static bool is_recent(tf_time conflict_at)
{
    return conflict_at != 0 && tf_edge_now() - conflict_at < CONFLICT_SHOWN;
}

/* Nodes that share a key and take turns show only in the histories of their channels. */
static void note_returned_homes(tf_monitor *m)
{
    tf_home_row home;
    for (void *position = NULL; tf_monitor_next_home(m->node, &position, &home);) {
        tf_account *account = account_of(m, &home.peer.id);
        account->conflict_at = tf_time_max(account->conflict_at, home.returned_at);
    }
}

/* Completes the copy of a configured account, which already has the gauges of its sessions. */
static void add_account(tf_survey *survey, size_t index, const tf_account *account)
{
    tf_account_state now = survey->accounts[index].now;
    now.down = !now.up && !account->is_member && (now.down || account->lost || account->is_dialled);
    now.key_conflict = is_recent(account->conflict_at);
    survey->key_conflicts += now.key_conflict;
    survey->accounts[index] = *account;
    survey->accounts[index].now = now;
    if (now.sessions == 0 && index + 1 < survey->account_count) {
        tf_health health = {.reason = "not connected", .state = now.down ? TF_HEALTH_DOWN : TF_HEALTH_OFFLINE};
        add_row(survey, (tf_peer_row){.id = account->id,
                                      .since = account->ended_at,
                                      .health = health,
                                      .account = index,
                                      .has_key_conflict = now.key_conflict != 0});
    }
}

static bool begin_survey(tf_monitor *m, tf_survey *out)
{
    tf_survey_clear(out);
    if (!begin_walk(m, &out->walk)) {
        return false;
    }
    out->configuration = m->configuration;
    out->accounts = calloc(m->count + 1, sizeof(tf_account));
    out->account_count = m->count + 1;
    out->rows = calloc(m->count + out->walk.count + 1, sizeof(tf_peer_row));
    note_returned_homes(m);
    return out->accounts != NULL && out->rows != NULL;
}

tf_err tf_monitor_survey(tf_monitor *m, tf_survey *out)
{
    if ((out->walk.numbers == NULL || out->configuration != m->configuration) && !begin_survey(m, out)) {
        return TF_ERR_NOMEM;
    }
    const size_t end = out->walk.at + TF_MONITOR_PEERS_PER_STEP;
    for (const tf_connection *at; (at = walk_on(m, &out->walk, end)) != NULL;) {
        const tf_connection_view view = tf_connection_inspect(at);
        const tf_connection_view *c = &view;
        tf_peer_stats stats;
        tf_account *account = account_of(m, &c->peer_id);
        size_t index = account == &m->other ? m->count : (size_t)(account - m->accounts);
        const session *s = update(m, c, account, &stats);
        if (s == NULL) {
            return TF_ERR_NOMEM;
        }
        note_key(m, &c->peer_id, NULL);
        tf_traffic_stats traffic = tf_connection_traffic(at);
        add_gauges(&out->accounts[index].now, &s->health, &stats);
        add_traffic(&out->accounts[index].now, &traffic);
        out->accounts[index].now.down |= index < m->count && s->health.state == TF_HEALTH_DOWN;
        bool has_conflict = is_recent(index < m->count ? account->conflict_at : c->contested_at);
        tf_health health = s->health;
        if (account->is_member && health.state == TF_HEALTH_DOWN) {
            health.state = TF_HEALTH_OFFLINE;
        }
        add_row(out, (tf_peer_row){.id = c->peer_id,
                                   .session = c->session,
                                   .since = s->since,
                                   .health = health,
                                   .account = index,
                                   .has_session = true,
                                   .has_key_conflict = has_conflict,
                                   .has_joined = c->agreed->peer_joins,
                                   .is_enrolled = tf_sightings_is_enrolled(&m->sightings, &c->peer_id),
                                   .has_fanout = (c->agreed->features & TF_FEATURE_FANOUT) != 0,
                                   .fanout_problem = tf_connection_fanout_problem(at),
                                   .report = tf_peer_report_of(c),
                                   .traffic = traffic});
    }
    if (out->walk.at < out->walk.count) {
        return TF_ERR_AGAIN;
    }
    for (size_t i = 0; i <= m->count; i++) {
        add_account(out, i, i < m->count ? &m->accounts[i] : &m->other);
    }
    out->datagrams_dropped = m->dropped + tf_pipes_dropped(tf_node_inspect(m->node).pipes);
    return TF_OK;
}

void tf_survey_clear(tf_survey *survey)
{
    free(survey->accounts);
    free(survey->rows);
    free(survey->walk.numbers);
    *survey = (tf_survey){0};
}

const char *tf_monitor_describe(const tf_monitor *m, const tf_peer_row *row, tf_peer_stats *out)
{
    const tf_connection *c = row->has_session ? tf_connection_by_session(m->node, row->session) : NULL;
    *out = (tf_peer_stats){0};
    if (c == NULL) {
        return "";
    }
    tf_connection_add_stats(c, true, out);
    return tf_connection_inspect(c).agreed->peer_software;
}

tf_route_role tf_monitor_role(const tf_monitor *m, const tf_peer_row *row, size_t id)
{
    return tf_connection_role(tf_connection_by_session(m->node, row->session), id);
}

tf_slice tf_monitor_reason(const tf_monitor *m, const tf_peer_row *row)
{
    tf_wait wait;
    if (row->health.state == TF_HEALTH_DOWN && tf_peer_get_wait(tf_peer_find(m->node, &row->id), &wait) &&
        wait.text.len > 0) {
        return wait.text;
    }
    return tf_slice_str(row->health.reason);
}

const char *tf_monitor_uplink_problem(const tf_monitor *m, const tf_peer_row *row)
{
    return tf_network_uplink_problem(tf_peer_find(m->node, &row->id));
}

bool tf_monitor_uplink_costs(const tf_monitor *m, const tf_peer_row *row, tf_uplink_costs *out)
{
    return tf_network_uplink_costs(tf_peer_find(m->node, &row->id), out);
}

const char *tf_monitor_stall(const tf_monitor *m, const tf_peer_row *row)
{
    const tf_connection *c = row->has_session ? tf_connection_by_session(m->node, row->session) : NULL;
    const tf_bridge_report *report = c != NULL ? tf_conn_bridge_report(tf_connection_inspect(c).conn) : NULL;
    return report != NULL ? report->reason : "";
}
