#include "node/bridge/push_record.h"

#include <xxhash.h>

#include "node/hub/hidden_cursor.h"
#include "node/hub/hub_defer.h"
#include "node/hub/hub_mirror.h"
#include "node/runtime/enrollment.h"
#include "node/runtime/local_hub.h"
#include "node/sys/edge_mem.h"

/* A cursor that no other commit has taken along gets its own: soon while that adds few syncs, and otherwise late. */
#define SAVE_SOON (2 * TF_SECOND)
#define SAVE_LOW (3 * TF_HUB_DEFER_MAX) /* in place of SAVE_SOON: the next deferred commit comes first */
#define SAVE_LATE (3600 * TF_SECOND)
#define MESSAGES_PER_SAVE 32u

static void save_if_needed(tf_push_record *record, tf_lazy_cursor *cursor)
{
    if (!tf_lazy_cursor_is_stored(record->lanes->view.hub, cursor)) {
        record->lanes->cursor_saves += tf_list_has(&cursor->in_hub);
        tf_lazy_cursor_moved(tf_local_hub_enter(record->lanes->node), cursor, true);
        tf_timer_set(&record->save, tf_edge_now() + SAVE_LATE); /* the store may refuse it */
    }
}

static void on_save(void *ctx)
{
    tf_push_record *record = ctx;
    save_if_needed(record, &record->cursor);
    save_if_needed(record, &record->generation);
}

void tf_push_record_init(tf_push_record *record, tf_lanes *lanes, const char *source, const char *cursor)
{
    const tf_lazy_cursor hidden = {.channel = tf_slice_str(source), .value.name = tf_slice_str(cursor)};
    *record = (tf_push_record){.lanes = lanes, .cursor = hidden, .generation = hidden};
    record->cursor.value.owner = tf_hub_get_config(lanes->view.hub)->node_id;
    tf_timer_init(&record->save, lanes->node, on_save, record);
}

void tf_push_record_flush(tf_push_record *record)
{
    tf_lazy_cursor_flush(record->lanes->view.hub, &record->cursor);
    tf_lazy_cursor_flush(record->lanes->view.hub, &record->generation);
    tf_timer_stop(&record->save);
}

void tf_push_record_load(tf_push_record *record, const tf_store_channel *source, uint64_t next)
{
    const tf_slice name = record->cursor.value.name;
    tf_store_cursor stored;
    tf_push_generation generation = {0};
    if (tf_hidden_cursor_find(record->lanes->view.store, source->number, name, &stored)) {
        generation = tf_push_generation_decode(&stored);
    }
    record->generation.value = tf_push_generation_encode(source->number, name, generation);
    record->cursor.value.channel = source->number;
    record->cursor.value.epoch = source->epoch;
    record->cursor.value.next = next;
}

bool tf_push_record_is_of(const tf_push_record *record, const tf_store_channel *source)
{
    return record->cursor.value.channel == source->number && record->cursor.value.epoch == source->epoch;
}

static void moved(tf_push_record *record, tf_lazy_cursor *cursor, bool is_urgent)
{
    const tf_lanes *lanes = record->lanes;
    bool is_cheap = lanes->cursor_saves <= lanes->counts[TF_BRIDGE_PUSH].sent / MESSAGES_PER_SAVE;
    const bool is_low = tf_hub_traffic_of(lanes->view.hub, cursor->channel).priority == TF_PRIORITY_LOW;
    const tf_time soon = is_low ? SAVE_LOW : SAVE_SOON;
    tf_lazy_cursor_moved(lanes->view.hub, cursor, is_urgent || lanes->is_draining);
    tf_timer_set(&record->save, tf_edge_now() + (is_cheap || is_urgent ? soon : SAVE_LATE));
}

void tf_push_record_move(tf_push_record *record, uint64_t next, bool is_urgent)
{
    if (record->cursor.value.next != next) {
        record->cursor.value.next = next;
        moved(record, &record->cursor, is_urgent);
    }
}

static uint32_t peer_tag(const tf_node_id *peer)
{
    return (uint32_t)(XXH3_64bits(peer, sizeof(*peer)) >> 32);
}

uint64_t tf_push_record_generation(const tf_push_record *record)
{
    const tf_push_generation generation = tf_push_generation_decode(&record->generation.value);
    const tf_relay_keys peer = tf_node_relay_keys(record->lanes->node, &record->lanes->config->peer);
    for (size_t i = 0; i < peer.count; i++) {
        if (generation.peer_tag == peer_tag(&peer.ids[i])) {
            return generation.number;
        }
    }
    return 0;
}

uint64_t tf_push_record_start(const tf_push_record *record)
{
    return tf_push_generation_decode(&record->generation.value).start;
}

void tf_push_record_set_generation(tf_push_record *record, uint64_t generation, uint64_t start)
{
    tf_store_cursor *value = &record->generation.value;
    const tf_push_generation before = tf_push_generation_decode(value);
    tf_push_generation after = {0};
    if (generation != 0) {
        const bool is_same = generation == tf_push_record_generation(record); /* the peer's key may still be new */
        after = (tf_push_generation){.peer_tag = peer_tag(&record->lanes->config->peer),
                                     .number = (uint32_t)generation,
                                     .start = is_same ? before.start : start};
    }
    if (after.peer_tag != before.peer_tag || after.number != before.number) {
        *value = tf_push_generation_encode(value->channel, value->name, after);
        moved(record, &record->generation, true);
    }
}
