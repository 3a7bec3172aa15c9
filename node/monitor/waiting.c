#include "node/monitor/waiting.h"

#include "node/hub/hub_access.h"
#include "node/hub/hub_retention.h"
#include "node/hub/pull_cursor.h"
#include "node/runtime/inspect.h"
#include "node/sys/edge_mem.h"

#define CHANNELS_PER_STEP 2048u /* about 5 ms */

static void follow_expiries(tf_expiries *expiries, const tf_store_channel *channel, const tf_map *positions)
{
    uint64_t earliest = channel->head + 1;
    uint64_t key = 0;
    uint64_t next = 0;
    for (size_t at = 0; tf_map_next(positions, &at, &key, &next);) {
        if (next < earliest) {
            earliest = next;
        }
    }
    if (earliest < channel->first) {
        earliest = channel->first;
    }
    if (earliest <= channel->head) {
        tf_expiries_follow(expiries, channel, earliest);
    }
}

static tf_err add(tf_map *counts, uint64_t key, uint64_t more)
{
    return more == 0 ? TF_OK : tf_map_put(counts, key, tf_map_value(counts, key) + more);
}

static tf_err count_channel(tf_waiting *waiting, const tf_node_view *view, tf_expiries *expiries,
                            tf_store_channel channel)
{
    uint8_t name[TF_CHANNEL_NAME_MAX];
    tf_map positions;
    uint64_t key = 0;
    uint64_t next = 0;
    if (channel.head == 0 || channel.name.len > sizeof(name)) {
        return TF_OK;
    }
    channel.name.data = memcpy(name, channel.name.data, channel.name.len);
    tf_map_init(&positions, view->mem, waiting->hash_key);
    tf_err err = tf_pull_positions_find(view->hub, &channel, waiting->hash_key, &positions);
    follow_expiries(expiries, &channel, &positions);
    const bool is_latest = positions.count > 0 && tf_hub_is_latest(view->hub, channel.name);
    const bool is_unmetered_only = positions.count > 0 && tf_hub_traffic_of(view->hub, channel.name).unmetered_only;
    for (size_t at = 0; err == TF_OK && tf_map_next(&positions, &at, &key, &next);) {
        if (next <= channel.head) {
            const uint64_t deleted = next < channel.first ? channel.first - next : 0;
            const uint64_t expired = tf_expiries_count(expiries, &channel, next + deleted);
            const uint64_t left = channel.head + 1 - next - deleted - expired;
            err = add(&waiting->by_key, key, left);
            err = err != TF_OK ? err : add(&waiting->unmetered_by_key, key, is_unmetered_only ? left : 0);
            err = err != TF_OK ? err : add(&waiting->missed_by_key, key, is_latest ? expired : deleted + expired);
        }
    }
    tf_map_clear(&positions);
    return err;
}

tf_err tf_waiting_count(tf_waiting *out, const tf_node *node, tf_expiries *expiries)
{
    const tf_node_view view = tf_node_inspect(node);
    tf_store_channel channel;
    if (out->round == 0) {
        out->round = tf_expiries_begin_round(expiries);
        out->hash_key = tf_rand_u64(tf_edge_rand());
        tf_map_init(&out->by_key, view.mem, ~out->hash_key);
        tf_map_init(&out->unmetered_by_key, view.mem, ~out->hash_key);
        tf_map_init(&out->missed_by_key, view.mem, ~out->hash_key);
    }
    for (unsigned i = 0; !out->is_complete; i++) {
        if (i == CHANNELS_PER_STEP) {
            return TF_ERR_AGAIN;
        }
        if (!view.store->table->channel_next(view.store->ctx, &out->position, &channel)) {
            out->is_complete = true;
            tf_expiries_sweep(expiries, out->round);
        } else if (count_channel(out, &view, expiries, channel) != TF_OK) {
            return TF_ERR_NOMEM;
        }
    }
    return TF_OK;
}

uint64_t tf_waiting_for(const tf_waiting *waiting, const tf_node_id *key)
{
    return tf_map_value(&waiting->by_key, tf_pull_hash(waiting->hash_key, key));
}

uint64_t tf_waiting_unmetered_for(const tf_waiting *waiting, const tf_node_id *key)
{
    return tf_map_value(&waiting->unmetered_by_key, tf_pull_hash(waiting->hash_key, key));
}

uint64_t tf_waiting_missed_by(const tf_waiting *waiting, const tf_node_id *key)
{
    return tf_map_value(&waiting->missed_by_key, tf_pull_hash(waiting->hash_key, key));
}

void tf_waiting_clear(tf_waiting *waiting)
{
    if (waiting->round != 0) {
        tf_map_clear(&waiting->by_key);
        tf_map_clear(&waiting->unmetered_by_key);
        tf_map_clear(&waiting->missed_by_key);
    }
    *waiting = (tf_waiting){0};
}
