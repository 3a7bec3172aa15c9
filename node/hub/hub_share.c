#include "node/hub/hub_share.h"

#include "node/base/pattern.h"
#include "node/hub/hidden_cursor.h"
#include "node/hub/hub_cursor.h"
#include "node/hub/hub_internal.h"
#include "node/hub/hub_push.h"
#include "node/hub/hub_retention.h"

#define SHARE_LEAST ((uint64_t)64 << 10) /* so that a channel that keeps only its latest messages stays usable */
#define SENDS_BETWEEN_LOOKS 64u          /* at least; a look delays the sender by one query */
#define SENDS_WHILE_OVER 1024u
#define BRIDGED_KEYS_LEAST 8192u      /* twice the sends that a bridge leaves unanswered */
#define GENERATED_KEYS_LEAST 4000000u /* more than one a second for 30 days; each byte of the share allows another */
#define CHOSEN_KEYS_PART 16u          /* of the room; so one peer leaves nearly all of it to the others */
#define FULL_FOR (2 * TF_SECOND)
#define POSITIONS_PER_SENDER 8192u        /* more only outside shares, and while half of all are free */
#define POSITIONS_MAX ((uint64_t)1 << 20) /* ten for each peer of a full registry */
#define UNUSED_AFTER_MS ((uint64_t)30 * 24 * 3600 * 1000)

/* 0: the port has no share in this channel. */
static uint64_t share_of(const tf_port *port, const tf_retention *rule, tf_slice channel)
{
    tf_slice peer = {NULL, 0};
    const tf_roster *roster = tf_hub_rights_roster(port->hub->rights);
    if (rule == NULL || rule->max_bytes == 0 || roster == NULL ||
        !tf_rule_pattern_matches(rule->pattern, channel, &peer) || peer.len == 0 ||
        !tf_roster_has_name(roster, &port->config.id, peer)) {
        return 0;
    }
    return rule->max_bytes > SHARE_LEAST ? rule->max_bytes : SHARE_LEAST;
}

static uint64_t cost_of_positions(const tf_hub *hub, const tf_sender *sender, uint64_t target)
{
    const tf_positions *positions = tf_hub_positions(hub);
    return positions != NULL ? tf_positions_count(positions, sender, target) * TF_POSITION_COST : 0;
}

/* `target` 0 stands for all channels. */
static const tf_position *oldest_position(const tf_positions *positions, const tf_sender *sender, uint64_t target)
{
    const tf_position *oldest = NULL;
    for (const tf_position *at = NULL; (at = tf_positions_next(positions, sender, at)) != NULL;) {
        if ((target == 0 || at->target == target) && (oldest == NULL || at->moved_ms < oldest->moved_ms)) {
            oldest = at;
        }
    }
    return oldest;
}

static tf_err look(const tf_port *port, tf_channel *channel, uint64_t size)
{
    const tf_hub *hub = port->hub;
    tf_sender sender = tf_hub_sender(hub, &port->config.id);
    uint64_t used = cost_of_positions(hub, &sender, tf_store_digest(tf_channel_name(channel)));
    tf_store_key_usage keys = {channel->head, channel->head * TF_KEY_COST_MAX};
    tf_err err = used + keys.bytes < size ? TF_OK : hub->store.table->key_usage(hub->store.ctx, channel->number, &keys);
    if (err == TF_ERR_AGAIN) {
        return err;
    }
    tf_share *share = &channel->share;
    *share =
        (tf_share){.size = size, .sends_left = SENDS_WHILE_OVER, .looked_at = hub->rpc.now, .refused = share->refused};
    share->refuses[TF_ID_BRIDGED] = used >= size;
    if (err == TF_OK && used + keys.bytes < size) {
        share->sends_left = (size - used - keys.bytes) / TF_KEY_COST_MAX + SENDS_BETWEEN_LOOKS;
    } else if (err == TF_OK) {
        const tf_store_space space = tf_hub_room_left(hub);
        share->is_over = true;
        share->refuses[TF_ID_GENERATED] = keys.count > GENERATED_KEYS_LEAST + size;
        share->refuses[TF_ID_CHOSEN] =
            space.size != 0 ? keys.bytes > space.free / CHOSEN_KEYS_PART : share->refuses[TF_ID_GENERATED];
    }
    return TF_OK;
}

/* A bridge repeats only its latest messages. A hidden cursor notes the head and its timestamp, and once enough messages
 * have followed, the keys before it are forgotten. */
static void forget_early(tf_hub *hub, tf_channel *channel)
{
    tf_store_cursor cursor;
    tf_store_channel stored;
    if (tf_hidden_cursor_find(&hub->store, channel->number, TF_KEY_HORIZON_NAME, &cursor)) {
        const tf_key_horizon noted = tf_key_horizon_decode(&cursor);
        if (channel->head < noted.head + BRIDGED_KEYS_LEAST + channel->share.size / TF_KEY_COST_MAX / 2 ||
            !tf_hub_forget_keys(hub, channel, noted.timestamp_ms)) {
            return;
        }
    }
    if (tf_hub_find_stored(hub, tf_channel_name(channel), &stored) == TF_OK) {
        cursor = tf_key_horizon_encode(
            (tf_key_horizon){.epoch = channel->epoch, .head = channel->head, .timestamp_ms = channel->timestamp_ms});
        (void)tf_hub_cursor_put(hub, NULL, &stored, &cursor);
    }
}

static tf_err check(const tf_port *port, tf_channel *channel, uint64_t size, tf_id_kind kind)
{
    const tf_share *share = &channel->share;
    bool is_due = share->refuses[kind] ? port->hub->rpc.now >= share->looked_at + FULL_FOR : share->sends_left == 0;
    if ((is_due || size != share->size) && look(port, channel, size) != TF_OK) {
        return TF_ERR_AGAIN;
    }
    return share->refuses[kind] ? TF_ERR_FULL : TF_OK;
}

static tf_id_kind kind_of(const tf_port_call *call, tf_slice client_id)
{
    uint64_t instance = 0;
    uint64_t counter = 0;
    if (call->intake != TF_LOCAL_NONE) {
        return TF_ID_PUSHED;
    }
    if (tf_hub_is_bridged(call->port, client_id)) {
        return TF_ID_BRIDGED;
    }
    return tf_client_id_split(client_id, &instance, &counter) ? TF_ID_GENERATED : TF_ID_CHOSEN;
}

tf_err tf_hub_share_admit_key(const tf_port_call *call, tf_slice client_id)
{
    tf_channel *channel = call->channel;
    tf_share *share = &channel->share;
    uint64_t size = share_of(call->port, tf_hub_keeps(call->hub, channel), tf_channel_name(channel));
    if (size == 0) {
        return TF_OK;
    }
    tf_id_kind kind = kind_of(call, client_id);
    tf_err err = check(call->port, channel, size, kind);
    if (err == TF_ERR_FULL) {
        share->refused = kind;
    }
    if (err != TF_OK) {
        return err;
    }
    share->sends_left--;
    if (share->is_over && (kind == TF_ID_BRIDGED || kind == TF_ID_PUSHED)) {
        share->is_over = false;
        forget_early(call->hub, channel);
    }
    return TF_OK;
}

bool tf_hub_share_is_full(const tf_port *port, tf_channel *channel)
{
    uint64_t size = share_of(port, tf_hub_keeps(port->hub, channel), tf_channel_name(channel));
    return size != 0 && channel->share.refuses[channel->share.refused] &&
           check(port, channel, size, channel->share.refused) != TF_OK;
}

bool tf_hub_share_admit_position(const tf_port *port, tf_slice channel, const tf_position *position,
                                 tf_position *replaced)
{
    const tf_hub *hub = port->hub;
    const tf_sender *sender = &position->key.sender;
    const tf_positions *positions = tf_hub_positions(hub);
    uint64_t share = share_of(port, tf_hub_retention_of(hub, channel), channel);
    const bool is_share_full = share != 0 && cost_of_positions(hub, sender, position->target) >= share;
    const uint64_t own = tf_positions_totals(positions, sender).positions;
    const uint64_t all = positions->totals.positions;
    *replaced = (tf_position){0};
    if (!is_share_full &&
        ((own < POSITIONS_PER_SENDER && all < POSITIONS_MAX) || (share == 0 && all < POSITIONS_MAX / 2))) {
        return true;
    }
    if (own > POSITIONS_PER_SENDER) {
        return false; /* the search for an unused one would take too long */
    }
    const tf_position *oldest = oldest_position(positions, sender, is_share_full ? position->target : 0);
    if (oldest == NULL || oldest->moved_ms + UNUSED_AFTER_MS > position->moved_ms) {
        return false;
    }
    *replaced = *oldest;
    return true;
}
