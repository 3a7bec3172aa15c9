/* Bounds what a sender's deduplication keys and positions take in the store. In a channel that {peer} gives to the
 * sender, they may together take as much as max_bytes allows its messages. Beyond that, the keys of a bridge are
 * forgotten early, and chosen ids are refused if the store is short of space. Generated ids have a far higher bound. */
#ifndef TF_NODE_HUB_SHARE_H
#define TF_NODE_HUB_SHARE_H

#include "node/hub/port.h"

#define TF_SHARE_IS_FULL                                                                                               \
    "this sender's deduplication keys and positions exceed its share of the store; raise the channel's max_bytes, "    \
    "lower dedup_age or run `channel forget-keys`"

/* May the send add a key? TF_ERR_FULL: no. TF_ERR_AGAIN: ask after TF_STORE_READ_READY. */
TF_MUST_CHECK tf_err tf_hub_share_admit_key(const tf_port_call *call, tf_slice client_id);
/* A key was refused, and nothing shows yet that the next would not be. */
bool tf_hub_share_is_full(const tf_port *port, tf_channel *channel);
/* May the port's sender have this new position? If it takes the place of one that has long been unused, *replaced is that
 * one. Otherwise its generation is 0. */
bool tf_hub_share_admit_position(const tf_port *port, tf_slice channel, const tf_position *position,
                                 tf_position *replaced);

#endif
