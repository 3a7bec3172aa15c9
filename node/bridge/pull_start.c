#include "node/bridge/pull_start.h"

#include <xxhash.h>

#include "node/hub/pattern_cursor.h"
#include "node/runtime/local_hub.h"

typedef enum note_kind { FIRST_CONTACT, FIRST_POSITION } note_kind; /* part of the stored keys */

static uint64_t key_of(const tf_lanes *lanes, note_kind kind, const char *source, const char *target)
{
    uint64_t key = XXH3_64bits_withSeed(&lanes->config->peer, sizeof(tf_node_id), kind);
    key = XXH3_64bits_withSeed(source, strlen(source), key);
    return XXH3_64bits_withSeed(target, strlen(target), key);
}

int64_t tf_first_contact_find(const tf_lanes *lanes, const tf_bridge_rule *rule)
{
    tf_store_cursor note;
    const uint64_t key = key_of(lanes, FIRST_CONTACT, rule->source, rule->target);
    return tf_hub_note_find(lanes->view.hub, key, &note) ? note.moved_ms : 0;
}

void tf_first_contact_record(const tf_lanes *lanes, const tf_bridge_rule *rule, int64_t time_ms)
{
    tf_hub_note_add(tf_local_hub_enter(lanes->node), key_of(lanes, FIRST_CONTACT, rule->source, rule->target),
                    (tf_store_cursor){.next = 1, .moved_ms = time_ms});
}

void tf_pull_start_init(tf_pull_start *start, const tf_lanes *lanes, const char *source, const char *target)
{
    const tf_store *store = lanes->view.store;
    tf_store_channel local;
    const bool is_empty =
        store->table->channel_find(store->ctx, tf_slice_str(target), &local) != TF_OK || local.head == 0;
    *start = (tf_pull_start){.key = key_of(lanes, FIRST_POSITION, source, target),
                             .is_wanted = is_empty || lanes->config->starts_new};
}

/* Within one epoch, the position goes back because an operator has removed the cursor, and wants the messages again. */
void tf_pull_start_subscribed(tf_pull_start *start, const tf_lanes *lanes, const tf_node_event *subscribed)
{
    tf_store_cursor note = {.epoch = subscribed->epoch, .next = subscribed->seq, .moved_ms = subscribed->timestamp_ms};
    if (start->is_wanted && note.next > 1 && note.next < TF_STORE_SEQ_END) {
        tf_hub_note_add(tf_local_hub_enter(lanes->node), start->key, note);
    }
    *start = (tf_pull_start){.key = start->key, .epoch = subscribed->epoch};
    if (tf_hub_note_find(lanes->view.hub, start->key, &note) && note.epoch != start->epoch) {
        start->seq = note.next;
        start->time_ms = note.moved_ms;
    }
}

/* A restored source uses its seqs again. The id shows such a message even if the clock is wrong. */
bool tf_pull_start_excludes(const tf_pull_start *start, const tf_node_event *message)
{
    uint8_t id[TF_ACTIVITY_ID_MAX];
    return message->seq < start->seq && message->timestamp_ms <= start->time_ms &&
           !tf_slice_eq(message->id, tf_slice_of(id, tf_stored_id(start->epoch, message->seq, id)));
}
