/* The member "fleet" of the status: one row for each enrolled peer. */
#include <strings.h>

#include "node/admin/status.h"

#define ID_PREFIX_MIN 8u /* a shorter text would match the ids of many other peers by chance */

bool tf_status_selects(const void *ctx, const tf_registry_peer *peer, tf_fleet_state state)
{
    const tf_status_query *query = ctx;
    char id[TF_NODE_ID_TEXT_LEN + 1];
    if (query->fleet_state != TF_FLEET_STATES && query->fleet_state != state) {
        return false;
    }
    bool found =
        tf_status_matches(query, tf_slice_str(peer->name)) || tf_status_matches(query, tf_slice_str(peer->software));
    for (size_t i = 0; !found && i < peer->groups.count; i++) {
        found = tf_status_matches(query, tf_slice_str(peer->groups.names[i]));
    }
    if (found || query->match.len < ID_PREFIX_MIN || query->match.len > TF_NODE_ID_TEXT_LEN) {
        return found;
    }
    tf_node_id_format(&peer->key, id);
    return strncasecmp(id, (const char *)query->match.data, query->match.len) == 0;
}

json_t *tf_status_fleet(const tf_fleet *fleet)
{
    json_t *states = json_object();
    for (int i = 0; i < TF_FLEET_STATES; i++) {
        (void)json_object_set_new(states, tf_fleet_state_name((tf_fleet_state)i),
                                  json_integer((json_int_t)fleet->states[i]));
    }
    return json_pack("{sI so sI sI sI sI}", "enrolled", (json_int_t)fleet->enrolled, "states", states, "backlog",
                     (json_int_t)fleet->backlog, "sessions", (json_int_t)fleet->sessions, "time_ms",
                     (json_int_t)fleet->now_ms, "matched", (json_int_t)fleet->row_count);
}

void tf_status_add_report(json_t *object, tf_peer_report report, const char *stall)
{
    (void)json_object_set_new(object, "backlog",
                              report.is_known ? json_integer((json_int_t)report.backlog) : json_null());
    (void)json_object_set_new(object, "stalled", json_boolean(report.is_stalled));
    (void)json_object_set_new(object, "stall_reason", tf_admin_string(stall));
}

/* An uplink is as good as the better of its two routes. NULL: the session has no such leg. */
static json_t *uplink_json(const tf_peer_route routes[TF_ROUTE_COUNT], size_t leg)
{
    const tf_peer_route *best = NULL;
    bool exists = false;
    bool is_used = false;
    bool is_stalled = false;
    bool is_metered = false;
    for (const tf_peer_route *route = routes; route < routes + TF_ROUTE_COUNT; route++) {
        if (!route->agreed || !route->carries) {
            continue;
        }
        exists = true;
        is_metered = is_metered || route->metered;
        is_stalled = is_stalled || route->stats.verdict == TF_VERDICT_STALLED;
        if (route->stats.verdict == TF_VERDICT_UP) {
            is_used = is_used || route->slot;
            best = best == NULL || best->stats.srtt == 0 ? route : best;
        }
    }
    if (!exists) {
        return NULL;
    }
    const char *failure = is_stalled ? "stalled" : "down";
    const char *state = is_used ? "up" : "standby";
    bool is_measured = best != NULL && best->stats.srtt != 0;
    return json_pack("{sI ss sb so}", "leg", (json_int_t)leg, "state", best != NULL ? state : failure, "metered",
                     is_metered, "rtt_seconds",
                     is_measured ? json_real((double)best->stats.srtt / (double)TF_SECOND) : json_null());
}

static json_t *uplinks_json(const tf_monitor *monitor, const tf_peer_row *session)
{
    tf_peer_stats stats;
    json_t *list = json_array();
    if (session == NULL) {
        return list;
    }
    (void)tf_monitor_describe(monitor, session, &stats);
    for (size_t id = 0; id < stats.route_count; id += TF_ROUTE_COUNT) {
        json_t *uplink = uplink_json(&stats.all_routes[id], id / TF_ROUTE_COUNT);
        if (uplink != NULL) {
            (void)json_array_append_new(list, uplink);
        }
    }
    return list;
}

json_t *tf_status_fleet_row(const tf_monitor *monitor, const tf_fleet_row *row)
{
    tf_registry_peer peer;
    const tf_peer_row *session = row->session;
    if (!tf_monitor_find_enrolled(monitor, &row->id, &peer)) { /* it was removed during this response */
        peer = (tf_registry_peer){0};
    }
    json_t *groups = json_array();
    for (size_t i = 0; i < peer.groups.count; i++) {
        (void)json_array_append_new(groups, tf_admin_string(peer.groups.names[i]));
    }
    const char *reason = session != NULL ? session->health.reason : "not connected to this relay";
    json_t *object = json_pack(
        "{so so so so ss ss sb sb so sI}", "id", tf_status_id(&row->id), "name", tf_admin_string(row->name), "groups",
        groups, "software", tf_admin_string(peer.software), "state", tf_fleet_state_name(row->state), "reason", reason,
        "joined", session != NULL && session->has_joined, "key_conflict", session != NULL && session->has_key_conflict,
        "uplinks", uplinks_json(monitor, session), "last_seen_ms", (json_int_t)row->seen_ms);
    tf_status_add_report(object, row->report, session != NULL ? tf_monitor_stall(monitor, session) : "");
    return object;
}
