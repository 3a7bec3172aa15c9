/* The position of a bridge's pull belongs to the peer's name and the pull's target. It is stored as an ordinary cursor
 * of the peer's key, named "bridge:SECTION:TARGET_HASH", which is also how release 0.3 finds it. When the section or the
 * key changes, the new cursor takes the place of the old one. Pure. */
#ifndef TF_NODE_HUB_PULL_CURSOR_H
#define TF_NODE_HUB_PULL_CURSOR_H

#include "node/hub/port.h"

/* The durable name of the watch by which a bridge records its first contact (pattern_cursor.h). */
#define TF_PULL_CURSOR_PREFIX "bridge:"

bool tf_cursor_is_of_bridge(tf_slice name);
bool tf_cursor_is_of_pull(tf_slice name);

/* Queries about the registry. They must not call the hub. */
typedef struct tf_hub_succession {
    /* `former` was removed, and `key` now has its name. */
    bool (*has_succeeded)(void *ctx, const tf_node_id *former, const tf_node_id *key);
    /* False only if `key` has succeeded none. */
    bool (*may_have_succeeded)(void *ctx, const tf_node_id *key);
    /* `key` was removed, and no other has its name. */
    bool (*has_retired)(void *ctx, const tf_node_id *key);
} tf_hub_succession;

/* The table is borrowed. NULL removes it. */
void tf_hub_set_succession(tf_hub *hub, const tf_hub_succession *succession, void *ctx);
/* True if `key` inherits the pulls that `owner` made of this channel. */
bool tf_pull_cursor_passes(const tf_hub *hub, tf_slice channel, const tf_node_id *owner, const tf_node_id *key);

/* Adds the next seq of each peer that pulls the channel, under tf_pull_hash of its key. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_pull_positions_find(const tf_hub *hub, const tf_store_channel *channel, uint64_t seed,
                                            tf_map *positions);
uint64_t tf_pull_hash(uint64_t seed, const tf_node_id *peer);

/* These two are steps of a subscription, and do nothing unless it is a bridge's.
 *
 * Moves the furthest earlier cursor of the pull to the requested one. TF_ERR_AGAIN: repeat the call after the next
 * commit, with the same *commits, which starts at 0. TF_ERR_IO: the store has not taken it. */
TF_MUST_CHECK tf_err tf_pull_cursor_adopt(const tf_port_call *call, const tf_args_subscribe *args, unsigned *commits);
/* Moves a start at the first stored message back over those that a pull, or a push to a broker, has missed. */
void tf_pull_cursor_include_losses(const tf_port_call *call, tf_slice name, tf_result_subscribe *start);

#endif
