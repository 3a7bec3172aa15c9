#include "node/store/log/log_room.h"

#include <errno.h>

#define SMALL_FILES 4096u /* a new segment is at least this part of its log, to stay below TF_LOG_FILES_MAX */

typedef enum state {
    READY,      /* for the writer to take */
    USED,       /* it holds records that are not released, or groups to erase */
    RECYCLABLE, /* free, and it can become a ready segment */
    REMOVABLE   /* free, but it can only leave the log */
} state;

tf_err tf_log_room_failed(tf_commit_log *log, tf_err err)
{
    log->error = errno;
    log->failures++;
    return err == TF_ERR_FULL || err == TF_ERR_NOMEM ? err : TF_ERR_IO;
}

/* -- the list of segments ------------------------------------------------------------------------------------------ */

/* The lock is held. */
static state state_of(const tf_commit_log *log, const tf_log_segment *segment)
{
    if (segment->is_ready) {
        return READY;
    }
    if (segment->last > log->released || segment->torn > log->torn_erased) {
        return USED;
    }
    return !segment->bad && !segment->is_held && segment->size == log->config.segment_size ? RECYCLABLE : REMOVABLE;
}

static size_t count(tf_commit_log *log, state wanted)
{
    size_t found = 0;
    (void)pthread_mutex_lock(&log->lock);
    for (size_t i = 0; i < log->count; i++) {
        found += state_of(log, &log->segments[i]) == wanted ? 1 : 0;
    }
    (void)pthread_mutex_unlock(&log->lock);
    return found;
}

/* Takes a segment in that state out of the list, if `leave` such segments remain. Free segments go oldest first, so that
 * the remaining ones have no hole. */
static bool take(tf_commit_log *log, state wanted, size_t leave, tf_log_segment *out)
{
    size_t first = 0;
    size_t found = 0;
    (void)pthread_mutex_lock(&log->lock);
    for (size_t i = 0; i < log->count; i++) {
        bool is_older = wanted != READY && log->segments[i].last < log->segments[first].last;
        if (state_of(log, &log->segments[i]) == wanted && (found++ == 0 || is_older)) {
            first = i;
        }
    }
    if (found > leave) {
        *out = log->segments[first];
        log->segments[first] = log->segments[--log->count];
        log->taken++;
    }
    (void)pthread_mutex_unlock(&log->lock);
    return found > leave;
}

/* Takes the segment with that number out of the list, whatever its state. */
static bool take_numbered(tf_commit_log *log, uint64_t number, tf_log_segment *out)
{
    bool found = false;
    (void)pthread_mutex_lock(&log->lock);
    for (size_t i = 0; i < log->count && !found; i++) {
        found = log->segments[i].number == number;
        if (found) {
            *out = log->segments[i];
            log->segments[i] = log->segments[--log->count];
            log->taken++;
        }
    }
    (void)pthread_mutex_unlock(&log->lock);
    return found;
}

/* Reserves a place in the list for a new segment, which counts as taken. TF_ERR_NOMEM. */
static tf_err take_new(tf_commit_log *log)
{
    (void)pthread_mutex_lock(&log->lock);
    if (log->count + log->taken == log->capacity) {
        size_t capacity = log->capacity == 0 ? 16 : log->capacity * 2;
        log->segments = tf_store_grow(log->config.mem, log->segments, &log->capacity, capacity, sizeof(*log->segments));
    }
    bool fits = log->count + log->taken < log->capacity;
    log->taken += fits ? 1 : 0;
    (void)pthread_mutex_unlock(&log->lock);
    if (!fits) {
        errno = ENOMEM;
    }
    return fits ? TF_OK : TF_ERR_NOMEM;
}

/* Returns a taken segment to the list. NULL: its file is gone. */
static void put(tf_commit_log *log, const tf_log_segment *segment)
{
    (void)pthread_mutex_lock(&log->lock);
    TF_ASSERT(log->taken > 0 && log->count < log->capacity);
    log->taken--;
    if (segment != NULL) {
        tf_log_segment *listed = &log->segments[log->count++];
        *listed = *segment;
        listed->is_held = segment->is_held || (log->held != 0 && segment->number == log->held);
    }
    (void)pthread_mutex_unlock(&log->lock);
}

tf_err tf_log_room_add(tf_commit_log *log, const tf_log_segment *segment)
{
    if (take_new(log) != TF_OK) {
        return TF_ERR_NOMEM;
    }
    put(log, segment);
    log->bytes += segment->size;
    log->next_number = segment->number >= log->next_number ? segment->number + 1 : log->next_number;
    return TF_OK;
}

/* -- making, under `making` ----------------------------------------------------------------------------------------- */

static tf_err retire_file(const tf_files *files, const tf_log_segment *segment)
{
    tf_file_name name;
    tf_file_name kept;
    tf_log_file_name(segment->number, &name);
    if (!segment->is_held) {
        return files->table->remove(files->ctx, name.text);
    }
    tf_log_kept_name(segment->number, &kept);
    tf_err err = files->table->rename(files->ctx, name.text, kept.text);
    return err == TF_OK ? files->table->sync_dir(files->ctx, TF_LOG_FOLDER) : err;
}

static tf_err remove_segment(tf_commit_log *log, tf_log_segment segment)
{
    tf_err err = retire_file(&log->config.files, &segment);
    if (err == TF_OK || err == TF_ERR_CLOSED) {
        put(log, NULL);
        log->bytes -= segment.size;
        return TF_OK;
    }
    segment.is_ready = false;
    segment.bad = true;
    put(log, &segment);
    return tf_log_room_failed(log, err);
}

/* Removes a free segment, one that cannot be recycled first. TF_ERR_AGAIN: there is none. */
static tf_err remove_one(tf_commit_log *log)
{
    tf_log_segment segment;
    bool found = take(log, REMOVABLE, 0, &segment) || take(log, RECYCLABLE, 0, &segment);
    return found ? remove_segment(log, segment) : TF_ERR_AGAIN;
}

static tf_err check_disk(const tf_commit_log *log, uint64_t size)
{
    const tf_commit_log_config *config = &log->config;
    uint64_t free_bytes = 0;
    tf_err err = config->files.table->free_bytes(config->files.ctx, &free_bytes);
    bool is_needed = size < config->segment_size || log->bytes + size <= config->keep_free_from;
    if (err == TF_OK && (free_bytes < size || (!is_needed && free_bytes - size < config->keep_free))) {
        errno = ENOSPC;
        return TF_ERR_FULL;
    }
    return err;
}

/* A new file, which counts as taken. */
static tf_err make_file(tf_commit_log *log, uint64_t size, tf_log_segment *out)
{
    *out = (tf_log_segment){.number = log->next_number++, .size = size, .is_ready = true};
    if (take_new(log) != TF_OK) {
        return TF_ERR_NOMEM;
    }
    tf_err err = check_disk(log, size);
    if (err == TF_OK) {
        err = tf_log_file_make(&log->files, out->number, size, !log->is_bulk);
    }
    if (err != TF_OK) {
        put(log, NULL);
        return err;
    }
    log->bytes += size;
    return TF_OK;
}

/* The same, for which free files give way if need be. */
static tf_err make_new(tf_commit_log *log, uint64_t size, tf_log_segment *out)
{
    while (log->bytes + size > log->bytes_max) {
        tf_err err = remove_one(log);
        if (err != TF_OK) {
            return err;
        }
    }
    tf_err err = make_file(log, size, out);
    while (err == TF_ERR_FULL && remove_one(log) == TF_OK) {
        err = make_file(log, size, out);
    }
    return err == TF_OK ? TF_OK : tf_log_room_failed(log, err);
}

static tf_err recycle(tf_commit_log *log, tf_log_segment segment)
{
    bool touched = false;
    tf_err err = tf_log_file_renumber(&log->files, &segment.number, log->next_number++, segment.size, &touched);
    segment.bad = err != TF_OK && touched;
    segment.is_ready = err == TF_OK;
    segment.is_marked = false;
    put(log, &segment);
    return err == TF_OK ? TF_OK : tf_log_room_failed(log, err);
}

/* One more ready segment. TF_ERR_AGAIN: the bound is met. */
static tf_err make_ready(tf_commit_log *log)
{
    tf_log_segment segment;
    if (take(log, RECYCLABLE, 0, &segment)) {
        return recycle(log, segment);
    }
    tf_err err = make_new(log, log->config.segment_size, &segment);
    if (err == TF_OK) {
        put(log, &segment);
    }
    return err;
}

/* -- the writer ---------------------------------------------------------------------------------------------------- */

/* What was never acked must not be found again under LSNs that are given to other records now (L19). A group that was
 * written again may be whole in its first segment and torn in the second, which hides the first: that one goes first, so
 * that it does not come back when the power goes off in between. */
static tf_err erase_next_torn(tf_commit_log *log)
{
    uint64_t number = 0;
    (void)pthread_mutex_lock(&log->lock);
    for (size_t i = 0; i < log->count; i++) {
        number = log->segments[i].torn == log->torn_erased + 1 ? log->segments[i].number : number;
    }
    (void)pthread_mutex_unlock(&log->lock);
    tf_err err = tf_log_file_void(&log->files, number, log->next_lsn);
    if (err != TF_OK) {
        return tf_log_room_failed(log, err == TF_ERR_NOMEM ? err : TF_ERR_IO);
    }
    log->torn_erased++;
    return TF_OK;
}

/* Makes segments until so many are ready. Does not wait for another thread if they already are. */
static tf_err ensure_ready(tf_commit_log *log, size_t wanted)
{
    tf_err err = TF_OK;
    if (count(log, READY) >= wanted) {
        return TF_OK;
    }
    (void)pthread_mutex_lock(&log->making);
    while (err == TF_OK && count(log, READY) < wanted) {
        err = make_ready(log);
    }
    (void)pthread_mutex_unlock(&log->making);
    return err;
}

tf_err tf_log_room_admit(tf_commit_log *log, bool frees_room)
{
    tf_err err = TF_OK;
    while (err == TF_OK && log->torn_erased < log->torn_count) {
        err = erase_next_torn(log);
    }
    const bool needs_reserve = !frees_room && log->config.first_size == 0;
    return err != TF_OK || !needs_reserve ? err : ensure_ready(log, TF_LOG_RESERVE);
}

bool tf_log_room_is_ready(tf_commit_log *log)
{
    return log->torn_erased == log->torn_count && count(log, READY) >= TF_LOG_RESERVE;
}

static uint64_t size_for(uint64_t span)
{
    return (TF_LOG_SEGMENT_HEADER + span + TF_LOG_PAGE - 1) / TF_LOG_PAGE * TF_LOG_PAGE;
}

static tf_err open_taken(tf_commit_log *log, tf_log_segment *segment)
{
    tf_err err = tf_log_file_open(&log->files, segment->number, TF_FILE_COMMITS, &segment->file);
    if (err != TF_OK) {
        segment->is_ready = segment->size >= log->config.segment_size; /* a ready one must fit any usual group */
        put(log, segment);
        return tf_log_room_failed(log, err);
    }
    return TF_OK;
}

/* Recycles the oldest free segment in that state, if it is large enough. */
static bool reuse(tf_commit_log *log, state wanted, uint64_t size, tf_log_segment *out)
{
    if (!take(log, wanted, 0, out)) {
        return false;
    }
    if (out->bad || out->is_held || out->size < size) {
        put(log, out);
        return false;
    }
    return recycle(log, *out) == TF_OK && take(log, READY, 0, out);
}

/* For a log with first_size. It prefers the files that it has, so that it goes on while the disk is full. */
static tf_err take_growing(tf_commit_log *log, uint64_t needed, tf_log_segment *out)
{
    if (take(log, READY, 0, out) || reuse(log, REMOVABLE, needed, out) || reuse(log, RECYCLABLE, needed, out)) {
        return TF_OK;
    }
    uint64_t size = log->config.first_size;
    while (size < needed || size < log->grown || size < log->bytes / SMALL_FILES) {
        size *= 2;
    }
    tf_err err = make_new(log, size < log->config.segment_size ? size : log->config.segment_size, out);
    if (err == TF_ERR_FULL) {
        err = make_new(log, needed, out);
    }
    log->grown += err == TF_OK ? out->size : 0;
    return err;
}

tf_err tf_log_room_take(tf_commit_log *log, uint64_t span, bool frees_room, tf_log_segment *out)
{
    tf_err err = TF_OK;
    if (span > log->config.segment_size - TF_LOG_SEGMENT_HEADER) {
        (void)pthread_mutex_lock(&log->making);
        err = make_new(log, size_for(span), out);
        (void)pthread_mutex_unlock(&log->making);
    } else if (log->config.first_size != 0) {
        err = take_growing(log, size_for(span), out);
    } else {
        size_t leave = frees_room ? 0 : TF_LOG_RESERVE;
        while (err == TF_OK && !take(log, READY, leave, out)) {
            err = ensure_ready(log, leave + 1);
        }
    }
    return err == TF_OK ? open_taken(log, out) : err;
}

tf_err tf_log_room_take_extra(tf_commit_log *log, uint64_t span, tf_log_segment *out)
{
    (void)pthread_mutex_lock(&log->making);
    tf_err err = make_file(log, size_for(span), out);
    (void)pthread_mutex_unlock(&log->making);
    return err == TF_OK ? open_taken(log, out) : tf_log_room_failed(log, err);
}

bool tf_log_room_take_tail(tf_commit_log *log, const tf_log_tail *tail, tf_log_segment *out)
{
    if (!take_numbered(log, tail->number, out)) {
        return false;
    }
    tf_err err = out->bad ? TF_ERR_IO : TF_OK;
    if (err == TF_OK && tail->has_remains) {
        err = tf_log_file_clear(&log->files, out->number, tail->offset, out->size);
        out->bad = err != TF_OK;
    }
    if (err == TF_OK) {
        err = tf_log_file_open(&log->files, out->number, TF_FILE_COMMITS, &out->file);
    }
    if (err != TF_OK) {
        put(log, out);
    }
    return err == TF_OK;
}

void tf_log_room_keep(tf_commit_log *log, tf_log_segment segment)
{
    tf_files_close(&log->config.files, segment.file);
    segment.is_ready = false;
    put(log, &segment);
}

void tf_log_room_drop(tf_commit_log *log, tf_log_segment segment)
{
    tf_files_close(&log->config.files, segment.file);
    (void)remove_segment(log, segment); /* what cannot be removed now stays in the list, to be removed later */
}

/* -- room (commit_log.h) ------------------------------------------------------------------------------------------- */

void tf_commit_log_release(tf_commit_log *log, uint64_t lsn)
{
    (void)pthread_mutex_lock(&log->lock);
    log->released = lsn > log->released ? lsn : log->released;
    (void)pthread_mutex_unlock(&log->lock);
}

void tf_commit_log_hold(tf_commit_log *log, uint64_t segment)
{
    size_t i = 0;
    (void)pthread_mutex_lock(&log->lock);
    while (i < log->count && log->segments[i].number != segment) {
        i++;
    }
    if (i < log->count) {
        log->segments[i].is_held = true;
    } else {
        log->held = segment;
    }
    (void)pthread_mutex_unlock(&log->lock);
}

void tf_commit_log_set_bulk(tf_commit_log *log, bool is_bulk)
{
    log->is_bulk = is_bulk;
}

void tf_commit_log_prepare_early(tf_commit_log *log)
{
    log->prepares_early = true;
}

static bool lacks_ready(tf_commit_log *log)
{
    const bool is_small = log->config.first_size != 0 && log->grown <= log->config.segment_size;
    const bool prepares = !is_small || log->prepares_early;
    return prepares && count(log, READY) < TF_LOG_RESERVE + log->config.ahead;
}

static bool has_excess(tf_commit_log *log)
{
    return count(log, REMOVABLE) > 0 || count(log, RECYCLABLE) > log->config.spare;
}

/* A ready segment that lacks the mark of L42, or NULL. A log that has such marks is for one thread, so it needs no lock. */
static tf_log_segment *find_unmarked(const tf_commit_log *log)
{
    for (size_t i = 0; log->config.first_size != 0 && i < log->count; i++) {
        if (log->segments[i].is_ready && !log->segments[i].is_marked) {
            return &log->segments[i];
        }
    }
    return NULL;
}

bool tf_commit_log_wants_prepare(tf_commit_log *log)
{
    return find_unmarked(log) != NULL || lacks_ready(log) || has_excess(log);
}

tf_err tf_commit_log_prepare(tf_commit_log *log)
{
    tf_err err = TF_OK;
    (void)pthread_mutex_lock(&log->making);
    tf_log_segment *unmarked = find_unmarked(log);
    if (unmarked != NULL) {
        tf_log_file_mark_ready(&log->files, unmarked->number);
        unmarked->is_marked = true;
    } else if (lacks_ready(log)) {
        err = make_ready(log);
    } else if (has_excess(log)) {
        err = remove_one(log);
    }
    (void)pthread_mutex_unlock(&log->making);
    return err;
}

void tf_commit_log_shrink(tf_commit_log *log, bool reserve_too)
{
    tf_log_segment segment;
    tf_err err = TF_OK;
    (void)pthread_mutex_lock(&log->making);
    if (reserve_too) {
        log->grown = 0;
        log->prepares_early = false;
    }
    while (err == TF_OK) {
        err = reserve_too && take(log, READY, 0, &segment) ? remove_segment(log, segment) : remove_one(log);
    }
    (void)pthread_mutex_unlock(&log->making);
}

int tf_commit_log_errno(tf_commit_log *log)
{
    return log->error;
}

void tf_commit_log_get_counters(const tf_commit_log *log, tf_commit_log_stats *out)
{
    *out = (tf_commit_log_stats){.bytes = log->bytes,
                                 .bytes_max = log->bytes_max,
                                 .given_up = log->given_up,
                                 .groups = log->groups,
                                 .failures = log->failures,
                                 .durable_lsn = log->next_lsn - 1,
                                 .released_lsn = log->released};
}

void tf_commit_log_get_stats(tf_commit_log *log, tf_commit_log_stats *out)
{
    tf_commit_log_get_counters(log, out);
    out->ready = count(log, READY);
    out->free = count(log, RECYCLABLE) + count(log, REMOVABLE);
}
