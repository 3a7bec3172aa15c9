#include "node/cli/outcomes.h"

#include <stdio.h>
#include <stdlib.h>
#include <xxhash.h>

#include "node/base/bridge_id.h"
#include "node/base/name.h"
#include "node/cli/file_part.h"
#include "node/sys/text.h"
#include "proto/amounts.h"
#include "proto/map.h"

/* A record can have an earlier timestamp than its command, if the relay's clock has stepped back between the two. */
#define CLOCK_STEP_MS (UINT64_C(7) * 24 * 60 * 60 * 1000)
#define MAP_ENTRY_BYTES 48u
#define NONE SIZE_MAX

typedef struct array {
    void *items;
    size_t count;
    size_t capacity;
} array;

typedef struct command {
    tf_activity message; /* it owns its id and body */
    uint64_t hash;       /* of the client id that a bridge gives it; of a file, the key of its short hash */
    bool is_shown;
    bool is_incomplete; /* of a file */
} command;

typedef struct command_channel {
    char name[TF_CHANNEL_NAME_MAX + 1];
    size_t begin; /* its commands */
    size_t end;
} command_channel;

/* What the records say about one command on one vehicle. */
typedef struct report {
    tf_command_state state;
    unsigned exit;
    uint64_t time_ms;
    uint64_t file_hash;
} report;

/* The times are by the clock of the relay that has the commands. */
typedef struct vehicle {
    char name[TF_CHANNEL_NAME_MAX + 1];
    uint64_t began_ms;      /* its first record; 0: before those that were read */
    uint64_t heard_ms;      /* it has reported all that it started until then */
    uint64_t incomplete_ms; /* it may have run commands of until then without a record here */
    size_t first_reported;  /* of the commands of the channel that is being visited; NONE: it has no report there */
    size_t last_reported;
    bool is_addressee;
    bool has_unpushed_record; /* so its name need not be that of a peer */
    bool is_removed;
} vehicle;

struct tf_outcomes {
    const char *commands_pattern;
    const char *results_pattern;
    bool is_for_files;
    array commands;
    array channels;
    array vehicles;
    array reports;
    tf_map vehicle_by_name; /* both have 1 + the index */
    tf_map report_by_key;
    uint64_t seed; /* of their keys, which other machines must not choose */
    size_t bytes;
    bool has_found_addressees;
    bool needs_all_vehicles;
    struct {
        char channel[TF_CHANNEL_NAME_MAX + 1];
        uint64_t pushed_seq; /* of the previous record, on the vehicle; 0: unknown */
        size_t running;      /* the report of the command that has started last, or NONE */
    } reading;
};

/* -- names --------------------------------------------------------------------------------------------------------- */

bool tf_outcomes_pattern_is_valid(const char *pattern)
{
    const char *star = strchr(pattern, '*');
    return star != NULL && strchr(star + 1, '*') == NULL && strchr(pattern, '?') == NULL;
}

/* The level of the channel's name in which this offset lies. */
static tf_slice level_at(const char *channel, size_t offset)
{
    while (offset > 0 && channel[offset - 1] != '/') {
        offset--;
    }
    return tf_slice_of(channel + offset, strcspn(channel + offset, "/"));
}

/* The level at the pattern's *, or the last level if it has none. */
static tf_slice vehicle_name(const char *pattern, const char *channel)
{
    return level_at(channel, (size_t)tf_min(strcspn(pattern, "*"), strlen(channel)));
}

/* The subfolder in which `receive` puts the file of this channel, if it follows all files. */
static tf_slice subfolder_of(const char *channel, char out[TF_SUBFOLDER_MAX + 1])
{
    tf_slice origin;
    out[0] = '\0';
    if (tf_file_origin(TF_FILES_PREFIX "*", channel, true, &origin)) {
        tf_file_subfolder(origin, out);
    }
    return tf_slice_str(out);
}

static uint64_t name_key(const tf_outcomes *o, tf_slice name)
{
    return XXH3_64bits_withSeed(name.data, name.len, o->seed);
}

static bool is_for_all(const command_channel *channel)
{
    return strchr(channel->name, '/') == NULL;
}

/* -- memory -------------------------------------------------------------------------------------------------------- */

tf_outcomes *tf_outcomes_new(const char *commands, const char *results)
{
    tf_outcomes *o = calloc(1, sizeof(*o));
    if (o != NULL) {
        o->commands_pattern = commands;
        o->results_pattern = results;
        o->is_for_files = tf_is_below_files(tf_slice_str(commands));
        o->seed = tf_rand_u64(tf_edge_rand());
        tf_map_init(&o->vehicle_by_name, tf_edge_mem(), o->seed);
        tf_map_init(&o->report_by_key, tf_edge_mem(), o->seed);
    }
    return o;
}

void tf_outcomes_free(tf_outcomes *o)
{
    if (o == NULL) {
        return;
    }
    const command *commands = o->commands.items;
    for (size_t i = 0; i < o->commands.count; i++) {
        free((void *)(uintptr_t)commands[i].message.id.data);
        free((void *)(uintptr_t)commands[i].message.body.data);
    }
    free(o->commands.items);
    free(o->channels.items);
    free(o->vehicles.items);
    free(o->reports.items);
    tf_map_clear(&o->vehicle_by_name);
    tf_map_clear(&o->report_by_key);
    free(o);
}

/* Appends a zeroed item. `extra_bytes` are what it needs elsewhere. */
static tf_err append(tf_outcomes *o, array *to, size_t size, size_t extra_bytes)
{
    o->bytes += 2 * size + extra_bytes;
    if (o->bytes > TF_OUTCOMES_BYTES_MAX) {
        return TF_ERR_LIMIT_BYTES;
    }
    if (to->count == to->capacity) {
        void *larger = reallocarray(to->items, 2 * to->capacity + 1, size);
        if (larger == NULL) {
            return TF_ERR_NOMEM;
        }
        to->items = larger;
        to->capacity = 2 * to->capacity + 1;
    }
    memset((char *)to->items + to->count++ * size, 0, size);
    return TF_OK;
}

/* -- commands and vehicles ----------------------------------------------------------------------------------------- */

static tf_err add_channel(tf_outcomes *o, const char *name)
{
    const command_channel *known = o->channels.items;
    if (o->channels.count > 0 && strcmp(known[o->channels.count - 1].name, name) == 0) {
        return TF_OK;
    }
    const tf_err err = append(o, &o->channels, sizeof(command_channel), 0);
    if (err == TF_OK) {
        command_channel *channel = (command_channel *)o->channels.items + o->channels.count - 1;
        (void)snprintf(channel->name, sizeof(channel->name), "%s", name);
        channel->begin = channel->end = o->commands.count;
    }
    return err;
}

static tf_err add_command(tf_outcomes *o, const char *channel, const tf_activity *message, command added)
{
    const tf_slice body = added.is_shown ? message->body : (tf_slice){};
    tf_err err = add_channel(o, channel);
    err = err != TF_OK ? err : append(o, &o->commands, sizeof(command), message->id.len + body.len);
    if (err != TF_OK) {
        return err;
    }
    const char *id_copy = tf_text_copy(message->id);
    const char *body_copy = tf_text_copy(body);
    added.message = (tf_activity){.seq = message->seq,
                                  .id = tf_slice_of(id_copy, message->id.len),
                                  .timestamp_ms = message->timestamp_ms,
                                  .body = tf_slice_of(body_copy, body.len),
                                  .expires_ms = message->expires_ms};
    ((command *)o->commands.items)[o->commands.count - 1] = added;
    ((command_channel *)o->channels.items)[o->channels.count - 1].end = o->commands.count;
    return id_copy != NULL && body_copy != NULL ? TF_OK : TF_ERR_NOMEM;
}

/* Its body becomes the hash and the path, as a report has them. */
static tf_err add_file(tf_outcomes *o, const char *channel, const tf_activity *message)
{
    tf_file_part part;
    char subfolder[TF_SUBFOLDER_MAX + 1];
    char text[TF_FILE_REPORT_MAX];
    if (tf_file_part_read(message->meta, message->body.len, &part) != NULL) {
        return TF_OK;
    }
    const char *slash = subfolder_of(channel, subfolder).len > 0 ? "/" : "";
    (void)snprintf(text, sizeof(text), "%.*s %s%s%s", TF_HASH_SHORT_DIGITS, part.sha256.text, subfolder, slash,
                   part.name);
    tf_activity shown = *message;
    shown.body = tf_slice_str(text);
    return add_command(o, channel, &shown,
                       (command){.hash = name_key(o, tf_slice_of(text, TF_HASH_SHORT_DIGITS)),
                                 .is_shown = true,
                                 .is_incomplete = !tf_file_part_is_last(&part)});
}

tf_err tf_outcomes_add_command(tf_outcomes *o, const char *channel, const tf_activity *message, bool is_shown)
{
    if (o->is_for_files) {
        return is_shown ? add_file(o, channel, message) : TF_OK;
    }
    const tf_slice parts[] = {message->id, tf_slice_of(message->sender.bytes, TF_NODE_ID_LEN), message->client_id,
                              message->meta, message->body};
    tf_file_part part;
    tf_activity shown = *message;
    if (tf_file_part_read(message->meta, message->body.len, &part) == NULL) {
        shown.body = tf_slice_str(part.name);
    }
    return add_command(
        o, channel, &shown,
        (command){.hash = tf_bridge_id_hash(parts, sizeof(parts) / sizeof(parts[0])), .is_shown = is_shown});
}

uint64_t tf_outcomes_records_from(const tf_outcomes *o, uint64_t now_ms)
{
    if (o->is_for_files && o->commands.count > 0) { /* a vehicle may have had the same file long ago */
        return 0;
    }
    const command *commands = o->commands.items;
    uint64_t oldest = UINT64_MAX;
    for (size_t i = 0; i < o->commands.count; i++) {
        oldest = commands[i].is_shown ? tf_min(oldest, tf_min(commands[i].message.timestamp_ms, now_ms)) : oldest;
    }
    return oldest == UINT64_MAX ? oldest : oldest - tf_min(oldest, CLOCK_STEP_MS);
}

/* NULL: it has no channel of results. */
static vehicle *find_vehicle(const tf_outcomes *o, tf_slice name)
{
    const uint64_t found = tf_map_value(&o->vehicle_by_name, name_key(o, name));
    return found != 0 ? (vehicle *)o->vehicles.items + found - 1 : NULL;
}

static vehicle *find_addressee(const tf_outcomes *o, const command_channel *channel)
{
    char subfolder[TF_SUBFOLDER_MAX + 1];
    if (o->is_for_files) {
        return find_vehicle(o, subfolder_of(channel->name, subfolder));
    }
    return is_for_all(channel) ? NULL : find_vehicle(o, vehicle_name(o->commands_pattern, channel->name));
}

tf_err tf_outcomes_add_results(tf_outcomes *o, const char *channel)
{
    const tf_slice name = vehicle_name(o->results_pattern, channel);
    if (find_vehicle(o, name) != NULL) {
        return TF_OK;
    }
    const tf_err err = append(o, &o->vehicles, sizeof(vehicle), MAP_ENTRY_BYTES);
    if (err != TF_OK) {
        return err;
    }
    vehicle *added = (vehicle *)o->vehicles.items + o->vehicles.count - 1;
    (void)snprintf(added->name, sizeof(added->name), "%.*s", (int)name.len, (const char *)name.data);
    return tf_map_put(&o->vehicle_by_name, name_key(o, name), o->vehicles.count);
}

bool tf_outcomes_needs_results(tf_outcomes *o, const char *channel)
{
    const command_channel *channels = o->channels.items;
    for (size_t i = 0; !o->has_found_addressees && i < o->channels.count; i++) {
        vehicle *addressee = find_addressee(o, &channels[i]);
        if (addressee != NULL) {
            addressee->is_addressee = true;
        } else {
            o->needs_all_vehicles = true;
        }
    }
    o->has_found_addressees = true;
    const vehicle *v = find_vehicle(o, vehicle_name(o->results_pattern, channel));
    return v != NULL && (o->needs_all_vehicles || v->is_addressee);
}

const char *tf_outcomes_next_peer(const tf_outcomes *o, size_t *position)
{
    while (o->needs_all_vehicles && *position < o->vehicles.count) {
        const vehicle *v = (const vehicle *)o->vehicles.items + (*position)++;
        if (!v->has_unpushed_record && tf_peer_name_is_valid(tf_slice_str(v->name))) {
            return v->name;
        }
    }
    return NULL;
}

void tf_outcomes_mark_removed(tf_outcomes *o, const char *name)
{
    find_vehicle(o, tf_slice_str(name))->is_removed = true;
}

/* -- records ------------------------------------------------------------------------------------------------------- */

/* A hash names a command exactly. Without one, its time serves, which a step of the clock can change. */
static uint64_t report_key(const tf_outcomes *o, const vehicle *v, uint64_t seq, uint64_t hash, uint64_t time_ms)
{
    const uint64_t parts[] = {(uint64_t)(v - (const vehicle *)o->vehicles.items), seq, hash, hash != 0 ? 0 : time_ms};
    return XXH3_64bits_withSeed(parts, sizeof(parts), o->seed);
}

static void note_times(vehicle *v, const tf_activity *message, const tf_command_record *record)
{
    /* Neither time alone is proof: the vehicle's clock may be ahead, and the record may have waited for a link. */
    const tf_bridge_source pushed = tf_bridge_id_read(message->client_id);
    const uint64_t written_ms = pushed.seq != 0 ? tf_min(pushed.time_ms, message->timestamp_ms) : message->timestamp_ms;
    v->heard_ms = tf_max(v->heard_ms, tf_max(written_ms, tf_min(record->source_time_ms, message->timestamp_ms)));
    if (message->seq == 1) {
        v->began_ms = message->timestamp_ms;
    }
    if (record->follows[0] != '\0') {
        v->incomplete_ms = tf_max(v->incomplete_ms, message->timestamp_ms);
    }
}

/* The vehicle's own numbers show records that are missing, and a store that was replaced. */
static void note_sequence(tf_outcomes *o, vehicle *v, const tf_activity *message)
{
    const uint64_t seq = tf_bridge_id_read(message->client_id).seq;
    const bool knows_previous = o->reading.pushed_seq != 0 || message->seq == 1;
    if (seq != 0 && (knows_previous ? seq != o->reading.pushed_seq + 1 : seq == 1)) {
        v->incomplete_ms = tf_max(v->incomplete_ms, message->timestamp_ms);
    }
    o->reading.pushed_seq = seq;
    v->has_unpushed_record |= seq == 0;
}

/* An agent runs one command at a time, so a later start ends the earlier one. Its outcome may still follow. */
static void set_running(tf_outcomes *o, size_t index, uint64_t time_ms)
{
    report *earlier = o->reading.running != NONE ? (report *)o->reports.items + o->reading.running : NULL;
    if (earlier != NULL && o->reading.running != index && earlier->state == TF_COMMAND_RUNNING) {
        *earlier = (report){.state = TF_COMMAND_INTERRUPTED, .time_ms = time_ms};
    }
    o->reading.running = index;
}

/* Adds an empty report if the key has none. */
static tf_err index_of_report(tf_outcomes *o, uint64_t key, size_t *index)
{
    tf_err err = TF_OK;
    if (!tf_map_get(&o->report_by_key, key, NULL)) {
        err = append(o, &o->reports, sizeof(report), MAP_ENTRY_BYTES);
        err = err != TF_OK ? err : tf_map_put(&o->report_by_key, key, o->reports.count);
    }
    *index = (size_t)tf_map_value(&o->report_by_key, key) - 1;
    return err;
}

static tf_err add_report(tf_outcomes *o, const vehicle *v, const tf_command_record *record, uint64_t time_ms)
{
    size_t index = 0;
    const tf_err err =
        index_of_report(o, report_key(o, v, record->source_seq, record->source_hash, record->source_time_ms), &index);
    if (err != TF_OK) {
        return err;
    }
    report *known = (report *)o->reports.items + index;
    if (known->state == TF_COMMAND_DONE || known->state == TF_COMMAND_FAILED) {
        return TF_OK; /* the late record of an agent that was replaced must not hide an outcome */
    }
    *known = (report){.state = record->state, .exit = record->exit, .time_ms = time_ms};
    if (record->state == TF_COMMAND_RUNNING) {
        set_running(o, index, time_ms);
    }
    return TF_OK;
}

static uint64_t path_key(const tf_outcomes *o, const vehicle *v, tf_slice path)
{
    return report_key(o, v, 0, name_key(o, path), 0);
}

/* With its slash. It is empty if the path has no subfolder. */
static tf_slice subfolder_in(tf_slice path)
{
    const uint8_t *slash = memchr(path.data, '/', path.len);
    return tf_slice_of(path.data, slash != NULL ? (size_t)(slash - path.data) + 1 : 0);
}

/* The last report on a path counts. An empty one on its subfolder says that the vehicle gets such files. */
static tf_err add_file_report(tf_outcomes *o, const vehicle *v, const tf_activity *message)
{
    tf_file_report file;
    size_t index = 0;
    if (!tf_file_report_read(message->body, &file)) {
        return TF_OK;
    }
    tf_err err = index_of_report(o, path_key(o, v, subfolder_in(file.path)), &index);
    err = err != TF_OK ? err : index_of_report(o, path_key(o, v, file.path), &index);
    if (err == TF_OK) {
        ((report *)o->reports.items)[index] = (report){.state = file.is_ok ? TF_COMMAND_OK : TF_COMMAND_FAILED,
                                                       .time_ms = message->timestamp_ms,
                                                       .file_hash = name_key(o, file.hash)};
    }
    return err;
}

tf_err tf_outcomes_add_record(tf_outcomes *o, const char *channel, const tf_activity *message)
{
    vehicle *v = find_vehicle(o, vehicle_name(o->results_pattern, channel));
    TF_ASSERT(v != NULL);
    if (strcmp(o->reading.channel, channel) != 0) {
        (void)snprintf(o->reading.channel, sizeof(o->reading.channel), "%s", channel);
        o->reading.pushed_seq = 0;
        o->reading.running = NONE;
    }
    note_sequence(o, v, message);
    if (o->is_for_files) {
        return add_file_report(o, v, message);
    }
    tf_command_record record;
    if (!tf_command_record_read(message->body, &record)) {
        return TF_OK;
    }
    note_times(v, message, &record);
    if (record.state == TF_COMMAND_READY) {
        set_running(o, NONE, message->timestamp_ms);
    }
    const bool names_command = record.state != TF_COMMAND_READY && record.source_seq != 0;
    return names_command ? add_report(o, v, &record, message->timestamp_ms) : TF_OK;
}

/* -- states -------------------------------------------------------------------------------------------------------- */

static const report *find_report(const tf_outcomes *o, const vehicle *v, const command *c)
{
    uint64_t found = tf_map_value(&o->report_by_key, report_key(o, v, c->message.seq, c->hash, 0));
    if (found == 0) {
        found = tf_map_value(&o->report_by_key, report_key(o, v, c->message.seq, 0, c->message.timestamp_ms));
    }
    return found != 0 ? (const report *)o->reports.items + found - 1 : NULL;
}

/* False: the vehicle has reported none of the channel's commands. */
static bool find_reported(const tf_outcomes *o, vehicle *v, const command_channel *channel)
{
    v->first_reported = NONE;
    v->last_reported = 0;
    for (size_t i = channel->begin; i < channel->end; i++) {
        if (find_report(o, v, (const command *)o->commands.items + i) != NULL) {
            v->first_reported = v->first_reported == NONE ? i : v->first_reported;
            v->last_reported = i;
        }
    }
    return v->first_reported != NONE;
}

/* An offline vehicle may have run the command. Its records arrive in order, so only a later one rules that out. */
static tf_command_state state_without_record(const vehicle *v, const tf_activity *message, size_t index,
                                             uint64_t now_ms)
{
    const bool is_passed = index < v->last_reported;
    const bool is_overdue = message->expires_ms != 0 && message->expires_ms <= now_ms;
    if (v->incomplete_ms != 0 && message->timestamp_ms <= v->incomplete_ms) {
        return TF_COMMAND_UNKNOWN;
    }
    if (is_overdue) {
        /* A timestamp beyond the expiry shows that the relay's clock was ahead, and so may be the times of records. */
        const bool is_heard_later = v->heard_ms >= message->expires_ms && message->timestamp_ms <= message->expires_ms;
        return is_passed || is_heard_later ? TF_COMMAND_EXPIRED : TF_COMMAND_OVERDUE;
    }
    return is_passed ? TF_COMMAND_UNKNOWN : TF_COMMAND_WAITING;
}

typedef struct visitor {
    bool (*visit)(void *ctx, const tf_outcome *outcome);
    void *ctx;
    uint64_t now_ms;
} visitor;

/* `record` may be NULL. */
static bool visit_row(const visitor *to, tf_outcome row, const vehicle *v, const report *record, size_t index)
{
    row.vehicle = tf_slice_str(v->name);
    if (record != NULL) {
        row.state = record->state;
        row.exit = record->exit;
        row.reported_ms = record->time_ms;
    } else {
        row.state = state_without_record(v, row.command, index, to->now_ms);
    }
    return to->visit(to->ctx, &row);
}

/* A channel is for the vehicle that its name gives. If that one has no agent, the channel is for the vehicles that have
 * reported its commands, each from its first report on. A channel for all is also for those whose agent had begun. */
static bool visit_channel(tf_outcomes *o, const command_channel *channel, const visitor *to)
{
    vehicle *addressee = find_addressee(o, channel);
    vehicle *vehicles = addressee != NULL ? addressee : o->vehicles.items;
    const size_t count = addressee != NULL ? 1 : o->vehicles.count;
    bool is_reported = false;
    for (size_t at = 0; at < count; at++) {
        is_reported |= find_reported(o, &vehicles[at], channel);
    }
    vehicle without_agent = {};
    const tf_slice name = vehicle_name(o->commands_pattern, channel->name);
    (void)snprintf(without_agent.name, sizeof(without_agent.name), "%.*s", (int)name.len, (const char *)name.data);
    bool goes_on = true;
    for (size_t i = channel->begin; goes_on && i < channel->end; i++) {
        const command *c = (const command *)o->commands.items + i;
        const tf_outcome row = {.channel = channel->name, .command = &c->message};
        if (c->is_shown && addressee == NULL && !is_reported && !is_for_all(channel)) {
            goes_on = visit_row(to, row, &without_agent, NULL, i);
        }
        for (size_t at = 0; c->is_shown && goes_on && at < count; at++) {
            const vehicle *v = &vehicles[at];
            const bool has_begun = is_for_all(channel) && v->began_ms <= c->message.timestamp_ms;
            const bool has_left = v->is_removed && (v->first_reported == NONE || i > v->last_reported);
            if (v == addressee || ((v->first_reported <= i || has_begun) && !has_left)) {
                goes_on = visit_row(to, row, v, find_report(o, v, c), i);
            }
        }
    }
    return goes_on;
}

static const report *find_path(const tf_outcomes *o, const vehicle *v, tf_slice path)
{
    const uint64_t found = tf_map_value(&o->report_by_key, path_key(o, v, path));
    return found != 0 ? (const report *)o->reports.items + found - 1 : NULL;
}

/* A file is for the vehicle that its subfolder names, for all, or for those that have had files in that subfolder. If
 * there is none, one row has the subfolder in place of a vehicle. */
static bool visit_file(tf_outcomes *o, const command_channel *channel, const visitor *to)
{
    const command *file = (const command *)o->commands.items + channel->begin;
    const tf_slice body = file->message.body;
    const tf_slice path = tf_slice_of(body.data + TF_HASH_SHORT_DIGITS + 1, body.len - TF_HASH_SHORT_DIGITS - 1);
    const tf_slice subfolder = subfolder_in(path);
    const tf_slice name = tf_slice_of(path.data + subfolder.len, path.len - subfolder.len);
    const vehicle *addressee = find_addressee(o, channel);
    const vehicle *vehicles = addressee != NULL ? addressee : o->vehicles.items;
    const tf_outcome unreported = {.vehicle = tf_slice_of(path.data, subfolder.len - (subfolder.len > 0)),
                                   .channel = channel->name,
                                   .command = &file->message,
                                   .state = file->is_incomplete ? TF_COMMAND_INCOMPLETE : TF_COMMAND_WAITING};
    const bool is_for_each = tf_slice_eq(subfolder, tf_slice_str("all/"));
    bool has_row = false;
    for (size_t at = 0; at < (addressee != NULL ? 1 : o->vehicles.count); at++) {
        const vehicle *v = &vehicles[at];
        const report *last = find_path(o, v, path);
        last = last != NULL ? last : find_path(o, v, name); /* from a receiver of only this subfolder */
        const bool is_reported = last != NULL && last->file_hash == file->hash;
        if (v != addressee && (v->is_removed || !(is_reported || is_for_each || find_path(o, v, subfolder) != NULL))) {
            continue;
        }
        tf_outcome row = unreported;
        row.vehicle = tf_slice_str(v->name);
        row.state = is_reported ? last->state : row.state;
        row.reported_ms = is_reported ? last->time_ms : 0;
        has_row = true;
        if (!to->visit(to->ctx, &row)) {
            return false;
        }
    }
    return has_row || to->visit(to->ctx, &unreported);
}

void tf_outcomes_visit(tf_outcomes *o, uint64_t now_ms, bool (*visit)(void *ctx, const tf_outcome *outcome), void *ctx)
{
    const visitor to = {.visit = visit, .ctx = ctx, .now_ms = now_ms};
    const command_channel *channels = o->channels.items;
    bool goes_on = true;
    for (size_t i = 0; goes_on && i < o->channels.count; i++) {
        goes_on = o->is_for_files ? visit_file(o, &channels[i], &to) : visit_channel(o, &channels[i], &to);
    }
}
