/* Salvage. Blocks and parts of keys say themselves what they hold, and carry checksums: so the new database is made of
 * them, and of what can be read of the tables of channels and cursors; no index of the old one is believed. A second
 * database, made from the segments, supplies the messages and channels that the old one has lost. */
#include <stdlib.h>

#include "node/base/name.h"
#include "node/store/index/db_care.h"
#include "node/store/index/db_internal.h"
#include "node/store/index/db_schema.h"

#define BATCH_BLOCKS 64u
#define MISSES_MAX (1u << 20) /* numbers that are tried one by one where the channel table is unreadable */

/* A database, and the blocks that were found in it, by channel and seq. */
typedef struct source {
    tf_db *db;
    tf_db_piece *pieces;
    size_t count;
    size_t capacity;
    size_t at; /* those before it are done */
} source;

typedef struct repair {
    source from;
    source log; /* its db may be NULL */
    tf_db *to;
    tf_check_report *report;
    uint64_t channel_last; /* the highest number seen */
    uint64_t highest;      /* that `from` has given to a channel */
    uint64_t misses;
    bool has_lost_rows; /* of the channel table */
    bool is_behind; /* the LSN of `from` is lost, so `log` also has later changes */
    tf_db_block *batch[BATCH_BLOCKS]; /* whose messages are in the open batch */
    size_t batch_count;
    bool has_positions;
} repair;

/* -- finding the blocks -------------------------------------------------------------------------------------------- */

/* The next block behind an id. *found: its bytes were right. TF_ERR_CLOSED: no more. */
static tf_err next_block(tf_db *db, uint64_t after, tf_db_piece *out, bool *found)
{
    sqlite3_stmt *stmt = NULL;
    tf_err err = tf_db_query(db, TF_DB_DATA_NEXT, TF_DB_ARGS(after), &stmt);
    if (err == TF_OK) {
        out->id = tf_db_u64(stmt, 0);
        *found = tf_db_block_describe(tf_db_bytes(stmt, 1), &out->channel, &out->first, &out->count);
        tf_db_end(stmt);
        err = (int64_t)out->id > (int64_t)after ? TF_OK : TF_ERR_DAMAGED; /* ids out of order would repeat forever */
    }
    return err;
}

/* Behind a page that cannot be read: the smallest id from which it goes on. TF_ERR_CLOSED: it does not. */
static tf_err skip(tf_db *db, uint64_t *id)
{
    tf_db_piece p;
    bool found = false;
    uint64_t bad = *id;
    uint64_t step = 1;
    tf_err err = TF_ERR_DAMAGED;
    while (err == TF_ERR_DAMAGED && step < (uint64_t)1 << 40) {
        err = next_block(db, bad + step, &p, &found);
        bad += err == TF_ERR_DAMAGED ? step : 0;
        step *= err == TF_ERR_DAMAGED ? 2 : 1;
    }
    if (err != TF_OK && err != TF_ERR_CLOSED) {
        return err == TF_ERR_DAMAGED ? TF_ERR_CLOSED : err;
    }
    uint64_t good = bad + step;
    while (good - bad > 1) {
        uint64_t middle = bad + (good - bad) / 2;
        err = next_block(db, middle, &p, &found);
        if (err == TF_ERR_DAMAGED) {
            bad = middle;
        } else if (err == TF_OK || err == TF_ERR_CLOSED) {
            good = middle;
        } else {
            return err;
        }
    }
    *id = good;
    return TF_OK;
}

static int by_place(const void *a, const void *b)
{
    const tf_db_piece *x = a;
    const tf_db_piece *y = b;
    if (x->channel != y->channel) {
        return x->channel < y->channel ? -1 : 1;
    }
    return (x->first > y->first) - (x->first < y->first);
}

static tf_err find_blocks(repair *r, source *s)
{
    tf_db *db = s->db;
    uint64_t id = 0;
    tf_err err = TF_OK;
    while (err == TF_OK) {
        tf_db_piece p;
        bool found = false;
        err = next_block(db, id, &p, &found);
        if (err == TF_ERR_DAMAGED) {
            err = skip(db, &id);
            continue;
        }
        if (err == TF_OK && found) {
            tf_db_piece *all = tf_db_grow(db->mem, s->pieces, &s->capacity, s->count + 1, sizeof(*all));
            if (all == NULL) {
                return TF_ERR_NOMEM;
            }
            s->pieces = all;
            s->pieces[s->count++] = p;
            r->channel_last = p.channel > r->channel_last ? p.channel : r->channel_last;
        }
        id = err == TF_OK ? p.id : id;
    }
    if (s->count > 0) {
        qsort(s->pieces, s->count, sizeof(*s->pieces), by_place);
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

/* The first block of the channel or of a later one that is not done, or NULL. */
static const tf_db_piece *seek(source *s, uint64_t channel)
{
    while (s->at < s->count && s->pieces[s->at].channel < channel) {
        s->at++;
    }
    return s->at < s->count ? &s->pieces[s->at] : NULL;
}

/* The same for that channel only. */
static const tf_db_piece *peek(source *s, uint64_t channel)
{
    const tf_db_piece *p = seek(s, channel);
    return p != NULL && p->channel == channel ? p : NULL;
}

/* -- batches of the new one ---------------------------------------------------------------------------------------- */

/* Ends the open batch (LSNs are set at the end of all) and opens another. */
static tf_err next_batch(repair *r)
{
    tf_err err = tf_db_apply_commit(r->to);
    for (size_t i = 0; i < r->batch_count; i++) {
        tf_db_block_free(r->batch[i]);
    }
    r->batch_count = 0;
    return err == TF_OK ? tf_db_apply_begin(r->to) : err;
}

/* A channel that is being copied. */
typedef struct copy {
    tf_store_channel *channel;
    uint64_t next;   /* seq */
    int64_t time_ms; /* of the last message */
    bool has_lost;
    bool is_table; /* copied, but not counted */
} copy;

static tf_err put_messages(repair *r, copy *k, const tf_db_block *block, uint64_t seq, uint64_t last)
{
    tf_store_op op = {.kind = TF_STORE_APPEND, .channel = k->channel->number};
    tf_stored *m = &op.message;
    tf_err err = TF_OK;
    for (; err == TF_OK && seq <= last && tf_db_block_message(block, seq, m); seq++) {
        k->time_ms = m->timestamp_ms = m->timestamp_ms > k->time_ms ? m->timestamp_ms : k->time_ms;
        err = tf_db_apply_any(r->to, &op);
        if (err == TF_OK && r->has_positions && tf_bridge_id_read(m->client_id).seq != 0) {
            r->to->appends[r->to->append_count - 1].is_keyless = true; /* put_keys copies the key if there is one */
        }
        r->report->messages += !k->is_table;
        k->next = seq + 1;
    }
    return err == TF_OK ? tf_db_gaps_skip(r->to, op.channel, &k->next) : err;
}

static tf_err put_gaps(const repair *r, tf_db *from, const tf_store_channel *c)
{
    tf_store_gap gap = {.last = c->first - 1};
    tf_err err = TF_OK;
    while (err == TF_OK && (err = tf_db_gap_next(from, c->number, gap.last, &gap)) == TF_OK) {
        err = gap.last <= c->head ? tf_db_gap_put(r->to, c->number, &gap) : TF_ERR_CLOSED;
    }
    return err == TF_ERR_CLOSED || err == TF_ERR_DAMAGED ? TF_OK : err;
}

/* Reports the messages from k->next to `last` as lost, if there are any. */
static void lose(repair *r, copy *k, uint64_t last)
{
    if (k->next <= last) {
        tf_check_add_range(r->report, TF_CHECK_LOST, k->channel, k->next, last);
        k->has_lost = true;
    }
}

/* The first readable messages of a block from *seq on, which is moved to them. TF_ERR_CLOSED: there are none. */
static tf_err load_readable(tf_db *db, const tf_db_piece *p, uint64_t *seq, tf_db_block **out)
{
    tf_db_gap gap = {0};
    for (*seq = *seq > p->first ? *seq : p->first; *seq - p->first < p->count; *seq = gap.last + 1) {
        tf_err err = tf_db_data_load(db, p, *seq, out, &gap);
        if (err != TF_ERR_DAMAGED) {
            return err;
        }
    }
    return TF_ERR_CLOSED;
}

/* Copies the messages of a block from seq to `last`, and takes the block. */
static tf_err put_block(repair *r, copy *k, tf_db_block *block, uint64_t seq, uint64_t last)
{
    tf_err err = r->batch_count == BATCH_BLOCKS ? next_batch(r) : TF_OK;
    r->batch[r->batch_count++] = block;
    lose(r, k, seq - 1);
    return err == TF_OK ? put_messages(r, k, block, seq, last) : err;
}

/* Takes the messages from k->next to `last`, which the old index does not have, from the segments. */
static tf_err fill(repair *r, copy *k, uint64_t last)
{
    const tf_db_piece *p = NULL;
    tf_err err = TF_OK;
    while (err == TF_OK && k->next <= last && (p = peek(&r->log, k->channel->number)) != NULL && p->first <= last) {
        tf_db_block *block = NULL;
        uint64_t seq = k->next;
        err = load_readable(r->log.db, p, &seq, &block);
        if (err == TF_ERR_CLOSED) {
            r->log.at++;
            err = TF_OK;
        } else if (err == TF_OK && seq > last) {
            tf_db_block_free(block);
            break;
        } else if (err == TF_OK) {
            err = put_block(r, k, block, seq, last);
        }
    }
    return err;
}

/* What the blocks have of a channel from `first` on; its head becomes what was found at least. */
static tf_err put_blocks(repair *r, copy *k)
{
    tf_store_channel *c = k->channel;
    const tf_db_piece *p = NULL;
    tf_err err = r->log.db == NULL ? TF_OK : put_gaps(r, r->log.db, c);
    err = err == TF_OK ? put_gaps(r, r->from.db, c) : err;
    err = err == TF_OK ? tf_db_gaps_skip(r->to, c->number, &k->next) : err;
    while (err == TF_OK && (p = peek(&r->from, c->number)) != NULL) {
        tf_db_block *block = NULL;
        uint64_t seq = k->next;
        err = load_readable(r->from.db, p, &seq, &block);
        err = err == TF_OK ? fill(r, k, seq - 1) : err;
        if (err == TF_OK) {
            err = put_block(r, k, block, seq, UINT64_MAX);
        } else {
            tf_db_block_free(block);
            r->from.at++;
            err = err == TF_ERR_CLOSED ? TF_OK : err;
        }
    }
    err = err == TF_OK ? fill(r, k, c->head) : err;
    lose(r, k, c->head);
    c->head = k->next > c->head + 1 ? k->next - 1 : c->head;
    for (; (p = peek(&r->log, c->number)) != NULL; r->log.at++) { /* the index cannot have had these */
        uint64_t first = p->first > c->head ? p->first : c->head + 1;
        r->report->left_out += p->first + p->count > first ? p->first + p->count - first : 0;
    }
    return err;
}

/* Cursors that cannot be read are lost; the first such ends the list, with TF_ERR_CLOSED. */
static tf_err copy_cursors(repair *r, tf_db *from, uint64_t channel)
{
    uint64_t position = 0;
    tf_store_cursor cursor;
    tf_err err = TF_OK;
    while ((err = tf_db_cursor_next(from, channel, &position, &cursor)) == TF_OK) {
        const tf_store_op op = {.kind = TF_STORE_CURSOR, .channel = channel, .cursor = cursor};
        err = tf_db_apply_any(r->to, &op);
        if (err != TF_OK) {
            return err;
        }
    }
    return err == TF_ERR_CLOSED ? TF_OK : err == TF_ERR_DAMAGED ? TF_ERR_CLOSED : err;
}

/* The cursors of the segments may be older, so they are used only in place of unreadable ones. */
static tf_err put_cursors(repair *r, uint64_t channel)
{
    tf_err err = copy_cursors(r, r->from.db, channel);
    if (err == TF_ERR_CLOSED) {
        tf_check_add_text(r->report, TF_CHECK_INDEX, 0, 0, "cursors of a channel could not be read");
        err = r->log.db == NULL ? err : copy_cursors(r, r->log.db, channel);
        err = err == TF_OK ? copy_cursors(r, r->from.db, channel) : err;
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

/* -- channels ------------------------------------------------------------------------------------------------------ */

/* What is true of a channel beside its messages. */
static tf_err put_state(repair *r, const tf_store_channel *c)
{
    const tf_store_op ops[] = {{.kind = TF_STORE_TRIM, .channel = c->number, .seq = c->first},
                               {.kind = TF_STORE_FORGET, .channel = c->number, .time_ms = c->keys_since_ms},
                               {.kind = TF_STORE_EPOCH, .channel = c->number, .epoch = c->epoch}};
    tf_err err = tf_db_change(r->to, TF_DB_CHANNEL_RAISE, TF_DB_ARGS(c->number, c->head, (uint64_t)c->timestamp_ms));
    for (size_t i = 0; i < sizeof(ops) / sizeof(*ops) && err == TF_OK; i++) {
        err = tf_db_apply_any(r->to, &ops[i]);
    }
    if (err == TF_OK && c->closed) {
        err = tf_db_apply_any(r->to, &(tf_store_op){.kind = TF_STORE_CLOSE, .channel = c->number});
    }
    return err;
}

/* c->name may belong to a source: it is last used before the cursors are read. */
static tf_err put_channel(repair *r, tf_store_channel *c, bool is_indexed)
{
    copy k = {.channel = c, .next = c->first, .is_table = tf_name_is_internal(c->name)};
    tf_store_channel made;
    r->report->channels += !k.is_table;
    tf_store_op create = {.kind = TF_STORE_CREATE, .channel = c->number, .name = c->name, .epoch = c->epoch};
    create.is_mirror = c->keys_since_ms == TF_STORE_NO_KEYS;
    tf_err err = tf_db_channel_recreate(r->to, &create);
    err = err == TF_OK ? tf_db_timeline_put(r->to, c->number, c->timeline) : err;
    err = err == TF_OK ? tf_db_channel_get(r->to, c->number, &made) : err;
    if (err != TF_OK) {
        return err;
    }
    c->name = made.name;
    if (!is_indexed && tf_db_name_is_lost(c)) {
        tf_check_add_range(r->report, TF_CHECK_NAME, c, c->first, c->first);
    }
    err = put_blocks(r, &k);
    err = err == TF_OK ? next_batch(r) : err; /* so that what was appended does not lower what follows */
    if (k.has_lost) {
        sqlite3_randomness(sizeof(c->epoch), &c->epoch);
        tf_check_add_range(r->report, TF_CHECK_EPOCH, c, c->first, c->head);
    }
    err = err == TF_OK ? put_state(r, c) : err;
    return err == TF_OK ? put_cursors(r, c->number) : err;
}

/* TF_ERR_CLOSED: the segments do not have the channel. */
static tf_err get_logged(const repair *r, uint64_t number, tf_store_channel *out)
{
    return r->log.db == NULL ? TF_ERR_CLOSED : tf_db_channel_get(r->log.db, number, out);
}

static tf_err put_indexed(repair *r, tf_store_channel *c)
{
    tf_store_channel later;
    if (r->is_behind && get_logged(r, c->number, &later) == TF_OK) {
        c->first = later.first > c->first ? later.first : c->first;
        c->head = later.head > c->head ? later.head : c->head;
        c->closed = c->closed || later.closed;
        sqlite3_randomness(sizeof(c->epoch), &c->epoch);
    }
    return put_channel(r, c, true);
}

/* A channel without a row. If the segments do not have it either, it begins where its messages do. */
static tf_err put_unindexed(repair *r, uint64_t number)
{
    tf_store_channel c;
    tf_err err = get_logged(r, number, &c);
    const tf_db_piece *p = peek(&r->from, number);
    if (err == TF_ERR_CLOSED && p != NULL) {
        c = (tf_store_channel){.number = number, .first = p->first, .head = p->first - 1};
        sqlite3_randomness(sizeof(c.epoch), &c.epoch);
        err = TF_OK;
    }
    return err == TF_OK ? put_channel(r, &c, false) : err == TF_ERR_CLOSED ? TF_OK : err;
}

/* Its blocks are only waiting to be collected. */
static bool is_deleted(const repair *r, uint64_t number)
{
    uint64_t channel = 0;
    uint64_t before_ms = 0;
    tf_err err = tf_db_get(r->from.db, TF_DB_EXPIRY_FROM, TF_DB_ARGS(number), TF_DB_INTO(&channel, &before_ms));
    return err == TF_OK && channel == number && before_ms == TF_DB_DELETED;
}

/* The lowest number above `number` that has blocks, or a channel in the segments. */
static uint64_t next_known(const repair *r, uint64_t number)
{
    source rest = r->from;
    tf_store_channel c;
    const tf_db_piece *p = seek(&rest, number + 1);
    uint64_t next = p != NULL ? p->channel : TF_STORE_NUMBER_END;
    return r->log.db != NULL && tf_db_channel_next(r->log.db, &number, &c) == TF_OK && c.number < next ? c.number : next;
}

/* The row of a channel may be unreadable alone, or with its neighbours. Moves *next on, past unused numbers. */
static tf_err put_one(repair *r, uint64_t *next)
{
    uint64_t number = (*next)++;
    uint64_t position = number - 1;
    tf_store_channel c;
    tf_err err = tf_db_channel_next(r->from.db, &position, &c);
    if (err == TF_OK && c.number == number) {
        return put_indexed(r, &c);
    }
    if (err != TF_OK && err != TF_ERR_CLOSED && err != TF_ERR_DAMAGED) {
        return err;
    }
    bool is_unreadable = err == TF_ERR_DAMAGED;
    r->has_lost_rows = r->has_lost_rows || is_unreadable;
    if (!is_unreadable || number > r->channel_last || ++r->misses > MISSES_MAX) {
        *next = next_known(r, number);
        *next = err == TF_OK && c.number > number && c.number < *next ? c.number : *next;
    }
    /* The segments also have channels that were deleted long ago. */
    bool exists = is_unreadable || number > r->highest || peek(&r->from, number) != NULL;
    return exists && !is_deleted(r, number) ? put_unindexed(r, number) : TF_OK;
}

/* -- keys ---------------------------------------------------------------------------------------------------------- */

/* Of a chunk, those that the new database does not have: of messages that were trimmed or lost. */
static tf_err put_chunk(repair *r, const tf_db_keys *keys)
{
    tf_db *to = r->to;
    tf_err err = TF_OK;
    tf_db_entries missing = {.mem = to->mem};
    for (size_t i = 0; i < keys->entries.count && err == TF_OK; i++) {
        tf_db_entry e = keys->entries.at[i];
        tf_node_id origin;
        tf_store_key key;
        int64_t since_ms = 0;
        memcpy(origin.bytes, e.origin, TF_NODE_ID_LEN);
        e.hash = tf_db_entry_hash(to->key_secret, e.channel, &origin, e.client_id);
        err = tf_db_channel_floor(to, e.channel, &since_ms);
        bool lives = err == TF_OK && e.key.timestamp_ms >= since_ms;
        err = lives ? tf_db_find_key(to, e.channel, &origin, e.client_id, &key) : err;
        if (lives && err == TF_ERR_CLOSED) {
            err = tf_db_entries_add(&missing, &e);
        }
        err = err == TF_ERR_CLOSED ? TF_OK : err;
    }
    r->report->keys += missing.count;
    err = err == TF_OK ? tf_db_spans_store(to, &missing) : err;
    if (err == TF_OK && missing.count > 0) {
        err = tf_db_run_store(to, &missing);
    }
    tf_db_entries_clear(&missing);
    size_t budget = 2 * (keys->entries.count / TF_DB_PART_KEYS) + TF_DB_FANOUT;
    return err == TF_OK ? tf_db_merge(to, false, &budget) : err;
}

static tf_err put_keys(repair *r)
{
    tf_db_keys_position position = {0};
    tf_db_keys *keys = NULL;
    bool damaged = false;
    tf_err err = TF_OK;
    while ((err = tf_db_keys_load(r->from.db, &position, &keys)) == TF_OK || err == TF_ERR_DAMAGED) {
        damaged = damaged || err == TF_ERR_DAMAGED;
        err = put_chunk(r, keys);
        tf_db_keys_free(keys);
        if (err == TF_OK) {
            err = next_batch(r);
        }
        if (err != TF_OK) {
            return err;
        }
    }
    if (err == TF_ERR_CLOSED && damaged) {
        tf_check_add_text(r->report, TF_CHECK_KEYS, 0, 0,
                          "unreadable deduplication keys: trimmed messages may be stored again if resent");
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

/* -- positions ----------------------------------------------------------------------------------------------------- */

static tf_err copy_positions(repair *r, tf_db *from, bool *is_damaged)
{
    tf_position position;
    tf_err err = TF_OK;
    for (uint64_t row = 0; err == TF_OK && (err = tf_db_position_next(from, &row, &position)) == TF_OK;) {
        *is_damaged = *is_damaged || position.generation == 0;
        err = position.generation != 0 ? tf_db_position_put(r->to, &position) : TF_OK;
    }
    *is_damaged = *is_damaged || err == TF_ERR_DAMAGED;
    return err == TF_ERR_CLOSED || err == TF_ERR_DAMAGED ? TF_OK : err;
}

/* A position that is behind its messages could repeat them, whereas without one the sender searches the messages. So
 * positions come only from an index that is up to date. */
static tf_err put_positions(repair *r)
{
    bool is_damaged = r->is_behind;
    r->has_positions = tf_db_has_positions(r->from.db) || (r->log.db != NULL && tf_db_has_positions(r->log.db));
    if (!r->has_positions) {
        return TF_OK;
    }
    tf_err err = tf_db_schema_raise(r->to, TF_DB_VERSION_POSITIONS);
    if (err == TF_OK && !r->is_behind) {
        err = copy_positions(r, r->from.db, &is_damaged);
    }
    if (is_damaged) {
        tf_check_add_text(r->report, TF_CHECK_INDEX, 0, 0, "positions of pushes could not be read");
    }
    return err;
}

/* -- all of it ----------------------------------------------------------------------------------------------------- */

/* Reads the LSN of the new database, and finds the blocks of both sources. */
static tf_err survey(repair *r, uint64_t *lsn)
{
    uint64_t logged = 0;
    tf_err err = tf_db_applied(r->from.db, lsn);
    r->is_behind = err == TF_ERR_DAMAGED;
    err = err == TF_OK || r->is_behind ? find_blocks(r, &r->from) : err;
    if (tf_db_last_number(r->from.db, &r->highest) != TF_OK) {
        r->highest = 0;
    }
    if (err == TF_OK && r->log.db != NULL) {
        err = r->is_behind ? tf_db_applied(r->log.db, lsn) : TF_OK;
        err = err == TF_OK ? tf_db_last_number(r->log.db, &logged) : err;
        err = err == TF_OK ? find_blocks(r, &r->log) : err;
    }
    r->channel_last = r->highest > r->channel_last ? r->highest : r->channel_last;
    r->channel_last = logged > r->channel_last ? logged : r->channel_last;
    return err;
}

static tf_err salvage(repair *r)
{
    uint64_t lsn = 0;
    tf_err err = survey(r, &lsn);
    err = err == TF_OK ? tf_db_apply_begin(r->to) : err;
    if (err != TF_OK) {
        return err;
    }
    err = put_positions(r);
    for (uint64_t number = 1; err == TF_OK && number < TF_STORE_NUMBER_END;) {
        err = put_one(r, &number);
    }
    if (err == TF_OK && r->channel_last < TF_STORE_NUMBER_END / 2) { /* a higher one is damage, and would use them up */
        err = tf_db_change(r->to, TF_DB_HIGHEST_RAISE, TF_DB_ARGS(r->channel_last));
    }
    if (err == TF_OK) {
        err = next_batch(r);
    }
    if (err == TF_OK) {
        err = put_keys(r);
    }
    if (err == TF_OK) {
        r->to->applied = lsn;
        err = next_batch(r);
    }
    if (r->to->in_batch) {
        tf_db_apply_abort(r->to);
    }
    return err == TF_OK ? tf_db_checkpoint(r->to, true) : err;
}

tf_err tf_db_repair(tf_db *from, tf_db *log, tf_db *to, tf_check_report *report, char why[TF_WHY_MAX])
{
    repair r = {.from.db = from, .log.db = log, .to = to, .report = report};
    tf_err err = salvage(&r);
    if (!r.is_behind && !r.has_lost_rows) {
        report->log_missing = 0; /* the index knows every loss */
    }
    if (err != TF_OK) {
        const char *text = tf_db_error_text(err == TF_ERR_IO && to->error[0] == '\0' ? from : to);
        (void)tf_why(why, "the index cannot be copied: %s", text[0] != '\0' ? text : tf_err_text(err));
    }
    tf_free(from->mem, r.from.pieces, r.from.capacity * sizeof(tf_db_piece));
    tf_free(from->mem, r.log.pieces, r.log.capacity * sizeof(tf_db_piece));
    for (size_t i = 0; i < r.batch_count; i++) {
        tf_db_block_free(r.batch[i]);
    }
    return err;
}
