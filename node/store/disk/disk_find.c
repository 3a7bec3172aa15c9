/* Finds keys and positions. What the tail cannot answer is queued for the reader thread, and the caller asks again. */
#include "node/base/keep.h"
#include "node/store/disk/disk_internal.h"

#define LOOKUPS 1024u
#define UNAPPLIED_KEY_BYTES 14u /* what a key with a generated id will take in the index */

typedef enum lookup_kind { LOOKUP_KEY, LOOKUP_TIME, LOOKUP_BYTES, LOOKUP_USAGE } lookup_kind;

typedef struct question {
    lookup_kind kind;
    uint64_t value; /* TIME, USAGE: a timestamp; BYTES: a size */
    tf_db_key key;  /* the channel; KEY: also the rest */
    uint64_t hash;
} question;

typedef struct tf_disk_lookup {
    question asked;
    uint8_t client_id[TF_CLIENT_ID_MAX];
    uint64_t tail_first; /* this and the next: of the channel when it was asked */
    uint64_t appended;
    tf_err err;
    uint64_t seq; /* TIME, BYTES: the answer; USAGE: the last seq that it covers */
    tf_store_key key;
    tf_store_key_usage usage;
} tf_disk_lookup;

tf_err tf_disk_lookups_init(tf_disk_store *store)
{
    tf_map_init(&store->lookups.by_hash, store->config.mem, store->catalog.hash_key);
    store->lookups.ring = tf_alloc(store->config.mem, LOOKUPS * sizeof(tf_disk_lookup));
    return store->lookups.ring == NULL ? TF_ERR_NOMEM : TF_OK;
}

void tf_disk_lookups_clear(tf_disk_store *store)
{
    tf_map_clear(&store->lookups.by_hash);
    tf_free(store->config.mem, store->lookups.ring, LOOKUPS * sizeof(tf_disk_lookup));
}

/* -- the reader thread --------------------------------------------------------------------------------------------- */

/* The index may be behind or ahead of the moment of the question. If it moves on meanwhile, the search is repeated. */
static tf_err find_indexed_bytes(tf_db *db, tf_disk_lookup *lookup)
{
    uint64_t number = lookup->asked.key.channel;
    uint64_t excess = lookup->appended > lookup->asked.value ? lookup->appended - lookup->asked.value : 0;
    uint64_t appended = 0;
    tf_store_channel indexed;
    tf_err err = tf_db_channel_get(db, number, &indexed);
    while (err == TF_OK && indexed.appended != appended) {
        appended = indexed.appended;
        err = tf_db_find_bytes(db, number, appended > excess ? appended - excess : 0, &lookup->seq);
        err = err == TF_OK ? tf_db_channel_get(db, number, &indexed) : err;
    }
    return err;
}

void tf_disk_answer(tf_disk_store *store, uint64_t serial)
{
    tf_disk_lookup *lookup = &store->lookups.ring[serial % LOOKUPS];
    const tf_db_key *key = &lookup->asked.key;
    int64_t time_ms = (int64_t)lookup->asked.value;
    switch (lookup->asked.kind) {
    case LOOKUP_KEY:
        lookup->err = tf_db_find_key(store->read_db, key->channel, &key->origin, key->client_id, &lookup->key);
        break;
    case LOOKUP_TIME:
        lookup->err = tf_db_find_time(store->read_db, key->channel, time_ms, &lookup->seq);
        break;
    case LOOKUP_BYTES:
        lookup->err = find_indexed_bytes(store->read_db, lookup);
        break;
    case LOOKUP_USAGE:
        lookup->err = tf_db_key_usage(store->read_db, key->channel, time_ms, &lookup->usage, &lookup->seq);
        break;
    }
}

/* -- the ring ------------------------------------------------------------------------------------------------------ */

static question question_of(const tf_disk_store *store, lookup_kind kind, uint64_t channel, uint64_t value)
{
    question q = {.kind = kind, .value = value, .key.channel = channel};
    q.hash = tf_catalog_key_hash(&store->catalog, channel, &q.key.origin, tf_slice_of(&value, sizeof(value))) + kind;
    return q;
}

/* TF_ERR_CLOSED: it was not asked. TF_ERR_AGAIN: it has no answer yet. Each answer is given out once, except that what
 * was found out about a key holds until that key is stored. */
static tf_err recall(tf_disk_store *store, const question *q, const tf_disk_lookup **out)
{
    uint64_t serial = 0;
    bool known = tf_map_get(&store->lookups.by_hash, q->hash, &serial);
    const tf_disk_lookup *lookup = &store->lookups.ring[serial % LOOKUPS];
    const question *asked = &lookup->asked;
    if (!known || asked->kind != q->kind || asked->value != q->value || asked->key.channel != q->key.channel ||
        !tf_node_id_eq(&asked->key.origin, &q->key.origin) || !tf_slice_eq(asked->key.client_id, q->key.client_id)) {
        return TF_ERR_CLOSED;
    }
    if (serial >= store->lookups.queue.taken) {
        return TF_ERR_AGAIN;
    }
    if (q->kind != LOOKUP_KEY || (lookup->err != TF_OK && lookup->err != TF_ERR_CLOSED)) {
        (void)tf_map_remove(&store->lookups.by_hash, q->hash);
    }
    *out = lookup;
    return TF_OK;
}

/* TF_ERR_AGAIN: TF_STORE_READ_READY will follow, also if the ring had no room. TF_ERR_IO: out of memory. */
static tf_err ask(tf_disk_store *store, const tf_catalog_channel *channel, const question *q)
{
    tf_disk_lookups *lookups = &store->lookups;
    tf_disk_queue *queue = &lookups->queue;
    tf_disk_lookup *lookup = &lookups->ring[queue->asked % LOOKUPS];
    uint64_t serial = 0;
    if (queue->asked - queue->taken >= LOOKUPS / 4) { /* the rest of the ring keeps answers for their callers */
        return TF_ERR_AGAIN;
    }
    if (tf_map_get(&lookups->by_hash, lookup->asked.hash, &serial) && serial + LOOKUPS == queue->asked) {
        (void)tf_map_remove(&lookups->by_hash, lookup->asked.hash);
    }
    if (tf_map_put(&lookups->by_hash, q->hash, queue->asked) != TF_OK) {
        return TF_ERR_IO;
    }
    *lookup = (tf_disk_lookup){.asked = *q, .tail_first = tf_tail_first(channel), .appended = channel->state.appended};
    uint8_t *room = lookup->client_id;
    lookup->asked.key.client_id = tf_keep(&room, q->key.client_id);
    tf_disk_ask(store, queue);
    return TF_ERR_AGAIN;
}

static tf_err look_up(tf_disk_store *store, const tf_catalog_channel *channel, const question *q,
                      const tf_disk_lookup **out)
{
    tf_err err = recall(store, q, out);
    return err == TF_ERR_CLOSED ? ask(store, channel, q) : err;
}

static const tf_catalog_channel *channel_of(const tf_disk_store *store, uint64_t number)
{
    const tf_catalog_channel *channel = tf_catalog_by_number(&store->catalog, number);
    TF_ASSERT(channel != NULL);
    return channel;
}

/* -- keys ---------------------------------------------------------------------------------------------------------- */

tf_err tf_disk_find(void *ctx, uint64_t number, const tf_node_id *origin, tf_slice client_id, tf_store_key *out)
{
    tf_disk_store *store = ctx;
    const tf_disk_lookup *lookup = NULL;
    question q = {.kind = LOOKUP_KEY, .key = {number, *origin, client_id}};
    if (tf_disk_filter_is_new(store, &q.key)) {
        return TF_ERR_CLOSED;
    }
    const tf_catalog_channel *channel = channel_of(store, number);
    q.hash = tf_catalog_key_hash(&store->catalog, number, origin, client_id);
    tf_err err = tf_tail_find(&store->tail, channel, origin, client_id, out);
    if (err == TF_ERR_CLOSED && tf_tail_first(channel) > 1) {
        err = look_up(store, channel, &q, &lookup);
    }
    if (lookup != NULL) {
        *out = lookup->key;
        err = lookup->err == TF_OK || lookup->err == TF_ERR_CLOSED ? lookup->err : TF_ERR_IO;
    }
    return err == TF_OK && out->timestamp_ms < channel->state.keys_since_ms ? TF_ERR_CLOSED : err;
}

/* Is that message of the tail, or the first behind it that is not lost, older? */
static bool is_older(const tf_catalog_channel *channel, uint64_t seq, int64_t timestamp_ms)
{
    tf_stored stored;
    const tf_gaps *gaps = &channel->state.gaps;
    for (; seq <= channel->state.head; seq = tf_gaps_seq(gaps, tf_gaps_rank(gaps, seq + 1))) {
        const tf_tail_entry *entry = tf_tail_at(channel, seq);
        if (entry != NULL) {
            tf_tail_read(entry, &stored);
            return stored.timestamp_ms < timestamp_ms;
        }
    }
    return false;
}

/* The first seq of the tail that is not older; head + 1: all are. */
static uint64_t tail_time(const tf_catalog_channel *channel, int64_t timestamp_ms)
{
    uint64_t low = tf_tail_first(channel);
    uint64_t high = channel->state.head + 1;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        if (is_older(channel, middle, timestamp_ms)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

tf_err tf_disk_key_usage(void *ctx, uint64_t number, tf_store_key_usage *out)
{
    const tf_catalog_channel *channel = channel_of(ctx, number);
    const tf_disk_lookup *lookup = NULL;
    question q = question_of(ctx, LOOKUP_USAGE, number, (uint64_t)channel->state.keys_since_ms);
    tf_err err = look_up(ctx, channel, &q, &lookup);
    if (lookup == NULL) {
        return err;
    }
    if (channel->state.keys_since_ms == TF_STORE_NO_KEYS) {
        *out = (tf_store_key_usage){0};
        return TF_OK;
    }
    uint64_t forgotten = tail_time(channel, channel->state.keys_since_ms) - 1;
    const tf_tail_keys unapplied = tf_tail_count_keys(channel, lookup->seq > forgotten ? lookup->seq : forgotten);
    *out = lookup->usage;
    out->count += unapplied.generated + unapplied.chosen;
    out->bytes += unapplied.generated * UNAPPLIED_KEY_BYTES + unapplied.chosen * TF_DB_RUN_KEY_BYTES;
    return lookup->err == TF_OK ? TF_OK : TF_ERR_IO;
}

/* -- positions ----------------------------------------------------------------------------------------------------- */

/* Positions decide what is trimmed, so a failed lookup keeps everything. */
static uint64_t position_of(const tf_catalog_channel *channel, tf_err err, const tf_disk_lookup *lookup)
{
    if (err == TF_ERR_AGAIN) {
        return TF_STORE_SEQ_LATER;
    }
    uint64_t seq = 0;
    if (lookup != NULL && lookup->err == TF_OK) {
        seq = lookup->seq < lookup->tail_first ? lookup->seq : lookup->tail_first;
    }
    return seq > channel->state.first ? seq : channel->state.first;
}

uint64_t tf_disk_find_time(void *ctx, uint64_t number, int64_t timestamp_ms)
{
    const tf_catalog_channel *channel = channel_of(ctx, number);
    const tf_disk_lookup *lookup = NULL;
    uint64_t seq = tail_time(channel, timestamp_ms);
    if (seq <= channel->state.first) {
        return channel->state.first;
    }
    if (seq > tf_tail_first(channel) || timestamp_ms > channel->state.timestamp_ms) {
        return seq;
    }
    question q = question_of(ctx, LOOKUP_TIME, number, (uint64_t)timestamp_ms);
    tf_err err = look_up(ctx, channel, &q, &lookup);
    return position_of(channel, err, lookup);
}

/* An answer from before the latest appends is too small, but it is used if it allows a trim. */
uint64_t tf_disk_find_bytes(void *ctx, uint64_t number, uint64_t bytes)
{
    const tf_catalog_channel *channel = channel_of(ctx, number);
    const tf_disk_lookup *lookup = NULL;
    question q = question_of(ctx, LOOKUP_BYTES, number, bytes);
    tf_err err = recall(ctx, &q, &lookup);
    uint64_t seq = position_of(channel, err, lookup);
    if (seq != channel->state.first ||
        (lookup != NULL && (lookup->err != TF_OK || lookup->appended == channel->state.appended))) {
        return seq;
    }
    for (seq = channel->state.head + 1; seq > channel->state.first; seq--) {
        const tf_tail_entry *entry = tf_tail_at(channel, seq - 1);
        tf_stored stored = {.seq = 0};
        if (seq == tf_tail_first(channel)) {
            return position_of(channel, ask(ctx, channel, &q), NULL);
        }
        if (entry != NULL) {
            tf_tail_read(entry, &stored);
        }
        if (tf_stored_bytes(&stored) > bytes) {
            break;
        }
        bytes -= tf_stored_bytes(&stored);
        const tf_store_gap *gap = tf_gaps_find(&channel->state.gaps, seq - 1);
        seq = gap != NULL ? gap->first + 1 : seq;
    }
    return seq > channel->state.first ? seq : channel->state.first;
}
