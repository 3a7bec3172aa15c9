/* The table of spans. The spans of a series cover disjoint ranges of counters. A key that does not fit, such as one
 * inside an existing range, is left for the runs, so a lookup must try both. */
#include "node/base/name.h"
#include "node/store/index/db_internal.h"
#include "node/store/index/db_span.h"

#define CHUNK_SPANS 32u
#define ID_ROOM 40u /* the longest generated client id */

typedef struct member {
    tf_db_series series;
    uint64_t counter;
    tf_db_entry *entry;
} member;

static bool split(const tf_db_entry *entry, member *out)
{
    out->series.channel = entry->channel;
    memcpy(out->series.origin.bytes, entry->origin, TF_NODE_ID_LEN);
    return tf_client_id_split(entry->client_id, &out->series.instance, &out->counter);
}

static bool is_same(const tf_db_series *a, const tf_db_series *b)
{
    return memcmp(a, b, sizeof(*a)) == 0;
}

static uint64_t hash_of(const tf_db *db, const tf_db_series *series)
{
    uint8_t instance[16];
    tf_hex16(series->instance, instance);
    return tf_db_entry_hash(db->key_secret, series->channel, &series->origin, tf_slice_of(instance, sizeof(instance)));
}

/* Runs a query for a row of (id, data). */
static tf_err load(tf_db *db, tf_db_sql which, tf_db_args args, uint64_t *id, tf_db_span *out)
{
    sqlite3_stmt *stmt = NULL;
    tf_err err = tf_db_query(db, which, args, &stmt);
    if (err == TF_OK) {
        *id = tf_db_u64(stmt, 0);
        err = tf_db_span_read(tf_db_bytes(stmt, 1), out);
        tf_db_end(stmt);
    }
    return err;
}

tf_err tf_db_spans_find(tf_db *db, const tf_db_entry *wanted, tf_store_key *out)
{
    member m;
    tf_db_span span;
    uint64_t id = 0;
    if (!split(wanted, &m)) {
        return TF_ERR_CLOSED;
    }
    tf_err err = load(db, TF_DB_SPAN_AT, TF_DB_ARGS(hash_of(db, &m.series), m.counter), &id, &span);
    for (size_t i = 0; err == TF_OK && i < span.count; i++) {
        if (span.counters[i] == m.counter && is_same(&span.series, &m.series)) {
            *out = span.keys[i];
            return TF_OK;
        }
    }
    return err == TF_OK ? TF_ERR_CLOSED : err;
}

/* An id of 0 adds a row. */
static tf_err save(tf_db *db, uint64_t id, const tf_db_span *span)
{
    uint8_t bytes[TF_DB_SPAN_BYTES];
    tf_slice data = tf_slice_of(bytes, tf_db_span_write(span, bytes));
    tf_db_args args = TF_DB_ARGS(id, (uint64_t)span->keys[span->count - 1].timestamp_ms, span->count, data.len,
                                 span->series.channel, hash_of(db, &span->series), span->counters[0]);
    args.blobs[0] = &data;
    return tf_db_change(db, id == 0 ? TF_DB_SPAN_PUT : TF_DB_SPAN_SET, args);
}

/* Stores as many members from *at on as fit one span, or skips the first. Stored entries lose their origin. */
static tf_err store_span(tf_db *db, const member **at, const member *end)
{
    const member *m = (*at)++;
    tf_db_args place = TF_DB_ARGS(hash_of(db, &m->series), m->counter);
    tf_db_span span;
    uint64_t id = 0;
    uint64_t limit = UINT64_MAX;
    tf_err err = tf_db_value(db, TF_DB_SPAN_AFTER, place, &limit);
    if (err == TF_OK || err == TF_ERR_CLOSED) {
        err = load(db, TF_DB_SPAN_AT, place, &id, &span);
    }
    if (err == TF_ERR_DAMAGED || (err == TF_OK && m->counter <= span.counters[span.count - 1])) {
        return TF_OK;
    }
    if (err != TF_OK && err != TF_ERR_CLOSED) {
        return err;
    }
    if (err != TF_OK || !is_same(&span.series, &m->series) || !tf_db_span_add(&span, m->counter, &m->entry->key)) {
        id = 0;
        span.series = m->series;
        span.count = 0;
        if (!tf_db_span_add(&span, m->counter, &m->entry->key)) {
            return TF_OK;
        }
    }
    const member *next = m + 1;
    while (next < end && next->counter < limit && is_same(&next->series, &m->series) &&
           tf_db_span_add(&span, next->counter, &next->entry->key)) {
        next++;
    }
    if (span.count == 1 && m->counter == 1) {
        return TF_OK; /* many processes send only one message, and a lone key is smaller in a run */
    }
    for (*at = next; m < next; m++) {
        m->entry->origin = NULL;
    }
    return save(db, id, &span);
}

static int by_series(const void *a, const void *b)
{
    const member *x = a;
    const member *y = b;
    int order = memcmp(&x->series, &y->series, sizeof(x->series));
    return order != 0 ? order : (x->counter > y->counter) - (x->counter < y->counter);
}

tf_err tf_db_spans_store(tf_db *db, tf_db_entries *entries)
{
    size_t size = (entries->count + 1) * sizeof(member);
    member *members = tf_alloc(db->mem, size);
    size_t count = 0;
    if (members == NULL) {
        return TF_ERR_NOMEM;
    }
    for (size_t i = 0; i < entries->count; i++) {
        members[count].entry = &entries->at[i];
        count += split(&entries->at[i], &members[count]) ? 1u : 0u;
    }
    tf_db_sort(members, count, sizeof(*members), by_series);
    tf_err err = TF_OK;
    for (const member *at = members; at < members + count && err == TF_OK;) {
        err = store_span(db, &at, members + count);
    }
    tf_free(db->mem, members, size);
    count = 0;
    for (size_t i = 0; i < entries->count; i++) {
        if (entries->at[i].origin != NULL) {
            entries->at[count++] = entries->at[i];
        }
    }
    entries->count = count;
    return err;
}

static tf_err expand(const tf_db *db, const tf_db_span *span, tf_db_entries *entries)
{
    const tf_db_series *series = &span->series;
    uint8_t *bytes = tf_db_entries_alloc(entries, TF_NODE_ID_LEN + span->count * ID_ROOM);
    if (bytes == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_db_entry entry = {.channel = series->channel, .origin = memcpy(bytes, series->origin.bytes, TF_NODE_ID_LEN)};
    tf_err err = TF_OK;
    for (size_t i = 0; i < span->count && err == TF_OK; i++) {
        uint8_t *id = bytes + TF_NODE_ID_LEN + i * ID_ROOM;
        entry.client_id = tf_slice_of(id, tf_client_id_make(series->instance, span->counters[i], id));
        entry.hash = tf_db_entry_hash(db->key_secret, series->channel, &series->origin, entry.client_id);
        entry.key = span->keys[i];
        err = tf_db_entries_add(entries, &entry);
    }
    return err;
}

tf_err tf_db_spans_load(tf_db *db, uint64_t *position, tf_db_entries *entries, bool *damaged)
{
    uint64_t skip = 1;
    tf_err err = TF_OK;
    for (size_t loaded = 0; loaded < CHUNK_SPANS && err == TF_OK;) {
        tf_db_span span;
        uint64_t id = 0;
        err = *position >= INT64_MAX ? TF_ERR_CLOSED : load(db, TF_DB_SPAN_NEXT, TF_DB_ARGS(*position), &id, &span);
        if (err == TF_OK && id > *position) {
            err = expand(db, &span, entries);
            *position = id;
            loaded++;
        } else if (err == TF_OK || err == TF_ERR_DAMAGED) { /* an unreadable page is passed in growing steps */
            *damaged = true;
            skip += id > *position ? 0 : skip / 8 + 1;
            *position = id > *position ? id : *position + skip / 8 + 1;
            err = TF_OK;
        }
    }
    if (err == TF_ERR_CLOSED) {
        *position = UINT64_MAX;
        return TF_OK;
    }
    return err;
}
