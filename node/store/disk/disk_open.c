/* The start of the store on disk: what the index has, and what the log has beyond it. */
#include <errno.h>
#include <string.h>

#include "node/store/disk/disk_internal.h"
#include "node/store/index/db_care.h"
#include "node/sys/edge_mem.h"

#define REPLAY_BYTES ((size_t)256 * 1024 + TF_RECORD_MAX) /* of records in one block of the tail */
#define REPLAY_RECORDS 4096u
#define RUN_REPAIR "run `twofold store repair` to recover the readable data"

/* -- what the index has ----------------------------------------------------------------------------------- */

/* SQLite, too, needs some room to begin with: the spare is there for that. Failing that, "unix-excl" keeps the
 * -shm file in memory, which locks other processes out of the index. */
static tf_err open_writable(tf_disk_store *store, tf_db_config *config, char why[TF_WHY_MAX])
{
    tf_err err = tf_db_open(&store->apply_db, config, why);
    if (err == TF_ERR_FULL && store->files.table->remove(store->files.ctx, TF_DISK_SPARE) == TF_OK) {
        err = tf_db_open(&store->apply_db, config, why);
    }
    if (err == TF_ERR_FULL && config->vfs == NULL) {
        config->vfs = store->config.vfs = "unix-excl";
        err = tf_db_open(&store->apply_db, config, why);
    }
    if (err == TF_ERR_DAMAGED) {
        (void)tf_why(why, "%s is missing or too damaged to open; " RUN_REPAIR, config->path);
    }
    return err;
}

/* SQLite would not name the file that it cannot open. */
static tf_err probe(tf_disk_store *store, const char *name, tf_file_how how, char why[TF_WHY_MAX])
{
    tf_file *file = NULL;
    tf_err err = tf_files_open(&store->files, name, how, &file);
    tf_files_close(&store->files, file);
    if (err == TF_OK || err == TF_ERR_FULL || (err == TF_ERR_CLOSED && how == TF_FILE_WRITE)) {
        return TF_OK;
    }
    (void)tf_why(why, "%s/%s cannot be opened: %s", store->config.directory, name, strerror(errno));
    return err;
}

static bool is_being_repaired(const tf_disk_store *store)
{
    tf_file *file = NULL;
    tf_err err = tf_files_open(&store->files, TF_DISK_INDEX TF_DB_REPAIRED, TF_FILE_READ, &file);
    tf_files_close(&store->files, file);
    return err == TF_OK || (err == TF_ERR_IO && errno == EACCES);
}

/* The index is made before the first segment, so a store that has segments never gets a new one here (L34). Nor does one
 * whose repair was interrupted, which may have no segments. */
static tf_err open_index(tf_disk_store *store, char why[TF_WHY_MAX])
{
    char path[TF_DISK_PATH_MAX];
    tf_err err = tf_log_find_any(&store->files, store->config.mem);
    if (err != TF_OK && err != TF_ERR_CLOSED) {
        (void)tf_why(why, "%s/" TF_LOG_FOLDER " cannot be listed: %s", store->config.directory, strerror(errno));
        return err;
    }
    bool has_data = err == TF_OK || is_being_repaired(store);
    err = probe(store, TF_DISK_INDEX, has_data ? TF_FILE_WRITE : TF_FILE_ANY, why); /* made for its owner alone */
    err = err == TF_OK ? probe(store, TF_DISK_INDEX "-wal", TF_FILE_WRITE, why) : err;
    err = err == TF_OK ? probe(store, TF_DISK_INDEX "-shm", TF_FILE_WRITE, why) : err;
    if (err != TF_OK) {
        return err;
    }
    tf_db_config config = {
        .path = tf_disk_index_path(store, path),
        .vfs = store->config.vfs,
        .files = &store->files,
        .keeps_files = true,
        .must_exist = has_data,
        .is_tentative = true,
        .checkpoint_bytes = store->apply_unit,
        .mem = tf_edge_mem()};
    err = open_writable(store, &config, why);
    config.read_only = true;
    return err == TF_OK ? tf_db_open(&store->read_db, &config, why) : err;
}

static tf_err load_cursors(tf_disk_store *store, uint64_t channel)
{
    uint64_t position = 0;
    tf_store_cursor cursor;
    tf_err err = TF_OK;
    while ((err = tf_db_cursor_next(store->apply_db, channel, &position, &cursor)) == TF_OK) {
        err = tf_catalog_set_cursor(&store->catalog, &cursor);
        if (err != TF_OK && err != TF_ERR_LIMIT_ITEMS) {
            return err;
        }
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

static tf_err load_gaps(tf_disk_store *store, tf_catalog_channel *channel)
{
    tf_store_gap gap = {0};
    tf_err err = TF_OK;
    for (uint64_t after = channel->state.first - 1; err == TF_OK; after = gap.last) {
        err = tf_db_gap_next(store->apply_db, channel->state.number, after, &gap);
        if (err == TF_OK && gap.last <= channel->state.head) {
            gap.first = gap.first > after ? gap.first : after + 1;
            err = tf_catalog_add_gap(&store->catalog, channel, gap);
        }
    }
    return err == TF_ERR_CLOSED || err == TF_ERR_DAMAGED ? TF_OK : err;
}

static tf_err load_positions(tf_disk_store *store)
{
    tf_position position;
    tf_err err = TF_OK;
    for (uint64_t row = 0; err == TF_OK && (err = tf_db_position_next(store->apply_db, &row, &position)) == TF_OK;) {
        err = tf_positions_put(&store->catalog.positions, &position);
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

static tf_err load_channels(tf_disk_store *store)
{
    uint64_t position = 0;
    tf_store_channel state;
    tf_err err = tf_db_last_number(store->apply_db, &store->catalog.last_number);
    while (err == TF_OK && (err = tf_db_channel_next(store->apply_db, &position, &state)) == TF_OK) {
        tf_catalog_channel *channel = NULL;
        err = tf_catalog_add(&store->catalog, &state, &channel);
        if (err == TF_OK) {
            err = load_cursors(store, state.number);
        }
        if (err == TF_OK && state.keys_since_ms == TF_STORE_NO_KEYS) {
            err = load_gaps(store, channel);
        }
    }
    return err == TF_ERR_CLOSED ? load_positions(store) : err;
}

/* One transaction, because each would take and release a file lock. */
static tf_err load_index(tf_disk_store *store)
{
    tf_err err = tf_db_pin(store->apply_db);
    if (err != TF_OK) {
        return err;
    }
    err = load_channels(store);
    if (err == TF_OK) {
        err = tf_disk_holes_init(store);
    }
    tf_db_unpin(store->apply_db);
    return err;
}

/* -- what the log has beyond it --------------------------------------------------------------------------- */

/* Records on their way into one block of the tail. */
typedef struct replay {
    tf_disk_store *store;
    uint8_t *bytes;
    size_t len;
    size_t count;
    uint64_t first_lsn;
    bool has_orphans; /* messages of a channel whose creation is lost */
} replay;

static tf_err restore_block(tf_disk_store *store, tf_tail_block *block)
{
    store->floors++; /* there may be trims in it */
    store->is_urgent = true;
    return tf_disk_take_block(store, block);
}

static tf_err flush_replay(replay *r)
{
    if (r->count == 0) {
        return TF_OK;
    }
    tf_tail_block *block = tf_tail_block_new(r->count, r->len);
    if (block == NULL) {
        return TF_ERR_NOMEM;
    }
    memcpy(block->bytes, r->bytes, r->len);
    block->first_lsn = r->first_lsn;
    while (block->count < r->count) {
        size_t size = 0;
        uint64_t lsn = 0;
        bool is_record = tf_record_peek(tf_slice_of(r->bytes + block->len, r->len - block->len), &size, &lsn);
        TF_ASSERT(is_record && lsn == block->first_lsn + block->count);
        tf_tail_block_add(block, size);
    }
    r->count = 0;
    r->len = 0;
    tf_err err = restore_block(r->store, block);
    for (const tf_tail_entry *entry = block->entries; entry < block->entries + block->count; entry++) {
        tf_log_record record;
        if (entry->is_void && entry->channel == NULL) {
            tf_tail_record(entry, &record);
            r->has_orphans = r->has_orphans || record.op.kind == TF_STORE_APPEND;
        }
    }
    return err;
}

static tf_err add_record(replay *r, const tf_log_item *item)
{
    tf_err err = r->count < REPLAY_RECORDS && r->len + item->bytes.len <= REPLAY_BYTES ? TF_OK : flush_replay(r);
    if (err != TF_OK) {
        return err;
    }
    if (r->count == 0) {
        r->first_lsn = item->record.lsn;
    }
    memcpy(r->bytes + r->len, item->bytes.data, item->bytes.len);
    r->count++;
    r->len += item->bytes.len;
    return TF_OK;
}

/* Every channel may have lost the end of its numbering, unless what comes behind the damage shows where it was. */
static void suspect_all(tf_disk_store *store)
{
    for (size_t i = 0; i < store->catalog.channels.count; i++) {
        tf_catalog_channel *channel = store->catalog.channels.items[i].value;
        tf_tail_of(channel)->is_suspect = !tf_store_is_mirror(&channel->state); /* a mirror fetches its end again */
    }
}

static tf_err replay_log(tf_disk_store *store, char why[TF_WHY_MAX])
{
    replay r = {.store = store, .bytes = tf_alloc(store->config.mem, REPLAY_BYTES)};
    tf_log_item item;
    tf_err err = r.bytes == NULL ? TF_ERR_NOMEM : TF_OK;
    while (err == TF_OK && (err = tf_commit_log_next(store->log, &item)) == TF_OK) {
        if (item.type == TF_LOG_RECORD) {
            err = add_record(&r, &item);
        } else {
            err = flush_replay(&r);
            suspect_all(store);
        }
    }
    if (err == TF_ERR_CLOSED) {
        err = flush_replay(&r);
    }
    tf_free(store->config.mem, r.bytes, REPLAY_BYTES);
    if (err == TF_OK && r.has_orphans) {
        (void)tf_why(why, "%s has messages of a channel whose name is lost; " RUN_REPAIR, store->config.directory);
        return TF_ERR_DAMAGED;
    }
    return err;
}

static tf_err find_held(void *ctx, uint64_t segment)
{
    const tf_disk_store *store = ctx;
    return tf_db_segment_find(store->apply_db, segment);
}

/* A kept segment that cannot be opened only stops its own readers. */
static tf_err audit_segments(tf_disk_store *store, char why[TF_WHY_MAX])
{
    char problem[TF_WHY_MAX] = "";
    tf_err err = tf_db_segments_audit(store->apply_db, &store->files, problem);
    if (err == TF_ERR_DAMAGED) {
        (void)tf_why(why, "%s: %s; " RUN_REPAIR, store->config.directory, problem);
    } else if (err == TF_ERR_IO && problem[0] != '\0') {
        (void)tf_why(store->report.unreadable, "%s: %s", store->config.directory, problem);
        return TF_OK;
    }
    return err;
}

/* Released segments take at most a thirty-second of the disk. 0: the log's default. */
static uint64_t segments_to_recycle(const tf_disk_store *store)
{
    uint64_t count = store->disk_size / 32 / store->config.segment_size;
    if (store->disk_size == 0 || count >= TF_LOG_SPARE) {
        return 0;
    }
    return count > 0 ? count : 1;
}

static tf_err open_log(tf_disk_store *store, char why[TF_WHY_MAX])
{
    uint64_t applied = 0;
    tf_commit_log_config config = {.files = store->files,
                                   .mem = tf_edge_mem(),
                                   .rand = store->config.rand,
                                   .segment_size = store->config.segment_size,
                                   .segments_max = store->config.segments_max,
                                   .spare = segments_to_recycle(store),
                                   .find_held = find_held,
                                   .labels = tf_disk_labels_write,
                                   .ctx = store,
                                   .keep_free = 2 * store->apply_unit + tf_disk_backlog_reserve(store),
                                   .keep_free_from = 3 * store->config.segment_size}; /* current, next, reserve */
    tf_err err = tf_db_applied(store->apply_db, &applied);
    if (err != TF_OK) {
        return err;
    }
    atomic_store(&store->applied_lsn, applied);
    err = audit_segments(store, why);
    if (err != TF_OK) {
        return err;
    }
    char problem[TF_WHY_MAX] = "";
    err = tf_commit_log_open(&store->log, &config, applied, problem);
    if (err != TF_OK) {
        (void)tf_why(why, "%s: %s", store->config.directory, problem[0] != '\0' ? problem : strerror(errno));
        return err;
    }
    err = replay_log(store, why);
    const tf_log_report *report = tf_commit_log_report(store->log);
    store->report.replayed = report->records;
    store->report.torn = report->torn;
    store->report.damaged = report->damaged;
    return err;
}

/* S10: a numbering whose end may be lost is not gone on with under its old name. Written before anything else is. */
static tf_err renew_epochs(tf_disk_store *store)
{
    tf_err err = TF_OK;
    for (size_t i = 0; i < store->catalog.channels.count && err == TF_OK; i++) {
        tf_catalog_channel *channel = store->catalog.channels.items[i].value;
        uint64_t number = channel->state.number;
        if (!tf_tail_of(channel)->is_suspect) {
            continue;
        }
        tf_store_op op = {.kind = TF_STORE_EPOCH, .channel = number, .epoch = tf_rand_u64(store->config.rand)};
        tf_tail_block *block = tf_disk_encode(store->log, &op, 1, tf_record_bound(&op));
        if (block == NULL) {
            return TF_ERR_NOMEM;
        }
        err = tf_commit_log_append(store->log,
                                   &(tf_commit_group){tf_slice_of(block->bytes, block->len), 1, true});
        if (err != TF_OK) {
            tf_tail_block_free(block);
            return err;
        }
        tf_tail_of(channel)->is_suspect = false;
        store->report.new_epochs++;
        err = restore_block(store, block);
    }
    return err;
}

tf_err tf_disk_recover(tf_disk_store *store, char why[TF_WHY_MAX])
{
    tf_err err = open_index(store, why);
    if (err != TF_OK) {
        return err;
    }
    (void)tf_why(why,
                 "%s cannot be read; run `twofold store check` to list the damage and `twofold store repair` to "
                 "recover the rest",
                 store->config.directory);
    err = load_index(store);
    if (err == TF_OK) {
        err = open_log(store, why);
    }
    if (err == TF_OK) {
        err = tf_db_accept(store->apply_db);
        store->is_open = err == TF_OK;
        if (err != TF_OK) {
            (void)tf_why(why, "%s/" TF_DISK_INDEX ": %s", store->config.directory, tf_db_error_text(store->apply_db));
        }
    }
    if (err == TF_OK) {
        err = renew_epochs(store);
    }
    if (err == TF_OK) {
        tf_disk_record_durable(store);
    }
    if (err == TF_ERR_NOMEM) {
        (void)tf_why(why, "out of memory");
    }
    store->next_number = store->catalog.last_number + 1;
    store->report.channels = tf_catalog_count(&store->catalog);
    store->report.messages = store->catalog.messages;
    return err;
}
