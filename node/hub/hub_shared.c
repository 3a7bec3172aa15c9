/* Follows what other hubs do to a shared store (S13). Their messages reach subscribers by the path of a replay. */
#include "node/hub/hub_mirror.h"

void tf_hub_shared_appended(tf_pending *pending, const tf_store_op *op)
{
    const tf_store_key *key = &op->key;
    tf_channel *channel = pending->channel;
    pending->seq = key->seq;
    pending->epoch = key->epoch;
    pending->timestamp_ms = key->timestamp_ms;
    pending->is_behind = op->is_duplicate || key->seq <= channel->head || key->epoch != channel->epoch;
    if (!pending->is_behind && key->seq > channel->head + 1) {
        tf_hub_set_all_lagging(channel);
        channel->head = key->seq - 1;
    }
}

/* Returns true if the channel was deleted. */
static bool follow_channel(tf_hub *hub, tf_channel *channel)
{
    tf_store_channel stored;
    tf_err err = hub->store.table->channel_find(hub->store.ctx, tf_channel_name(channel), &stored);
    if (err != TF_OK || stored.number != channel->number) {
        tf_channels_unlist(&hub->channels, channel);
        return true;
    }
    if (stored.epoch != channel->epoch) {
        channel->uses++;
        tf_hub_restart_channel(hub, channel);
        tf_hub_durables_reset(hub, channel);
        tf_hub_channel_release(hub, channel);
        return false;
    }
    if (stored.head > channel->head) {
        tf_hub_set_all_lagging(channel);
    }
    tf_channel_load(channel, &stored);
    return false;
}

void tf_hub_shared_follow(tf_hub *hub)
{
    tf_slice name;
    bool is_new = false;
    bool any_deleted = false;
    while (hub->sharing->changed_next(hub->store.ctx, &name, &is_new)) {
        tf_channel *channel = tf_channels_find(&hub->channels, name);
        if (channel != NULL && channel->stored) {
            any_deleted = follow_channel(hub, channel) || any_deleted;
        }
        if (is_new) {
            tf_hub_watchers_wake(hub, name);
        }
        tf_hub_retention_changed(hub, name);
    }
    if (any_deleted) {
        tf_hub_end_reading(hub);
    }
}
