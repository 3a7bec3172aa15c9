/* The dedup keys: a batch becomes a run, a key is looked for in all of them. */
#include "node/base/keep.h"
#include "node/store/index/db_internal.h"

#define MERGE_FACTOR 8u /* parts that are merged for each part that is added: as many as there are levels is enough */
#define MERGE_LEAST 8u

/* Whether its numbers can be: the parts were given out, and hold 64 keys each on average at most. What believes others
 * would look for more parts than there can be. */
static bool can_be(const tf_db *db, const tf_db_run *run, uint64_t next_part)
{
    next_part = next_part > db->next_part ? next_part : db->next_part; /* a batch has it in memory */
    return run->bits <= 48 && run->first_part < next_part && next_part - run->first_part >= (uint64_t)1 << run->bits &&
           run->keys >> run->bits <= TF_DB_PART_KEYS;
}

tf_err tf_db_runs_load(tf_db *db)
{
    size_t count = 0;
    sqlite3_stmt *stmt = NULL;
    tf_err err = tf_db_query(db, TF_DB_RUN_LIST, TF_DB_ARGS(0), &stmt);
    for (; err == TF_OK; err = tf_db_row(db, stmt)) {
        tf_db_run run = {.id = tf_db_u64(stmt, 0),
                         .level = tf_db_u64(stmt, 1),
                         .bits = tf_db_u64(stmt, 2),
                         .keys = tf_db_u64(stmt, 3),
                         .first_part = tf_db_u64(stmt, 4),
                         .parts_done = tf_db_u64(stmt, 5),
                         .merged_into = tf_db_u64(stmt, 6),
                         .damaged = tf_db_u64(stmt, 7) != 0};
        bool valid = can_be(db, &run, tf_db_u64(stmt, 8));
        tf_db_run *at = valid ? tf_db_grow(db->mem, db->runs, &db->run_capacity, count + 1, sizeof(*at)) : NULL;
        if (at == NULL) {
            tf_db_end(stmt);
            err = valid ? TF_ERR_NOMEM : TF_ERR_DAMAGED;
            break;
        }
        db->runs = at;
        db->runs[count++] = run;
    }
    db->run_count = err == TF_ERR_CLOSED ? count : 0;
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

tf_err tf_db_part_load(tf_db *db, uint64_t id, tf_db_entries *entries)
{
    sqlite3_stmt *stmt = NULL;
    tf_err err = tf_db_query(db, TF_DB_PART_GET, TF_DB_ARGS(id), &stmt);
    if (err != TF_OK) {
        return err == TF_ERR_CLOSED ? TF_OK : err;
    }
    tf_slice bytes = tf_db_bytes(stmt, 0);
    uint8_t *copy = tf_db_entries_alloc(entries, bytes.len);
    err = copy == NULL ? TF_ERR_NOMEM : tf_db_part_read(tf_keep(&copy, bytes), entries);
    tf_db_end(stmt);
    return err;
}

/* -- storing ------------------------------------------------------------------------------------------------------- */

static tf_err add_batch(tf_db *db)
{
    tf_err err = TF_OK;
    int64_t floor_ms = 0;
    for (size_t i = 0; i < db->append_count && err == TF_OK; i++) {
        if (i == 0 || db->appends[i].channel != db->appends[i - 1].channel) {
            err = tf_db_channel_floor(db, db->appends[i].channel, &floor_ms);
        }
        if (err != TF_OK || floor_ms == TF_STORE_NO_KEYS || db->appends[i].is_keyless) {
            continue;
        }
        const tf_stored *m = &db->appends[i].message;
        const tf_db_entry e = {
            .hash = tf_db_entry_hash(db->key_secret, db->appends[i].channel, &m->origin, m->client_id),
            .channel = db->appends[i].channel,
            .origin = m->origin.bytes,
            .client_id = m->client_id,
            .key = {m->seq, m->epoch, m->timestamp_ms, tf_store_digest(m->body)}};
        err = tf_db_entries_add(&db->entries, &e);
    }
    return err;
}

/* Whether the newest run takes the batch up: it has one part with room, so that short batches do not make many runs. */
static bool has_room(const tf_db_run *run, size_t count)
{
    return run->level == 0 && run->bits == 0 && run->merged_into == 0 && !run->damaged && tf_db_run_is_whole(run) &&
           run->keys + count <= TF_DB_PART_KEYS;
}

static tf_err take_up(tf_db *db)
{
    size_t count = db->entries.count;
    tf_err err = tf_db_runs_load(db);
    if (db->run_count == 0 || !has_room(&db->runs[0], count)) {
        return err;
    }
    err = tf_db_part_load(db, db->runs[0].first_part, &db->entries);
    if (err == TF_ERR_DAMAGED) {
        db->entries.count = count; /* it stays as it is */
        return TF_OK;
    }
    return err == TF_OK && db->entries.count > count ? tf_db_run_drop(db, &db->runs[0]) : err;
}

tf_err tf_db_keys_store(tf_db *db)
{
    tf_db_entries_reset(&db->entries);
    tf_err err = add_batch(db);
    if (err == TF_OK) {
        err = tf_db_spans_store(db, &db->entries);
    }
    if (err != TF_OK || db->entries.count == 0) {
        return err;
    }
    size_t budget = db->is_tight ? 0 : MERGE_LEAST + MERGE_FACTOR * (db->entries.count / TF_DB_PART_KEYS);
    err = take_up(db);
    if (err == TF_OK) {
        err = tf_db_run_store(db, &db->entries);
    }
    return err == TF_OK ? tf_db_merge(db, false, &budget) : err;
}

/* -- finding ------------------------------------------------------------------------------------------------------- */

tf_err tf_db_channel_floor(tf_db *db, uint64_t channel, int64_t *out)
{
    return tf_db_value(db, TF_DB_CHANNEL_SINCE, TF_DB_ARGS(channel), (uint64_t *)out);
}

/* The key in one run: TF_ERR_CLOSED: not there. */
static tf_err find_in(tf_db *db, const tf_db_run *run, const tf_db_entry *wanted, tf_store_key *out)
{
    sqlite3_stmt *stmt = NULL;
    tf_err err = tf_db_query(db, TF_DB_PART_GET, TF_DB_ARGS(run->first_part + tf_db_run_part(run, wanted->hash)), &stmt);
    if (err == TF_OK) {
        err = tf_db_part_find(tf_db_bytes(stmt, 0), wanted, out);
        tf_db_end(stmt);
    }
    return err;
}

/* A lookup ends at an unexpired key, or at an error other than damage. */
static bool is_final(tf_err err, const tf_store_key *key, int64_t floor_ms)
{
    return err == TF_OK ? key->timestamp_ms >= floor_ms : err != TF_ERR_CLOSED && err != TF_ERR_DAMAGED;
}

/* One that was forgotten and given again is in two runs for a while; only one of the two is above the floor. */
static tf_err find_live(tf_db *db, const tf_db_entry *wanted, int64_t floor_ms, tf_store_key *out)
{
    tf_err err = tf_db_spans_find(db, wanted, out);
    bool damaged = err == TF_ERR_DAMAGED;
    if (is_final(err, out, floor_ms)) {
        return err;
    }
    err = tf_db_runs_load(db);
    if (err != TF_OK) {
        return err;
    }
    for (size_t i = 0; i < db->run_count; i++) {
        err = tf_db_run_is_whole(&db->runs[i]) ? find_in(db, &db->runs[i], wanted, out) : TF_ERR_CLOSED;
        damaged = damaged || err == TF_ERR_DAMAGED;
        if (is_final(err, out, floor_ms)) {
            return err;
        }
    }
    return damaged ? TF_ERR_DAMAGED : TF_ERR_CLOSED;
}

tf_err tf_db_find_key(tf_db *db, uint64_t channel, const tf_node_id *origin, tf_slice client_id, tf_store_key *out)
{
    const tf_db_entry wanted = {.hash = tf_db_entry_hash(db->key_secret, channel, origin, client_id),
                                .channel = channel,
                                .origin = origin->bytes,
                                .client_id = client_id};
    int64_t floor_ms = 0;
    tf_err err = tf_db_begin(db, false);
    if (err != TF_OK) {
        return err;
    }
    err = tf_db_channel_floor(db, channel, &floor_ms);
    tf_err found = err == TF_OK ? find_live(db, &wanted, floor_ms, out) : err;
    err = tf_db_finish(db, TF_OK);
    return found == TF_OK ? err : found;
}
