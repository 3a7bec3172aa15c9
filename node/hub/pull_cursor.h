/* The position of a bridge's pull belongs to the peer's name and the pull's target. It is stored as an ordinary cursor
 * of the peer's key (readers.h). When the section or the key changes, the new cursor
 * takes the place of the old one. Pure. */
#ifndef TF_NODE_HUB_PULL_CURSOR_H
#define TF_NODE_HUB_PULL_CURSOR_H

#include "node/hub/port.h"

/* Adds the next seq of each peer that pulls the channel, under tf_pull_hash of its key. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_pull_positions_find(const tf_hub *hub, const tf_store_channel *channel, uint64_t seed,
                                            tf_map *positions);
uint64_t tf_pull_hash(uint64_t seed, const tf_node_id *peer);

/* These two are steps of a subscription, and do nothing unless it is a bridge's.
 *
 * Moves the furthest earlier cursor of the pull to the requested one. TF_ERR_AGAIN: repeat the call after the next
 * commit, with the same *commits, which starts at 0. TF_ERR_IO: the store has not taken it. */
TF_MUST_CHECK tf_err tf_pull_cursor_adopt(const tf_port_call *call, const tf_args_subscribe *args, unsigned *commits);
/* Moves a start at the first stored message back over those that a bridge has missed. */
void tf_pull_cursor_include_losses(const tf_port_call *call, tf_slice name, tf_result_subscribe *start);

#endif
