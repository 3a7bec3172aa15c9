/* Giving room back, in short transactions: first what makes room at once, then what needs some to make more. */
#include "node/store/index/db_internal.h"

/* Deletes the oldest block if it is wholly below the floor. TF_ERR_CLOSED: it is not. */
static tf_err drop_oldest(tf_db *db, uint64_t channel, uint64_t floor)
{
    uint64_t first = 0;
    uint64_t count = 0;
    uint64_t data = 0;
    tf_err err =
        tf_db_get(db, TF_DB_BLOCK_AFTER, TF_DB_ARGS(channel, 0), TF_DB_INTO(&first, &count, NULL, NULL, &data));
    if (err != TF_OK) {
        return err;
    }
    return first + count <= floor ? tf_db_blocks_drop(db, channel, first, data) : TF_ERR_CLOSED;
}

static tf_err drop_blocks(tf_db *db, size_t *budget)
{
    uint64_t channel = 0;
    uint64_t floor = 0;
    tf_err err = TF_OK;
    while (err == TF_OK && *budget > 0) {
        err = tf_db_get(db, TF_DB_CHANNEL_TRIMMED, TF_DB_ARGS(0), TF_DB_INTO(&channel, &floor));
        if (err == TF_ERR_CLOSED) {
            return TF_OK;
        }
        for (; err == TF_OK && *budget > 0; (*budget)--) {
            err = drop_oldest(db, channel, floor);
        }
        if (err == TF_ERR_CLOSED) {
            err = tf_db_change(db, TF_DB_CHANNEL_COLLECTED, TF_DB_ARGS(channel, floor));
        }
    }
    return err;
}

/* Removes a few expired spans, or a block of a deleted channel. TF_ERR_CLOSED: no channel has any. */
static tf_err expire_some(tf_db *db)
{
    uint64_t channel = 0;
    uint64_t before_ms = 0;
    tf_err err = tf_db_get(db, TF_DB_EXPIRY_FROM, TF_DB_ARGS(0), TF_DB_INTO(&channel, &before_ms));
    err = err == TF_OK ? tf_db_change(db, TF_DB_SPAN_DROP, TF_DB_ARGS(channel, before_ms)) : err;
    if (err != TF_OK || sqlite3_changes(db->sqlite) > 0) {
        return err;
    }
    err = before_ms == TF_DB_DELETED ? drop_oldest(db, channel, UINT64_MAX) : TF_ERR_CLOSED;
    return err == TF_ERR_CLOSED ? tf_db_change(db, TF_DB_EXPIRY_DROP, TF_DB_ARGS(channel)) : err;
}

static tf_err drop_unwanted(tf_db *db, size_t *budget)
{
    tf_err err = drop_blocks(db, budget);
    while (err == TF_OK && *budget > 0 && (err = expire_some(db)) == TF_OK) {
        (*budget)--;
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

static tf_err merge(tf_db *db, size_t *budget)
{
    tf_err err = tf_db_state_load(db);
    if (err == TF_OK) {
        err = tf_db_merge(db, true, budget);
    }
    return err == TF_OK ? tf_db_state_save(db) : err;
}

/* Free pages at the end of the file are cut off; TF_DB_SPARE_PAGES are kept unless space is tight. */
static tf_err cut_file(tf_db *db, size_t *budget)
{
    uint64_t free_pages = 0;
    tf_err err = tf_db_value(db, TF_DB_FREE_PAGES, TF_DB_ARGS(0), &free_pages);
    for (; err == TF_OK && *budget > 0 && free_pages > (db->is_tight ? 0 : TF_DB_SPARE_PAGES); (*budget)--) {
        err = tf_db_change(db, TF_DB_VACUUM, TF_DB_ARGS(0));
        free_pages -= free_pages < TF_DB_VACUUM_PAGES ? free_pages : TF_DB_VACUUM_PAGES;
    }
    return err == TF_ERR_CLOSED ? TF_ERR_DAMAGED : err;
}

/* One transaction. */
static tf_err phase(tf_db *db, tf_err (*work)(tf_db *, size_t *), size_t *budget)
{
    tf_err err = tf_db_begin(db, true);
    return err == TF_OK ? tf_db_finish(db, work(db, budget)) : err;
}

static tf_err collect(tf_db *db, tf_err (*tidy_keys)(tf_db *, size_t *), unsigned budget, bool *more)
{
    TF_ASSERT(!db->in_batch && !db->read_only);
    tf_err (*const works[])(tf_db *, size_t *) = {drop_unwanted, tidy_keys, cut_file};
    size_t left = budget;
    tf_err err = TF_OK;
    for (size_t i = 0; i < sizeof(works) / sizeof(*works) && err == TF_OK && left > 0; i++) {
        err = phase(db, works[i], &left);
    }
    *more = left == 0;
    return err;
}

tf_err tf_db_collect(tf_db *db, unsigned budget, bool *more)
{
    return collect(db, merge, budget, more);
}

tf_err tf_db_reclaim(tf_db *db, unsigned budget, bool *more)
{
    uint64_t swept = db->swept;
    db->is_tight = true;
    tf_err err = collect(db, tf_db_sweep, budget, more);
    db->swept = err == TF_OK ? db->swept : swept;
    return err;
}
