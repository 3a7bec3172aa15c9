#include <inttypes.h>
#include <stdio.h>
#include <xxhash.h>

#include "node/store/index/db_internal.h"
#include "node/store/index/db_schema.h"
#include "node/store/log/log_segment.h"

#define APPENDS_KEPT 65536u /* room for a usual batch of small messages; a larger array is given back */

tf_err tf_db_apply_begin(tf_db *db)
{
    TF_ASSERT(!db->in_batch && !db->read_only);
    tf_err err = tf_db_finish_open(db);
    err = err == TF_OK ? tf_db_begin(db, true) : err;
    if (err != TF_OK) {
        return err;
    }
    db->append_count = 0;
    db->moving = (tf_position){0};
    db->in_batch = true;
    err = tf_db_state_load(db);
    if (err != TF_OK) {
        tf_db_apply_abort(db);
    }
    return err;
}

void tf_db_apply_abort(tf_db *db)
{
    TF_ASSERT(db->in_batch);
    db->in_batch = false;
    db->append_count = 0;
    tf_err err = tf_db_finish(db, TF_ERR_CLOSED);
    (void)err; /* the one that was given */
}

/* Runs a statement that has to change one row. */
static tf_err change(tf_db *db, tf_db_sql which, tf_db_args args)
{
    tf_err err = tf_db_change(db, which, args);
    return err == TF_OK && sqlite3_changes64(db->sqlite) != 1 ? TF_ERR_DAMAGED : err;
}

static tf_err archive(tf_db *db, const tf_store_op *op)
{
    tf_store_cursor moved;
    tf_store_cursor_restart(&moved, op);
    tf_db_args cursors = TF_DB_ARGS(op->replaces, moved.channel, moved.epoch, moved.next);
    tf_err err = tf_db_change(db, TF_DB_CHANNEL_ARCHIVE, (tf_db_args){{op->replaces}, {&op->archive}});
    return err == TF_OK ? tf_db_change(db, TF_DB_CHANNEL_CURSORS_COPY, cursors) : err;
}

static tf_err create(tf_db *db, const tf_store_op *op)
{
    tf_db_args row = {{op->channel, op->epoch}, {&op->name}};
    tf_err err = op->replaces != 0 ? archive(db, op) : TF_OK;
    err = err == TF_OK ? tf_db_schema_admit_name(db, op->name) : err;
    err = err == TF_OK ? tf_db_change(db, TF_DB_CHANNEL_PUT, row) : err;
    if (err == TF_OK && op->is_mirror) {
        err = change(db, TF_DB_CHANNEL_FORGET, TF_DB_ARGS(op->channel, TF_STORE_NO_KEYS));
    }
    return err == TF_OK ? tf_db_change(db, TF_DB_HIGHEST_RAISE, TF_DB_ARGS(op->channel)) : err;
}

tf_err tf_db_timeline_put(tf_db *db, uint64_t channel, tf_slice timeline)
{
    if (timeline.len == 0) {
        return TF_OK;
    }
    tf_db_args args = {{channel, XXH3_64bits(timeline.data, timeline.len)}, {&timeline}};
    return tf_db_change(db, TF_DB_TIMELINE_PUT, args);
}

static tf_err append(tf_db *db, const tf_store_op *op)
{
    tf_db_append *all = tf_db_grow(db->mem, db->appends, &db->append_capacity, db->append_count + 1, sizeof(*all));
    if (all == NULL) {
        return TF_ERR_NOMEM;
    }
    db->appends = all;
    bool is_pushed = tf_store_op_has_position(op);
    all[db->append_count++] = (tf_db_append){.channel = op->channel, .message = op->message, .is_keyless = is_pushed};
    tf_err err = is_pushed ? tf_db_position_advance(db, op) : TF_OK;
    return err == TF_OK ? tf_db_timeline_put(db, op->channel, op->timeline) : err;
}

tf_err tf_db_apply_flush(tf_db *db)
{
    tf_err err = db->append_count > 0 ? tf_db_blocks_store(db) : TF_OK;
    if (err == TF_OK && db->append_count > 0) {
        err = tf_db_keys_store(db);
    }
    db->append_count = 0;
    return err == TF_OK ? tf_db_positions_flush(db) : err;
}

/* Earlier messages of the batch are stored first, because the head moves past them. */
static tf_err append_gap(tf_db *db, const tf_store_op *op)
{
    tf_store_gap gap = {.first = op->seq, .last = op->message.seq, .reason = op->skip};
    tf_err err = tf_db_apply_flush(db);
    if (err == TF_OK) {
        err = tf_db_change(db, TF_DB_CHANNEL_SKIP, TF_DB_ARGS(op->channel, gap.last, op->skip == TF_SKIP_TRIMMED));
    }
    return err == TF_OK ? tf_db_gap_put(db, op->channel, &gap) : err;
}

/* The newest seq of a channel in the batch, which its row does not have yet; 0: none. */
static uint64_t head_in_batch(const tf_db *db, uint64_t channel)
{
    size_t i = db->append_count;
    while (i > 0 && db->appends[i - 1].channel != channel) {
        i--;
    }
    return i > 0 ? db->appends[i - 1].message.seq : 0;
}

/* Not beyond what there is: a trim may come early, or what it is of was lost with a part of the log, and numbers that go on
 * below `first` would be gone at once. */
static tf_err trim(tf_db *db, const tf_store_op *op)
{
    uint64_t head = 0;
    tf_err err = tf_db_get(db, TF_DB_CHANNEL_GET, TF_DB_ARGS(op->channel), TF_DB_INTO(NULL, &head));
    if (err == TF_OK && op->seq > head + 1) { /* the search is long in a batch of many channels */
        head = head_in_batch(db, op->channel);
    }
    if (err == TF_OK || err == TF_ERR_CLOSED) {
        err = change(db, TF_DB_CHANNEL_TRIM, TF_DB_ARGS(op->channel, op->seq, head));
    }
    return err == TF_OK ? tf_db_change(db, TF_DB_GAPS_TRIM, TF_DB_ARGS(op->channel, op->seq)) : err;
}

static tf_err move_cursor(tf_db *db, const tf_store_cursor *c)
{
    tf_slice owner = tf_slice_of(c->owner.bytes, TF_NODE_ID_LEN);
    tf_db_args row = {{c->channel, c->epoch, c->next, (uint64_t)c->moved_ms}, {&owner, &c->name}};
    return tf_db_change(db, c->next == 0 ? TF_DB_CURSOR_DROP : TF_DB_CURSOR_PUT, row);
}

static tf_err forget(tf_db *db, uint64_t channel, int64_t before_ms)
{
    tf_err err = change(db, TF_DB_CHANNEL_FORGET, TF_DB_ARGS(channel, (uint64_t)before_ms));
    uint64_t expiry = (uint64_t)before_ms == TF_DB_DELETED ? TF_DB_DELETED - 1 : (uint64_t)before_ms;
    db->swept = 0;
    return err == TF_OK ? tf_db_change(db, TF_DB_EXPIRY_PUT, TF_DB_ARGS(channel, expiry)) : err;
}

/* Its blocks and keys are left to tf_db_collect. */
static tf_err delete_channel(tf_db *db, uint64_t channel)
{
    static const tf_db_sql steps[] = {TF_DB_CHANNEL_DROP, TF_DB_CHANNEL_CURSORS_DROP, TF_DB_TIMELINE_DROP,
                                      TF_DB_GAPS_TRIM, TF_DB_HIGHEST_RAISE, TF_DB_EXPIRY_PUT};
    size_t kept = 0;
    for (size_t i = 0; i < db->append_count; i++) {
        if (db->appends[i].channel != channel) {
            db->appends[kept++] = db->appends[i];
        }
    }
    db->append_count = kept;
    db->swept = 0;
    tf_err err = TF_OK;
    for (size_t i = 0; i < sizeof(steps) / sizeof(*steps) && err == TF_OK; i++) {
        err = tf_db_change(db, steps[i], TF_DB_ARGS(channel, TF_DB_DELETED));
    }
    return err;
}

tf_err tf_db_apply_any(tf_db *db, const tf_store_op *op)
{
    switch (op->kind) {
    case TF_STORE_CREATE:
        return create(db, op);
    case TF_STORE_APPEND:
        return op->skip != TF_SKIP_NONE ? append_gap(db, op) : append(db, op);
    case TF_STORE_CLOSE:
        return change(db, TF_DB_CHANNEL_CLOSE, TF_DB_ARGS(op->channel));
    case TF_STORE_TRIM:
        return trim(db, op);
    case TF_STORE_FORGET:
        return forget(db, op->channel, op->time_ms);
    case TF_STORE_EPOCH:
        return change(db, TF_DB_CHANNEL_EPOCH, TF_DB_ARGS(op->channel, op->epoch));
    case TF_STORE_CURSOR:
        return move_cursor(db, &op->cursor);
    case TF_STORE_DELETE:
        return delete_channel(db, op->channel);
    case TF_STORE_POSITION:
        return tf_db_position_put(db, &op->position);
    }
    TF_UNREACHABLE();
}

tf_err tf_db_apply_op(tf_db *db, uint64_t lsn, const tf_store_op *op)
{
    TF_ASSERT(db->in_batch);
    if (lsn <= db->applied) {
        return TF_OK;
    }
    tf_err err = db->has_stand_ins || db->has_old_wal ? TF_ERR_FULL : tf_db_apply_any(db, op);
    if (err != TF_OK) {
        tf_db_apply_abort(db);
        return err;
    }
    db->applied = lsn;
    return TF_OK;
}

tf_err tf_db_apply_record(tf_db *db, uint64_t lsn, const tf_store_op *op, const tf_log_place *place)
{
    size_t before = db->append_count;
    tf_err err = tf_db_apply_op(db, lsn, op);
    if (db->append_count > before) {
        db->appends[before].place = *place;
    }
    return err;
}

tf_err tf_db_apply_early(tf_db *db, const tf_store_op *op)
{
    TF_ASSERT(db->in_batch);
    int64_t floor_ms = 0;
    tf_err err = tf_store_op_deletes(op->kind) ? tf_db_channel_floor(db, op->channel, &floor_ms) : TF_ERR_CLOSED;
    if (err == TF_ERR_CLOSED) {
        return TF_OK; /* also if the channel's creation is still in the log */
    }
    if (err == TF_OK && op->kind == TF_STORE_DELETE) { /* earlier ops still need its row */
        err = trim(db, &(tf_store_op){.channel = op->channel, .seq = INT64_MAX});
        err = err == TF_OK ? forget(db, op->channel, INT64_MAX) : err;
    } else if (err == TF_OK) {
        err = tf_db_apply_any(db, op);
    }
    if (err != TF_OK) {
        tf_db_apply_abort(db);
    }
    return err;
}

tf_err tf_db_state_load(tf_db *db)
{
    tf_db_into row = TF_DB_INTO(&db->applied, &db->key_secret, &db->next_part);
    tf_err err = tf_db_get(db, TF_DB_GET_STATE, TF_DB_ARGS(0), row);
    if (err == TF_OK && db->applied > TF_LOG_LSN_MAX) { /* from where no log goes on */
        (void)snprintf(db->error, sizeof(db->error), "the applied log position %" PRIu64 " is out of range",
                       db->applied);
        db->applied = 0;
        err = TF_ERR_DAMAGED;
    }
    if (err == TF_ERR_CLOSED) {
        (void)snprintf(db->error, sizeof(db->error), "the applied log position is missing");
        err = TF_ERR_DAMAGED;
    }
    return err;
}

tf_err tf_db_state_save(tf_db *db)
{
    return change(db, TF_DB_SET_STATE, TF_DB_ARGS(db->applied, db->next_part));
}

tf_err tf_db_apply_commit(tf_db *db)
{
    TF_ASSERT(db->in_batch);
    tf_err err = tf_db_apply_flush(db);
    if (err == TF_OK) {
        err = tf_db_state_save(db);
    }
    db->in_batch = false;
    if (db->append_capacity > APPENDS_KEPT) {
        tf_free(db->mem, db->appends, db->append_capacity * sizeof(*db->appends));
        db->appends = NULL;
        db->append_capacity = 0;
    }
    return tf_db_finish(db, err);
}
