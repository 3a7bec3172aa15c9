/* What a bridge knows about its session at the broker, which MQTT has no way to ask for: the filters that it may hold,
 * the retained messages that were already pulled, and the push rules whose retained messages it has. It is kept in a file
 * of the data directory. Without that file, old filters stay subscribed and retained messages pass once more in both
 * directions. It also has the push rules, so that the backlog of a removed one is not skipped unnoticed. */
#ifndef TF_NODE_MQTT_BRIDGE_LEDGER_H
#define TF_NODE_MQTT_BRIDGE_LEDGER_H

#include "node/mqtt/bridge/context.h"

typedef struct tf_mqtt_ledger tf_mqtt_ledger;

/* Reads the file, and adds the filters of the pull rules. NULL: out of memory. */
tf_mqtt_ledger *tf_mqtt_ledger_new(const tf_mqtt_bridge_context *context);
/* NULL is fine. */
void tf_mqtt_ledger_free(tf_mqtt_ledger *ledger);
/* The session that the file of this stored name describes. 0: there is no such file. */
uint64_t tf_mqtt_ledger_read_session(const char *data, const char *stored_name);
/* For the protocol, which changes their states. */
tf_mqtt_remote_filter *tf_mqtt_ledger_filters(const tf_mqtt_ledger *ledger, size_t *count);

/* Call it before each connection. It forgets the retained messages of channels that have lost their history. Returns 0,
 * or while the store is reading, the time after which to call it again. */
tf_time tf_mqtt_ledger_verify(tf_mqtt_ledger *ledger);
/* The broker has accepted a connection; the last two are as in the protocol's callback. True: it has lost a session. */
bool tf_mqtt_ledger_connect(tf_mqtt_ledger *ledger, tf_time now, bool has_session, bool is_persistent, bool marks_live);
/* The broker has granted a subscription, so its retained messages follow, */
void tf_mqtt_ledger_note_grant(tf_mqtt_ledger *ledger, tf_time now);
/* probably until this time. */
tf_time tf_mqtt_ledger_replays_until(const tf_mqtt_ledger *ledger);

/* The push rules whose retained messages the session may lack, a bit for each. */
uint64_t tf_mqtt_ledger_unsent_rules(const tf_mqtt_ledger *ledger);
void tf_mqtt_ledger_note_sent_rules(tf_mqtt_ledger *ledger);
/* Retention has deleted messages that were not pushed, so it may lack those of any rule. */
void tf_mqtt_ledger_note_gap(tf_mqtt_ledger *ledger);

/* The push rules that only earlier configurations had, by an index from 0. NULL: there are no more. */
const tf_mqtt_bridge_rule *tf_mqtt_ledger_removed_rule(const tf_mqtt_ledger *ledger, size_t at);
/* No backlog of theirs is left. */
void tf_mqtt_ledger_forget_removed(tf_mqtt_ledger *ledger);

/* These take a PUBLISH with the retain flag, and its channel. True: the broker repeats a message that is stored there. */
bool tf_mqtt_ledger_take_replay(tf_mqtt_ledger *ledger, tf_time now, const tf_mqtt_packet *publish, tf_slice channel);
void tf_mqtt_ledger_note_retained(tf_mqtt_ledger *ledger, const tf_mqtt_packet *publish, tf_slice channel);
/* The broker has taken the channel's message with this seq, and will replay it. */
void tf_mqtt_ledger_note_pushed(tf_mqtt_ledger *ledger, const tf_mqtt_packet *publish, tf_slice channel, uint64_t seq);
/* A message without the flag is being stored. The topic's retained message may have changed, and is no longer its last. */
void tf_mqtt_ledger_note_live(tf_mqtt_ledger *ledger, const tf_mqtt_packet *publish);
/* The noted messages of a channel are committed up to this one. */
void tf_mqtt_ledger_note_commit(tf_mqtt_ledger *ledger, tf_slice channel, uint64_t seq, int64_t timestamp_ms);
void tf_mqtt_ledger_forget_retained(tf_mqtt_ledger *ledger);

bool tf_mqtt_ledger_has_changed(const tf_mqtt_ledger *ledger);
/* Call these only while the noted messages are committed. A failure is logged. The second is the last save. */
void tf_mqtt_ledger_save(tf_mqtt_ledger *ledger);
void tf_mqtt_ledger_close(tf_mqtt_ledger *ledger);

#endif
