/* The metrics that name a vehicle. They are the same on every relay of a store. */
#include <inttypes.h>

#include "node/admin/metrics.h"

#define NAMED_MAX 1000u /* vehicles, so that a large fleet does not flood Prometheus with series */

typedef struct family {
    const char *name;
    const char *help;
    uint64_t (*value)(const tf_fleet *fleet, const tf_fleet_row *row); /* NULL: 1, with the state as a label */
} family;

static uint64_t silent_seconds(const tf_fleet *fleet, const tf_fleet_row *row)
{
    return tf_fleet_silence_ms(fleet, row) / 1000;
}

static uint64_t backlog(const tf_fleet *fleet, const tf_fleet_row *row)
{
    (void)fleet;
    return row->facts.report.backlog;
}

static uint64_t metered_bytes(const tf_fleet *fleet, const tf_fleet_row *row)
{
    (void)fleet;
    return row->totals.metered_bytes;
}

static const family families[] = {
    {"twofold_vehicle_state", "1, with the state of the vehicle as a label.", NULL},
    {"twofold_vehicle_last_seen_seconds", "Time since the last contact; 0 while it is connected.", silent_seconds},
    {"twofold_vehicle_backlog", "Messages that the vehicle last reported as unsent.", backlog},
    {"twofold_vehicle_metered_bytes", "IP bytes on its metered uplinks, since its name was enrolled.", metered_bytes},
};

static bool put_series(struct evbuffer *out, const family *f, const tf_fleet *fleet, const tf_fleet_row *row)
{
    char peer[2 * sizeof(row->name)];
    (void)tf_metrics_escape(row->name, peer);
    if (f->value == NULL) {
        return evbuffer_add_printf(out, "%s{peer=\"%s\",state=\"%s\"} 1\n", f->name, peer,
                                   tf_fleet_state_name(row->state)) > 0;
    }
    return evbuffer_add_printf(out, "%s{peer=\"%s\"} %" PRIu64 "\n", f->name, peer, f->value(fleet, row)) > 0;
}

bool tf_metrics_selects(const void *ctx, const tf_registry_peer *peer, const tf_fleet_row *row)
{
    (void)ctx, (void)peer;
    return row->is_vehicle;
}

bool tf_metrics_vehicles(struct evbuffer *out, tf_fleet *fleet)
{
    /* A relay that is cut off from its store would take the vehicles of the other relays for silent. */
    const size_t known = fleet->is_loaded && fleet->problem == NULL ? fleet->row_count : 0;
    const size_t count = known < NAMED_MAX ? known : NAMED_MAX;
    bool ok = true;
    tf_fleet_sort_for_alerts(fleet);
    for (const family *f = families; ok && f < families + sizeof(families) / sizeof(families[0]); f++) {
        ok = tf_metrics_head(out, f->name, f->help);
        for (size_t i = 0; ok && i < count; i++) {
            ok = put_series(out, f, fleet, &fleet->rows[i]);
        }
    }
    return ok;
}
