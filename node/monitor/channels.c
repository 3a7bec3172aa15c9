#include "node/monitor/channels.h"

#include "node/hub/hub_mirror.h"
#include "node/runtime/grants.h"
#include "node/runtime/inspect.h"

static uint64_t lag_of(const tf_channel *channel)
{
    uint64_t slowest = channel->head + 1;
    for (tf_list_node *at = channel->subscribers.head.next; at != &channel->subscribers.head; at = at->next) {
        const tf_subscription *subscription = TF_CONTAINER(at, tf_subscription, in_subscribers);
        /* A message counts as sent from its first part on. */
        uint64_t next = subscription->next + (tf_source_offered(&subscription->source).len > 0);
        if (subscription->over.len == 0 && next < slowest) {
            slowest = next;
        }
    }
    return channel->head + 1 - slowest;
}

static bool describe(const tf_node *node, const tf_store_channel *stored, tf_channel_row *out)
{
    const tf_channel *open = tf_channels_find(&tf_node_inspect(node).hub->channels, stored->name);
    *out = (tf_channel_row){.name = stored->name,
                            .head = stored->head,
                            .messages = stored->head + 1 - stored->first,
                            .bytes = stored->bytes,
                            .closed = stored->closed};
    if (open != NULL) {
        out->subscribers = open->subscriptions;
        out->lag = lag_of(open);
        out->is_mirror = open->upstream != NULL;
    }
    return true;
}

bool tf_monitor_next_channel(const tf_node *node, uint64_t *position, tf_channel_row *out)
{
    const tf_store *store = tf_node_inspect(node).store;
    tf_store_channel stored;
    return store->table->channel_next(store->ctx, position, &stored) && describe(node, &stored, out);
}

bool tf_monitor_find_channel(const tf_node *node, const char *name, tf_channel_row *out)
{
    const tf_store *store = tf_node_inspect(node).store;
    tf_store_channel stored;
    return store->table->channel_find(store->ctx, tf_slice_str(name), &stored) == TF_OK && describe(node, &stored, out);
}

uint64_t tf_monitor_highest_lag(const tf_node *node)
{
    uint64_t highest = 0;
    uint64_t hash = 0;
    uint64_t value = 0;
    for (size_t position = 0; tf_map_next(&tf_node_inspect(node).hub->channels.by_name, &position, &hash, &value);) {
        for (tf_chain *at = tf_chain_of(value); at != NULL; at = at->next) {
            uint64_t lag = lag_of(TF_CONTAINER(at, tf_channel, same_hash));
            highest = lag > highest ? lag : highest;
        }
    }
    return highest;
}

static bool is_live(const tf_conn *conn)
{
    return tf_connection_inspect(tf_conn_owner(conn)).live != 0;
}

bool tf_monitor_next_home(const tf_node *node, void **position, tf_home_row *out)
{
    if (!tf_mirrors_next_home(tf_node_inspect(node).hub, is_live, position, out)) {
        return false;
    }
    out->peer.name = tf_node_log_peer(node, &out->peer.id).name;
    return true;
}
