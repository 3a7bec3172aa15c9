#include "node/store/log/commit_log.h"

#include <errno.h>

#include "node/store/log/log_room.h"

/* -- open ---------------------------------------------------------------------------------------------------------- */

static tf_err set_defaults(tf_commit_log_config *c, char why[TF_WHY_MAX])
{
    c->segment_size = c->segment_size == 0 ? TF_LOG_SEGMENT_SIZE : c->segment_size;
    c->segments_max = c->segments_max == 0 ? TF_LOG_SEGMENTS : c->segments_max;
    c->ahead = c->ahead == 0 ? 1 : c->ahead;
    c->spare = c->spare == 0 ? TF_LOG_SPARE : c->spare;
    if (c->segment_size < TF_LOG_SEGMENT_SIZE_MIN || c->segment_size > TF_LOG_SEGMENT_SIZE_MAX ||
        c->segment_size % TF_LOG_PAGE != 0) {
        return tf_why(why, "invalid segment size of %llu bytes: expected %u to %u, a multiple of %u",
                      (unsigned long long)c->segment_size, TF_LOG_SEGMENT_SIZE_MIN, TF_LOG_SEGMENT_SIZE_MAX,
                      TF_LOG_PAGE);
    }
    if (c->segments_max < TF_LOG_SEGMENTS_MIN || c->segments_max > TF_LOG_FILES_MAX || c->ahead > c->segments_max / 2) {
        return tf_why(why, "invalid commit log limits: %llu segments, %u in reserve and %llu preallocated",
                      (unsigned long long)c->segments_max, TF_LOG_RESERVE, (unsigned long long)c->ahead);
    }
    return TF_OK;
}

static uint64_t bytes_max(const tf_commit_log_config *c)
{
    uint64_t wanted = c->segments_max * c->segment_size;
    uint64_t least = (TF_LOG_RESERVE + 2) * c->segment_size + TF_LOG_GROUP_MAX + (uint64_t)2 * TF_LOG_PAGE;
    return wanted > least ? wanted : least;
}

/* A name that is seen is also there after a crash, and one that is gone does not come back. */
static tf_err sync_names(const tf_files *files)
{
    tf_err err = files->table->sync_dir(files->ctx, "");
    err = err == TF_OK ? files->table->sync_dir(files->ctx, TF_LOG_FOLDER) : err;
    return err == TF_OK || err == TF_ERR_FULL ? err : TF_ERR_IO;
}

/* A group or a mark is written only to a segment whose name is durable (L41). */
static bool are_names_durable(tf_log_contents found)
{
    for (size_t i = 0; i < found.count; i++) {
        if (found.files[i].used == 0) {
            return false;
        }
    }
    return found.count > 0;
}

static tf_err start(tf_commit_log *log, uint64_t applied_lsn, char why[TF_WHY_MAX])
{
    const tf_files *files = &log->config.files;
    const tf_log_reader_config config = {
        .files = *files, .mem = log->config.mem, .from = applied_lsn, .syncs_sparingly = log->config.first_size != 0};
    tf_err err = files->table->make_dir(files->ctx, TF_LOG_FOLDER);
    if (err != TF_OK) {
        return err == TF_ERR_FULL ? err : TF_ERR_IO;
    }
    err = config.syncs_sparingly ? TF_OK : sync_names(files);
    err = err == TF_OK ? tf_log_reader_new(&log->reader, &config, why) : err;
    if (err == TF_OK && config.syncs_sparingly && !are_names_durable(tf_log_reader_contents(log->reader))) {
        err = sync_names(files);
    }
    return err;
}

tf_err tf_commit_log_open(tf_commit_log **out, const tf_commit_log_config *config, uint64_t applied_lsn,
                          char why[TF_WHY_MAX])
{
    tf_commit_log *log = tf_alloc(config->mem, sizeof(*log));
    if (log == NULL) {
        errno = ENOMEM;
        return TF_ERR_NOMEM;
    }
    *log = (tf_commit_log){.config = *config, .next_lsn = applied_lsn + 1, .released = applied_lsn};
    (void)pthread_mutex_init(&log->lock, NULL);
    (void)pthread_mutex_init(&log->making, NULL);
    tf_err err = set_defaults(&log->config, why);
    if (err == TF_OK) {
        err = start(log, applied_lsn, why);
    }
    if (err != TF_OK) {
        tf_commit_log_close(log);
        return err;
    }
    tf_log_contents found = tf_log_reader_contents(log->reader);
    log->files = (tf_log_files){config->files, config->mem, found.has_key ? found.key : tf_rand_u64(config->rand)};
    log->bytes_max = bytes_max(&log->config);
    log->next_number = found.last_kept + 1;
    *out = log;
    return TF_OK;
}

/* -- recovery ------------------------------------------------------------------------------------------------------ */

/* A file without a group may be written if it is as it should be; what has groups is used until they are released. One
 * with groups that were left out is used until these are overwritten. */
static tf_err add_file(tf_commit_log *log, const tf_log_file *file, uint64_t last)
{
    tf_err err = log->config.find_held == NULL ? TF_ERR_CLOSED : log->config.find_held(log->config.ctx, file->number);
    if (err != TF_OK && err != TF_ERR_CLOSED) {
        return err;
    }
    tf_log_segment segment = {.number = file->number, .size = file->size, .last = file->last, .bad = !file->good};
    segment.is_held = err == TF_OK;
    segment.is_ready = file->last == 0 && file->good && file->size == log->config.segment_size && !segment.is_held;
    segment.is_marked = segment.is_ready && file->used > 0;
    if (file->last > last) {
        segment.last = file->first > last ? 0 : last;
        segment.torn = log->torn_count + 1;
    }
    err = tf_log_room_add(log, &segment);
    log->torn_count += err == TF_OK && segment.torn != 0 ? 1 : 0;
    return err;
}

/* Only an intact log is continued (L43). */
static tf_log_tail find_tail(const tf_commit_log *log, tf_log_contents found)
{
    const bool is_intact = log->torn_count == 0 && log->report.damaged == 0 && log->report.unreadable == 0;
    if (log->config.first_size == 0 || found.count == 0 || !is_intact) {
        return (tf_log_tail){0};
    }
    const tf_log_file *file = &found.files[found.count - 1];
    if (file->first == 0 || file->last != found.last) {
        return (tf_log_tail){0};
    }
    return (tf_log_tail){.number = file->number,
                         .offset = file->used,
                         .room = file->size - file->used,
                         .has_remains = file->has_remains};
}

/* After an error, the next call continues with the file that failed. */
static tf_err finish_recovery(tf_commit_log *log)
{
    tf_log_contents found = tf_log_reader_contents(log->reader);
    while (log->count < found.count) {
        tf_err err = add_file(log, &found.files[log->count], found.last);
        if (err != TF_OK) {
            return err;
        }
    }
    log->next_lsn = found.last + 1;
    log->report = *tf_log_reader_report(log->reader);
    log->tail = find_tail(log, found);
    tf_log_reader_free(log->reader);
    log->reader = NULL;
    return TF_ERR_CLOSED;
}

tf_err tf_commit_log_next(tf_commit_log *log, tf_log_item *out)
{
    if (log->reader == NULL) {
        return TF_ERR_CLOSED;
    }
    tf_err err = tf_log_reader_next(log->reader, out);
    return err == TF_ERR_CLOSED ? finish_recovery(log) : err;
}

const tf_log_report *tf_commit_log_report(const tf_commit_log *log)
{
    return log->reader != NULL ? tf_log_reader_report(log->reader) : &log->report;
}

/* -- the writer ---------------------------------------------------------------------------------------------------- */

uint64_t tf_commit_log_key(const tf_commit_log *log)
{
    return log->files.key;
}

uint64_t tf_commit_log_next_lsn(tf_commit_log *log)
{
    return log->next_lsn;
}

size_t tf_commit_log_group_usual(const tf_commit_log *log)
{
    return (size_t)(log->config.segment_size - TF_LOG_SEGMENT_HEADER - TF_LOG_GROUP_HEADER);
}

bool tf_commit_log_fits(const tf_commit_log *log, size_t bytes)
{
    return log->offset + tf_log_group_span(bytes) <= log->current.size;
}

size_t tf_commit_log_group_max(const tf_commit_log *log)
{
    size_t usual = tf_commit_log_group_usual(log);
    return usual > TF_LOG_GROUP_MAX ? usual : TF_LOG_GROUP_MAX;
}

bool tf_commit_log_is_pending(const tf_commit_log *log)
{
    return log->pending.count > 0;
}

tf_log_place tf_commit_log_place(const tf_commit_log *log)
{
    return log->place;
}

static tf_slice labels_of(const tf_commit_log *log, bool is_first)
{
    return log->config.labels == NULL ? tf_slice_of(NULL, 0) : log->config.labels(log->config.ctx, is_first);
}

static uint64_t span_of_labels(tf_slice labels)
{
    return labels.len == 0 ? 0 : tf_log_group_span(labels.len);
}

static uint64_t span_of(tf_slice labels, const tf_commit_group *group)
{
    return span_of_labels(labels) + tf_log_group_span(group->records.len);
}

/* Fills `parts` with the header, the records and the padding of a group. */
static void frame(const tf_commit_log *log, uint64_t segment, const tf_commit_group *group,
                  uint8_t bytes[TF_LOG_GROUP_HEADER], tf_slice parts[3])
{
    static const uint8_t zeros[TF_LOG_BLOCK];
    const tf_log_group header = {.segment = segment,
                                 .first = log->next_lsn,
                                 .durable = log->next_lsn - 1,
                                 .count = group->count,
                                 .size = (uint32_t)group->records.len};
    tf_log_group_write(bytes, log->files.key, &header);
    parts[0] = tf_slice_of(bytes, TF_LOG_GROUP_HEADER);
    parts[1] = group->records;
    parts[2] = tf_slice_of(zeros, (size_t)tf_log_group_span(header.size) - TF_LOG_GROUP_HEADER - header.size);
}

/* What one write puts into a segment: labels, if there are any, and a group. */
typedef struct framed {
    uint8_t headers[2][TF_LOG_GROUP_HEADER];
    tf_slice parts[6];
    size_t count;
} framed;

static void frame_both(const tf_commit_log *log, uint64_t segment, tf_slice labels, const tf_commit_group *group,
                       framed *out)
{
    size_t before = labels.len > 0 ? 3 : 0;
    if (before > 0) {
        frame(log, segment, &(tf_commit_group){.records = labels}, out->headers[0], out->parts);
    }
    frame(log, segment, group, out->headers[1], out->parts + before);
    out->count = before + 3;
}

static tf_err write_at(tf_commit_log *log, const tf_log_segment *segment, uint64_t offset, tf_slice labels,
                       const tf_commit_group *group)
{
    framed bytes;
    const tf_files *files = &log->config.files;
    frame_both(log, segment->number, labels, group, &bytes);
    return files->table->write_at(files->ctx, segment->file, offset, bytes.parts, bytes.count);
}

/* One write, one sync. */
static tf_err write_group(tf_commit_log *log, const tf_log_segment *segment, uint64_t offset, tf_slice labels,
                          const tf_commit_group *group)
{
    tf_err err = write_at(log, segment, offset, labels, group);
    err = err == TF_OK ? tf_files_sync(&log->config.files, segment->file) : err;
    return err == TF_OK ? TF_OK : tf_log_room_failed(log, err);
}

static void written(tf_commit_log *log, tf_slice labels, const tf_commit_group *group)
{
    log->offset += span_of_labels(labels);
    log->place = (tf_log_place){.segment = log->current.number,
                                .key = log->files.key,
                                .segment_size = (uint32_t)log->current.size,
                                .offset = (uint32_t)log->offset + TF_LOG_GROUP_HEADER,
                                .size = (uint32_t)group->records.len};
    log->offset += tf_log_group_span(group->records.len);
    log->next_lsn += group->count;
    log->current.last = log->next_lsn - 1;
    log->groups++;
}

/* Writes on in another segment; the old one is kept until it is released. */
static void move_to(tf_commit_log *log, const tf_log_segment *segment)
{
    if (log->current.file != NULL) {
        tf_log_room_keep(log, log->current);
    }
    log->current = *segment;
    log->current.last = 0;
    log->offset = TF_LOG_SEGMENT_HEADER;
}

static bool fits(const tf_commit_log *log, uint64_t span)
{
    return log->current.size - log->offset >= span;
}

/* A process that has dropped its privileges can open no other segment, and its open one may be small. That one gets room
 * for at least a full segment more. Its header keeps the old size, so it is read but never reused. */
static bool enlarge(tf_commit_log *log, uint64_t span)
{
    const tf_files *files = &log->config.files;
    const uint64_t size = 2 * log->config.segment_size;
    const bool helps = log->config.first_size != 0 && log->current.file != NULL && log->offset + span <= size;
    if (!helps || files->table->set_size(files->ctx, log->current.file, size) != TF_OK) {
        return false;
    }
    log->bytes += size - log->current.size;
    log->current.size = size;
    log->current.bad = true;
    return true;
}

/* Only the first group after the recovery can continue the last segment. */
static bool move_to_tail(tf_commit_log *log, uint64_t span)
{
    tf_log_segment segment;
    const tf_log_tail tail = log->tail;
    log->tail = (tf_log_tail){0};
    if (span > tail.room || !tf_log_room_take_tail(log, &tail, &segment)) {
        return false;
    }
    log->current = segment;
    log->offset = tail.offset;
    return true;
}

/* If the disk has no room for another segment, the current one is left all the same, so that it can be freed. */
static tf_err move_on(tf_commit_log *log, uint64_t span, bool frees_room)
{
    if (move_to_tail(log, span)) {
        return TF_OK;
    }
    tf_log_segment segment;
    tf_err err = tf_log_room_take(log, span, frees_room, &segment);
    if (err == TF_ERR_IO && log->error == EACCES && enlarge(log, span)) {
        return TF_OK;
    }
    if (err == TF_ERR_FULL && !frees_room && log->current.file != NULL) {
        tf_log_room_keep(log, log->current);
        log->current = (tf_log_segment){0};
        log->offset = 0;
        err = tf_log_room_take(log, span, frees_room, &segment);
    }
    if (err == TF_OK) {
        move_to(log, &segment);
    }
    return err;
}

static tf_err make_place(tf_commit_log *log, uint64_t span, bool frees_room)
{
    tf_err err = tf_log_room_admit(log, frees_room);
    return err != TF_OK || fits(log, span) ? err : move_on(log, span, frees_room);
}

tf_err tf_commit_log_make_place(tf_commit_log *log, size_t bytes)
{
    return make_place(log, tf_log_group_span(bytes), false);
}

tf_err tf_commit_log_extend(tf_commit_log *log, size_t bytes)
{
    tf_log_segment segment;
    tf_err err = make_place(log, tf_log_group_span(bytes), true);
    if (err != TF_OK && log->torn_erased == log->torn_count) {
        err = tf_log_room_take_extra(log, tf_log_group_span(bytes), &segment);
        if (err == TF_OK) {
            move_to(log, &segment);
        }
    }
    return err;
}

static tf_err write_next(tf_commit_log *log, tf_slice labels, const tf_commit_group *group, bool has_failed)
{
    if (has_failed || write_group(log, &log->current, log->offset, labels, group) != TF_OK) {
        log->pending = *group;
        return TF_ERR_IO;
    }
    written(log, labels, group);
    return TF_OK;
}

bool tf_commit_log_start(tf_commit_log *log, const tf_commit_group *group, int event_fd)
{
    const tf_files *files = &log->config.files;
    TF_ASSERT(log->reader == NULL && !tf_commit_log_is_pending(log) && log->started.group.count == 0);
    if (files->table->start_write == NULL || log->offset <= TF_LOG_SEGMENT_HEADER || !tf_log_room_is_ready(log)) {
        return false;
    }
    tf_slice labels = labels_of(log, false);
    if (!fits(log, span_of(labels, group))) {
        return false;
    }
    framed bytes;
    frame_both(log, log->current.number, labels, group, &bytes);
    log->started = (tf_log_started){.group = *group, .labels = labels};
    log->started.is_running =
        files->table->start_write(files->ctx, log->current.file, log->offset, bytes.parts, bytes.count, event_fd);
    return true;
}

tf_err tf_commit_log_finish(tf_commit_log *log, bool waits)
{
    const tf_files *files = &log->config.files;
    tf_log_started *started = &log->started;
    tf_err err = started->is_running ? files->table->finish_write(files->ctx, waits) : TF_ERR_USAGE;
    started->is_running = err == TF_ERR_AGAIN;
    if (err == TF_OK) {
        written(log, started->labels, &started->group);
        *started = (tf_log_started){0};
    } else if (err != TF_ERR_AGAIN && err != TF_ERR_USAGE) {
        (void)tf_log_room_failed(log, err);
        started->has_failed = true;
        return TF_ERR_USAGE;
    }
    return err;
}

tf_err tf_commit_log_append(tf_commit_log *log, const tf_commit_group *group)
{
    TF_ASSERT(log->reader == NULL && !tf_commit_log_is_pending(log) && !log->started.is_running);
    if (log->started.group.count > 0) { /* the same bytes in the same place, since some may be there already */
        tf_log_started started = log->started;
        log->started = (tf_log_started){0};
        return write_next(log, started.labels, group, started.has_failed);
    }
    TF_ASSERT(group->count > 0 && group->records.len >= (size_t)group->count * TF_RECORD_HEADER);
    if (group->records.len > tf_commit_log_group_max(log)) {
        return TF_ERR_LIMIT_BYTES;
    }
    tf_slice labels = labels_of(log, log->offset <= TF_LOG_SEGMENT_HEADER);
    tf_err err = tf_log_room_admit(log, group->frees_room);
    if (err == TF_OK && !fits(log, span_of(labels, group))) {
        labels = labels_of(log, true);
        err = move_on(log, span_of(labels, group), group->frees_room);
    }
    return err == TF_OK ? write_next(log, labels, group, false) : err;
}

tf_err tf_commit_log_retry(tf_commit_log *log)
{
    tf_log_segment segment;
    TF_ASSERT(tf_commit_log_is_pending(log));
    tf_slice labels = labels_of(log, true);
    tf_err err = tf_log_room_take(log, span_of(labels, &log->pending), true, &segment);
    if (err != TF_OK) {
        return err;
    }
    if (write_group(log, &segment, TF_LOG_SEGMENT_HEADER, labels, &log->pending) != TF_OK) {
        tf_log_room_drop(log, segment);
        return TF_ERR_IO;
    }
    log->current.bad = true;
    move_to(log, &segment);
    written(log, labels, &log->pending);
    log->given_up++;
    log->pending.count = 0;
    return TF_OK;
}

/* -- close --------------------------------------------------------------------------------------------------------- */

/* A group without records names the last one durable, so that damage of it is not taken for a torn end (L11). Without it
 * all is well, too. */
static void write_mark(tf_commit_log *log)
{
    if (log->started.group.count > 0 && tf_commit_log_finish(log, true) != TF_OK) {
        return;
    }
    if (!tf_commit_log_is_pending(log) && log->current.size - log->offset >= TF_LOG_BLOCK) {
        (void)write_at(log, &log->current, log->offset, tf_slice_of(NULL, 0), &(tf_commit_group){.count = 0});
    }
}

void tf_commit_log_close(tf_commit_log *log)
{
    if (log == NULL) {
        return;
    }
    const tf_mem *mem = log->config.mem;
    write_mark(log);
    tf_files_close(&log->config.files, log->current.file);
    tf_log_reader_free(log->reader);
    (void)pthread_mutex_destroy(&log->making);
    (void)pthread_mutex_destroy(&log->lock);
    tf_free(mem, log->segments, log->capacity * sizeof(*log->segments));
    tf_free(mem, log, sizeof(*log));
}
