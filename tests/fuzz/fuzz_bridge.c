/* A bridge's rules, client ids and reports. Each parser gets the whole input. */
#include "node/base/bridge_id.h"
#include "node/base/name.h"
#include "node/base/pattern.h"
#include "node/bridge/rule.h"
#include "node/hub/clock_history.h"
#include "node/rpc/bridge_report.h"
#include "node/rpc/peer_clock.h"
#include "node/rpc/ready.h"
#include "tests/fuzz/fuzz.h"

/* An accepted rule maps a channel that matches its source to one that matches its target. */
static void run_rule(tf_slice in)
{
    char why[TF_WHY_MAX];
    char target[TF_CHANNEL_NAME_MAX + 1];
    tf_bridge_rule rule = {.direction = TF_BRIDGE_PUSH};
    if (tf_bridge_rule_parse(&rule, in, why) != TF_OK ||
        tf_bridge_rule_expand(&rule, "vehicle-0123456789", why) != TF_OK) {
        return;
    }
    TF_ASSERT(tf_pattern_is_valid(tf_slice_str(rule.source)) && tf_pattern_is_valid(tf_slice_str(rule.target)));
    tf_bridge_rule back = {.direction = TF_BRIDGE_PULL};
    memcpy(back.target, rule.source, sizeof(back.target));
    if (tf_bridge_rule_is_pattern(&rule)) {
        *strchr(back.target, '*') = 'x';
    }
    (void)tf_bridge_rule_map(&rule, tf_slice_str(back.target), target);
    TF_ASSERT(tf_channel_name_is_valid(tf_slice_str(target)));
    TF_ASSERT(tf_pattern_matches(tf_slice_str(rule.target), tf_slice_str(target)));
    TF_ASSERT(tf_bridge_rules_check(&rule, &back, why) == TF_ERR_USAGE);
}

static void run_id(tf_slice in)
{
    uint8_t room[TF_CLIENT_ID_MAX];
    tf_bridge_source source = tf_bridge_id_read(in);
    TF_ASSERT(source.seq == 0 || tf_client_id_is_valid(in));
    tf_bridge_source again = tf_bridge_id_read(tf_bridge_id_make(source, &in, 1, room));
    TF_ASSERT(again.seq == source.seq && again.time_ms == source.time_ms);
}

static void run_report(tf_slice in)
{
    uint8_t bytes[512];
    tf_writer w;
    tf_bridge_report report;
    tf_bridge_report again;
    if (tf_bridge_report_read(in, &report) != TF_OK) {
        return;
    }
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_bridge_report_write(&w, &report);
    TF_ASSERT(tf_wr_ok(&w) && tf_bridge_report_read(tf_slice_of(bytes, tf_wr_len(&w)), &again) == TF_OK);
    TF_ASSERT(again.backlog == report.backlog && again.stalled == report.stalled && again.store == report.store);
    TF_ASSERT(again.time_s == report.time_s);
    TF_ASSERT(report.stalled == 0 || strcmp(again.reason, report.reason) == 0);
}

/* No time that a peer states overflows, or turns an expiry into none. */
static void run_clock(tf_slice in)
{
    const tf_own_clock own = {.wall_ms = 1700000000000, .stepped_ms = -5000, .since_ms = 1600000000000};
    const int64_t expiries[] = {1, own.wall_ms, INT64_MAX};
    uint8_t answer[TF_PEER_CLOCK_ANSWER_MAX];
    tf_peer_clock caller = {0};
    tf_bridge_report report;
    tf_writer w;
    TF_ASSERT(tf_activity_read_clock(in) >= 0);
    tf_peer_clock_reported(&caller, own);
    TF_ASSERT(tf_peer_clock_take_answer(&caller, own, in) == TF_OK || !caller.is_known);
    for (size_t i = 0; i < sizeof(expiries) / sizeof(expiries[0]); i++) {
        TF_ASSERT(tf_peer_clock_export(&caller, own, expiries[i]) > 0);
        TF_ASSERT(tf_peer_clock_import(&caller, own, expiries[i]) > 0);
    }
    if (tf_bridge_report_read(in, &report) == TF_OK) {
        tf_wr_init(&w, answer, sizeof(answer));
        tf_peer_clock_answer(&(tf_peer_clock){0}, own, report.time_s, &w);
        TF_ASSERT(tf_wr_ok(&w) && tf_peer_clock_take_answer(&caller, own, tf_slice_of(answer, tf_wr_len(&w))) == TF_OK);
    }
}

static void run_clock_history(tf_slice in)
{
    uint8_t padded[TF_CLOCK_HISTORY_BYTES] = {0};
    tf_clock_history history;
    tf_reader r;
    if (in.len > 0) {
        memcpy(padded, in.data, in.len < sizeof(padded) ? in.len : sizeof(padded));
    }
    tf_rd_init(&r, tf_slice_of(padded, sizeof(padded)));
    tf_clock_history_read(&history, &r, 1);
    tf_clock_history_add(&history, 100000, 5000, TF_PERIOD_BOOT);
    tf_clock_history_set_peer(&history, 1, (tf_stated_clock){.ahead_ms = 90000, .since_ms = 1});
    (void)tf_clock_history_awaits_time(&history);
    (void)tf_clock_history_strict_time_off(&history, tf_clock_history_find(&history, 1, 1), 0);
    const tf_clock_moment then = tf_clock_history_find(&history, 50000, 100000);
    TF_ASSERT(then.period < history.count && tf_clock_history_time_off(&history, then, 0) < INT64_MAX);
    TF_ASSERT(tf_clock_history_lowest(&history, 0) <= 105000);
}

static void run_ready(tf_slice in)
{
    uint8_t bytes[512];
    tf_writer w;
    tf_args_ready args;
    tf_args_ready again;
    bool has_waited = false;
    tf_err err = tf_result_ready_read(in, &has_waited);
    TF_ASSERT(err == TF_OK || err == TF_ERR_PEER_SYNTAX);
    if (tf_args_ready_read(in, &args) != TF_OK) {
        return;
    }
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_args_ready_write(&w, &args);
    TF_ASSERT(tf_wr_ok(&w) && tf_args_ready_read(tf_slice_of(bytes, tf_wr_len(&w)), &again) == TF_OK);
    TF_ASSERT(tf_slice_eq(again.channel, args.channel) && again.method == args.method && again.code == args.code);
    TF_ASSERT(again.size == args.size && again.seq == args.seq);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    run_rule(tf_slice_of(data, size));
    run_id(tf_slice_of(data, size));
    run_report(tf_slice_of(data, size));
    run_clock(tf_slice_of(data, size));
    run_clock_history(tf_slice_of(data, size));
    run_ready(tf_slice_of(data, size));
    return 0;
}
