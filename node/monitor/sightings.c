#include "node/monitor/sightings.h"

#include <stdio.h>

#include "node/fleet/presence_node.h"
#include "node/fleet/registry_node.h"
#include "node/rpc/peer_clock.h"
#include "node/runtime/inspect.h"
#include "node/runtime/known_keys.h"
#include "node/runtime/place.h"
#include "node/sys/edge_mem.h"

#define CLOCK_SHOWN_MS 60000   /* a smaller offset does no harm, and may be a slow report */
#define BACKLOG_MAX UINT32_MAX /* so that no peer can make the sum overflow */

bool tf_sightings_is_enrolled(const tf_sightings *s, const tf_node_id *id)
{
    const tf_known_key *known = tf_node_find_key(s->node, id);
    tf_registry_peer peer;
    return known != NULL &&
           (known->kind == TF_KNOWN_ENROLLED || tf_registry_find_peer(tf_registry_node_rows(s->registry), id, &peer));
}

tf_peer_report tf_peer_report_of(const tf_connection_view *c)
{
    const tf_bridge_report *report = tf_conn_bridge_report(c->conn);
    if (report == NULL) {
        return (tf_peer_report){0};
    }
    return (tf_peer_report){.backlog = report->backlog < BACKLOG_MAX ? report->backlog : BACKLOG_MAX,
                            .is_known = true,
                            .is_stalled = report->stalled > 0};
}

void tf_sightings_saw(const tf_sightings *s, const tf_connection_view *c)
{
    tf_registry_node_seen(s->registry, &c->peer_id, tf_slice_str(c->agreed->peer_software));
}

static tf_presence_uplink_state route_state(const tf_peer_route *route)
{
    if (route->stats.verdict == TF_VERDICT_UP) {
        return route->slot ? TF_PRESENCE_UPLINK_UP : TF_PRESENCE_UPLINK_STANDBY;
    }
    return route->stats.verdict == TF_VERDICT_STALLED ? TF_PRESENCE_UPLINK_STALLED : TF_PRESENCE_UPLINK_DOWN;
}

/* An uplink is as good as the better of its two routes. */
static void add_route(tf_presence_uplink *uplink, const tf_peer_route *route)
{
    if (!route->agreed || !route->carries) {
        return;
    }
    uplink->is_metered |= route->metered;
    if (route_state(route) > uplink->state) {
        uplink->state = route_state(route);
    }
    if (route->stats.verdict == TF_VERDICT_UP && uplink->rtt_us == 0) {
        uplink->rtt_us = (uint32_t)tf_time_min(route->stats.srtt / (TF_MS / 1000), UINT32_MAX);
    }
}

static int64_t store_time_of(const tf_sightings *s, tf_time at)
{
    return tf_registry_node_now_ms(s->registry) - (int64_t)((tf_edge_now() - at) / TF_MS);
}

void tf_sightings_note(const tf_sightings *s, const tf_connection_view *c, const tf_health *health,
                       const tf_peer_stats *stats)
{
    static const tf_presence_state states[TF_HEALTH_STATES] = {[TF_HEALTH_DOWN] = TF_PRESENCE_DOWN,
                                                               [TF_HEALTH_DEGRADED] = TF_PRESENCE_DEGRADED,
                                                               [TF_HEALTH_UP] = TF_PRESENCE_UP};
    const tf_bridge_report *report = tf_conn_bridge_report(c->conn);
    const tf_time heard = tf_link_heard(tf_conn_link(c->conn));
    tf_presence_note note = {
        .key = c->peer_id,
        .facts = {.heard_ms = store_time_of(s, heard != 0 ? heard : tf_place_held_since(c->connection)),
                  .conflict_ms = c->contested_at != 0 ? store_time_of(s, c->contested_at) : 0,
                  .has_report = report != NULL,
                  .has_left = c->closed_by_peer}};
    int64_t ahead_ms = 0;
    if (tf_conn_clock_ahead(c->conn, &ahead_ms) && (ahead_ms > CLOCK_SHOWN_MS || ahead_ms < -CLOCK_SHOWN_MS)) {
        note.facts.clock_s = ahead_ms / 1000;
    }
    if (report != NULL) {
        note.facts.report = *report;
        note.facts.report.backlog = tf_peer_report_of(c).backlog;
    }
    if (health != NULL) {
        note.session = (tf_presence_session){.instance = c->agreed->peer_instance,
                                             .heard_ms = note.facts.heard_ms,
                                             .state = states[health->state],
                                             .is_exclusive = c->agreed->peer_exclusive,
                                             .has_joined = c->agreed->peer_joins,
                                             .has_bridges = report != NULL};
        (void)snprintf(note.session.reason, sizeof(note.session.reason), "%s", health->reason);
        for (size_t id = 0; id < stats->route_count; id++) {
            add_route(&note.session.uplinks[id / TF_ROUTE_COUNT], &stats->all_routes[id]);
        }
    }
    tf_presence_node_note(s->presence, &note);
}

void tf_sightings_count(const tf_sightings *s, const tf_node_id *key, tf_presence_totals more)
{
    const tf_rows *rows = tf_registry_node_rows(s->registry);
    tf_registry_peer peer;
    if (tf_registry_find_peer(rows, key, &peer) || tf_registry_find_former(rows, key, &peer)) {
        tf_presence_node_count(s->presence, key, peer.name, more);
    }
}

void tf_sightings_refused(const tf_sightings *s, const tf_refused_peer *peer)
{
    char address[TF_ADDRESS_TEXT_MAX];
    tf_registry_peer former;
    const bool was_removed = tf_registry_find_former(tf_registry_node_rows(s->registry), peer->key, &former);
    if ((!was_removed && !peer->has_ticket) || tf_registry_node_problem(s->registry) != NULL) {
        return;
    }
    const char *reason = peer->reason;
    if (reason == NULL) {
        reason =
            was_removed
                ? tf_registry_outcome_text(TF_REGISTRY_KEY_REMOVED)
                : "it is not enrolled, and no invitation is open: its ticket has expired, is used up or was revoked";
    }
    tf_presence_refusal refusal = {.key = *peer->key, .time_ms = tf_registry_node_now_ms(s->registry)};
    (void)snprintf(refusal.name, sizeof(refusal.name), "%s", was_removed ? former.name : peer->name);
    (void)snprintf(refusal.address, sizeof(refusal.address), "%.63s", tf_address_format(peer->address, address));
    (void)snprintf(refusal.reason, sizeof(refusal.reason), "%s", reason);
    tf_presence_node_refused(s->presence, &refusal);
}

void tf_sightings_prune(const tf_sightings *s)
{
    const tf_rows *rows = tf_presence_node_rows(s->presence);
    tf_node_id key;
    for (const tf_row *row = NULL; (row = tf_rows_next(rows, TF_PRESENCE_PEER, row)) != NULL;) {
        if (tf_presence_key_of(row, &key) && tf_registry_is_removed(tf_registry_node_rows(s->registry), &key)) {
            tf_presence_node_forget(s->presence, &key);
        }
    }
}
