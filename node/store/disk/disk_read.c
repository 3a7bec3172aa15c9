/* Reading: from the tail, or from blocks of the index, which the reader thread fetches. */
#include "node/store/disk/disk_internal.h"

/* -- the cache of blocks ------------------------------------------------------------------------------------------- */

static bool holds(const tf_disk_cached *cached, uint64_t channel, uint64_t seq)
{
    return cached->block != NULL && cached->channel == channel && cached->first <= seq && seq <= cached->last;
}

static tf_disk_cached *find_cached(tf_disk_store *store, tf_catalog_channel *channel, uint64_t seq)
{
    uint64_t number = channel->state.number;
    if (tf_tail_of(channel)->recent < TF_DISK_CACHE_BLOCKS && holds(&store->cached[tf_tail_of(channel)->recent], number, seq)) {
        return &store->cached[tf_tail_of(channel)->recent];
    }
    for (size_t i = 0; i < TF_DISK_CACHE_BLOCKS; i++) {
        if (holds(&store->cached[i], number, seq)) {
            tf_tail_of(channel)->recent = i;
            return &store->cached[i];
        }
    }
    return NULL;
}

static void drop_cached(tf_disk_store *store, tf_disk_cached *cached)
{
    store->cached_bytes -= tf_db_block_size(cached->block);
    tf_db_block_free(cached->block);
    cached->block = NULL;
}

void tf_disk_cache_clear(tf_disk_store *store)
{
    for (size_t i = 0; i < TF_DISK_CACHE_BLOCKS; i++) {
        if (store->cached[i].block != NULL) {
            drop_cached(store, &store->cached[i]);
        }
    }
}

/* A free place; the one that was not used for the longest time is given up for it, and more of them for their bytes. */
static tf_disk_cached *cache_place(tf_disk_store *store, size_t bytes)
{
    for (;;) {
        tf_disk_cached *free_place = NULL;
        tf_disk_cached *oldest = NULL;
        for (size_t i = 0; i < TF_DISK_CACHE_BLOCKS; i++) {
            tf_disk_cached *at = &store->cached[i];
            if (at->block == NULL) {
                free_place = at;
            } else if (oldest == NULL || at->used < oldest->used) {
                oldest = at;
            }
        }
        bool fits = store->cached_bytes + bytes <= store->config.cache_bytes || oldest == NULL;
        if (free_place != NULL && fits) {
            return free_place;
        }
        drop_cached(store, oldest);
    }
}

static void cache(tf_disk_store *store, tf_db_block *block)
{
    size_t bytes = tf_db_block_size(block);
    tf_disk_cached *place = cache_place(store, bytes);
    *place = (tf_disk_cached){block, tf_db_block_channel(block), tf_db_block_first(block), tf_db_block_last(block),
                              ++store->reads};
    store->cached_bytes += bytes;
}

/* -- fetches ------------------------------------------------------------------------------------------------------- */

static bool is_free(const tf_disk_fetch *fetch)
{
    return fetch->channel == 0;
}

/* Asks the reader, unless it was asked, or has too much to do: then the caller comes again all the same. */
static void request(tf_disk_store *store, uint64_t channel, uint64_t seq)
{
    tf_disk_fetch *place = NULL;
    (void)pthread_mutex_lock(&store->mutex);
    for (size_t i = 0; i < TF_DISK_READS; i++) {
        tf_disk_fetch *fetch = &store->fetches[i];
        if (is_free(fetch)) {
            place = fetch;
        } else if (fetch->channel == channel && fetch->seq == seq) {
            (void)pthread_mutex_unlock(&store->mutex);
            return;
        }
    }
    if (place != NULL) {
        *place = (tf_disk_fetch){.channel = channel, .seq = seq};
        (void)pthread_cond_signal(&store->to_reader);
    }
    (void)pthread_mutex_unlock(&store->mutex);
}

static void take_fetch(tf_disk_store *store, const tf_disk_fetch *fetch)
{
    tf_catalog_channel *channel = tf_catalog_by_number(&store->catalog, fetch->channel);
    if (fetch->err == TF_OK) {
        cache(store, fetch->block);
        return;
    }
    if (channel == NULL || (fetch->err != TF_ERR_CLOSED && fetch->err != TF_ERR_DAMAGED)) {
        return; /* asked for again */
    }
    /* What is not in the index and not trimmed is lost, up to where the tail begins. */
    uint64_t tail = tf_tail_first(channel);
    uint64_t first = fetch->gap.first > channel->state.first ? fetch->gap.first : channel->state.first;
    uint64_t last = fetch->gap.last < tail - 1 ? fetch->gap.last : tail - 1;
    if (first <= last) {
        tf_catalog_add_damage(&store->catalog, &(tf_store_damage){fetch->channel, first, last});
    }
}

bool tf_disk_take_fetches(tf_disk_store *store)
{
    tf_disk_fetch done[TF_DISK_READS];
    size_t count = 0;
    (void)pthread_mutex_lock(&store->mutex);
    atomic_store(&store->reads_done, false);
    bool has_answers = store->lookups.taken < store->lookups.answered;
    store->lookups.taken = store->lookups.answered;
    for (size_t i = 0; i < TF_DISK_READS; i++) {
        if (!is_free(&store->fetches[i]) && store->fetches[i].done) {
            done[count++] = store->fetches[i];
            store->fetches[i].channel = 0;
        }
    }
    (void)pthread_mutex_unlock(&store->mutex);
    for (size_t i = 0; i < count; i++) {
        take_fetch(store, &done[i]);
    }
    return count > 0 || has_answers;
}

/* The next one that nobody has taken; NULL: none. The mutex is held. */
static tf_disk_fetch *next_fetch(tf_disk_store *store)
{
    for (size_t i = 0; i < TF_DISK_READS; i++) {
        tf_disk_fetch *fetch = &store->fetches[i];
        if (!is_free(fetch) && !fetch->taken) {
            return fetch;
        }
    }
    return NULL;
}

/* A disk that cannot be read just now is not asked without a break. The mutex is held. */
static void pause_reading(tf_disk_store *store)
{
    int64_t until = tf_disk_now_ms() + TF_DISK_RETRY_MS;
    while (!store->stop && tf_disk_now_ms() < until) {
        tf_disk_wait(store, &store->to_reader, until);
    }
}

/* False: no lookup waits. The mutex is held. */
static bool answer_next(tf_disk_store *store)
{
    uint64_t serial = store->lookups.answered;
    if (serial == store->lookups.asked) {
        return false;
    }
    (void)pthread_mutex_unlock(&store->mutex);
    tf_disk_answer(store, serial);
    (void)pthread_mutex_lock(&store->mutex);
    store->lookups.answered++;
    if (!atomic_exchange(&store->reads_done, true)) {
        tf_disk_notify(store);
    }
    return true;
}

void *tf_disk_reader_main(void *ctx)
{
    tf_disk_store *store = ctx;
    (void)pthread_mutex_lock(&store->mutex);
    while (!store->stop) {
        bool answered = answer_next(store);
        tf_disk_fetch *fetch = next_fetch(store);
        if (fetch == NULL && !answered) {
            tf_disk_wait(store, &store->to_reader, INT64_MAX);
        }
        if (fetch == NULL) {
            continue;
        }
        fetch->taken = true;
        uint64_t channel = fetch->channel;
        uint64_t seq = fetch->seq;
        (void)pthread_mutex_unlock(&store->mutex);
        tf_db_block *block = NULL;
        tf_db_gap gap = {seq, seq};
        tf_err err = tf_db_load(store->read_db, channel, seq, &block, &gap);
        (void)pthread_mutex_lock(&store->mutex);
        if (err != TF_OK && err != TF_ERR_CLOSED && err != TF_ERR_DAMAGED) {
            pause_reading(store); /* it will be asked for again */
        }
        fetch->err = err;
        fetch->block = block;
        fetch->gap = gap;
        fetch->done = true;
        atomic_store(&store->reads_done, true);
        tf_disk_notify(store);
    }
    (void)pthread_mutex_unlock(&store->mutex);
    return NULL;
}

/* -- one message --------------------------------------------------------------------------------------------------- */

/* Fetches the next block while a subscriber reads this one. */
static void read_ahead(tf_disk_store *store, tf_catalog_channel *channel, const tf_db_block *block)
{
    uint64_t next = tf_db_block_last(block) + 1;
    if (next < tf_tail_first(channel) && tf_db_block_size(block) <= store->config.cache_bytes / TF_DISK_READS &&
        tf_gaps_find(&channel->state.gaps, next) == NULL && find_cached(store, channel, next) == NULL) {
        request(store, channel->state.number, next);
    }
}

tf_store_presence tf_disk_read(void *ctx, uint64_t number, uint64_t seq, tf_stored *out)
{
    tf_disk_store *store = ctx;
    tf_catalog_channel *channel = tf_catalog_by_number(&store->catalog, number);
    TF_ASSERT(channel != NULL && seq >= 1 && seq <= channel->state.head);
    if (tf_store_is_gone(&channel->state.gaps, channel->state.first, seq, out)) {
        return TF_STORE_GONE;
    }
    const tf_tail_entry *entry = tf_tail_at(channel, seq);
    if (entry != NULL) {
        tf_tail_read(entry, out);
        return TF_STORE_HERE;
    }
    tf_disk_cached *cached = find_cached(store, channel, seq);
    if (cached != NULL) {
        cached->used = ++store->reads;
        bool found = tf_db_block_message(cached->block, seq, out);
        TF_ASSERT(found);
        if (seq == cached->first) {
            read_ahead(store, channel, cached->block);
        }
        return TF_STORE_HERE;
    }
    const tf_store_damage *damage = tf_catalog_damage_at(&store->catalog, number, seq);
    if (damage != NULL) {
        out->seq = damage->last + 1;
        return TF_STORE_DAMAGED;
    }
    request(store, number, seq);
    return TF_STORE_LATER;
}
