/* Merging of runs of dedup keys, some parts at a time: whatever the number of keys, a step is short, and it can be taken
 * up again after a crash, since a run that is being made names how far it is and its sources name it. */
#include <stdlib.h>

#include "node/store/index/db_internal.h"
#include "proto/map.h"

uint64_t tf_db_run_bits(uint64_t keys)
{
    uint64_t bits = 0;
    while (keys >> bits > TF_DB_PART_KEYS) {
        bits++;
    }
    return bits;
}

/* -- entries ------------------------------------------------------------------------------------------------------- */

static int by_hash(const void *a, const void *b)
{
    const tf_db_entry *x = a;
    const tf_db_entry *y = b;
    if (x->hash != y->hash) {
        return x->hash < y->hash ? -1 : 1;
    }
    return (x->key.seq < y->key.seq) - (x->key.seq > y->key.seq);
}

/* Sorts by hash, and keeps the newest of the entries with the same key. */
static void sort_entries(tf_db_entries *entries)
{
    tf_db_sort(entries->at, entries->count, sizeof(*entries->at), by_hash);
    size_t kept = 0;
    for (size_t i = 0; i < entries->count; i++) {
        size_t k = kept;
        while (k > 0 && entries->at[k - 1].hash == entries->at[i].hash &&
               !tf_db_entry_is_same(&entries->at[k - 1], &entries->at[i])) {
            k--;
        }
        if (k == 0 || entries->at[k - 1].hash != entries->at[i].hash) {
            entries->at[kept++] = entries->at[i];
        }
    }
    entries->count = kept;
}

/* -- writing a run ------------------------------------------------------------------------------------------------- */

/* Adds a run with the given level and bits, and reserves the ids of its parts. */
static tf_err put_run(tf_db *db, tf_db_run *run)
{
    run->first_part = db->next_part;
    db->next_part += (uint64_t)1 << run->bits;
    tf_err err = tf_db_change(db, TF_DB_RUN_PUT, TF_DB_ARGS(run->level, run->bits, run->first_part));
    run->id = (uint64_t)sqlite3_last_insert_rowid(db->sqlite);
    return err;
}

static tf_err write_part(tf_db *db, uint64_t id, const tf_db_entry *entries, size_t count)
{
    size_t room = tf_db_part_room(count);
    tf_err err = tf_db_buffer_room(db, room);
    if (err != TF_OK) {
        return err;
    }
    tf_slice bytes = tf_slice_of(db->buffer, tf_db_part_write(entries, count, db->buffer, room));
    return tf_db_change(db, TF_DB_PART_PUT, (tf_db_args){{id}, {&bytes}});
}

static int by_channel(const void *a, const void *b)
{
    const tf_db_entry *x = a;
    const tf_db_entry *y = b;
    return (x->channel > y->channel) - (x->channel < y->channel);
}

static tf_err add_counts(tf_db *db, uint64_t run, tf_db_entries *entries)
{
    const tf_db_entry *at = entries->at;
    tf_err err = TF_OK;
    tf_db_sort(entries->at, entries->count, sizeof(*at), by_channel);
    for (size_t first = 0, i = 0; first < entries->count && err == TF_OK; first = i) {
        int64_t newest = INT64_MIN;
        for (; i < entries->count && at[i].channel == at[first].channel; i++) {
            newest = at[i].key.timestamp_ms > newest ? at[i].key.timestamp_ms : newest;
        }
        err = tf_db_change(db, TF_DB_COUNT_ADD, TF_DB_ARGS(run, at[first].channel, i - first, (uint64_t)newest));
    }
    return err;
}

/* Writes the parts from run->parts_done up to `to`. The entries are sorted by hash and all belong there; afterwards
 * they are sorted by channel. */
static tf_err write_run(tf_db *db, tf_db_run *run, tf_db_entries *entries, uint64_t to)
{
    tf_err err = TF_OK;
    for (size_t first = 0, i = 0; first < entries->count && err == TF_OK; first = i) {
        uint64_t part = tf_db_run_part(run, entries->at[first].hash);
        while (i < entries->count && tf_db_run_part(run, entries->at[i].hash) == part) {
            i++;
        }
        TF_ASSERT(part >= run->parts_done && part < to);
        err = write_part(db, run->first_part + part, entries->at + first, i - first);
    }
    if (err == TF_OK) {
        err = add_counts(db, run->id, entries);
    }
    if (err == TF_OK) {
        run->parts_done = to;
        run->keys += entries->count;
        err = tf_db_change(db, TF_DB_RUN_PROGRESS, TF_DB_ARGS(run->id, run->parts_done, run->keys));
    }
    return err;
}

tf_err tf_db_run_store(tf_db *db, tf_db_entries *entries)
{
    sort_entries(entries);
    tf_db_run run = {.bits = tf_db_run_bits(entries->count)};
    tf_err err = put_run(db, &run);
    return err == TF_OK ? write_run(db, &run, entries, (uint64_t)1 << run.bits) : err;
}

/* -- garbage ------------------------------------------------------------------------------------------------------- */

tf_err tf_db_run_drop(tf_db *db, const tf_db_run *run)
{
    tf_err err = tf_db_change(db, TF_DB_RUN_DROP, TF_DB_ARGS(run->id));
    if (err == TF_OK) {
        err = tf_db_change(db, TF_DB_COUNT_DROP, TF_DB_ARGS(run->id));
    }
    if (err != TF_OK) {
        return err;
    }
    uint64_t parts = (uint64_t)1 << run->bits;
    return parts == 1 ? tf_db_change(db, TF_DB_PART_DROP, TF_DB_ARGS(run->first_part, run->first_part + 1))
                      : tf_db_change(db, TF_DB_GARBAGE_PUT, TF_DB_ARGS(run->first_part, parts));
}

/* Drops up to *budget parts of garbage. */
static tf_err drop_garbage(tf_db *db, size_t *budget)
{
    uint64_t id = 0;
    uint64_t first = 0;
    uint64_t parts = 0;
    tf_db_into row = TF_DB_INTO(&id, &first, &parts);
    tf_err err = TF_OK;
    while (err == TF_OK && *budget > 0 && (err = tf_db_get(db, TF_DB_GARBAGE_GET, TF_DB_ARGS(0), row)) == TF_OK) {
        uint64_t now = parts < *budget ? parts : *budget;
        tf_db_sql update = now == parts ? TF_DB_GARBAGE_DROP : TF_DB_GARBAGE_CUT;
        *budget -= (size_t)now;
        err = tf_db_change(db, TF_DB_PART_DROP, TF_DB_ARGS(first, first + now));
        err = err == TF_OK ? tf_db_change(db, update, TF_DB_ARGS(id, first + now, parts - now)) : err;
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

/* -- a merge ------------------------------------------------------------------------------------------------------- */

typedef struct merge {
    tf_db_run *to;
    const tf_db_run *from[TF_DB_FANOUT];
    size_t count;
    uint64_t bits; /* the most of `from`: the grain in which the parts are taken */
    tf_map floors; /* channel -> keys_since_ms, where there is one */
} merge;

static bool is_free(const tf_db_run *run)
{
    return run->merged_into == 0 && !run->damaged && tf_db_run_is_whole(run);
}

static void add_source(merge *m, const tf_db_run *run)
{
    TF_ASSERT(m->count < TF_DB_FANOUT);
    m->from[m->count++] = run;
    m->bits = run->bits > m->bits ? run->bits : m->bits;
}

static tf_err start(tf_db *db, tf_db_run *to, merge *m)
{
    uint64_t keys = 0;
    for (size_t i = 0; i < m->count; i++) {
        keys += m->from[i]->keys;
    }
    uint64_t bits = tf_db_run_bits(keys);
    *to = (tf_db_run){.level = m->from[0]->level + (m->count > 1 ? 1u : 0u), .bits = bits > m->bits ? bits : m->bits};
    tf_err err = put_run(db, to);
    for (size_t i = 0; i < m->count && err == TF_OK; i++) {
        err = tf_db_change(db, TF_DB_RUN_MERGED_INTO, TF_DB_ARGS(m->from[i]->id, to->id));
    }
    m->to = to;
    return err;
}

/* The oldest runs of a level, if there are enough. */
static bool find_group(const tf_db *db, uint64_t level, merge *m)
{
    m->count = 0;
    m->bits = 0;
    for (size_t i = db->run_count; i-- > 0 && m->count < TF_DB_FANOUT;) {
        if (db->runs[i].level == level && is_free(&db->runs[i])) {
            add_source(m, &db->runs[i]);
        }
    }
    return m->count == TF_DB_FANOUT;
}

/* A run that is being made, whose sources are of that level. */
static bool find_begun(const tf_db *db, uint64_t level, merge *m)
{
    for (size_t i = 0; i < db->run_count; i++) {
        if (tf_db_run_is_whole(&db->runs[i])) {
            continue;
        }
        m->to = &db->runs[i];
        m->count = 0;
        m->bits = 0;
        for (size_t k = 0; k < db->run_count; k++) {
            if (db->runs[k].merged_into == m->to->id) {
                add_source(m, &db->runs[k]);
            }
        }
        if (m->count > 0 && m->from[0]->level == level) {
            return true;
        }
    }
    return false;
}

/* A run half of which was forgotten is written again without that half. TF_ERR_CLOSED: there is none. */
static tf_err find_dead(tf_db *db, merge *m)
{
    uint64_t id = 0;
    tf_err err = tf_db_value(db, TF_DB_RUN_DEAD, TF_DB_ARGS(0), &id);
    for (size_t i = 0; i < db->run_count && err == TF_OK; i++) {
        if (db->runs[i].id == id) {
            m->from[0] = &db->runs[i];
            m->count = 1;
            m->bits = db->runs[i].bits;
            return TF_OK;
        }
    }
    return err == TF_OK ? TF_ERR_CLOSED : err;
}

/* The merge of the lowest level that goes on or can begin: short ones do not wait for long ones. `fresh` is where a new
 * run is described. TF_ERR_CLOSED: there is nothing to merge. */
static tf_err choose(tf_db *db, bool dead, tf_db_run *fresh, merge *m)
{
    uint64_t levels = 0;
    for (size_t i = 0; i < db->run_count; i++) {
        levels = db->runs[i].level >= levels ? db->runs[i].level + 1 : levels;
    }
    for (uint64_t level = 0; level < levels; level++) {
        if (find_begun(db, level, m)) {
            return TF_OK;
        }
        if (find_group(db, level, m)) {
            return start(db, fresh, m);
        }
    }
    tf_err err = dead ? find_dead(db, m) : TF_ERR_CLOSED;
    return err == TF_OK ? start(db, fresh, m) : err;
}

/* Whether the key was forgotten. */
static tf_err judge(tf_db *db, merge *m, const tf_db_entry *e, bool *forgotten)
{
    uint64_t floor_ms = 0;
    if (!tf_map_get(&m->floors, e->channel, &floor_ms)) {
        int64_t found = INT64_MAX; /* if the channel was deleted */
        tf_err err = tf_db_channel_floor(db, e->channel, &found);
        if (err != TF_OK && err != TF_ERR_CLOSED) {
            return err;
        }
        floor_ms = (uint64_t)found;
        err = tf_map_put(&m->floors, e->channel, floor_ms);
        if (err != TF_OK) {
            return err;
        }
    }
    *forgotten = e->key.timestamp_ms < (int64_t)floor_ms;
    return TF_OK;
}

/* Leaves the entries whose hashes begin with `prefix` and that are not forgotten. */
static tf_err sift(tf_db *db, merge *m, uint64_t prefix)
{
    tf_db_entries *entries = &db->entries;
    size_t kept = 0;
    for (size_t i = 0; i < entries->count; i++) {
        bool forgotten = false;
        if (m->bits > 0 && entries->at[i].hash >> (64 - m->bits) != prefix) {
            continue;
        }
        tf_err err = judge(db, m, &entries->at[i], &forgotten);
        if (err != TF_OK) {
            return err;
        }
        if (!forgotten) {
            entries->at[kept++] = entries->at[i];
        }
    }
    entries->count = kept;
    return TF_OK;
}

/* The entries of one grain, of all sources. *bad is the source that is damaged, on TF_ERR_DAMAGED. */
static tf_err gather(tf_db *db, merge *m, uint64_t prefix, const tf_db_run **bad)
{
    tf_err err = TF_OK;
    tf_db_entries_reset(&db->entries);
    for (size_t i = 0; i < m->count && err == TF_OK; i++) {
        const tf_db_run *from = m->from[i];
        *bad = from;
        err = tf_db_part_load(db, from->first_part + (prefix >> (m->bits - from->bits)), &db->entries);
    }
    return err == TF_OK ? sift(db, m, prefix) : err;
}

/* A source cannot be read: it stays as it is for ever (what is damaged in it stays known), and the others go on alone. */
static tf_err give_up(tf_db *db, const merge *m, const tf_db_run *bad)
{
    tf_err err = tf_db_change(db, TF_DB_RUN_DAMAGED, TF_DB_ARGS(bad->id));
    for (size_t i = 0; i < m->count && err == TF_OK; i++) {
        err = tf_db_change(db, TF_DB_RUN_MERGED_INTO, TF_DB_ARGS(m->from[i]->id, 0));
    }
    return err == TF_OK ? tf_db_run_drop(db, m->to) : err;
}

static tf_err end_merge(tf_db *db, const merge *m)
{
    tf_err err = TF_OK;
    for (size_t i = 0; i < m->count && err == TF_OK; i++) {
        err = tf_db_run_drop(db, m->from[i]);
    }
    return err == TF_OK && m->to->keys == 0 ? tf_db_run_drop(db, m->to) : err;
}

/* Merges until the budget is used up or the merge is done. */
static tf_err go_on(tf_db *db, merge *m, size_t *budget)
{
    uint64_t grain = m->to->bits - m->bits; /* a part of the longest source becomes 1 << grain parts */
    size_t cost = ((size_t)1 << grain) + m->count;
    tf_err err = TF_OK;
    while (err == TF_OK && *budget > 0 && !tf_db_run_is_whole(m->to)) {
        uint64_t prefix = m->to->parts_done >> grain;
        const tf_db_run *bad = NULL;
        err = gather(db, m, prefix, &bad);
        if (err == TF_ERR_DAMAGED) {
            return give_up(db, m, bad);
        }
        if (err == TF_OK) {
            sort_entries(&db->entries);
            err = write_run(db, m->to, &db->entries, (prefix + 1) << grain);
        }
        *budget -= cost < *budget ? cost : *budget;
    }
    return err == TF_OK && tf_db_run_is_whole(m->to) ? end_merge(db, m) : err;
}

/* TF_ERR_CLOSED: there is nothing to merge. */
static tf_err merge_some(tf_db *db, bool dead, size_t *budget)
{
    tf_db_run fresh;
    tf_err err = tf_db_runs_load(db);
    if (err != TF_OK) {
        return err;
    }
    merge m = {.to = NULL};
    tf_map_init(&m.floors, db->mem, db->key_secret);
    err = choose(db, dead, &fresh, &m);
    if (err == TF_OK) {
        err = go_on(db, &m, budget);
    }
    tf_map_clear(&m.floors);
    return err;
}

/* A damaged part stays as it is. TF_ERR_CLOSED: there are no more parts. */
static tf_err sweep_part(tf_db *db, merge *m, bool *changed)
{
    tf_err err = tf_db_value(db, TF_DB_PART_NEXT, TF_DB_ARGS(db->swept), &db->swept);
    if (err != TF_OK) {
        return err == TF_ERR_DAMAGED ? TF_ERR_CLOSED : err;
    }
    tf_db_entries_reset(&db->entries);
    err = tf_db_part_load(db, db->swept, &db->entries);
    size_t before = db->entries.count;
    err = err == TF_OK ? sift(db, m, 0) : err;
    *changed = err == TF_OK && db->entries.count < before;
    if (!*changed) {
        return err == TF_ERR_DAMAGED ? TF_OK : err;
    }
    err = tf_db_change(db, TF_DB_PART_DROP, TF_DB_ARGS(db->swept, db->swept + 1));
    return err == TF_OK && db->entries.count > 0 ? write_part(db, db->swept, db->entries.at, db->entries.count) : err;
}

tf_err tf_db_sweep(tf_db *db, size_t *budget)
{
    size_t parts = *budget * 8;
    merge m = {.to = NULL};
    tf_err err = drop_garbage(db, &parts);
    tf_map_init(&m.floors, db->mem, db->key_secret);
    while (err == TF_OK && parts > 0 && db->swept != UINT64_MAX) {
        bool changed = false;
        err = sweep_part(db, &m, &changed);
        parts -= changed ? 1u : 0u;
    }
    tf_map_clear(&m.floors);
    db->swept = err == TF_ERR_CLOSED ? UINT64_MAX : db->swept;
    *budget = parts / 8;
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

tf_err tf_db_merge(tf_db *db, bool dead, size_t *budget)
{
    tf_err err = drop_garbage(db, budget);
    while (err == TF_OK && *budget > 0) {
        err = merge_some(db, dead, budget);
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}
