/* receive: assembles the files of a channel or pattern in a folder. Unless their comments say otherwise, the functions
 * that return int give the code to exit with, or -1. */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "node/base/bridge_id.h"
#include "node/cli/progress.h"
#include "node/cli/receive_confirm.h"
#include "node/cli/receive_folder.h"
#include "node/cli/report.h"
#include "node/runtime/peer.h"
#include "node/runtime/remote.h"
#include "node/sys/edge_mem.h"
#include "proto/amounts.h"

#define BATCH_BYTES ((size_t)4 * TF_PART_BYTES)
#define CURSOR_HASH_DIGITS 16
#define LAST_CONFIRM_WAIT (2 * TF_SECOND) /* for the relay's answers, once the command must stop */
#define SUBSCRIPTION 1u                   /* its cookie */

/* A part that is written, but not synced. */
typedef struct taken {
    tf_arrival arrival;
    tf_confirmation message;
    tf_slice origin; /* in message.channel */
    tf_hash id;      /* of the message */
} taken;

typedef struct receiver {
    tf_cli cli;
    tf_confirmer confirmer;
    uint64_t count; /* 0: without end */
    const char *channels;
    const char *path;
    char cursor[TF_CURSOR_NAME_MAX + 1];
    tf_destination folder;
    taken batch[TF_RECEIVE_BATCH_MAX];
    size_t batch_count;
    size_t batch_bytes;
    size_t stored_count; /* of the batch's parts, which are synced, and whose files are in place */
    uint64_t files;      /* whose last parts were taken */
    bool has_failed;
    tf_file_meter meter;
    char shown_name[TF_FILE_NAME_MAX + 1];
} receiver;

const tf_option tf_receive_flags[] = {
    {0, "report", "CHANNEL", "publish the outcome of each file to CHANNEL, where * stands for its subfolder",
     TF_TEXT(receiver, confirmer.report)},
    {'n', "count", "COUNT", "exit after COUNT files, with 1 if any has failed",
     TF_COUNT(receiver, count, 1, UINT64_MAX)},
    TF_CLI_TIMEOUT_OPTIONS,
    TF_CLI_COMMON_OPTIONS,
    {0},
};

static bool has_enough(const receiver *r)
{
    return r->count != 0 && r->files == r->count;
}

static int check_folder(const receiver *r, int error)
{
    if (error != 0) {
        tf_complain("receive", "cannot write to %s: %s", r->path, strerror(error));
    }
    return error != 0 ? TF_EXIT_NEGATIVE : -1;
}

static void path_below_folder(const tf_arrival *a, char out[TF_FILE_PATH_MAX + 1])
{
    (void)snprintf(out, TF_FILE_PATH_MAX + 1, "%s%s%s", a->subfolder, a->subfolder[0] != '\0' ? "/" : "", a->part.name);
}

static int check_file(const receiver *r, const tf_arrival *a, int error)
{
    char below[TF_FILE_PATH_MAX + 1];
    if (error == 0) {
        return -1;
    }
    path_below_folder(a, below);
    tf_complain("receive", "cannot write %s to %s: %s", below, r->path, strerror(error));
    return TF_EXIT_NEGATIVE;
}

/* -- batches ------------------------------------------------------------------------------------------------------- */

static void print_file(receiver *r, const taken *t)
{
    const tf_arrival *a = &t->arrival;
    char below[TF_FILE_PATH_MAX + 1];
    char path[PATH_MAX + sizeof(below)];
    path_below_folder(a, below);
    (void)snprintf(path, sizeof(path), "%s%s%s", r->path, r->path[strlen(r->path) - 1] == '/' ? "" : "/", below);
    if (a->fault != NULL) {
        r->has_failed = true;
        tf_complain("receive", "%s: failed: %s", path, a->fault);
    }
    tf_err_set_status("");
    if (r->cli.json) {
        json_t *report = TF_REPORT(tf_field_str("state", a->fault == NULL ? "ok" : "failed"),
                                   tf_field_str("name", a->part.name), tf_field_str("path", path),
                                   tf_field_str("channel", t->message.channel), tf_field_uint("size", a->part.size),
                                   tf_field_str("sha256", a->part.sha256.text), tf_field_str("message", a->fault));
        tf_report_print(tf_out(), report, true, "");
    } else if (a->fault == NULL) {
        tf_out_body(tf_slice_str(path), !r->cli.is_terminal);
    }
}

static int confirm_part(receiver *r, const taken *t)
{
    const tf_arrival *a = &t->arrival;
    if (!tf_file_part_is_last(&a->part)) {
        return tf_confirmer_add(&r->confirmer, &t->message, NULL, t->origin);
    }
    char below[TF_FILE_PATH_MAX + 1];
    char body[TF_FILE_REPORT_MAX + 1];
    path_below_folder(a, below);
    const tf_file_report report = {
        .is_ok = a->fault == NULL, .hash = tf_slice_str(a->part.sha256.text), .path = tf_slice_str(below)};
    const tf_hash id = TF_DIGEST(r->cursor, t->message.channel, t->id.text, report.is_ok ? "ok" : "failed");
    const tf_remote_send_args send = {.client_id = tf_slice_str(id.text), .body = tf_file_report_write(&report, body)};
    return tf_confirmer_add(&r->confirmer, &t->message, &send, t->origin);
}

/* After a failure the batch is empty, because a second sync could succeed although the data is lost. */
static int store_batch(receiver *r)
{
    if (r->stored_count == r->batch_count) {
        return -1;
    }
    int code = check_folder(r, tf_destination_sync(&r->folder));
    for (size_t i = r->stored_count; code < 0 && i < r->batch_count; i++) {
        tf_arrival *arrival = &r->batch[i].arrival;
        if (tf_file_part_is_last(&arrival->part)) {
            code = check_file(r, arrival, tf_destination_place(&r->folder, arrival));
        }
    }
    code = code >= 0 ? code : check_folder(r, tf_destination_sync(&r->folder));
    tf_destination_end(&r->folder);
    r->stored_count = r->batch_count = code < 0 ? r->batch_count : 0;
    return code;
}

/* A file whose path was not printed is not confirmed, so the next run prints it. */
static int commit(receiver *r)
{
    int code = store_batch(r);
    const size_t count = r->batch_count;
    bool broken_pipe = false;
    r->batch_count = r->stored_count = r->batch_bytes = 0;
    for (size_t i = 0; code < 0 && i < count; i++) {
        if (tf_file_part_is_last(&r->batch[i].arrival.part)) {
            print_file(r, &r->batch[i]);
        }
    }
    if (count > 0 && !tf_out_flush("receive", &broken_pipe)) {
        return broken_pipe ? TF_EXIT_OK : TF_EXIT_NEGATIVE;
    }
    for (size_t i = 0; code < 0 && i < count && tf_out_queued() == 0; i++) {
        code = confirm_part(r, &r->batch[i]);
    }
    return code;
}

/* -- messages ------------------------------------------------------------------------------------------------------ */

static void show_part(receiver *r, const tf_file_part *part)
{
    if (r->meter.done == r->meter.total) { /* it was idle */
        r->meter = (tf_file_meter){.is_shown = r->meter.is_shown, .started = tf_edge_now()};
    } else {
        r->meter.moved += tf_file_part_len(part);
    }
    r->meter.total = part->size;
    r->meter.done = part->offset + tf_file_part_len(part);
    memcpy(r->shown_name, part->name, sizeof(part->name));
}

/* A trim at a channel's source does not reach its copy, so the receiver beside the copy deletes what it has.
 * It does so after each part, since a few parts of each of many files could fill the store before any file ends. */
static void plan_trim(const receiver *r, const tf_node_event *message, taken *t)
{
    const bool is_local_copy = r->cli.uri.local_port != 0 && tf_bridge_id_read(message->client_id).seq != 0;
    t->message.trims = t->arrival.part.is_latest && is_local_copy;
    if (t->arrival.is_whole) {
        t->message.superseded_end = tf_excess(message->seq, t->arrival.part.offset / TF_PART_BYTES);
    }
}

/* A channel of latest versions has one draft, which each version must leave before the next one begins. */
static bool is_draft_taken(const receiver *r, const tf_arrival *next)
{
    for (size_t i = r->stored_count; i < r->batch_count; i++) {
        const tf_arrival *earlier = &r->batch[i].arrival;
        if (tf_file_part_is_last(&earlier->part) && strcmp(earlier->draft.text, next->draft.text) == 0) {
            return true;
        }
    }
    return false;
}

static int take_part(receiver *r, const tf_node_event *message)
{
    taken *t = &r->batch[r->batch_count];
    *t = (taken){.message = {.epoch = message->epoch, .seq = message->seq}, .origin = tf_slice_str("")};
    char *channel = t->message.channel;
    (void)snprintf(channel, sizeof(t->message.channel), "%.*s", (int)message->name.len,
                   (const char *)message->name.data);
    tf_file_part *part = &t->arrival.part;
    const char *fault = tf_file_part_read(message->meta, message->body.len, part);
    if (fault != NULL) {
        tf_complain("receive", "%s: skipped seq %" PRIu64 ": %s", channel, message->seq, fault);
        return tf_confirmer_add(&r->confirmer, &t->message, NULL, t->origin);
    }
    if (tf_file_origin(r->channels, channel, part->is_latest, &t->origin)) {
        tf_file_subfolder(t->origin, t->arrival.subfolder);
    }
    t->arrival.draft = part->is_latest ? TF_DIGEST(channel) : TF_DIGEST(channel, part->transfer);
    t->id = tf_hash_of_bytes(message->id);
    int code = is_draft_taken(r, &t->arrival) ? store_batch(r) : -1;
    if (code < 0 && r->batch_count == r->stored_count) {
        tf_destination_begin(&r->folder);
    }
    code = code >= 0 ? code : check_file(r, &t->arrival, tf_destination_write(&r->folder, &t->arrival, message->body));
    if (t->arrival.fault != NULL && part->offset == 0) { /* its last part may never come */
        tf_complain("receive", "%s: skipping %s: %s", channel, part->name, t->arrival.fault);
    }
    if (code < 0) {
        plan_trim(r, message, t);
        r->batch_count++;
        r->batch_bytes += message->body.len;
        r->files += tf_file_part_is_last(part);
        show_part(r, part);
    }
    return code;
}

static void tell_gap(const tf_node_event *gap)
{
    char label[TF_CHANNEL_NAME_MAX + sizeof("receive: ")];
    const bool is_superseded = tf_is_below_files(gap->name) && tf_slice_eq(gap->code, tf_slice_str("trimmed"));
    if (!is_superseded) {
        (void)snprintf(label, sizeof(label), "receive: %.*s", (int)gap->name.len, (const char *)gap->name.data);
        tf_cli_tell_gap(label, gap);
    }
}

/* Later messages of this channel have other numbers. This invalidates the event. */
static int end_history(receiver *r, const tf_node_event *event)
{
    char channel[TF_CHANNEL_NAME_MAX + 1];
    (void)snprintf(channel, sizeof(channel), "%.*s", (int)event->name.len, (const char *)event->name.data);
    const int code = commit(r);
    tf_confirmer_forget(&r->confirmer, tf_slice_str(channel));
    return code;
}

/* A pattern's other channels go on. */
static int take_end(receiver *r, const tf_node_event *event)
{
    const bool ends_all =
        tf_slice_eq(event->name, tf_slice_str(r->channels)) || tf_slice_eq(event->code, tf_slice_str("taken_over"));
    tf_complain("receive", "%.*s: %.*s: %.*s", (int)event->name.len, (const char *)event->name.data,
                (int)event->code.len, (const char *)event->code.data, (int)event->text.len,
                (const char *)event->text.data);
    return ends_all ? TF_EXIT_REFUSED : end_history(r, event);
}

static int handle(receiver *r, const tf_node_event *event)
{
    if (event->type == TF_EVENT_ACTIVITY) {
        return take_part(r, event);
    }
    if (event->type == TF_EVENT_GAP) {
        tell_gap(event);
        return tf_slice_eq(event->code, tf_slice_str("epoch")) ? end_history(r, event) : -1;
    }
    if (event->type == TF_EVENT_ENDED || (event->type == TF_EVENT_CHANNEL_REFUSED && event->cookie == SUBSCRIPTION)) {
        return take_end(r, event);
    }
    return tf_confirmer_handle(&r->confirmer, event);
}

/* -- the loop ------------------------------------------------------------------------------------------------------ */

/* Takes all that has arrived, which keeps the memory small. */
static int take_events(receiver *r)
{
    tf_node_event event;
    int code = -1;
    while (code < 0 && tf_cli_stop_code(&r->cli) == TF_EXIT_OK) {
        tf_sub_pause(r->confirmer.subscription, has_enough(r) || tf_confirmer_is_full(&r->confirmer));
        if (!tf_node_next_event(r->cli.node, &event)) {
            break;
        }
        code = handle(r, &event);
        if (code < 0 && (r->batch_count == TF_RECEIVE_BATCH_MAX || r->batch_bytes >= BATCH_BYTES)) {
            code = commit(r);
        }
    }
    const int committed = commit(r);
    return code >= 0 ? code : committed;
}

/* Without this wait, the next run would repeat the last files. */
static void await_confirmations(receiver *r)
{
    tf_node_event event;
    const tf_time end = tf_edge_now() + LAST_CONFIRM_WAIT;
    bool goes_on = true;
    tf_sub_stop(r->confirmer.subscription);
    for (tf_time now = tf_edge_now(); goes_on && now < end && !tf_confirmer_is_idle(&r->confirmer);
         now = tf_edge_now()) {
        if (tf_node_next_event(r->cli.node, &event)) {
            goes_on = tf_confirmer_handle(&r->confirmer, &event) < 0;
        } else {
            tf_node_run(r->cli.node, end - now);
        }
    }
}

static int follow(receiver *r)
{
    int code = -1;
    while (code < 0) {
        tf_cli_wait(&r->cli, tf_progress_file(&r->meter, r->shown_name));
        code = take_events(r);
        if (code < 0 && has_enough(r) && tf_confirmer_is_idle(&r->confirmer) && tf_out_queued() == 0) {
            return r->has_failed ? TF_EXIT_NEGATIVE : TF_EXIT_OK;
        }
        if (code < 0 && tf_cli_stop_code(&r->cli) != TF_EXIT_OK) {
            code = tf_cli_stop_code(&r->cli);
        }
        if (code < 0 && tf_out_reader_is_gone()) {
            code = TF_EXIT_OK;
        }
    }
    if (code != TF_EXIT_REFUSED && code != TF_EXIT_UNREACHABLE) {
        await_confirmations(r);
    }
    return code;
}

/* -- the start ----------------------------------------------------------------------------------------------------- */

/* A new folder gets all stored files, even if an earlier one of its name has had them. A refusal here concerns the
 * subscription too, which then reports it. */
static int forget_cursor(receiver *r)
{
    tf_node_event event = {};
    const tf_err err = tf_peer_ask_forget_pattern(r->cli.peer, tf_slice_str(r->channels), tf_slice_str(r->cursor));
    int code = err == TF_OK ? -1 : tf_cli_error(&r->cli, err);
    while (code < 0 && (event.type != TF_EVENT_ANSWER || tf_peer_conn(r->cli.peer) == NULL)) {
        if (tf_node_next_event(r->cli.node, &event)) {
            code = tf_cli_event(&r->cli, &event);
        } else if (tf_cli_stop_code(&r->cli) != TF_EXIT_OK) {
            code = tf_cli_stop_code(&r->cli);
        } else {
            tf_cli_wait(&r->cli, TF_NEVER);
        }
    }
    return code;
}

static int subscribe(receiver *r)
{
    const tf_sub_options options = {.start = TF_START_FIRST,
                                    .durable = tf_slice_str(r->cursor),
                                    .awaits = true,
                                    .has_full_windows = true,
                                    .cookie = SUBSCRIPTION};
    const tf_err err = tf_sub_new(r->cli.peer, tf_slice_str(r->channels), &options, &r->confirmer.subscription);
    return err == TF_OK ? -1 : tf_cli_error(&r->cli, err);
}

static int run(receiver *r)
{
    int code = tf_destination_was_used(&r->folder) ? -1 : forget_cursor(r);
    code = code >= 0 ? code : check_folder(r, tf_destination_prepare(&r->folder));
    code = code >= 0 ? code : tf_confirmer_start(&r->confirmer);
    code = code >= 0 ? code : subscribe(r);
    return code >= 0 ? code : follow(r);
}

/* Each folder has its own position. */
static int open_folder(receiver *r)
{
    char real[PATH_MAX];
    int error = tf_destination_open(&r->folder, r->path);
    if (error == 0 && realpath(r->path, real) == NULL) {
        error = errno;
    }
    if (error == 0) {
        const tf_hash hash = tf_hash_of_bytes(tf_slice_str(real));
        (void)snprintf(r->cursor, sizeof(r->cursor), "files-%.*s", CURSOR_HASH_DIGITS, hash.text);
    }
    return check_folder(r, error);
}

static bool check_arguments(receiver *r, tf_options *o)
{
    char channel[TF_CHANNEL_NAME_MAX + 1];
    const char *report = r->confirmer.report;
    if (!tf_cli_operands(o, 0, 2, 2, "needs a URI, a channel and a folder: twofold receive URI CHANNEL FOLDER") ||
        !tf_cli_check_channel_or_pattern("receive", o->operands[1])) {
        return false;
    }
    r->channels = o->operands[1];
    r->path = o->operands[2];
    if (report != NULL && !tf_report_channel(report, tf_slice_str("x"), channel)) {
        (void)tf_usage("receive", "--report: invalid value '%s': expected a channel's name with at most one *", report);
        return false;
    }
    if (report != NULL && strchr(report, '*') != NULL && !tf_cli_is_pattern(r->channels)) {
        (void)tf_usage("receive", "--report: a * stands for what a pattern has matched, but %s is no pattern",
                       r->channels);
        return false;
    }
    return true;
}

int tf_cmd_receive(int argc, char **argv)
{
    tf_options o;
    receiver r = {.cli = {.command = "receive"}, .confirmer = {.cli = &r.cli}};
    tf_edge_mem_keep();
    if (!tf_options_parse(&o, tf_receive_flags, argc, argv, &r) || !check_arguments(&r, &o)) {
        return TF_EXIT_USAGE;
    }
    (void)signal(SIGXFSZ, SIG_IGN); /* a limit on file size must fail the write, and not end the process */
    tf_list_init(&r.confirmer.pending);
    r.meter.is_shown = isatty(STDERR_FILENO) && !r.cli.verbose;
    r.cli.is_terminal = tf_out_is_terminal();
    int code = open_folder(&r) < 0 ? tf_cli_start(&r.cli, o.operands[0], NULL) : TF_EXIT_NEGATIVE;
    if (code == TF_EXIT_OK) {
        tf_streams_open(r.cli.node, &r.cli, tf_cli_deadline(&r.cli));
        code = tf_streams_close(run(&r));
    }
    tf_confirmer_free(&r.confirmer);
    tf_destination_close(&r.folder);
    return tf_cli_end(&r.cli, code);
}
