/* Salvage. Blocks and parts of keys say themselves what they hold, and carry checksums: so the new database is made of
 * them, and of what can be read of the tables of channels and cursors; no index of the old one is believed. */
#include <stdio.h>
#include <stdlib.h>

#include "node/store/index/db_care.h"
#include "node/store/index/db_internal.h"

#define BATCH_BLOCKS 64u

/* A block that was found. */
typedef struct piece {
    uint64_t channel;
    uint64_t first;
    uint64_t count;
    uint64_t id;
} piece;

typedef struct repair {
    tf_db *from;
    tf_db *to;
    tf_check_report *report;
    piece *pieces;
    size_t count;
    size_t capacity;
    size_t at;             /* pieces of channels that are done */
    uint64_t channel_last; /* the highest number seen */
    tf_db_block *batch[BATCH_BLOCKS]; /* whose messages are in the open batch */
    size_t batch_count;
} repair;

/* -- finding the blocks -------------------------------------------------------------------------------------------- */

/* The next block behind an id. *found: its bytes were right. TF_ERR_CLOSED: no more. */
static tf_err next_block(repair *r, uint64_t after, piece *out, bool *found)
{
    sqlite3_stmt *stmt = NULL;
    tf_err err = tf_db_query(r->from, TF_DB_DATA_NEXT, TF_DB_ARGS(after), &stmt);
    if (err == TF_OK) {
        out->id = tf_db_u64(stmt, 0);
        *found = tf_db_block_describe(tf_db_bytes(stmt, 1), &out->channel, &out->first, &out->count);
        tf_db_end(stmt);
        err = (int64_t)out->id > (int64_t)after ? TF_OK : TF_ERR_DAMAGED; /* ids out of order would repeat forever */
    }
    return err;
}

/* Behind a page that cannot be read: the smallest id from which it goes on. TF_ERR_CLOSED: it does not. */
static tf_err skip(repair *r, uint64_t *id)
{
    piece p;
    bool found = false;
    uint64_t bad = *id;
    uint64_t step = 1;
    tf_err err = TF_ERR_DAMAGED;
    while (err == TF_ERR_DAMAGED && step < (uint64_t)1 << 40) {
        err = next_block(r, bad + step, &p, &found);
        bad += err == TF_ERR_DAMAGED ? step : 0;
        step *= err == TF_ERR_DAMAGED ? 2 : 1;
    }
    if (err != TF_OK && err != TF_ERR_CLOSED) {
        return err == TF_ERR_DAMAGED ? TF_ERR_CLOSED : err;
    }
    uint64_t good = bad + step;
    while (good - bad > 1) {
        uint64_t middle = bad + (good - bad) / 2;
        err = next_block(r, middle, &p, &found);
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
    const piece *x = a;
    const piece *y = b;
    if (x->channel != y->channel) {
        return x->channel < y->channel ? -1 : 1;
    }
    return (x->first > y->first) - (x->first < y->first);
}

static tf_err find_blocks(repair *r)
{
    uint64_t id = 0;
    tf_err err = TF_OK;
    while (err == TF_OK) {
        piece p;
        bool found = false;
        err = next_block(r, id, &p, &found);
        if (err == TF_ERR_DAMAGED) {
            err = skip(r, &id);
            continue;
        }
        if (err == TF_OK && found) {
            piece *all = tf_db_grow(r->from->mem, r->pieces, &r->capacity, r->count + 1, sizeof(*all));
            if (all == NULL) {
                return TF_ERR_NOMEM;
            }
            r->pieces = all;
            r->pieces[r->count++] = p;
            r->channel_last = p.channel > r->channel_last ? p.channel : r->channel_last;
        }
        id = err == TF_OK ? p.id : id;
    }
    if (r->count > 0) {
        qsort(r->pieces, r->count, sizeof(*r->pieces), by_place);
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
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

static tf_err put_messages(repair *r, const tf_store_channel *c, const tf_db_block *block, uint64_t *next)
{
    tf_stored m;
    tf_err err = TF_OK;
    uint64_t seq = *next > tf_db_block_first(block) ? *next : tf_db_block_first(block);
    for (; err == TF_OK && tf_db_block_message(block, seq, &m); seq++) {
        err = tf_db_apply_any(r->to, &(tf_store_op){.kind = TF_STORE_APPEND, .channel = c->number, .message = m});
        r->report->messages++;
        *next = seq + 1;
    }
    return err == TF_OK ? tf_db_gaps_skip(r->to, c->number, next) : err;
}

static tf_err put_gaps(repair *r, const tf_store_channel *c)
{
    tf_store_gap gap = {.last = c->first - 1};
    tf_err err = TF_OK;
    while (err == TF_OK && (err = tf_db_gap_next(r->from, c->number, gap.last, &gap)) == TF_OK) {
        err = gap.last <= c->head ? tf_db_gap_put(r->to, c->number, &gap) : TF_ERR_CLOSED;
    }
    return err == TF_ERR_CLOSED || err == TF_ERR_DAMAGED ? TF_OK : err;
}

/* What the blocks have of a channel from `first` on; c->head becomes what was found at least. */
static tf_err put_blocks(repair *r, tf_store_channel *c, bool *lost)
{
    uint64_t next = c->first;
    tf_err err = put_gaps(r, c);
    err = err == TF_OK ? tf_db_gaps_skip(r->to, c->number, &next) : err;
    for (size_t i = r->at; i < r->count && r->pieces[i].channel == c->number && err == TF_OK; i++) {
        const piece *p = &r->pieces[i];
        tf_db_block *block = NULL;
        if (p->first + p->count <= next) {
            continue;
        }
        if (r->batch_count == BATCH_BLOCKS && (err = next_batch(r)) != TF_OK) {
            return err;
        }
        err = tf_db_data_load(r->from, p->id, c->number, p->first, p->count, &block);
        if (err != TF_OK) {
            err = err == TF_ERR_DAMAGED ? TF_OK : err; /* reported as the hole that it leaves */
            continue;
        }
        r->batch[r->batch_count++] = block;
        if (p->first > next) {
            tf_check_add_range(r->report, TF_CHECK_LOST, c, next, p->first - 1);
            *lost = true;
        }
        err = put_messages(r, c, block, &next);
    }
    if (err == TF_OK && next <= c->head) {
        tf_check_add_range(r->report, TF_CHECK_LOST, c, next, c->head);
        *lost = true;
    }
    c->head = next > c->head + 1 ? next - 1 : c->head;
    return err;
}

/* Cursors that cannot be read are lost; the first such ends the list. */
static tf_err put_cursors(repair *r, uint64_t channel)
{
    uint64_t position = 0;
    tf_store_cursor cursor;
    tf_err err = TF_OK;
    while ((err = tf_db_cursor_next(r->from, channel, &position, &cursor)) == TF_OK) {
        const tf_store_op op = {.kind = TF_STORE_CURSOR, .channel = channel, .cursor = cursor};
        err = tf_db_apply_any(r->to, &op);
        if (err != TF_OK) {
            return err;
        }
    }
    if (err == TF_ERR_DAMAGED) {
        tf_check_add_text(r->report, TF_CHECK_INDEX, 0, 0, "cursors of a channel could not be read");
    }
    return err == TF_ERR_CLOSED || err == TF_ERR_DAMAGED ? TF_OK : err;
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

/* c->name may belong to r->from: it is last used before the cursors are read. */
static tf_err put_channel(repair *r, tf_store_channel *c)
{
    bool lost = false;
    r->report->channels++;
    tf_store_op create = {.kind = TF_STORE_CREATE, .channel = c->number, .name = c->name, .epoch = c->epoch};
    create.is_mirror = c->keys_since_ms == TF_STORE_NO_KEYS;
    tf_err err = tf_db_apply_any(r->to, &create);
    err = err == TF_OK ? tf_db_timeline_put(r->to, c->number, c->timeline) : err;
    if (err == TF_OK) {
        err = put_blocks(r, c, &lost);
    }
    if (err == TF_OK) {
        err = next_batch(r); /* so that what was appended does not lower what follows */
    }
    if (lost) {
        sqlite3_randomness(sizeof(c->epoch), &c->epoch);
        tf_check_add_range(r->report, TF_CHECK_EPOCH, c, c->first, c->head);
    }
    err = err == TF_OK ? put_state(r, c) : err;
    return err == TF_OK ? put_cursors(r, c->number) : err;
}

/* A channel of which only messages were found: it begins where they do. */
static tf_err put_nameless(repair *r, uint64_t number, uint64_t first)
{
    char name[32];
    (void)snprintf(name, sizeof(name), "lost-found/%llu", (unsigned long long)number);
    tf_store_channel c = {.number = number, .first = first, .head = first - 1, .name = tf_slice_str(name)};
    sqlite3_randomness(sizeof(c.epoch), &c.epoch);
    tf_check_add_range(r->report, TF_CHECK_NAME, &c, first, first);
    return put_channel(r, &c);
}

/* Its blocks are only waiting to be collected. */
static bool is_deleted(const repair *r, uint64_t number)
{
    uint64_t channel = 0;
    uint64_t before_ms = 0;
    tf_err err = tf_db_get(r->from, TF_DB_EXPIRY_FROM, TF_DB_ARGS(number), TF_DB_INTO(&channel, &before_ms));
    return err == TF_OK && channel == number && before_ms == TF_DB_DELETED;
}

/* The row of a channel may be unreadable alone, or with its neighbours. Moves *next on, past unused numbers. */
static tf_err put_one(repair *r, uint64_t *next, bool *more)
{
    uint64_t number = (*next)++;
    uint64_t position = number - 1;
    tf_store_channel c;
    tf_err err = tf_db_channel_next(r->from, &position, &c);
    while (r->at < r->count && r->pieces[r->at].channel < number) {
        r->at++;
    }
    *more = number < r->channel_last || err == TF_OK;
    if (err == TF_OK && c.number == number) {
        return put_channel(r, &c);
    }
    if (err == TF_OK || err == TF_ERR_CLOSED || err == TF_ERR_DAMAGED) {
        bool found = r->at < r->count && r->pieces[r->at].channel == number;
        if (!found && err != TF_ERR_DAMAGED) {
            *next = r->at < r->count ? r->pieces[r->at].channel : TF_STORE_NUMBER_END;
            *next = err == TF_OK && c.number > number && c.number < *next ? c.number : *next;
        }
        return found && !is_deleted(r, number) ? put_nameless(r, number, r->pieces[r->at].first) : TF_OK;
    }
    return err;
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
    while ((err = tf_db_keys_load(r->from, &position, &keys)) == TF_OK || err == TF_ERR_DAMAGED) {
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

/* -- all of it ----------------------------------------------------------------------------------------------------- */

static tf_err salvage(repair *r)
{
    uint64_t lsn = 0;
    tf_err err = tf_db_applied(r->from, &lsn);
    if (err == TF_OK || err == TF_ERR_DAMAGED) { /* 0 then: what the log has comes again, and changes little */
        err = find_blocks(r);
    }
    if (err == TF_OK) {
        err = tf_db_apply_begin(r->to);
    }
    if (err != TF_OK) {
        return err;
    }
    bool more = true;
    for (uint64_t number = 1; more && err == TF_OK && number < TF_STORE_NUMBER_END;) {
        err = put_one(r, &number, &more);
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

tf_err tf_db_repair(const tf_db_config *config, const char *fresh, tf_check_report *out, char why[TF_WHY_MAX])
{
    tf_db_config old = *config;
    tf_db_config new = *config;
    old.read_only = true;
    new.read_only = false;
    new.path = fresh;
    repair r = {.report = out};
    tf_err err = tf_db_open(&r.from, &old, why);
    if (err == TF_OK) {
        err = tf_db_open(&r.to, &new, why);
    }
    if (err == TF_OK) {
        err = salvage(&r);
        if (err != TF_OK) {
            (void)tf_why(why, "%s; %s", tf_db_error_text(r.from), tf_db_error_text(r.to));
        }
        tf_free(r.from->mem, r.pieces, r.capacity * sizeof(*r.pieces));
    }
    for (size_t i = 0; i < r.batch_count; i++) {
        tf_db_block_free(r.batch[i]);
    }
    tf_db_free(r.from);
    tf_db_free(r.to);
    return err;
}
