/* Groups, seen from the caller's thread: what of them may go to the writer, and what they change once they are durable. */
#include <stdlib.h>
#include <unistd.h>

#include "node/base/name.h"
#include "node/store/disk/disk_internal.h"

#define URGENT_TRIM_BYTES (64u << 10) /* a trim of this size is worth a transaction */
#define BYTES_PER_CHANNEL 2048u /* of records in a batch; then the channel's rows are a small part of what is written */
#define EVICTED_MAX 16384u      /* records after one group: more than it can add, and few enough for a short turn */
#define WIDE_BYTES_MAX ((uint64_t)24 << 20) /* they wait in memory, and a start after a crash reads them again */

/* -- blocks, which change threads ---------------------------------------------------------------------------------- */

tf_tail_block *tf_tail_block_new(size_t count, size_t bytes)
{
    size_t head = sizeof(tf_tail_block) + count * sizeof(tf_tail_entry);
    tf_tail_block *block = malloc(head + bytes);
    if (block == NULL) {
        return NULL;
    }
    memset(block, 0, head);
    block->size = head + bytes;
    block->bytes = (uint8_t *)block + head;
    return block;
}

void tf_tail_block_free(tf_tail_block *block)
{
    free(block);
}

/* -- a group goes -------------------------------------------------------------------------------------------------- */

static bool admit_append(tf_disk_store *store, tf_catalog_channel *channel, const tf_store_op *op)
{
    if (channel->refused_in == store->groups || tf_tail_reserve(&store->tail, channel) != TF_OK ||
        (op->skip != TF_SKIP_NONE &&
         !tf_gaps_reserve(&channel->state.gaps, store->config.mem, tf_tail_of(channel)->reserved)) ||
        !tf_catalog_reserve_timeline(&store->catalog, channel, op->timeline.len)) {
        channel->refused_in = store->groups;
        return false;
    }
    return true;
}

static bool admit_cursor(const tf_catalog *catalog, const tf_catalog_channel *channel, const tf_store_cursor *cursor)
{
    return channel->cursor_count < catalog->cursors_max || cursor->next == 0 ||
           tf_catalog_cursor_of(channel, &cursor->owner, cursor->name) != NULL;
}

/* What the catalog has to say about an op before it is written. */
static tf_refusal admit(tf_disk_store *store, tf_store_op *op, uint64_t *created)
{
    if (op->kind == TF_STORE_CREATE) {
        bool is_full = tf_catalog_count(&store->catalog) + *created >= store->config.channels_max;
        if (is_full && !tf_name_is_internal(op->name)) {
            return TF_REFUSAL_STORE_FULL;
        }
        op->channel = store->next_number + (*created)++;
        return TF_REFUSAL_NONE;
    }
    if (op->kind == TF_STORE_POSITION) {
        return TF_REFUSAL_NONE;
    }
    bool is_cursor = op->kind == TF_STORE_CURSOR;
    tf_catalog_channel *channel = tf_catalog_by_number(&store->catalog, is_cursor ? op->cursor.channel : op->channel);
    if (channel == NULL) {
        return TF_REFUSAL_INTERNAL;
    }
    bool fits = op->kind == TF_STORE_APPEND ? admit_append(store, channel, op)
                                            : !is_cursor || admit_cursor(&store->catalog, channel, &op->cursor);
    return fits ? TF_REFUSAL_NONE : TF_REFUSAL_STORE_FULL;
}

void tf_disk_submit(void *ctx, tf_store_group *group)
{
    tf_disk_store *store = ctx;
    uint64_t created = 0;
    TF_ASSERT(store->group == NULL);
    store->group = group;
    store->groups++;
    store->made_end = &store->made;
    for (size_t i = 0; i < group->count; i++) {
        group->ops[i].outcome = admit(store, &group->ops[i], &created);
    }
    tf_disk_write(store);
}

/* -- a group comes back -------------------------------------------------------------------------------------------- */

void tf_disk_hurry(tf_disk_store *store)
{
    (void)pthread_mutex_lock(&store->mutex);
    store->is_urgent = true;
    (void)pthread_cond_signal(&store->to_applier);
    (void)pthread_mutex_unlock(&store->mutex);
}

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static size_t larger(size_t a, size_t b)
{
    return a > b ? a : b;
}

/* Counts the channels that got records since the last batch. Earlier batches count too, each half as much. */
static size_t count_channels(tf_disk_store *store, const tf_tail_block *block)
{
    tf_disk_width *width = &store->width;
    const uint64_t since = atomic_load(&store->applied_lsn) + 1;
    if (width->since_lsn != since) {
        *width = (tf_disk_width){since, 0, larger(width->channels, width->before / 2)};
    }
    for (const tf_tail_entry *entry = block->entries; entry < block->entries + block->count; entry++) {
        if (entry->channel != NULL && tf_tail_of(entry->channel)->counted_lsn != since) {
            tf_tail_of(entry->channel)->counted_lsn = since;
            width->channels++;
        }
    }
    return larger(width->channels, width->before);
}

/* A batch rewrites several rows for each of its channels, so one with many channels waits for more records. It leaves
 * most of the log and of the disk to what comes meanwhile. 0: the usual size will do. */
static size_t wide_bytes(const tf_disk_store *store, size_t channels)
{
    const uint64_t segments = store->config.segments_max != 0 ? store->config.segments_max : TF_LOG_SEGMENTS;
    const uint64_t room = smaller(segments * store->config.segment_size / 8, atomic_load(&store->disk_free) / 32);
    const uint64_t bytes = smaller((uint64_t)channels * BYTES_PER_CHANNEL, smaller(room, WIDE_BYTES_MAX));
    return bytes > store->apply_unit / 4 ? (size_t)bytes : 0;
}

static void queue_apply(tf_disk_store *store, tf_tail_block *block)
{
    const size_t wide = wide_bytes(store, count_channels(store, block));
    (void)pthread_mutex_lock(&store->mutex);
    const bool was_low = store->to_apply_bytes < tf_disk_batch_bytes(store);
    const bool was_small = store->to_apply_bytes < tf_disk_small_batch_bytes(store);
    store->wide_bytes = wide;
    block->next_to_apply = NULL;
    if (store->to_apply == NULL) {
        store->to_apply = block;
        store->to_apply_since_ms = tf_disk_now_ms();
    } else {
        store->to_apply_last->next_to_apply = block;
    }
    store->to_apply_last = block;
    bool was_empty = store->to_apply_bytes == 0;
    store->to_apply_bytes += block->len;
    store->to_apply_count += block->count;
    bool wakes = was_empty || (was_low && store->to_apply_bytes >= tf_disk_batch_bytes(store));
    wakes = wakes || (was_small && store->to_apply_bytes >= tf_disk_small_batch_bytes(store));
    (void)pthread_mutex_unlock(&store->mutex);
    if (wakes) {
        (void)pthread_cond_signal(&store->to_applier);
    }
}

static bool may_evict(const tf_disk_store *store, uint64_t applied)
{
    return store->tail.oldest != NULL && store->tail.oldest->last_lsn <= applied &&
           (store->tail.bytes > store->config.tail_bytes || store->tail.blocks > TF_DISK_TAIL_BLOCKS);
}

/* Blocks that the index has leave the memory, but for the newest tail_bytes. Many take several turns. */
static void evict(tf_disk_store *store)
{
    const uint64_t applied = atomic_load(&store->applied_lsn);
    const uint64_t last = store->tail.oldest == NULL ? 0 : store->tail.oldest->last_lsn + EVICTED_MAX;
    while (may_evict(store, smaller(applied, last))) {
        tf_tail_block_free(tf_tail_evict(&store->tail));
    }
    store->is_evicting = may_evict(store, applied);
    if (store->is_evicting) {
        tf_disk_notify(store);
    }
}

static void learn_keys(tf_disk_store *store, const tf_tail_block *block)
{
    for (const tf_tail_entry *entry = block->entries; entry < block->entries + block->count; entry++) {
        tf_map *answers = &store->lookups.by_hash;
        tf_stored m;
        if (!entry->has_key || entry->channel->state.keys_since_ms == TF_STORE_NO_KEYS ||
            (entry->is_followed && answers->count == 0)) {
            continue;
        }
        uint64_t channel = entry->channel->state.number;
        tf_tail_read(entry, &m);
        if (!entry->is_followed) { /* the highest key of a group covers the others */
            tf_disk_filter_add(store, &(tf_db_key){channel, m.origin, m.client_id});
        }
        if (answers->count > 0) { /* an earlier answer no longer holds */
            (void)tf_map_remove(answers, tf_catalog_key_hash(&store->catalog, channel, &m.origin, m.client_id));
        }
    }
}

tf_err tf_disk_take_block(tf_disk_store *store, tf_tail_block *block)
{
    tf_err err = tf_tail_apply(&store->tail, block);
    learn_keys(store, block);
    queue_apply(store, block);
    return err;
}

/* What an op of the group did beside what its record says. */
static void finish_op(tf_disk_store *store, const tf_store_op *op)
{
    if (op->kind == TF_STORE_CREATE && op->outcome == TF_REFUSAL_NONE) {
        store->next_number = op->channel + 1; /* one that was refused takes no number: they end (TF_STORE_NUMBER_END) */
    }
    tf_catalog_channel *channel = tf_catalog_by_number(&store->catalog, op->channel);
    if (op->kind == TF_STORE_APPEND && channel != NULL) {
        tf_tail_unreserve(&store->tail, channel);
    } else if (tf_store_op_deletes(op->kind) && op->outcome == TF_REFUSAL_NONE) {
        store->filter.is_stale = store->filter.is_stale || op->kind != TF_STORE_TRIM;
        (void)pthread_mutex_lock(&store->mutex);
        store->floors++;
        (void)pthread_cond_signal(&store->to_applier);
        (void)pthread_mutex_unlock(&store->mutex);
    }
}

static void complete(tf_disk_store *store)
{
    while (store->made != NULL) {
        tf_tail_block *block = store->made;
        store->made = block->next;
        tf_err err = tf_disk_take_block(store, block);
        (void)err; /* what was not reserved: a channel or cursor that the memory has no room for; it is stored all the same */
    }
    for (size_t i = 0; i < store->group->count; i++) {
        finish_op(store, &store->group->ops[i]);
    }
    if (store->catalog.trimmed_bytes >= URGENT_TRIM_BYTES + 2 * store->wide_bytes) {
        store->catalog.trimmed_bytes = 0;
        tf_disk_hurry(store);
    }
    store->group = NULL;
    atomic_store(&store->group_done, false);
}

bool tf_disk_poll(void *ctx, tf_store_event_type *out)
{
    tf_disk_store *store = ctx;
    tf_disk_check_write(store);
    if (atomic_load(&store->group_done)) {
        complete(store);
        tf_disk_filter_tick(store);
        evict(store);
        *out = TF_STORE_GROUP_DONE;
        return true;
    }
    const bool has_fetched = atomic_load(&store->reads_done) && tf_disk_take_fetches(store);
    if (has_fetched || tf_disk_holes_poll(store)) {
        *out = TF_STORE_READ_READY;
        return true;
    }
    if (store->is_evicting) {
        evict(store);
    }
    return false;
}
