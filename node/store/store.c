#include "node/store/store.h"

#include <xxhash.h>

#include "node/base/name.h"
#include "node/store/clock_note.h"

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
