/* The table of gaps: ranges of a mirror that have no blocks and are not damage. */
#include "node/store/index/db_internal.h"

tf_err tf_db_gap_put(tf_db *db, uint64_t channel, const tf_store_gap *gap)
{
    return tf_db_change(db, TF_DB_GAP_PUT, TF_DB_ARGS(channel, gap->first, gap->last, gap->reason));
}

tf_err tf_db_gap_next(tf_db *db, uint64_t channel, uint64_t after, tf_store_gap *out)
{
    uint64_t reason = 0;
    tf_err err =
        tf_db_get(db, TF_DB_GAP_NEXT, TF_DB_ARGS(channel, after), TF_DB_INTO(&out->first, &out->last, &reason));
    if (err != TF_OK) {
        return err;
    }
    out->reason = (tf_skip)reason;
    return out->last > after && tf_store_gap_is_valid(out->first, out->last, reason) ? TF_OK : TF_ERR_DAMAGED;
}

tf_err tf_db_gaps_skip(tf_db *db, uint64_t channel, uint64_t *seq)
{
    tf_store_gap gap;
    tf_err err = TF_OK;
    while ((err = tf_db_gap_next(db, channel, *seq - 1, &gap)) == TF_OK && gap.first <= *seq) {
        *seq = gap.last + 1;
    }
    return err == TF_ERR_CLOSED || err == TF_ERR_DAMAGED ? TF_OK : err;
}
