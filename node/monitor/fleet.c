#include "node/monitor/fleet.h"

#include <stdlib.h>

#include "node/fleet/registry_node.h"
#include "node/sys/edge_mem.h"

typedef struct session_list {
    const tf_peer_row **rows; /* the best of each enrolled key, sorted by id */
    size_t count;
} session_list;

const char *tf_fleet_state_name(tf_fleet_state state)
{
    static const char *const names[TF_FLEET_STATES] = {"stalled", "down", "degraded", "up", "offline"};
    return names[state];
}

static int compare_id_with_session(const void *id, const void *session)
{
    return memcmp(id, &(*(const tf_peer_row *const *)session)->id, sizeof(tf_node_id));
}

/* Of one key's sessions, the first works, has bridges and is the healthiest, in this order of importance. */
static int compare_sessions(const void *left, const void *right)
{
    const tf_peer_row *a = *(const tf_peer_row *const *)left;
    const tf_peer_row *b = *(const tf_peer_row *const *)right;
    int order = compare_id_with_session(&a->id, right);
    order = order != 0 ? order : (a->health.state == TF_HEALTH_DOWN) - (b->health.state == TF_HEALTH_DOWN);
    order = order != 0 ? order : b->report.is_known - a->report.is_known;
    order = order != 0 ? order : (int)b->health.state - (int)a->health.state;
    return order != 0 ? order : (b->since > a->since) - (b->since < a->since);
}

/* Returns the number of all sessions of enrolled keys. */
static size_t list_sessions(const tf_survey *survey, session_list *out)
{
    size_t all = 0;
    for (size_t i = 0; i < survey->row_count; i++) {
        if (survey->rows[i].is_enrolled) {
            out->rows[all++] = &survey->rows[i];
        }
    }
    qsort((void *)out->rows, all, sizeof(const tf_peer_row *), compare_sessions);
    for (size_t i = 0; i < all; i++) {
        if (out->count == 0 || compare_id_with_session(&out->rows[i]->id, (void *)&out->rows[out->count - 1]) != 0) {
            out->rows[out->count++] = out->rows[i];
        }
    }
    return all;
}

static tf_fleet_row make_row(const tf_sightings *sightings, const session_list *sessions, const tf_registry_peer *peer,
                             int64_t now_ms)
{
    tf_fleet_row row = {.id = peer->key, .state = TF_FLEET_OFFLINE, .seen_ms = peer->seen_ms};
    const tf_peer_row *const *found =
        (const tf_peer_row *const *)bsearch(&peer->key, (const void *)sessions->rows, sessions->count,
                                            sizeof(const tf_peer_row *), compare_id_with_session);
    memcpy(row.name, peer->name, sizeof(row.name));
    if (found == NULL) {
        row.report = tf_sightings_last_report(sightings, &peer->key, peer->seen_ms);
        return row;
    }
    row.session = *found;
    row.report = row.session->report;
    if (row.session->health.state == TF_HEALTH_DOWN) {
        row.state = TF_FLEET_DOWN;
        return row;
    }
    row.state = row.session->health.state == TF_HEALTH_UP ? TF_FLEET_UP : TF_FLEET_DEGRADED;
    row.state = row.report.is_stalled ? TF_FLEET_STALLED : row.state;
    row.seen_ms = now_ms;
    return row;
}

/* A key conflict is the worst problem. A peer that has left with a backlog comes before those that are up. */
static int rank(const tf_fleet_row *row)
{
    if (row->session != NULL && row->session->has_key_conflict) {
        return -1;
    }
    bool has_left_work = row->state == TF_FLEET_OFFLINE && (row->report.backlog > 0 || row->report.is_stalled);
    return has_left_work ? 2 * TF_FLEET_UP - 1 : 2 * (int)row->state;
}

static int compare_rows(const void *left, const void *right)
{
    const tf_fleet_row *a = left;
    const tf_fleet_row *b = right;
    return rank(a) != rank(b) ? rank(a) - rank(b) : strverscmp(a->name, b->name);
}

static uint64_t count_invitations(const tf_rows *rows, int64_t now_ms)
{
    tf_registry_invitation invitation;
    uint64_t count = 0;
    for (const tf_row *at = NULL; tf_registry_next_invitation(rows, now_ms, &at, &invitation);) {
        count++;
    }
    return count;
}

tf_err tf_monitor_fleet(const tf_monitor *monitor, const tf_survey *survey, tf_fleet_select *select, const void *ctx,
                        tf_fleet *out)
{
    const tf_sightings *sightings = tf_monitor_sightings(monitor);
    *out = (tf_fleet){0};
    if (sightings->registry == NULL) {
        return TF_OK;
    }
    const tf_rows *rows = tf_registry_node_rows(sightings->registry);
    session_list sessions = {.rows = (const tf_peer_row **)calloc(survey->row_count + 1, sizeof(const tf_peer_row *))};
    out->rows = calloc((select != NULL ? tf_registry_peer_count(rows) : 0) + 1, sizeof(tf_fleet_row));
    if (sessions.rows == NULL || out->rows == NULL) {
        free((void *)sessions.rows);
        return TF_ERR_NOMEM;
    }
    out->sessions = list_sessions(survey, &sessions);
    out->now_ms = tf_registry_node_now_ms(sightings->registry);
    out->problem = tf_registry_node_problem(sightings->registry);
    out->invitations = count_invitations(rows, out->now_ms);
    tf_registry_peer peer;
    for (const tf_row *at = NULL; tf_registry_next_peer(rows, &at, &peer);) {
        tf_registry_node_freshen(sightings->registry, &peer);
        tf_fleet_row row = make_row(sightings, &sessions, &peer, out->now_ms);
        out->enrolled++;
        out->states[row.state]++;
        out->backlog += row.report.backlog;
        if (select != NULL && select(ctx, &peer, row.state)) {
            out->rows[out->row_count++] = row;
        }
    }
    free((void *)sessions.rows);
    qsort(out->rows, out->row_count, sizeof(tf_fleet_row), compare_rows);
    return TF_OK;
}

void tf_fleet_clear(tf_fleet *fleet)
{
    free(fleet->rows);
}

void tf_fleet_move_to_top(tf_fleet *fleet, tf_slice name)
{
    for (size_t i = 0; name.len > 0 && i < fleet->row_count; i++) {
        if (tf_slice_eq(tf_slice_str(fleet->rows[i].name), name)) {
            tf_fleet_row row = fleet->rows[i];
            memmove(fleet->rows + 1, fleet->rows, i * sizeof(row));
            fleet->rows[0] = row;
            return;
        }
    }
}

bool tf_monitor_find_enrolled(const tf_monitor *monitor, const tf_node_id *id, tf_registry_peer *out)
{
    const tf_registry_node *registry = tf_monitor_sightings(monitor)->registry;
    if (registry == NULL || !tf_registry_find_peer(tf_registry_node_rows(registry), id, out)) {
        return false;
    }
    tf_registry_node_freshen(registry, out);
    return true;
}
