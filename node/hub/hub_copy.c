/* Stores a home's messages and gaps under the home's numbers (N8). */
#include "node/base/name.h"
#include "node/hub/hub_mirror.h"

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

tf_err tf_hub_copy_message(tf_hub *hub, tf_channel *channel, const tf_activity *activity, size_t cost)
{
    uint64_t id_epoch = 0;
    if (!is_valid(activity, &id_epoch)) {
        return TF_ERR_PEER_SYNTAX;
    }
    if (activity->epoch != channel->epoch || activity->seq != channel->copied + 1) {
        return TF_ERR_PEER_STATE;
    }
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

tf_err tf_hub_copy_gap(tf_hub *hub, tf_channel *channel, const tf_gap *gap, size_t cost)
{
    tf_skip reason = tf_skip_of(gap->reason);
    if (gap->epoch != channel->epoch || !tf_store_gap_is_valid(channel->copied + 1, gap->next - 1, reason)) {
        return TF_ERR_PEER_STATE;
    }
    tf_pending *pending = new_copy(hub, channel, gap->next - 1, 0, cost);
    if (pending == NULL) {
        return TF_ERR_NOMEM;
    }
    pending->skip = reason;
    tf_hub_gather(hub, pending);
    return TF_OK;
}

bool tf_hub_copy_seen(const tf_hub *hub, const tf_channel *channel, tf_seen *out)
{
    tf_stored stored;
    *out = (tf_seen){.seq = channel->head};
    if (channel->head == 0) {
        return true;
    }
    tf_store_presence presence = hub->store.table->read(hub->store.ctx, channel->number, channel->head, &stored);
    if (presence == TF_STORE_HERE) {
        *out = tf_seen_of(stored.seq, (uint64_t)stored.timestamp_ms, stored.client_id);
    }
    return presence != TF_STORE_LATER;
}

tf_slice tf_hub_gone_reason(const tf_hub *hub, const tf_channel *channel, uint64_t seq)
{
    tf_store_channel stored;
    const tf_store_gap *gap = NULL;
    if (seq >= channel->first &&
        hub->store.table->channel_find(hub->store.ctx, tf_channel_name(channel), &stored) == TF_OK) {
        gap = tf_gaps_find(&stored.gaps, seq);
    }
    return tf_skip_name(gap != NULL ? gap->reason : TF_SKIP_TRIMMED);
}
