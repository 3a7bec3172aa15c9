#include "node/bridge/merge_record.h"

#include <xxhash.h>

#include "node/hub/hidden_cursor.h"
#include "node/hub/hub_retention.h"
#include "node/hub/pattern_cursor.h"

#define NOTE_SEED 0x6d65726765u /* any number that sets these keys apart from those of other notes */

tf_place tf_place_of(tf_slice client_id)
{
    const tf_bridge_source source = tf_bridge_id_read(client_id);
    return source.seq < TF_BRIDGE_SEQ_END ? (tf_place){source.seq, source.time_ms} : (tf_place){0};
}

static bool find_target(const tf_merge_record *record, tf_store_channel *out)
{
    return tf_hub_find_stored(record->node->hub, record->cursor.channel, out) == TF_OK;
}

static uint64_t note_key(const tf_merge_record *record)
{
    return XXH3_64bits_withSeed(record->target, strlen(record->target), NOTE_SEED);
}

bool tf_merge_record_exists(const tf_node_view *node, uint64_t channel)
{
    tf_store_cursor cursor;
    return tf_hidden_cursor_find(node->store, channel, TF_MERGE_TAIL_NAME, &cursor);
}

void tf_merge_record_init(tf_merge_record *record, const tf_node_view *node, tf_slice target, tf_merge *merge)
{
    tf_store_channel channel;
    tf_store_cursor cursor;
    tf_merge_tail tail;
    *record = (tf_merge_record){.node = node};
    memcpy(record->target, target.data, target.len);
    record->cursor.channel = tf_slice_str(record->target);
    if (find_target(record, &channel) &&
        tf_hidden_cursor_find(node->store, channel.number, TF_MERGE_TAIL_NAME, &cursor)) {
        tail = tf_merge_tail_decode(&cursor);
    } else if (tf_hub_note_find(node->hub, note_key(record), &cursor)) {
        tail = tf_deleted_tail_decode(&cursor);
    } else {
        return;
    }
    tf_merge_set_tail(merge, (tf_place){tail.seq, tail.time_ms});
}

void tf_merge_record_note_deletion(const tf_merge_record *record, tf_place tail)
{
    if (tail.seq != 0) {
        const tf_merge_tail deleted = {.seq = tail.seq, .time_ms = tail.time_ms};
        tf_hub_note_replace(record->node->hub, note_key(record), tf_deleted_tail_encode(deleted));
    }
}

bool tf_merge_record_load(tf_merge_record *record, const tf_lanes *lanes, tf_merge *merge)
{
    tf_store_channel channel;
    if (merge->sender != NULL || !find_target(record, &channel)) {
        return true;
    }
    if (channel.number != record->cursor.value.channel) {
        record->cursor.value.channel = channel.number;
        record->head = record->search_head = 0;
    }
    while (record->head < channel.head) {
        if (record->search_head == 0) {
            record->search_head = channel.head;
            record->search = (tf_pull_search){.known_to = record->head};
        }
        if (!tf_pull_search_run(&record->search, lanes, record->target)) {
            return false;
        }
        record->head = record->search_head;
        record->search_head = 0;
        const tf_bridge_source newest = record->search.newest;
        if (newest.seq != 0) {
            tf_merge_set_tail(merge, (tf_place){newest.seq, newest.time_ms});
            tf_merge_record_move(record, lanes, merge->tail, record->head);
        }
    }
    return true;
}

void tf_merge_record_move(tf_merge_record *record, const tf_lanes *lanes, tf_place place, uint64_t seq)
{
    const tf_merge_tail tail = {.seq = place.seq, .time_ms = place.time_ms};
    record->head = seq;
    record->cursor.value = tf_merge_tail_encode(record->cursor.value.channel, tail);
    tf_lazy_cursor_moved(record->node->hub, &record->cursor, lanes->is_draining);
}

/* A shared store tells a repeat only when it commits. */
tf_merge_key tf_merge_record_find(const tf_merge_record *record, tf_slice client_id)
{
    const tf_store *store = record->node->store;
    tf_store_channel channel;
    tf_store_key key;
    if (store->table->sharing != NULL || !find_target(record, &channel)) {
        return TF_MERGE_KEY_ABSENT;
    }
    const tf_err err = store->table->find(store->ctx, channel.number, &record->node->id, client_id, &key);
    if (err == TF_ERR_AGAIN) {
        return TF_MERGE_KEY_UNASKED;
    }
    return err == TF_OK ? TF_MERGE_KEY_FOUND : TF_MERGE_KEY_ABSENT;
}

void tf_merge_record_flush(tf_merge_record *record)
{
    tf_lazy_cursor_flush(record->node->hub, &record->cursor);
}
