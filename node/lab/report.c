#include "node/lab/report.h"

#include <inttypes.h>
#include <math.h>

#define TEXT 32
#define CELL_GAP "  "

const char *tf_lab_routes_name(tf_routes routes)
{
    return routes == TF_ROUTES_STREAM ? "stream" : routes == TF_ROUTES_DATAGRAM ? "datagram" : "both";
}

const char *tf_lab_time_text(tf_time span, char out[TEXT])
{
    if (span < 10 * TF_SECOND) {
        (void)snprintf(out, TEXT, "%.1f ms", (double)span / (double)TF_MS);
    } else {
        (void)snprintf(out, TEXT, "%.2f s", (double)span / (double)TF_SECOND);
    }
    return out;
}

static double seconds(tf_time at)
{
    return (double)at / (double)TF_SECOND;
}

static const char *node_name(const tf_lab_report *report, uint32_t node)
{
    return report->s->nodes[node].name;
}

/* -- the table ----------------------------------------------------------------------------------------------------- */

static void table_backlogs(const tf_lab_report *report, FILE *out)
{
    for (size_t i = 0; i < report->results->pair_count; i++) {
        const tf_lab_pair *pair = &report->results->pairs[i];
        const tf_scenario_flow *flow = &report->s->flows[pair->flow];
        if (isinf(flow->rate)) {
            (void)fprintf(out, "backlog rate: %.1f kbit/s on %s, from %s to %s\n", (double)pair->rate / 1000,
                          flow->channel, node_name(report, flow->client),
                          node_name(report, report->s->subs[pair->sub].client));
        }
    }
}

static void table_pairs(const tf_lab_report *report, FILE *out)
{
    char p50[TEXT];
    char p99[TEXT];
    char most[TEXT];
    char gap[TEXT];
    (void)fprintf(out, "%-28s %9s %9s %6s %8s %10s %10s %10s %10s %11s\n", "flow", "messages", "delivered", "lost",
                  "repeated", "misordered", "delay p50", "p99", "longest", "longest gap");
    for (size_t i = 0; i < report->results->pair_count; i++) {
        const tf_lab_pair *pair = &report->results->pairs[i];
        const tf_scenario_flow *flow = &report->s->flows[pair->flow];
        char name[3 * TF_SCENARIO_NAME_MAX];
        (void)snprintf(name, sizeof(name), "%s -> %s -> %s", node_name(report, flow->client), flow->channel,
                       node_name(report, report->s->subs[pair->sub].client));
        (void)fprintf(out,
                      "%-28s %9" PRIu32 " %9" PRIu64 " %6" PRIu64 " %8" PRIu64 " %10" PRIu64 " %10s %10s %10s %11s\n",
                      name, flow->count, pair->delivered, pair->lost, pair->repeated, pair->misordered,
                      tf_lab_time_text(pair->delay_p50, p50), tf_lab_time_text(pair->delay_p99, p99),
                      tf_lab_time_text(pair->delay_max, most), tf_lab_time_text(pair->gap, gap));
    }
    table_backlogs(report, out);
}

static void table_calls(const tf_lab_report *report, FILE *out)
{
    char longest[TEXT];
    (void)fprintf(out, "%-28s %9s %9s %9s %13s\n", "calls", "count", "answered", "rejected", "longest delay");
    for (uint32_t i = 0; i < report->s->call_count; i++) {
        const tf_scenario_calls *calls = &report->s->calls[i];
        const tf_lab_call_sums *sums = &report->results->calls[i];
        char name[3 * TF_SCENARIO_NAME_MAX];
        (void)snprintf(name, sizeof(name), "%s calls %s", node_name(report, calls->flow.client),
                       node_name(report, calls->server));
        (void)fprintf(out, "%-28s %9" PRIu32 " %9" PRIu64 " %9" PRIu64 " %13s\n", name, calls->flow.count,
                      sums->answered, sums->rejected, tf_lab_time_text(sums->delay_max, longest));
    }
    (void)fprintf(out, "references left: %" PRIu64 "\n", report->results->totals[TF_KEY_REFERENCES]);
}

static void table_traffic(const tf_lab_report *report, FILE *out)
{
    if (report->results->pair_count > 0) {
        table_pairs(report, out);
    }
    if (report->s->call_count > 0) {
        (void)fputs(report->results->pair_count > 0 ? "\n" : "", out);
        table_calls(report, out);
    }
    tf_lab_report_programs(report, out);
}

/* The phase of another run of the same scenario. */
static const tf_lab_phase *phase_of(const tf_lab_report *report, size_t at)
{
    return report != NULL && at < report->results->phase_count ? &report->results->phases[at] : NULL;
}

static void table_phases(const tf_lab_report *report, const tf_lab_report *other, FILE *out)
{
    char gap[TEXT];
    char delay[TEXT];
    (void)fprintf(out, "\n%-16s %9s %11s %11s %10s %10s %10s %10s", "seconds", "delivered", "longest gap", "max delay",
                  "stream", "datagram", "rescued by", "rescued by");
    if (other != NULL) {
        (void)fprintf(out, " %14s", "gap");
    }
    (void)fprintf(out, "  faults\n%-16s %9s %11s %11s %10s %10s %10s %10s", "", "", "", "", "first", "first", "stream",
                  "datagram");
    if (other != NULL) {
        (void)fprintf(out, " %9s only", tf_lab_routes_name(other->routes));
    }
    (void)fputc('\n', out);
    for (size_t i = 0; i < report->results->phase_count; i++) {
        const tf_lab_phase *phase = &report->results->phases[i];
        const tf_lab_phase *beside = phase_of(other, i);
        char when[TEXT];
        (void)snprintf(when, sizeof(when), "%.1f - %.1f", seconds(phase->when.from), seconds(phase->when.to));
        (void)fprintf(out, "%-16s %9" PRIu64 " %11s %11s %10" PRIu64 " %10" PRIu64 " %10" PRIu64 " %10" PRIu64, when,
                      phase->delivered, tf_lab_time_text(phase->gap, gap), tf_lab_time_text(phase->delay, delay),
                      phase->wins[0], phase->wins[1], phase->rescues[0], phase->rescues[1]);
        if (beside != NULL) {
            (void)fprintf(out, " %14s", tf_lab_time_text(beside->gap, gap));
        }
        (void)fprintf(out, "  %s\n", phase->when.text[0] != '\0' ? phase->when.text : "-");
    }
}

/* "5 ms" or "over 1 s": the bound below which so much of the second copies came. */
static const char *late_text(const uint64_t late[TF_LATE_BUCKETS], unsigned percent, char out[TEXT])
{
    uint64_t all = 0;
    uint64_t below = 0;
    for (size_t i = 0; i < TF_LATE_BUCKETS; i++) {
        all += late[i];
    }
    (void)snprintf(out, TEXT, "-");
    for (size_t i = 0; i < TF_LATE_BUCKETS && all > 0; i++) {
        below += late[i];
        if (below * 100 >= all * percent) {
            bool last = i == TF_LATE_BUCKETS - 1;
            char text[TEXT];
            (void)snprintf(out, TEXT, "%s%.20s", last ? "> " : "",
                           tf_lab_time_text(tf_late_bounds[last ? i - 1 : i], text));
            break;
        }
    }
    return out;
}

static void table_route(const tf_lab_report *report, uint32_t client, unsigned route, FILE *out)
{
    char p50[TEXT];
    char p99[TEXT];
    tf_lab_sample last;
    tf_route kind = (tf_route)(route % TF_ROUTE_COUNT);
    const char *interface = tf_scenario_leg_name(report->s, client, route / TF_ROUTE_COUNT);
    tf_lab_verdict_uplink(report->verdict, client, route / TF_ROUTE_COUNT, &last);
    const tf_lab_route *r = &last.routes[kind];
    (void)fprintf(out,
                  "%-12s %-9s %9" PRIu64 " %9" PRIu64 " %9" PRIu64 " %9" PRIu64 " %7" PRIu64 " %7" PRIu64 " %11s %11s",
                  node_name(report, client), tf_route_name(kind), r->sent + r->received, tf_lab_wins(&last, kind),
                  tf_lab_rescues(&last, kind), r->repeats + r->told_repeats, r->lost, r->shed,
                  late_text(r->late, 50, p50), late_text(r->late, 99, p99));
    (void)fprintf(out, "%s%s\n", *interface != '\0' ? CELL_GAP : "", interface);
}

static void table_routes(const tf_lab_report *report, FILE *out)
{
    bool is_mesh = tf_scenario_is_mesh(report->s);
    const char *legs = tf_scenario_has_uplinks(report->s) ? CELL_GAP "interface" : "";
    (void)fprintf(out, "\n%-12s %-9s %9s %9s %9s %9s %7s %7s %11s %11s%s\n", "client", "route", "copies", "first",
                  "rescues", "second", "lost", "shed", "lag p50", "p99", is_mesh ? CELL_GAP "via" : legs);
    for (uint32_t i = 0; i < report->s->node_count; i++) {
        const tf_scenario_node *node = &report->s->nodes[i];
        unsigned step = is_mesh && !node->has_direct_route ? TF_ROUTE_COUNT : 1; /* a circuit is only a stream */
        for (unsigned k = 0; k < tf_scenario_route_count(node) && tf_scenario_counts_routes(report->s, i); k += step) {
            table_route(report, i, k, out);
        }
    }
}

static void table_compression(const tf_lab_report *report, FILE *out)
{
    for (uint32_t i = 0; i < report->s->node_count; i++) {
        tf_lab_sample last;
        tf_lab_verdict_sample_at(report->verdict, i, TF_NEVER, &last);
        if (report->s->nodes[i].compresses && tf_scenario_counts_routes(report->s, i)) {
            (void)fprintf(out, "%s: compression saved %" PRIu64 " bytes\n", node_name(report, i), last.saved_bytes);
        }
    }
}

static void value_text(tf_scenario_key key, uint64_t value, char out[TEXT])
{
    if (tf_scenario_key_is_time(key)) {
        (void)tf_lab_time_text(value, out);
    } else {
        (void)snprintf(out, TEXT, "%" PRIu64, value);
    }
}

const char *tf_lab_expect_text(const tf_scenario_expect *expect, char out[TF_LAB_SENTENCE_MAX])
{
    char wanted[TEXT];
    value_text(expect->key, expect->value, wanted);
    (void)snprintf(out, TF_LAB_SENTENCE_MAX, "%s %s %s%s%s", tf_scenario_key_name(expect->key),
                   tf_scenario_relation_name(expect->relation), wanted, *expect->channel != '\0' ? " on " : "",
                   expect->channel);
    return out;
}

const char *tf_lab_broken_text(const tf_lab_broken *broken, char out[TF_LAB_SENTENCE_MAX])
{
    char wanted[TEXT];
    char got[TEXT];
    value_text(broken->expect.key, broken->expect.value, wanted);
    value_text(broken->expect.key, broken->got, got);
    (void)snprintf(out, TF_LAB_SENTENCE_MAX, "%s%s%s: expected %s %s, got %s", tf_scenario_key_name(broken->expect.key),
                   *broken->expect.channel != '\0' ? " on " : "", broken->expect.channel,
                   tf_scenario_relation_name(broken->expect.relation), wanted, got);
    return out;
}

static void table_summary(const tf_lab_report *report, FILE *out)
{
    const tf_lab_results *results = report->results;
    unsigned programs = tf_scenario_program_count(report->s);
    unsigned expects = report->s->expect_count;
    bool has_passed = tf_lab_has_passed(results);
    (void)fputs(has_passed ? "passed: " : "failed: ", out);
    if (programs > 0) {
        (void)fprintf(out, "%zu of %u programs%s", has_passed ? programs : results->failed_programs, programs,
                      expects > 0 ? " and " : "");
    }
    if (expects == 0) {
        (void)fputs(programs > 0 ? "\n" : "no relay has failed; there is no traffic or program to check\n", out);
    } else if (has_passed) {
        (void)fprintf(out, "all %u expectations\n", expects);
    } else {
        (void)fprintf(out, "%zu of %u expectations\n", results->broken_count, expects);
    }
}

static void table_verdict(const tf_lab_report *report, FILE *out)
{
    char text[TF_LAB_SENTENCE_MAX];
    (void)fputc('\n', out);
    tf_lab_notes notes;
    tf_lab_report_notes(report->s, report->results, &notes);
    for (size_t i = 0; i < notes.count; i++) {
        (void)fprintf(out, "%s\n", notes.lines[i]);
    }
    for (size_t i = 0; i < report->results->broken_count; i++) {
        const tf_lab_broken *broken = &report->results->broken[i];
        if (broken->expect.line != 0) {
            (void)fprintf(out, "line %u: ", broken->expect.line);
        }
        (void)fprintf(out, "%s\n", tf_lab_broken_text(broken, text));
    }
    table_summary(report, out);
}

void tf_lab_report_table(const tf_lab_report *report, const tf_lab_report *other, FILE *out)
{
    bool has_traffic = tf_scenario_has_traffic(report->s);
    (void)fprintf(out, "%s\n%s, routes: %s, %.1f s\n%s", report->s->title[0] != '\0' ? report->s->title : "(no title)",
                  report->mode, tf_lab_routes_name(report->routes), seconds(report->results->end),
                  has_traffic ? "\n" : "");
    table_traffic(report, out);
    if (other != NULL) {
        (void)fprintf(out, "\ncomparison run with routes: %s\n", tf_lab_routes_name(other->routes));
        table_traffic(other, out);
    }
    if (has_traffic) {
        table_phases(report, other, out);
        table_routes(report, out);
        table_compression(report, out);
    }
    if (tf_lab_report_has_warnings(report)) {
        (void)fputs("\nwarnings of the nodes:\n", out);
        tf_lab_report_warnings(report, TF_LAB_PLAIN, out);
    }
    table_verdict(report, out);
}
