#include "node/room/sizes.h"

#include "node/hub/hub_room.h"
#include "node/hub/hub_table.h"
#include "node/runtime/local_hub.h"
#include "node/sys/edge_mem.h"
#include "proto/amounts.h"

#define LOOKUP_POLL (20 * TF_MS) /* so that thousands of channels put little load on a database */
#define WALK_PAUSE (100 * TF_MS) /* in which a fast sender adds a few megabytes of keys, */
#define PER_CHANNEL (TF_MS / 4u) /* and so much longer that walks take under 0.1% of the time */

uint64_t tf_sizes_overhead(const tf_store *store)
{
    return store->table->sharing != NULL ? TF_SHARED_MESSAGE_COST : TF_SHORTAGE_OVERHEAD;
}

uint64_t tf_sizes_of_messages(const tf_store *store, const tf_store_channel *channel)
{
    return channel->bytes + (channel->head + 1 - channel->first) * tf_sizes_overhead(store);
}

uint64_t tf_sizes_of_keys(const tf_sizes *sizes, uint64_t channel)
{
    return tf_map_value(&sizes->key_bytes, channel);
}

uint64_t tf_sizes_of_store(const tf_sizes *sizes)
{
    const tf_store_totals totals = tf_store_get_totals(sizes->view.store);
    return totals.bytes + totals.messages * tf_sizes_overhead(sizes->view.store) + sizes->all_key_bytes;
}

/* The messages whose keys count. A shared store's overhead includes the key of a message that it still has. */
static uint64_t progress_of(const tf_sizes *sizes, const tf_store_channel *channel)
{
    return tf_hub_is_shared(sizes->view.hub) ? channel->first - 1 : channel->head;
}

static bool is_due(const tf_sizes *sizes, const tf_store_channel *channel)
{
    if (channel->first - 1 <= sizes->step) {
        return false;
    }
    const bool has_forgotten = (uint64_t)channel->keys_since_ms != tf_map_value(&sizes->keys_since, channel->number);
    if (has_forgotten && tf_sizes_of_keys(sizes, channel->number) > 0) {
        return true;
    }
    return progress_of(sizes, channel) - tf_map_value(&sizes->progress, channel->number) > sizes->step;
}

/* TF_ERR_AGAIN: the store has to look them up first. After another error, the next walk tries again. */
static tf_err measure(tf_sizes *sizes, const tf_store_channel *channel)
{
    const tf_store *store = sizes->view.store;
    tf_store_key_usage usage;
    (void)tf_local_hub_enter(sizes->config->node); /* a shared store sends its queries when the hub runs */
    tf_err err = store->table->key_usage(store->ctx, channel->number, &usage);
    if (err != TF_OK) {
        return err;
    }
    const uint64_t included = (channel->head - progress_of(sizes, channel)) * TF_SHARED_KEY_COST;
    const uint64_t before = tf_sizes_of_keys(sizes, channel->number);
    err = tf_map_put(&sizes->key_bytes, channel->number, tf_excess(usage.bytes, included));
    sizes->all_key_bytes = tf_excess(sizes->all_key_bytes, before) + tf_sizes_of_keys(sizes, channel->number);
    if (err == TF_OK) {
        err = tf_map_put(&sizes->keys_since, channel->number, (uint64_t)channel->keys_since_ms);
    }
    return err == TF_OK ? tf_map_put(&sizes->progress, channel->number, progress_of(sizes, channel)) : err;
}

/* Its sum replaces the running one, which still has the channels that were deleted. */
static void walk(void *ctx)
{
    tf_sizes *sizes = ctx;
    const tf_store *store = sizes->view.store;
    tf_store_channel channel;
    for (uint64_t at = sizes->position; store->table->channel_next(store->ctx, &at, &channel); sizes->position = at) {
        if (is_due(sizes, &channel) && !tf_hub_is_cut_off(sizes->view.hub) &&
            measure(sizes, &channel) == TF_ERR_AGAIN) {
            tf_timer_set(&sizes->timer, tf_edge_now() + LOOKUP_POLL);
            return;
        }
        sizes->walked_key_bytes += tf_sizes_of_keys(sizes, channel.number);
    }
    const uint64_t channels = tf_store_get_totals(store).channels;
    sizes->all_key_bytes = sizes->walked_key_bytes;
    sizes->walk_at = tf_edge_now() + WALK_PAUSE + channels * PER_CHANNEL;
    if (sizes->key_bytes.count > 2 * channels) { /* most are of deleted channels */
        tf_sizes_clear(sizes);
    }
}

void tf_sizes_update(tf_sizes *sizes, uint64_t tolerance)
{
    const tf_time now = tf_edge_now();
    if (now >= sizes->walk_at) {
        sizes->step = tolerance / TF_KEY_COST_MAX;
        sizes->position = sizes->walked_key_bytes = 0;
        sizes->walk_at = TF_NEVER;
        tf_timer_set(&sizes->timer, now);
    }
}

void tf_sizes_start(tf_sizes *sizes, const tf_room_config *config)
{
    const tf_node_view view = tf_node_inspect(config->node);
    *sizes = (tf_sizes){.config = config, .view = view};
    tf_map_init(&sizes->key_bytes, view.mem, view.instance);
    tf_map_init(&sizes->progress, view.mem, view.instance);
    tf_map_init(&sizes->keys_since, view.mem, view.instance);
    tf_timer_init(&sizes->timer, config->node, walk, sizes);
}

void tf_sizes_clear(tf_sizes *sizes)
{
    if (sizes->walk_at == 0) {
        return;
    }
    tf_timer_set(&sizes->timer, TF_NEVER);
    tf_map_clear(&sizes->key_bytes);
    tf_map_clear(&sizes->progress);
    tf_map_clear(&sizes->keys_since);
    sizes->all_key_bytes = 0;
    sizes->walk_at = 0;
}

void tf_sizes_stop(tf_sizes *sizes)
{
    tf_sizes_clear(sizes);
    tf_timer_stop(&sizes->timer);
}
