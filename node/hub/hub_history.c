/* Checks that a subscriber's position belongs to the stored history (S10). A store that was put back from a snapshot
 * keeps its epochs, so only the messages themselves can tell. */
#include "node/hub/hub_history.h"

#include "node/hub/hub_internal.h"

static tf_store_presence read_at(const tf_port_call *call, uint64_t seq, tf_stored *out)
{
    return call->hub->store.table->read(call->hub->store.ctx, call->channel->number, seq, out);
}

tf_history tf_hub_check_seen(const tf_port_call *call, const tf_args_subscribe *args)
{
    const tf_channel *channel = call->channel;
    const tf_seen *seen = &args->seen;
    tf_seen saved;
    tf_stored stored;
    if (seen->seq == 0 || !args->has_epoch || args->epoch != channel->epoch) {
        return TF_HISTORY_SAME;
    }
    if (seen->seq > channel->head) {
        return TF_HISTORY_CHANGED;
    }
    tf_store_presence presence = read_at(call, seen->seq, &stored);
    tf_seen here = {.timestamp_ms = seen->seq == channel->head ? (uint64_t)channel->timestamp_ms : 0};
    here.timestamp_ms = channel->is_mirror ? 0 : here.timestamp_ms; /* its head may be a gap */
    if (presence == TF_STORE_LATER) {
        return TF_HISTORY_LATER;
    }
    if (presence == TF_STORE_HERE) {
        here = tf_seen_of(stored.seq, (uint64_t)stored.timestamp_ms, stored.client_id);
    } else if (presence == TF_STORE_DAMAGED) {
        return TF_HISTORY_SAME;
    } else if (channel->is_mirror && seen->seq == channel->head && tf_hub_copy_seen(call->hub, call->channel, &saved) &&
               saved.id_hash != 0) {
        here = saved;
    }
    bool differs = (seen->timestamp_ms != 0 && here.timestamp_ms != 0 && seen->timestamp_ms != here.timestamp_ms) ||
                   (seen->id_hash != 0 && here.id_hash != 0 && seen->id_hash != here.id_hash);
    return differs ? TF_HISTORY_CHANGED : TF_HISTORY_SAME;
}

/* The position holds if the message before it was already there when the cursor was set. */
uint64_t tf_hub_carried_position(const tf_hub *hub, const tf_store_channel *channel, const tf_store_cursor *cursor)
{
    tf_stored stored;
    if (cursor->next < 2 || cursor->next - 1 > channel->head) {
        return 1;
    }
    tf_store_presence presence = hub->store.table->read(hub->store.ctx, channel->number, cursor->next - 1, &stored);
    if (presence != TF_STORE_HERE) {
        return presence == TF_STORE_LATER ? TF_STORE_SEQ_LATER : 1;
    }
    bool is_older = stored.epoch != channel->epoch && stored.timestamp_ms <= cursor->moved_ms;
    return stored.epoch == cursor->epoch || is_older ? cursor->next : 1;
}

uint64_t tf_hub_carry_cursor(const tf_port_call *call, tf_slice name)
{
    const tf_store *store = &call->hub->store;
    const tf_channel *channel = call->channel;
    const tf_store_channel stored = {.number = channel->number, .epoch = channel->epoch, .head = channel->head};
    tf_store_cursor cursor;
    if (name.len == 0 ||
        store->table->cursor_find(store->ctx, channel->number, &call->port->config.id, name, &cursor) != TF_OK ||
        cursor.epoch == channel->epoch) {
        return 1;
    }
    return tf_hub_carried_position(call->hub, &stored, &cursor);
}

/* Trimmed and damaged messages count as old ones. */
uint64_t tf_hub_find_fork(const tf_hub *hub, const tf_channel *channel, tf_history_search *search)
{
    if (search->low == 0) {
        search->low = channel->first;
        search->high = channel->head + 1;
    }
    while (search->low < search->high) {
        uint64_t seq = search->low + (search->high - search->low) / 2;
        tf_stored stored;
        tf_store_presence presence = hub->store.table->read(hub->store.ctx, channel->number, seq, &stored);
        if (presence == TF_STORE_LATER) {
            return TF_STORE_SEQ_LATER;
        }
        if (presence != TF_STORE_HERE || stored.epoch == search->epoch ||
            (stored.epoch != channel->epoch && stored.timestamp_ms <= search->since_ms)) {
            search->low = seq + 1;
        } else {
            search->high = seq;
        }
    }
    return search->high;
}
