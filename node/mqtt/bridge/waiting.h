/* The topics that have set-aside messages. It keeps each in order: later messages follow a waiting one aside, and a
 * retry continues a topic only when the broker has taken its oldest message. Pure, a value to embed; it must not move.
 *
 * A message that is too large holds up nothing. Neither does one that later messages have passed at an operator's request.
 * All topics here are local ones, and all seqs are in the channel of refused messages. */
#ifndef TF_NODE_MQTT_BRIDGE_WAITING_H
#define TF_NODE_MQTT_BRIDGE_WAITING_H

#include "node/base/list.h"
#include "node/mqtt/bridge/outgoing.h"
#include "proto/map.h"

#define TF_MQTT_WAITING_NONE UINT64_MAX

/* The reader of the channel sets `is_loading` and `position`, and empties `marks`. */
typedef struct tf_mqtt_waiting {
    bool is_loading;   /* the topics of an earlier process are not known yet, so no message may be sent */
    uint64_t position; /* the next seq that the reader offers */
    tf_map marks;      /* keys and values of the receipts that have yet to be stored */
    const tf_mem *mem;
    tf_map topics;
    tf_list resting; /* until their next retry */
    tf_list active;
    tf_time wake_at;
    bool has_recovered; /* the broker has taken a topic again, so it may take the others too */
} tf_mqtt_waiting;

typedef enum tf_mqtt_turn {
    TF_MQTT_TURN_SEND,
    TF_MQTT_TURN_LATER,
    TF_MQTT_TURN_ASIDE /* the message is set aside without being sent, or stays aside */
} tf_mqtt_turn;

typedef struct tf_mqtt_refusal {
    tf_time at;
    bool is_too_large;
    bool closes; /* it has cost a connection */
} tf_mqtt_refusal;

void tf_mqtt_waiting_init(tf_mqtt_waiting *waiting, const tf_mem *mem, uint64_t hash_key);
void tf_mqtt_waiting_free(tf_mqtt_waiting *waiting);

/* -- for the outflow ----------------------------------------------------------------------------------------------- */

tf_mqtt_turn tf_mqtt_waiting_turn(const tf_mqtt_waiting *waiting, const tf_mqtt_outgoing *message);
/* Call it before a refused message is set aside. False: there is no room for its topic. */
bool tf_mqtt_waiting_reserve(tf_mqtt_waiting *waiting, const tf_mqtt_outgoing *message);
/* The message is set aside, or stays aside. `refusal` is NULL if it was not sent. True: the refusal is news. */
bool tf_mqtt_waiting_note_aside(tf_mqtt_waiting *waiting, const tf_mqtt_outgoing *message,
                                const tf_mqtt_refusal *refusal);
/* A message that was set aside is committed as `seq`. 0: it cannot be stored. */
void tf_mqtt_waiting_note_stored(tf_mqtt_waiting *waiting, const tf_mqtt_outgoing *message, uint64_t seq);
void tf_mqtt_waiting_note_accepted(tf_mqtt_waiting *waiting, const tf_mqtt_outgoing *message);
void tf_mqtt_waiting_note_expired(tf_mqtt_waiting *waiting, const tf_mqtt_outgoing *message);
/* The broker has a retained value that is newer than the topic's set-aside messages. */
void tf_mqtt_waiting_note_newer_value(tf_mqtt_waiting *waiting, tf_slice topic);

/* -- for the reader ------------------------------------------------------------------------------------------------ */

/* These two take each message and each topic's receipt once, in the order of the channel. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_waiting_add(tf_mqtt_waiting *waiting, tf_slice topic, uint64_t seq);
void tf_mqtt_waiting_add_mark(tf_mqtt_waiting *waiting, uint64_t key, uint64_t seq);
/* Of a message that is not settled. The next two are for one that has its turn. */
tf_mqtt_turn tf_mqtt_waiting_offer(const tf_mqtt_waiting *waiting, tf_slice topic, uint64_t seq);
/* It cannot be sent now, so its topic waits for the next retry. */
void tf_mqtt_waiting_postpone(tf_mqtt_waiting *waiting, tf_slice topic, tf_time now);
/* Completes the message, which must then be queued or given to tf_mqtt_waiting_note_aside. False: it stays aside. */
bool tf_mqtt_waiting_begin_retry(tf_mqtt_waiting *waiting, tf_mqtt_outgoing *message);
/* The first seq from the position on that a retry may want, or TF_MQTT_WAITING_NONE. It looks at every active topic. */
uint64_t tf_mqtt_waiting_next_wanted(const tf_mqtt_waiting *waiting);
/* Begins the retries that are due, and lowers *deadline. Returns the lowest seq of theirs, or TF_MQTT_WAITING_NONE. */
uint64_t tf_mqtt_waiting_wake(tf_mqtt_waiting *waiting, tf_time now, tf_time *deadline);
/* Ends the retries that have nothing left to send. It looks at every active topic. */
void tf_mqtt_waiting_end_retries(tf_mqtt_waiting *waiting, tf_time now);
/* Makes all retries due. With `passes`, later messages are tried too if the broker still refuses a topic's oldest. */
void tf_mqtt_waiting_hurry(tf_mqtt_waiting *waiting, bool passes);
/* The channel has been replaced, and no retry is queued. */
void tf_mqtt_waiting_forget_stored(tf_mqtt_waiting *waiting);

#endif
