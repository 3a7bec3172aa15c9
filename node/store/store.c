#include "node/store/store.h"

#include <xxhash.h>

#include "node/base/name.h"
#include "node/base/pattern.h"
#include "node/store/clock_note.h"

bool tf_store_next_candidate(const tf_store *store, tf_slice pattern, uint64_t *position, tf_store_channel *out)
{
    const tf_slice stem = tf_slice_of(pattern.data, tf_pattern_stem_len(pattern));
    if (stem.len < pattern.len) {
        return stem.len > 0 && store->table->channel_next_under != NULL
                   ? store->table->channel_next_under(store->ctx, stem, position, out)
                   : store->table->channel_next(store->ctx, position, out);
    }
    const tf_err err = store->table->channel_find(store->ctx, pattern, out);
    if (err != TF_OK) {
        return err != TF_ERR_CLOSED && store->table->channel_next(store->ctx, position, out);
    }
    if (out->number <= *position) {
        return false;
    }
    *position = out->number;
    return true;
}

static bool is_cursor_before(const tf_store *store, uint64_t channel, size_t index, const tf_node_id *owner)
{
    tf_store_cursor cursor;
    return store->table->cursor_next(store->ctx, channel, &index, &cursor) &&
           (owner == NULL || memcmp(cursor.owner.bytes, owner->bytes, TF_NODE_ID_LEN) < 0);
}

size_t tf_store_seek_cursors(const tf_store *store, uint64_t channel, const tf_node_id *owner)
{
    size_t low = 0;
    size_t high = 0;
    while (is_cursor_before(store, channel, high, owner)) {
        low = high + 1;
        high = 2 * low;
    }
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (is_cursor_before(store, channel, middle, owner)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

bool tf_store_next_cursor_of(const tf_store *store, uint64_t channel, const tf_node_id *owner, size_t *position,
                             tf_store_cursor *out)
{
    return store->table->cursor_next(store->ctx, channel, position, out) && tf_node_id_eq(&out->owner, owner);
}

uint64_t tf_store_last_number(const tf_store *store)
{
    tf_store_channel channel;
    uint64_t position = 0;
    bool has_more = true;
    while (has_more) { /* no name starts with this stem */
        has_more = tf_store_next_candidate(store, tf_slice_str(" /*"), &position, &channel);
    }
    return position;
}

tf_store_totals tf_store_get_totals(const tf_store *store)
{
    return store->table->get_totals != NULL ? store->table->get_totals(store->ctx) : (tf_store_totals){0};
}

tf_store_space tf_store_get_space(const tf_store *store)
{
    if (store->table->get_space != NULL) {
        return store->table->get_space(store->ctx);
    }
    tf_store_stats stats;
    store->table->get_stats(store->ctx, &stats);
    return (tf_store_space){stats.bytes_max, stats.bytes < stats.bytes_max ? stats.bytes_max - stats.bytes : 0};
}

size_t tf_store_cursor_limit(const tf_store *store)
{
    return store->table->cursor_limit != NULL ? store->table->cursor_limit(store->ctx) : TF_CURSORS_PER_CHANNEL;
}

uint64_t tf_store_digest(tf_slice body)
{
    return XXH3_64bits(body.data, body.len);
}

size_t tf_stored_id(uint64_t epoch, uint64_t seq, uint8_t out[TF_ACTIVITY_ID_MAX])
{
    tf_hex16(epoch, out);
    out[16] = '-';
    return 17u + tf_decimal(seq, out + 17);
}

int64_t tf_stored_clock(const tf_stored *message)
{
    const int64_t reading_ms = (int64_t)(tf_clock_note_of(message->instance) & TF_CLOCK_NOTE_READING);
    return reading_ms != 0 && reading_ms < message->timestamp_ms ? reading_ms : message->timestamp_ms;
}

uint64_t tf_stored_bytes(const tf_stored *message)
{
    return (uint64_t)message->client_id.len + message->meta.len + message->body.len;
}

void tf_store_cursor_restart(tf_store_cursor *cursor, const tf_store_op *create)
{
    cursor->channel = create->channel;
    cursor->epoch = ~create->epoch;
    cursor->next = 1;
}

bool tf_store_is_gone(const tf_gaps *gaps, uint64_t first, uint64_t seq, tf_stored *out)
{
    const tf_store_gap *gap = seq < first ? NULL : tf_gaps_find(gaps, seq);
    out->seq = gap != NULL ? gap->last + 1 : first;
    return seq < first || gap != NULL;
}

bool tf_store_is_mirror(const tf_store_channel *channel)
{
    return channel->keys_since_ms == TF_STORE_NO_KEYS && !channel->closed;
}

bool tf_store_op_creates_table(const tf_store_op *op)
{
    return op->kind == TF_STORE_CREATE && tf_table_name_is_valid(op->name);
}

bool tf_store_op_deletes(tf_store_op_kind kind)
{
    return kind == TF_STORE_TRIM || kind == TF_STORE_FORGET || kind == TF_STORE_DELETE;
}

void *tf_store_grow(const tf_mem *mem, void *array, size_t *capacity, size_t wanted, size_t item_size)
{
    void *larger = tf_alloc(mem, wanted * item_size);
    if (larger == NULL) {
        return array;
    }
    if (*capacity > 0) {
        memcpy(larger, array, *capacity * item_size);
    }
    tf_free(mem, array, *capacity * item_size);
    *capacity = wanted;
    return larger;
}
