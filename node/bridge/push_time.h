/* Adds the clock's lag (tf_clock_lag) to the times of a push. Fingerprints and MQTT backends name a message by
 * its time, so every send takes the correction from a note that was stored before the first.
 *
 * A note is a hidden cursor of the source. It is stored as soon as there is an estimate, so that it outlasts a restart.
 * Once one of its messages may have been sent, only its `below_ms` grows. */
#ifndef TF_NODE_BRIDGE_PUSH_TIME_H
#define TF_NODE_BRIDGE_PUSH_TIME_H

#include "node/base/bridge_id.h"
#include "node/bridge/lane.h"
#include "node/hub/clock_lag.h"
#include "node/hub/hidden_cursor.h"

/* To be embedded. Zero-initialize it. */
typedef struct tf_push_time {
    uint64_t channel;
    uint64_t version;               /* of the lag, when `own` was made */
    tf_time_note own[TF_LAG_SPANS]; /* what the spans need; `first` is 0 for one without messages */
    tf_time_note note;              /* of the last message; its `first` is 0 if there is none */
    uint64_t note_end;              /* the first seq of the next note */
    unsigned attempts;              /* to store the note that is missing now */
    tf_time retry_at;
} tf_push_time;

/* Stores the notes that a pushed channel lacks. False: the store is reading; call it again. */
bool tf_push_time_save(const tf_lanes *lanes, const tf_store_channel *source);
/* False: the note is not stored yet; call it again. A store that fails does not hold the message back. */
bool tf_push_time_correct(tf_push_time *time, tf_lanes *lanes, const char *source, uint64_t channel,
                          tf_bridge_source *message);

#endif
