#include "node/cli/ping_report.h"

#include "node/cli/stats.h"

static bool was_asked(tf_routes asked, size_t route)
{
    return (asked & (1u << route)) != 0;
}

bool tf_ping_winner(const tf_ping_result *result, size_t *winner, tf_time *by)
{
    tf_time best = TF_NEVER;
    tf_time second = TF_NEVER;
    unsigned asked = 0;
    for (size_t i = 0; i < TF_ROUTES_MAX; i++) {
        const tf_ping_answer *answer = &result->routes[i];
        asked += was_asked(result->asked, i) ? 1u : 0u;
        if (!was_asked(result->asked, i) || answer->fate != TF_PING_FATE_ANSWERED) {
            continue;
        }
        if (answer->rtt < best) {
            second = best;
            best = answer->rtt;
            *winner = i;
        } else {
            second = tf_time_min(second, answer->rtt);
        }
    }
    *by = second == TF_NEVER || asked < 2 ? 0 : second - best;
    return best != second && asked > 1;
}

/* -- counting ------------------------------------------------------------------------------------------------------ */

static void count_answer(tf_ping_count *count, const tf_ping_answer *answer)
{
    count->sent += answer->fate == TF_PING_FATE_NOT_SENT ? 0u : 1u;
    if (answer->fate == TF_PING_FATE_ANSWERED) {
        count->least = count->answered == 0 ? answer->rtt : tf_time_min(count->least, answer->rtt);
        count->most = tf_time_max(count->most, answer->rtt);
        count->sum += answer->rtt;
        count->answered++;
    }
}

void tf_ping_tally_add(tf_ping_tally *tally, const tf_ping_result *result)
{
    size_t winner = 0;
    tf_time by = 0;
    tally->pings++;
    tally->asked |= result->asked;
    for (size_t i = 0; i < TF_ROUTES_MAX; i++) {
        if (was_asked(result->asked, i)) {
            count_answer(&tally->routes[i], &result->routes[i]);
        }
    }
    if (tf_ping_winner(result, &winner, &by)) {
        tf_ping_count *count = &tally->routes[winner];
        count->won++;
        count->won_by += by;
        count->won_against += by > 0 ? 1u : 0u;
    }
}

tf_ping_verdict tf_ping_judge(const tf_ping_tally *tally, const tf_peer_stats *stats, size_t *route)
{
    bool any = false;
    bool degraded = false;
    for (size_t i = 0; i < TF_ROUTES_MAX; i++) {
        tf_verdict verdict = stats->all_routes[i].stats.verdict;
        bool lives = stats->connected && (verdict == TF_VERDICT_UP || verdict == TF_VERDICT_STALLED);
        any = any || tally->routes[i].answered > 0;
        if (was_asked(tally->asked, i) && !degraded && (tally->routes[i].answered == 0 || !lives)) {
            degraded = true;
            *route = i;
        }
    }
    if (!any) {
        return TF_PING_VERDICT_SILENT;
    }
    return degraded ? TF_PING_VERDICT_DEGRADED : TF_PING_VERDICT_OK;
}

/* -- a line -------------------------------------------------------------------------------------------------------- */

static const char *fate_name(tf_ping_fate fate)
{
    switch (fate) {
    case TF_PING_FATE_ANSWERED:
        return "answered";
    case TF_PING_FATE_LOST:
        return "lost";
    case TF_PING_FATE_NOT_SENT:
        return "not_sent";
    }
    TF_UNREACHABLE();
}

static json_t *answer_object(const tf_ping_answer *answer, const tf_peer_stats *stats, size_t route)
{
    bool is_answered = answer->fate == TF_PING_FATE_ANSWERED;
    const char *unsent = answer->verdict == TF_VERDICT_UP ? "not sent" : tf_verdict_name(answer->verdict);
    return TF_REPORT_ADD(
        tf_stats_route_label(stats, route), tf_field_str("result", fate_name(answer->fate)),
        tf_field_str("verdict", tf_verdict_name(answer->verdict)),
        tf_field_if(is_answered, tf_field_uint("rtt_us", answer->rtt)),
        tf_field_if(!is_answered, tf_field_str("_failure", answer->fate == TF_PING_FATE_LOST ? "no reply" : unsent)));
}

void tf_ping_print(const tf_ping_result *result, const tf_peer_stats *stats, bool json, FILE *out)
{
    size_t winner = 0;
    tf_time by = 0;
    bool has_winner = tf_ping_winner(result, &winner, &by);
    json_t *routes = json_array();
    for (size_t i = 0; i < TF_ROUTES_MAX; i++) {
        if (was_asked(result->asked, i)) {
            tf_report_append(routes, answer_object(&result->routes[i], stats, i));
        }
    }
    json_t *report = TF_REPORT(
        tf_field_str("type", "ping"), tf_field_uint("number", result->number), tf_field_json("routes", routes),
        tf_field_if(has_winner, tf_field_str("won", tf_route_name(tf_route_kind(winner)))),
        tf_field_nonzero("by_us", by), tf_field_json("_winner", tf_stats_route_label(stats, winner)));
    if (!json) {
        tf_report_render(out, report, "ping {number}");
        for (size_t i = 0; i < json_array_size(routes); i++) {
            (void)fputs(i == 0 ? ": " : ", ", out);
            tf_report_render(out, json_array_get(routes, i), "{_name} [_failure?{_failure}|{rtt_us:t}]");
        }
        tf_report_render(out, json_object_get(report, "_winner"), by > 0 ? "; {_name}" : "");
    }
    tf_report_print(out, report, json, "[by_us? won by {by_us:t}]\n");
}

/* -- the summary --------------------------------------------------------------------------------------------------- */

static json_t *count_object(const tf_ping_tally *tally, const tf_peer_stats *stats, size_t route)
{
    const tf_ping_count *count = &tally->routes[route];
    double lost = count->sent == 0 ? 0 : 100 * (double)(count->sent - count->answered) / (double)count->sent;
    json_t *object = TF_REPORT_ADD(tf_stats_route_label(stats, route), tf_field_uint("asked", count->sent),
                                   tf_field_uint("answered", count->answered), tf_field_uint("won", count->won),
                                   tf_field_json("_lost", json_sprintf("%.1f", lost)),
                                   tf_field_bool("_has_rivals", (tally->asked & (tally->asked - 1u)) != 0),
                                   tf_field_json("_route", tf_stats_route(stats, route)));
    if (count->answered > 0) {
        TF_REPORT_ADD(object, tf_field_uint("least_us", count->least),
                      tf_field_uint("mean_us", count->sum / count->answered), tf_field_uint("most_us", count->most));
    }
    if (count->won_against > 0) {
        TF_REPORT_ADD(object, tf_field_uint("won_by_us", count->won_by / count->won_against));
    }
    return object;
}

void tf_ping_print_summary(const tf_ping_tally *tally, const tf_peer_stats *stats, tf_time span, bool json, FILE *out)
{
    json_t *answers = json_array();
    for (size_t i = 0; i < TF_ROUTES_MAX; i++) {
        if (was_asked(tally->asked, i)) {
            tf_report_append(answers, count_object(tally, stats, i));
        }
    }
    json_t *report = TF_REPORT(tf_field_str("type", "summary"), tf_field_uint("span_us", span),
                               tf_field_uint("pings", tally->pings), tf_field_json("answers", answers));
    tf_stats_add(report, stats);
    if (!json) {
        tf_report_render(out, report, "{pings} pings in {span_us:t}\n");
        for (size_t i = 0; i < json_array_size(answers); i++) {
            const json_t *count = json_array_get(answers, i);
            tf_report_render(out, count, "{route}: ");
            tf_stats_print_route(json_object_get(count, "_route"), out);
            tf_report_render(out, count,
                             "\n  sent {asked}, answered {answered}, lost {_lost} %"
                             "[answered?; min {least_us:t}, mean {mean_us:t}, max {most_us:t}]"
                             "[_has_rivals?; won {won}][won_by_us?, on average by {won_by_us:t}]\n");
        }
        tf_stats_print_sessions(report, out);
    }
    tf_report_print(out, report, json, "");
}
