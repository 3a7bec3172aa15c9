/* GET /metrics. The series of peers are written from one survey, a peer per step. */
#include "node/admin/metrics.h"

#include <inttypes.h>
#include <stdlib.h>

#define AT(field) offsetof(tf_account, field)

typedef enum presence { ALWAYS, IF_CONNECTED_ONCE, IF_CONNECTED, IF_ROUTE_IS_USED, IF_MEASURED } presence;

/* Indexed by tf_route and tf_priority. NULL ends a list. */
static const char *const unlabelled[] = {"", NULL};
static const char *const by_route[] = {
    [TF_ROUTE_STREAM] = ",route=\"stream\"", [TF_ROUTE_DATAGRAM] = ",route=\"datagram\"", [TF_ROUTE_COUNT] = NULL};
static const char *const by_priority[] = {[TF_PRIORITY_NORMAL] = ",priority=\"normal\"",
                                          [TF_PRIORITY_HIGH] = ",priority=\"high\"",
                                          [TF_PRIORITY_LOW] = ",priority=\"low\"",
                                          [TF_PRIORITY_COUNT] = NULL};

typedef struct family {
    const char *name;
    const char *help;
    size_t offset; /* of a uint64_t in tf_account */
    size_t stride; /* from one label to the next */
    const char *const *labels;
    presence presence;
    bool is_time;
} family;

#define ONE(field) AT(field), 0, unlabelled
#define EACH(field, labels) AT(field), sizeof(uint64_t), labels
#define ROUTE_COUNTER(field, name, help)                                                                               \
    {"twofold_route_" name "_total",                                                                                   \
     help,                                                                                                             \
     AT(routes[0].field),                                                                                              \
     sizeof(tf_route_totals),                                                                                          \
     by_route,                                                                                                         \
     IF_CONNECTED_ONCE,                                                                                                \
     false},

static const family families[] = {
    {"twofold_peer_up", "Whether a session of the peer has a working route.", ONE(now.up), ALWAYS, false},
    {"twofold_peer_degraded", "Whether a session of the peer has lost its redundancy.", ONE(now.degraded), ALWAYS,
     false},
    {"twofold_peer_down", "Whether the peer is unreachable although it should be connected.", ONE(now.down), ALWAYS,
     false},
    {"twofold_peer_key_conflict", "Present if two nodes used the peer's key within the last hour.",
     ONE(now.key_conflict), IF_MEASURED, false},
    {"twofold_peer_paths_down", "Failed paths of the sessions that still work.", ONE(now.paths_down), IF_CONNECTED_ONCE,
     false},
    {"twofold_peer_route_up", "Whether a route of this kind works.", EACH(now.route_up, by_route), IF_ROUTE_IS_USED,
     false},
    {"twofold_peer_single_leg_seconds_total", "Time that sessions were degraded.", ONE(degraded_time),
     IF_CONNECTED_ONCE, true},
    {"twofold_peer_sessions_total", "Sessions started.", ONE(sessions), ALWAYS, false},
    {"twofold_peer_rate_bytes_per_second", "Estimated rate at which the peer can be sent data.", ONE(now.rate),
     IF_MEASURED, false},
    {"twofold_peer_queue_delay_seconds", "Delay that the relay's own data adds to the round trip.",
     ONE(now.queue_delay), IF_CONNECTED, true},
    {"twofold_peer_waiting_bytes", "Data that waits for its turn on the link.", EACH(now.waiting, by_priority),
     IF_CONNECTED, false},
    {"twofold_peer_held_bytes", "Data that waits for an unmetered uplink.", ONE(now.held), IF_CONNECTED, false},
    {"twofold_peer_poor_uplinks", "Present if uplinks work but need a substitute.", ONE(now.poor_uplinks), IF_MEASURED,
     false},
    {"twofold_peer_metered_sent_bytes_total", "Payload bytes sent on metered uplinks.", ONE(metered_sent),
     IF_CONNECTED_ONCE, false},
    {"twofold_peer_metered_received_bytes_total", "Payload bytes received on metered uplinks.", ONE(metered_received),
     IF_CONNECTED_ONCE, false},
    {"twofold_route_rtt_seconds", "Smoothed round-trip time.", EACH(now.rtt, by_route), IF_MEASURED, true},
    {"twofold_route_rtt_min_seconds", "Minimum round-trip time.", EACH(now.rtt_min, by_route), IF_MEASURED, true},
    {"twofold_datagram_path_mtu_bytes", "Largest UDP payload in use.", ONE(now.mtu), IF_MEASURED, false},
    {"twofold_datagram_lost_total", "Sent packets that were declared lost.", ONE(routes[TF_ROUTE_DATAGRAM].lost),
     IF_CONNECTED_ONCE, false},
    TF_ROUTE_COUNTERS(ROUTE_COUNTER)};

typedef struct scrape {
    tf_survey survey;
    tf_fleet fleet;
    bool is_surveyed;
    const tf_admin_view *view;
    size_t position; /* counts the accounts of each family in turn */
} scrape;

static bool is_present(const family *f, const tf_account *account, size_t kind, uint64_t value)
{
    switch (f->presence) {
    case ALWAYS:
        return true;
    case IF_CONNECTED_ONCE:
        return account->sessions > 0 || account->now.sessions > 0;
    case IF_CONNECTED:
        return account->now.sessions > 0;
    case IF_ROUTE_IS_USED:
        return (account->now.routes & 1u << kind) != 0;
    case IF_MEASURED:
        return value != 0;
    }
    TF_UNREACHABLE();
}

static bool put_series(struct evbuffer *out, const family *f, const tf_account *account, size_t kind)
{
    char label[2 * sizeof(account->label)];
    char fraction[8] = "";
    uint64_t value = 0;
    memcpy(&value, (const char *)account + f->offset + kind * f->stride, sizeof(value));
    if (!is_present(f, account, kind, value)) {
        return true;
    }
    if (f->is_time) {
        (void)snprintf(fraction, sizeof(fraction), ".%06u", (unsigned)(value % TF_SECOND));
        value /= TF_SECOND;
    }
    return evbuffer_add_printf(out, "%s{peer=\"%s\"%s} %" PRIu64 "%s\n", f->name,
                               tf_metrics_escape(account->label, label), f->labels[kind], value, fraction) > 0;
}

static tf_err finish(scrape *s, struct evbuffer *out)
{
    tf_err err = tf_monitor_fleet(s->view->monitor, &s->survey, tf_metrics_selects, NULL, &s->fleet);
    if (err != TF_OK) {
        return err;
    }
    const bool ok = tf_metrics_vehicles(out, &s->fleet) && tf_metrics_node(out, s->view, &s->survey, &s->fleet);
    return ok ? TF_OK : TF_ERR_NOMEM;
}

static tf_err step(void *state, struct evbuffer *out)
{
    scrape *s = state;
    if (!s->is_surveyed) {
        tf_err err = tf_monitor_survey(s->view->monitor, &s->survey);
        if (err != TF_OK) {
            return err;
        }
        s->is_surveyed = true;
    }
    size_t count = s->survey.account_count;
    for (size_t before = evbuffer_get_length(out); evbuffer_get_length(out) == before; s->position++) {
        if (s->position / count == sizeof(families) / sizeof(families[0])) {
            return finish(s, out);
        }
        const family *f = &families[s->position / count];
        const tf_account *account = &s->survey.accounts[s->position % count];
        bool ok = s->position % count != 0 || tf_metrics_head(out, f->name, f->help);
        for (size_t kind = 0; ok && f->labels[kind] != NULL; kind++) {
            ok = put_series(out, f, account, kind);
        }
        if (!ok) {
            return TF_ERR_NOMEM;
        }
    }
    return TF_ERR_AGAIN;
}

static void scrape_free(void *state)
{
    scrape *s = state;
    tf_survey_clear(&s->survey);
    tf_fleet_clear(&s->fleet);
    free(s);
}

tf_http_body tf_admin_metrics(const tf_admin_view *view)
{
    scrape *s = calloc(1, sizeof(*s));
    if (s == NULL) {
        return (tf_http_body){0};
    }
    s->view = view;
    return (tf_http_body){step, scrape_free, s};
}
