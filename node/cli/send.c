/* send: publishes files in parts. It keeps no state: the channel's last part tells where an earlier run has stopped,
 * and the relay drops other repeats by their ids. One file is read at a time, while the channels of later files are
 * looked up and the acks of earlier ones arrive. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "node/cli/cli.h"
#include "node/cli/progress.h"
#include "node/cli/report.h"
#include "node/cli/send_file.h"
#include "node/sys/edge_mem.h"
#include "proto/amounts.h"

#define IN_FLIGHT_BYTES (4u << 20)
#define IN_FLIGHT_FILES 700u
#define LOOKUPS_AHEAD 300u /* together with the former, fewer than the channels that a client may open */
#define NUMBER_MAX sizeof("18446744073709551615")

typedef enum target_stage {
    TARGET_CLOSED,
    TARGET_NEEDS_INFO,
    TARGET_NEEDS_LAST_PART,
    TARGET_KNOWN,
    TARGET_NEEDS_TRIM
} target_stage;

/* A channel, and what it held before this run. */
typedef struct target {
    tf_remote *handle;
    target_stage stage;
    bool is_asking;
    uint64_t first;
    uint64_t head;
    uint64_t last_number; /* of the part at the head, in its file */
    char last_transfer[TF_TRANSFER_MAX + 1];
    uint64_t start; /* the seq of the first part of the latest version */
} target;

typedef struct job {
    const char *path;
    const char *name;
    uint64_t size;
    tf_hash sha256;
    uint64_t unacked; /* parts */
    uint64_t stored;  /* parts that the relay did not have */
    bool has_failed;
} job;

typedef struct sender {
    tf_cli cli;
    const char *name; /* of --as */
    bool again;
    char channel[TF_CHANNEL_NAME_MAX + 1];
    bool is_latest;
    job *jobs;
    size_t job_count;
    size_t current;  /* the job that is being read */
    size_t finished; /* the jobs before it were printed, or have failed */
    target *targets; /* one for each job if is_latest, and otherwise one for all */
    bool has_large_file;
    uint64_t in_flight; /* bytes */
    tf_file_meter meter;
    uint8_t *body;
    bool has_failed;
    bool was_refused;
    int code; /* -1: goes on */
} sender;

const tf_option tf_send_flags[] = {
    {0, "as", "NAME", "the name that the receiver gives the file (default: its own)", TF_TEXT(sender, name)},
    {0, "again", NULL, "send a file even if the channel has it already", TF_FLAG(sender, again)},
    TF_CLI_TIMEOUT_OPTIONS,
    TF_CLI_COMMON_OPTIONS,
    {0},
};

static uint64_t part_count(uint64_t size)
{
    return size == 0 ? 1 : (size - 1) / TF_PART_BYTES + 1;
}

static size_t target_index(const sender *s, size_t job_index)
{
    return s->is_latest ? job_index : 0;
}

/* False: the name is too long. */
static bool channel_of(const sender *s, const job *j, char out[TF_CHANNEL_NAME_MAX + 1])
{
    char level[TF_FILE_LEVEL_MAX + 1] = "";
    if (s->is_latest) {
        tf_file_level(j->name, level);
    }
    const int len = snprintf(out, TF_CHANNEL_NAME_MAX + 1, "%s%s%s", s->channel, s->is_latest ? "/" : "", level);
    return len <= (int)TF_CHANNEL_NAME_MAX;
}

static void fail(sender *s, job *j, const char *fault)
{
    if (!j->has_failed) {
        tf_complain("send", "%s: %s", j->path, fault);
    }
    j->has_failed = true;
    s->has_failed = true;
}

/* -- channels ------------------------------------------------------------------------------------------------------ */

/* A full queue ends with a later event, and so does a refused channel. */
static void check_request(sender *s, tf_err err)
{
    if (err != TF_OK && err != TF_ERR_AGAIN && err != TF_ERR_CLOSED && s->code < 0) {
        s->code = tf_cli_error(&s->cli, err);
    }
}

static tf_err open_target(sender *s, size_t index)
{
    char name[TF_CHANNEL_NAME_MAX + 1];
    target *t = &s->targets[index];
    (void)channel_of(s, &s->jobs[index], name);
    const bool may_continue = s->has_large_file && !s->again;
    t->stage = s->is_latest || may_continue ? TARGET_NEEDS_INFO : TARGET_KNOWN;
    return tf_remote_open(s->cli.peer, tf_slice_str(name), &t->handle);
}

static tf_err advance_target(sender *s, size_t index)
{
    target *t = &s->targets[index];
    tf_err err = t->stage == TARGET_CLOSED ? open_target(s, index) : TF_OK;
    if (err != TF_OK || t->is_asking || t->stage == TARGET_KNOWN) {
        return err;
    }
    if (t->stage == TARGET_NEEDS_INFO) {
        err = tf_remote_ask_info(t->handle, index);
    } else if (t->stage == TARGET_NEEDS_LAST_PART) {
        err = tf_remote_ask_read(t->handle, t->head, t->head, index);
    } else {
        err = tf_remote_ask_trim(t->handle, t->start, index);
    }
    t->is_asking = err == TF_OK;
    return err;
}

static void advance_targets(sender *s)
{
    const size_t end = s->is_latest ? (size_t)tf_min(s->current + LOOKUPS_AHEAD, s->job_count) : 1;
    for (size_t i = target_index(s, s->finished); i < end && s->code < 0; i++) {
        check_request(s, advance_target(s, i));
    }
}

static void note_last_part(target *t, tf_slice answer)
{
    tf_result_read page;
    tf_activity message;
    tf_file_part part;
    tf_slice bytes;
    if (tf_result_read_read(answer, &page) == TF_OK && tf_items_next(&page.items, &bytes) &&
        tf_activity_read(bytes, &message) == TF_OK &&
        tf_file_part_read(message.meta, message.body.len, &part) == NULL) {
        t->last_number = part.offset / TF_PART_BYTES;
        memcpy(t->last_transfer, part.transfer, sizeof(part.transfer));
    }
}

/* Each latest version has its own channel, so the other files may still pass. */
static void refused(sender *s, job *j, const char *action, const tf_node_event *event)
{
    char fault[TF_WHY_MAX];
    (void)snprintf(fault, sizeof(fault), "%s: %.*s: %.*s", action, (int)event->code.len, (const char *)event->code.data,
                   (int)event->text.len, (const char *)event->text.data);
    fail(s, j, fault);
    s->was_refused = true;
    if (!s->is_latest) {
        s->code = TF_EXIT_REFUSED;
    }
}

/* A queue needs no right to read, since the relay drops repeats. */
static void answered(sender *s, const tf_node_event *event)
{
    target *t = &s->targets[event->cookie];
    tf_result_info info;
    t->is_asking = false;
    t->stage = TARGET_KNOWN;
    if (event->code.len > 0) {
        if (s->is_latest) {
            refused(s, &s->jobs[event->cookie],
                    event->asked == TF_ASKED_TRIM ? "cannot delete its earlier versions" : "refused", event);
        }
    } else if (event->asked == TF_ASKED_READ) {
        note_last_part(t, event->data);
    } else if (event->asked == TF_ASKED_INFO && tf_result_info_read(event->data, &info) == TF_OK) {
        t->first = info.state.first;
        t->head = info.state.head;
        t->stage = t->head >= tf_max(t->first, 1) && !s->again ? TARGET_NEEDS_LAST_PART : TARGET_KNOWN;
    }
}

/* -- acks ---------------------------------------------------------------------------------------------------------- */

/* Once a version is stored whole, the earlier ones go. */
static void supersede_if_done(sender *s, size_t index)
{
    const job *j = &s->jobs[index];
    target *t = &s->targets[target_index(s, index)];
    if (s->is_latest && index < s->current && j->unacked == 0 && !j->has_failed && t->start > t->first) {
        t->stage = TARGET_NEEDS_TRIM;
    }
}

/* The cookie of a part has its job's index and its number. */
static void part_answered(sender *s, const tf_node_event *answer)
{
    const size_t index = (size_t)(answer->cookie >> 32);
    const uint64_t number = answer->cookie & UINT32_MAX;
    job *j = &s->jobs[index];
    const uint64_t len = tf_min(TF_PART_BYTES, j->size - number * TF_PART_BYTES);
    s->in_flight -= len;
    s->meter.done += len;
    s->meter.moved += len;
    j->unacked--;
    j->stored += !answer->duplicate;
    if (answer->type == TF_EVENT_REFUSED) {
        refused(s, j, "refused", answer);
    } else if (s->is_latest && answer->seq != s->targets[index].start + number) {
        fail(s, j, "another sender is replacing it, or the relay was restored; send it again");
    }
    supersede_if_done(s, index);
}

static void print_job(const sender *s, const job *j)
{
    char channel[TF_CHANNEL_NAME_MAX + 1];
    (void)channel_of(s, j, channel);
    json_t *report =
        TF_REPORT(tf_field_str("state", j->stored > 0 ? "sent" : "unchanged"), tf_field_str("name", j->name),
                  tf_field_str("path", j->path), tf_field_str("channel", channel), tf_field_uint("size", j->size),
                  tf_field_str("sha256", j->sha256.text),
                  tf_field_text("_hash", tf_slice_of(j->sha256.text, TF_HASH_SHORT_DIGITS)));
    if (j->stored > 0 && j->stored < part_count(j->size)) {
        tf_complain("send", "%s: continued; %" PRIu64 " of %" PRIu64 " parts were new", j->path, j->stored,
                    part_count(j->size));
    }
    tf_err_set_status("");
    tf_report_print(tf_out(), report, s->cli.json, "{state} {_hash} {name}\n");
}

static void finish_jobs(sender *s)
{
    for (; s->finished < s->current; s->finished++) {
        const job *j = &s->jobs[s->finished];
        const target *t = &s->targets[target_index(s, s->finished)];
        if (j->unacked > 0 || (s->is_latest && t->stage != TARGET_KNOWN)) {
            return;
        }
        if (!j->has_failed) {
            print_job(s, j);
        }
        if (s->is_latest) {
            tf_remote_free(t->handle);
        }
    }
}

/* -- the loop ------------------------------------------------------------------------------------------------------ */

static void channel_refused(sender *s, const tf_node_event *event)
{
    for (size_t i = s->finished; i < s->job_count; i++) {
        target *t = &s->targets[target_index(s, i)];
        if (t->handle != NULL && t->handle == event->channel) {
            t->stage = TARGET_KNOWN;
            refused(s, &s->jobs[i], "refused", event);
            return;
        }
    }
}

static void handle(sender *s, const tf_node_event *event)
{
    if (event->type == TF_EVENT_ACK || event->type == TF_EVENT_REFUSED) {
        part_answered(s, event);
    } else if (event->type == TF_EVENT_ANSWER) {
        answered(s, event);
    } else if (event->type == TF_EVENT_CHANNEL_REFUSED) {
        channel_refused(s, event);
    } else {
        s->code = tf_cli_event(&s->cli, event);
    }
}

/* Runs the node once. False: the command ends with s->code. */
static bool turn(sender *s, tf_time wait)
{
    tf_node_event event;
    bool broken_pipe = false;
    advance_targets(s);
    wait = tf_time_min(wait, tf_progress_file(&s->meter, s->jobs[s->finished].name));
    if (s->code < 0) {
        tf_cli_wait(&s->cli, wait);
    }
    while (s->code < 0 && tf_node_next_event(s->cli.node, &event)) {
        handle(s, &event);
    }
    if (s->code < 0) {
        finish_jobs(s);
    }
    if (!tf_out_flush("send", &broken_pipe) && !broken_pipe) {
        s->code = TF_EXIT_NEGATIVE;
    }
    if (s->code < 0 && s->finished < s->job_count && tf_cli_stop_code(&s->cli) != TF_EXIT_OK) {
        s->code = tf_cli_stop_code(&s->cli);
        tf_complain("send", "%s at %s; the same command continues from there",
                    s->cli.interrupted ? "interrupted" : "timed out", s->jobs[s->finished].path);
    }
    return s->code < 0;
}

static bool turn_while_hashing(void *ctx)
{
    return turn(ctx, 0);
}

/* -- one file ------------------------------------------------------------------------------------------------------ */

static tf_hash transfer_of(const tf_file_part *part, const struct stat *file, uint64_t start)
{
    char mode[NUMBER_MAX];
    char place[NUMBER_MAX];
    char changed[2 * NUMBER_MAX];
    (void)snprintf(mode, sizeof(mode), "%u", part->mode);
    (void)snprintf(place, sizeof(place), "%" PRIu64, part->is_latest ? start : (uint64_t)file->st_ino);
    (void)snprintf(changed, sizeof(changed), "%lld%09ld", (long long)file->st_ctim.tv_sec, (long)file->st_ctim.tv_nsec);
    return part->is_latest ? TF_DIGEST(part->name, part->sha256.text, mode, place)
                           : TF_DIGEST(part->name, part->sha256.text, mode, place, changed);
}

/* Names the transfer, and returns the number of its parts that the channel has. */
static uint64_t choose_transfer(const sender *s, target *t, tf_file_part *part, const struct stat *file)
{
    t->start = t->head - t->last_number;
    tf_hash transfer = transfer_of(part, file, t->start);
    const bool has_start = !s->is_latest || (t->last_number <= t->head && t->start >= t->first);
    const bool continues = has_start && strcmp(transfer.text, t->last_transfer) == 0;
    if (!continues && s->is_latest) {
        t->start = t->head + 1;
        transfer = transfer_of(part, file, t->start);
    } else if (s->again) {
        const uint64_t unique[] = {tf_rand_u64(tf_edge_rand()), tf_rand_u64(tf_edge_rand())};
        transfer = tf_hash_of_bytes(tf_slice_of(unique, sizeof(unique)));
    }
    (void)snprintf(part->transfer, sizeof(part->transfer), "%.*s", (int)TF_DIGEST_DIGITS, transfer.text);
    return continues ? t->last_number + 1 : 0;
}

static void publish_part(sender *s, job *j, const tf_file_part *part)
{
    char id[TF_CLIENT_ID_MAX + 1];
    char meta[TF_META_SMALL];
    (void)snprintf(id, sizeof(id), "%s-%" PRIu64, part->transfer, part->offset);
    const tf_remote_send_args message = {.client_id = tf_slice_str(id),
                                         .meta = tf_file_part_write(part, meta),
                                         .body = tf_slice_of(s->body, tf_file_part_len(part)),
                                         .cookie = (uint64_t)s->current << 32 | part->offset / TF_PART_BYTES};
    tf_remote *channel = s->targets[target_index(s, s->current)].handle;
    tf_err err = TF_OK;
    do {
        err = message.meta.len > 0 ? tf_remote_send(channel, &message) : TF_ERR_NOMEM;
        check_request(s, err);
    } while (err != TF_OK && !j->has_failed && turn(s, TF_NEVER));
    if (err != TF_OK) {
        return;
    }
    j->unacked++;
    s->meter.started = s->meter.started != 0 ? s->meter.started : tf_edge_now();
    s->in_flight += message.body.len;
}

static void publish_parts(sender *s, job *j, tf_send_file *file, tf_file_part *part, uint64_t number)
{
    for (; number < part_count(part->size); number++) {
        part->offset = number * TF_PART_BYTES;
        while (s->in_flight + tf_file_part_len(part) > IN_FLIGHT_BYTES && turn(s, TF_NEVER)) {
        }
        if (s->code >= 0 || j->has_failed) {
            return;
        }
        const char *fault = tf_send_file_read(file, part, s->body);
        if (fault != NULL) {
            fail(s, j, fault);
            return;
        }
        publish_part(s, j, part);
    }
    if (file->has_grown) {
        tf_complain("send", "%s: it has grown, and only its first %" PRIu64 " bytes are sent", j->path, part->size);
    }
}

static void send_open_file(sender *s, job *j, tf_send_file *file)
{
    target *t = &s->targets[target_index(s, s->current)];
    s->meter.total += (uint64_t)file->opened.st_size - j->size;
    j->size = (uint64_t)file->opened.st_size;
    const int error = j->has_failed ? ECANCELED : tf_hash_of_file(file->fd, j->size, &j->sha256, turn_while_hashing, s);
    if (error != 0 && error != ECANCELED) {
        fail(s, j, strerror(error));
    }
    while (error == 0 && t->stage != TARGET_KNOWN && turn(s, TF_NEVER)) {
    }
    if (error != 0 || s->code >= 0) {
        return;
    }
    tf_file_part part = {
        .size = j->size, .sha256 = j->sha256, .mode = file->opened.st_mode & ACCESSPERMS, .is_latest = s->is_latest};
    (void)snprintf(part.name, sizeof(part.name), "%s", j->name);
    const uint64_t present = choose_transfer(s, t, &part, &file->opened);
    s->meter.done += tf_min(present * TF_PART_BYTES, j->size);
    publish_parts(s, j, file, &part, present);
}

/* The first turn does not wait, because a job without parts to send ends with no event. */
static void await_jobs(sender *s, size_t unfinished_max)
{
    for (tf_time wait = 0; s->code < 0 && s->current - s->finished > unfinished_max; wait = TF_NEVER) {
        (void)turn(s, wait);
    }
}

static int send_all(sender *s)
{
    advance_targets(s);
    while (s->code < 0 && s->current < s->job_count) {
        job *j = &s->jobs[s->current];
        tf_send_file file;
        const char *fault = tf_send_file_open(&file, j->path);
        if (fault == NULL) {
            send_open_file(s, j, &file);
            tf_send_file_close(&file);
        } else {
            fail(s, j, fault);
        }
        supersede_if_done(s, s->current++);
        await_jobs(s, s->current < s->job_count ? IN_FLIGHT_FILES : 0);
    }
    if (s->code >= 0) {
        return s->code;
    }
    if (s->was_refused) {
        return TF_EXIT_REFUSED;
    }
    return s->has_failed ? TF_EXIT_NEGATIVE : TF_EXIT_OK;
}

/* -- the command line ---------------------------------------------------------------------------------------------- */

/* A file that cannot be sent is named at once, and gets no channel. */
static void add_job(sender *s, const char *path)
{
    char channel[TF_CHANNEL_NAME_MAX + 1];
    const char *slash = strrchr(path, '/');
    const char *own_name = slash != NULL ? slash + 1 : path;
    job j = {.path = path, .name = s->name != NULL ? s->name : own_name};
    tf_send_file file;
    const char *fault = tf_send_file_open(&file, path);
    if (fault != NULL) {
        const bool may_be_message = strpbrk(path, "./") == NULL && access(path, F_OK) != 0;
        tf_complain("send", "%s: %s%s", path, fault, may_be_message ? "; to send a message, use `twofold pub`" : "");
        s->has_failed = true;
        return;
    }
    tf_send_file_close(&file);
    fault = tf_file_name_fault(tf_slice_str(j.name));
    if (fault == NULL && !channel_of(s, &j, channel)) {
        fault = "the name is too long for this channel";
    }
    if (fault != NULL) {
        tf_complain("send", "%s: %s; choose another with --as", path, fault);
        s->has_failed = true;
        return;
    }
    j.size = (uint64_t)file.opened.st_size;
    s->meter.total += j.size;
    s->has_large_file |= j.size > TF_PART_BYTES;
    s->jobs[s->job_count++] = j;
}

static int check_distinct_names(const sender *s)
{
    for (size_t i = 0; s->is_latest && i < s->job_count; i++) {
        for (size_t earlier = 0; earlier < i; earlier++) {
            if (strcmp(s->jobs[i].name, s->jobs[earlier].name) == 0) {
                return tf_usage("send", "%s would replace %s, which has the same name; send one of them with --as",
                                s->jobs[i].path, s->jobs[earlier].path);
            }
        }
    }
    return TF_EXIT_OK;
}

static int prepare(sender *s, tf_options *o)
{
    if (!tf_cli_operands(o, 0, 2, TF_OPERANDS_MAX,
                         "needs a URI, a channel and a file: twofold send URI CHANNEL FILE...") ||
        !tf_cli_check_channel("send", o->operands[1])) {
        return TF_EXIT_USAGE;
    }
    const size_t count = (size_t)o->operand_count - 2;
    if (s->name != NULL && count > 1) {
        return tf_usage("send", "--as names one file, but %zu are given", count);
    }
    size_t len = (size_t)snprintf(s->channel, sizeof(s->channel), "%s", o->operands[1]);
    s->is_latest = tf_is_below_files(tf_slice_str(s->channel));
    while (len > 1 && s->channel[len - 1] == '/') { /* as people write a folder */
        s->channel[--len] = '\0';
    }
    s->jobs = calloc(count, sizeof(*s->jobs));
    s->targets = calloc(s->is_latest ? count : 1, sizeof(*s->targets));
    s->body = malloc(TF_PART_BYTES);
    if (s->jobs == NULL || s->targets == NULL || s->body == NULL) {
        return tf_cli_error(&s->cli, TF_ERR_NOMEM);
    }
    for (size_t i = 0; i < count; i++) {
        add_job(s, o->operands[2 + i]);
    }
    s->meter.is_shown = isatty(STDERR_FILENO) && !s->cli.verbose;
    return s->job_count > 0 ? check_distinct_names(s) : TF_EXIT_NEGATIVE;
}

int tf_cmd_send(int argc, char **argv)
{
    tf_options o;
    sender s = {.cli = {.command = "send"}, .code = -1};
    int code = tf_options_parse(&o, tf_send_flags, argc, argv, &s) ? prepare(&s, &o) : TF_EXIT_USAGE;
    code = code != TF_EXIT_OK ? code : tf_cli_start(&s.cli, o.operands[0], NULL);
    if (code == TF_EXIT_OK) {
        tf_streams_open(s.cli.node, &s.cli, tf_cli_deadline(&s.cli));
        code = tf_streams_close(send_all(&s));
    }
    code = tf_cli_end(&s.cli, code);
    free(s.jobs);
    free(s.targets);
    free(s.body);
    return code;
}
