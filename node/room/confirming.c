#include "node/room/confirming.h"

#include <stdlib.h>
#include <xxhash.h>

#include "node/base/session_debt.h"
#include "node/hub/hub_cursor.h"
#include "node/hub/hub_table.h"
#include "node/hub/hub_time.h"
#include "node/hub/readers.h"

/* Only its confirmations show that a subscriber is connected to another relay of the store. */
#define READS_ELSEWHERE_FOR (10 * TF_SECOND)

void tf_confirming_init(tf_confirming *confirming, const tf_node_view *view)
{
    *confirming = (tf_confirming){.hub = view->hub, .store = view->store};
    tf_map_init(&confirming->readers, view->mem, view->instance);
}

void tf_confirming_clear(tf_confirming *confirming)
{
    tf_map_clear(&confirming->readers);
}

static uint64_t key_of(const tf_node_id *owner, tf_slice name)
{
    return XXH3_64bits_withSeed(name.data, name.len, XXH3_64bits(owner->bytes, sizeof(owner->bytes)));
}

static bool confirms(const tf_hub *hub, tf_slice channel, const tf_store_cursor *cursor)
{
    const int64_t idle_ms = llabs(tf_hub_wall(hub) - cursor->moved_ms);
    if (idle_ms >= (int64_t)(TF_READS_FOR / TF_MS)) {
        return false;
    }
    return tf_hub_cursor_is_running(hub, channel, cursor) ||
           (tf_hub_is_shared(hub) && idle_ms < (int64_t)(READS_ELSEWHERE_FOR / TF_MS));
}

static void fill(tf_confirming *confirming)
{
    const tf_store *store = confirming->store;
    tf_store_channel channel;
    tf_channel_reader reader;
    for (uint64_t position = 0; store->table->channel_next(store->ctx, &position, &channel);) {
        for (size_t at = 0; tf_readers_next(confirming->hub, channel.number, &at, &reader);) {
            if (reader.kind == TF_READER_PROGRAM && confirms(confirming->hub, channel.name, &reader.cursor)) {
                const uint64_t key = key_of(&reader.cursor.owner, reader.cursor.name);
                confirming->is_incomplete |= tf_map_put(&confirming->readers, key, 1) != TF_OK;
            }
        }
    }
    confirming->is_filled = true;
}

bool tf_confirming_has(tf_confirming *confirming, const tf_node_id *owner, tf_slice name)
{
    const uint64_t key = key_of(owner, name);
    if (!confirming->is_filled) {
        fill(confirming);
    }
    return confirming->is_incomplete || tf_map_value(&confirming->readers, key) != 0;
}
