/* Reading: from the tail, or from blocks of the index, which the reader thread fetches. */
#include "node/store/disk/disk_internal.h"

#define SCAN_MESSAGES 16384u /* more than one of several readers gets in a row */

/* -- the cache of blocks ------------------------------------------------------------------------------------------- */

static bool holds(const tf_disk_cached *cached, uint64_t channel, uint64_t seq)
{
    return cached->block != NULL && cached->channel == channel && cached->first <= seq && seq <= cached->last;
}

static tf_disk_cached *find_cached(tf_disk_store *store, tf_catalog_channel *channel, uint64_t seq)
{
    uint64_t number = channel->state.number;
    size_t *recent = &tf_tail_of(channel)->recent;
    if (holds(&store->cached[*recent], number, seq)) {
        return &store->cached[*recent];
    }
    for (size_t i = 0; i < TF_DISK_CACHE_BLOCKS; i++) {
        if (holds(&store->cached[i], number, seq)) {
            *recent = i;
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
    for (uint64_t i = store->fetch_queue.taken; i < store->fetch_queue.answered; i++) {
        const tf_disk_fetch *fetch = &store->fetches[i % TF_DISK_READS];
        for (size_t k = 0; k < fetch->count; k++) {
            tf_db_block_free(fetch->blocks[k]);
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

/* A lone reader of a long backlog would only cycle through the cache. The memory of the blocks that it has passed is
 * still warm, and better used for its next ones. A table has only one reader. */
static void drop_passed(tf_disk_store *store)
{
    const tf_disk_scan *scan = &store->scan;
    const tf_catalog_channel *channel = tf_catalog_by_number(&store->catalog, scan->channel);
    const uint64_t kept = channel != NULL && channel->is_table ? 0 : SCAN_MESSAGES;
    for (size_t i = 0; i < TF_DISK_CACHE_BLOCKS && scan->last - scan->first > kept; i++) {
        tf_disk_cached *at = &store->cached[i];
        if (at->block != NULL && at->channel == scan->channel && at->first > scan->first + kept && at->last < scan->last) {
            drop_cached(store, at);
        }
    }
}

static void note_read(tf_disk_scan *scan, uint64_t channel, uint64_t seq)
{
    if (scan->channel != channel || seq - scan->last > 1) {
        scan->channel = channel;
        scan->first = seq;
    }
    scan->last = seq;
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

void tf_disk_ask(tf_disk_store *store, tf_disk_queue *queue)
{
    (void)pthread_mutex_lock(&store->mutex);
    queue->asked++;
    (void)pthread_mutex_unlock(&store->mutex);
    (void)pthread_cond_signal(&store->to_reader);
}

/* Asks the reader, unless it was asked, or has too much to do: then the caller comes again all the same. */
static void request(tf_disk_store *store, uint64_t channel, uint64_t seq, uint64_t ahead_end)
{
    tf_disk_queue *queue = &store->fetch_queue;
    for (uint64_t i = queue->taken; i < queue->asked; i++) {
        const tf_disk_fetch *fetch = &store->fetches[i % TF_DISK_READS];
        if (fetch->channel == channel && fetch->seq == seq) {
            return;
        }
    }
    if (queue->asked - queue->taken < TF_DISK_READS) {
        store->fetches[queue->asked % TF_DISK_READS] =
            (tf_disk_fetch){.channel = channel, .seq = seq, .ahead_end = ahead_end};
        tf_disk_ask(store, queue);
    }
}

static void take_fetch(tf_disk_store *store, const tf_disk_fetch *fetch)
{
    tf_catalog_channel *channel = tf_catalog_by_number(&store->catalog, fetch->channel);
    for (size_t i = 0; i < fetch->count; i++) {
        cache(store, fetch->blocks[i]);
    }
    if (channel == NULL || (fetch->err != TF_ERR_CLOSED && fetch->err != TF_ERR_DAMAGED)) {
        return; /* after an error it is asked for again */
    }
    /* What is not in the index and not trimmed is lost, up to where the tail begins. */
    uint64_t tail = tf_tail_first(channel);
    uint64_t first = fetch->gap.first > channel->state.first ? fetch->gap.first : channel->state.first;
    uint64_t last = fetch->gap.last < tail - 1 ? fetch->gap.last : tail - 1;
    const tf_store_damage lost = {fetch->channel, first, last};
    if (first <= last && fetch->err == TF_ERR_CLOSED) {
        tf_disk_holes_add(store, &lost);
    } else if (first <= last) {
        tf_catalog_add_damage(&store->catalog, &lost);
    }
}

bool tf_disk_take_fetches(tf_disk_store *store)
{
    tf_disk_queue *lookups = &store->lookups.queue;
    uint64_t next = store->fetch_queue.taken;
    (void)pthread_mutex_lock(&store->mutex);
    atomic_store(&store->reads_done, false);
    bool has_answers = lookups->taken < lookups->answered || next < store->fetch_queue.answered;
    lookups->taken = lookups->answered;
    store->fetch_queue.taken = store->fetch_queue.answered;
    (void)pthread_mutex_unlock(&store->mutex);
    drop_passed(store);
    for (; next < store->fetch_queue.taken; next++) {
        take_fetch(store, &store->fetches[next % TF_DISK_READS]);
    }
    return has_answers;
}

/* -- the reader thread --------------------------------------------------------------------------------------------- */

/* Sets or clears read_problem. The mutex is held. */
static void set_problem(tf_disk_store *store, bool has_problem)
{
    if (has_problem != (store->read_problem[0] != '\0')) {
        store->read_problem[0] = '\0';
        if (has_problem) {
            (void)tf_why(store->read_problem, "%s: %s", store->config.directory, tf_db_error_text(store->read_db));
        }
        (void)atomic_fetch_add(&store->turns, 1);
        tf_disk_notify(store);
    }
}

/* Nothing is read ahead after a larger block. */
static size_t small_size(const tf_disk_store *store)
{
    return (size_t)(store->config.cache_bytes / TF_DISK_READS);
}

/* After an I/O error the block will be requested again, so the reader pauses first. */
static void answer_fetch(tf_disk_store *store, uint64_t serial)
{
    tf_disk_fetch *fetch = &store->fetches[serial % TF_DISK_READS];
    fetch->gap = (tf_db_gap){fetch->seq, fetch->seq};
    fetch->err = tf_db_load_joined(store->read_db, fetch->channel, fetch->seq, &fetch->blocks[0], &fetch->gap);
    if (fetch->err == TF_OK) {
        const tf_db_ahead limits = {fetch->ahead_end, small_size(store), TF_DISK_AHEAD};
        fetch->count = tf_db_load_ahead(store->read_db, fetch->blocks, &limits);
    } else if (fetch->err != TF_ERR_CLOSED && fetch->err != TF_ERR_DAMAGED) {
        (void)pthread_mutex_lock(&store->mutex);
        if (fetch->err == TF_ERR_IO) {
            store->failed_fetch = *fetch;
            store->failed_ms = tf_disk_now_ms();
            set_problem(store, true);
        }
        tf_disk_pause(store, &store->to_reader);
        (void)pthread_mutex_unlock(&store->mutex);
    }
}

/* Repeats the fetch that failed, for which no reader may ask again. The mutex is held, and again at the end. */
static void retry_failed(tf_disk_store *store)
{
    tf_disk_fetch fetch = store->failed_fetch;
    (void)pthread_mutex_unlock(&store->mutex);
    tf_err err = tf_db_load(store->read_db, fetch.channel, fetch.seq, &fetch.blocks[0], &fetch.gap);
    tf_db_block_free(err == TF_OK ? fetch.blocks[0] : NULL);
    (void)pthread_mutex_lock(&store->mutex);
    store->failed_ms = tf_disk_now_ms();
    set_problem(store, err == TF_ERR_IO);
}

/* False: no request waits. The mutex is held, except during `answer`. */
static bool answer_next(tf_disk_store *store, tf_disk_queue *queue, void (*answer)(tf_disk_store *, uint64_t))
{
    uint64_t serial = queue->answered;
    if (serial == queue->asked) {
        return false;
    }
    (void)pthread_mutex_unlock(&store->mutex);
    answer(store, serial);
    (void)pthread_mutex_lock(&store->mutex);
    queue->answered++;
    if (!atomic_exchange(&store->reads_done, true)) {
        tf_disk_notify(store);
    }
    return true;
}

/* Lookups and fetches take turns, so that an ack does not wait for all readers. */
void *tf_disk_reader_main(void *ctx)
{
    tf_disk_store *store = ctx;
    (void)pthread_mutex_lock(&store->mutex);
    while (!store->stop) {
        bool looked_up = answer_next(store, &store->lookups.queue, tf_disk_answer);
        bool fetched = answer_next(store, &store->fetch_queue, answer_fetch);
        int64_t retry_ms = store->read_problem[0] == '\0' ? INT64_MAX : store->failed_ms + TF_DISK_RETRY_MS;
        if (retry_ms != INT64_MAX && tf_disk_now_ms() >= retry_ms) {
            retry_failed(store);
        } else if (!looked_up && !fetched) {
            tf_disk_wait(store, &store->to_reader, retry_ms);
        }
    }
    (void)pthread_mutex_unlock(&store->mutex);
    return NULL;
}

/* -- one message --------------------------------------------------------------------------------------------------- */

/* Fetches the next block while a subscriber reads this one. A reader that has the cache almost to itself gets several at
 * a time, which saves wake-ups. Many readers would evict each other's. */
static void read_ahead(tf_disk_store *store, tf_catalog_channel *channel, const tf_disk_cached *cached)
{
    bool is_alone = store->reads - cached->used <= (uint64_t)2 * TF_DISK_AHEAD * TF_DB_BLOCK_MESSAGES;
    uint64_t end = tf_tail_first(channel);
    for (size_t i = 0; i < (is_alone ? TF_DISK_AHEAD : 1); i++) {
        uint64_t next = cached->last + 1;
        if (next >= end || tf_db_block_size(cached->block) > small_size(store) ||
            tf_gaps_find(&channel->state.gaps, next) != NULL) {
            return;
        }
        cached = find_cached(store, channel, next);
        if (cached == NULL) {
            request(store, channel->state.number, next, is_alone ? end : 0);
            return;
        }
    }
}

/* Short blocks belong to a store with many channels, whose readers would evict what was fetched for each other. So they
 * are read ahead only for a reader that has not been interrupted for as long as a full block lasts. */
static bool is_worth_reading_ahead(const tf_disk_scan *scan, const tf_disk_cached *cached)
{
    const bool is_sustained = scan->channel == cached->channel && scan->last - scan->first >= TF_DB_BLOCK_MESSAGES;
    return is_sustained || tf_db_block_size(cached->block) >= TF_DB_BLOCK_BYTES;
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
        bool found = tf_db_block_message(cached->block, seq, out);
        TF_ASSERT(found);
        if (seq == cached->first && is_worth_reading_ahead(&store->scan, cached)) {
            read_ahead(store, channel, cached);
        }
        cached->used = ++store->reads;
        note_read(&store->scan, number, seq);
        return TF_STORE_HERE;
    }
    const tf_store_damage *damage = tf_catalog_damage_at(&store->catalog, number, seq);
    if (damage != NULL) {
        out->seq = damage->last + 1;
        return TF_STORE_DAMAGED;
    }
    request(store, number, seq, 0);
    return TF_STORE_LATER;
}
