#include "node/monitor/sightings.h"

#include "node/fleet/registry_node.h"
#include "node/rpc/bridge_report.h"
#include "node/runtime/inspect.h"
#include "node/runtime/known_keys.h"
#include "node/sys/edge_mem.h"

#define NOTE_DELAY_MS 90000    /* a note can reach the store this much later */
#define BACKLOG_MAX UINT32_MAX /* so that no peer can make the sum overflow */

typedef struct departure {
    tf_node_id id;
    tf_peer_report report;
    int64_t at_ms;
    struct departure *next_removed;
} departure;

static uint64_t key_of(const tf_node_id *id)
{
    uint64_t key = 0;
    memcpy(&key, id, sizeof(key));
    return key;
}

static departure *find(const tf_sightings *s, const tf_node_id *id)
{
    uint64_t found = 0;
    return tf_map_get(&s->departures, key_of(id), &found) ? (departure *)(uintptr_t)found : NULL;
}

void tf_sightings_init(tf_sightings *s, const tf_node *node, struct tf_registry_node *registry)
{
    *s = (tf_sightings){.node = node, .registry = registry};
    tf_map_init(&s->departures, tf_node_inspect(node).mem, tf_rand_u64(tf_edge_rand()));
}

void tf_sightings_clear(tf_sightings *s)
{
    uint64_t key = 0;
    uint64_t value = 0;
    for (size_t at = 0; tf_map_next(&s->departures, &at, &key, &value);) {
        tf_free(s->departures.mem, (departure *)(uintptr_t)value, sizeof(departure));
    }
    tf_map_clear(&s->departures);
}

bool tf_sightings_is_enrolled(const tf_sightings *s, const tf_node_id *id)
{
    const tf_known_key *known = s->registry != NULL ? tf_node_find_key(s->node, id) : NULL;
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

void tf_sightings_saw(tf_sightings *s, const tf_connection_view *c)
{
    if (s->registry != NULL) {
        tf_registry_node_seen(s->registry, &c->peer_id, tf_slice_str(c->agreed->peer_software));
    }
}

/* Without memory, the backlog is shown as unknown. */
void tf_sightings_ended(tf_sightings *s, const tf_connection_view *c)
{
    tf_peer_report report = tf_peer_report_of(c);
    if (!report.is_known || !tf_sightings_is_enrolled(s, &c->peer_id)) {
        return;
    }
    departure *d = find(s, &c->peer_id);
    if (d == NULL) {
        d = tf_alloc(s->departures.mem, sizeof(*d));
        if (d == NULL || tf_map_put(&s->departures, key_of(&c->peer_id), (uintptr_t)d) != TF_OK) {
            tf_free(s->departures.mem, d, sizeof(*d));
            return;
        }
    }
    *d = (departure){.id = c->peer_id, .report = report, .at_ms = tf_registry_node_now_ms(s->registry)};
}

tf_peer_report tf_sightings_last_report(const tf_sightings *s, const tf_node_id *id, int64_t seen_ms)
{
    const departure *d = find(s, id);
    bool is_current = d != NULL && memcmp(&d->id, id, sizeof(*id)) == 0 && seen_ms <= d->at_ms + NOTE_DELAY_MS;
    return is_current ? d->report : (tf_peer_report){0};
}

void tf_sightings_prune(tf_sightings *s)
{
    uint64_t key = 0;
    uint64_t value = 0;
    departure *removed = NULL;
    for (size_t at = 0; tf_map_next(&s->departures, &at, &key, &value);) {
        departure *d = (departure *)(uintptr_t)value;
        if (!tf_sightings_is_enrolled(s, &d->id)) {
            d->next_removed = removed;
            removed = d;
        }
    }
    for (departure *d = removed; d != NULL; d = removed) {
        removed = d->next_removed;
        (void)tf_map_remove(&s->departures, key_of(&d->id));
        tf_free(s->departures.mem, d, sizeof(*d));
    }
}
