#include "node/api/async/histories.h"

#include <stdlib.h>
#include <xxhash.h>

static uint64_t hash_of(const tf_list *owner, tf_slice channel)
{
    return XXH3_64bits_withSeed(channel.data, channel.len, (uintptr_t)owner);
}

void tf_async_histories_init(tf_async_histories *all)
{
    tf_async_map_init(&all->by_name);
    tf_async_map_init(&all->by_number);
    all->numbers = 0;
}

void tf_async_histories_clear(tf_async_histories *all)
{
    tf_map_clear(&all->by_name);
    tf_map_clear(&all->by_number);
}

tf_async_history *tf_async_histories_get(const tf_async_histories *all, uint64_t number)
{
    return tf_async_map_find(&all->by_number, number);
}

tf_async_history *tf_async_histories_find(const tf_async_histories *all, const tf_list *owner, tf_slice channel)
{
    for (tf_chain *at = tf_chain_first(&all->by_name, hash_of(owner, channel)); at != NULL; at = at->next) {
        tf_async_history *history = TF_CONTAINER(at, tf_async_history, by_name);
        if (history->owner == owner && tf_slice_eq(tf_slice_str(history->channel), channel)) {
            return history;
        }
    }
    return NULL;
}

tf_async_history *tf_async_histories_open(tf_async_histories *all, tf_list *owner, tf_slice channel)
{
    tf_async_history *history = tf_async_histories_find(all, owner, channel);
    if (history != NULL) {
        return history;
    }
    history = calloc(1, sizeof(*history) + channel.len + 1);
    if (history == NULL) {
        return NULL;
    }
    history->owner = owner;
    history->number = ++all->numbers;
    memcpy(history->channel, channel.data, channel.len);
    tf_list_append(owner, &history->in_owner);
    if (tf_chain_add(&all->by_name, hash_of(owner, channel), &history->by_name) != TF_OK ||
        tf_map_put(&all->by_number, history->number, (uintptr_t)history) != TF_OK) {
        tf_async_histories_end(all, history);
        return NULL;
    }
    return history;
}

void tf_async_histories_end(tf_async_histories *all, tf_async_history *history)
{
    if (history != NULL) {
        tf_chain_remove(&all->by_name, hash_of(history->owner, tf_slice_str(history->channel)), &history->by_name);
        (void)tf_map_remove(&all->by_number, history->number);
        tf_list_remove(&history->in_owner);
        free(history);
    }
}
