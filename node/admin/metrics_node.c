/* The metrics without a peer label. */
#include <inttypes.h>
#include <openssl/crypto.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "node/admin/metrics.h"
#include "node/monitor/channels.h"
#include "node/monitor/summary.h"
#include "proto/version.h"

#define PUT_ALL(out, table) put_all(out, table, sizeof(table) / sizeof((table)[0]))

typedef struct series {
    const char *name; /* with its labels */
    const char *help; /* NULL: the family of the row above */
    uint64_t value;
} series;

static bool put_all(struct evbuffer *out, const series *rows, size_t count)
{
    bool ok = true;
    for (size_t i = 0; ok && i < count; i++) {
        ok = (rows[i].help == NULL || tf_metrics_head(out, rows[i].name, rows[i].help)) &&
             evbuffer_add_printf(out, "%s %" PRIu64 "\n", rows[i].name, rows[i].value) > 0;
    }
    return ok;
}

static bool put_relay(struct evbuffer *out, const tf_admin_view *view, const tf_summary *s)
{
    char build[256];
    (void)snprintf(build, sizeof(build), "twofold_build_info{version=\"" TF_VERSION "\",tls=\"%s\",store=\"%s\"}",
                   OpenSSL_version(OPENSSL_VERSION_STRING), s->store_kind);
    const series rows[] = {
        {build, "Versions of twofold and OpenSSL, and the kind of store.", 1},
        {"twofold_start_time_seconds", "When the relay started.", (uint64_t)view->started_ms / 1000},
        {"twofold_ready", "Whether /readyz succeeds.", s->ready},
        {"twofold_config_last_reload_successful", "Whether the last reload succeeded.",
         !view->host->reloads.last_failed},
        {"twofold_config_last_reload_success_timestamp_seconds", "When the configuration was loaded.",
         (uint64_t)view->loaded_ms / 1000},
        {"twofold_config_needs_restart", "Whether a changed setting waits for a restart.",
         view->host->reloads.needs_restart},
        {"twofold_config_reloads_total{result=\"success\"}", "Reloads.", view->host->reloads.succeeded},
        {"twofold_config_reloads_total{result=\"failure\"}", NULL, view->host->reloads.failed},
        {"twofold_log_messages_total{level=\"error\"}", "Events logged.", view->host->events->by_level[TF_LOG_ERROR]},
        {"twofold_log_messages_total{level=\"warn\"}", NULL, view->host->events->by_level[TF_LOG_WARN]},
        {"twofold_log_messages_total{level=\"info\"}", NULL, view->host->events->by_level[TF_LOG_INFO]},
    };
    return PUT_ALL(out, rows);
}

static bool put_network(struct evbuffer *out, const tf_survey *survey, const tf_summary *s)
{
    const series rows[] = {
        {"twofold_peers{state=\"up\"}", "Sessions, and configured peers without one.", survey->states[TF_HEALTH_UP]},
        {"twofold_peers{state=\"degraded\"}", NULL, survey->states[TF_HEALTH_DEGRADED]},
        {"twofold_peers{state=\"down\"}", NULL, survey->states[TF_HEALTH_DOWN]},
        {"twofold_peers{state=\"offline\"}", NULL, survey->states[TF_HEALTH_OFFLINE]},
        {"twofold_connections", "Current sessions.", s->node.sessions_now},
        {"twofold_accept_paused", "Whether the limit on handshakes is reached.", s->accept_paused},
        {"twofold_handshake_failures_total{reason=\"unauthorized\"}", "Failed handshakes.", s->node.handshakes_refused},
        {"twofold_handshake_failures_total{reason=\"invalid\"}", NULL, s->node.handshakes_failed},
        {"twofold_datagram_received_total", "UDP packets received.", s->node.packets_received},
        {"twofold_datagram_auth_failures_total", "Packets that failed authentication.", s->node.packets_forged},
        {"twofold_datagram_replays_rejected_total", "Packets that had arrived before.", s->node.packets_replayed},
        {"twofold_filter_answers_total{answer=\"new\"}", "Segments by the answer of the Bloom filter.",
         s->filter.surely_new},
        {"twofold_filter_answers_total{answer=\"maybe\"}", NULL, s->filter.maybe},
        {"twofold_filter_answers_total{answer=\"unsure\"}", NULL, s->filter.unsure},
        {"twofold_filter_false_positives_total", "Answers of maybe for new segments.", s->filter.maybe_new},
        {"twofold_filter_duplicates_total", "Second copies of segments that were discarded.", s->filter.repeats},
        {"twofold_forward_datagrams_dropped_total", "Forwarded UDP datagrams that overflowed or expired in a queue.",
         survey->datagrams_dropped},
        {"twofold_members", "Nodes that have joined this relay.", s->circuits.members},
        {"twofold_circuits", "Open circuits through this relay.", s->circuits.circuits},
        {"twofold_circuit_requests_total{result=\"opened\"}", "Requests for circuits.", s->circuits.spliced},
        {"twofold_circuit_requests_total{result=\"refused\"}", NULL, s->circuits.refused},
        {"twofold_circuit_bytes_total", "Bytes carried by circuits.", s->circuits.bytes},
    };
    return PUT_ALL(out, rows);
}

static bool put_messages(struct evbuffer *out, const tf_node *node, const tf_summary *s)
{
    const series rows[] = {
        {"twofold_sends_total{result=\"accepted\"}", "Sends. Refusals include other requests.", s->hub.accepted},
        {"twofold_sends_total{result=\"duplicate\"}", NULL, s->hub.duplicates},
        {"twofold_sends_total{result=\"refused\"}", NULL, s->refused},
        {"twofold_sends_in_flight", "Sends that wait for their commit.", s->hub.committing},
        {"twofold_deliveries_total", "Messages passed to subscribers.", s->hub.delivered},
        {"twofold_channels", "Stored channels.", s->store.channels},
        {"twofold_subscribers", "Current subscriptions.", s->hub.subscriptions},
        {"twofold_subscriber_lag_messages_max", "Messages not yet sent to the slowest subscriber.",
         s->hub.lagging > 0 ? tf_monitor_highest_lag(node) : 0},
        {"twofold_refs", "Objects and promises that the relay tracks.", s->hub.refs.records},
        {"twofold_store_writable", "Whether the store accepts messages.", s->store.state == TF_STORE_WRITABLE},
        {"twofold_store_short_of_room", "Whether large channels give way for lack of space.", s->shortage[0] != '\0'},
        {"twofold_store_bytes", "Size of the store; on disk, of its commit log.", s->store.bytes},
        {"twofold_store_messages", "Retained messages.", s->store.messages},
        {"twofold_store_commits_total", "Committed batches.", s->store.groups},
        {"twofold_store_write_errors_total", "Failed writes and syncs.", s->store.commits_failed},
        {"twofold_store_damaged_ranges", "Ranges of messages known to be unreadable.", s->damaged_ranges},
        {"twofold_store_unchecked_channels", "Channels not yet searched for missing messages.", s->unchecked_channels},
    };
    const series space = {"twofold_store_free_bytes", "Space left for the store.", s->free_bytes};
    const bool is_unknown = s->is_shared && s->max_size == 0;
    bool ok = PUT_ALL(out, rows) && (is_unknown || put_all(out, &space, 1)) &&
              tf_metrics_head(out, "twofold_send_refusals_total", "Refused sends and other requests.");
    for (int code = TF_REFUSAL_NONE + 1; ok && code < TF_REFUSAL_COUNT; code++) {
        ok = evbuffer_add_printf(out, "twofold_send_refusals_total{code=\"%s\"} %" PRIu64 "\n",
                                 tf_refusal_name((tf_refusal)code), s->hub.refused[code]) > 0;
    }
    return ok;
}

static bool put_mirrors(struct evbuffer *out, const tf_node *node)
{
    series rows[] = {
        {"twofold_mirror_homes{state=\"up\"}", "Relays whose channels are mirrored here.", 0},
        {"twofold_mirror_homes{state=\"stalled\"}", NULL, 0},
        {"twofold_mirror_homes{state=\"down\"}", NULL, 0},
        {"twofold_mirror_lag_messages", "Messages known to be at a home and not yet copied.", 0},
        {"twofold_mirror_held_channels", "Mirrors that forward no sends until an unmetered uplink works.", 0},
    };
    tf_home_row home;
    for (void *position = NULL; tf_monitor_next_home(node, &position, &home);) {
        rows[home.state].value++;
        rows[TF_HOME_DOWN + 1].value += home.lag;
        rows[TF_HOME_DOWN + 2].value += home.held;
    }
    return PUT_ALL(out, rows);
}

/* The same on every relay of a store. Alerts compare them with their earlier values, so they have
 * no sample while the relay cannot know them. */
static bool put_whole_fleet(struct evbuffer *out, const tf_fleet *fleet)
{
    const series rows[] = {
        {"twofold_fleet_all_peers{state=\"up\"}", "Enrolled peers, by their state on any relay.",
         fleet->states[TF_FLEET_UP]},
        {"twofold_fleet_all_peers{state=\"degraded\"}", NULL, fleet->states[TF_FLEET_DEGRADED]},
        {"twofold_fleet_all_peers{state=\"stalled\"}", NULL, fleet->states[TF_FLEET_STALLED]},
        {"twofold_fleet_all_peers{state=\"down\"}", NULL, fleet->states[TF_FLEET_DOWN]},
        {"twofold_fleet_all_peers{state=\"offline\"}", NULL, fleet->states[TF_FLEET_OFFLINE]},
        {"twofold_fleet_all_backlog_messages", "Messages that enrolled peers last reported as unsent, to any relay.",
         fleet->backlog},
        {"twofold_fleet_connected_peers", "Enrolled peers with a working session on any relay.", fleet->connected},
        {"twofold_fleet_missing_peers", "Enrolled peers that left without closing their session.", fleet->missing},
        {"twofold_fleet_full_peers", "Enrolled peers that last reported a full store.",
         fleet->stores[TF_REPORTED_FULL]},
        {"twofold_fleet_damaged_peers", "Enrolled peers that last reported a damaged or read-only store.",
         fleet->stores[TF_REPORTED_DAMAGED]},
        {"twofold_fleet_wrong_clock_peers", "Enrolled peers whose clock is off by over a minute.", fleet->wrong_clocks},
        {"twofold_fleet_refused_peers", "Keys that could not enroll or return in the last day.", fleet->refusal_count},
        {"twofold_fleet_key_conflicts", "Enrolled keys that two nodes use.", fleet->key_conflicts},
        {"twofold_fleet_waiting_messages", "Messages that enrolled peers have yet to pull.", fleet->waiting},
        {"twofold_fleet_lost_messages", "Messages that peers deleted before they could push them.", fleet->lost},
        {"twofold_fleet_missed_messages", "Messages that expired or were deleted before a pull.", fleet->missed},
        {"twofold_fleet_absent_peers", "Enrolled peers with a bridge that were not seen for 14 days.", fleet->absent},
        {"twofold_fleet_warning_peers{warning=\"reload_failed\"}", "Enrolled peers, by the warnings that they report.",
         fleet->warnings[TF_WARNING_RELOAD_FAILED]},
        {"twofold_fleet_warning_peers{warning=\"fallback\"}", NULL, fleet->warnings[TF_WARNING_FALLBACK]},
        {"twofold_fleet_warning_peers{warning=\"renamed\"}", NULL, fleet->warnings[TF_WARNING_RENAMED]},
        {"twofold_fleet_warning_peers{warning=\"durable_key_changed\"}", NULL,
         fleet->warnings[TF_WARNING_DURABLE_KEY_CHANGED]},
        {"twofold_fleet_warning_peers{warning=\"metered_high\"}", NULL, fleet->warnings[TF_WARNING_METERED_HIGH]},
        {"twofold_fleet_warning_peers{warning=\"metered_limit\"}", NULL, fleet->warnings[TF_WARNING_METERED_LIMIT]},
        {"twofold_fleet_warning_peers{warning=\"mqtt_dropped\"}", NULL, fleet->warnings[TF_WARNING_MQTT_DROPPED]},
        {"twofold_fleet_warning_peers{warning=\"mqtt_stranded\"}", NULL, fleet->warnings[TF_WARNING_MQTT_STRANDED]},
        {"twofold_fleet_warning_peers{warning=\"address_missing\"}", NULL, fleet->warnings[TF_WARNING_ADDRESS_MISSING]},
        {"twofold_fleet_warning_peers{warning=\"channel_stranded\"}", NULL,
         fleet->warnings[TF_WARNING_CHANNEL_STRANDED]},
    };
    const bool is_known =
        fleet->is_loaded && fleet->problem == NULL && fleet->enrolled + fleet->invitations + fleet->refusal_count > 0;
    bool ok = true;
    for (size_t i = 0; ok && i < sizeof(rows) / sizeof(rows[0]); i++) {
        ok = is_known ? put_all(out, &rows[i], 1)
                      : rows[i].help == NULL || tf_metrics_head(out, rows[i].name, rows[i].help);
    }
    return ok;
}

static bool put_fleet(struct evbuffer *out, const tf_fleet *fleet)
{
    const series rows[] = {
        {"twofold_fleet_peers{state=\"up\"}", "Enrolled peers, by their state on this relay.",
         fleet->states_here[TF_FLEET_UP]},
        {"twofold_fleet_peers{state=\"degraded\"}", NULL, fleet->states_here[TF_FLEET_DEGRADED]},
        {"twofold_fleet_peers{state=\"stalled\"}", NULL, fleet->states_here[TF_FLEET_STALLED]},
        {"twofold_fleet_peers{state=\"down\"}", NULL, fleet->states_here[TF_FLEET_DOWN]},
        {"twofold_fleet_peers{state=\"offline\"}", NULL, fleet->states_here[TF_FLEET_OFFLINE]},
        {"twofold_fleet_backlog_messages", "Messages that enrolled peers last reported as unsent.",
         fleet->backlog_here},
        {"twofold_fleet_invitations", "Open invitations.", fleet->invitations},
        {"twofold_fleet_registry_ok", "Whether the list of enrolled peers is up to date.", fleet->problem == NULL},
    };
    return PUT_ALL(out, rows) && put_whole_fleet(out, fleet);
}

static bool put_channels(struct evbuffer *out, const tf_admin_view *view, bool sizes)
{
    const char *name = sizes ? "twofold_channel_bytes" : "twofold_channel_last_sequence";
    const tf_config_list *list = &view->host->config->admin.channels;
    bool ok = tf_metrics_head(out, name, sizes ? "Size of the retained messages." : "Number of the newest message.");
    for (size_t i = 0; ok && i < list->count; i++) {
        tf_channel_row row;
        ok = !tf_monitor_find_channel(view->node, list->items[i], &row) ||
             evbuffer_add_printf(out, "%s{channel=\"%s\"} %" PRIu64 "\n", name, list->items[i],
                                 sizes ? row.bytes : row.head) > 0;
    }
    return ok;
}

static uint64_t resident_bytes(void)
{
    char line[128];
    FILE *file = fopen("/proc/self/statm", "re");
    if (file == NULL) {
        return 0;
    }
    const char *second = fgets(line, sizeof(line), file) != NULL ? strchr(line, ' ') : NULL;
    (void)fclose(file);
    return second != NULL ? strtoull(second, NULL, 10) * (uint64_t)sysconf(_SC_PAGESIZE) : 0;
}

/* Values that the system does not supply are left out. The size of /proc/self/fd needs Linux 6.2. */
static bool put_process(struct evbuffer *out)
{
    struct timespec cpu = {0};
    struct rlimit limit;
    struct stat fds;
    const series rows[] = {
        {"process_resident_memory_bytes", "Resident memory.", resident_bytes()},
        {"process_open_fds", "Open file descriptors.", stat("/proc/self/fd", &fds) == 0 ? (uint64_t)fds.st_size : 0},
        {"process_max_fds", "Limit on file descriptors.", getrlimit(RLIMIT_NOFILE, &limit) == 0 ? limit.rlim_cur : 0},
    };
    (void)clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &cpu);
    bool ok = tf_metrics_head(out, "process_cpu_seconds_total", "User and system CPU time.") &&
              evbuffer_add_printf(out, "process_cpu_seconds_total %.6f\n",
                                  (double)cpu.tv_sec + (double)cpu.tv_nsec / 1e9) > 0;
    for (size_t i = 0; ok && i < sizeof(rows) / sizeof(rows[0]); i++) {
        ok = rows[i].value == 0 || put_all(out, &rows[i], 1);
    }
    return ok;
}

bool tf_metrics_node(struct evbuffer *out, const tf_admin_view *view, const tf_survey *survey, const tf_fleet *fleet)
{
    tf_summary summary;
    tf_admin_summarize(view, &summary);
    return put_relay(out, view, &summary) && put_network(out, survey, &summary) &&
           put_messages(out, view->node, &summary) && put_mirrors(out, view->node) && put_fleet(out, fleet) &&
           put_channels(out, view, false) && put_channels(out, view, true) && put_process(out) &&
           tf_fronts_metrics(view->host, out);
}
