#include "node/hub/channel.h"

#include <xxhash.h>

#include "node/base/name.h"

#define ITEM_OVERHEAD 16u /* of a message in a batch */

void tf_channels_init(tf_channels *channels, const tf_mem *mem, uint64_t hash_key, size_t max)
{
    *channels = (tf_channels){.mem = mem, .hash_key = hash_key, .max = max};
    tf_map_init(&channels->by_name, mem, hash_key);
}

void tf_channels_clear(tf_channels *channels)
{
    TF_ASSERT(channels->count == 0);
    tf_map_clear(&channels->by_name);
}

static uint64_t hash_name(const tf_channels *channels, tf_slice name)
{
    return XXH3_64bits_withSeed(name.data, name.len, channels->hash_key);
}

tf_channel *tf_channels_find(const tf_channels *channels, tf_slice name)
{
    for (tf_chain *at = tf_chain_first(&channels->by_name, hash_name(channels, name)); at != NULL; at = at->next) {
        tf_channel *channel = TF_CONTAINER(at, tf_channel, same_hash);
        if (tf_slice_eq(tf_channel_name(channel), name)) {
            return channel;
        }
    }
    return NULL;
}

static tf_channel *walk_on(const tf_channels *channels, tf_channels_walk *walk)
{
    uint64_t hash = 0;
    uint64_t value = 0;
    walk->at = walk->at != NULL ? walk->at->next : NULL;
    if (walk->at == NULL && tf_map_next(&channels->by_name, &walk->position, &hash, &value)) {
        walk->at = tf_chain_of(value);
    }
    return walk->at == NULL ? NULL : TF_CONTAINER(walk->at, tf_channel, same_hash);
}

tf_channel *tf_channels_next(const tf_channels *channels, tf_channels_walk *walk)
{
    tf_channel *channel = NULL;
    do {
        channel = walk_on(channels, walk);
    } while (channel != NULL && channel->is_table);
    return channel;
}

tf_err tf_channels_add(tf_channels *channels, tf_slice name, tf_local local, tf_channel **out)
{
    uint64_t hash = hash_name(channels, name);
    TF_ASSERT(name.len <= TF_CHANNEL_NAME_MAX && tf_channels_find(channels, name) == NULL);
    bool is_table = tf_name_is_internal(name);
    if (channels->count >= channels->max && !is_table) {
        return TF_ERR_LIMIT_ITEMS;
    }
    tf_channel *channel = tf_alloc(channels->mem, sizeof(*channel));
    if (channel == NULL) {
        return TF_ERR_NOMEM;
    }
    *channel = (tf_channel){.object = {.local = local}, .is_table = is_table, .name_len = name.len};
    memcpy(channel->name, name.data, name.len);
    tf_list_init(&channel->live);
    tf_list_init(&channel->durables);
    tf_list_init(&channel->subscribers);
    channel->first = 1;
    tf_err err = tf_chain_add(&channels->by_name, hash, &channel->same_hash);
    if (err != TF_OK) {
        tf_free(channels->mem, channel, sizeof(*channel));
        return err;
    }
    channels->count += !is_table;
    *out = channel;
    return TF_OK;
}

void tf_channels_unlist(tf_channels *channels, tf_channel *channel)
{
    tf_chain_remove(&channels->by_name, hash_name(channels, tf_channel_name(channel)), &channel->same_hash);
    channels->count -= !channel->is_table;
    channel->deleted = true;
}

void tf_channels_remove(tf_channels *channels, tf_channel *channel)
{
    if (!channel->deleted) {
        tf_channels_unlist(channels, channel);
    }
    tf_free(channels->mem, channel, sizeof(*channel));
}

tf_slice tf_channel_name(const tf_channel *channel)
{
    return tf_slice_of(channel->name, channel->name_len);
}

void tf_channel_load(tf_channel *channel, const tf_store_channel *stored)
{
    channel->sampled_bytes = stored->bytes;
    channel->sampled_count = stored->head >= stored->first ? stored->head - stored->first + 1 : 0;
    channel->stored = true;
    channel->is_mirror = tf_store_is_mirror(stored);
    channel->number = stored->number;
    channel->epoch = stored->epoch;
    channel->first = stored->first;
    channel->head = stored->head;
    channel->bytes = stored->bytes;
    channel->timestamp_ms = stored->timestamp_ms;
    channel->closed = stored->closed;
    channel->seen = (tf_seen){0};
    channel->given = stored->head;
    channel->given_ms = stored->timestamp_ms;
    if (!channel->is_mirror && channel->given_ms < stored->keys_since_ms) {
        channel->given_ms = stored->keys_since_ms;
    }
    channel->has_mark = tf_timeline_last(stored->timeline, &channel->mark);
}

void tf_channel_sample(tf_channel *channel, uint64_t bytes)
{
    channel->sampled_bytes += bytes;
    channel->sampled_count++;
    channel->last_bytes = bytes;
}

uint64_t tf_channel_estimate(const tf_channel *channel, uint64_t first, uint64_t last)
{
    first = first > channel->first ? first : channel->first;
    last = last < channel->head ? last : channel->head;
    if (first > last) {
        return 0;
    }
    uint64_t mean = channel->sampled_count > 0 ? channel->sampled_bytes / channel->sampled_count : 0;
    uint64_t others = last - first < UINT32_MAX ? last - first : UINT32_MAX;
    return others * (mean + ITEM_OVERHEAD) + ITEM_OVERHEAD +
           (last == channel->head && channel->last_bytes > 0 ? channel->last_bytes : mean);
}
