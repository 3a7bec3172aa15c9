/* Adds the clock's lag (tf_clock_lag) to the times of a push. Fingerprints and MQTT backends name a message by
 * its time, so every send takes the correction from a note that was stored before the first.
 *
 * A note is a hidden cursor of the source. A process writes only the note of its own messages, and only raises its
 * `below_ms`. */
#ifndef TF_NODE_BRIDGE_PUSH_TIME_H
#define TF_NODE_BRIDGE_PUSH_TIME_H

#include "node/base/bridge_id.h"
#include "node/bridge/lane.h"
#include "node/hub/hidden_cursor.h"

/* To be embedded. Zero-initialize it. */
typedef struct tf_push_time {
    uint64_t channel;
    uint64_t first_own; /* tf_clock_lag_first_seq; UINT64_MAX without a lag */
    tf_time_note note;  /* of the last message; its `first` is 0 if there is none */
    uint64_t note_end;  /* the first seq of the next note */
    unsigned attempts;  /* to store the note that is missing now */
    tf_time retry_at;
} tf_push_time;

/* Tells the hub if the system confirms the wall clock. */
void tf_push_time_check_clock(tf_node *node);
/* False: the note is not stored yet; call it again. A store that fails does not hold the message back. */
bool tf_push_time_correct(tf_push_time *time, tf_lanes *lanes, const char *source, uint64_t channel,
                          tf_bridge_source *message);

#endif
