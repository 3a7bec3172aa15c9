#include "node/hub/hidden_cursor.h"

#include "node/hub/readers.h"
#include "node/rpc/push.h"

static_assert(TF_PUSH_GENERATION_MAX == UINT32_MAX, "a generation is the lower half of an epoch");

/* -- hidden cursors ------------------------------------------------------------------------------------------------ */

const tf_node_id tf_hidden_owner = {{0}};

bool tf_hidden_cursor_find(const tf_store *store, uint64_t channel, tf_slice name, tf_store_cursor *out)
{
    return store->table->cursor_find(store->ctx, channel, &tf_hidden_owner, name, out) == TF_OK;
}

tf_store_cursor tf_push_generation_encode(uint64_t channel, tf_slice name, tf_push_generation generation)
{
    return (tf_store_cursor){.channel = channel,
                             .name = name,
                             .epoch = (uint64_t)generation.peer_tag << 32 | generation.number,
                             .next = generation.start};
}

tf_push_generation tf_push_generation_decode(const tf_store_cursor *cursor)
{
    return (tf_push_generation){
        .peer_tag = (uint32_t)(cursor->epoch >> 32), .number = (uint32_t)cursor->epoch, .start = cursor->next};
}

tf_store_cursor tf_mirror_head_encode(tf_seen head)
{
    return (tf_store_cursor){.name = TF_MIRROR_HEAD_NAME,
                             .epoch = head.id_hash,
                             .next = head.seq + 1,
                             .moved_ms = (int64_t)head.timestamp_ms};
}

tf_seen tf_mirror_head_decode(const tf_store_cursor *cursor)
{
    return (tf_seen){.seq = cursor->next - 1, .timestamp_ms = (uint64_t)cursor->moved_ms, .id_hash = cursor->epoch};
}

tf_store_cursor tf_merge_tail_encode(uint64_t channel, tf_merge_tail tail)
{
    return (tf_store_cursor){.channel = channel, .name = TF_MERGE_TAIL_NAME, .epoch = tail.time_ms, .next = tail.seq};
}

tf_merge_tail tf_merge_tail_decode(const tf_store_cursor *cursor)
{
    return (tf_merge_tail){.seq = cursor->next, .time_ms = cursor->epoch};
}

tf_store_cursor tf_time_note_encode(tf_time_note note, uint8_t name[TF_CURSOR_NAME_MAX])
{
    return (tf_store_cursor){
        .name = tf_cursor_name_time(note.first, name), .epoch = note.lag_ms, .next = note.below_ms};
}

tf_time_note tf_time_note_decode(const tf_store_cursor *cursor)
{
    const bool was_restarted = cursor->next <= 1; /* by tf_store_cursor_restart */
    return (tf_time_note){.first = was_restarted ? 0 : tf_cursor_time_seq(cursor->name),
                          .below_ms = cursor->next,
                          .lag_ms = cursor->epoch};
}

tf_store_cursor tf_key_horizon_encode(tf_key_horizon horizon)
{
    return (tf_store_cursor){.name = TF_KEY_HORIZON_NAME,
                             .epoch = horizon.epoch,
                             .next = horizon.head + 1,
                             .moved_ms = horizon.timestamp_ms};
}

tf_key_horizon tf_key_horizon_decode(const tf_store_cursor *cursor)
{
    return (tf_key_horizon){.epoch = cursor->epoch, .head = cursor->next - 1, .timestamp_ms = cursor->moved_ms};
}

tf_store_cursor tf_reader_mark_encode(tf_reader_mark mark, uint8_t name[TF_CURSOR_NAME_MAX])
{
    return (tf_store_cursor){.name = tf_cursor_name_mark(mark.reader_hash, name), .next = mark.is_set ? 1 : 0};
}

tf_store_cursor tf_active_subscriber_encode(tf_active_subscriber active, uint8_t name[TF_CURSOR_NAME_MAX])
{
    return (tf_store_cursor){.name = tf_cursor_name_active(active.reader_hash, name),
                             .epoch = active.process,
                             .next = active.turn,
                             .moved_ms = (int64_t)active.replaced};
}

tf_active_subscriber tf_active_subscriber_decode(uint64_t reader_hash, const tf_store_cursor *cursor)
{
    return (tf_active_subscriber){.reader_hash = reader_hash,
                                  .process = cursor->epoch,
                                  .replaced = (uint64_t)cursor->moved_ms,
                                  .turn = cursor->next};
}

/* -- notes --------------------------------------------------------------------------------------------------------- */

tf_store_cursor tf_first_contact_encode(int64_t time_ms)
{
    return (tf_store_cursor){.next = 1, .moved_ms = time_ms};
}

int64_t tf_first_contact_decode(const tf_store_cursor *note)
{
    return note->moved_ms;
}

tf_store_cursor tf_membership_encode(void)
{
    return (tf_store_cursor){.next = 1};
}

tf_store_cursor tf_pull_beginning_encode(tf_pull_beginning beginning)
{
    return (tf_store_cursor){.epoch = beginning.epoch, .next = beginning.seq, .moved_ms = beginning.head_time_ms};
}

tf_pull_beginning tf_pull_beginning_decode(const tf_store_cursor *note)
{
    return (tf_pull_beginning){.epoch = note->epoch, .seq = note->next, .head_time_ms = note->moved_ms};
}

tf_store_cursor tf_unsent_total_encode(tf_unsent_total total)
{
    return (tf_store_cursor){.epoch = total.store_tag, .next = total.messages + 1, .moved_ms = total.changed_ms};
}

tf_unsent_total tf_unsent_total_decode(const tf_store_cursor *note)
{
    return (tf_unsent_total){.store_tag = note->epoch, .messages = note->next - 1, .changed_ms = note->moved_ms};
}

tf_store_cursor tf_noted_position_encode(tf_noted_position position)
{
    return (tf_store_cursor){.epoch = position.epoch, .moved_ms = (int64_t)position.seq};
}

tf_noted_position tf_noted_position_decode(const tf_store_cursor *note)
{
    return (tf_noted_position){.epoch = note->epoch, .seq = (uint64_t)note->moved_ms};
}

tf_store_cursor tf_deleted_tail_encode(tf_merge_tail tail)
{
    return (tf_store_cursor){.epoch = tail.time_ms, .moved_ms = (int64_t)tail.seq};
}

tf_merge_tail tf_deleted_tail_decode(const tf_store_cursor *note)
{
    return (tf_merge_tail){.seq = (uint64_t)note->moved_ms, .time_ms = note->epoch};
}

tf_store_cursor tf_last_drop_encode(int64_t time_ms)
{
    return (tf_store_cursor){.moved_ms = time_ms};
}

int64_t tf_last_drop_decode(const tf_store_cursor *note)
{
    return note->moved_ms;
}
