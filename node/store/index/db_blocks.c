/* How the messages of a batch become blocks. A short block at the end of a channel is taken up into the new one, when it
 * is not much longer than what is added: so a channel that gets one message a batch still ends up in long blocks, and each
 * message is written again a few times only (as often as its block doubles). */
#include "node/store/index/db_internal.h"

#define SHORT_BLOCK 2048u /* is always taken up */
#define PULLED_MAX 16u
/* With so many channels in a batch, their last blocks no longer share a few pages, and each one that is taken up costs
 * a page. Then only a tiny block is, whose header and row weigh about as much as its messages. */
#define MANY_CHANNELS 512u
#define TINY_BLOCK 384u
#define REFER_LEAST 8192u /* bytes of a channel's records in a batch; fewer are copied, to keep its blocks long */

/* A channel that is added to. */
typedef struct target {
    uint64_t channel;
    uint64_t head;
    int64_t timestamp_ms;
    uint64_t bytes;                  /* before what is written next */
    tf_db_block *pulled[PULLED_MAX]; /* blocks that are written again, the newest first */
    size_t pulled_count;
    size_t pulled_len;
    bool is_one_of_many;
} target;

static int by_channel(const void *a, const void *b)
{
    const tf_db_append *x = a;
    const tf_db_append *y = b;
    if (x->channel != y->channel) {
        return x->channel < y->channel ? -1 : 1;
    }
    return (x->message.seq > y->message.seq) - (x->message.seq < y->message.seq);
}

static tf_err open_target(tf_db *db, target *t)
{
    tf_db_into row = TF_DB_INTO(NULL, &t->head, (uint64_t *)&t->timestamp_ms, &t->bytes);
    tf_err err = tf_db_get(db, TF_DB_CHANNEL_GET, TF_DB_ARGS(t->channel), row);
    return err == TF_ERR_CLOSED ? TF_ERR_DAMAGED : err;
}

tf_err tf_db_blocks_drop(tf_db *db, uint64_t channel, uint64_t first, uint64_t data)
{
    tf_err err = tf_db_change(db, TF_DB_BLOCK_DROP, TF_DB_ARGS(channel, first));
    return err == TF_OK ? tf_db_data_drop(db, data) : err;
}

/* -- short blocks -------------------------------------------------------------------------------------------------- */

typedef struct tail {
    uint64_t first;
    uint64_t count;
    uint64_t bytes_before;
    uint64_t data;
    uint64_t len;
} tail;

/* Takes the last block up, if that is worth it: TF_ERR_CLOSED: it is not. A damaged one stays as it is. */
static tf_err pull(tf_db *db, target *t, uint64_t next, size_t added)
{
    tail last = {0};
    tf_db_into row = TF_DB_INTO(&last.first, &last.count, &last.bytes_before, &last.data, &last.len);
    tf_err err = tf_db_get(db, TF_DB_BLOCK_TAIL, TF_DB_ARGS(t->channel), row);
    if (err != TF_OK) {
        return err;
    }
    size_t size = t->pulled_len + added;
    if (t->pulled_count == PULLED_MAX || last.first + last.count != next || last.len + size > TF_DB_BLOCK_BYTES ||
        (last.len > size && last.len > SHORT_BLOCK) || (t->is_one_of_many && last.len > TINY_BLOCK)) {
        return TF_ERR_CLOSED;
    }
    tf_db_block *block = NULL;
    tf_db_gap gap;
    err = tf_db_data_load(db, &(tf_db_piece){t->channel, last.first, last.count, last.data}, last.first, &block, &gap);
    if (err != TF_OK || tf_db_block_last(block) + 1 != next) {
        tf_db_block_free(block);
        return err == TF_OK || err == TF_ERR_DAMAGED ? TF_ERR_CLOSED : err;
    }
    t->pulled[t->pulled_count++] = block;
    t->pulled_len += (size_t)last.len;
    t->bytes = last.bytes_before;
    return tf_db_blocks_drop(db, t->channel, last.first, last.data);
}

static tf_err pull_all(tf_db *db, target *t, const tf_db_append *appends, size_t count)
{
    size_t added = 0;
    for (size_t i = 0; i < count && added < TF_DB_BLOCK_BYTES; i++) {
        added += (size_t)tf_stored_bytes(&appends[i].message);
    }
    uint64_t next = appends[0].message.seq;
    tf_err err = TF_OK;
    while (err == TF_OK) {
        err = pull(db, t, next, added);
        next = t->pulled_count == 0 ? next : tf_db_block_first(t->pulled[t->pulled_count - 1]);
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

/* -- writing ------------------------------------------------------------------------------------------------------- */

/* Writes the block that the writer holds, if any, and starts the next. */
static tf_err flush(tf_db *db, target *t)
{
    tf_db_block_writer *w = &db->writer;
    uint64_t id = 0;
    size_t len = 0;
    if (w->count == 0) {
        return TF_OK;
    }
    tf_err err = tf_db_data_put(db, &id, &len);
    tf_db_args row =
        TF_DB_ARGS(t->channel, w->first, w->count, (uint64_t)w->time_first, (uint64_t)w->time_last, t->bytes, len, id);
    t->bytes += w->content;
    tf_db_block_writer_start(w, t->channel);
    return err == TF_OK ? tf_db_change(db, TF_DB_BLOCK_PUT, row) : err;
}

static tf_err write_one(tf_db *db, target *t, const tf_stored *m)
{
    tf_db_block_writer *w = &db->writer;
    tf_err err = TF_OK;
    if (w->count > 0 && m->seq != w->first + w->count) {
        err = flush(db, t); /* behind a range that was lost */
    }
    if (err == TF_OK) {
        err = tf_db_block_writer_add(w, m);
    }
    if (err == TF_ERR_LIMIT_ITEMS) {
        err = flush(db, t);
        if (err == TF_OK) {
            err = tf_db_block_writer_add(w, m);
        }
    }
    return err;
}

static tf_err write_pulled(tf_db *db, target *t)
{
    tf_err err = TF_OK;
    for (size_t i = t->pulled_count; i-- > 0 && err == TF_OK;) {
        tf_stored m;
        uint64_t seq = tf_db_block_first(t->pulled[i]);
        for (; err == TF_OK && tf_db_block_message(t->pulled[i], seq, &m); seq++) {
            err = write_one(db, t, &m);
        }
    }
    return err;
}

/* Stores one reference to the messages from *at on, and moves *at past those that fit. */
static tf_err write_ref(tf_db *db, target *t, const tf_db_append **at, const tf_db_append *end)
{
    const tf_db_append *first = *at;
    const tf_db_append *next = first;
    tf_db_ref ref = {.channel = t->channel, .first = first->message.seq};
    uint64_t bytes_before = t->bytes;
    uint64_t id = 0;
    for (; next < end && next->message.seq == ref.first + ref.count && tf_db_ref_add(&ref, &next->place); next++) {
        t->bytes += tf_stored_bytes(&next->message);
    }
    *at = next;
    tf_err err = tf_db_data_put_ref(db, &ref, first->place.segment_size, &id);
    tf_db_args row = TF_DB_ARGS(t->channel, ref.first, ref.count, (uint64_t)first->message.timestamp_ms,
                                (uint64_t)next[-1].message.timestamp_ms, bytes_before, ref.bytes, id);
    return err == TF_OK ? tf_db_change(db, TF_DB_BLOCK_PUT, row) : err;
}

static bool is_worth_refs(const tf_db_append *appends, size_t count)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < count; i++) {
        if (appends[i].place.segment == 0) {
            return false;
        }
        bytes += appends[i].place.size;
    }
    return bytes >= REFER_LEAST;
}

/* Numbers and times only grow; the hub and the log see to that. */
static tf_err write_added(tf_db *db, target *t, const tf_db_append *appends, size_t count, bool refers)
{
    tf_err err = TF_OK;
    for (size_t i = 0; i < count; i++) {
        const tf_stored *m = &appends[i].message;
        if (m->seq <= t->head || m->timestamp_ms < t->timestamp_ms) {
            return TF_ERR_DAMAGED;
        }
        t->head = m->seq;
        t->timestamp_ms = m->timestamp_ms;
    }
    for (const tf_db_append *at = appends; at < appends + count && err == TF_OK;) {
        err = refers ? write_ref(db, t, &at, appends + count) : write_one(db, t, &at++->message);
    }
    return err == TF_OK ? flush(db, t) : err;
}

static tf_err store_channel(tf_db *db, const tf_db_append *appends, size_t count, bool is_one_of_many)
{
    target t = {.channel = appends[0].channel, .is_one_of_many = is_one_of_many};
    bool refers = is_worth_refs(appends, count);
    tf_err err = open_target(db, &t);
    if (err == TF_OK && !refers && appends[0].message.seq == t.head + 1) {
        err = pull_all(db, &t, appends, count);
    }
    tf_db_block_writer_start(&db->writer, t.channel);
    if (err == TF_OK) {
        err = write_pulled(db, &t);
    }
    if (err == TF_OK) {
        err = write_added(db, &t, appends, count, refers);
    }
    if (err == TF_OK) {
        err = tf_db_change(db, TF_DB_CHANNEL_APPEND, TF_DB_ARGS(t.channel, t.head, (uint64_t)t.timestamp_ms, t.bytes));
    }
    for (size_t i = 0; i < t.pulled_count; i++) {
        tf_db_block_free(t.pulled[i]);
    }
    return err;
}

tf_err tf_db_blocks_store(tf_db *db)
{
    tf_db_sort(db->appends, db->append_count, sizeof(*db->appends), by_channel);
    size_t channels = 1;
    for (size_t i = 1; i < db->append_count; i++) {
        channels += db->appends[i].channel != db->appends[i - 1].channel;
    }
    tf_err err = TF_OK;
    for (size_t i = 0, first = 0; first < db->append_count && err == TF_OK; first = i) {
        while (i < db->append_count && db->appends[i].channel == db->appends[first].channel) {
            i++;
        }
        err = store_channel(db, db->appends + first, i - first, channels >= MANY_CHANNELS);
    }
    return err;
}
