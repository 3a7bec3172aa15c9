/* All dedup keys in chunks by hash, which stays right while runs are merged; and counts of what there is. */
#include "node/store/index/db_internal.h"

#define CHUNK_PARTS_BITS 6u /* a chunk is about so many parts of a run that held all keys, as 1 << bits */
#define SPAN_ROW_BYTES 80u  /* measured: the row and index entries of a span, without its data */

void tf_db_keys_free(tf_db_keys *keys)
{
    if (keys != NULL) {
        tf_db_entries_clear(&keys->entries);
        tf_free(keys->entries.mem, keys, sizeof(*keys));
    }
}

size_t tf_db_keys_count(const tf_db_keys *keys)
{
    return keys->entries.count;
}

void tf_db_keys_get(const tf_db_keys *keys, size_t index, tf_db_key *out)
{
    TF_ASSERT(index < keys->entries.count);
    const tf_db_entry *e = &keys->entries.at[index];
    out->channel = e->channel;
    memcpy(out->origin.bytes, e->origin, TF_NODE_ID_LEN);
    out->client_id = e->client_id;
}

/* The hashes of a chunk, both ends included. */
typedef struct range {
    uint64_t first;
    uint64_t last;
} range;

static range chunk_at(const tf_db *db, uint64_t position)
{
    uint64_t keys = 0;
    for (size_t i = 0; i < db->run_count; i++) {
        keys += db->runs[i].keys;
    }
    uint64_t bits = tf_db_run_bits(keys);
    bits -= bits < CHUNK_PARTS_BITS ? bits : CHUNK_PARTS_BITS;
    uint64_t last = bits == 0 ? UINT64_MAX : position | (UINT64_MAX >> bits);
    return (range){position, last};
}

/* *damaged: some parts could not be read. */
static tf_err load_parts(tf_db *db, const tf_db_run *run, const range *r, tf_db_entries *entries, bool *damaged)
{
    tf_err err = TF_OK;
    uint64_t last = tf_db_run_part(run, r->last);
    for (uint64_t part = tf_db_run_part(run, r->first); part <= last && err == TF_OK; part++) {
        err = tf_db_part_load(db, run->first_part + part, entries);
        *damaged = *damaged || err == TF_ERR_DAMAGED;
        err = err == TF_ERR_DAMAGED ? TF_OK : err;
    }
    return err;
}

static tf_err load_chunk(tf_db *db, uint64_t *position, tf_db_entries *entries, bool *damaged)
{
    tf_err err = tf_db_runs_load(db);
    range r = chunk_at(db, *position);
    for (size_t i = 0; i < db->run_count && err == TF_OK; i++) {
        if (tf_db_run_is_whole(&db->runs[i])) {
            err = load_parts(db, &db->runs[i], &r, entries, damaged);
        }
    }
    size_t kept = 0;
    for (size_t i = 0; i < entries->count; i++) {
        if (entries->at[i].hash >= r.first && entries->at[i].hash <= r.last) {
            entries->at[kept++] = entries->at[i];
        }
    }
    entries->count = kept;
    if (err == TF_OK) {
        *position = r.last == UINT64_MAX ? UINT64_MAX : r.last + 1;
    }
    return err;
}

tf_err tf_db_keys_load(tf_db *db, tf_db_keys_position *at, tf_db_keys **out)
{
    bool in_runs = at->hash != UINT64_MAX;
    uint64_t *position = in_runs ? &at->hash : &at->span;
    *out = NULL;
    if (*position == UINT64_MAX) {
        return TF_ERR_CLOSED;
    }
    tf_db_keys *keys = tf_alloc(db->mem, sizeof(*keys));
    if (keys == NULL) {
        return TF_ERR_NOMEM;
    }
    keys->entries.mem = db->mem;
    bool damaged = false;
    tf_err err = tf_db_begin(db, false);
    if (err == TF_OK) {
        err = tf_db_finish(db, (in_runs ? load_chunk : tf_db_spans_load)(db, position, &keys->entries, &damaged));
    }
    if (err == TF_ERR_DAMAGED) { /* not even which runs there are can be read */
        *position = UINT64_MAX;
        damaged = true;
        err = TF_OK;
    }
    if (err != TF_OK) {
        tf_db_keys_free(keys);
        return err;
    }
    *out = keys;
    return damaged ? TF_ERR_DAMAGED : TF_OK;
}

/* -- counts -------------------------------------------------------------------------------------------------------- */

static tf_err key_usage(tf_db *db, tf_db_args args, tf_store_key_usage *out, uint64_t *head)
{
    sqlite3_stmt *stmt = NULL;
    tf_store_channel channel;
    uint64_t in_runs = 0;
    tf_err err = tf_db_channel_get(db, args.numbers[0], &channel);
    err = err == TF_OK ? tf_db_value(db, TF_DB_RUN_USAGE, args, &in_runs) : err;
    err = err == TF_OK ? tf_db_query(db, TF_DB_SPAN_USAGE, args, &stmt) : err;
    if (err == TF_OK) {
        out->count = in_runs + tf_db_u64(stmt, 0);
        out->bytes = in_runs * TF_DB_RUN_KEY_BYTES + tf_db_u64(stmt, 1) + tf_db_u64(stmt, 2) * SPAN_ROW_BYTES;
        *head = channel.head;
        tf_db_end(stmt);
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

tf_err tf_db_key_usage(tf_db *db, uint64_t channel, int64_t since_ms, tf_store_key_usage *out, uint64_t *head)
{
    *out = (tf_store_key_usage){0};
    *head = 0;
    tf_err err = tf_db_begin(db, false);
    return err == TF_OK ? tf_db_finish(db, key_usage(db, TF_DB_ARGS(channel, (uint64_t)since_ms), out, head)) : err;
}
