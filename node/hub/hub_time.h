/* The clocks of the hub: timestamps, ages and expiry (S12). */
#ifndef TF_NODE_HUB_TIME_H
#define TF_NODE_HUB_TIME_H

#include "node/hub/port.h"

struct tf_pending;

bool tf_hub_time_init(tf_hub *hub);
void tf_hub_time_free(tf_hub *hub);
void tf_hub_time_tick(tf_hub *hub, tf_time now);
bool tf_hub_has_expired(const tf_hub *hub, int64_t expires_ms);
/* Sets channel->given_ms for a new message. If that needs a mark, writes the new timeline and returns its length. */
size_t tf_hub_stamp(const tf_hub *hub, tf_channel *channel, uint8_t timeline[TF_STORE_TIMELINE_MAX]);
/* The same for a message from the home, which keeps its timestamp. Its age counts from now. */
size_t tf_hub_stamp_copy(const tf_hub *hub, const struct tf_pending *pending, uint8_t timeline[TF_STORE_TIMELINE_MAX]);
/* The reading of the steady clock so long ago. */
int64_t tf_hub_ago(const tf_hub *hub, uint64_t age_ms);
/* A timestamp below which all of a channel's messages were stored by steady_ms. The two differ for messages from before
 * the channel had a timeline: their keys count as stored when it began, so that an upgrade forgets none. */
int64_t tf_hub_keys_floor(const tf_hub *hub, const tf_store_channel *stored, int64_t steady_ms);
int64_t tf_hub_messages_floor(const tf_hub *hub, const tf_store_channel *stored, int64_t steady_ms);

#endif
