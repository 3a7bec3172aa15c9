#include "node/room/claims.h"

#include "node/hub/hub_retention.h"
#include "node/hub/pattern_cursor.h"
#include "node/hub/readers.h"
#include "node/runtime/grants.h"
#include "node/runtime/storage.h"

static uint64_t digest_of(const tf_node_id *key)
{
    return tf_store_digest(tf_slice_of(key->bytes, sizeof(key->bytes)));
}

/* The cursor of one push identifies a former key in all channels. False: out of memory. */
static bool add_own_keys(tf_claims *claims, uint64_t channel)
{
    const tf_roster *peers = tf_node_roster(claims->config->node);
    tf_channel_reader reader;
    for (size_t at = 0; tf_readers_next(claims->view.hub, channel, &at, &reader);) {
        if (tf_readers_is_own_push(claims->view.hub, peers, &reader) &&
            tf_map_put(&claims->own_keys, digest_of(&reader.cursor.owner), 1) != TF_OK) {
            return false;
        }
    }
    return true;
}

/* False: out of memory. */
static bool add_lane(tf_claims *claims, const tf_bridge_channel *lane, uint64_t bit)
{
    const bool is_push = lane->direction == TF_BRIDGE_PUSH;
    tf_store_channel stored;
    if (!is_push || tf_hub_find_stored(claims->view.hub, tf_slice_str(lane->source), &stored) != TF_OK) {
        return true;
    }
    if (!add_own_keys(claims, stored.number) ||
        tf_map_put(&claims->pushes, stored.number, tf_map_value(&claims->pushes, stored.number) | bit) != TF_OK) {
        return false;
    }
    return lane->backlog <= tf_map_value(&claims->backlogs, stored.number) ||
           tf_map_put(&claims->backlogs, stored.number, lane->backlog) == TF_OK;
}

bool tf_claims_init(tf_claims *claims, const tf_room_config *config)
{
    tf_bridge_view bridge;
    tf_bridge_channel lane;
    *claims = (tf_claims){.config = config, .view = tf_node_inspect(config->node)};
    tf_map_init(&claims->pushes, claims->view.mem, claims->view.instance);
    tf_map_init(&claims->backlogs, claims->view.mem, claims->view.instance);
    tf_map_init(&claims->own_keys, claims->view.mem, claims->view.instance);
    for (size_t i = 0; config->bridge_at(config->ctx, i, &bridge); i++) {
        for (const void *position = NULL; bridge.next_channel(bridge.bridge, &position, &lane);) {
            if (!add_lane(claims, &lane, (uint64_t)1 << i)) {
                return false;
            }
        }
    }
    return true;
}

void tf_claims_clear(tf_claims *claims)
{
    tf_map_clear(&claims->pushes);
    tf_map_clear(&claims->backlogs);
    tf_map_clear(&claims->own_keys);
}

bool tf_claims_is_pushed(const tf_claims *claims, uint64_t channel)
{
    return tf_map_value(&claims->pushes, channel) != 0;
}

/* Of one of this node's push cursors. Its section has yet to open the channel, or is gone without a successor. */
static bool awaits_push(const tf_claims *claims, tf_slice channel, uint64_t pushes, tf_slice cursor)
{
    tf_bridge_view bridge;
    for (size_t i = 0; claims->config->bridge_at(claims->config->ctx, i, &bridge); i++) {
        if (tf_cursor_is_of_section(cursor, tf_slice_str(bridge.name))) {
            return (pushes >> i & 1) == 0 && !bridge.has_left(bridge.bridge, channel);
        }
    }
    return pushes == 0;
}

/* A running push knows its progress better than its cursor, which a full store may have refused to move. The cursors
 * of former pushes are ignored beside it, but not deleted, because their sections may return. */
static bool is_claim(const tf_claims *claims, tf_slice channel, uint64_t pushes, const tf_channel_reader *reader)
{
    if (tf_readers_is_gone(claims->view.hub, &reader->cursor.owner)) {
        return false;
    }
    if (reader->kind == TF_READER_PROGRAM) {
        return true;
    }
    const bool is_own = tf_map_value(&claims->own_keys, digest_of(&reader->cursor.owner)) != 0;
    const bool may_be_ignored = (is_own && pushes != 0) || reader->kind == TF_READER_BROKER_PUSH;
    return !may_be_ignored || awaits_push(claims, channel, pushes, reader->cursor.name);
}

static void add_claim(tf_claim *oldest, const tf_store_channel *channel, uint64_t seq, const char *reader)
{
    const uint64_t first_stored = seq > channel->first ? seq : channel->first;
    if (first_stored < oldest->seq) {
        oldest->seq = first_stored;
        (void)tf_why(oldest->reader, "%s", reader);
    }
}

/* Otherwise a trim acts as MQTT's retention on a small disk, which only `max_queued` messages of a session outlive. */
static bool waits_for_sessions(const tf_room_config *config, const tf_store_channel *channel, bool is_pushed)
{
    if (tf_storage_space(config->node, false).segment_size == 0) { /* a memory store */
        return true;
    }
    return config->deletes_sent(config->ctx) && (is_pushed || tf_claims_has_reader(config, channel));
}

tf_claim tf_claims_oldest(const tf_claims *claims, const tf_store_channel *channel)
{
    const uint64_t pushes = tf_map_value(&claims->pushes, channel->number);
    const uint64_t backlog = tf_map_value(&claims->backlogs, channel->number);
    tf_channel_reader reader;
    char who[TF_WHY_MAX];
    tf_claim oldest = {.seq = channel->head + 1};
    add_claim(&oldest, channel, backlog <= channel->head ? channel->head + 1 - backlog : 1, "its bridge");
    for (size_t at = 0; tf_readers_next(claims->view.hub, channel->number, &at, &reader);) {
        if (is_claim(claims, channel->name, pushes, &reader)) {
            (void)tf_why(who, "the cursor %s", tf_quote(reader.cursor.name).text);
            add_claim(&oldest, channel, reader.cursor.epoch == channel->epoch ? reader.cursor.next : 1, who);
        }
    }
    if (oldest.seq > channel->first && tf_pattern_cursors_await(claims->view.hub, channel->number, channel->name)) {
        add_claim(&oldest, channel, 1, "a durable pattern subscription");
    }
    if (waits_for_sessions(claims->config, channel, pushes != 0)) {
        add_claim(&oldest, channel, claims->config->first_owed(claims->config->ctx, channel->name), "an MQTT session");
    }
    return oldest;
}

bool tf_claims_has_reader(const tf_room_config *config, const tf_store_channel *channel)
{
    const tf_node_view view = tf_node_inspect(config->node);
    const tf_roster *peers = tf_node_roster(config->node);
    tf_channel_reader reader;
    for (size_t at = 0; tf_readers_next(view.hub, channel->number, &at, &reader);) {
        if (!tf_readers_is_own_push(view.hub, peers, &reader) && !tf_readers_is_gone(view.hub, &reader.cursor.owner)) {
            return true;
        }
    }
    return tf_pattern_cursors_await(view.hub, channel->number, channel->name);
}
