/* Sends the channel of refused messages again: in timed retries, or when a message there requests it. It fills the queue
 * and moves the follower of that channel's lane, while push.c keeps the subscription and the cursor. */
#ifndef TF_NODE_MQTT_BRIDGE_RESEND_H
#define TF_NODE_MQTT_BRIDGE_RESEND_H

#include "node/base/follower.h"
#include "node/mqtt/bridge/context.h"

typedef struct tf_mqtt_resend tf_mqtt_resend;

typedef struct tf_mqtt_resend_result {
    bool has_worked;    /* it has used the hub */
    bool needs_restart; /* subscribe again at the cursor */
    bool needs_values;  /* search the sources for retained messages that it has displaced */
} tf_mqtt_resend_result;

/* NULL: out of memory. */
tf_mqtt_resend *tf_mqtt_resend_new(const tf_mqtt_bridge_context *context);
void tf_mqtt_resend_free(tf_mqtt_resend *resend);
/* Borrows these parts of the lane. A bridge that sets nothing aside has none. */
void tf_mqtt_resend_attach(tf_mqtt_resend *resend, tf_follower *progress, tf_mqtt_queue *queue);

/* The subscription begins at `next`; continues there in another channel or epoch; is about to be freed. */
void tf_mqtt_resend_open(tf_mqtt_resend *resend, uint64_t next);
void tf_mqtt_resend_reset(tf_mqtt_resend *resend, uint64_t next);
void tf_mqtt_resend_close(tf_mqtt_resend *resend, const tf_local_channel *local);
/* Takes its next message. TF_ERR_AGAIN: the queue is full. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_resend_take(tf_mqtt_resend *resend, const tf_node_event *event);
/* Takes a gap, and returns how many of its messages are to be counted now. */
uint64_t tf_mqtt_resend_skip(tf_mqtt_resend *resend, uint64_t first, uint64_t end);
/* No event may be taken during a retry. Finish it when the queue is empty. */
bool tf_mqtt_resend_is_retrying(const tf_mqtt_resend *resend);
void tf_mqtt_resend_finish_retry(tf_mqtt_resend *resend);
/* Call it after the events, while `local` is subscribed to the channel with this number. It lowers *deadline. */
tf_mqtt_resend_result tf_mqtt_resend_run(tf_mqtt_resend *resend, tf_local_channel *local, uint64_t number,
                                         bool is_draining, tf_time now, tf_time *deadline);
/* The broker has accepted a message of the queue. All topics here are local ones. */
void tf_mqtt_resend_note_accepted(tf_mqtt_resend *resend, tf_slice topic, const tf_mqtt_outgoing *message);

/* These two take a retained message of a source. The bridge has read it; the broker has it. */
void tf_mqtt_resend_note_read(tf_mqtt_resend *resend, tf_slice topic, uint64_t seq);
void tf_mqtt_resend_note_taken(tf_mqtt_resend *resend, tf_slice topic, uint64_t seq);
/* True if an older message was sent after this current value or clearing, which has to follow it. */
bool tf_mqtt_resend_has_displaced(const tf_mqtt_resend *resend, const tf_mqtt_message *value);
/* No search for values is running. False: it has yet to ask for one, and forgets nothing. */
bool tf_mqtt_resend_forget_displaced(tf_mqtt_resend *resend);

/* A request is being served. */
bool tf_mqtt_resend_has_request(const tf_mqtt_resend *resend);
/* The messages that wait, and those that it has given up or found removed. */
uint64_t tf_mqtt_resend_backlog(const tf_mqtt_resend *resend);
uint64_t tf_mqtt_resend_lost(const tf_mqtt_resend *resend);

#endif
