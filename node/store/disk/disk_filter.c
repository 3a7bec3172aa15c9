/* Tells which keys are certainly new, so that most sends need no lookup (S3, P4).
 *
 * Generated client ids enter the Bloom filters in groups of 100 consecutive counters. For the group that a sender is
 * filling, a table holds the highest stored counter. Bloom filters cannot delete, so once keys were forgotten and the
 * entries have doubled, the filler thread builds a new filter from the index. */
#include "node/store/disk/disk_internal.h"
#include "node/sys/edge_mem.h"

#define TOPS 16384u
#define REBUILD_LEAST 65536u /* entries */

/* A group that was entered while it had no other keys. Senders that share a slot only cause more lookups. */
typedef struct tf_disk_top {
    uint64_t hash;
    uint64_t counter; /* 0: the slot is unused */
} tf_disk_top;

typedef struct place {
    uint64_t hash;
    uint64_t counter;
    tf_disk_top *top; /* NULL: the id is not a generated one */
} place;

static place place_of(const tf_disk_store *store, const tf_db_key *key)
{
    tf_key_group group = tf_key_group_of(&store->catalog, key->channel, &key->origin, key->client_id);
    tf_disk_top *top = &store->filter.tops[(group.instance + key->channel) % TOPS];
    return (place){group.hash, group.counter, group.counter != 0 ? top : NULL};
}

static bool has_top(const place *at)
{
    return at->top != NULL && at->top->counter != 0 && at->top->hash == at->hash;
}

static bool may_hold(tf_disk_filter *filter, uint64_t hash)
{
    if (atomic_load(&filter->fill) == TF_FILL_DONE) {
        tf_key_filter_clear(&filter->built);
        tf_key_filter_clear(&filter->frozen);
        filter->built = filter->next;
        tf_key_filter_init(&filter->next, filter->built.mem, filter->built.key);
        atomic_store(&filter->fill, TF_FILL_IDLE);
    }
    return tf_key_filter_may_hold(&filter->recent, hash) || tf_key_filter_may_hold(&filter->frozen, hash) ||
           tf_key_filter_may_hold(&filter->built, hash);
}

static bool is_new(tf_disk_filter *filter, const place *at)
{
    return has_top(at) ? at->counter > at->top->counter : !may_hold(filter, at->hash);
}

static void insert(tf_key_filter *filter, uint64_t hash, uint64_t *count)
{
    if (filter->saturated || !tf_key_filter_may_hold(filter, hash)) {
        tf_key_filter_insert(filter, hash);
        ++*count;
    }
}

bool tf_disk_filter_is_new(tf_disk_store *store, const tf_db_key *key)
{
    tf_disk_filter *filter = &store->filter;
    if (key->channel == filter->fresh.channel && tf_key_follows(filter->fresh.client_id, key->client_id) &&
        tf_node_id_eq(&key->origin, &filter->fresh.origin)) {
        return true;
    }
    place at = place_of(store, key);
    bool result = is_new(filter, &at);
    if (result && at.top != NULL) {
        filter->fresh = *key;
        filter->fresh.client_id.data = memcpy(filter->fresh_id, key->client_id.data, key->client_id.len);
    }
    return result;
}

void tf_disk_filter_add(tf_disk_store *store, const tf_db_key *key)
{
    place at = place_of(store, key);
    if (at.top != NULL && is_new(&store->filter, &at)) {
        *at.top = (tf_disk_top){at.hash, at.counter};
    }
    insert(&store->filter.recent, at.hash, &store->filter.recent_count);
    store->filter.fresh.channel = 0;
}

void tf_disk_filter_tick(tf_disk_store *store)
{
    tf_disk_filter *filter = &store->filter;
    int fill = atomic_load(&filter->fill);
    if (fill == TF_FILL_IDLE && (filter->is_stale || filter->built.saturated) && store->tail.newest != NULL &&
        filter->recent_count >= REBUILD_LEAST && filter->recent_count >= filter->built_count) {
        filter->frozen = filter->recent;
        filter->frozen_lsn = store->tail.newest->last_lsn;
        filter->recent_count = 0;
        filter->is_stale = false;
        tf_key_filter_init(&filter->recent, filter->frozen.mem, filter->frozen.key);
        atomic_store(&filter->fill, TF_FILL_WAITING);
    } else if (fill == TF_FILL_WAITING && atomic_load(&store->applied_lsn) >= filter->frozen_lsn) {
        (void)pthread_mutex_lock(&store->mutex);
        atomic_store(&filter->fill, TF_FILL_RUNNING);
        (void)pthread_cond_signal(&store->to_filler);
        (void)pthread_mutex_unlock(&store->mutex);
    }
}

/* NULL: the index cannot be opened. */
static tf_db *open_index(const tf_disk_store *store)
{
    char path[TF_DISK_PATH_MAX];
    tf_db *db = NULL;
    tf_db_config config = {
        .path = tf_disk_index_path(store, path), .vfs = store->config.vfs, .read_only = true, .mem = tf_edge_mem()};
    return tf_db_open(&db, &config, NULL) == TF_OK ? db : NULL;
}

/* If the index cannot be read completely, the filter answers "maybe" for every key. Acks are slower until it is built,
 * so the search for holes goes on only for a caller who waits. */
static void build(tf_disk_store *store, tf_db *db)
{
    tf_disk_filter *filter = &store->filter;
    tf_db_keys_position position = {0};
    tf_err err = db != NULL ? TF_OK : TF_ERR_IO;
    filter->built_count = 0;
    while (err == TF_OK && !store->stop) {
        tf_db_keys *keys = NULL;
        err = tf_db_keys_load(db, &position, &keys);
        for (size_t i = 0; err == TF_OK && i < tf_db_keys_count(keys); i++) {
            tf_db_key key;
            tf_db_keys_get(keys, i, &key);
            insert(&filter->next, place_of(store, &key).hash, &filter->built_count);
        }
        tf_db_keys_free(keys);
        if (tf_disk_holes_is_awaited(store)) {
            tf_disk_holes_step(store, db);
        }
    }
    filter->next.saturated = filter->next.saturated || err != TF_ERR_CLOSED;
}

/* The connection and its cache are kept only while there is work. */
void *tf_disk_filler_main(void *ctx)
{
    tf_disk_store *store = ctx;
    tf_db *db = NULL;
    (void)pthread_mutex_lock(&store->mutex);
    while (!store->stop) {
        const bool builds = atomic_load(&store->filter.fill) == TF_FILL_RUNNING;
        const bool searches = tf_disk_holes_has_step(store);
        const bool closes = db != NULL && tf_disk_store_unchecked(store) == 0;
        if (!builds && !searches && !closes) {
            tf_disk_wait(store, &store->to_filler, INT64_MAX);
            continue;
        }
        (void)pthread_mutex_unlock(&store->mutex);
        if (db == NULL) {
            db = open_index(store);
        }
        if (builds) {
            build(store, db);
            atomic_store(&store->filter.fill, TF_FILL_DONE);
        } else if (searches) {
            tf_disk_holes_step(store, db);
        } else {
            tf_db_free(db);
            db = NULL;
        }
        (void)pthread_mutex_lock(&store->mutex);
    }
    (void)pthread_mutex_unlock(&store->mutex);
    tf_db_free(db);
    return NULL;
}

tf_err tf_disk_filter_init(tf_disk_store *store)
{
    tf_disk_filter *filter = &store->filter;
    tf_key_filter_init(&filter->recent, store->config.mem, tf_rand_u64(store->config.rand));
    tf_key_filter_init(&filter->next, tf_edge_mem(), tf_rand_u64(store->config.rand));
    filter->built.saturated = true; /* until the first build is done */
    filter->tops = tf_alloc(store->config.mem, TOPS * sizeof(*filter->tops));
    return filter->tops == NULL ? TF_ERR_NOMEM : TF_OK;
}

void tf_disk_filter_clear(tf_disk_store *store)
{
    tf_disk_filter *filter = &store->filter;
    tf_key_filter_clear(&filter->built);
    tf_key_filter_clear(&filter->frozen);
    tf_key_filter_clear(&filter->recent);
    tf_key_filter_clear(&filter->next);
    tf_free(store->config.mem, filter->tops, TOPS * sizeof(*filter->tops));
}
