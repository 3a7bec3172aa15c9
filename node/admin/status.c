/* GET /api/v1/status: one line of JSON, written a peer or channel per step. */
#include <inttypes.h>
#include <stdlib.h>
#include <strings.h>

#include "node/admin/view.h"
#include "node/monitor/channels.h"
#include "node/monitor/summary.h"
#include "proto/version.h"

#define SKIPS_PER_STEP 32u
#define INT(value) ((json_int_t)(value))

typedef struct listed {
    const tf_peer_row *row;
    const tf_account *account;
} listed;

typedef struct status {
    tf_survey survey;
    uint64_t limit;
    uint64_t position; /* in the current array */
    uint64_t written;
    const tf_admin_view *view;
    tf_err (*part)(struct status *s, struct evbuffer *out);
    listed *peers;
    size_t peer_count;
    size_t match_len;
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

static json_t *id_json(const tf_node_id *id)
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

static bool matches(const status *s, tf_slice text)
{
    for (size_t at = 0; at + s->match_len <= text.len; at++) {
        if (strncasecmp((const char *)text.data + at, (const char *)s->match, s->match_len) == 0) {
            return true;
        }
    }
    return false;
}

/* -- the relay -- */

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
    tf_monitor_summarize(view->node, &s);
    if (s.is_shared && !is_authorized) { /* the database's error may name its hosts and users */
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
        json_t *row = json_pack("{so ss ss sI sI sI sI sI so so}", "id", id_json(&home.peer.id), "name",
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
    tf_monitor_summarize(view->node, &s);
    json_t *states = json_object();
    for (int i = 0; i < TF_HEALTH_STATES; i++) {
        (void)json_object_set_new(states, tf_health_name((tf_health_state)i), json_integer(INT(survey->states[i])));
    }
    json_t *config = json_pack("{sb sb}", "reload_failed", view->host->reloads.last_failed, "needs_restart",
                               view->host->reloads.needs_restart);
    json_t *totals = json_pack("{sI sI sI sI sI}", "accepted", INT(s.hub.accepted), "duplicate", INT(s.hub.duplicates),
                               "refused", INT(s.refused), "delivered", INT(s.hub.delivered), "datagrams_dropped",
                               INT(survey->datagrams_dropped));
    json_t *store =
        json_pack("{ss sI sI sI sI sI sI}", "kind", s.store_kind, "channels", INT(s.store.channels), "messages",
                  INT(s.store.messages), "bytes", INT(s.store.bytes), "free_bytes", INT(s.free_bytes), "write_errors",
                  INT(s.store.commits_failed), "damaged_ranges", INT(s.damaged_ranges));
    if (s.is_shared) {
        (void)json_object_del(store, "free_bytes");
    }
    json_t *circuits = json_pack("{sI sI sI sI}", "members", INT(s.circuits.members), "open", INT(s.circuits.circuits),
                                 "refused", INT(s.circuits.refused), "bytes", INT(s.circuits.bytes));
    return json_pack("{si ss so so sf sb so so so so so so so}", "v", 1, "version", TF_VERSION, "id", id_json(&s.id),
                     "uri", tf_admin_string(tf_node_uri(view->node, uri, sizeof(uri)) ? uri : ""), "uptime_seconds",
                     seconds(tf_edge_now() - view->started), "ready", s.ready, "checks", checks_json(&s), "config",
                     config, "peer_states", states, "totals", totals, "store", store, "circuits", circuits, "mirrors",
                     mirrors_json(view->node));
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

static json_t *route_json(const tf_peer_route *route, size_t id, const char *poor)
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
    return json_pack("{so sf so sI sb sI sI}", "rate_bytes_per_second",
                     traffic->rate != 0 ? json_integer(INT(traffic->rate)) : json_null(), "queue_delay_seconds",
                     seconds(traffic->queue_delay), "waiting_bytes", waiting, "held_bytes", INT(traffic->held),
                     "metered", traffic->metered, "metered_sent_bytes", INT(traffic->metered_sent),
                     "metered_received_bytes", INT(traffic->metered_received));
}

static json_t *peer_json(const tf_monitor *monitor, const tf_peer_row *row, const tf_account *account)
{
    tf_peer_stats stats;
    tf_wait wait;
    char session[17];
    const char *software = tf_monitor_describe(monitor, row, &stats);
    json_t *routes = json_array();
    for (size_t id = 0; id < stats.route_count; id++) {
        if (stats.all_routes[id].agreed) {
            (void)json_array_append_new(routes, route_json(&stats.all_routes[id], id, row->traffic.poor[id]));
        }
    }
    if (row->health.state != TF_HEALTH_DOWN || !tf_peer_get_wait(account->dialled, &wait) || wait.text.len == 0) {
        wait.text = tf_slice_str(row->health.reason);
    }
    (void)snprintf(session, sizeof(session), "%016" PRIx64, row->session);
    return json_pack("{so ss ss? so ss so sf sI sI sb so so}", "id", id_json(&row->id), "name",
                     account->named ? account->label : "", "session", row->has_session ? session : NULL, "software",
                     tf_admin_string(software), "state", tf_health_name(row->health.state), "reason",
                     slice_json(wait.text), "state_seconds", seconds(tf_edge_now() - row->since), "paths",
                     INT(row->health.paths), "paths_up", INT(row->health.paths_up), "key_conflict",
                     row->has_key_conflict, "traffic", row->has_session ? traffic_json(&row->traffic) : json_null(),
                     "routes", routes);
}

static int compare_peers(const void *left, const void *right)
{
    const listed *a = left;
    const listed *b = right;
    int order = b->row->has_key_conflict - a->row->has_key_conflict;
    order = order != 0 ? order : (int)a->row->health.state - (int)b->row->health.state;
    order = order != 0 ? order : (b->row->traffic.held > 0) - (a->row->traffic.held > 0);
    order = order != 0 ? order : b->account->named - a->account->named;
    order = order != 0 ? order : strcmp(a->account->label, b->account->label);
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
        listed peer = {&s->survey.rows[i], &s->survey.accounts[s->survey.rows[i].account]};
        tf_node_id_format(&peer.row->id, id);
        if (matches(s, tf_slice_str(id)) || (peer.account->named && matches(s, tf_slice_str(peer.account->label)))) {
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
        if (s->written == s->limit || !tf_monitor_next_channel(s->view->node, &s->position, &row)) {
            return put_events(s, out);
        }
        if (matches(s, row.name)) {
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
    if (s->position == s->peer_count || s->position == s->limit) {
        s->position = 0;
        s->part = put_channel;
        return put_text(out, "],\"channels\":[");
    }
    const listed *peer = &s->peers[s->position];
    return put(out, s->position++ > 0 ? "," : "", peer_json(s->view->monitor, peer->row, peer->account), 0);
}

static tf_err put_relay(status *s, struct evbuffer *out)
{
    if (tf_monitor_survey(s->view->monitor, &s->survey) != TF_OK || !list_peers(s) ||
        put(out, "{", relay_json(s->view, &s->survey), JSON_EMBED) != TF_ERR_AGAIN) {
        return TF_ERR_NOMEM;
    }
    json_t *fronts = tf_fronts_status(s->view->host, tf_slice_of(s->match, s->match_len), s->limit);
    if (fronts != NULL && json_object_size(fronts) == 0) {
        json_decref(fronts);
    } else if (put(out, ",", fronts, JSON_EMBED) != TF_ERR_AGAIN) {
        return TF_ERR_NOMEM;
    }
    s->part = put_peer;
    int len = evbuffer_add_printf(out, ",\"key_conflicts\":%" PRIu64 ",\"held_bytes\":%" PRIu64 ",\"peers\":[",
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
    free(s->peers);
    free(s);
}

tf_http_body tf_admin_status(const tf_admin_view *view, tf_slice match, uint64_t limit)
{
    status *s = malloc(sizeof(*s) + match.len);
    if (s != NULL) {
        *s = (status){.view = view, .part = put_relay, .limit = limit, .match_len = match.len};
    }
    if (s != NULL && match.len > 0) {
        memcpy(s->match, match.data, match.len);
    }
    return (tf_http_body){step, status_free, s};
}
