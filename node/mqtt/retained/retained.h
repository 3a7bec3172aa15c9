/* Retained messages, derived in memory from the feeds of the channels. What has changed is checkpointed in records, with
 * each channel's position, once a minute and before a trim passes that position. Pure. Not thread-safe. */
#ifndef TF_NODE_MQTT_RETAINED_RETAINED_H
#define TF_NODE_MQTT_RETAINED_RETAINED_H

#include "node/mqtt/common/broker.h"

typedef struct tf_mqtt_retained tf_mqtt_retained;

typedef struct tf_mqtt_retained_message {
    tf_slice channel; /* whose read right applies; empty for a topic of the relay itself */
    tf_slice topic;   /* in full, with the levels of {sender} */
    tf_slice meta;    /* as stored */
    tf_slice body;
    tf_node_id sender; /* the origin */
    uint64_t seq;
    uint64_t timestamp_ms;
    uint64_t expires_ms; /* by the unstepped clock, unless is_resumed; 0: never */
    size_t prefix_len;   /* the bytes of `topic` that a {sender} section put in front; each prefix has a limit */
    uint8_t qos;
    bool is_resumed; /* from before the start: the expiry is by the clock of the previous run */
} tf_mqtt_retained_message;

/* By the present wall clock; 0: never. */
int64_t tf_mqtt_retained_expiry(const tf_mqtt_retained_message *message, const tf_mqtt_broker *broker);

/* It holds back the hub's trims from now on, so call it before the hub first runs, with broker->routes set. `records`
 * are borrowed, and are its own (TF_MQTT_RETAINED_TABLE): it runs them. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_retained_new(tf_mqtt_retained **out, tf_mqtt_broker *broker,
                                          struct tf_mqtt_records *records);
/* End all walks first. NULL is fine. */
void tf_mqtt_retained_free(tf_mqtt_retained *retained);
/* Also after a reload, which may end holds on trims. Messages stay under their topics if a route or a limit changes. */
tf_time tf_mqtt_retained_run(tf_mqtt_retained *retained);
/* A peer may have been removed. The next run clears the topics under its {sender} prefix. */
void tf_mqtt_retained_check_senders(tf_mqtt_retained *retained);
/* Removes the checkpoints of a dead relay once this one's are as far. TF_OK: none are left. TF_ERR_AGAIN: it is under way.
 * TF_ERR_CLOSED: one is of a channel that this relay does not read now. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_retained_purge(tf_mqtt_retained *retained, uint64_t relay);
/* Writes a checkpoint without the usual delay, if anything has changed. */
void tf_mqtt_retained_save_now(tf_mqtt_retained *retained);
/* While the broker drains, it writes a last checkpoint. True once that is done, or cannot be. */
bool tf_mqtt_retained_is_drained(const tf_mqtt_retained *retained);

typedef void tf_mqtt_retained_visit(void *ctx, const tf_mqtt_retained_message *message);
/* Visits the values and clearings that were delivered early and are not in their channels. A shared store has none. */
void tf_mqtt_retained_each_unstored(tf_mqtt_retained *retained, tf_mqtt_retained_visit *visit, void *ctx);

/* -- for the feeds ---------------------------------------------------------------------------------------------------
 * Every channel that the routes read needs a feed while it exists, with or without subscribers: otherwise its trims wait.
 * None of these calls the hub, so hub handlers may call them. */

typedef struct tf_mqtt_retained_source tf_mqtt_retained_source;

/* True once the checkpoints are in memory. Feeds start only then. */
bool tf_mqtt_retained_is_loaded(const tf_mqtt_retained *retained);
/* A feed of this channel starts, or starts again. Sets *next to the seq from which it has to read. The source is valid
 * until tf_mqtt_retained_detach. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_retained_attach(tf_mqtt_retained *retained, tf_slice channel,
                                             tf_mqtt_retained_source **out, uint64_t *next);
/* Before tf_mqtt_retained_attach: the history before `end` is the same in the new epoch, and needs no replay. */
void tf_mqtt_retained_carry(tf_mqtt_retained *retained, const tf_channel *channel, uint64_t old_epoch, uint64_t end);
/* The feed has ended. The channel's messages stay retained unless it was deleted. */
void tf_mqtt_retained_detach(tf_mqtt_retained_source *source, bool is_deleted);
/* A valid message with the retain flag; an empty body clears its topic. `channel` is ignored. Call it before
 * tf_mqtt_retained_pass. Over a limit it is counted and logged. TF_ERR_NOMEM: offer it again. */
TF_MUST_CHECK tf_err tf_mqtt_retained_take(tf_mqtt_retained_source *source, const tf_mqtt_retained_message *message);
/* The same for a message that is not stored yet. It is newer than all others, and `seq` is the last one read. */
TF_MUST_CHECK tf_err tf_mqtt_retained_take_early(tf_mqtt_retained_source *source,
                                                 const tf_mqtt_retained_message *message);
/* In place of tf_mqtt_retained_take, for the stored copy of such a message while its topic has had no other. */
TF_MUST_CHECK tf_err tf_mqtt_retained_confirm(tf_mqtt_retained_source *source, const tf_mqtt_retained_message *message);
/* After every message of the channel, whatever it was. `bytes` is its body and metadata. */
void tf_mqtt_retained_pass(tf_mqtt_retained_source *source, uint64_t seq, size_t bytes);
/* The feed continues at `next`: after a gap, and when its subscription starts. */
void tf_mqtt_retained_skip(tf_mqtt_retained_source *source, uint64_t next);

/* -- for subscriptions --------------------------------------------------------------------------------------------- */

/* The seq before which the channel's messages have been taken. 0: it has no feed. */
uint64_t tf_mqtt_retained_position(const tf_mqtt_retained *retained, tf_slice channel);

/* A place among the retained messages, in the order of their topics. Embed it, zeroed. */
typedef struct tf_mqtt_retained_walk {
    struct tf_mqtt_kept *at;
    uint64_t began;
} tf_mqtt_retained_walk;

/* Messages that become retained after this are left out, because the subscriber gets them live. It may be in use. */
void tf_mqtt_retained_begin(tf_mqtt_retained *retained, tf_mqtt_retained_walk *walk);
/* The next unexpired message that matches the valid filter, which must be the same in each call. *out is valid until
 * the next call of this header. Each topic looked at takes one from *budget. TF_ERR_AGAIN: the budget is used up.
 * TF_ERR_CLOSED: there are no more, and the walk has ended. */
TF_MUST_CHECK tf_err tf_mqtt_retained_next(tf_mqtt_retained *retained, tf_mqtt_retained_walk *walk, tf_slice filter,
                                           size_t *budget, tf_mqtt_retained_message *out);
/* The walk's last message was sent to a session that may have to send it again. */
void tf_mqtt_retained_note_sent(const tf_mqtt_retained_walk *walk);
/* The message to send again for such a one. False: there is none. If it was replaced, and is no longer in memory as
 * after a restart, the newer message reaches the session from its channel; only one at QoS 0 is returned in its place.
 * So is any if seq is 0, as in a session of release 0.3. *out is valid until the next call of this header. */
bool tf_mqtt_retained_find_sent(tf_mqtt_retained *retained, tf_slice topic, uint64_t seq,
                                tf_mqtt_retained_message *out);
/* One that is not in use is fine. */
void tf_mqtt_retained_end(tf_mqtt_retained *retained, tf_mqtt_retained_walk *walk);

/* -- for the relay's own topics ------------------------------------------------------------------------------------ */

/* Retains the message in memory only and outside the limits, or clears its topic. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_retained_set_own(tf_mqtt_retained *retained, const tf_mqtt_retained_message *message);

#endif
