/* store: look for damage in the store of a relay that is not running, and save what can be read of a damaged one. */
#include <inttypes.h>

#include "node/cli/cli.h"
#include "node/cli/progress.h"
#include "node/cli/report.h"
#include "node/cli/suggest.h"
#include "node/fleet/registry.h"
#include "node/mqtt/records/records_node.h"
#include "node/mqtt/topics/eras_front.h"
#include "node/store/tools/repair.h"
#include "node/sys/edge_mem.h"

const tf_option tf_store_flags[] = {
    TF_CLI_STORE_OPTIONS,
    {0, "json", NULL, "print one JSON object per line on stdout (v = 1)", TF_FLAG(tf_cli_store, json)},
    {0},
};

/* -- findings ------------------------------------------------------------------------------------------------------ */

#define LOST "[lost?{lost} messages are lost or unreadable\n]"
#define READABLE ": {messages} messages in {channels} channels can be read\n"

/* "damaged alpha 17-23: messages that cannot be read" */
static void print_finding(const tf_check_finding *f, bool json, FILE *out)
{
    json_t *report = TF_REPORT(
        tf_field_str("kind", tf_check_kind_name(f->kind)),
        tf_field_if(f->channel[0] != '\0', tf_field_str("channel", f->channel)), tf_field_nonzero("first", f->first),
        tf_field_if(f->first != 0, tf_field_uint("last", f->last)), tf_field_str("text", f->text));
    tf_report_print(out, report, json, "{kind}[channel? {channel}][first? {first}-{last}]: {text}\n");
}

/* The channels in which the relay keeps its own state, and what their loss means for its user. */
static const struct {
    const char *channel;
    const char *name; /* in JSON */
    const char *meaning;
} own_channels[] = {
    {TF_MQTT_SESSIONS_TABLE, "mqtt_sessions",
     "MQTT sessions may be lost or out of date, with their subscriptions, queued messages and wills; such clients must "
     "subscribe again"},
    {TF_MQTT_RETAINED_TABLE, "mqtt_retained",
     "retained MQTT messages may be lost or out of date; their publishers must send them again"},
    {TF_MQTT_TOPICS_TABLE, "mqtt_topics",
     "earlier [topic] sections may be forgotten, so MQTT sessions and bridges can miss the messages stored under them"},
    {TF_REGISTRY_TABLE, "enrollments",
     "enrolled peers and tickets may be lost, and removed peers admitted again; check `twofold peer ls`"},
};

#define OWN_CHANNELS (sizeof(own_channels) / sizeof(own_channels[0]))

static bool has_loss(const tf_check_report *report, const char *channel)
{
    for (size_t i = 0; i < report->count; i++) {
        const tf_check_finding *f = &report->findings[i];
        if ((f->kind == TF_CHECK_DAMAGED || f->kind == TF_CHECK_LOST || f->kind == TF_CHECK_EPOCH) &&
            strcmp(f->channel, channel) == 0) {
            return true;
        }
    }
    return false;
}

/* Prints a line for each of those channels that has lost something, unless the output is JSON. Returns their names. */
static json_t *explain_losses(const tf_check_report *report, bool json)
{
    json_t *names = json_array();
    for (size_t i = 0; i < OWN_CHANNELS; i++) {
        if (has_loss(report, own_channels[i].channel)) {
            tf_report_append(names, json_string(own_channels[i].name));
            if (!json) {
                (void)puts(own_channels[i].meaning);
            }
        }
    }
    return names;
}

void tf_cli_tell_findings(const char *command, const tf_check_report *report)
{
    for (size_t i = 0; i < report->count; i++) {
        (void)fprintf(stderr, "twofold %s: ", command);
        print_finding(&report->findings[i], false, stderr);
    }
    if (report->found > report->count) {
        tf_complain(command, "and %" PRIu64 " more", report->found - report->count);
    }
    for (size_t i = 0; i < OWN_CHANNELS; i++) {
        if (has_loss(report, own_channels[i].channel)) {
            tf_complain(command, "%s", own_channels[i].meaning);
        }
    }
    if (report->lost > 0) {
        tf_complain(command, "%" PRIu64 " messages are lost or unreadable", report->lost);
    }
}

/* -- the commands -------------------------------------------------------------------------------------------------- */

static int finish(const tf_check_report *r, bool json)
{
    for (size_t i = 0; i < r->count; i++) {
        print_finding(&r->findings[i], json, stdout);
    }
    json_t *report = TF_REPORT(tf_field_bool("sound", r->found == 0), tf_field_uint("channels", r->channels),
                               tf_field_uint("messages", r->messages), tf_field_uint("applied_lsn", r->applied_lsn),
                               tf_field_uint("log_records", r->log_records), tf_field_uint("findings", r->found),
                               tf_field_uint("lost", r->lost), tf_field_json("affects", explain_losses(r, json)));
    tf_report_print(stdout, report, json, LOST "[sound?sound|damaged]" READABLE);
    return tf_out_finish("store", r->found == 0 ? TF_EXIT_OK : TF_EXIT_DAMAGED);
}

static int check(const tf_cli_store *s, bool json)
{
    static tf_check_report report;
    char why[TF_WHY_MAX] = "out of memory";
    tf_progress_begin("checking");
    tf_err err = tf_check_store(s->path, tf_edge_mem(), &report, why);
    tf_progress_end();
    if (err != TF_OK) {
        tf_complain("store", "%s", why);
        return tf_cli_store_exit(err);
    }
    if (!json && (report.kinds & ~(1u << TF_CHECK_LOST)) != 0) {
        tf_complain("store", "`twofold store repair` may recover more than can be read now");
    }
    return finish(&report, json);
}

static void print_repair(const tf_repair_report *r, bool json)
{
    for (size_t i = 0; i < r->before.count; i++) {
        print_finding(&r->before.findings[i], json, stdout);
    }
    json_t *report = TF_REPORT(
        tf_field_bool("repaired", r->needed), tf_field_if(r->aside[0] != '\0', tf_field_str("aside", r->aside)),
        tf_field_uint("replayed", r->replayed), tf_field_uint("channels", r->after.channels),
        tf_field_uint("messages", r->after.messages), tf_field_uint("lost", r->after.lost),
        tf_field_uint("missing_records", r->before.log_missing), tf_field_uint("left_out", r->before.left_out),
        tf_field_json("affects", explain_losses(&r->before, json)),
        tf_field_if(r->before.found > r->before.count, tf_field_uint("_more", r->before.found - r->before.count)));
    tf_report_print(stdout, report, json,
                    "[_more?and {_more} more\n]"
                    "[aside?the old index is kept as {aside}\n]"
                    "[missing_records?{missing_records} records of the commit log no longer exist; they may include "
                    "further messages, channels and cursors, MQTT sessions, retained messages, and enrolled peers\n]"
                    "[left_out?{left_out} readable messages fit no channel and were not copied; the segments keep "
                    "their names\n]" LOST "[repaired?repaired|nothing to repair]" READABLE);
}

static int repair(const tf_cli_store *s, bool json)
{
    static tf_repair_report report;
    char why[TF_WHY_MAX] = "out of memory";
    const tf_repair_config config = {.directory = s->path, .mem = tf_edge_mem()};
    tf_progress_begin("repairing");
    tf_err err = tf_repair_store(&config, &report, why);
    tf_progress_end();
    if (err != TF_OK) {
        tf_cli_tell_findings("store", report.after.found > 0 ? &report.after : &report.before);
        tf_complain("store", "%s", why);
        return tf_cli_store_exit(err);
    }
    print_repair(&report, json);
    return tf_out_finish("store", TF_EXIT_OK);
}

int tf_cmd_store(int argc, char **argv)
{
    tf_options o;
    tf_cli_store store = {.command = "store"};
    if (!tf_options_parse(&o, tf_store_flags, argc, argv, &store)) {
        return TF_EXIT_USAGE;
    }
    if (o.operand_count >= 1 && o.operand_count <= 2 && strcmp(o.operands[0], "copy") == 0) {
        return tf_cli_store_copy(&store, o.operand_count == 2 ? o.operands[1] : NULL, store.json);
    }
    if (o.operand_count != 1) {
        return tf_usage("store", "expected one subcommand: check, repair or copy URL; name the store with --data DIR");
    }
    bool checks = strcmp(o.operands[0], "check") == 0;
    if (!checks && strcmp(o.operands[0], "repair") != 0) {
        return tf_usage("store", "unknown subcommand '%s': expected check, repair or copy%s", o.operands[0],
                        tf_suggest_subcommand("store", o.operands[0]).text);
    }
    int code = tf_cli_find_store(&store);
    if (code != TF_EXIT_OK) {
        return code;
    }
    tf_cli_name_default_store(&store, checks ? "checking" : "repairing");
    tf_cli_note_owner(&store, false);
    code = checks ? check(&store, store.json) : repair(&store, store.json);
    tf_cli_restore_owner(&store, true);
    return code;
}
