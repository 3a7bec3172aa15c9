/* Reading of channels: what there is, where a time or an amount of bytes is, the blocks, the cursors. */
#include <xxhash.h>

#include "node/store/index/db_internal.h"

#define VERSION_1_NUMBER_MAX ((uint64_t)TF_CHANNELS_MAX * 16 - 1)
#define SHORT_BYTES 8192u   /* a longer block is worth a fetch of its own */
#define JOINED_BYTES 57344u /* in memory; with its last part, about the size of a full block */
#define JOINED_MAX 64u      /* each may take a read from the disk, for which the lookup of a key has to wait */

/* -- channels ------------------------------------------------------------------------------------------------------ */

/* A row of the index of blocks. */
typedef struct place {
    uint64_t first;
    uint64_t count;
    int64_t time_last;
    uint64_t bytes_before;
    uint64_t data;
} place;

static uint64_t end_of(const place *p)
{
    return p->first + p->count;
}

static bool is_valid(const place *p)
{
    return p->first >= 1 && p->first <= INT64_MAX && p->count >= 1 && p->count <= TF_DB_BLOCK_MESSAGES;
}

static tf_err get_place(tf_db *db, tf_db_sql which, uint64_t channel, uint64_t seq, place *out)
{
    tf_db_into row = TF_DB_INTO(&out->first, &out->count, (uint64_t *)&out->time_last, &out->bytes_before, &out->data);
    tf_err err = tf_db_get(db, which, TF_DB_ARGS(channel, seq < INT64_MAX ? seq : INT64_MAX), row);
    if (err != TF_OK) {
        return err;
    }
    return is_valid(out) ? TF_OK : TF_ERR_DAMAGED;
}

/* The block that holds the seq, or the next one behind it. TF_ERR_CLOSED: neither. */
static tf_err place_from(tf_db *db, uint64_t channel, uint64_t seq, place *out)
{
    tf_err err = get_place(db, TF_DB_BLOCK_AT, channel, seq, out);
    if (err == TF_OK && seq < end_of(out)) {
        return TF_OK;
    }
    return err == TF_OK || err == TF_ERR_CLOSED ? get_place(db, TF_DB_BLOCK_AFTER, channel, seq, out) : err;
}

typedef struct numbers {
    uint64_t first;
    uint64_t head;
    uint64_t bytes; /* ever */
} numbers;

static tf_err get_numbers(tf_db *db, uint64_t channel, numbers *out)
{
    return tf_db_get(db, TF_DB_CHANNEL_GET, TF_DB_ARGS(channel),
                     TF_DB_INTO(&out->first, &out->head, NULL, &out->bytes));
}

/* What is kept has together so many bytes; a damaged index leaves the sum of all. */
static tf_err count_bytes(tf_db *db, tf_store_channel *c)
{
    place p;
    tf_err err = place_from(db, c->number, c->first, &p);
    if (err == TF_OK) {
        c->bytes -= p.bytes_before <= c->bytes ? p.bytes_before : c->bytes;
    } else if (err == TF_ERR_CLOSED) {
        c->bytes = 0;
    }
    return err == TF_ERR_CLOSED || err == TF_ERR_DAMAGED ? TF_OK : err;
}

/* A damaged timeline counts as missing. */
static tf_err load_timeline(tf_db *db, tf_store_channel *c)
{
    sqlite3_stmt *stmt = NULL;
    tf_err err = tf_db_query(db, TF_DB_TIMELINE_GET, TF_DB_ARGS(c->number), &stmt);
    if (err != TF_OK) {
        return err == TF_ERR_CLOSED || err == TF_ERR_DAMAGED ? TF_OK : err;
    }
    tf_slice bytes = tf_db_bytes(stmt, 1);
    if (bytes.len > 0 && bytes.len <= sizeof(db->timeline) && XXH3_64bits(bytes.data, bytes.len) == tf_db_u64(stmt, 0)) {
        c->timeline = tf_slice_of(memcpy(db->timeline, bytes.data, bytes.len), bytes.len);
    }
    tf_db_end(stmt);
    return TF_OK;
}

tf_err tf_db_channel_next(tf_db *db, uint64_t *position, tf_store_channel *out)
{
    sqlite3_stmt *stmt = NULL;
    tf_err err = tf_db_query(db, TF_DB_CHANNEL_NEXT, TF_DB_ARGS(*position), &stmt);
    if (err != TF_OK) {
        return err;
    }
    *out = (tf_store_channel){.number = tf_db_u64(stmt, 0),
                              .epoch = tf_db_u64(stmt, 1),
                              .first = tf_db_u64(stmt, 2),
                              .head = tf_db_u64(stmt, 3),
                              .timestamp_ms = (int64_t)tf_db_u64(stmt, 4),
                              .keys_since_ms = (int64_t)tf_db_u64(stmt, 5),
                              .bytes = tf_db_u64(stmt, 6),
                              .appended = tf_db_u64(stmt, 6),
                              .closed = tf_db_u64(stmt, 7) != 0};
    tf_slice name = tf_db_bytes(stmt, 8);
    bool fits = out->number >= 1 && out->number < TF_STORE_NUMBER_END;
    fits = fits && name.len <= sizeof(db->name) && out->first >= 1 && out->head < INT64_MAX && out->first <= out->head + 1;
    if (fits && name.len > 0) {
        memcpy(db->name, name.data, name.len);
    }
    out->name = tf_slice_of(db->name, name.len);
    tf_db_end(stmt);
    *position = out->number;
    uint64_t highest = VERSION_1_NUMBER_MAX;
    err = out->number > highest ? tf_db_last_number(db, &highest) : TF_OK;
    if (err == TF_OK) {
        err = fits && out->number <= highest ? load_timeline(db, out) : TF_ERR_DAMAGED;
    }
    return err == TF_OK ? count_bytes(db, out) : err;
}

tf_err tf_db_channel_get(tf_db *db, uint64_t number, tf_store_channel *out)
{
    uint64_t position = number - 1;
    tf_err err = tf_db_channel_next(db, &position, out);
    return err == TF_OK && out->number != number ? TF_ERR_CLOSED : err;
}

tf_err tf_db_last_number(tf_db *db, uint64_t *number)
{
    tf_err err = tf_db_value(db, TF_DB_HIGHEST_GET, TF_DB_ARGS(0), number);
    return err == TF_ERR_CLOSED || (err == TF_OK && *number >= TF_STORE_NUMBER_END) ? TF_ERR_DAMAGED : err;
}

/* -- blocks -------------------------------------------------------------------------------------------------------- */

/* The block at a place; TF_ERR_DAMAGED also when there is none, since the index says so. */
static tf_err read_block(tf_db *db, uint64_t channel, const place *p, uint64_t seq, tf_db_block **out)
{
    tf_db_gap gap;
    return tf_db_data_load(db, &(tf_db_piece){channel, p->first, p->count, p->data}, seq, out, &gap);
}

/* What is missing around a seq that no block holds. */
static tf_err find_gap(tf_db *db, uint64_t channel, uint64_t seq, tf_db_gap *gap)
{
    place p;
    *gap = (tf_db_gap){1, UINT64_MAX};
    tf_err err = get_place(db, TF_DB_BLOCK_AT, channel, seq, &p);
    if (err == TF_OK) {
        gap->first = end_of(&p);
        err = TF_ERR_CLOSED;
    }
    if (err == TF_ERR_CLOSED) {
        err = get_place(db, TF_DB_BLOCK_AFTER, channel, seq, &p);
    }
    if (err == TF_OK) {
        gap->last = p.first - 1;
        err = TF_ERR_CLOSED;
    }
    return err;
}

/* The index itself cannot be read at a seq: looks for the nearest one behind it at which it can, by doubling the
 * distance and then halving it (a bad page hides one range). */
static tf_err find_end(tf_db *db, uint64_t channel, uint64_t seq, tf_db_gap *gap)
{
    numbers n;
    place p = {0};
    uint64_t reach = 0; /* from seq: still bad */
    uint64_t step = 1;
    *gap = (tf_db_gap){seq, UINT64_MAX};
    if (get_numbers(db, channel, &n) != TF_OK || n.head <= seq) {
        return TF_ERR_DAMAGED;
    }
    while (reach + step <= n.head - seq && get_place(db, TF_DB_BLOCK_AT, channel, seq + reach + step, &p) != TF_OK) {
        reach += step;
        step *= 2;
    }
    if (reach + step > n.head - seq) {
        if (get_place(db, TF_DB_BLOCK_AT, channel, n.head, &p) != TF_OK) {
            return TF_ERR_DAMAGED;
        }
        step = n.head - seq - reach;
    }
    uint64_t good = reach + step;
    while (good - reach > 1) {
        uint64_t middle = reach + (good - reach) / 2;
        if (get_place(db, TF_DB_BLOCK_AT, channel, seq + middle, &p) == TF_OK) {
            good = middle;
        } else {
            reach = middle;
        }
    }
    if (get_place(db, TF_DB_BLOCK_AT, channel, seq + good, &p) == TF_OK) {
        gap->last = p.first > seq ? p.first - 1 : seq + good - 1;
    }
    return TF_ERR_DAMAGED;
}

static tf_err load(tf_db *db, uint64_t channel, uint64_t seq, tf_db_block **out, tf_db_gap *gap)
{
    place p;
    tf_err err = get_place(db, TF_DB_BLOCK_AT, channel, seq, &p);
    if (err == TF_ERR_DAMAGED) {
        return find_end(db, channel, seq, gap);
    }
    if (err == TF_ERR_CLOSED || (err == TF_OK && seq >= end_of(&p))) {
        return find_gap(db, channel, seq, gap);
    }
    if (err != TF_OK) {
        return err;
    }
    return tf_db_data_load(db, &(tf_db_piece){channel, p.first, p.count, p.data}, seq, out, gap);
}

tf_err tf_db_load(tf_db *db, uint64_t channel, uint64_t seq, tf_db_block **out, tf_db_gap *gap)
{
    tf_err err = tf_db_begin(db, false);
    if (err != TF_OK) {
        return err;
    }
    tf_err found = load(db, channel, seq, out, gap);
    err = tf_db_finish(db, TF_OK);
    if (err != TF_OK && found == TF_OK) {
        tf_db_block_free(*out);
        return err;
    }
    return found;
}

/* Adds the short blocks after parts[0], and returns the number of all. Whatever stops it is left to the next load. */
static size_t load_short(tf_db *db, tf_db_block *parts[JOINED_MAX])
{
    const uint64_t channel = tf_db_block_channel(parts[0]);
    uint64_t next = tf_db_block_last(parts[0]) + 1;
    size_t size = tf_db_block_size(parts[0]);
    size_t count = 1;
    sqlite3_stmt *stmt = NULL;
    tf_err err = tf_db_query(db, TF_DB_BLOCK_CONTENTS, TF_DB_ARGS(channel, next, SHORT_BYTES), &stmt);
    for (; err == TF_OK; err = tf_db_row(db, stmt)) {
        if (tf_db_u64(stmt, 0) != next ||
            tf_db_block_read(&parts[count], db->mem, channel, next, tf_db_u64(stmt, 1), tf_db_bytes(stmt, 2)) != TF_OK) {
            break;
        }
        next = tf_db_block_last(parts[count]) + 1;
        size += tf_db_block_size(parts[count]);
        if (++count == JOINED_MAX || size >= JOINED_BYTES) {
            break;
        }
    }
    if (err == TF_OK) {
        tf_db_end(stmt);
    }
    return count;
}

static void join_short(tf_db *db, tf_db_block **block)
{
    tf_db_block *parts[JOINED_MAX] = {*block};
    const size_t count = tf_db_block_size(*block) < SHORT_BYTES ? load_short(db, parts) : 1;
    tf_db_block *joined = count > 1 ? tf_db_block_join(parts, count) : NULL;
    if (joined != NULL) {
        tf_db_block_free(*block);
        *block = joined;
    }
    for (size_t i = 1; i < count; i++) {
        tf_db_block_free(parts[i]);
    }
}

tf_err tf_db_load_joined(tf_db *db, uint64_t channel, uint64_t seq, tf_db_block **out, tf_db_gap *gap)
{
    tf_err err = tf_db_load(db, channel, seq, out, gap);
    if (err == TF_OK && seq == tf_db_block_first(*out)) { /* any other seq is likely to be a probe of a search */
        join_short(db, out);
    }
    return err;
}

static bool goes_on(const tf_db_block *last, size_t count, const tf_db_ahead *limits)
{
    return count < limits->count_max && tf_db_block_last(last) + 1 < limits->end &&
           tf_db_block_size(last) <= limits->size_max;
}

size_t tf_db_load_ahead(tf_db *db, tf_db_block **blocks, const tf_db_ahead *limits)
{
    size_t count = 1;
    tf_db_gap gap;
    if (!goes_on(blocks[0], count, limits) || tf_db_begin(db, false) != TF_OK) {
        return count;
    }
    uint64_t channel = tf_db_block_channel(blocks[0]);
    db->keeps_segment = true;
    while (goes_on(blocks[count - 1], count, limits) &&
           load(db, channel, tf_db_block_last(blocks[count - 1]) + 1, &blocks[count], &gap) == TF_OK) {
        join_short(db, &blocks[count++]);
    }
    db->keeps_segment = false;
    tf_db_data_close_segment(db);
    tf_err err = tf_db_finish(db, TF_OK);
    while (err != TF_OK && count > 1) {
        tf_db_block_free(blocks[--count]);
    }
    return count;
}

/* -- holes --------------------------------------------------------------------------------------------------------- */

/* Moves the position past the blocks that follow without a hole. A scan is much cheaper than a lookup for each. */
static tf_err pass_adjacent(tf_db *db, tf_db_hole_search *search)
{
    sqlite3_stmt *stmt = NULL;
    tf_err err = tf_db_query(db, TF_DB_BLOCK_RANGES, TF_DB_ARGS(search->channel, search->position), &stmt);
    for (; err == TF_OK; err = tf_db_row(db, stmt)) {
        const place p = {.first = tf_db_u64(stmt, 0), .count = tf_db_u64(stmt, 1)};
        if (search->blocks == 0 || p.first != search->position || !is_valid(&p)) {
            tf_db_end(stmt);
            break;
        }
        search->position = end_of(&p);
        search->blocks--;
    }
    return err == TF_ERR_CLOSED || err == TF_ERR_DAMAGED ? TF_OK : err; /* the next lookup decides */
}

static tf_err find_hole(tf_db *db, tf_db_hole_search *search, tf_store_damage *out)
{
    numbers n = {0};
    tf_err err = get_numbers(db, search->channel, &n);
    if (search->position < n.first) {
        search->position = n.first;
    }
    while (err == TF_OK && search->position <= n.head) {
        place p;
        if (search->blocks == 0) {
            return TF_ERR_LIMIT_ITEMS;
        }
        search->blocks--;
        err = place_from(db, search->channel, search->position, &p);
        if (err == TF_ERR_CLOSED || (err == TF_OK && p.first > search->position)) {
            *out = (tf_store_damage){search->channel, search->position, err == TF_OK ? p.first - 1 : n.head};
            search->position = out->last + 1;
            err = tf_db_gaps_skip(db, search->channel, &out->first);
            if (err != TF_OK || out->first <= out->last) {
                return err;
            }
        } else if (err == TF_OK) {
            search->position = end_of(&p);
            err = pass_adjacent(db, search);
        }
    }
    return err == TF_OK ? TF_ERR_CLOSED : err;
}

tf_err tf_db_hole_search_next(tf_db *db, tf_db_hole_search *search, tf_store_damage *out)
{
    tf_err err = tf_db_begin(db, false);
    return err == TF_OK ? tf_db_finish(db, find_hole(db, search, out)) : err;
}

tf_err tf_db_hole_next(tf_db *db, uint64_t channel, uint64_t *position, tf_store_damage *out)
{
    tf_db_hole_search search = {channel, *position, UINT64_MAX};
    tf_err err = find_hole(db, &search, out);
    *position = search.position;
    return err;
}

/* -- bisection ----------------------------------------------------------------------------------------------------- */

/* What is looked for: the first block that reaches a time, or the first from which on there are few enough bytes. */
typedef struct wanted {
    bool by_time;
    int64_t time_ms;
    uint64_t bytes_before;
} wanted;

static bool is_reached(const wanted *w, const place *p)
{
    return w->by_time ? p->time_last >= w->time_ms : p->bytes_before >= w->bytes_before;
}

/* TF_ERR_CLOSED: no block is. */
static tf_err bisect(tf_db *db, uint64_t channel, const numbers *n, const wanted *w, place *out)
{
    uint64_t low = n->first;
    uint64_t high = n->head + 1;
    bool found = false;
    while (low < high) {
        place p;
        uint64_t middle = low + (high - low) / 2;
        tf_err err = place_from(db, channel, middle, &p);
        if (err != TF_OK && err != TF_ERR_CLOSED) {
            return err;
        }
        if (err == TF_ERR_CLOSED) {
            high = middle;
        } else if (is_reached(w, &p)) {
            *out = p;
            found = true;
            high = p.first < middle ? p.first : middle;
        } else {
            low = end_of(&p);
        }
    }
    return found ? TF_OK : TF_ERR_CLOSED;
}

static uint64_t at_least(uint64_t seq, const numbers *n)
{
    return seq > n->first ? seq : n->first;
}

/* Within a block that cannot be read, its first stands for all. */
static tf_err time_in_block(tf_db *db, uint64_t channel, const place *p, int64_t timestamp_ms, uint64_t *seq)
{
    tf_db_block *block = NULL;
    tf_stored m;
    *seq = p->first;
    tf_err err = read_block(db, channel, p, p->first, &block);
    if (err != TF_OK) {
        return err == TF_ERR_DAMAGED ? TF_OK : err;
    }
    while (tf_db_block_message(block, *seq, &m) && m.timestamp_ms < timestamp_ms) {
        (*seq)++;
    }
    tf_db_block_free(block);
    return TF_OK;
}

static tf_err find_time(tf_db *db, uint64_t channel, int64_t timestamp_ms, uint64_t *seq)
{
    numbers n;
    place p;
    const wanted w = {.by_time = true, .time_ms = timestamp_ms};
    tf_err err = get_numbers(db, channel, &n);
    if (err != TF_OK) {
        return err;
    }
    err = bisect(db, channel, &n, &w, &p);
    if (err == TF_ERR_CLOSED) {
        *seq = n.head + 1;
        return TF_OK;
    }
    if (err == TF_OK) {
        err = time_in_block(db, channel, &p, timestamp_ms, seq);
        *seq = at_least(*seq, &n);
    }
    return err;
}

tf_err tf_db_find_time(tf_db *db, uint64_t channel, int64_t timestamp_ms, uint64_t *seq)
{
    tf_err err = tf_db_begin(db, false);
    return err == TF_OK ? tf_db_finish(db, find_time(db, channel, timestamp_ms, seq)) : err;
}

/* The first seq of the block from which on its messages have at most `room` bytes. */
static tf_err bytes_in_block(tf_db *db, uint64_t channel, const place *p, uint64_t room, uint64_t *seq)
{
    tf_db_block *block = NULL;
    tf_stored m;
    *seq = p->first;
    tf_err err = read_block(db, channel, p, end_of(p) - 1, &block);
    if (err != TF_OK) {
        return err == TF_ERR_DAMAGED ? TF_OK : err;
    }
    uint64_t at = end_of(p);
    while (tf_db_block_message(block, at - 1, &m) && tf_stored_bytes(&m) <= room) {
        room -= tf_stored_bytes(&m);
        at--;
    }
    *seq = at > tf_db_block_first(block) ? at : p->first; /* unreadable messages before it count as empty */
    tf_db_block_free(block);
    return TF_OK;
}

static tf_err find_bytes(tf_db *db, uint64_t channel, uint64_t bytes, uint64_t *seq)
{
    numbers n;
    tf_err err = get_numbers(db, channel, &n);
    if (err != TF_OK) {
        return err;
    }
    *seq = n.first;
    if (bytes >= n.bytes) {
        return TF_OK;
    }
    const wanted w = {.bytes_before = n.bytes - bytes};
    place whole; /* the first block that fits */
    place cut;   /* the one before it, of which a part may fit */
    uint64_t end = n.bytes;
    err = bisect(db, channel, &n, &w, &whole);
    if (err == TF_OK) {
        end = whole.bytes_before;
    }
    *seq = err == TF_OK ? whole.first : n.head + 1;
    if (err == TF_OK || err == TF_ERR_CLOSED) {
        err = *seq > n.first ? get_place(db, TF_DB_BLOCK_AT, channel, *seq - 1, &cut) : TF_ERR_CLOSED;
    }
    if (err == TF_OK) {
        err = bytes_in_block(db, channel, &cut, bytes - (n.bytes - end), seq);
    }
    *seq = at_least(*seq, &n);
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

tf_err tf_db_find_bytes(tf_db *db, uint64_t channel, uint64_t bytes, uint64_t *seq)
{
    tf_err err = tf_db_begin(db, false);
    return err == TF_OK ? tf_db_finish(db, find_bytes(db, channel, bytes, seq)) : err;
}

/* -- cursors ------------------------------------------------------------------------------------------------------- */

tf_err tf_db_cursor_next(tf_db *db, uint64_t channel, uint64_t *position, tf_store_cursor *out)
{
    sqlite3_stmt *stmt = NULL;
    tf_err err = tf_db_query(db, TF_DB_CURSOR_NEXT, TF_DB_ARGS(channel, *position), &stmt);
    if (err != TF_OK) {
        return err;
    }
    *position = tf_db_u64(stmt, 0);
    tf_slice owner = tf_db_bytes(stmt, 2);
    tf_slice name = tf_db_bytes(stmt, 3);
    bool fits = owner.len == TF_NODE_ID_LEN && name.len <= TF_CURSOR_NAME_MAX;
    *out = (tf_store_cursor){.channel = tf_db_u64(stmt, 1),
                             .epoch = tf_db_u64(stmt, 4),
                             .next = tf_db_u64(stmt, 5),
                             .moved_ms = (int64_t)tf_db_u64(stmt, 6)};
    if (fits) {
        memcpy(out->owner.bytes, owner.data, TF_NODE_ID_LEN);
        memcpy(db->name, name.data, name.len);
        out->name = tf_slice_of(db->name, name.len);
    }
    tf_db_end(stmt);
    return fits ? TF_OK : TF_ERR_DAMAGED;
}
