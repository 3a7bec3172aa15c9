/* GET /api/v1/status: one line of JSON, written a peer or channel per step. */
#include "node/admin/status.h"

#include <inttypes.h>
#include <stdlib.h>

#include "node/monitor/channels.h"
#include "node/monitor/summary.h"
#include "proto/version.h"

#define SKIPS_PER_STEP 32u
#define LARGE_FLEET 50u /* more rows than a terminal shows */
#define SUMMARY_ROWS 20u
#define SUMMARY_OTHERS 5u /* peers and channels, which take several lines each */
#define INT(value) ((json_int_t)(value))

typedef struct listed {
    const tf_peer_row *row;
    const tf_account *account;
    char name[TF_PEER_NAME_MAX + 1]; /* of an enrolled peer */
    bool is_exact;                   /* that name is the text to match */
} listed;

typedef struct status {
    tf_survey survey;
    tf_fleet fleet;
    tf_status_query query;
    uint64_t position; /* in the current array */
    uint64_t written;
    const tf_admin_view *view;
    tf_err (*part)(struct status *s, struct evbuffer *out);
    listed *peers;
    size_t peer_count;
    uint8_t match[];
} status;

static json_t *slice_json(tf_slice text)
{
    char ascii[TF_CONFIG_TEXT_MAX];
    json_t *value = json_stringn((const char *)text.data, text.len);
    size_t len = 0;
    for (ascii[0] = '\0'; value == NULL && len < text.len && len < sizeof(ascii); len++) {
        ascii[len] = (char)(text.data[len] < 0x80 ? text.data[len] : '?');
    }
    return value != NULL ? value : json_stringn(ascii, len);
}

json_t *tf_admin_string(const char *text)
{
    return slice_json(tf_slice_str(text));
}

json_t *tf_status_id(const tf_node_id *id)
{
    char text[TF_NODE_ID_TEXT_LEN + 1];
    tf_node_id_format(id, text);
    return json_string(text);
}

static double seconds(tf_time span)
{
    return (double)span / (double)TF_SECOND;
}

/* Consumes the value. */
static tf_err put(struct evbuffer *out, const char *before, json_t *value, size_t flags)
{
    char *text = json_dumps(value, flags | JSON_COMPACT | JSON_REAL_PRECISION(14));
    bool ok = text != NULL && evbuffer_add_printf(out, "%s%s", before, text) > 0;
    free(text);
    json_decref(value);
    return ok ? TF_ERR_AGAIN : TF_ERR_NOMEM;
}

static tf_err put_text(struct evbuffer *out, const char *text)
{
    return evbuffer_add(out, text, strlen(text)) == 0 ? TF_ERR_AGAIN : TF_ERR_NOMEM;
}

bool tf_status_matches(const tf_status_query *query, tf_slice text)
{
    return tf_front_matches(text, query->match);
}

/* -- the relay -- */

void tf_admin_summarize(const tf_admin_view *view, tf_summary *out)
{
    tf_monitor_summarize(view->node, out);
    if (view->host->is_lifeline) {
        out->store.state = TF_STORE_UNAVAILABLE;
        out->store_problem = "the lifeline takes no messages";
        out->ready = false;
    }
}

static json_t *check_json(const char *name, bool ok, const char *reason)
{
    return json_pack("{ss sb ss*}", "name", name, "ok", ok, "reason", ok ? NULL : reason);
}

static json_t *checks_json(const tf_summary *s)
{
    return json_pack("[ooo]", check_json("store", s->store.state == TF_STORE_WRITABLE, s->store_problem),
                     check_json("reachable", s->reachable, "there is no listener, and no joined relay is connected"),
                     check_json("running", !s->draining, "the relay is draining"));
}

json_t *tf_admin_readiness(const tf_admin_view *view, bool is_authorized)
{
    tf_summary s;
    tf_admin_summarize(view, &s);
    if ((s.is_shared || s.lacks_store) && !is_authorized) { /* it may name hosts or paths */
        s.store_problem = "the store cannot be written";
    }
    return json_pack("{si sb so}", "v", 1, "ready", s.ready, "checks", checks_json(&s));
}

static json_t *mirrors_json(const tf_node *node)
{
    static const char *const states[] = {[TF_HOME_UP] = "up", [TF_HOME_STALLED] = "stalled", [TF_HOME_DOWN] = "down"};
    json_t *list = json_array();
    tf_home_row home;
    for (void *position = NULL; tf_monitor_next_home(node, &position, &home);) {
        json_t *row = json_pack("{so ss ss sI sI sI sI sI so so}", "id", tf_status_id(&home.peer.id), "name",
                                home.peer.name != NULL ? home.peer.name : "", "state", states[home.state], "channels",
                                INT(home.channels), "lag", INT(home.lag), "forwards", INT(home.forwards), "stalled",
                                INT(home.stalled), "held", INT(home.held), "subject", slice_json(home.subject),
                                "reason", slice_json(home.reason));
        (void)json_array_append_new(list, row);
    }
    return list;
}

static json_t *relay_json(const tf_admin_view *view, const tf_survey *survey)
{
    tf_summary s;
    char uri[TF_URI_TEXT_MAX];
    tf_admin_summarize(view, &s);
    json_t *states = json_object();
    for (int i = 0; i < TF_HEALTH_STATES; i++) {
        (void)json_object_set_new(states, tf_health_name((tf_health_state)i), json_integer(INT(survey->states[i])));
    }
    json_t *config = json_pack("{sb sb}", "reload_failed", view->host->reloads.last_failed, "needs_restart",
                               view->host->reloads.needs_restart);
    json_t *totals = json_pack("{sI sI sI sI sI sI}", "accepted", INT(s.hub.accepted), "duplicate",
                               INT(s.hub.duplicates), "refused", INT(s.refused), "delivered", INT(s.hub.delivered),
                               "datagrams_dropped", INT(survey->datagrams_dropped), "channel_not_found",
                               INT(s.hub.refused[TF_REFUSAL_CHANNEL_NOT_FOUND]));
    json_t *store =
        json_pack("{ss sI sI sI sI sI sI}", "kind", s.store_kind, "channels", INT(s.store.channels), "messages",
                  INT(s.store.messages), "bytes", INT(s.store.bytes), "free_bytes", INT(s.free_bytes), "write_errors",
                  INT(s.store.commits_failed), "damaged_ranges", INT(s.damaged_ranges));
    (void)json_object_set_new(store, "unchecked_channels", json_integer(INT(s.unchecked_channels)));
    if (s.damage_is_old) {
        (void)json_object_set_new(store, "damage_is_old", json_true());
    }
    if (s.max_size != 0) {
        (void)json_object_set_new(store, "max_size", json_integer(INT(s.max_size)));
    } else if (s.is_shared) {
        (void)json_object_del(store, "free_bytes");
    }
    if (s.shortage[0] != '\0') {
        (void)json_object_set_new(store, "short_of_room", tf_admin_string(s.shortage));
    }
    json_t *circuits = json_pack("{sI sI sI sI}", "members", INT(s.circuits.members), "open", INT(s.circuits.circuits),
                                 "refused", INT(s.circuits.refused), "bytes", INT(s.circuits.bytes));
    json_t *filter = json_pack("{sI sI sI sI sI}", "new", INT(s.filter.surely_new), "maybe", INT(s.filter.maybe),
                               "unsure", INT(s.filter.unsure), "false_positives", INT(s.filter.maybe_new), "duplicates",
                               INT(s.filter.repeats));
    return json_pack("{si ss so so sf sb so so so so so so so so}", "v", 1, "version", TF_VERSION, "id",
                     tf_status_id(&s.id), "uri", tf_admin_string(tf_node_uri(view->node, uri, sizeof(uri)) ? uri : ""),
                     "uptime_seconds", seconds(tf_edge_now() - view->started), "ready", s.ready, "checks",
                     checks_json(&s), "config", config, "peer_states", states, "totals", totals, "store", store,
                     "circuits", circuits, "filter", filter, "mirrors", mirrors_json(view->node));
}

/* -- peers -- */

static const char *route_state(const tf_peer_route *route)
{
    if (!route->carries) {
        return "unused";
    }
    if (route->stats.verdict == TF_VERDICT_UP && !route->slot) {
        return "standby";
    }
    return route->stats.verdict == TF_VERDICT_ABSENT ? "down" : tf_verdict_name(route->stats.verdict);
}

static json_t *route_json(const tf_peer_route *route, size_t id, const char *poor, const tf_route_role *role)
{
    const tf_route_stats *stats = &route->stats;
    const char *via = route->circuit ? "relay" : route->direct ? "direct" : "uplink";
    bool measured = stats->srtt != 0 && stats->verdict != TF_VERDICT_DOWN;
    json_t *rtt = measured ? json_real(seconds(stats->srtt)) : json_null();
    json_t *loss =
        measured && tf_route_kind(id) == TF_ROUTE_DATAGRAM ? json_real((double)stats->loss_ppm / 1e6) : json_null();
    json_t *object =
        json_pack("{ss sI ss so so sb ss? ss so so}", "route", tf_route_name(tf_route_kind(id)), "leg",
                  INT(id / TF_ROUTE_COUNT), "via", via, "interface", tf_admin_string(route->interface), "address",
                  tf_admin_string(strcmp(route->remote, "-") != 0 ? route->remote : ""), "metered", route->metered,
                  "poor", poor, "state", route_state(route), "rtt_seconds", rtt, "loss", loss);
    (void)json_object_set_new(object, "role", json_string(role->role));
    (void)json_object_set_new(object, "reason", tf_admin_string(role->reason));
#define TF_X(field, name, help) (void)json_object_set_new(object, name, json_integer(INT(stats->field)));
    TF_ROUTE_COUNTERS(TF_X)
#undef TF_X
    return object;
}

static json_t *traffic_json(const tf_traffic_stats *traffic)
{
    json_t *waiting = json_object();
    for (size_t rank = 0; rank < TF_PRIORITY_COUNT; rank++) {
        tf_priority priority = tf_priority_at(rank);
        (void)json_object_set_new(waiting, tf_priority_name(priority), json_integer(INT(traffic->waiting[priority])));
    }
    return json_pack("{so sf so sI sb sI sI sb sI sI}", "rate_bytes_per_second",
                     traffic->rate != 0 ? json_integer(INT(traffic->rate)) : json_null(), "queue_delay_seconds",
                     seconds(traffic->queue_delay), "waiting_bytes", waiting, "held_bytes", INT(traffic->held),
                     "metered", traffic->metered, "metered_sent_bytes", INT(traffic->metered_sent),
                     "metered_received_bytes", INT(traffic->metered_received), "compress", traffic->compress,
                     "saved_sent_bytes", INT(traffic->saved_sent), "saved_received_bytes",
                     INT(traffic->saved_received));
}

static const char *name_of(const listed *peer)
{
    return peer->account->named ? peer->account->label : peer->name;
}

static json_t *interfaces_json(const tf_uplink_costs *costs)
{
    json_t *metered = json_array();
    json_t *unmetered = json_array();
    for (size_t i = 0; i < costs->uplinks->count; i++) {
        const char *name = costs->uplinks->items[i].name;
        json_t *list = tf_egress_matches(costs->metered, name) ? metered : unmetered;
        (void)json_array_append_new(list, tf_admin_string(name));
    }
    return json_pack("{so so so}", "metered", metered, "free", unmetered, "warning", tf_admin_string(costs->warning));
}

static json_t *peer_json(const tf_monitor *monitor, const listed *peer)
{
    const tf_peer_row *row = peer->row;
    tf_peer_stats stats;
    char session[17];
    const char *software = tf_monitor_describe(monitor, row, &stats);
    json_t *routes = json_array();
    for (size_t id = 0; id < stats.route_count; id++) {
        if (stats.all_routes[id].agreed) {
            const tf_route_role role = tf_monitor_role(monitor, row, id);
            (void)json_array_append_new(routes, route_json(&stats.all_routes[id], id, row->traffic.poor[id], &role));
        }
    }
    (void)snprintf(session, sizeof(session), "%016" PRIx64, row->session);
    json_t *object = json_pack(
        "{so ss ss? so ss so sf sI sI sb sb sb so so}", "id", tf_status_id(&row->id), "name", name_of(peer), "session",
        row->has_session ? session : NULL, "software", tf_admin_string(software), "state",
        tf_health_name(row->health.state), "reason", slice_json(tf_monitor_reason(monitor, row)), "state_seconds",
        seconds(tf_edge_now() - row->since), "paths", INT(row->health.paths), "paths_up", INT(row->health.paths_up),
        "key_conflict", row->has_key_conflict, "joined", row->has_joined, "enrolled", row->is_enrolled, "traffic",
        row->has_session ? traffic_json(&row->traffic) : json_null(), "routes", routes);
    const char *problem = tf_monitor_uplink_problem(monitor, row);
    if (problem[0] != '\0') {
        (void)json_object_set_new(object, "uplink_problem", tf_admin_string(problem));
    }
    if (row->has_session) {
        (void)json_object_set_new(object, "fanout", json_string(row->has_fanout ? "always" : "auto"));
    }
    if (row->fanout_problem != NULL) {
        (void)json_object_set_new(object, "fanout_problem", json_string(row->fanout_problem));
    }
    tf_uplink_costs costs;
    if (tf_monitor_uplink_costs(monitor, row, &costs)) {
        (void)json_object_set_new(object, "interfaces", interfaces_json(&costs));
    }
    tf_status_add_report(object, row->report, tf_monitor_stall(monitor, row));
    return object;
}

static int compare_peers(const void *left, const void *right)
{
    const listed *a = left;
    const listed *b = right;
    int order = b->is_exact - a->is_exact;
    order = order != 0 ? order : b->row->has_key_conflict - a->row->has_key_conflict;
    order = order != 0 ? order : (int)a->row->health.state - (int)b->row->health.state;
    order = order != 0 ? order : (b->row->traffic.held > 0) - (a->row->traffic.held > 0);
    order = order != 0 ? order : b->account->named - a->account->named;
    order = order != 0 ? order : strcmp(a->account->label, b->account->label);
    order = order != 0 ? order : strverscmp(a->name, b->name);
    order = order != 0 ? order : memcmp(&a->row->id, &b->row->id, sizeof(tf_node_id));
    return order != 0 ? order : (a->row->session > b->row->session) - (a->row->session < b->row->session);
}

static bool list_peers(status *s)
{
    s->peers = calloc(s->survey.row_count + 1, sizeof(listed));
    if (s->peers == NULL) {
        return false;
    }
    for (size_t i = 0; i < s->survey.row_count; i++) {
        char id[TF_NODE_ID_TEXT_LEN + 1];
        listed peer = {.row = &s->survey.rows[i], .account = &s->survey.accounts[s->survey.rows[i].account]};
        if (peer.row->is_enrolled && s->query.omits_enrolled) {
            continue;
        }
        if (peer.row->is_enrolled) {
            (void)snprintf(peer.name, sizeof(peer.name), "%s", tf_monitor_name(s->view->monitor, &peer.row->id));
            peer.is_exact = tf_slice_eq(tf_slice_str(peer.name), s->query.match);
        }
        tf_node_id_format(&peer.row->id, id);
        if (tf_status_matches(&s->query, tf_slice_str(id)) ||
            tf_status_matches(&s->query, tf_slice_str(name_of(&peer)))) {
            s->peers[s->peer_count++] = peer;
        }
    }
    qsort(s->peers, s->peer_count, sizeof(listed), compare_peers);
    return true;
}

/* -- the parts of the document, last first -- */

static tf_err put_events(const status *s, struct evbuffer *out)
{
    bool ok = put_text(out, "],\"events\":[") == TF_ERR_AGAIN;
    const char *line = NULL;
    for (size_t age = 0; ok && (line = tf_events_get(s->view->host->events, age)) != NULL; age++) {
        ok = evbuffer_add_printf(out, "%s%s", age > 0 ? "," : "", line) > 0;
    }
    return ok && put_text(out, "]}\n") == TF_ERR_AGAIN ? TF_OK : TF_ERR_NOMEM;
}

static tf_err put_channel(status *s, struct evbuffer *out)
{
    tf_channel_row row;
    for (unsigned i = 0; i < SKIPS_PER_STEP; i++) {
        if (s->written == s->query.limit || !tf_monitor_next_channel(s->view->node, &s->position, &row)) {
            return put_events(s, out);
        }
        if (tf_status_matches(&s->query, row.name)) {
            json_t *channel =
                json_pack("{so sI sI sI sI sI sb sb}", "name", slice_json(row.name), "head", INT(row.head), "messages",
                          INT(row.messages), "bytes", INT(row.bytes), "subscribers", INT(row.subscribers), "lag",
                          INT(row.lag), "mirror", row.is_mirror, "closed", row.closed);
            return put(out, s->written++ > 0 ? "," : "", channel, 0);
        }
    }
    return put_text(out, " ");
}

static tf_err put_peer(status *s, struct evbuffer *out)
{
    if (s->position == s->peer_count || s->position == s->query.limit) {
        s->position = 0;
        s->part = put_channel;
        return put_text(out, "],\"channels\":[");
    }
    const listed *peer = &s->peers[s->position];
    return put(out, s->position++ > 0 ? "," : "", peer_json(s->view->monitor, peer), 0);
}

static tf_err begin_peers(status *s, struct evbuffer *out)
{
    s->position = 0;
    s->part = put_peer;
    return list_peers(s) ? put_text(out, ",\"peers\":[") : TF_ERR_NOMEM;
}

static tf_err put_fleet_row(status *s, struct evbuffer *out)
{
    uint64_t offset = s->query.fleet_offset;
    if (offset >= s->fleet.row_count || s->position == s->fleet.row_count - offset ||
        s->position == s->query.fleet_limit) {
        s->part = begin_peers;
        return put_text(out, "]}");
    }
    const tf_fleet_row *row = &s->fleet.rows[offset + s->position];
    return put(out, s->position++ > 0 ? "," : "", tf_status_fleet_row(s->view->monitor, row), 0);
}

static tf_err put_fleet(status *s, struct evbuffer *out)
{
    tf_err err = tf_monitor_fleet(s->view->monitor, &s->survey, tf_status_selects, &s->query, &s->fleet);
    if (err != TF_OK) {
        return err;
    }
    if (s->fleet.enrolled == 0 && s->fleet.refusal_count == 0) {
        return begin_peers(s, out);
    }
    if (s->query.may_summarize && s->fleet.enrolled + s->fleet.refusal_count > LARGE_FLEET) {
        s->query.omits_enrolled |= s->query.match.len == 0;
        s->query.fleet_limit = SUMMARY_ROWS;
        s->query.limit = SUMMARY_OTHERS;
        if (put_text(out, ",\"summary\":true") != TF_ERR_AGAIN) {
            return TF_ERR_NOMEM;
        }
    }
    tf_fleet_sort(&s->fleet);
    tf_fleet_move_to_top(&s->fleet, s->query.match);
    s->part = put_fleet_row;
    err = put(out, ",\"fleet\":{", tf_status_fleet(&s->fleet, &s->query), JSON_EMBED);
    return err == TF_ERR_AGAIN ? put_text(out, ",\"peers\":[") : err;
}

static tf_err put_relay(status *s, struct evbuffer *out)
{
    tf_err err = tf_monitor_survey(s->view->monitor, &s->survey);
    if (err != TF_OK) {
        return err;
    }
    if (put(out, "{", relay_json(s->view, &s->survey), JSON_EMBED) != TF_ERR_AGAIN) {
        return TF_ERR_NOMEM;
    }
    json_t *fronts = tf_fronts_status(s->view->host, s->query.match, s->query.limit);
    if (fronts != NULL && json_object_size(fronts) == 0) {
        json_decref(fronts);
    } else if (put(out, ",", fronts, JSON_EMBED) != TF_ERR_AGAIN) {
        return TF_ERR_NOMEM;
    }
    s->part = put_fleet;
    int len = evbuffer_add_printf(out, ",\"key_conflicts\":%" PRIu64 ",\"held_bytes\":%" PRIu64,
                                  s->survey.key_conflicts, s->survey.held);
    return len > 0 ? TF_ERR_AGAIN : TF_ERR_NOMEM;
}

static tf_err step(void *state, struct evbuffer *out)
{
    status *s = state;
    return s->part(s, out);
}

static void status_free(void *state)
{
    status *s = state;
    tf_survey_clear(&s->survey);
    tf_fleet_clear(&s->fleet);
    free(s->peers);
    free(s);
}

static bool read_count(const tf_http_request *request, const char *name, uint64_t *out)
{
    uint8_t room[TF_HTTP_HEAD_MAX];
    tf_slice text = tf_http_parameter(request, name, room);
    return text.len == 0 || tf_count_parse(out, text) == TF_OK;
}

/* Reads all parameters but `match`. Returns the complaint, or NULL. */
static const char *read_query(const tf_http_request *request, tf_status_query *query)
{
    uint8_t room[TF_HTTP_HEAD_MAX];
    *query = (tf_status_query){.limit = UINT64_MAX, .fleet_state = TF_FLEET_STATES};
    if (!read_count(request, "limit", &query->limit)) {
        return "limit: expected a number\n";
    }
    query->fleet_limit = query->limit;
    if (!read_count(request, "fleet_limit", &query->fleet_limit) ||
        !read_count(request, "fleet_offset", &query->fleet_offset)) {
        return "fleet_limit, fleet_offset: expected a number\n";
    }
    tf_slice text = tf_http_parameter(request, "enrolled", room);
    query->omits_enrolled = tf_slice_eq(text, tf_slice_str("no"));
    if (text.len > 0 && !query->omits_enrolled && !tf_slice_eq(text, tf_slice_str("yes"))) {
        return "enrolled: expected yes or no\n";
    }
    text = tf_http_parameter(request, "summary", room);
    query->may_summarize = tf_slice_eq(text, tf_slice_str("auto"));
    if (text.len > 0 && !query->may_summarize) {
        return "summary: expected auto\n";
    }
    text = tf_http_parameter(request, "fleet_state", room);
    for (int i = 0; i < TF_FLEET_STATES; i++) {
        if (tf_slice_eq(text, tf_slice_str(tf_fleet_state_name((tf_fleet_state)i)))) {
            query->fleet_state = (tf_fleet_state)i;
            return NULL;
        }
    }
    return text.len > 0 ? "fleet_state: expected stalled, down, degraded, up or offline\n" : NULL;
}

tf_http_reply tf_admin_status(const tf_admin_view *view, const tf_http_request *request)
{
    uint8_t room[TF_HTTP_HEAD_MAX];
    tf_status_query query;
    const char *complaint = read_query(request, &query);
    if (complaint != NULL) {
        return tf_http_text("400 Bad Request", complaint);
    }
    tf_slice match = tf_http_parameter(request, "match", room);
    status *s = malloc(sizeof(*s) + match.len);
    if (s != NULL) {
        *s = (status){.view = view, .part = put_relay, .query = query};
        s->query.match = tf_slice_of(s->match, match.len);
    }
    if (s != NULL && match.len > 0) {
        memcpy(s->match, match.data, match.len);
    }
    return (tf_http_reply){"200 OK", "Content-Type: application/json\r\n", NULL, {step, status_free, s}};
}
