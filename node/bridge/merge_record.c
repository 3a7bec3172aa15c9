#include "node/bridge/merge_record.h"

#include "node/hub/hub_retention.h"

#define CURSOR_NAME "merged" /* see node/hub/readers.h */

tf_place tf_place_of(tf_slice client_id)
{
    const tf_bridge_source source = tf_bridge_id_read(client_id);
    return source.seq < TF_BRIDGE_SEQ_END ? (tf_place){source.seq, source.time_ms} : (tf_place){0};
}

void tf_merge_record_init(tf_merge_record *record, const char *target)
{
    *record = (tf_merge_record){.cursor.value.name = tf_slice_str(CURSOR_NAME)};
    memcpy(record->target, target, strlen(target) + 1);
    record->cursor.channel = tf_slice_str(record->target);
}

static bool find_target(const tf_merge_record *record, const tf_lanes *lanes, tf_store_channel *out)
{
    return tf_hub_find_stored(lanes->view.hub, record->cursor.channel, out) == TF_OK;
}

/* A target that was deleted has no cursor. The merge then keeps its tail, so that the messages do not come back. */
static void load_cursor(tf_merge_record *record, const tf_store *store, uint64_t channel, tf_merge *merge)
{
    tf_store_cursor *value = &record->cursor.value;
    tf_store_cursor stored;
    value->channel = channel;
    record->head = record->search_head = 0;
    if (store->table->cursor_find(store->ctx, channel, &value->owner, value->name, &stored) == TF_OK) {
        tf_merge_set_tail(merge, (tf_place){stored.next, stored.epoch});
    }
}

bool tf_merge_record_load(tf_merge_record *record, const tf_lanes *lanes, tf_merge *merge)
{
    tf_store_channel channel;
    if (merge->sender != NULL || !find_target(record, lanes, &channel)) {
        return true;
    }
    if (channel.number != record->cursor.value.channel) {
        load_cursor(record, lanes->view.store, channel.number, merge);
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
    record->head = seq;
    record->cursor.value.next = place.seq;
    record->cursor.value.epoch = place.time_ms;
    tf_lazy_cursor_moved(lanes->view.hub, &record->cursor, lanes->is_draining);
}

/* A shared store tells a repeat only when it commits. */
tf_merge_key tf_merge_record_find(const tf_merge_record *record, const tf_lanes *lanes, tf_slice client_id)
{
    const tf_store *store = lanes->view.store;
    tf_store_channel channel;
    tf_store_key key;
    if (store->table->sharing != NULL || !find_target(record, lanes, &channel)) {
        return TF_MERGE_KEY_ABSENT;
    }
    const tf_err err = store->table->find(store->ctx, channel.number, &lanes->view.id, client_id, &key);
    if (err == TF_ERR_AGAIN) {
        return TF_MERGE_KEY_UNASKED;
    }
    return err == TF_OK ? TF_MERGE_KEY_FOUND : TF_MERGE_KEY_ABSENT;
}

void tf_merge_record_flush(tf_merge_record *record, const tf_lanes *lanes)
{
    tf_lazy_cursor_flush(lanes->view.hub, &record->cursor);
}
