#include "node/store/disk/disk.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

#include "node/store/disk/disk_internal.h"
#include "node/sys/edge_mem.h"

#define LOCK_NAME "lock"
#define TAIL_BYTES ((uint64_t)8 << 20) /* two apply units, about what a busy store holds anyway */
#define CACHE_BYTES ((uint64_t)16 << 20)

/* -- for the threads ----------------------------------------------------------------------------------------------- */

void tf_disk_notify(const tf_disk_store *store)
{
    uint64_t one = 1;
    ssize_t written = write(store->event_fd, &one, sizeof(one));
    (void)written; /* EAGAIN: it can be read from anyway */
}

int64_t tf_disk_now_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

void tf_disk_wait(tf_disk_store *store, pthread_cond_t *condition, int64_t until_ms)
{
    if (until_ms == INT64_MAX) {
        (void)pthread_cond_wait(condition, &store->mutex);
        return;
    }
    struct timespec until = {.tv_sec = (time_t)(until_ms / 1000), .tv_nsec = (long)(until_ms % 1000) * 1000000};
    (void)pthread_cond_timedwait(condition, &store->mutex, &until);
}

void tf_disk_pause(tf_disk_store *store, pthread_cond_t *condition)
{
    int64_t until = tf_disk_now_ms() + TF_DISK_RETRY_MS;
    while (!store->stop && tf_disk_now_ms() < until) {
        tf_disk_wait(store, condition, until);
    }
}

const char *tf_disk_index_path(const tf_disk_store *store, char out[TF_DISK_PATH_MAX])
{
    const char *directory = store->config.directory;
    (void)snprintf(out, TF_DISK_PATH_MAX, "%s%s%s", directory, directory[0] == '\0' ? "" : "/", TF_DISK_INDEX);
    return out;
}

/* -- what the table answers at once -------------------------------------------------------------------------------- */

static void disk_get_stats(void *ctx, tf_store_stats *out)
{
    tf_disk_store *store = ctx;
    tf_commit_log_stats log;
    tf_commit_log_get_counters(store->log, &log);
    (void)pthread_mutex_lock(&store->mutex);
    *out = (tf_store_stats){.state = store->read_problem[0] != '\0' ? TF_STORE_UNAVAILABLE : store->log_state,
                            .channels = tf_catalog_count(&store->catalog),
                            .messages = store->catalog.messages,
                            .bytes = log.bytes,
                            .groups = log.groups,
                            .commits_failed = log.failures + store->failures,
                            .unapplied = store->to_apply_count};
    (void)pthread_mutex_unlock(&store->mutex);
}

static tf_store_space disk_get_space(void *ctx)
{
    const tf_disk_space space = tf_disk_store_space(ctx);
    return (tf_store_space){space.size, space.free};
}

tf_store tf_disk_store_get(tf_disk_store *store)
{
    static const tf_store_table table = {
        .submit = tf_disk_submit,
        .poll = tf_disk_poll,
        .channel_find = tf_catalog_channel_find,
        .channel_next = tf_catalog_channel_next,
        .channel_next_under = tf_catalog_channel_next_under,
        .find = tf_disk_find,
        .read = tf_disk_read,
        .find_time = tf_disk_find_time,
        .find_bytes = tf_disk_find_bytes,
        .key_usage = tf_disk_key_usage,
        .cursor_find = tf_catalog_cursor_find,
        .cursor_next = tf_catalog_cursor_next,
        .cursor_limit = tf_catalog_cursor_limit,
        .positions = tf_catalog_positions,
        .damage_next = tf_catalog_damage_next,
        .find_damage = tf_disk_find_damage,
        .get_stats = disk_get_stats,
        .get_totals = tf_catalog_get_totals,
        .get_space = disk_get_space,
        .test_room = tf_disk_test_room,
    };
    return (tf_store){&table, store};
}

const tf_disk_report *tf_disk_store_report(const tf_disk_store *store)
{
    return &store->report;
}

int tf_disk_store_fd(const tf_disk_store *store)
{
    return store->event_fd;
}

uint64_t tf_disk_store_turns(const tf_disk_store *store)
{
    return atomic_load(&store->turns);
}

bool tf_disk_store_is_index_full(tf_disk_store *store)
{
    (void)pthread_mutex_lock(&store->mutex);
    bool is_full = store->db_state == TF_STORE_FULL;
    (void)pthread_mutex_unlock(&store->mutex);
    return is_full;
}

void tf_disk_store_measure(tf_disk_store *store)
{
    uint64_t size = 0;
    uint64_t free_bytes = 0;
    if (store->files.table->measure != NULL && store->files.table->measure(store->files.ctx, &size, &free_bytes)) {
        atomic_store(&store->disk_size, size);
        atomic_store(&store->disk_free, free_bytes);
    }
}

/* The log's current and next segment are allocated already, so their records take free space only later. */
static uint64_t bytes_to_copy(tf_disk_store *store)
{
    (void)pthread_mutex_lock(&store->mutex);
    const uint64_t unapplied = store->to_apply_bytes;
    (void)pthread_mutex_unlock(&store->mutex);
    return unapplied < 2 * store->config.segment_size ? unapplied : 2 * store->config.segment_size;
}

tf_disk_space tf_disk_store_space(tf_disk_store *store)
{
    const uint64_t measured = atomic_load(&store->disk_free);
    const uint64_t promised = measured < tf_disk_backlog_reserve(store) ? bytes_to_copy(store) : 0;
    return (tf_disk_space){atomic_load(&store->disk_size), measured > promised ? measured - promised : 0,
                           store->config.segment_size, atomic_load(&store->is_freeing)};
}

bool tf_disk_store_has_news(const tf_disk_store *store)
{
    return atomic_load(&store->group_done);
}

void tf_disk_store_set_sleeping(tf_disk_store *store, bool sleeping)
{
    atomic_store(&store->caller_sleeps, sleeping);
}

int tf_disk_store_errno(tf_disk_store *store)
{
    return store->last_errno;
}

bool tf_disk_store_read_problem(tf_disk_store *store, char why[TF_WHY_MAX])
{
    (void)pthread_mutex_lock(&store->mutex);
    memcpy(why, store->read_problem, TF_WHY_MAX);
    (void)pthread_mutex_unlock(&store->mutex);
    return why[0] != '\0';
}

void tf_disk_store_save_clock(tf_disk_store *store, const tf_disk_clock *clock, bool sync)
{
    (void)pthread_mutex_lock(&store->mutex);
    store->clock = *clock;
    store->clock_changed = true;
    store->clock_needs_sync |= sync;
    (void)pthread_cond_signal(&store->to_applier);
    (void)pthread_mutex_unlock(&store->mutex);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static tf_err open_files(tf_disk_store *store, char why[TF_WHY_MAX])
{
    if (store->config.files != NULL) {
        store->files = *store->config.files;
    } else {
        tf_err err = tf_disk_files_new(&store->own_files, store->config.directory, tf_edge_mem());
        if (err != TF_OK) {
            (void)tf_why(why, "%s cannot be used: %s", store->config.directory, strerror(errno));
            return err;
        }
        store->files = tf_disk_files_get(store->own_files);
        tf_disk_files_overwrite_in_place(store->own_files, ".");
        tf_disk_files_overwrite_in_place(store->own_files, "log");
    }
    tf_err err = store->files.table->lock(store->files.ctx, LOCK_NAME, &store->lock);
    if (err == TF_ERR_USAGE) {
        return tf_why(why, "%s is in use by another relay; each relay needs its own data directory",
                      store->config.directory);
    }
    if (err != TF_OK) {
        (void)tf_why(why, "%s/%s cannot be locked: %s", store->config.directory, LOCK_NAME, strerror(errno));
    }
    return err;
}

static void read_clock(tf_disk_store *store)
{
    tf_file *file = NULL;
    size_t len = 0;
    if (tf_files_open(&store->files, TF_DISK_CLOCK, TF_FILE_READ, &file) == TF_OK) {
        (void)tf_files_read(&store->files, file, 0, &store->report.clock, sizeof(tf_disk_clock), &len);
        tf_files_close(&store->files, file);
    }
}

static tf_err open_sync(tf_disk_store *store)
{
    pthread_condattr_t attributes;
    store->event_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (store->event_fd < 0) {
        return TF_ERR_IO;
    }
    (void)pthread_condattr_init(&attributes);
    (void)pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    (void)pthread_mutex_init(&store->mutex, NULL);
    (void)pthread_cond_init(&store->to_writer, &attributes);
    (void)pthread_cond_init(&store->to_applier, &attributes);
    (void)pthread_cond_init(&store->to_reader, &attributes);
    (void)pthread_cond_init(&store->to_filler, &attributes);
    (void)pthread_condattr_destroy(&attributes);
    return TF_OK;
}

/* The threads inherit a full signal mask, so that signals go only to the program's own threads. */
static tf_err start_threads(tf_disk_store *store, char why[TF_WHY_MAX])
{
    static const char *const names[TF_DISK_THREADS] = {"writer", "applier", "reader", "filler"};
    void *(*const mains[TF_DISK_THREADS])(void *) = {tf_disk_writer_main, tf_disk_applier_main, tf_disk_reader_main,
                                                     tf_disk_filler_main};
    sigset_t all;
    sigset_t before;
    (void)sigfillset(&all);
    (void)sigdelset(&all, SIGSEGV); /* crash reporters need these two */
    (void)sigdelset(&all, SIGBUS);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    int error = 0;
    while (error == 0 && store->thread_count < TF_DISK_THREADS) {
        error = pthread_create(&store->threads[store->thread_count], NULL, mains[store->thread_count], store);
        store->thread_count += error == 0 ? 1 : 0;
    }
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (error != 0) {
        (void)tf_why(why, "cannot start the %s thread: %s", names[store->thread_count], strerror(error));
        return TF_ERR_NOMEM;
    }
    return TF_OK;
}

/* A store needs about 20 segments of free space to work at full speed, so these are a sixth of the disk. */
#define SEGMENTS_PER_DISK 128u
/* Writers wait for the index before a log of smaller segments takes that space. */
#define SMALL_LOG_SEGMENTS 12u
/* To apply the largest message on a full disk takes three times its size. The spare has that if the disk can afford it. */
#define LARGEST_APPLY_BYTES ((uint64_t)3584 << 10)
/* Where other files fill most of the disk, the log and the spare take about a sixth of the rest. */
#define SEGMENTS_PER_REST 32u

/* False: the size is unknown, or the folder has so many files that the store is large in any case. */
static bool add_folder_size(const tf_files *files, const char *folder, uint64_t *sum)
{
    tf_file_name names[2 * SEGMENTS_PER_REST];
    const size_t capacity = sizeof(names) / sizeof(names[0]);
    size_t count = 0;
    const tf_err err = files->table->list(files->ctx, folder, names, capacity, &count);
    if (err != TF_OK || count > capacity) {
        return err == TF_ERR_CLOSED;
    }
    for (size_t i = 0; i < count; i++) {
        char path[2 * sizeof(tf_file_name)];
        tf_file *file = NULL;
        uint64_t size = 0;
        (void)snprintf(path, sizeof(path), "%s%s%.*s", folder, folder[0] != '\0' ? "/" : "", (int)TF_FILE_NAME_MAX,
                       names[i].text);
        if (tf_files_open(files, path, TF_FILE_READ, &file) == TF_OK &&
            files->table->size(files->ctx, file, &size) == TF_OK) {
            *sum += size;
        }
        tf_files_close(files, file);
    }
    return true;
}

static uint64_t default_segment_size(const tf_disk_store *store)
{
    uint64_t size = store->disk_size / SEGMENTS_PER_DISK;
    uint64_t rest = store->disk_free;
    if (store->disk_size == 0) {
        return TF_LOG_SEGMENT_SIZE;
    }
    if (size > TF_LOG_SEGMENT_SIZE) {
        size = TF_LOG_SEGMENT_SIZE;
    }
    const bool may_be_crowded = rest / SEGMENTS_PER_REST < size && add_folder_size(&store->files, "", &rest) &&
                                add_folder_size(&store->files, TF_LOG_FOLDER, &rest);
    if (may_be_crowded && rest / SEGMENTS_PER_REST < size) {
        size = rest / SEGMENTS_PER_REST;
    }
    size -= size % TF_LOG_SEGMENT_SIZE_MIN;
    return size < TF_LOG_SEGMENT_SIZE_MIN ? TF_LOG_SEGMENT_SIZE_MIN : size;
}

/* Call it before SQLite has the index open, because closing a file drops the process's locks on it. */
static void fit_to_disk(tf_disk_store *store)
{
    tf_disk_store_measure(store);
    const bool is_chosen = store->config.segment_size == 0;
    if (is_chosen) {
        store->config.segment_size = default_segment_size(store);
    }
    atomic_store(&store->disk_free, atomic_load(&store->disk_size));
    store->apply_unit =
        store->config.segment_size < TF_DISK_APPLY_UNIT ? (size_t)store->config.segment_size : TF_DISK_APPLY_UNIT;
    store->spare_min = 2 * (uint64_t)store->apply_unit;
    if (!is_chosen || store->config.segment_size == TF_LOG_SEGMENT_SIZE) {
        return;
    }
    if (store->config.segments_max == 0) {
        store->config.segments_max = SMALL_LOG_SEGMENTS;
    }
    if (store->apply_unit < LARGEST_APPLY_BYTES && store->disk_size >= 4 * LARGEST_APPLY_BYTES) {
        store->spare_min = store->apply_unit + LARGEST_APPLY_BYTES;
    }
}

static tf_err open_parts(tf_disk_store *store, char why[TF_WHY_MAX])
{
    if (tf_disk_filter_init(store) != TF_OK || tf_disk_lookups_init(store) != TF_OK) {
        (void)tf_why(why, "out of memory");
        return TF_ERR_NOMEM;
    }
    tf_err err = open_files(store, why);
    if (err == TF_OK) {
        fit_to_disk(store);
        read_clock(store);
        err = tf_disk_recover(store, why);
    }
    return err == TF_OK ? start_threads(store, why) : err;
}

static void set_defaults(tf_disk_store_config *config)
{
    config->tail_bytes = config->tail_bytes == 0 ? TAIL_BYTES : config->tail_bytes;
    config->cache_bytes = config->cache_bytes == 0 ? CACHE_BYTES : config->cache_bytes;
    config->channels_max = config->channels_max == 0 ? TF_CHANNELS_MAX : config->channels_max;
}

tf_err tf_disk_store_open(tf_disk_store **out, const tf_disk_store_config *config, char why[TF_WHY_MAX])
{
    tf_disk_store *store = tf_alloc(config->mem, sizeof(*store));
    if (store == NULL) {
        (void)tf_why(why, "out of memory");
        return TF_ERR_NOMEM;
    }
    *store = (tf_disk_store){.config = *config};
    atomic_store(&store->caller_sleeps, true);
    set_defaults(&store->config);
    tf_tail_init(&store->tail, &store->catalog, config->mem, tf_rand_u64(config->rand));
    store->catalog.cursors_max = TF_LIMIT_CURSORS_MAX;
    tf_err err = open_sync(store);
    if (err != TF_OK) {
        tf_free(config->mem, store, sizeof(*store));
        (void)tf_why(why, "out of file descriptors");
        return err;
    }
    err = open_parts(store, why);
    if (err != TF_OK) {
        tf_disk_store_close(store);
        return err;
    }
    *out = store;
    return TF_OK;
}

static void stop_threads(tf_disk_store *store)
{
    (void)pthread_mutex_lock(&store->mutex);
    store->stop = true;
    (void)pthread_cond_broadcast(&store->to_writer);
    (void)pthread_cond_broadcast(&store->to_applier);
    (void)pthread_cond_broadcast(&store->to_reader);
    (void)pthread_cond_broadcast(&store->to_filler);
    (void)pthread_mutex_unlock(&store->mutex);
    for (size_t i = 0; i < store->thread_count; i++) {
        (void)pthread_join(store->threads[i], NULL);
    }
}

void tf_disk_store_close(tf_disk_store *store)
{
    if (store == NULL) {
        return;
    }
    stop_threads(store);
    if (store->is_open) {
        tf_err err = tf_db_checkpoint(store->apply_db, true);
        (void)err; /* only the size of a file depends on it */
    }
    tf_disk_cache_clear(store);
    tf_db_free(store->read_db);
    tf_db_free(store->apply_db);
    if (atomic_load(&store->is_unrecorded)) {
        tf_disk_record_durable(store);
    }
    tf_commit_log_close(store->log);
    tf_tail_block_free(store->started);
    free(store->labels.bytes);
    while (store->made != NULL) {
        tf_tail_block *next = store->made->next;
        tf_tail_block_free(store->made);
        store->made = next;
    }
    while (store->tail.oldest != NULL) {
        tf_tail_block_free(tf_tail_evict(&store->tail));
    }
    tf_tail_clear(&store->tail);
    tf_disk_filter_clear(store);
    tf_disk_lookups_clear(store);
    tf_disk_holes_clear(store);
    tf_files_close(&store->files, store->durable);
    tf_files_close(&store->files, store->lock);
    tf_disk_files_free(store->own_files);
    (void)pthread_cond_destroy(&store->to_writer);
    (void)pthread_cond_destroy(&store->to_applier);
    (void)pthread_cond_destroy(&store->to_reader);
    (void)pthread_cond_destroy(&store->to_filler);
    (void)pthread_mutex_destroy(&store->mutex);
    (void)close(store->event_fd);
    tf_free(store->config.mem, store, sizeof(*store));
}
