#include "node/hub/hub_share.h"

#include "node/base/pattern.h"
#include "node/hub/hub_internal.h"
#include "node/hub/hub_push.h"
#include "node/hub/hub_retention.h"

#define SHARE_LEAST ((uint64_t)64 << 10) /* so that a channel that keeps only its latest messages stays usable */
#define KEY_COST_MAX 256u                /* in any store */
#define KEYS_BETWEEN_LOOKS 64u           /* at least; a look delays the sender by one query */
#define FULL_FOR (2 * TF_SECOND)
#define POSITIONS_PER_SENDER 8192u        /* the channels of one bridge */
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

typedef struct census {
    uint64_t count;
    const tf_position *oldest;
} census;

/* `target` 0 stands for all channels. */
static census count_positions(const tf_hub *hub, const tf_sender *sender, uint64_t target)
{
    const tf_positions *positions = tf_hub_positions(hub);
    census found = {0};
    for (const tf_position *at = NULL; positions != NULL && (at = tf_positions_next(positions, sender, at)) != NULL;) {
        if (target != 0 && at->target != target) {
            continue;
        }
        found.count++;
        if (found.oldest == NULL || at->moved_ms < found.oldest->moved_ms) {
            found.oldest = at;
        }
    }
    return found;
}

static tf_err look(const tf_port *port, tf_channel *channel, uint64_t share)
{
    const tf_hub *hub = port->hub;
    tf_sender sender = tf_hub_sender(hub, &port->config.id);
    uint64_t used = count_positions(hub, &sender, tf_store_digest(tf_channel_name(channel))).count * TF_POSITION_COST;
    tf_store_key_usage keys = {.bytes = channel->head * KEY_COST_MAX};
    tf_err err =
        used + keys.bytes < share ? TF_OK : hub->store.table->key_usage(hub->store.ctx, channel->number, &keys);
    if (err == TF_ERR_AGAIN) {
        return err;
    }
    used += err == TF_OK ? keys.bytes : 0;
    channel->share.size = share;
    channel->share.keys_left = used < share ? (share - used) / KEY_COST_MAX + KEYS_BETWEEN_LOOKS : 0;
    channel->share.full_until = used < share ? 0 : hub->rpc.now + FULL_FOR;
    return TF_OK;
}

tf_err tf_hub_share_admit_key(const tf_port *port, tf_channel *channel)
{
    uint64_t share = share_of(port, channel->keeps, tf_channel_name(channel));
    if (share == 0) {
        return TF_OK;
    }
    bool is_known = channel->share.keys_left > 0 || port->hub->rpc.now < channel->share.full_until;
    if ((!is_known || share != channel->share.size) && look(port, channel, share) != TF_OK) {
        return TF_ERR_AGAIN;
    }
    if (channel->share.keys_left == 0) {
        return TF_ERR_FULL;
    }
    channel->share.keys_left--;
    return TF_OK;
}

bool tf_hub_share_is_full(const tf_port *port, tf_channel *channel)
{
    return channel->share.full_until != 0 && !channel->deleted && tf_hub_share_admit_key(port, channel) != TF_OK;
}

bool tf_hub_share_admit_position(const tf_port *port, tf_slice channel, const tf_position *position,
                                 tf_position *replaced)
{
    const tf_hub *hub = port->hub;
    const tf_sender *sender = &position->key.sender;
    const tf_positions *positions = tf_hub_positions(hub);
    uint64_t share = share_of(port, tf_hub_retention_of(hub, channel), channel);
    census full = share != 0 ? count_positions(hub, sender, position->target) : (census){0};
    *replaced = (tf_position){0};
    if (share == 0 || full.count * TF_POSITION_COST < share) {
        if (tf_positions_totals(positions, sender).positions < POSITIONS_PER_SENDER &&
            positions->totals.positions < POSITIONS_MAX) {
            return true;
        }
        full = count_positions(hub, sender, 0);
    }
    if (full.oldest == NULL || full.oldest->moved_ms + UNUSED_AFTER_MS > position->moved_ms) {
        return false;
    }
    *replaced = *full.oldest;
    return true;
}
