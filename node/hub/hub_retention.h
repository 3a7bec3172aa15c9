/* Trims channels and forgets their keys by the policies (S12). */
#ifndef TF_NODE_HUB_RETENTION_H
#define TF_NODE_HUB_RETENTION_H

#include "node/hub/trims.h"

/* TF_ERR_NOMEM; TF_ERR_USAGE: a policy of the config is invalid. */
TF_MUST_CHECK tf_err tf_hub_retention_init(tf_hub *hub);
void tf_hub_retention_free(tf_hub *hub);
/* The store has finished a lookup. */
void tf_hub_retention_resume(tf_hub *hub);
/* What applies to a channel of that name; NULL: nothing. */
const tf_retention *tf_hub_retention_of(const tf_hub *hub, tf_slice name);
/* A message that is trimmed or deleted from a channel of that name is superseded, and counts as no loss. */
bool tf_hub_is_latest(const tf_hub *hub, tf_slice name);
/* Some rule has keep_unread. */
bool tf_hub_may_keep_unread(const tf_hub *hub);
/* tf_hub_retention_of for a channel in memory, which remembers it until the rules change. */
const tf_retention *tf_hub_keeps(const tf_hub *hub, tf_channel *channel);
/* Counts a channel that is about to be created against max_channels. False: the call was refused, with result *err. */
bool tf_hub_retention_admits(const tf_port_call *call, tf_slice name, tf_err *err);
/* Whether max_channels prevents the creation of this channel now. */
bool tf_hub_exceeds_max_channels(tf_hub *hub, tf_slice name);
/* A bounded part of the walk, if it is due. */
void tf_hub_retention_tick(tf_hub *hub);
tf_time tf_hub_retention_deadline(const tf_hub *hub);
/* Schedules a walk if the channel's policy may need one. */
void tf_hub_retention_changed(tf_hub *hub, tf_slice name);
/* The next walk begins at once, and lets no channel rest. Run the hub afterwards. */
void tf_hub_retention_hurry(tf_hub *hub);
/* So many bytes were appended. */
void tf_hub_retention_appended(tf_hub *hub, tf_channel *channel, uint64_t bytes);

/* Reads a message of this epoch without a subscription. After TF_STORE_LATER the port is woken, if need be by the end of
 * its own subscription to the channel. *out is valid until the next call of the hub. */
tf_store_presence tf_hub_read_stored(tf_port *port, const tf_channel *channel, uint64_t epoch, uint64_t seq,
                                     tf_stored *out);
/* Such a message, or a copy of it, as a subscription would deliver it now. It has no id. */
void tf_hub_stored_activity(const tf_hub *hub, const tf_channel *channel, const tf_stored *stored, tf_activity *out);

/* Forgets the keys of a channel that are older than this, whatever its policy. False: there are none. */
bool tf_hub_forget_older(tf_hub *hub, tf_slice name, uint64_t age_ms);
/* Likewise for the keys with a timestamp below this one. */
void tf_hub_forget_before(tf_hub *hub, tf_slice name, int64_t timestamp_ms);
/* A query. TF_ERR_CLOSED: there is no such channel. TF_ERR_IO. */
TF_MUST_CHECK tf_err tf_hub_find_stored(const tf_hub *hub, tf_slice name, tf_store_channel *out);
/* Queues the forgetting of the keys before this timestamp, unless one is under way. False: no memory. */
bool tf_hub_forget_keys(tf_hub *hub, tf_channel *channel, int64_t since);

#endif
