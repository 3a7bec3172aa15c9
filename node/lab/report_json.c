/* The report of a run as JSON. */
#include <math.h>
#include <stdlib.h>

#include "node/cli/report.h"
#include "node/lab/report.h"

#define KEY_MAX 48

static const char *const outcome_names[] = {[TF_LAB_UNFINISHED] = "interrupted",
                                            [TF_LAB_EXITED] = "exited",
                                            [TF_LAB_STOPPED] = "stopped",
                                            [TF_LAB_TIMED_OUT] = "timeout"};

/* -- strings ------------------------------------------------------------------------------------------------------- */

/* A stream that becomes a JSON string. */
typedef struct string_stream {
    FILE *out;
    char *text;
    size_t len;
} string_stream;

static bool open_string(string_stream *stream)
{
    stream->out = open_memstream(&stream->text, &stream->len);
    return stream->out != NULL;
}

/* NULL: out of memory. */
static json_t *close_string(string_stream *stream)
{
    const bool has_failed = ferror(stream->out) != 0;
    json_t *string = fclose(stream->out) == 0 && !has_failed ? json_stringn(stream->text, stream->len) : NULL;
    free(stream->text);
    return string;
}

/* A scenario may have any encoding, and a report would show invalid UTF-8 in base64. So such bytes become U+FFFD. */
static json_t *scenario_text(const char *text)
{
    string_stream stream;
    if (!open_string(&stream)) {
        return NULL;
    }
    for (tf_slice rest = tf_slice_str(text); rest.len > 0;) {
        size_t len = tf_lab_char_length(rest);
        if (len > 0) {
            (void)fwrite(rest.data, 1, len, stream.out);
        } else {
            (void)fputs("\xef\xbf\xbd", stream.out);
            len = 1;
        }
        rest = tf_slice_of(rest.data + len, rest.len - len);
    }
    return close_string(&stream);
}

static tf_report_field text_field(const char *key, const char *text)
{
    return tf_field_json(key, scenario_text(text));
}

static tf_report_field node_field(const char *key, const tf_lab_report *report, uint32_t node)
{
    return text_field(key, report->s->nodes[node].name);
}

/* The bytes as the text report shows them. */
static tf_report_field escaped_field(const char *key, tf_slice bytes)
{
    string_stream stream;
    if (!open_string(&stream)) {
        return tf_field_json(key, NULL);
    }
    tf_lab_escape(bytes, TF_LAB_PLAIN, stream.out);
    return tf_field_json(key, close_string(&stream));
}

/* The scenario's key with `_` for `-`, and with the unit of a time. */
static const char *key_name(tf_scenario_key key, char out[KEY_MAX])
{
    (void)snprintf(out, KEY_MAX, "%s%s", tf_scenario_key_name(key), tf_scenario_key_is_time(key) ? "_us" : "");
    for (char *dash = out; (dash = strchr(dash, '-')) != NULL;) {
        *dash = '_';
    }
    return out;
}

/* -- messages and calls -------------------------------------------------------------------------------------------- */

static json_t *totals_of(const tf_lab_report *report)
{
    json_t *totals = json_object();
    for (int key = 0; key < TF_KEY_COUNT; key++) {
        char name[KEY_MAX];
        if (tf_scenario_key_applies(report->s, (tf_scenario_key)key)) {
            TF_REPORT_ADD(totals, tf_field_uint(key_name((tf_scenario_key)key, name), report->results->totals[key]));
        }
    }
    return totals;
}

static json_t *flows_of(const tf_lab_report *report)
{
    json_t *flows = json_array();
    for (size_t i = 0; i < report->results->pair_count; i++) {
        const tf_lab_pair *pair = &report->results->pairs[i];
        const tf_scenario_flow *flow = &report->s->flows[pair->flow];
        json_t *item = TF_OBJECT(
            node_field("from", report, flow->client), text_field("channel", flow->channel),
            node_field("to", report, report->s->subs[pair->sub].client), tf_field_uint("messages", flow->count),
            tf_field_uint("delivered", pair->delivered), tf_field_uint("lost", pair->lost),
            tf_field_uint("repeated", pair->repeated), tf_field_uint("misordered", pair->misordered),
            tf_field_uint("altered", pair->altered), tf_field_uint("gap_us", pair->gap),
            tf_field_uint("gap_at_us", pair->gap_at), tf_field_uint("delay_p50_us", pair->delay_p50),
            tf_field_uint("delay_p99_us", pair->delay_p99), tf_field_uint("delay_max_us", pair->delay_max),
            tf_field_if(isinf(flow->rate), tf_field_uint("bits_per_second", pair->rate)));
        tf_report_append(flows, item);
    }
    return flows;
}

static json_t *calls_of(const tf_lab_report *report)
{
    json_t *all = json_array();
    for (uint32_t i = 0; i < report->s->call_count; i++) {
        const tf_scenario_calls *calls = &report->s->calls[i];
        tf_report_append(all,
                         TF_OBJECT(node_field("from", report, calls->flow.client),
                                   node_field("to", report, calls->server), tf_field_uint("count", calls->flow.count),
                                   tf_field_uint("answered", report->results->calls[i].answered),
                                   tf_field_uint("rejected", report->results->calls[i].rejected),
                                   tf_field_uint("delay_max_us", report->results->calls[i].delay_max)));
    }
    return all;
}

static json_t *phases_of(const tf_lab_report *report)
{
    json_t *phases = json_array();
    for (size_t i = 0; i < report->results->phase_count; i++) {
        const tf_lab_phase *phase = &report->results->phases[i];
        json_t *item = TF_OBJECT(text_field("wrong", phase->when.text), tf_field_uint("from_us", phase->when.from),
                                 tf_field_uint("to_us", phase->when.to), tf_field_uint("delivered", phase->delivered),
                                 tf_field_uint("gap_us", phase->gap), tf_field_uint("delay_max_us", phase->delay),
                                 tf_field_uint("stream_first", phase->wins[TF_ROUTE_STREAM]),
                                 tf_field_uint("datagram_first", phase->wins[TF_ROUTE_DATAGRAM]),
                                 tf_field_uint("stream_rescues", phase->rescues[TF_ROUTE_STREAM]),
                                 tf_field_uint("datagram_rescues", phase->rescues[TF_ROUTE_DATAGRAM]));
        tf_report_append(phases, item);
    }
    return phases;
}

/* -- clients ------------------------------------------------------------------------------------------------------- */

static tf_report_field route_field(const tf_lab_sample *sample, tf_route route)
{
    const tf_lab_route *r = &sample->routes[route];
    json_t *late = json_array();
    for (size_t i = 0; i < TF_LATE_BUCKETS; i++) {
        tf_report_append(late, json_integer((json_int_t)r->late[i]));
    }
    json_t *counts =
        TF_OBJECT(tf_field_uint("copies_sent", r->sent), tf_field_uint("copies_received", r->received),
                  tf_field_uint("first", tf_lab_wins(sample, route)),
                  tf_field_uint("rescues", tf_lab_rescues(sample, route)), tf_field_uint("rescues_in", r->only),
                  tf_field_uint("second", r->repeats + r->told_repeats), tf_field_uint("lost", r->lost),
                  tf_field_uint("shed", r->shed), tf_field_uint("downs", r->downs), tf_field_json("late", late));
    return tf_field_json(tf_route_name(route), counts);
}

static json_t *uplinks_of(const tf_lab_report *report, uint32_t client)
{
    const tf_scenario_node *node = &report->s->nodes[client];
    json_t *uplinks = json_array();
    for (uint32_t i = 0; i < node->uplink_count && node->via_count == 0; i++) {
        tf_lab_sample last;
        tf_lab_verdict_uplink(report->verdict, client, i, &last);
        tf_report_append(uplinks,
                         TF_OBJECT(text_field("interface", node->uplinks[i]),
                                   tf_field_bool("metered", (node->metered & 1u << i) != 0),
                                   route_field(&last, TF_ROUTE_STREAM), route_field(&last, TF_ROUTE_DATAGRAM)));
    }
    return uplinks;
}

static json_t *circuits_of(const tf_lab_report *report, uint32_t client)
{
    json_t *circuits = json_array();
    for (uint32_t i = 0; i < report->s->nodes[client].via_count; i++) {
        tf_lab_sample last;
        tf_lab_verdict_uplink(report->verdict, client, i, &last);
        tf_report_append(circuits, TF_OBJECT(text_field("via", tf_scenario_leg_name(report->s, client, i)),
                                             route_field(&last, TF_ROUTE_STREAM)));
    }
    return circuits;
}

static json_t *clients_of(const tf_lab_report *report)
{
    json_t *clients = json_array();
    for (uint32_t i = 0; i < report->s->node_count; i++) {
        tf_lab_sample last;
        if (!tf_scenario_counts_routes(report->s, i)) {
            continue;
        }
        tf_lab_verdict_sample_at(report->verdict, i, TF_NEVER, &last);
        json_t *item = TF_OBJECT(
            node_field("name", report, i), tf_field_uint("sessions", last.sessions),
            tf_field_uint("resumes", last.resumes),
            tf_field_if(report->s->nodes[i].compresses, tf_field_uint("saved_bytes", last.saved_bytes)),
            route_field(&last, TF_ROUTE_STREAM), route_field(&last, TF_ROUTE_DATAGRAM),
            tf_field_json("uplinks", uplinks_of(report, i)), tf_field_json("circuits", circuits_of(report, i)));
        tf_report_append(clients, item);
    }
    return clients;
}

static json_t *programs_of(const tf_lab_report *report)
{
    json_t *programs = json_array();
    for (uint32_t i = 0; i < report->s->node_count; i++) {
        const tf_scenario_node *node = &report->s->nodes[i];
        const tf_lab_program *program = &report->results->programs[i];
        if (!tf_scenario_has_program(node)) {
            continue;
        }
        json_t *item = TF_OBJECT(
            node_field("name", report, i), escaped_field("command", tf_slice_str(node->command)),
            tf_field_bool("passed", tf_lab_program_has_passed(program)),
            tf_field_str("outcome", outcome_names[program->outcome]),
            tf_field_uint("status", (uint64_t)program->status), tf_field_uint("starts", program->starts),
            tf_field_uint("elapsed_us", program->elapsed), tf_field_uint("output_bytes", program->output_bytes),
            escaped_field("output", tf_slice_of(program->output, program->output_len)));
        tf_report_append(programs, item);
    }
    return programs;
}

/* -- the verdict --------------------------------------------------------------------------------------------------- */

static json_t *broken_of(const tf_lab_report *report)
{
    json_t *all = json_array();
    for (size_t i = 0; i < report->results->broken_count; i++) {
        const tf_lab_broken *broken = &report->results->broken[i];
        const tf_scenario_expect *expect = &broken->expect;
        char name[KEY_MAX];
        json_t *item = TF_OBJECT(tf_field_str("key", key_name(expect->key, name)),
                                 tf_field_str("relation", tf_scenario_relation_name(expect->relation)),
                                 tf_field_uint("value", expect->value), tf_field_uint("got", broken->got),
                                 tf_field_uint("line", expect->line),
                                 tf_field_if(*expect->channel != '\0', text_field("channel", expect->channel)));
        tf_report_append(all, item);
    }
    return all;
}

static tf_report_field notes_field(const tf_lab_report *report)
{
    tf_lab_notes notes;
    json_t *lines = json_array();
    tf_lab_report_notes(report->s, report->results, &notes);
    for (size_t i = 0; i < notes.count; i++) {
        tf_report_append(lines, scenario_text(notes.lines[i]));
    }
    return tf_field_if(notes.count > 0, tf_field_json("notes", lines));
}

static json_t *log_of(const tf_lab_report *report)
{
    string_stream stream;
    if (!open_string(&stream)) {
        return NULL;
    }
    tf_lab_report_warnings(report, TF_LAB_PLAIN, stream.out);
    return close_string(&stream);
}

void tf_lab_report_json(const tf_lab_report *report, FILE *out)
{
    json_t *json = TF_REPORT(text_field("title", report->s->title), tf_field_str("mode", report->mode),
                             tf_field_str("routes", tf_lab_routes_name(report->routes)),
                             tf_field_bool("held", tf_lab_has_passed(report->results)),
                             tf_field_uint("end_us", report->results->end));
    TF_REPORT_ADD(json, tf_field_json("totals", totals_of(report)), tf_field_json("flows", flows_of(report)),
                  tf_field_json("phases", phases_of(report)), tf_field_json("clients", clients_of(report)),
                  tf_field_if(report->s->call_count > 0, tf_field_json("calls", calls_of(report))),
                  tf_field_if(tf_scenario_program_count(report->s) > 0, tf_field_json("programs", programs_of(report))),
                  tf_field_json("broken", broken_of(report)), notes_field(report),
                  tf_field_if(tf_lab_report_has_warnings(report), tf_field_json("log", log_of(report))));
    tf_report_print(out, json, true, NULL);
}
