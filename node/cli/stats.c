#include "node/cli/stats.h"

#include <inttypes.h>

#include "node/runtime/roles.h"

#define CELL TF_ADDRESS_TEXT_MAX

/* -- the report ---------------------------------------------------------------------------------------------------- */

bool tf_late_quantile(const uint64_t late[TF_LATE_BUCKETS], unsigned per_mille, tf_time *bound)
{
    uint64_t all = 0;
    uint64_t below = 0;
    for (size_t i = 0; i < TF_LATE_BUCKETS; i++) {
        all += late[i];
    }
    for (size_t i = 0; i < TF_LATE_BUCKETS; i++) {
        below += late[i];
        if (below > 0 && below * 1000 >= all * per_mille) {
            *bound = i < TF_LATE_BUCKETS - 1 ? tf_late_bounds[i] : TF_NEVER;
            return true;
        }
    }
    return false;
}

/* "within 5 ms", "over 1 s" */
static json_t *bucket_name(tf_time bound)
{
    tf_time shown = bound == TF_NEVER ? tf_late_bounds[TF_LATE_BUCKETS - 2] : bound;
    tf_time unit = shown < TF_MS ? 1 : shown < TF_SECOND ? TF_MS : TF_SECOND;
    return json_sprintf("%s %" PRIu64 " %s", bound == TF_NEVER ? "over" : "within", shown / unit,
                        unit == 1       ? "us"
                        : unit == TF_MS ? "ms"
                                        : "s");
}

static tf_report_field quantile_field(const char *key, const uint64_t late[TF_LATE_BUCKETS], unsigned per_mille)
{
    tf_time bound = 0;
    bool has_copies = tf_late_quantile(late, per_mille, &bound);
    return tf_field_if(has_copies, tf_field_json(key, bucket_name(bound)));
}

static json_t *histogram(const uint64_t late[TF_LATE_BUCKETS])
{
    json_t *buckets = json_array();
    for (size_t i = 0; i < TF_LATE_BUCKETS; i++) {
        tf_time bound = i < TF_LATE_BUCKETS - 1 ? tf_late_bounds[i] : TF_NEVER;
        json_t *within = bound == TF_NEVER ? json_null() : json_integer((json_int_t)bound);
        tf_report_append(buckets, TF_OBJECT(tf_field_json("within_us", within), tf_field_uint("copies", late[i]),
                                            tf_field_json("_name", bucket_name(bound))));
    }
    return buckets;
}

/* The name of an interface may contain almost any byte. JSON has '?' for each that would need an escape. */
static tf_report_field ascii_field(const char *key, const char *value)
{
    char text[CELL] = "";
    for (size_t i = 0; i < CELL - 1 && value[i] != '\0'; i++) {
        bool is_plain = value[i] >= ' ' && value[i] <= '~' && value[i] != '"' && value[i] != '\\';
        text[i] = (char)(is_plain ? value[i] : '?');
    }
    return tf_field_str(key, text);
}

/* The kind of a route, followed by its relay, or by its interface if there are several. */
static tf_report_field name_field(const tf_peer_stats *stats, size_t id)
{
    char name[2 * CELL];
    const tf_peer_route *route = &stats->all_routes[id];
    const char *kind = tf_route_name(tf_route_kind(id));
    if (route->circuit) {
        (void)snprintf(name, sizeof(name), "%s via %s", kind, route->remote);
    } else if (!route->direct && stats->route_count > TF_ROUTE_COUNT && route->interface[0] != '\0') {
        (void)snprintf(name, sizeof(name), "%s on %s", kind, route->interface);
    } else {
        (void)snprintf(name, sizeof(name), "%s%s", kind, route->direct ? " direct" : "");
    }
    return tf_field_str("_name", name);
}

bool tf_stats_has_route(const tf_peer_stats *stats, size_t id)
{
    return id < stats->route_count && (!stats->all_routes[id].direct || stats->all_routes[id].stats.rtt_samples > 0);
}

json_t *tf_stats_route_label(const tf_peer_stats *stats, size_t id)
{
    bool several = stats->route_count > TF_ROUTE_COUNT;
    return TF_OBJECT(tf_field_str("route", tf_route_name(tf_route_kind(id))), name_field(stats, id),
                     tf_field_if(several, ascii_field("interface", stats->all_routes[id].interface)),
                     tf_field_if(several, tf_field_uint("id", id)));
}

json_t *tf_stats_route(const tf_peer_stats *stats, size_t id)
{
    const tf_peer_route *route = &stats->all_routes[id];
    const tf_route_stats *r = &route->stats;
    json_t *object = TF_OBJECT(
        tf_field_str("route", tf_route_name(tf_route_kind(id))), tf_field_bool("agreed", route->agreed),
        tf_field_bool("carries", route->carries), tf_field_str("verdict", tf_verdict_name(r->verdict)),
        tf_field_uint("verdict_age_us", stats->sessions > 0 ? stats->now - r->since : 0),
        ascii_field("local", route->local), ascii_field("remote", route->remote),
        ascii_field("interface", route->interface), tf_field_uint("id", id), tf_field_bool("slot", route->slot),
        tf_field_bool("metered", route->metered), tf_field_bool("circuit", route->circuit),
        tf_field_bool("direct", route->direct), tf_field_bool("fallback", route->fallback),
        tf_field_uint("generation", r->generation), tf_field_uint("rtt_us", r->srtt),
        tf_field_uint("rtt_latest_us", r->rtt_latest), tf_field_uint("rtt_min_us", r->rtt_min),
        tf_field_uint("rtt_var_us", r->rtt_var), tf_field_uint("rtt_samples", r->rtt_samples));
    if (tf_route_kind(id) == TF_ROUTE_DATAGRAM) {
        TF_REPORT_ADD(object, tf_field_uint("loss_ppm", r->loss_ppm), tf_field_uint("mtu", r->mtu),
                      tf_field_uint("mtu_falls", r->mtu_falls), tf_field_uint("cwnd", r->cwnd),
                      tf_field_uint("in_flight", r->in_flight),
                      tf_field_json("_loss", json_sprintf("%.2f %%", (double)r->loss_ppm / 1e4)));
    }
    TF_REPORT_ADD(object, tf_field_uint("sent", r->sent_segments), tf_field_uint("sent_bytes", r->sent_bytes),
                  tf_field_uint("sent_packets", r->sent_packets), tf_field_uint("there_first", r->told_first),
                  tf_field_uint("there_second", r->told_repeats), tf_field_uint("received", r->received_segments),
                  tf_field_uint("received_bytes", r->received_bytes), tf_field_uint("first", r->first),
                  tf_field_uint("second", r->repeats), tf_field_uint("only", r->only), tf_field_uint("shed", r->shed),
                  tf_field_uint("retired", r->retired), tf_field_uint("repaired", r->repaired),
                  tf_field_uint("lost", r->lost), tf_field_uint("downs", r->downs), tf_field_uint("probes", r->probes),
                  tf_field_json("late", histogram(r->late)));
    return TF_REPORT_ADD(object, name_field(stats, id), tf_field_bool("_no_session", !stats->connected),
                         tf_field_str("_remote", route->remote), tf_field_str("_interface", route->interface),
                         quantile_field("_lag_p50", r->late, 500), quantile_field("_lag_p99", r->late, 990));
}

static json_t *keys_of(const tf_peer_stats *stats)
{
    json_t *keys =
        TF_OBJECT(tf_field_uint("sealed", stats->packets_sealed), tf_field_uint("opened", stats->packets_opened),
                  tf_field_uint("forged", stats->packets_forged), tf_field_uint("replayed", stats->packets_replayed),
                  tf_field_uint("malformed", stats->packets_malformed));
    if (stats->has_keys) {
        TF_REPORT_ADD(keys, tf_field_bool("_in_use", true), tf_field_uint("age_us", stats->now - stats->keys_since),
                      tf_field_uint("phase", stats->phase),
                      tf_field_uint("phase_age_us", stats->now - stats->phase_since));
    }
    return keys;
}

json_t *tf_stats_add(json_t *report, const tf_peer_stats *stats)
{
    json_t *routes = json_array();
    json_t *all_routes = json_array();
    for (size_t id = 0; id < stats->route_count; id++) {
        json_t *route = tf_stats_route(stats, id);
        tf_report_append(all_routes, route);
        if (tf_stats_has_route(stats, id)) {
            tf_report_append(routes, json_incref(route));
        }
    }
    return TF_REPORT_ADD(report, tf_field_bool("connected", stats->connected),
                         tf_field_uint("sessions", stats->sessions), tf_field_uint("resumes", stats->resumes),
                         tf_field_uint("dials", stats->dials), tf_field_uint("handshakes", stats->handshakes),
                         tf_field_uint("moves", stats->moves), tf_field_uint("sends", stats->sends),
                         tf_field_uint("acks", stats->acks), tf_field_uint("duplicates", stats->duplicates),
                         tf_field_uint("refusals", stats->refusals), tf_field_uint("resends", stats->resends),
                         tf_field_uint("activities", stats->activities), tf_field_uint("gaps", stats->gaps),
                         tf_field_uint("repeats", stats->repeats), tf_field_uint("messages_sent", stats->messages_sent),
                         tf_field_uint("messages_received", stats->messages_received),
                         tf_field_uint("unacked_segments", stats->ring_segments),
                         tf_field_uint("unacked_bytes", stats->ring_bytes), tf_field_json("routes", routes),
                         tf_field_json("keys", keys_of(stats)), tf_field_json("_all_routes", all_routes),
                         tf_field_uint("_first_sends", stats->sends - stats->resends),
                         tf_field_bool("_has_sent", stats->sends + stats->refusals > 0),
                         tf_field_bool("_has_received", stats->activities + stats->gaps > 0));
}

/* Client commands have only the normal class and hold nothing. */
json_t *tf_stats_add_traffic(json_t *report, const tf_peer_stats *stats, const tf_traffic_stats *traffic)
{
    json_t *poor = json_array();
    for (size_t id = 0; id < stats->route_count; id += TF_ROUTE_COUNT) {
        if (traffic->poor[id] != NULL) {
            tf_report_append(poor,
                             TF_OBJECT(tf_field_str("reason", traffic->poor[id]),
                                       ascii_field("interface", stats->all_routes[id].interface),
                                       tf_field_uint("id", id), tf_field_json("_route", tf_stats_route(stats, id))));
        }
    }
    json_t *object = TF_OBJECT(tf_field_uint("rate_bytes_per_second", traffic->rate),
                               tf_field_uint("queue_delay_us", traffic->queue_delay),
                               tf_field_uint("waiting_bytes", traffic->waiting[TF_PRIORITY_NORMAL]),
                               tf_field_uint("metered_sent_bytes", traffic->metered_sent),
                               tf_field_uint("metered_received_bytes", traffic->metered_received),
                               tf_field_json("poor", poor), tf_field_bool("metered", traffic->metered),
                               tf_field_bool("compress", traffic->compress),
                               tf_field_uint("saved_sent_bytes", traffic->saved_sent),
                               tf_field_uint("saved_received_bytes", traffic->saved_received),
                               tf_field_bool("_was_metered", traffic->metered_sent + traffic->metered_received > 0));
    return TF_REPORT_ADD(report, tf_field_json("traffic", object));
}

void tf_stats_add_roles(json_t *report, const tf_peer *peer)
{
    const json_t *routes = json_object_get(report, "_all_routes");
    for (size_t id = 0; id < json_array_size(routes); id++) {
        const tf_route_role role = tf_peer_role(peer, id);
        TF_REPORT_ADD(json_array_get(routes, id), tf_field_str("role", role.role), ascii_field("reason", role.reason));
    }
}

/* -- text ---------------------------------------------------------------------------------------------------------- */

#define STATE "[_no_session?no session|agreed?{verdict} for {verdict_age_us:t}|not negotiated]"
#define ADDRESS "[circuit?via ][remote?{_remote}|-]"
#define INTERFACE "[interface?{_interface}|-][fallback? (fallback)|metered? (metered)]"
#define ROUND_TRIP "[rtt_us?{rtt_us:t}|-]"
#define PACKET_SIZE "[mtu?{mtu}|-]"

static const struct {
    const char *name;
    const char *layout;
} rows[] = {
    {"route", "{route}"},
    {"state", STATE},
    {"address", ADDRESS},
    {"interface", INTERFACE},
    {"has a slot", "[slot?yes|no]"},
    {"copies sent", "{sent}"},
    {"  arrived first", "{there_first}"},
    {"  arrived second", "{there_second}"},
    {"copies received", "{received}"},
    {"  first", "{first}"},
    {"  second", "{second}"},
    {"  only", "{only}"},
    {"second copy lag, p50", "{_lag_p50}"},
    {"second copy lag, p99", "{_lag_p99}"},
    {"shed", "{shed}"},
    {"retired", "{retired}"},
    {"repaired", "{repaired}"},
    {"lost", "{lost}"},
    {"recent loss", "{_loss}"},
    {"round trip", ROUND_TRIP},
    {"min round trip", "[rtt_min_us?{rtt_min_us:t}|-]"},
    {"packet size", PACKET_SIZE},
    {"times down", "{downs}"},
};

static void print_row(const char *name, const char *layout, const json_t *routes, FILE *out)
{
    (void)fprintf(out, "%-22s", name);
    for (size_t i = 0; i < json_array_size(routes); i++) {
        char text[CELL] = "?";
        FILE *cell = fmemopen(text, sizeof(text), "w");
        if (cell != NULL) {
            tf_report_render(cell, json_array_get(routes, i), layout);
            (void)fclose(cell);
        }
        (void)fprintf(out, " %24.*s", (int)CELL - 1, text);
    }
    (void)fputc('\n', out);
}

void tf_stats_print_route(const json_t *route, FILE *out)
{
    tf_report_render(out, route, STATE ", " ADDRESS ", round trip " ROUND_TRIP);
    if (json_object_get(route, "mtu") != NULL) {
        tf_report_render(out, route, ", loss {_loss}, packet size " PACKET_SIZE);
    }
    if (json_string_length(json_object_get(route, "interface")) > 0) {
        tf_report_render(out, route, ", interface " INTERFACE);
    }
}

void tf_stats_print_sessions(const json_t *report, FILE *out)
{
    tf_report_render(out, report,
                     "sessions: {sessions}, resumed {resumes} times; dials: {dials}, handshakes: {handshakes}\n");
    tf_report_render(out, json_object_get(report, "keys"),
                     "datagram keys: [_in_use?{age_us:t} old, phase {phase}|none]; packets: {sealed} sealed, "
                     "{opened} opened, {forged} forged, {replayed} replayed, {malformed} malformed\n");
}

static void print_traffic(const json_t *traffic, FILE *out)
{
    const json_t *poor = json_object_get(traffic, "poor");
    tf_report_render(out, traffic,
                     "estimated rate: [rate_bytes_per_second?{rate_bytes_per_second} bytes/s|-], "
                     "queue delay: {queue_delay_us:t}, waiting: {waiting_bytes} bytes\n[_was_metered?"
                     "metered uplinks: {metered_sent_bytes} bytes sent, {metered_received_bytes} received\n]"
                     "[compress?compression saved: {saved_sent_bytes} bytes sent, {saved_received_bytes} received\n]");
    for (size_t i = 0; i < json_array_size(poor); i++) {
        tf_report_render(out, json_object_get(json_array_get(poor, i), "_route"), "uplink " INTERFACE);
        tf_report_render(out, json_array_get(poor, i), " is poor: {reason}\n");
    }
}

void tf_stats_print(const json_t *report, FILE *out)
{
    const json_t *all_routes = json_object_get(report, "_all_routes");
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        print_row(rows[i].name, rows[i].layout, json_object_get(report, "routes"), out);
    }
    for (size_t i = 0; i < json_array_size(all_routes); i++) {
        const json_t *route = json_array_get(all_routes, i);
        tf_report_render(out, route, "[_lag_p50?second copies by {_name}:]");
        tf_report_render(out, json_object_get(route, "late"), "[copies? {_name}: {copies}]");
        tf_report_render(out, route, "[_lag_p50?\n]");
    }
    tf_report_render(out, report,
                     "[_has_sent?sends: {_first_sends}, acked: {acks} ({duplicates} duplicates), refused: {refusals}, "
                     "sent again: {resends}\n]"
                     "[_has_received?messages: {activities}, gaps: {gaps}, repeats (dropped): {repeats}\n]");
    tf_report_render(out, json_object_get(report, "routes"), "[role?backlog by {_name}: {role}, {reason}\n]");
    tf_stats_print_sessions(report, out);
    print_traffic(json_object_get(report, "traffic"), out);
}
