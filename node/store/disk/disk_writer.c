/* Encodes a group, makes it durable, says what became of it (S6). The caller's thread starts an asynchronous write if
 * the group is small and all is well. The writer thread does the rest, and takes over a write that did not succeed. */
#include <errno.h>
#include <unistd.h>

#include "node/store/disk/disk_internal.h"
#include "node/store/log/log_file.h"

#define LABEL_FRAME (TF_LOG_GROUP_HEADER + TF_LOG_BLOCK) /* the header and padding of labels, at most */
#define BACKLOG_MAX (32u << 20) /* bytes in memory that await the index; beyond it, a group waits for the next batch */
#define MESSAGE_EXTRA 4096u     /* covers a message's record header, client id, timeline and labels */
#define ASYNC_OPS_MAX 256u
#define ASYNC_BYTES_MAX (64u << 10)
#define RECORD_DELAY_MS 10 /* from an asynchronous commit to tf_disk_record_durable, which may wait for the disk */

/* A group on its way: ops are written in chunks that fit a segment. */
typedef struct batch {
    tf_disk_store *store;
    tf_store_group *group;
    size_t at;              /* ops before it are through */
    tf_refusal refuse_rest; /* what still asks for room is refused with this */
    bool is_last_resort;    /* the reserve is used up: only what deletes data is written, to a small extra segment */
    bool was_full;          /* an append found the disk full, and was repeated after the log was applied */
    bool has_lost_chunk;    /* a chunk was refused, so a later append would leave a hole */
    size_t *reserve_used;   /* by tables, since the disk last had room */
} batch;

typedef struct chunk {
    size_t end;   /* the index after its last op */
    size_t count; /* of its ops that are not refused */
    size_t bytes; /* an upper bound for their records */
    size_t label_bytes;
    bool frees_room;
    bool deletes;
} chunk;

static bool frees_room(const tf_store_op *op)
{
    return op->kind != TF_STORE_APPEND && op->kind != TF_STORE_CREATE;
}

/* Tables share a quarter of the smallest reserve, and urgent requests get another. Once false, it is false for the
 * channel's later appends. Each op is charged as if it had a group, or an extra segment, to itself. */
static bool takes_reserve(batch *b, const tf_store_op *op)
{
    bool is_urgent = op->reserve == TF_RESERVE_URGENT;
    if (op->reserve == TF_RESERVE_NONE || b->refuse_rest != TF_REFUSAL_STORE_FULL || b->has_lost_chunk ||
        (b->is_last_resort && !is_urgent) || *b->reserve_used >= b->store->apply_unit / (is_urgent ? 2 : 4)) {
        return false;
    }
    *b->reserve_used += tf_record_bound(op) + (size_t)(b->is_last_resort ? 4 : 1) * TF_LOG_SEGMENT_HEADER;
    return true;
}

/* May it be written? Not if it was refused before, or now is. */
static bool is_wanted(batch *b, tf_store_op *op)
{
    bool passes = b->is_last_resort ? tf_store_op_deletes(op->kind) : frees_room(op);
    if (op->outcome == TF_REFUSAL_NONE && b->refuse_rest != TF_REFUSAL_NONE && !passes && !takes_reserve(b, op)) {
        op->outcome = b->refuse_rest;
    }
    return op->outcome == TF_REFUSAL_NONE;
}

/* The ops from `at` on that go into one append. */
static chunk measure(batch *b)
{
    size_t usual = tf_commit_log_group_usual(b->store->log) - LABEL_FRAME;
    const tf_store_op *before = NULL;
    chunk c = {.end = b->at, .frees_room = true};
    for (; c.end < b->group->count; c.end++) {
        tf_store_op *op = &b->group->ops[c.end];
        if (!is_wanted(b, op)) {
            continue;
        }
        size_t bound = tf_record_bound(op);
        size_t label_bytes = c.label_bytes + tf_disk_labels_bound(op, before);
        if (c.count > 0 && c.bytes + bound + label_bytes > usual) {
            break;
        }
        before = op;
        c.label_bytes = label_bytes;
        c.bytes += bound;
        c.count++;
        c.frees_room = c.frees_room && (frees_room(op) || b->refuse_rest != TF_REFUSAL_NONE);
        c.deletes = c.deletes || tf_store_op_deletes(op->kind);
    }
    return c;
}

tf_tail_block *tf_disk_encode(tf_commit_log *log, const tf_store_op *ops, size_t count, size_t bytes)
{
    tf_tail_block *block = tf_tail_block_new(count, bytes);
    uint64_t key = tf_commit_log_key(log);
    if (block == NULL) {
        return NULL;
    }
    block->first_lsn = tf_commit_log_next_lsn(log);
    for (const tf_store_op *op = ops; block->count < count; op++) {
        if (op->outcome == TF_REFUSAL_NONE) {
            uint64_t lsn = block->first_lsn + block->count;
            tf_tail_block_add(block, tf_record_write(block->bytes + block->len, bytes - block->len, key, lsn, op));
        }
    }
    return block;
}

/* The writer alone sets it, so it may look without the mutex. */
static void set_state(tf_disk_store *store, tf_store_state state)
{
    if (state == TF_STORE_WRITABLE && store->log_state == state) {
        return;
    }
    (void)pthread_mutex_lock(&store->mutex);
    if (state != TF_STORE_WRITABLE) {
        store->last_errno = state == TF_STORE_FULL ? ENOSPC : tf_commit_log_errno(store->log);
    } else if (store->log_state == TF_STORE_FULL && store->db_state == TF_STORE_FULL) {
        state = TF_STORE_FULL; /* the group only fitted into the rest of a segment */
    }
    bool changed = store->log_state != state;
    store->log_state = state;
    (void)pthread_mutex_unlock(&store->mutex);
    if (changed) {
        (void)atomic_fetch_add(&store->turns, 1);
    }
}

/* The log is at its bound: something must be applied first. False: that will not come by itself. When nothing is left to
 * be applied, it is full of the group that is being written, which is applied only when it is done. */
static bool wait_for_release(tf_disk_store *store)
{
    (void)pthread_mutex_lock(&store->mutex);
    bool hopeful = store->db_state == TF_STORE_WRITABLE && !store->stop && store->to_apply != NULL;
    uint64_t freed = store->freed;
    store->writer_waits = true;
    (void)pthread_cond_signal(&store->to_applier);
    while (hopeful && freed == store->freed) {
        tf_disk_wait(store, &store->to_writer, INT64_MAX);
        hopeful = store->db_state == TF_STORE_WRITABLE && !store->stop;
    }
    store->writer_waits = false;
    (void)pthread_mutex_unlock(&store->mutex);
    return hopeful;
}

/* A write or sync failed: nobody knows what is on the disk, and nobody is told anything until it is written anew.
 * False: the store is being closed meanwhile. */
static bool retry_until_known(tf_disk_store *store)
{
    atomic_store(&store->unsure_lsn, tf_commit_log_next_lsn(store->log));
    for (;;) {
        set_state(store, TF_STORE_UNAVAILABLE);
        if (tf_commit_log_retry(store->log) == TF_OK) {
            tf_disk_hurry(store);
            return true; /* what was lost of earlier groups is in the tail, and goes to the index from there */
        }
        (void)pthread_mutex_lock(&store->mutex);
        store->failures++;
        tf_disk_pause(store, &store->to_writer);
        (void)pthread_mutex_unlock(&store->mutex);
        if (store->stop) {
            return false;
        }
    }
}

typedef enum outcome {
    OUTCOME_DURABLE,
    OUTCOME_AGAIN,  /* nothing was written; refuse_rest may have changed */
    OUTCOME_REFUSED, /* the chunk cannot be written at all */
    OUTCOME_UNKNOWN /* for ever: the store is closed */
} outcome;

static outcome failed(batch *b, bool frees, tf_err err)
{
    tf_disk_store *store = b->store;
    if (tf_commit_log_is_pending(store->log)) {
        return retry_until_known(store) ? OUTCOME_DURABLE : OUTCOME_UNKNOWN;
    }
    store->labels.round++; /* the labels were not written */
    bool may_free = err == TF_ERR_FULL && !frees && !b->was_full && store->log_state == TF_STORE_WRITABLE;
    if ((err == TF_ERR_AGAIN || may_free) && wait_for_release(store)) {
        return OUTCOME_AGAIN;
    }
    if (may_free) { /* the last segment may have been released just now */
        b->was_full = true;
        return OUTCOME_AGAIN;
    }
    bool full = err == TF_ERR_FULL || err == TF_ERR_AGAIN || err == TF_ERR_LIMIT_BYTES;
    set_state(store, full ? TF_STORE_FULL : TF_STORE_UNAVAILABLE);
    b->refuse_rest = full ? TF_REFUSAL_STORE_FULL : TF_REFUSAL_UNAVAILABLE;
    if (frees && full && !b->is_last_resort) {
        b->is_last_resort = true;
        return OUTCOME_AGAIN;
    }
    return frees ? OUTCOME_REFUSED : OUTCOME_AGAIN;
}

static void refuse_chunk(batch *b, size_t end)
{
    b->has_lost_chunk = true;
    for (size_t i = b->at; i < end; i++) {
        if (b->group->ops[i].outcome == TF_REFUSAL_NONE) {
            b->group->ops[i].outcome = b->refuse_rest;
        }
    }
}

/* Adds a segment just large enough for these records. If the disk has no room, it comes from the spare. */
static void extend_log(tf_disk_store *store, size_t bytes, bool deletes)
{
    const tf_files *files = &store->files;
    tf_file *spare = NULL;
    uint64_t size = 0;
    if (tf_commit_log_extend(store->log, bytes) != TF_ERR_FULL ||
        tf_files_open(files, TF_DISK_SPARE, TF_FILE_WRITE, &spare) != TF_OK) {
        return;
    }
    uint64_t needed = bytes + (uint64_t)4 * TF_LOG_SEGMENT_HEADER;
    if (files->table->size(files->ctx, spare, &size) == TF_OK && size >= store->apply_unit / 4 * (deletes ? 2 : 3) + needed &&
        files->table->set_size(files->ctx, spare, size - needed) == TF_OK) {
        (void)tf_commit_log_extend(store->log, bytes);
    }
    tf_files_close(files, spare);
}

static void add_made(tf_disk_store *store, tf_tail_block *block)
{
    block->place = tf_commit_log_place(store->log);
    *store->made_end = block;
    store->made_end = &block->next;
}

static tf_commit_group group_of(const tf_tail_block *block, const chunk *c)
{
    return (tf_commit_group){tf_slice_of(block->bytes, block->len), (uint32_t)block->count, c->frees_room};
}

/* One chunk. False: its outcome stays unknown. */
static bool write_chunk(batch *b)
{
    tf_disk_store *store = b->store;
    chunk c = measure(b);
    if (c.count == 0) {
        b->at = c.end;
        return true;
    }
    tf_tail_block *block =
        store->started != NULL ? store->started : tf_disk_encode(store->log, &b->group->ops[b->at], c.count, c.bytes);
    store->started = NULL;
    tf_err err = TF_ERR_NOMEM;
    if (block != NULL && b->is_last_resort) {
        extend_log(store, block->len, c.deletes);
    }
    if (block != NULL && tf_disk_labels_prepare(store, &b->group->ops[b->at], c.end - b->at, c.label_bytes)) {
        tf_commit_group group = group_of(block, &c);
        err = tf_commit_log_append(store->log, &group);
    }
    outcome what = err == TF_OK ? OUTCOME_DURABLE : failed(b, c.frees_room, err);
    if (what == OUTCOME_DURABLE) {
        if (b->refuse_rest == TF_REFUSAL_NONE) {
            set_state(store, TF_STORE_WRITABLE);
            *b->reserve_used = c.frees_room ? *b->reserve_used : 0;
        }
        TF_ASSERT(block != NULL);
        add_made(store, block);
        b->at = c.end;
        return true;
    }
    tf_tail_block_free(block);
    if (what == OUTCOME_REFUSED) {
        refuse_chunk(b, c.end);
        b->at = c.end;
    }
    return what != OUTCOME_UNKNOWN;
}

void tf_disk_record_durable(tf_disk_store *store)
{
    tf_commit_log *log = store->log;
    tf_log_durable_write(&store->files, &store->durable, tf_commit_log_key(log), tf_commit_log_next_lsn(log) - 1);
}

/* The index gets its new version before the log names a table or a position. Otherwise an earlier release would report
 * the log as damaged after a crash (L37, L39). */
static tf_refusal raise_version(tf_disk_store *store, unsigned version)
{
    (void)pthread_mutex_lock(&store->mutex);
    store->wanted_version = version;
    (void)pthread_cond_signal(&store->to_applier);
    while (store->wanted_version != 0 && !store->stop) {
        tf_disk_wait(store, &store->to_writer, INT64_MAX);
    }
    tf_err err = store->wanted_version != 0 ? TF_ERR_CLOSED : store->raise_err;
    if (err == TF_OK) {
        store->raised_version = version;
    }
    (void)pthread_mutex_unlock(&store->mutex);
    return err == TF_OK ? TF_REFUSAL_NONE : err == TF_ERR_FULL ? TF_REFUSAL_STORE_FULL : TF_REFUSAL_UNAVAILABLE;
}

/* False: it has no outcome. */
static bool write_group(tf_disk_store *store, tf_store_group *group, size_t *reserve_used)
{
    batch b = {.store = store, .group = group, .refuse_rest = TF_REFUSAL_NONE, .reserve_used = reserve_used};
    for (tf_store_op *op = group->ops; op < group->ops + group->count; op++) {
        if (op->outcome == TF_REFUSAL_NONE && tf_db_version_for(op) > store->raised_version) {
            op->outcome = raise_version(store, tf_db_version_for(op));
        }
    }
    while (b.at < group->count) {
        if (!write_chunk(&b)) {
            return false;
        }
    }
    tf_disk_record_durable(store);
    return true;
}

/* The mutex is not held. */
static void wake_applier_to_prepare(tf_disk_store *store)
{
    if (tf_commit_log_wants_prepare(store->log)) {
        (void)pthread_mutex_lock(&store->mutex);
        (void)pthread_cond_signal(&store->to_applier);
        (void)pthread_mutex_unlock(&store->mutex);
    }
}

/* Does for the asynchronous commits of a short time what follows each of the thread's own. The mutex is held. */
static void follow_async_commits(tf_disk_store *store)
{
    tf_disk_wait(store, &store->to_writer, tf_disk_now_ms() + RECORD_DELAY_MS);
    if (store->work == NULL) {
        (void)pthread_mutex_unlock(&store->mutex);
        atomic_store(&store->is_unrecorded, false);
        tf_disk_record_durable(store);
        wake_applier_to_prepare(store);
        (void)pthread_mutex_lock(&store->mutex);
    }
}

/* The mutex is held. */
static void test_room(tf_disk_store *store)
{
    size_t bytes = store->room_test;
    (void)pthread_mutex_unlock(&store->mutex);
    tf_err err = tf_commit_log_make_place(store->log, bytes);
    while (err == TF_ERR_AGAIN && wait_for_release(store)) {
        err = tf_commit_log_make_place(store->log, bytes);
    }
    wake_applier_to_prepare(store);
    (void)pthread_mutex_lock(&store->mutex);
    store->room_result = err == TF_OK ? TF_OK : TF_ERR_FULL;
}

/* Waits for a group; NULL: the store is closed. The mutex is held. */
static tf_store_group *next_group(tf_disk_store *store)
{
    while (!store->stop && store->work == NULL) {
        if (atomic_load(&store->is_unrecorded)) {
            follow_async_commits(store);
        } else if (store->room_result == TF_ERR_AGAIN) {
            test_room(store);
        } else {
            tf_disk_wait(store, &store->to_writer, INT64_MAX);
        }
    }
    tf_store_group *group = store->stop ? NULL : store->work;
    store->work = NULL;
    return group;
}

void *tf_disk_writer_main(void *ctx)
{
    tf_disk_store *store = ctx;
    tf_store_group *group = NULL;
    size_t reserve_used = 0;
    (void)pthread_mutex_lock(&store->mutex);
    for (bool is_first = true; (group = next_group(store)) != NULL; is_first = false) {
        bool is_ahead = store->to_apply_bytes > BACKLOG_MAX + store->wide_bytes;
        (void)pthread_mutex_unlock(&store->mutex);
        if (is_ahead) {
            (void)wait_for_release(store);
        }
        if (write_group(store, group, &reserve_used)) {
            if (is_first) { /* one message must not cost a segment of zeros; later the applier decides */
                tf_commit_log_set_bulk(store->log, true);
            }
            atomic_store(&store->group_done, true);
            if (atomic_load(&store->caller_sleeps)) {
                tf_disk_notify(store);
            }
        }
        wake_applier_to_prepare(store);
        (void)pthread_mutex_lock(&store->mutex);
    }
    (void)pthread_mutex_unlock(&store->mutex);
    return NULL;
}

/* -- in the caller's thread ---------------------------------------------------------------------------------------- */

static void wake_writer(tf_disk_store *store, tf_store_group *work)
{
    (void)pthread_mutex_lock(&store->mutex);
    store->work = work;
    (void)pthread_mutex_unlock(&store->mutex);
    (void)pthread_cond_signal(&store->to_writer); /* without the mutex, which it would have to wait for */
}

static bool is_ordinary(tf_disk_store *store)
{
    const tf_store_group *group = store->group;
    (void)pthread_mutex_lock(&store->mutex);
    bool is_so = store->log_state == TF_STORE_WRITABLE && store->to_apply_bytes <= BACKLOG_MAX + store->wide_bytes &&
                 store->room_result != TF_ERR_AGAIN; /* a test of room uses the log */
    (void)pthread_mutex_unlock(&store->mutex);
    is_so = is_so && !store->config.no_async_commit && store->files.table->start_write != NULL &&
            group->count <= ASYNC_OPS_MAX;
    for (size_t i = 0; is_so && i < group->count; i++) {
        is_so = tf_db_version_for(&group->ops[i]) <= store->raised_version;
    }
    return is_so;
}

static bool start_write(tf_disk_store *store)
{
    tf_store_group *group = store->group;
    chunk c = measure(&(batch){.store = store, .group = group, .refuse_rest = TF_REFUSAL_NONE});
    if (c.count == 0 || c.end < group->count || c.bytes > ASYNC_BYTES_MAX ||
        !tf_disk_labels_prepare(store, group->ops, group->count, c.label_bytes)) {
        return false;
    }
    tf_tail_block *block = tf_disk_encode(store->log, group->ops, c.count, c.bytes);
    if (block == NULL) {
        return false;
    }
    tf_commit_group records = group_of(block, &c);
    if (!tf_commit_log_start(store->log, &records, store->event_fd)) {
        store->labels.round++; /* the labels were not written */
        tf_tail_block_free(block);
        return false;
    }
    store->started = block;
    return true;
}

void tf_disk_write(tf_disk_store *store)
{
    store->is_writing = is_ordinary(store) && start_write(store);
    if (store->is_writing) {
        tf_disk_check_write(store);
    } else {
        wake_writer(store, store->group);
    }
}

tf_err tf_disk_test_room(void *ctx, size_t size)
{
    tf_disk_store *store = ctx;
    tf_err err = TF_OK; /* during an asynchronous write, which only a store with room starts */
    (void)pthread_mutex_lock(&store->mutex);
    if (store->room_test != 0) {
        err = store->room_result;
    } else if (!store->is_writing) {
        err = store->room_result = TF_ERR_AGAIN;
        (void)pthread_cond_signal(&store->to_writer);
    }
    store->room_test = err == TF_ERR_AGAIN ? size + MESSAGE_EXTRA : 0;
    (void)pthread_mutex_unlock(&store->mutex);
    return err;
}

void tf_disk_check_write(tf_disk_store *store)
{
    tf_err err = store->is_writing ? tf_commit_log_finish(store->log, false) : TF_ERR_AGAIN;
    if (err == TF_ERR_AGAIN) {
        return;
    }
    store->is_writing = false;
    if (err != TF_OK) {
        wake_writer(store, store->group);
        return;
    }
    add_made(store, store->started);
    store->started = NULL;
    atomic_store(&store->group_done, true);
    if (!atomic_exchange(&store->is_unrecorded, true)) {
        wake_writer(store, NULL);
    }
}
