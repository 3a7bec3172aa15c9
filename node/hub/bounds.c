#include "node/hub/bounds.h"

tf_bounds *tf_bounds_of(tf_numbered *table, const tf_mem *mem, const tf_store_channel *channel)
{
    const tf_bounds unknown = {.epoch = channel->epoch, .reach_ms = UINT64_MAX};
    tf_bounds *bounds = tf_numbered_find(table, channel->number);
    if (bounds == NULL) {
        bounds = tf_alloc(mem, sizeof(*bounds));
        if (bounds == NULL || !tf_numbered_add(table, mem, channel->number, bounds)) {
            tf_free(mem, bounds, sizeof(*bounds));
            return NULL;
        }
        *bounds = unknown;
    }
    if (bounds->epoch != channel->epoch || bounds->first > channel->first) {
        *bounds = unknown;
    }
    bounds->first = channel->first;
    if (channel->first == channel->head) {
        tf_bounds_raise(bounds, channel->timestamp_ms);
    }
    return bounds;
}

void tf_bounds_raise(tf_bounds *bounds, int64_t timestamp_ms)
{
    if (timestamp_ms > bounds->messages_ms) {
        bounds->messages_ms = timestamp_ms;
    }
    if (bounds->first == 1) { /* keys outlive their messages */
        bounds->keys_ms = bounds->messages_ms;
    }
}

void tf_bounds_clear(tf_numbered *table, const tf_mem *mem)
{
    for (size_t i = 0; i < table->count; i++) {
        tf_free(mem, table->items[i].value, sizeof(tf_bounds));
    }
    tf_numbered_clear(table, mem);
}
