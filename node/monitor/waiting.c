#include "node/monitor/waiting.h"

#include <xxhash.h>

#include "node/hub/hub_rights.h"
#include "node/hub/pull_cursor.h"
#include "node/runtime/inspect.h"
#include "node/sys/edge_mem.h"

#define CHANNELS_PER_STEP 2048u /* about 5 ms */

static uint64_t hash_of(const tf_waiting *waiting, const tf_node_id *key)
{
    return XXH3_64bits_withSeed(key->bytes, TF_NODE_ID_LEN, waiting->hash_key);
}

/* Of a peer's cursors the furthest counts, because one that it has stopped using stays behind for ever. A channel that
 * is addressed to a peer counts before that peer has a cursor. */
static tf_err find_positions(const tf_waiting *waiting, const tf_node_view *view, const tf_store_channel *channel,
                             tf_map *positions)
{
    const tf_hub_rights *rights = tf_hub_get_rights(view->hub);
    const tf_node_id *addressee = tf_hub_rights_addressee(rights, channel->name);
    tf_err err = addressee != NULL ? tf_map_put(positions, hash_of(waiting, addressee), 1) : TF_OK;
    tf_store_cursor cursor;
    for (size_t at = 0;
         err == TF_OK && view->store->table->cursor_next(view->store->ctx, channel->number, &at, &cursor);) {
        const tf_node_id *reader = &cursor.owner;
        const bool is_pull = tf_cursor_is_of_pull(cursor.name);
        if (addressee != NULL && (tf_node_id_eq(reader, addressee) ||
                                  (is_pull && tf_pull_cursor_passes(view->hub, channel->name, reader, addressee)))) {
            reader = addressee;
        } else if (!is_pull ||
                   (rights != NULL && (tf_hub_rights_of(rights, reader, channel->name) & TF_RIGHT_READ) == 0)) {
            continue;
        }
        if (cursor.next > tf_map_value(positions, hash_of(waiting, reader))) {
            err = tf_map_put(positions, hash_of(waiting, reader), cursor.next);
        }
    }
    return err;
}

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
    tf_err err = find_positions(waiting, view, &channel, &positions);
    follow_expiries(expiries, &channel, &positions);
    for (size_t at = 0; err == TF_OK && tf_map_next(&positions, &at, &key, &next);) {
        if (next <= channel.head) {
            const uint64_t deleted = next < channel.first ? channel.first - next : 0;
            const uint64_t missed = deleted + tf_expiries_count(expiries, &channel, next + deleted);
            err = add(&waiting->by_key, key, channel.head + 1 - next - missed);
            err = err != TF_OK ? err : add(&waiting->missed_by_key, key, missed);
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
    return tf_map_value(&waiting->by_key, hash_of(waiting, key));
}

uint64_t tf_waiting_missed_by(const tf_waiting *waiting, const tf_node_id *key)
{
    return tf_map_value(&waiting->missed_by_key, hash_of(waiting, key));
}

void tf_waiting_clear(tf_waiting *waiting)
{
    if (waiting->round != 0) {
        tf_map_clear(&waiting->by_key);
        tf_map_clear(&waiting->missed_by_key);
    }
    *waiting = (tf_waiting){0};
}
