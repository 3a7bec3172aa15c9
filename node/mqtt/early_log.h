/* A message of QoS 0 is delivered early: before its commit, or without one. If a connected subscriber cannot take it
 * then, it waits in its feed's log, where each such backlog has a place. It leaves the log when the feed reads its stored
 * copy, which those backlogs then get like any other message. All others skip the copy.
 *
 * Topics with store_qos0 = no have a log of their own, so that no copy delays their place among the stored messages.
 * Pure. Not thread-safe. */
#ifndef TF_NODE_MQTT_EARLY_LOG_H
#define TF_NODE_MQTT_EARLY_LOG_H

#include "node/mqtt/common/broker.h"
#include "node/mqtt/topics/message.h"

struct tf_mqtt_backlog;

/* Embed it in a feed, which only reads it. Messages are numbered from 1, and leave holes. */
typedef struct tf_mqtt_early_log {
    tf_mqtt_broker *broker;
    struct tf_mqtt_logged **ring;
    size_t capacity;
    uint64_t first;
    uint64_t end;
    uint64_t placed;        /* no message before it expects a copy, so each knows its place among the stored ones */
    uint64_t unstored_from; /* all messages before it expect one */
    size_t unstored_bytes;
    tf_list places;
    size_t waiting; /* places that are owed messages of the log */
    size_t misses;  /* backlogs that could not take the message that is being delivered */
} tf_mqtt_early_log;

/* -- for the feed, whose position is `next` ------------------------------------------------------------------------ */

void tf_mqtt_early_log_init(tf_mqtt_early_log *log, tf_mqtt_broker *broker);
void tf_mqtt_early_log_clear(tf_mqtt_early_log *log);
/* After an early delivery. Keeps the message if a backlog has missed it, and returns its number, or else 0. */
uint64_t tf_mqtt_early_log_add(const tf_mqtt_message *message, bool expects_copy);
/* The copy of this message was read, or will never be. The number may be 0. */
void tf_mqtt_early_log_settle(tf_mqtt_early_log *log, uint64_t number, bool has_copy, uint64_t next);
/* Drops the oldest message that expects no copy, and counts it as discarded. There must be one. */
void tf_mqtt_early_log_evict(tf_mqtt_early_log *log);
/* The seqs from `end` on will name other messages. */
void tf_mqtt_early_log_rewind(tf_mqtt_early_log *log, uint64_t end);

/* -- for backlogs -------------------------------------------------------------------------------------------------- */

/* First for each message of a feed that matches. TF_OK: the backlog has no more to do with it. TF_ERR_AGAIN: it is an
 * ordinary stored message for this backlog. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_early_take(struct tf_mqtt_backlog *backlog, const tf_mqtt_message *message);
/* True if logged messages precede the feed's next one, which the backlog must therefore read later. */
bool tf_mqtt_early_precedes(struct tf_mqtt_backlog *backlog, const struct tf_mqtt_feed *feed);
/* Before a message that a backlog has read from the store is offered for the first time. TF_OK: offer it.
 * TF_ERR_CLOSED: skip it. TF_ERR_AGAIN: there is no room for the logged messages before it. */
TF_MUST_CHECK tf_err tf_mqtt_early_admit(struct tf_mqtt_backlog *backlog, const tf_mqtt_message *message);
/* Sends logged messages of the feeds in which the backlog is not behind. With `is_first`, only those that outrank all its
 * stored messages. True: call it again. */
bool tf_mqtt_early_serve(struct tf_mqtt_backlog *backlog, bool is_first);
/* The backlog is offline, so it is owed no QoS 0. */
void tf_mqtt_early_leave(struct tf_mqtt_backlog *backlog);

#endif
