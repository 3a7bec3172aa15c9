#include "node/rpc/bridge_report.h"

#include "node/rpc/calls_map.h"
#include "node/rpc/service.h"

const char *tf_warning_name(tf_warning warning)
{
    static const char *const names[TF_WARNINGS] = {
        "reload_failed", "fallback",     "renamed",       "durable_key_changed", "metered_high",
        "metered_limit", "mqtt_dropped", "mqtt_stranded", "address_missing",     "channel_stranded"};
    return names[warning];
}

void tf_bridge_report_write(tf_writer *w, const tf_bridge_report *report)
{
    size_t len = 0;
    while (len < TF_BRIDGE_REASON_MAX && report->reason[len] != '\0') {
        len++;
    }
    const bool has_reason = report->stalled > 0 || len > 0;
    tf_mp_wr_map(w, 1u + (report->stalled > 0) + has_reason + (report->store != TF_REPORTED_NOTHING) +
                        (report->time_s != 0) + report->is_doubted + (report->warnings != 0));
    tf_calls_write_uint(w, LIT("backlog"), report->backlog);
    if (report->time_s != 0) {
        tf_calls_write_uint(w, LIT("time"), report->time_s);
    }
    if (report->is_doubted) {
        tf_calls_write_uint(w, LIT("trust"), TF_CLOCK_DOUBTED);
    }
    if (report->stalled > 0) {
        tf_calls_write_uint(w, LIT("stalled"), report->stalled);
    }
    if (has_reason) {
        tf_calls_write_str(w, LIT("reason"), tf_slice_of(report->reason, len));
    }
    if (report->store != TF_REPORTED_NOTHING) {
        tf_calls_write_uint(w, LIT("store"), report->store);
    }
    if (report->warnings != 0) {
        tf_calls_write_uint(w, LIT("warnings"), report->warnings);
    }
}

void tf_bridge_reason_set(char out[TF_BRIDGE_REASON_MAX + 1], tf_slice text)
{
    size_t len = 0;
    for (; len < text.len && len < TF_BRIDGE_REASON_MAX; len++) {
        out[len] = (char)(text.data[len] >= ' ' && text.data[len] <= '~' ? text.data[len] : '?');
    }
    out[len] = '\0';
}

tf_err tf_bridge_report_read(tf_slice in, tf_bridge_report *out)
{
    typedef struct report_map {
        uint64_t backlog;
        uint64_t time_s;
        uint64_t trust;
        uint64_t stalled;
        uint64_t store;
        uint64_t warnings;
        tf_slice reason;
    } report_map;
    static const tf_field fields[] = {{NAME("backlog"), UINT, false, offsetof(report_map, backlog)},
                                      {NAME("time"), UINT, true, offsetof(report_map, time_s)},
                                      {NAME("trust"), UINT, true, offsetof(report_map, trust)},
                                      {NAME("stalled"), UINT, true, offsetof(report_map, stalled)},
                                      {NAME("store"), UINT, true, offsetof(report_map, store)},
                                      {NAME("warnings"), UINT, true, offsetof(report_map, warnings)},
                                      {NAME("reason"), STR, true, offsetof(report_map, reason)}};
    report_map map = {0};
    tf_err err = tf_calls_read_map(in, FIELDS(fields), LENIENT, &map, NULL);
    if (err != TF_OK || map.backlog > INT64_MAX || map.stalled > UINT32_MAX) {
        return TF_ERR_PEER_SYNTAX;
    }
    *out = (tf_bridge_report){.backlog = map.backlog,
                              .stalled = map.stalled,
                              .time_s = map.time_s,
                              .is_doubted = map.trust == TF_CLOCK_DOUBTED,
                              .warnings = (unsigned)(map.warnings & TF_WARNINGS_KNOWN),
                              .store =
                                  map.store < TF_REPORTED_STORES ? (tf_reported_store)map.store : TF_REPORTED_DAMAGED};
    tf_bridge_reason_set(out->reason, map.reason);
    return TF_OK;
}

tf_err tf_bridge_report_serve(tf_conn *conn, const tf_router_event *event)
{
    uint8_t answer[TF_PEER_CLOCK_ANSWER_MAX];
    tf_writer w;
    const tf_reported_store store = conn->bridges.store;
    if (event->ref_count != 0 || tf_bridge_report_read(event->args, &conn->bridges) != TF_OK) {
        return tf_hub_refuse(conn, event->result, (tf_slice){NULL, 0}, TF_REFUSAL_BAD_REQUEST);
    }
    if (conn->bridges.store == TF_REPORTED_NOTHING) {
        conn->bridges.store = store;
    }
    if (conn->bridges.time_s != 0) {
        conn->clock.is_caller_doubted = conn->bridges.is_doubted;
    }
    conn->has_bridges = conn->has_new_report = true;
    tf_wr_init(&w, answer, sizeof(answer));
    tf_peer_clock_answer(&conn->clock, conn->rpc->clock, conn->bridges.time_s, &w);
    return tf_hub_answer(conn, event->result, tf_slice_of(answer, tf_wr_len(&w)), NULL, 0);
}

bool tf_conn_take_new_report(tf_conn *conn)
{
    const bool is_new = conn->has_new_report;
    conn->has_new_report = false;
    return is_new;
}

const tf_bridge_report *tf_conn_bridge_report(const tf_conn *conn)
{
    return conn->has_bridges ? &conn->bridges : NULL;
}
