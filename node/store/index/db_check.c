#include <inttypes.h>
#include <stdio.h>

#include "node/base/name.h"
#include "node/store/index/db_care.h"
#include "node/store/index/db_internal.h"

#define ROUND_BLOCKS 32u /* of each channel, on average; the pages of a round should stay in the cache */

/* -- the report ---------------------------------------------------------------------------------------------------- */

void tf_check_add(tf_check_report *report, const tf_check_finding *finding)
{
    report->found++;
    if (finding->kind == TF_CHECK_DAMAGED || finding->kind == TF_CHECK_LOST) {
        report->lost += finding->last - finding->first + 1;
    }
    report->kinds |= 1u << finding->kind;
    if (report->count < TF_CHECK_FINDINGS) {
        report->findings[report->count++] = *finding;
    }
}

void tf_check_add_text(tf_check_report *report, tf_check_kind kind, uint64_t first, uint64_t last, const char *text)
{
    tf_check_finding finding = {.kind = kind, .first = first, .last = last};
    (void)tf_why(finding.text, "%s", text);
    tf_check_add(report, &finding);
}

void tf_check_add_range(tf_check_report *report, tf_check_kind kind, const tf_store_channel *channel, uint64_t first,
                        uint64_t last)
{
    static const char *const texts[] = {
        [TF_CHECK_DAMAGED] = "unreadable messages",
        [TF_CHECK_LOST] = "missing messages",
        [TF_CHECK_NUMBERS] = "the channel's head or timestamps do not match its messages",
        [TF_CHECK_KEYS] = "missing or incorrect deduplication keys: resent messages may be stored again",
        [TF_CHECK_NAME] = "the channel was renamed because its name was lost",
        [TF_CHECK_EPOCH] = "the channel starts a new epoch because messages were or may have been lost"};
    tf_check_finding finding = {.kind = kind, .first = first, .last = last};
    if (channel->name.data != NULL &&
        (tf_channel_name_is_valid(channel->name) || tf_table_name_is_valid(channel->name))) {
        memcpy(finding.channel, channel->name.data, channel->name.len);
    } else {
        (void)snprintf(finding.channel, sizeof(finding.channel), "#%" PRIu64, channel->number);
    }
    (void)tf_why(finding.text, "%s", texts[kind]);
    tf_check_add(report, &finding);
}

/* -- the check ----------------------------------------------------------------------------------------------------- */

/* A channel, and what its messages and its keys add up to: each key is a number, made of all that it says. */
typedef struct sums {
    uint64_t number;
    uint64_t first;
    uint64_t head;
    int64_t timestamp_ms;
    int64_t since_ms;
    uint64_t messages;
    uint64_t keys;
    uint64_t next;   /* the first seq that is not added yet */
    uint64_t row;    /* of block_data, which holds `next`; UINT64_MAX: the rest is left to check_messages */
    int64_t time_ms; /* the previous message's timestamp */
    bool is_table;   /* checked, but not counted */
    bool incomplete; /* messages cannot be read, so their keys are left over */
} sums;

typedef struct check {
    tf_db *db;
    tf_check_report *report;
    sums *channels; /* by number */
    size_t count;
    size_t capacity;
    bool has_positions;
    bool keys_unknown; /* a part of them cannot be read */

    /* Of the channel that is being read: */
    uint64_t bad_first; /* the range of wrong keys that is not yet reported; 0: none */
    uint64_t bad_last;
} check;

static void found(check *c, tf_check_kind kind, uint64_t number, uint64_t first, uint64_t last)
{
    tf_store_channel channel;
    if (tf_db_channel_get(c->db, number, &channel) != TF_OK) {
        channel = (tf_store_channel){.number = number};
    }
    tf_check_add_range(c->report, kind, &channel, first, last);
}

/* Ends a scan of a table: damage becomes a finding, and the end of the rows is success. */
static tf_err end_scan(check *c, tf_err err, const char *damage)
{
    if (err == TF_ERR_DAMAGED) {
        tf_check_add_text(c->report, TF_CHECK_INDEX, 0, 0, damage);
    }
    return err == TF_ERR_DAMAGED || err == TF_ERR_CLOSED ? TF_OK : err;
}

static tf_err check_structure(check *c)
{
    sqlite3_stmt *stmt = NULL;
    tf_err err = tf_db_query(c->db, TF_DB_STRUCTURE_CHECK, TF_DB_ARGS(0), &stmt);
    for (; err == TF_OK; err = tf_db_row(c->db, stmt)) {
        const char *text = (const char *)sqlite3_column_text(stmt, 0);
        if (text != NULL && strcmp(text, "ok") != 0) {
            tf_check_add_text(c->report, TF_CHECK_INDEX, 0, 0, text);
        }
    }
    return end_scan(c, err, tf_db_error_text(c->db));
}

static tf_err check_segments(check *c)
{
    uint64_t row = 0;
    tf_err err = tf_db_value(c->db, TF_DB_SEGMENTS_CHECK, TF_DB_ARGS(0), &row);
    return end_scan(c, err == TF_OK ? TF_ERR_DAMAGED : err, "the table of log segments is inconsistent");
}

static tf_err check_positions(check *c)
{
    tf_position position;
    tf_err err = TF_OK;
    for (uint64_t row = 0; err == TF_OK && (err = tf_db_position_next(c->db, &row, &position)) == TF_OK;) {
        err = position.generation != 0 ? TF_OK : TF_ERR_DAMAGED;
    }
    c->has_positions = tf_db_has_positions(c->db);
    return end_scan(c, err, "the position of a push is unreadable");
}

static bool needs_key(const check *c, tf_slice client_id)
{
    return !c->has_positions || tf_bridge_id_read(client_id).seq == 0;
}

static uint64_t number_of(uint64_t hash, const tf_store_key *key)
{
    static const uint64_t odd = 0x9e3779b97f4a7c15u;
    uint64_t n = hash;
    n = (n ^ key->seq) * odd;
    n = (n ^ n >> 29 ^ key->epoch) * odd;
    n = (n ^ n >> 31 ^ (uint64_t)key->timestamp_ms) * odd;
    n = (n ^ n >> 30 ^ key->digest) * odd;
    return n ^ n >> 32;
}

static tf_store_key key_of(const tf_stored *m)
{
    return (tf_store_key){m->seq, m->epoch, m->timestamp_ms, tf_store_digest(m->body)};
}

static tf_err check_hole(check *c, sums *s, tf_check_kind kind, uint64_t first, uint64_t last)
{
    tf_err err = tf_db_gaps_skip(c->db, s->number, &first);
    if (err == TF_OK && first <= last) {
        s->incomplete = true;
        found(c, kind, s->number, first, last);
    }
    return err;
}

/* Calls `visit` for each readable block of a channel from s->next on, with the first seq to look at. */
static tf_err walk(check *c, sums *s, tf_err (*visit)(check *, sums *, const tf_db_block *, uint64_t),
                   bool report_holes)
{
    tf_err err = TF_OK;
    for (uint64_t seq = s->next; seq <= s->head && err == TF_OK;) {
        tf_db_block *block = NULL;
        tf_db_gap gap;
        err = tf_db_load(c->db, s->number, seq, &block, &gap);
        if (err == TF_OK) {
            err = visit(c, s, block, seq);
            seq = tf_db_block_last(block) + 1;
            tf_db_block_free(block);
        } else if (err == TF_ERR_CLOSED || err == TF_ERR_DAMAGED) {
            uint64_t last = gap.last < s->head ? gap.last : s->head;
            tf_check_kind kind = err == TF_ERR_CLOSED ? TF_CHECK_LOST : TF_CHECK_DAMAGED;
            err = report_holes ? check_hole(c, s, kind, seq, last) : TF_OK;
            seq = last + 1;
        }
    }
    return err;
}

/* What a block holds from `seq` on. Times that go back are found. */
static tf_err add_block(check *c, sums *s, const tf_db_block *block, uint64_t seq)
{
    tf_stored m;
    for (; seq <= s->head && tf_db_block_message(block, seq, &m); seq++) {
        c->report->messages += !s->is_table;
        if (m.timestamp_ms >= s->since_ms && needs_key(c, m.client_id)) {
            const tf_store_key key = key_of(&m);
            s->messages += number_of(tf_db_entry_hash(c->db->key_secret, s->number, &m.origin, m.client_id), &key);
        }
        if (m.timestamp_ms < s->time_ms || m.timestamp_ms > s->timestamp_ms) {
            s->incomplete = true;
            found(c, TF_CHECK_NUMBERS, s->number, seq, seq);
            break;
        }
        s->time_ms = m.timestamp_ms;
    }
    return TF_OK;
}

static tf_err check_messages(check *c, sums *s)
{
    tf_db_block *beyond = NULL;
    tf_db_gap gap;
    tf_err err = walk(c, s, add_block, true);
    if (err == TF_OK && tf_db_load(c->db, s->number, s->head + 1, &beyond, &gap) == TF_OK) {
        found(c, TF_CHECK_NUMBERS, s->number, s->head + 1, tf_db_block_last(beyond));
        tf_db_block_free(beyond);
    }
    return err;
}

static bool has_ordered_times(const sums *s, const tf_db_block *block)
{
    tf_stored m;
    int64_t time_ms = s->time_ms;
    for (uint64_t seq = s->next; tf_db_block_message(block, seq, &m); seq++) {
        if (m.timestamp_ms < time_ms) {
            return false;
        }
        time_ms = m.timestamp_ms;
    }
    return time_ms <= s->timestamp_ms;
}

/* Adds the next blocks of the channel, unless they would cause a finding. */
static tf_err advance(check *c, sums *s)
{
    tf_db_block *block = NULL;
    tf_db_gap gap;
    s->row = UINT64_MAX;
    tf_err err = tf_db_load_joined(c->db, s->number, s->next, &block, &gap);
    if (err != TF_OK) {
        return err;
    }
    if (has_ordered_times(s, block)) {
        const tf_db_args last = TF_DB_ARGS(s->number, tf_db_block_last(block));
        err = add_block(c, s, block, s->next);
        s->next = tf_db_block_last(block) + 1;
        err =
            err == TF_OK ? tf_db_get(c->db, TF_DB_BLOCK_AFTER, last, TF_DB_INTO(NULL, NULL, NULL, NULL, &s->row)) : err;
    }
    tf_db_block_free(block);
    return err;
}

/* Advances every channel up to the row `end`. *lowest becomes the first row that is left. */
static tf_err advance_all(check *c, uint64_t end, uint64_t *lowest)
{
    *lowest = UINT64_MAX;
    for (size_t i = 0; i < c->count; i++) {
        sums *s = &c->channels[i];
        tf_err err = TF_OK;
        while (err == TF_OK && s->row < end) {
            err = advance(c, s);
        }
        if (err != TF_OK && err != TF_ERR_CLOSED && err != TF_ERR_DAMAGED) {
            return err;
        }
        *lowest = s->row < *lowest ? s->row : *lowest;
    }
    return TF_OK;
}

/* The short blocks of many channels share pages, so one channel after the other would read the file several times, at
 * random. Instead all move through it together, each until its first finding. */
static tf_err add_sound_blocks(check *c)
{
    tf_err err = TF_OK;
    for (uint64_t row = 0; err == TF_OK && row <= INT64_MAX;) {
        err = advance_all(c, row + (uint64_t)ROUND_BLOCKS * c->count, &row);
    }
    return err;
}

static tf_err list_channels(check *c)
{
    uint64_t position = 0;
    tf_store_channel channel;
    tf_err err = TF_OK;
    while ((err = tf_db_channel_next(c->db, &position, &channel)) == TF_OK) {
        sums *all = tf_db_grow(c->db->mem, c->channels, &c->capacity, c->count + 1, sizeof(*all));
        if (all == NULL) {
            return TF_ERR_NOMEM;
        }
        c->channels = all;
        all[c->count] = (sums){.number = channel.number,
                               .first = channel.first,
                               .head = channel.head,
                               .timestamp_ms = channel.timestamp_ms,
                               .since_ms = channel.keys_since_ms,
                               .next = channel.first,
                               .time_ms = INT64_MIN,
                               .is_table = tf_name_is_internal(channel.name)};
        c->report->channels += !all[c->count++].is_table;
    }
    return err == TF_ERR_CLOSED ? tf_db_last_number(c->db, &position) : err;
}

static tf_err check_channels(check *c)
{
    const tf_err listed = list_channels(c);
    tf_err err = listed == TF_OK || listed == TF_ERR_DAMAGED ? add_sound_blocks(c) : listed;
    for (size_t i = 0; i < c->count && err == TF_OK; i++) {
        err = check_messages(c, &c->channels[i]);
    }
    return err == TF_OK ? end_scan(c, listed, "part of the channel table is unreadable") : err;
}

static sums *sums_of(const check *c, uint64_t number)
{
    size_t low = 0;
    size_t high = c->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (c->channels[middle].number < number) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low < c->count && c->channels[low].number == number ? &c->channels[low] : NULL;
}

static void add_keys(check *c, const tf_db_keys *keys)
{
    for (size_t i = 0; i < keys->entries.count; i++) {
        const tf_db_entry *e = &keys->entries.at[i];
        sums *s = sums_of(c, e->channel);
        c->report->keys++;
        if (s != NULL && e->key.seq >= s->first && e->key.timestamp_ms >= s->since_ms) {
            s->keys += needs_key(c, e->client_id) ? number_of(e->hash, &e->key) : 0;
        }
    }
}

static tf_err read_keys(check *c)
{
    tf_db_keys_position position = {0};
    tf_db_keys *keys = NULL;
    tf_err err = TF_OK;
    while ((err = tf_db_keys_load(c->db, &position, &keys)) == TF_OK || err == TF_ERR_DAMAGED) {
        c->keys_unknown = c->keys_unknown || err == TF_ERR_DAMAGED;
        add_keys(c, keys);
        tf_db_keys_free(keys);
    }
    if (c->keys_unknown) {
        tf_check_add_text(c->report, TF_CHECK_KEYS, 0, 0, "some deduplication keys are unreadable");
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

/* The keys of the messages of a block, one by one. Ranges that are next to each other become one. */
static tf_err check_keys_of(check *c, sums *s, const tf_db_block *block, uint64_t seq)
{
    tf_stored m;
    for (; seq <= s->head && tf_db_block_message(block, seq, &m); seq++) {
        if (m.timestamp_ms < s->since_ms || !needs_key(c, m.client_id)) {
            continue;
        }
        tf_store_key key;
        const tf_store_key wanted = key_of(&m);
        tf_err err = tf_db_find_key(c->db, s->number, &m.origin, m.client_id, &key);
        if (err != TF_OK && err != TF_ERR_CLOSED) {
            return err;
        }
        if (err == TF_OK && key.seq == wanted.seq && key.epoch == wanted.epoch && key.digest == wanted.digest) {
            continue;
        }
        if (err == TF_OK && key.seq > wanted.seq) { /* the key was used again, and a rebuild has lost its expiry */
            s->incomplete = true;
            continue;
        }
        if (c->bad_first != 0 && c->bad_last + 1 != seq) {
            found(c, TF_CHECK_KEYS, s->number, c->bad_first, c->bad_last);
            c->bad_first = 0;
        }
        c->bad_first = c->bad_first == 0 ? seq : c->bad_first;
        c->bad_last = seq;
    }
    return TF_OK;
}

static tf_err name_bad_keys(check *c, sums *s)
{
    c->bad_first = 0;
    c->bad_last = 0;
    s->next = s->first;
    tf_err err = walk(c, s, check_keys_of, false);
    if (err == TF_OK && (c->bad_first != 0 || !s->incomplete)) {
        found(c, TF_CHECK_KEYS, s->number, c->bad_first, c->bad_last); /* 0 to 0: keys of no message */
    }
    return err;
}

static tf_err check_all(check *c)
{
    tf_err err = check_structure(c);
    err = err == TF_OK ? check_segments(c) : err;
    err = err == TF_OK ? check_positions(c) : err;
    if (err == TF_OK) {
        err = check_channels(c);
    }
    if (err == TF_OK) {
        err = read_keys(c);
    }
    for (size_t i = 0; i < c->count && err == TF_OK && !c->keys_unknown; i++) {
        if (c->channels[i].messages != c->channels[i].keys) {
            err = end_scan(c, name_bad_keys(c, &c->channels[i]), "part of the deduplication keys is unreadable");
        }
    }
    return err;
}

tf_err tf_db_check(tf_db *db, tf_check_report *report)
{
    check c = {.db = db, .report = report};
    uint64_t applied = 0;
    tf_err err = tf_db_applied(db, &applied);
    err = err == TF_OK ? tf_db_begin(db, false) : err;
    err = err == TF_OK ? tf_db_finish(db, check_all(&c)) : err;
    tf_free(db->mem, c.channels, c.capacity * sizeof(*c.channels));
    if (err != TF_OK) {
        memset(report, 0, sizeof(*report)); /* it is incomplete */
    }
    report->applied_lsn = applied;
    report->indexed = report->messages;
    return end_scan(&c, err, tf_db_error_text(db));
}
