/* Trims channels and forgets their keys by the policies (S12). */
#ifndef TF_NODE_HUB_RETENTION_H
#define TF_NODE_HUB_RETENTION_H

#include "node/hub/port.h"

/* TF_ERR_NOMEM; TF_ERR_USAGE: a policy of the config is invalid. */
TF_MUST_CHECK tf_err tf_hub_retention_init(tf_hub *hub);
void tf_hub_retention_free(tf_hub *hub);
/* The store has finished a lookup. */
void tf_hub_retention_resume(tf_hub *hub);
/* What applies to a channel of that name; NULL: nothing. */
const tf_retention *tf_hub_retention_of(const tf_hub *hub, tf_slice name);
/* After tf_hub_set_retention, with one item for each policy: the channels of each name that {peer} matches; 0: any. */
void tf_hub_set_max_channels(tf_hub *hub, const uint32_t *limits);
/* tf_hub_retention_of for a channel in memory, which remembers it until the rules change. */
const tf_retention *tf_hub_keeps(const tf_hub *hub, tf_channel *channel);
/* `keeps` is from tf_hub_retention_of. */
uint32_t tf_hub_max_channels(const tf_retention *keeps);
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

/* A hold delays trims, by a policy or on request, until its owner has saved what it derives from the messages. It
 * returns how far the channel may be trimmed now; UINT64_MAX: it is not held. It does not call the hub, except for queries. */
typedef uint64_t tf_trim_hold(void *ctx, tf_slice channel, uint64_t before);

/* A hub has one hold. NULL removes it. */
void tf_hub_hold_trims(tf_hub *hub, tf_trim_hold *hold, void *ctx);
/* The hold now allows a trim that it had delayed. Run the hub afterwards. */
void tf_hub_resume_trim(tf_hub *hub, tf_slice name, uint64_t before);

/* A keeper delays only the trims of the policies, so it keeps nothing from a request or from a trim for space. It is
 * asked before the hold and the guard, and continues a trim with tf_hub_resume_trim. A hub has one. NULL removes it. */
void tf_hub_keep_from_retention(tf_hub *hub, tf_trim_hold *keeper, void *ctx);

/* A guard keeps what readers are still owed. Its functions do not call the hub, except for queries. */
typedef struct tf_trim_guard {
    tf_trim_hold *limit; /* as a hold, for every trim that is not a request */
    /* For each request, also if its messages are gone. False: it waits for tf_hub_retry_trims. */
    bool (*allows)(void *ctx, tf_slice channel, uint64_t before);
    void *ctx;
} tf_trim_guard;

/* A hub has one guard. A zeroed one removes it. */
void tf_hub_guard_trims(tf_hub *hub, tf_trim_guard guard);
bool tf_hub_guard_allows(const tf_hub *hub, const tf_channel *channel, uint64_t before);
/* Waiting requests try again. tf_hub_resume_trim includes this. */
void tf_hub_retry_trims(tf_hub *hub);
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
/* Asks the hold. */
uint64_t tf_hub_trim_limit(const tf_hub *hub, const tf_channel *channel, uint64_t before);
/* Trims as far as the hold and the guard allow. Without memory it does nothing. */
void tf_hub_trim_as_allowed(tf_hub *hub, tf_channel *channel, uint64_t before);
/* Queues the forgetting of the keys before this timestamp, unless one is under way. False: no memory. */
bool tf_hub_forget_keys(tf_hub *hub, tf_channel *channel, int64_t since);

#endif
