/* Starts a channel afresh when its history cannot be continued, and keeps the old messages as an archive (N9). */
#include "node/hub/hub_mirror.h"

bool tf_hub_renew(tf_hub *hub, tf_channel *channel, uint64_t epoch)
{
    if (channel->renewing || (!channel->stored && channel->change != NULL)) {
        return true;
    }
    tf_pending *pending = tf_hub_pending_new(hub, NULL, TF_STORE_CREATE, channel, TF_CHANNEL_NAME_MAX);
    if (pending == NULL) {
        return false;
    }
    pending->epoch = epoch;
    pending->is_mirror = channel->upstream != NULL;
    pending->renews = channel->renewing = channel->stored;
    channel->change = channel->stored ? channel->change : pending;
    tf_hub_gather(hub, pending);
    return true;
}

bool tf_hub_renew_prepare(tf_hub *hub, tf_pending *pending)
{
    tf_channel *channel = pending->channel;
    tf_slice name = tf_channel_name(channel);
    tf_slice archive;
    tf_store_channel taken;
    if (channel->is_mirror && pending->is_mirror && channel->head == 0) {
        pending->kind = TF_STORE_EPOCH;
        return true;
    }
    uint64_t number = 0;
    do {
        archive = tf_archive_name(name, ++number, pending->bytes);
    } while (hub->store.table->channel_find(hub->store.ctx, archive, &taken) == TF_OK);
    pending->client_id_len = archive.len;
    if (hub->rights == NULL ||
        tf_slice_eq(tf_hub_rights_pattern(hub->rights, name), tf_hub_rights_pattern(hub->rights, archive))) {
        return true;
    }
    tf_hub_notify(&(tf_port_call){.hub = hub, .channel = channel}, "archive_failed",
                  tf_slice_str("the name is too long for an archive with the same rights; delete the channel"));
    return false;
}

/* Queued trims, cursor moves and copies refer to the old numbers. Sends to a shared store have none yet. */
static void refuse_queued(tf_hub *hub, const tf_channel *channel)
{
    for (tf_list_node *node = hub->gathered.head.next; node != &hub->gathered.head;) {
        tf_pending *pending = TF_CONTAINER(node, tf_pending, in_queue);
        node = node->next;
        if (pending->channel == channel && (hub->sharing == NULL || pending->kind != TF_STORE_APPEND)) {
            tf_hub_refuse_pending(hub, pending, TF_REFUSAL_UNAVAILABLE);
        }
    }
}

/* A peer's subscription cannot change its epoch (C8), so the peer must subscribe again. */
static void restart(tf_hub *hub, tf_subscription *subscription, bool had_epoch)
{
    if (subscription->may_restart) {
        tf_hub_subscription_over(hub, subscription, tf_slice_str("epoch"));
    } else if (subscription->object.kind != NULL) {
        tf_hub_set_off(subscription);
        tf_port_fail(subscription->port, TF_ERR_CLOSED);
    } else if (had_epoch) {
        subscription->next = 1;
        subscription->ahead = 0;
        subscription->renumbered = true;
        if (subscription->durable != NULL) {
            subscription->durable->next = subscription->durable->committed = 0;
        }
        tf_hub_set_lagging(subscription);
    }
}

void tf_hub_restart_channel(tf_hub *hub, tf_channel *channel)
{
    bool had_epoch = channel->epoch != TF_EPOCH_UNKNOWN;
    tf_store_channel stored;
    if (hub->store.table->channel_find(hub->store.ctx, tf_channel_name(channel), &stored) == TF_OK) {
        tf_channel_load(channel, &stored);
    }
    refuse_queued(hub, channel);
    for (tf_list_node *at = hub->ports.head.next; at != &hub->ports.head; at = at->next) {
        const tf_list *all = &TF_CONTAINER(at, tf_port, in_ports)->subscriptions;
        for (tf_list_node *node = all->head.next; node != &all->head; node = node->next) {
            tf_subscription *subscription = TF_CONTAINER(node, tf_subscription, in_port);
            if (subscription->channel == channel) {
                restart(hub, subscription, had_epoch);
            }
        }
    }
}

void tf_hub_renewed(tf_hub *hub, const tf_pending *pending)
{
    tf_channel *channel = pending->channel;
    channel->deleting = false;
    tf_hub_restart_channel(hub, channel);
    if (pending->kind == TF_STORE_CREATE) {
        tf_slice parts[] = {tf_slice_str("a new history begins; the earlier messages are in "),
                            tf_hub_pending_client_id(pending)};
        tf_hub_report(hub, "channel_archived", NULL, tf_channel_name(channel), parts, 2);
    }
}
