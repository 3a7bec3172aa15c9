/* A recorded link in Mahimahi's format: each line is a time in milliseconds at which 1500 bytes may cross. The last time
 * is also the period after which the recording repeats. Pure. */
#ifndef TF_LAB_SIM_RECORDING_H
#define TF_LAB_SIM_RECORDING_H

#include "node/lab/sim/profile.h"

#define TF_RECORDING_BYTES_PER_LINE 1500u
#define TF_RECORDING_MS_MAX 86400000u /* a day, the longest scenario */

typedef struct tf_recording {
    uint32_t *times; /* never decreasing; the last is not 0 */
    size_t count;
} tf_recording;

typedef struct tf_recording_error {
    size_t line;
    char text[128];
} tf_recording_error;

/* The most times that a text of this length can hold. */
size_t tf_recording_room(size_t text_len);
/* The caller provides out->times, with room for tf_recording_room(text.len). False: see *error. */
bool tf_recording_parse(tf_recording *out, tf_slice text, tf_recording_error *error);
/* The first slot at or after `ms`. */
tf_slot tf_recording_next(const tf_recording *recording, uint64_t ms);

#endif
