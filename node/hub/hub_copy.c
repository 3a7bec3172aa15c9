/* Stores a home's messages and gaps under the home's numbers (N8).
 *
 * A rollback of the home shows only in the timestamp and id hash of the copy's head. When the head is trimmed or is a
 * gap, they are saved in a hidden cursor. */
#include "node/base/name.h"
#include "node/hub/hidden_cursor.h"
#include "node/hub/hub_internal.h"

#define TIMESTAMP_END ((uint64_t)1 << 52) /* the range of a timeline */

static tf_pending *new_copy(tf_hub *hub, tf_channel *channel, uint64_t last, size_t bytes, size_t cost)
{
    tf_pending *pending = tf_hub_pending_new(hub, NULL, TF_STORE_APPEND, channel, bytes);
    if (pending != NULL) {
        pending->copy_from = channel->copied + 1;
        pending->copy_cost = cost;
        pending->seq = channel->copied = last;
        channel->copy_bytes += cost;
    }
    return pending;
}

/* An id keeps the epoch under which its message was first stored. It has the form of a generated client id. */
static bool is_valid(const tf_activity *activity, uint64_t *id_epoch)
{
    uint64_t seq = 0;
    return tf_client_id_split(activity->id, id_epoch, &seq) && seq == activity->seq &&
           tf_client_id_is_valid(activity->client_id) && activity->body.len <= TF_BODY_MAX &&
           activity->meta.len <= TF_META_MAX && activity->timestamp_ms < TIMESTAMP_END &&
           activity->expires_ms <= INT64_MAX;
}

static tf_err queue_message(tf_hub *hub, tf_channel *channel, const tf_activity *activity, uint64_t id_epoch,
                            size_t cost)
{
    size_t bytes = activity->client_id.len + activity->body.len + activity->meta.len;
    tf_pending *pending = new_copy(hub, channel, activity->seq, bytes, cost);
    if (pending == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_hub_pending_fill(pending, &(tf_args_send){.client_id = activity->client_id,
                                                 .body = activity->body,
                                                 .meta = activity->meta,
                                                 .expires_ms = activity->expires_ms});
    pending->origin = activity->sender;
    pending->epoch = id_epoch;
    pending->timestamp_ms = (int64_t)activity->timestamp_ms;
    tf_hub_gather(hub, pending);
    return TF_OK;
}

tf_err tf_hub_copy_message(tf_hub *hub, tf_channel *channel, const tf_activity *activity, size_t cost)
{
    uint64_t id_epoch = 0;
    if (!is_valid(activity, &id_epoch)) {
        return TF_ERR_PEER_SYNTAX;
    }
    if (activity->epoch != channel->epoch || activity->seq != channel->copied + 1) {
        return TF_ERR_PEER_STATE;
    }
    return queue_message(hub, channel, activity, id_epoch, cost);
}

static bool save_head(tf_hub *hub, tf_channel *channel, tf_seen head)
{
    head.timestamp_ms = head.timestamp_ms < TIMESTAMP_END ? head.timestamp_ms : 0;
    const tf_store_cursor cursor = tf_mirror_head_encode(head);
    tf_pending *pending = tf_hub_pending_new(hub, NULL, TF_STORE_CURSOR, channel, cursor.name.len);
    if (pending == NULL) {
        return false;
    }
    tf_hub_pending_fill(pending, &(tf_args_send){.client_id = cursor.name});
    pending->seq = cursor.next;
    pending->epoch = cursor.epoch;
    pending->timestamp_ms = cursor.moved_ms;
    tf_hub_gather(hub, pending);
    return true;
}

bool tf_hub_copy_save_head(tf_hub *hub, tf_channel *channel)
{
    tf_seen head;
    return !tf_hub_copy_seen(hub, channel, &head) || save_head(hub, channel, head);
}

static tf_err skip_to(tf_hub *hub, tf_channel *channel, tf_seen last, tf_skip reason, size_t cost)
{
    tf_pending *pending = save_head(hub, channel, last) ? new_copy(hub, channel, last.seq, sizeof(last), cost) : NULL;
    if (pending == NULL) {
        return TF_ERR_NOMEM;
    }
    pending->skip = reason;
    memcpy(pending->bytes, &last, sizeof(last)); /* for a retry */
    tf_hub_gather(hub, pending);
    return TF_OK;
}

tf_err tf_hub_copy_gap(tf_hub *hub, tf_channel *channel, const tf_gap *gap, size_t cost)
{
    tf_skip reason = tf_skip_of(gap->reason);
    if (gap->epoch != channel->epoch || !tf_store_gap_is_valid(channel->copied + 1, gap->next - 1, reason)) {
        return TF_ERR_PEER_STATE;
    }
    tf_seen last = {.seq = gap->next - 1, .timestamp_ms = reason == TF_SKIP_DAMAGED ? 0 : gap->timestamp_ms};
    return skip_to(hub, channel, last, reason, cost);
}

tf_err tf_hub_copy_retry(tf_hub *hub, const tf_pending *refused)
{
    tf_channel *channel = refused->channel;
    if (refused->renews) {
        return tf_hub_renew(hub, channel, refused->epoch) ? TF_OK : TF_ERR_NOMEM;
    }
    TF_ASSERT(refused->copy_from == channel->head + 1);
    channel->copied = channel->head;
    if (refused->skip != TF_SKIP_NONE) {
        tf_seen last;
        memcpy(&last, refused->bytes, sizeof(last));
        return skip_to(hub, channel, last, refused->skip, 1);
    }
    tf_stored m = tf_hub_pending_message(refused);
    tf_activity activity = {.seq = m.seq,
                            .sender = m.origin,
                            .timestamp_ms = (uint64_t)m.timestamp_ms,
                            .expires_ms = (uint64_t)m.expires_ms,
                            .client_id = m.client_id,
                            .body = m.body,
                            .meta = m.meta};
    return queue_message(hub, channel, &activity, m.epoch, 1);
}

tf_err tf_hub_copy_skip_archived(tf_hub *hub, tf_channel *channel)
{
    channel->copied = 0;
    return skip_to(hub, channel, channel->upstream->archived, TF_SKIP_TRIMMED, 1);
}

bool tf_hub_stored_seen(const tf_hub *hub, tf_slice name, tf_seen *out)
{
    const tf_store *store = &hub->store;
    tf_store_channel channel;
    tf_store_cursor saved;
    tf_stored stored;
    *out = (tf_seen){0};
    if (store->table->channel_find(store->ctx, name, &channel) != TF_OK || channel.head == 0) {
        return true;
    }
    out->seq = channel.head;
    bool is_trimmed = channel.first > channel.head;
    tf_store_presence presence = store->table->read(store->ctx, channel.number, channel.head, &stored);
    if (presence == TF_STORE_HERE) {
        *out = tf_seen_of(stored.seq, (uint64_t)stored.timestamp_ms, stored.client_id);
    } else if (tf_hidden_cursor_find(store, channel.number, TF_MIRROR_HEAD_NAME, &saved) &&
               tf_mirror_head_decode(&saved).seq == channel.head) {
        *out = tf_mirror_head_decode(&saved);
    } else if (is_trimmed) { /* by release 0.2, or there was no room for the cursor */
        out->timestamp_ms = (uint64_t)channel.timestamp_ms;
    }
    return presence != TF_STORE_LATER;
}

bool tf_hub_copy_seen(const tf_hub *hub, tf_channel *channel, tf_seen *out)
{
    *out = channel->seen;
    if (out->seq != channel->head && !tf_hub_stored_seen(hub, tf_channel_name(channel), out)) {
        return false;
    }
    channel->seen = *out;
    return true;
}

tf_gap_reason tf_hub_gone_reason(const tf_hub *hub, const tf_channel *channel, uint64_t seq)
{
    tf_store_channel stored;
    const tf_store_gap *gap = NULL;
    if (seq >= channel->first &&
        hub->store.table->channel_find(hub->store.ctx, tf_channel_name(channel), &stored) == TF_OK) {
        gap = tf_gaps_find(&stored.gaps, seq);
    }
    if (gap == NULL || gap->reason == TF_SKIP_TRIMMED) {
        return TF_GAP_TRIMMED;
    }
    return gap->reason == TF_SKIP_TOO_LARGE ? TF_GAP_TOO_LARGE : TF_GAP_DAMAGED;
}
